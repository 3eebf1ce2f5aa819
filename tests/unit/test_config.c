/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the parser of kemari.conf: values, aliases and error messages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "common/config.h"

static struct kmr_config config;
static char error[512];

static int read_text(const char *text)
{
    char path[] = "/tmp/kemari-test-config.XXXXXX";
    int fd = mkstemp(path);
    int err;

    assert_true(fd >= 0);
    assert_int_equal(write(fd, text, strlen(text)), (ssize_t)strlen(text));
    close(fd);
    kmr_config_init(&config);
    error[0] = '\0';
    err = kmr_config_read(path, &config, error, sizeof(error));
    unlink(path);
    return err;
}

static void assert_rejected(const char *text, const char *part)
{
    assert_int_equal(read_text(text), -EBADMSG);
    if (!strstr(error, part)) {
        fail_msg("'%s' is not in '%s'", part, error);
    }
}

static void defaults(void **state)
{
    (void)state;
    assert_int_equal(read_text("# nothing\n\n; here\n"), 0);
#define X(name, min, preset, max)                           \
    assert_int_equal(config.vm.timeouts.name##_ms, preset); \
    assert_true((min) <= (preset) && (preset) <= (max));
    KMR_TIMEOUTS(X)
#undef X
    assert_int_equal(config.watchdog_timeout_ms, 0);
    assert_int_equal(config.port_first, 49300);
    assert_string_equal(config.vm.overload, "throttle");
    assert_int_equal(kmr_config_for_vm(&config, "a", 0).staging_mib, 128);
    assert_int_equal(config.sync_rate_mib_s, 100000);
}

static void heartbeat_interval(void **state)
{
    (void)state;
    assert_int_equal(read_text("[timeouts]\nheartbeat_ms = 30\n"), 0);
    assert_int_equal(config.heartbeat_interval_ms, 10);
    assert_rejected("[cluster]\nheartbeat_interval_ms = 500\n",
                    "needs [timeouts] heartbeat_ms = 1500");
    assert_int_equal(read_text("[cluster]\nheartbeat_interval_ms = 500\n"
                               "[timeouts]\nheartbeat_ms = 1500\n"),
                     0);
    assert_int_equal(config.heartbeat_interval_ms, 500);
}

static void bandwidth(void **state)
{
    (void)state;
    assert_int_equal(read_text("[replication]\nsync_rate_mib_s = 128\n"), 0);
    assert_int_equal(config.sync_rate_mib_s, 128);
    assert_int_equal(read_text("[replication]\nverify_rate_mib_s = 7\n"), 0);
    assert_int_equal(config.verify_rate_mib_s, 7);
    assert_rejected("[replication]\nsync_rate_mib_s = 0\n",
                    ":2: bad value for 'sync_rate_mib_s' in [replication]");
    assert_int_equal(config.vm.max_in_flight, 2);
    assert_int_equal(read_text("[replication]\nmax_in_flight = 8\n"), 0);
    assert_int_equal(config.vm.max_in_flight, 8);
    assert_rejected("[replication]\nmax_in_flight = 9\n", ":2: bad value");
    assert_int_equal(read_text(
                         "[replication]\ncheckpoint_interval_ms = 10000\n"),
                     0);
    assert_int_equal(config.vm.checkpoint_interval_ms, 10000);
    assert_rejected("[replication]\ncheckpoint_interval_ms = 10001\n",
                    ":2: bad value");
    assert_rejected("[replication]\nsync_rate_mib_s = 100001\n",
                    ":2: bad value");
}

static void overload(void **state)
{
    (void)state;
    assert_int_equal(read_text(
                         "[overload]\npolicy = wait\nstaging_mib = 65536\n"),
                     0);
    assert_string_equal(config.vm.overload, "wait");
    assert_int_equal(config.vm.staging_mib, 65536);
    assert_int_equal(read_text("[overload]\npolicy=unprotected\n"), 0);
    assert_string_equal(config.vm.overload, "unprotected");
    assert_rejected("[overload]\npolicy = pause\n",
                    ":2: bad value for 'policy'");
    assert_rejected("[overload]\nstaging_mib = 63\n",
                    ":2: bad value for 'staging_mib' in [overload]");
    assert_rejected("[overload]\nstaging_mib = 65537\n", ":2: bad value");
}

static void moves(void **state)
{
    (void)state;
    assert_int_equal(read_text("[health]\nparallel_moves = 16\n"
                               "vm_moves_per_hour = 60\n"
                               "move_priority = vm1, vm0\n"),
                     0);
    assert_int_equal(config.moves.parallel_moves, 16);
    assert_int_equal(config.moves.moves_per_hour, 60);
    assert_string_equal(config.priority, "vm1, vm0");
    assert_int_equal(read_text(""), 0);
    assert_int_equal(config.moves.parallel_moves, 1);
    assert_int_equal(config.moves.moves_per_hour, 2);
    assert_string_equal(config.priority, "");
    assert_rejected(
        "[health]\nparallel_moves = 0\n",
        ":2: bad value for 'parallel_moves' in [health]: expected 1 to 16");
    assert_rejected("[health]\nparallel_moves = 17\n", "1 to 16");
    assert_rejected("[health]\nvm_moves_per_hour = 0\n", "1 to 60");
    assert_rejected("[health]\nvm_moves_per_hour = 61\n", "1 to 60");
    assert_rejected("[health]\nmove_priority = vm0 -x\n",
                    "names of virtual machines");
}

static void recovery_actions(void **state)
{
    (void)state;
    assert_int_equal(read_text(""), 0);
    assert_int_equal(config.policy.io_error, KMR_RECOVERY_HOLD);
    assert_int_equal(config.policy.panic, KMR_RECOVERY_RESTART);
    assert_int_equal(config.policy.internal_error, KMR_RECOVERY_TAKEOVER);
    assert_false(config.policy.dump);
    assert_int_equal(read_text("[io_error]\npolicy = report\n[guest]\n"
                               "panic = stop\nwatchdog=hold\n"
                               "internal_error = restart\n"
                               "dump_dir = /var/crash\n"),
                     0);
    assert_int_equal(config.policy.io_error, KMR_RECOVERY_REPORT);
    assert_int_equal(config.policy.panic, KMR_RECOVERY_STOP);
    assert_int_equal(config.policy.watchdog, KMR_RECOVERY_HOLD);
    assert_int_equal(config.policy.internal_error, KMR_RECOVERY_RESTART);
    assert_true(config.policy.dump);
    assert_string_equal(config.dump_dir, "/var/crash");
    assert_rejected("[io_error]\npolicy = stop\n",
                    ":2: bad value for 'policy' in [io_error]: expected "
                    "one of hold, report");
    assert_rejected("[guest]\npanic = takeover\n",
                    ":2: bad value for 'panic' in [guest]: expected "
                    "one of hold, stop, restart");
    assert_rejected("[guest]\ndump_dir = crash\n",
                    ":2: bad value for 'dump_dir'");
}

static void timeout_ranges(void **state)
{
    char text[128];

    (void)state;
#define X(name, min, preset, max)                                              \
    snprintf(text, sizeof(text), "[timeouts]\n%s_ms = %u\n", #name, min);      \
    assert_int_equal(read_text(text), 0);                                      \
    assert_int_equal(config.vm.timeouts.name##_ms, min);                       \
    snprintf(text, sizeof(text), "[timeouts]\n%s_ms = %u\n", #name, max);      \
    assert_int_equal(read_text(text), 0);                                      \
    assert_int_equal(config.vm.timeouts.name##_ms, max);                       \
    snprintf(text, sizeof(text), "[timeouts]\n%s_ms = %u\n", #name, (min)-1u); \
    assert_rejected(text, ":2: bad value for '" #name                          \
                          "_ms' in [timeouts]: expected " #min " to " #max     \
                          " (milliseconds)");                                  \
    snprintf(text, sizeof(text), "[timeouts]\n%s_ms = %u\n", #name,            \
             (max) + 1u);                                                      \
    assert_rejected(text, ":2: bad value for '" #name "_ms'");
    KMR_TIMEOUTS(X)
#undef X
}

static void other_timeouts_keep_defaults(void **state)
{
    struct kmr_timeouts want = kmr_timeouts_default();

    (void)state;
    want.sync_stall_ms = 12345;
    assert_int_equal(read_text("[timeouts]\n  sync_stall_ms=12345 \n"), 0);
    assert_memory_equal(&config.vm.timeouts, &want, sizeof(want));
}

static void malformed_numbers(void **state)
{
    static const char *const values[] = {
        "",       "ten",        "-5000",
        "+5000",  "5000ms",     "5 000",
        "0x2000", "4294972296", "99999999999999999999999",
    };
    char text[128];

    (void)state;
    for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++) {
        snprintf(text, sizeof(text), "[timeouts]\nstandby_ready_ms = %s\n",
                 values[i]);
        assert_rejected(text, "5000 to 600000");
        snprintf(text, sizeof(text), "[fencing]\nwatchdog_timeout_ms = %s\n",
                 values[i]);
        assert_rejected(text,
                        ":2: bad value for 'watchdog_timeout_ms' in [fencing]");
    }
}

static void tls(void **state)
{
    (void)state;
    assert_int_equal(read_text(""), 0);
    assert_int_equal(config.tls, KMR_TLS_AUTO);
    assert_int_equal(read_text("[replication]\ntls = psk\ntls_dir = /k\n"), 0);
    assert_int_equal(config.tls, KMR_TLS_PSK);
    assert_string_equal(config.tls_dir, "/k");
    assert_int_equal(read_text("[replication]\ntls = x509\n"), 0);
    assert_int_equal(config.tls, KMR_TLS_X509);
    assert_int_equal(read_text("[replication]\ntls = no\n"), 0);
    assert_int_equal(config.tls, KMR_TLS_NO);
    assert_rejected("[replication]\ntls = yes\n", ":2: bad value for 'tls'");
    assert_rejected("[replication]\ntls = PSK\n", ":2: bad value for 'tls'");
    assert_rejected("[replication]\ntls_dir = keys\n",
                    ":2: bad value for 'tls_dir'");
    assert_rejected("[node]\ntls = psk\n", ":2: unknown key 'tls' in [node]");
}

static void unknown(void **state)
{
    (void)state;
    assert_rejected("[timeouts]\ntakeover = 100\n",
                    ":2: unknown key in [timeouts]");
    assert_rejected("[log]\ntakeover_delay_ms = 100\n",
                    "'takeover_delay_ms' in [log]");
    assert_rejected("takeover_delay_ms = 100\n",
                    ":1: the key is in no known section");
    assert_rejected("[limit]\n\nsync_stall_ms = 20000\n",
                    ":3: the key is in no known section");
    assert_rejected("[timeouts]\nsync_stall_ms 20000\n",
                    ":2: expected '[section]'");
    assert_int_equal(kmr_config_read("/nonexistent", &config, error,
                                     sizeof(error)),
                     -ENOENT);
    assert_int_equal(kmr_config_read("/", &config, error, sizeof(error)),
                     -EISDIR);
}

static void health(void **state)
{
    struct kmr_health_limits want;

    (void)state;
    kmr_health_limits_init(&want);
    assert_int_equal(read_text("[health]\n"), 0);
    assert_memory_equal(&config.health, &want, sizeof(want));
    want.dimm = (struct kmr_rate){ 7, UINT64_C(3600000000) };
    strcpy(want.interfaces, "eth0 eth1");
    want.debounce_ms = 0;
    assert_int_equal(read_text("[health]\ndimm_errors = 7 / 1h\n"
                               "interfaces = eth0 eth1\ndebounce_ms = 0\n"),
                     0);
    assert_memory_equal(&config.health, &want, sizeof(want));
    assert_rejected("[health]\n\ndimm_errors = 0 / 24h\n",
                    ":3: bad value for 'dimm_errors' in [health]: "
                    "expected 1 to 1000000 / 1s to 30d");
    assert_rejected("[health]\nnode_moves = 17 / 1h\n", "1 to 16 / 1s to 30d");
    assert_rejected("[health]\nrecover_ms = 1h\n",
                    ":2: bad value for 'recover_ms' in [health]: "
                    "expected 1000 to 604800000 (milliseconds)");
    assert_rejected("[health]\ndegrade_percent = 0\n",
                    "[health]: expected 1 to 100");
    assert_rejected("[health]\ndimms = 1 / 24h\n",
                    ":2: unknown key in [health]");
    assert_rejected("[timeouts]\ndimm_errors = 1 / 24h\n",
                    ":2: unknown key 'dimm_errors'");
}

/* Users who may not read the file get these messages from doctor. */
static void messages_quote_no_input(void **state)
{
    static const char *const texts[] = {
        "[cluster]\nnotify_command = curl \\\n -u ops:s3cret host?room=ops\n",
        "[cluster]\ns3cret==\n",
        "[ -n s3cret ]\ntls = no\n",
        "[s3cret]\ntls = no\n",
        "[node s3cret]\ntls = no\n",
        "[overload s3cret/]\npolicy = wait\n",
        "[overload s3cret]\npolicy = s3cret\n",
    };

    (void)state;
    for (size_t i = 0; i < G_N_ELEMENTS(texts); i++) {
        assert_int_equal(read_text(texts[i]), -EBADMSG);
        assert_null(strstr(error, "s3cret"));
    }
}

/* The end of a long comment must not become a setting. */
static void long_line(void **state)
{
    char text[2 * KMR_CONFIG_LINE_MAX];

    (void)state;
    snprintf(text, sizeof(text), "[replication]\n%-1023stls = no\n", "#");
    assert_rejected(text, ":2: the line is longer than 1023 bytes");
    snprintf(text, sizeof(text), "%-1023s\nbad\n", "#");
    assert_rejected(text, ":2: expected");
    snprintf(text, sizeof(text), "%-1023s", "#");
    assert_int_equal(read_text(text), 0);
}

static void texts_as_people_type_them(void **state)
{
    static const char *const cases[][2] = {
        { "[node]\nreplication_address = 10.0.0.1 # link", "or a comment" },
        { "[node]\nreplication_address = \"10.0.0.1\"", "without quotes" },
        { "[node]\nreplication_address = 10.0.0.1/24", "IP addresses" },
        { "[node]\nreplication_address = 10.0.0.1:4930", "IP addresses" },
        { "[node]\nreplication_address = 10.0.0.256", "IP addresses" },
        { "[node]\nreplication_address = a b c d e f g h i", "up to 8" },
        { "[node]\nreplication_address =\302\24010.0.0.1",
          ":2: remove the "
          "invisible character U+00A0" },
        { "[node]\nname = 'node1'", "without quotes" },
        { "[fencing]\nfabric_devices = \"scsi\"", "without quotes" },
        { "[health]\ninterfaces = \"eno1 eno2\"", "without quotes" },
        { "[health]\ninterfaces = eno1,eno2", "network interfaces" },
        { "[guest]\ndump_dir = /var/crash ; dumps", "or a comment" },
        { "[engine]\nemulator = qemu-system-x86_64", "an absolute path" },
        { "[libvirt]\nuri = \"qemu:///system\"", "without quotes" },
        { "\357\273\277# comment", ":1: remove the invisible character "
                                   "U+FEFF, a byte order mark" },
        { "# comment\r[node]\rvote_only = yes\r", ":1: a carriage return" },
        { "[node]\n; off\rvote_only = yes\n", ":2: a carriage return" },
        { "\377\376[", ":1: the line is not UTF-8 text" },
    };
    g_autofree char *blanks = NULL;

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_rejected(cases[i][0], cases[i][1]);
    }
    assert_int_equal(
        read_text("# caf\351\r\n[node]\r\nreplication_address = 10.0.0.1, "
                  "fd00::1\t[::2] fe80::1%eno1 3com.example\r\n"
                  "[fencing]\nfabric_devices = scsi, san-2\n"
                  "self_fence_command = echo 'b' >/x # now\n"
                  "[guest]\ndump_dir = /var/my dumps#1\n"),
        0);
    assert_string_equal(config.fabric, "scsi, san-2");
    assert_string_equal(config.dump_dir, "/var/my dumps#1");
    assert_int_equal(kmr_config_read("/dev/zero", &config, error,
                                     sizeof(error)),
                     -EBADMSG);
    assert_non_null(
        strstr(error, ":1: the line is not UTF-8 text, because it has a NUL"));
    blanks = g_strnfill((1 << 20) + 1, '\n');
    assert_rejected(blanks, "larger than 1 MiB");
}

static void guest_size(void **state)
{
    static const struct {
        uint32_t gib, staging_mib, channels, start_ms;
    } cases[] = {
        { 1, 128, 1, 30000 },  { 4, 128, 2, 30000 },     { 16, 128, 4, 30000 },
        { 64, 512, 4, 78000 }, { 256, 1024, 4, 270000 },
    };

    (void)state;
    assert_int_equal(read_text(""), 0);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct kmr_vm_config vm =
            kmr_config_for_vm(&config, "a", cases[i].gib << 10);

        assert_int_equal(vm.staging_mib, cases[i].staging_mib);
        assert_int_equal(vm.sync_channels, cases[i].channels);
        assert_int_equal(vm.timeouts.qemu_start_ms, cases[i].start_ms);
    }
}

static uint32_t ring_size(const char *name, uint32_t gib)
{
    struct kmr_vm_config vm = kmr_config_for_vm(&config, name, gib << 10);

    return kmr_config_dirty_ring_size(&vm, gib << 10);
}

static void dirty_ring(void **state)
{
    (void)state;
    assert_int_equal(read_text("[overload on]\ndirty_ring = yes\n"
                               "staging_mib = 64\n"
                               "[overload off]\ndirty_ring = no\n"),
                     0);
    assert_int_equal(ring_size("a", 16), 0);
    assert_int_equal(ring_size("a", 17), 16384);
    assert_int_equal(ring_size("on", 1), 16384);
    assert_int_equal(ring_size("off", 128), 0);
}

static void overrides(void **state)
{
    struct kmr_vm_config vm;

    (void)state;
    assert_int_equal(read_text("[overload db]\nstaging_mib = 70\n"
                               "staging_mib = 80\npolicy = wait\n"
                               "[timeouts  db]\nqemu_start_ms = 9000\n"
                               "[overload]\nstaging_mib = 90\n"),
                     0);
    vm = kmr_config_for_vm(&config, "db", 65536);
    assert_int_equal(vm.staging_mib, 80);
    assert_string_equal(vm.overload, "wait");
    assert_int_equal(vm.timeouts.qemu_start_ms, 9000);
    vm = kmr_config_for_vm(&config, "db2", 65536);
    assert_int_equal(vm.staging_mib, 90);
    assert_string_equal(vm.overload, "throttle");
}

static void period_replaces_interval(void **state)
{
    struct kmr_vm_config vm;

    (void)state;
    assert_int_equal(read_text("[replication db]\ncheckpoint_period_ms = 25\n"
                               "[replication]\ncheckpoint_interval_ms = 5\n"),
                     0);
    vm = kmr_config_for_vm(&config, "db", 0);
    assert_int_equal(vm.checkpoint_period_ms, 25);
    assert_int_equal(vm.checkpoint_interval_ms, 25);
    vm = kmr_config_for_vm(&config, "web", 0);
    assert_int_equal(vm.checkpoint_period_ms, 0);
    assert_int_equal(vm.checkpoint_interval_ms, 5);
    assert_rejected("[replication db]\ncheckpoint_period_ms = 101\n",
                    "expected 0 to 100");
}

static void bad_overrides(void **state)
{
    char text[16 * KMR_CONFIG_OVERRIDES_MAX] = "[overload db]\n";

    (void)state;
    assert_rejected("[overload db]\nstaging_mib = 1\n", ":2: bad value");
    assert_rejected("[overload a/b]\npolicy = wait\n", "has no valid name");
    assert_int_equal(read_text("[overload Windows 10]\npolicy = wait\n"), 0);
    assert_string_equal(config.overrides[0].vm, "Windows_10.b31d8319");
    assert_rejected("[replication db]\ntls = no\n", "move it to [replication]");
    assert_rejected("[timeouts db]\nheartbeat_ms = 90\n", "cannot be set for");
    for (unsigned i = 0; i <= KMR_CONFIG_OVERRIDES_MAX; i++) {
        strcat(text, "policy = wait\n");
    }
    assert_rejected(text, "more than 512 settings");
}

static void test_bond_raises_only_the_defaults(void **state)
{
    (void)state;
    assert_int_equal(read_text("[timeouts db]\nstream_ms = 700\n"), 0);
    kmr_config_allow_pause(&config, (struct kmr_config_pause){ 850, 0 });
    assert_int_equal(config.vm.timeouts.heartbeat_ms, 910);
    assert_int_equal(config.vm.timeouts.stream_ms, 2020);
    assert_int_equal(kmr_config_for_vm(&config, "db", 0).timeouts.stream_ms,
                     700);
    kmr_config_allow_pause(&config, (struct kmr_config_pause){ 0, 850 });
    assert_int_equal(config.vm.timeouts.heartbeat_ms, 60);
    assert_int_equal(config.vm.timeouts.stream_ms, 2020);
    kmr_config_allow_pause(&config, (struct kmr_config_pause){});
    assert_int_equal(config.vm.timeouts.heartbeat_ms, 60);
    assert_int_equal(config.vm.timeouts.stream_ms, 1000);
    assert_int_equal(read_text("[timeouts]\nheartbeat_ms = 60\n"), 0);
    kmr_config_allow_pause(&config, (struct kmr_config_pause){ 850, 0 });
    assert_int_equal(config.vm.timeouts.heartbeat_ms, 60);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_bond_raises_only_the_defaults),
        cmocka_unit_test(defaults),
        cmocka_unit_test(timeout_ranges),
        cmocka_unit_test(malformed_numbers),
        cmocka_unit_test(other_timeouts_keep_defaults),
        cmocka_unit_test(tls),
        cmocka_unit_test(unknown),
        cmocka_unit_test(moves),
        cmocka_unit_test(heartbeat_interval),
        cmocka_unit_test(bandwidth),
        cmocka_unit_test(overload),
        cmocka_unit_test(recovery_actions),
        cmocka_unit_test(health),
        cmocka_unit_test(messages_quote_no_input),
        cmocka_unit_test(long_line),
        cmocka_unit_test(texts_as_people_type_them),
        cmocka_unit_test(guest_size),
        cmocka_unit_test(dirty_ring),
        cmocka_unit_test(overrides),
        cmocka_unit_test(period_replaces_interval),
        cmocka_unit_test(bad_overrides),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
