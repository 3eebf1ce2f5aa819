/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the parsers of QMP replies and events, and the command builders. */
#include "loop_help.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "hypervisor/qmp.h"
#include "hypervisor/qmp_event.h"

#define UUID_A "11111111-2222-4333-8444-555555555555"
#define UUID_B "66666666-2222-4333-8444-555555555555"

static enum kmr_engine_cause parse_cause(const char *cause)
{
    struct kmr_qmp_status st;
    char json[128];

    snprintf(json, sizeof(json),
             "{\"role\":\"primary\",\"state\":\"holding\","
             "\"generation\":1,\"cause\":\"%s\"}",
             cause);
    assert_int_equal(kmr_qmp_parse_event(json, &st), 0);
    return st.cause;
}

static void test_cause(void **state)
{
    (void)state;
    assert_int_equal(parse_cause("standby-disk"),
                     KMR_ENGINE_CAUSE_STANDBY_DISK);
    assert_int_equal(parse_cause("connect-timeout"),
                     KMR_ENGINE_CAUSE_CONNECT_TIMEOUT);
    assert_int_equal(parse_cause("unknown"), KMR_ENGINE_CAUSE_OTHER);
}

static void test_many_disks(void **state)
{
    char reply[2048] =
        "{\"return\":{\"role\":\"primary\",\"state\":\"holding\","
        "\"generation\":3,\"disks\":[";
    struct kmr_qmp_status st;
    const struct kmr_disk_status *rest = &st.disks.list[KMR_DISKS_MAX - 1];

    (void)state;
    for (int left = KMR_DISKS_MAX + 1; left >= 0; left--) {
        snprintf(reply + strlen(reply), sizeof(reply) - strlen(reply),
                 "{\"name\":\"vd\",\"state\":\"%s\",\"total\":2,\"done\":1,"
                 "\"copied\":1,\"dirty\":0,\"unreadable\":%d}%s",
                 left ? "equal" : "copying", left ? 0 : 512,
                 left ? "," : "]}}");
    }
    assert_int_equal(kmr_qmp_parse_query(reply, &st), 0);
    assert_string_equal(rest->name, "the rest (3 disks)");
    assert_int_equal(rest->state, KMR_DISK_RESYNCING);
    assert_int_equal(rest->total, 6);
    assert_int_equal(rest->unreadable, 512);
}

static void test_shadows(void **state)
{
    static const char reply[] =
        "{\"return\":{\"role\":\"primary\",\"state\":\"protected\","
        "\"generation\":3,\"shadows\":{\"size\":33554432,\"exceeded\":true}}}";
    struct kmr_qmp_status st;

    (void)state;
    assert_int_equal(kmr_qmp_parse_query(reply, &st), 0);
    assert_int_equal(st.stream.shadows_mib, 32);
    assert_true(st.stream.shadows_exceeded);
}

static void test_standby_with_disk(void **state)
{
    static const char reply[] =
        "{\"return\":{\"role\":\"standby\",\"state\":\"synchronized\","
        "\"generation\":3,\"disks\":[{\"name\":\"vda\",\"state\":\"equal\","
        "\"total\":1,\"done\":1,\"copied\":1,\"dirty\":7}]}}";
    struct kmr_qmp_status st;

    (void)state;
    assert_int_equal(kmr_qmp_parse_query(reply, &st), 0);
    assert_int_equal(st.state, KMR_ENGINE_SYNCHRONIZED);
    assert_int_equal(st.cause, KMR_ENGINE_CAUSE_OTHER);
    assert_int_equal(st.disks.list[0].dirty, 7);
}

static void test_event(void **state)
{
    struct kmr_qmp_status st;

    (void)state;
    assert_int_equal(
        kmr_qmp_parse_event(
            "{\"state\":\"preparing\",\"instance\":"
            "\"" UUID_A "\",\"checkpoint\":"
            "41,\"role\":\"primary\",\"reason\":\"a\\nb\",\"generation\":8}",
            &st),
        0);
    assert_int_equal(st.state, KMR_ENGINE_PREPARING);
    assert_int_equal(st.role, KMR_ENGINE_ROLE_PRIMARY);
    assert_int_equal(st.generation, 8);
    assert_int_equal(st.checkpoint, 41);
    assert_string_equal(st.instance, UUID_A);
    assert_string_equal(st.peer, "");
    assert_string_equal(st.reason, "a b"); /* Newlines become spaces. */
}

static void test_refused(void **state)
{
    static const char *const bad[] = {
        "",
        "x",
        "[]",
        "{}",
        "{\"role\":\"primary\"}",
        "{\"role\":\"primary\",\"state\":\"happy\",\"generation\":1}",
        "{\"role\":\"boss\",\"state\":\"none\",\"generation\":1}",
        "{\"role\":\"primary\",\"state\":\"none\",\"generation\":-1}",
        "{\"role\":\"primary\",\"state\":\"none\",\"generation\":\"1\"}",
        "{\"role\":\"primary\",\"state\":\"none\",\"generation\":1.5}",
        "{\"role\":\"primary\",\"state\":\"none\",\"generation\":1,"
        "\"instance\":\"zz\"}",
        "{\"role\":\"primary\",\"state\":\"none\",\"generation\":1,"
        "\"generation\":2}",
        "{\"role\":\"primary\",\"state\":\"none\",\"generation\":1} x",
        "{\"role\":\"primary\",\"state\":\"none\",\"generation\":1,"
        "\"reason\":3}",
        "{\"role\":\"primary\",\"state\":\"none\",\"generation\":"
        "99999999999999999999}",
    };
    struct kmr_qmp_status st = { .generation = 77 };

    (void)state;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        if (kmr_qmp_parse_event(bad[i], &st) != -EBADMSG) {
            fail_msg("taken: %s", bad[i]);
        }
    }
    assert_int_equal(st.generation, 77); /* The output is untouched. */
}

static void test_query(void **state)
{
    struct kmr_qmp_status st;

    (void)state;
    assert_int_equal(
        kmr_qmp_parse_query(
            "{\"return\":{\"role\":\"standby\",\"state\":\"synchronized\","
            "\"generation\":3,\"instance\":"
            "\"" UUID_A "\",\"peer\":\"" UUID_B
            "\",\"reason\":\"\",\"checkpoint\":9,\"checkpoints\":10,"
            "\"freeze-us\":{\"p50\":1,\"p95\":2,\"p99\":3,\"max\":4},"
            "\"ack-us\":{\"p50\":5,\"p95\":6,\"p99\":7,\"max\":8},\"pages\":11,"
            "\"bytes\":12,\"held-requests\":13,\"held-packets\":14,"
            "\"lag-ms\":15,\"throttle\":16,\"overload\":{\"active\":true,"
            "\"policy\":\"unprotected\",\"staging\":67108864},"
            "\"disks\":[{\"name\":\"vda\",\"state\":\"equal\",\"total\":1,"
            "\"done\":1,\"copied\":1,\"dirty\":0,\"unreadable\":512}],"
            "\"new-member\":true},\"id\":\"x\"}",
            &st),
        0);
    assert_int_equal(st.role, KMR_ENGINE_ROLE_STANDBY);
    assert_int_equal(st.state, KMR_ENGINE_SYNCHRONIZED);
    assert_string_equal(st.peer, UUID_B);
    assert_int_equal(st.freeze_us.p99, 3);
    assert_int_equal(st.ack_us.max, 8);
    assert_int_equal(st.held_packets, 14);
    assert_int_equal(st.lag_ms, 15);
    assert_int_equal(st.throttle, 16);
    assert_int_equal(st.disks.list[0].unreadable, 512);
    assert_true(st.overload);
    assert_true(st.unprotected);
    assert_int_equal(kmr_qmp_parse_query("{\"error\":{}}", &st), -EBADMSG);
    assert_int_equal(
        kmr_qmp_parse_query("{\"return\":{\"role\":\"none\",\"state\":\"none\","
                            "\"generation\":0,"
                            "\"lag-ms\":\"x\"}}",
                            &st),
        -EBADMSG);
}

static void test_overload(void **state)
{
    struct kmr_qmp_status st;
    static const char *const bad[] = {
        "{\"active\":true,\"policy\":\"wait\",\"throttle\":101,"
        "\"instance\":\"" UUID_A "\",\"generation\":7}",
        "{\"active\":1,\"policy\":\"wait\",\"throttle\":9,"
        "\"instance\":\"" UUID_A "\",\"generation\":7}",
        "{\"active\":true,\"throttle\":9,"
        "\"instance\":\"" UUID_A "\",\"generation\":7}",
        "junk",
    };

    (void)state;
    assert_int_equal(
        kmr_qmp_parse_overload("{\"active\":true,\"policy\":\"throttle\","
                               "\"throttle\":61,\"instance\":\"" UUID_A
                               "\",\"generation\":7,\"checkpoint\":8}",
                               &st),
        0);
    assert_string_equal(st.instance, UUID_A);
    assert_int_equal(st.throttle, 61);
    assert_true(st.overload);
    assert_false(st.unprotected);
    assert_int_equal(kmr_qmp_parse_overload("{\"active\":false,\"policy\":"
                                            "\"unprotected\",\"throttle\":0,"
                                            "\"instance\":\"" UUID_A
                                            "\",\"generation\":7}",
                                            &st),
                     0);
    assert_false(st.overload);
    assert_false(st.unprotected); /* The overload has ended. */
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_int_equal(kmr_qmp_parse_overload(bad[i], &st), -EBADMSG);
    }
}

static void test_migrate(void **state)
{
    struct kmr_qmp_migration got = { .percent = 5 };

    (void)state;
    assert_int_equal(kmr_qmp_parse_migrate("{\"return\":{}}", &got), 0);
    assert_int_equal(got.percent, 0);
    assert_int_equal(
        kmr_qmp_parse_migrate(
            "{\"return\":{\"status\":\"active\",\"ram\":{\"total\":268435456,"
            "\"remaining\":67108864,\"transferred\":300000000}}}",
            &got),
        0);
    assert_in_range(got.percent, 74, 75);
    assert_int_equal(got.ram_bytes, 268435456);
    assert_int_equal(got.sent_bytes, 300000000);
    assert_int_equal(
        kmr_qmp_parse_migrate("{\"return\":{\"status\":\"kemari\"}}", &got), 0);
    assert_int_equal(got.percent, 100);
    assert_int_equal(kmr_qmp_parse_migrate("{\"return\":{\"status\":7}}", &got),
                     -EBADMSG);
}

static void test_run_state(void **state)
{
    char text[16];

    (void)state;
    assert_int_equal(
        kmr_qmp_parse_run_state("{\"return\": {\"running\": false, "
                                "\"status\": \"io-error\"}}",
                                text, sizeof(text)),
        0);
    assert_string_equal(text, "io-error");
    assert_int_equal(kmr_qmp_parse_run_state("{\"return\": {\"status\": 1}}",
                                             text, sizeof(text)),
                     -EBADMSG);
    assert_int_equal(kmr_qmp_parse_run_state("{\"return\": {\"status\": "
                                             "\"guest-panicked-and-more\"}}",
                                             text, sizeof(text)),
                     -EBADMSG);
}

static void test_qemu_events(void **state)
{
    char disk[64], action[16], text[96];
    struct kmr_qmp_bad_sector bad;
    bool flag;

    (void)state;
    assert_true(kmr_qmp_event_is_guest_shutdown(
        "{\"guest\": true, \"reason\": \"guest-shutdown\"}"));
    assert_false(kmr_qmp_event_is_guest_shutdown(
        "{\"guest\": false, \"reason\": \"host-signal\"}"));
    assert_false(kmr_qmp_event_is_guest_shutdown("junk"));
    assert_int_equal(
        kmr_qmp_event_parse_io_error(
            "{\"qom-path\":"
            " \"/machine/peripheral/virtio-disk0/virtio-backend\","
            " \"device\": \"\", \"node-name\": \"libvirt-1-format\","
            " \"operation\": \"write\", \"action\": \"stop\","
            " \"reason\": \"Input/output error\"}",
            disk, sizeof(disk), &flag),
        0);
    assert_string_equal(disk, "virtio-disk0");
    assert_true(flag);
    assert_int_equal(
        kmr_qmp_event_parse_io_error("{\"qom-path\": \"/machine/x\","
                                     " \"node-name\": \"n0\","
                                     " \"action\": \"report\"}",
                                     disk, sizeof(disk), &flag),
        0);
    assert_string_equal(disk, "n0");
    assert_false(flag);
    assert_int_equal(kmr_qmp_event_parse_io_error("{}", disk, sizeof(disk),
                                                  &flag),
                     -EBADMSG);
    assert_int_equal(kmr_qmp_event_parse_bad_sector(
                         "{\"disk\": \"sata0-0-0\", \"offset\": 4398046511616,"
                         " \"write\": false, \"stops\": true}",
                         &bad),
                     0);
    assert_string_equal(bad.disk, "sata0-0-0");
    assert_int_equal(bad.sector, 8589934593);
    assert_true(bad.stops && !bad.write);
    assert_int_equal(kmr_qmp_event_parse_bad_sector("{}", &bad), -EBADMSG);
    assert_int_equal(kmr_qmp_event_parse_memory_failure(
                         "{\"recipient\": \"guest\", \"action\": \"inject\","
                         " \"flags\": {\"action-required\": true,"
                         " \"recursive\": false}}",
                         &flag, action, sizeof(action), text, sizeof(text)),
                     0);
    assert_true(flag);
    assert_string_equal(action, "inject");
    assert_string_equal(text, "guest inject action-required");
    assert_int_equal(kmr_qmp_event_parse_memory_failure(
                         "{\"recipient\": \"guest\"}", &flag, action,
                         sizeof(action), text, sizeof(text)),
                     -EBADMSG);
}

static void test_commands(void **state)
{
    char text[KMR_QMP_COMMAND_MAX];
    struct kmr_qmp_settings settings = {
        .timeout_ms = 1000,
        .max_in_flight = 1,
        .overload = "wait",
        .staging_mib = 4096,
    };

    (void)state;
    assert_int_equal(kmr_qmp_prepare(UUID_A, UUID_B, 7, &settings, text,
                                     sizeof(text)),
                     0);
    assert_string_equal(
        text, "{\"execute\":\"x-kemari-prepare\",\"arguments\":{\"instance\":"
              "\"" UUID_A "\",\"generation\":7,\"peer\":\"" UUID_B "\","
              "\"timeout-ms\":1000,\"overload\":\"wait\","
              "\"staging\":4294967296,\"max-in-flight\":1,\"confirm\":true}}");
    settings.max_in_flight = 4;
    settings.interval_ms = 5000;
    settings.min_interval_ms = 25;
    kmr_qmp_prepare(UUID_A, UUID_B, 7, &settings, text, sizeof(text));
    assert_non_null(strstr(text, "\"max-in-flight\":4"));
    assert_non_null(strstr(text, "\"interval-ms\":5000"));
    assert_non_null(strstr(text, "\"min-interval-ms\":25"));
    assert_int_equal(kmr_qmp_engine_command(KMR_COMMAND_CONFIRM, UUID_A, 8,
                                            text, sizeof(text)),
                     0);
    assert_string_equal(
        text, "{\"execute\":\"x-kemari-confirm\",\"arguments\":{\"instance\":"
              "\"" UUID_A "\",\"generation\":8}}");
    assert_int_equal(kmr_qmp_engine_command(KMR_COMMAND_TAKEOVER, UUID_A, 8,
                                            text, sizeof(text)),
                     0);
    assert_string_equal(
        text, "{\"execute\":\"x-kemari-takeover\",\"arguments\":{\"instance\":"
              "\"" UUID_A "\",\"generation\":8}}");
    assert_int_equal(kmr_qmp_engine_command(KMR_COMMAND_RELEASE, UUID_A, 9,
                                            text, sizeof(text)),
                     0);
    assert_non_null(strstr(text, "x-kemari-release"));
    assert_int_equal(kmr_qmp_engine_command(KMR_COMMAND_HANDOVER, UUID_A, 9,
                                            text, sizeof(text)),
                     0);
    assert_non_null(strstr(text, "x-kemari-handover"));
    assert_int_equal(kmr_qmp_engine_command(KMR_COMMAND_REPORT_IO, UUID_A, 9,
                                            text, sizeof(text)),
                     0);
    assert_non_null(strstr(text, "x-kemari-retry"));
    assert_non_null(strstr(text, "\"report\":true"));
    assert_int_equal(kmr_qmp_engine_command(KMR_COMMAND_RESTART, UUID_A, 9,
                                            text, sizeof(text)),
                     0);
    assert_non_null(strstr(text, "x-kemari-restart"));
    assert_non_null(strstr(text, UUID_A));
    assert_int_equal(kmr_qmp_set_capability(text, sizeof(text)), 0);
    assert_string_equal(
        text, "{\"execute\":\"migrate-set-capabilities\",\"arguments\":"
              "{\"capabilities\":[{\"capability\":\"x-kemari\",\"state\":true},"
              "{\"capability\":\"auto-converge\",\"state\":false}]}}");
    assert_int_equal(kmr_qmp_migrate("tcp:10.77.2.12:5000", true, text,
                                     sizeof(text)),
                     0);
    assert_string_equal(text, "{\"execute\":\"migrate-incoming\","
                              "\"arguments\":{\"uri\":"
                              "\"tcp:10.77.2.12:5000\"}}");
    assert_int_equal(kmr_qmp_migrate("a\"b\\", false, text, sizeof(text)), 0);
    assert_string_equal(text, "{\"execute\":\"migrate\",\"arguments\":"
                              "{\"uri\":\"a\\\"b\\\\\"}}");
    assert_int_equal(kmr_qmp_remove_tls_creds(KMR_QMP_KEYS_STANDBY, text,
                                              sizeof(text)),
                     0);
    assert_string_equal(text, "{\"execute\":\"object-del\",\"arguments\":"
                              "{\"id\":\"kemari-standby-keys\"}}");
    assert_int_equal(kmr_qmp_add_tls_creds("x509", "/etc/k",
                                           KMR_QMP_KEYS_STANDBY, text,
                                           sizeof(text)),
                     0);
    assert_string_equal(text, "{\"execute\":\"object-add\",\"arguments\":"
                              "{\"id\":\"kemari-standby-keys\",\"endpoint\":"
                              "\"server\",\"dir\":\"/etc/k\",\"qom-type\":"
                              "\"tls-creds-x509\"}}");
    assert_int_equal(kmr_qmp_add_tls_creds("psk", "/etc/k",
                                           KMR_QMP_KEYS_PRIMARY, text,
                                           sizeof(text)),
                     0);
    assert_string_equal(text, "{\"execute\":\"object-add\",\"arguments\":"
                              "{\"id\":\"kemari-primary-keys\",\"endpoint\":"
                              "\"client\",\"dir\":\"/etc/k\",\"qom-type\":"
                              "\"tls-creds-psk\",\"priority\":\"NORMAL:"
                              "-CHACHA20-POLY1305\",\"username\":\"kemari\"}}");
    assert_int_equal(kmr_qmp_set_parameters("psk", KMR_QMP_KEYS_PRIMARY, 128,
                                            text, sizeof(text)),
                     0);
    assert_string_equal(text, "{\"execute\":\"migrate-set-parameters\","
                              "\"arguments\":{\"tls-creds\":"
                              "\"kemari-primary-keys\","
                              "\"max-bandwidth\":134217728}}");
    assert_int_equal(kmr_qmp_set_parameters(NULL, KMR_QMP_KEYS_STANDBY, 100000,
                                            text, sizeof(text)),
                     0);
    assert_string_equal(text, "{\"execute\":\"migrate-set-parameters\","
                              "\"arguments\":{\"tls-creds\":\"\","
                              "\"max-bandwidth\":104857600000}}");
    strcpy(text, KMR_QMP("query-kemari"));
    assert_string_equal(text, "{\"execute\":\"query-kemari\"}");
    assert_int_equal(kmr_qmp_set_capability(text, 20), -ENOSPC);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_event),
        cmocka_unit_test(test_cause),
        cmocka_unit_test(test_many_disks),
        cmocka_unit_test(test_shadows),
        cmocka_unit_test(test_standby_with_disk),
        cmocka_unit_test(test_refused),
        cmocka_unit_test(test_query),
        cmocka_unit_test(test_migrate),
        cmocka_unit_test(test_overload),
        cmocka_unit_test(test_run_state),
        cmocka_unit_test(test_qemu_events),
        cmocka_unit_test(test_commands),

    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
