/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests how kemari-mced's policy turns hardware errors into verdicts, in
 * virtual time. These cases complement the day-long replays in tests/mced/days.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/setting.h"
#include "mce-monitor/policy.h"

#define S_US UINT64_C(1000000)
#define HOUR_US (3600 * S_US)

static struct kmr_policy policy;
static struct kmr_health_limits limits;
static char trace[16384]; /* "TIME action scope health;" of each verdict */
static char reasons[16384];
static unsigned moves;

/* Applies one setting of [health] to `limits`. Returns 0 or -errno. */
static int configure(const char *key, const char *value)
{
    const struct kmr_setting *setting = kmr_setting_find("health", key);
    struct kmr_config config = { .health = limits };
    int err = setting ? kmr_setting_parse(setting, value, &config) : -ENOENT;

    limits = config.health;
    return err;
}

static void trace_verdicts(unsigned count,
                           const struct kmr_hw_verdict *verdicts,
                           uint64_t now_us)
{
    assert_true(count <= KMR_POLICY_VERDICTS);
    for (unsigned i = 0; i < count; i++) {
        size_t used = strlen(trace);

        snprintf(trace + used, sizeof(trace) - used, "%.0f %s %s %s;",
                 (double)now_us / S_US, kmr_verdict_text(verdicts[i].action),
                 verdicts[i].scope, kmr_color_text(verdicts[i].health));
        used = strlen(reasons);
        snprintf(reasons + used, sizeof(reasons) - used, "%s;",
                 verdicts[i].reason);
        moves += verdicts[i].action >= KMR_VERDICT_MOVE_PAIR;
        assert_true(verdicts[i].reason[0] != '\0');
    }
}

/* Advances the time to `now_us`, and runs the policy at each deadline. */
static void advance_to(uint64_t now_us)
{
    struct kmr_hw_verdict verdicts[KMR_POLICY_VERDICTS];
    unsigned turns = 0;

    for (;;) {
        uint64_t at_us = kmr_policy_deadline(&policy);

        if (at_us == 0 || at_us > now_us) {
            return;
        }
        if (at_us < policy.now_us) {
            at_us = policy.now_us;
        }
        trace_verdicts(kmr_policy_step(&policy, NULL, NULL, at_us, verdicts),
                       verdicts, at_us);
        assert_true(++turns < 10000); /* The deadlines must advance. */
    }
}

static void feed(const char *line)
{
    struct kmr_hw_verdict verdicts[KMR_POLICY_VERDICTS];
    struct kmr_hw_record record;
    struct kmr_hw_finding finding;

    if (!kmr_hw_record_parse(line, &record)) {
        fail_msg("not a record: %s", line);
    }
    advance_to(record.time_us);
    kmr_hw_decode(&record, &finding);
    trace_verdicts(kmr_policy_step(&policy, &record, &finding, record.time_us,
                                   verdicts),
                   verdicts, record.time_us);
}

static void feed_at(double seconds, const char *rest)
{
    char line[512];

    snprintf(line, sizeof(line), "%.6f %s", seconds, rest);
    feed(line);
}

static int set_up(void **state)
{
    (void)state;
    kmr_health_limits_init(&limits);
    kmr_policy_init(&policy, &limits);
    trace[0] = reasons[0] = '\0';
    moves = 0;
    return 0;
}

static void expect_trace(const char *want)
{
    if (strcmp(trace, want) != 0) {
        fail_msg("%s\n  not %s\n  (%s)", trace, want, reasons);
    }
    trace[0] = reasons[0] = '\0';
}

/* These are corrected, action-optional and action-required errors. */
#define CE "ras:mc_event error_type=0 error_count=1 label=DIMM_A1"
#define AO                                                      \
    "mce:mce_record cpu=0 bank=7 cpuvendor=0 mcgcap=0x1000c14 " \
    "status=0xbd000000000000c0 addr=0x1000 misc=0x8c"
#define AO_NO_ADDRESS                                           \
    "mce:mce_record cpu=1 bank=7 cpuvendor=0 mcgcap=0x1000c14 " \
    "status=0xb1000000000000c0"
#define AR                                                      \
    "mce:mce_record cpu=0 bank=1 cpuvendor=0 mcgcap=0x1000c14 " \
    "status=0xbd80000000000134 addr=0x1000 misc=0x8c"

static void test_dimm_threshold(void **state)
{
    (void)state;
    for (int i = 1; i <= 10; i++) {
        feed_at(i, CE);
    }
    expect_trace("1 note node green;5 degrade node yellow;"
                 "10 move-node node red;");
    /* An error storm causes no further verdicts. */
    for (int i = 0; i < 10000; i++) {
        feed_at(11 + i * 0.001, CE);
    }
    expect_trace("");
    /* The node stays red until the bucket has leaked to a quarter, in 18 h. */
    advance_to(21 * S_US + 18 * HOUR_US - 2 * S_US);
    expect_trace("");
    assert_int_equal(kmr_policy_health(&policy), KMR_COLOR_RED);
    advance_to(21 * S_US + 18 * HOUR_US + 2 * S_US);
    expect_trace("64821 note node green;");
    assert_int_equal(kmr_policy_health(&policy), KMR_COLOR_GREEN);
}

static void test_batched_errors(void **state)
{
    (void)state;
    feed_at(1, "ras:mc_event error_type=0 error_count=9 label=DIMM_A1");
    feed_at(2, "ras:mc_event error_type=0 error_count=1 label=DIMM_B1");
    feed_at(3, "ras:mc_event error_type=0 error_count=65535 label=DIMM_A1");
    expect_trace("1 degrade node yellow;2 note node yellow;"
                 "3 move-node node red;");
}

static void test_broadcast_counts_once(void **state)
{
    (void)state;
    feed_at(100, AO);
    feed_at(100.000010, AO_NO_ADDRESS);
    feed_at(100.000400, "ras:memory_failure_event pfn=1 type=10 result=3");
    expect_trace("100 move-node node red;");
    assert_int_equal(policy.duplicates, 2);
    /* A more severe error is not a duplicate. */
    feed_at(100.05, AR);
    expect_trace("100 takeover node red;");
    /* A second later it is a new error, on a node that is being evacuated. */
    feed_at(102, "ras:memory_failure_event pfn=2 type=10 result=3");
    expect_trace("102 note node red;");
}

static void test_page_and_channel(void **state)
{
    char line[256];

    (void)state;
    /* One page reaches its threshold of 50 before the channel reaches 100. */
    for (int i = 0; i < 49; i++) {
        feed_at(i, "mce:mce_record cpu=0 bank=7 cpuvendor=0 mcgcap=0x1000c14 "
                   "status=0x9c00000000000091 misc=0x8c addr=0x5000");
    }
    assert_int_equal(moves, 0);
    feed_at(50, "mce:mce_record cpu=0 bank=7 cpuvendor=0 mcgcap=0x1000c14 "
                "status=0x9c00000000000091 misc=0x8c addr=0x5fff");
    assert_int_equal(moves, 1);
    assert_non_null(
        strstr(reasons, "page: 50.0 corrected errors, threshold 50 / 24h"));
    /* With one error per page, the channel reaches its threshold. */
    set_up(NULL);
    for (int i = 0; i < 99; i++) {
        snprintf(line, sizeof(line),
                 "mce:mce_record cpu=0 bank=7 cpuvendor=0 mcgcap=0x1000c14 "
                 "status=0x9c00000000000091 misc=0x8c addr=0x%x000",
                 i + 1);
        feed_at(i * 0.1, line);
        assert_int_equal(moves, 0);
    }
    feed_at(10.1, line);
    assert_int_equal(moves, 1);
    assert_non_null(
        strstr(reasons, "memory channel socket 0 bank 7 channel 1"));
}

static void test_disk_errors(void **state)
{
    struct kmr_hw_verdict verdict;
    unsigned at = 0;

    (void)state;
    /* A request and its bio count once. A bio-based device has only the bio. */
    for (int i = 0; i < 2; i++) {
        feed_at(i, "block:block_rq_error dev=0x800000 error=-5 rwbs=R");
        feed_at(i + 0.0001,
                "block:block_bio_complete dev=0x800000 error=-5 rwbs=R");
    }
    expect_trace("0 note block:8:0 green;1 degrade block:8:0 yellow;");
    feed_at(2, "block:block_rq_error dev=0x800000 error=-5 rwbs=R");
    expect_trace("2 move-pair block:8:0 yellow;");
    for (int i = 0; i < 3; i++) {
        feed_at(10 + i,
                "block:block_bio_complete dev=0xfd00000 error=-5 rwbs=R");
    }
    expect_trace("10 note block:253:0 yellow;11 degrade block:253:0 yellow;"
                 "12 move-pair block:253:0 yellow;");
    /* Unsupported discards and failed readaheads are ignored. */
    for (int i = 0; i < 100; i++) {
        feed_at(20 + i, "block:block_rq_error dev=0x900000 error=-95 rwbs=D");
        feed_at(20.1 + i, "block:block_rq_error dev=0x900000 error=-5 rwbs=RA");
    }
    expect_trace("");
    /*
     * Active verdicts can be listed for a restarted kemarid until they expire.
     */
    assert_true(kmr_policy_next_active(&policy, &at, &verdict));
    assert_string_equal(verdict.scope, "block:8:0");
    assert_true(kmr_policy_next_active(&policy, &at, &verdict));
    assert_string_equal(verdict.scope, "block:253:0");
    assert_int_equal(verdict.action, KMR_VERDICT_MOVE_PAIR);
    assert_false(kmr_policy_next_active(&policy, &at, &verdict));
    advance_to(2 * HOUR_US);
    trace[0] = '\0';
    at = 0;
    assert_false(kmr_policy_next_active(&policy, &at, &verdict));
}

static void test_link_loss(void **state)
{
    (void)state;
    feed_at(1, "link:carrier name=eth1 up=1");
    expect_trace("");
    feed_at(2, "link:carrier name=eth1 up=0");
    feed_at(2.5, "link:carrier name=eth1 up=1");
    expect_trace("2 note link:eth1 green;2 note link:eth1 green;");
    advance_to(10 * S_US);
    expect_trace("");
    feed_at(11, "link:carrier name=eth1 up=0");
    feed_at(11.2, "link:carrier name=eth1 up=0");
    advance_to(20 * S_US);
    expect_trace("11 note link:eth1 green;12 move-pair link:eth1 yellow;");
    /* The health stays yellow while the link is down. */
    advance_to(100 * HOUR_US);
    expect_trace("");
    feed_at(360001, "link:carrier name=eth1 up=1");
    expect_trace("360001 note link:eth1 yellow;");
    advance_to(102 * HOUR_US);
    expect_trace("363601 note link:eth1 green;");
}

static void test_link_glitch(void **state)
{
    (void)state;
    feed_at(1, "link:carrier name=eth1 up=0");
    advance_to(2 * S_US);
    feed_at(3, "link:carrier name=eth1 up=1");
    expect_trace("1 note link:eth1 green;2 move-pair link:eth1 yellow;"
                 "3 note link:eth1 yellow;3 note link:eth1 green;");
    /* A glitch does not end the probation after a longer outage. */
    feed_at(1000, "link:carrier name=eth1 up=0");
    advance_to(1001 * S_US);
    feed_at(1010, "link:carrier name=eth1 up=1");
    feed_at(2000, "link:carrier name=eth1 up=0");
    feed_at(2000.5, "link:carrier name=eth1 up=1");
    expect_trace("1000 note link:eth1 green;1001 move-pair link:eth1 yellow;"
                 "1010 note link:eth1 yellow;");
}

/* A rate-limited move happens later, if its cause persists. */
static void test_postponed_move(void **state)
{
    (void)state;
    feed_at(1, "link:carrier name=eth1 up=0");
    feed_at(1, "link:carrier name=eth2 up=0");
    feed_at(1, "link:carrier name=eth3 up=0");
    feed_at(1, "link:carrier name=eth4 up=0");
    trace[0] = '\0';
    advance_to(3 * S_US);
    expect_trace("2 move-pair link:eth1 yellow;2 move-pair link:eth2 yellow;"
                 "2 degrade link:eth3 yellow;2 degrade link:eth4 yellow;");
    feed_at(100, "link:carrier name=eth4 up=1");
    trace[0] = '\0';
    advance_to(HOUR_US + 10 * S_US);
    expect_trace("3602 move-pair link:eth3 yellow;");
    assert_int_equal(policy.postponed_moves, 2);
    /* A takeover is never postponed. */
    feed_at(3700, AO);
    feed_at(3800, AR);
    expect_trace("3700 note link:eth4 yellow;3700 move-node node red;"
                 "3800 takeover node red;");
    feed_at(3900, "link:carrier name=eth9 up=0");
    trace[0] = '\0';
    advance_to(3902 * S_US);
    /* The node is already being evacuated. */
    expect_trace("3901 note link:eth9 red;");
}

/* Moves of single pairs do not use up the rate limit for node evacuations. */
static void test_pair_move_limit(void **state)
{
    (void)state;
    for (int i = 0; i < 3; i++) {
        feed_at(1, "block:block_rq_error dev=0x800000 error=-5 rwbs=R");
        feed_at(1, "block:block_bio_complete dev=0xfd00000 error=-5 rwbs=R");
        feed_at(1, "block:block_rq_error dev=0x900000 error=-5 rwbs=R");
    }
    assert_int_equal(moves, 2);
    assert_int_equal(policy.postponed_moves, 1);
    trace[0] = '\0';
    feed_at(100, AO);
    expect_trace("100 move-node node red;");
}

/* Node evacuations are rate-limited too, but do not delay moves of pairs. */
static void test_node_move_limit(void **state)
{
    (void)state;
    assert_int_equal(configure("node_moves", "1 / 30d"), 0);
    kmr_policy_set_limits(&policy, &limits);
    feed_at(1, AO);
    advance_to(24 * HOUR_US);
    expect_trace("1 move-node node red;64801 note node green;");
    feed_at(90000, "link:carrier name=eth1 up=0");
    advance_to(90010 * S_US);
    expect_trace(
        "90000 note link:eth1 green;90001 move-pair link:eth1 yellow;");
    feed_at(90020, AO);
    expect_trace("90020 degrade node yellow;");
    assert_int_equal(policy.sources[0].postponed, KMR_VERDICT_MOVE_NODE);
    feed_at(90030, AR);
    expect_trace("90030 takeover node red;");
}

static void test_lost_records(void **state)
{
    (void)state;
    feed_at(5, "trace:lost records=17");
    feed_at(6, "trace:lost records=3");
    expect_trace("5 degrade node yellow;");
    advance_to(2 * HOUR_US);
    expect_trace("3606 note node green;");
}

static void test_unknown_records(void **state)
{
    (void)state;
    for (int i = 0; i < 1000; i++) {
        feed_at(1 + i * 0.01,
                "mce:mce_record cpu=0 bank=99 cpuvendor=0 mcgcap=0x14 "
                "status=0x9c00000000000091");
    }
    expect_trace("1 note node green;1 degrade node yellow;");
    assert_int_equal(policy.seen[KMR_HW_UNKNOWN], 1000);
}

/* A full source table keeps the worst sources, and notes are rate-limited. */
static void test_source_eviction(void **state)
{
    char line[256];

    (void)state;
    for (int i = 0; i < 10; i++) {
        feed_at(1, CE);
    }
    for (int i = 0; i < 5000; i++) {
        snprintf(line, sizeof(line),
                 "ras:mc_event error_type=0 error_count=1 label=D%d "
                 "address=0x%x000",
                 i, i + 1);
        feed_at(2 + i * 0.001, line);
    }
    assert_true(policy.evicted > 9000);
    assert_true(policy.suppressed_notes > 4900);
    assert_int_equal(kmr_policy_health(&policy), KMR_COLOR_RED);
    trace[0] = '\0';
    feed_at(8, CE);
    expect_trace(""); /* The red DIMM was not evicted. */
    /* If all sources are red, an eviction does not improve the health. */
    set_up(NULL);
    for (int i = 0; i < 1000; i++) {
        snprintf(line, sizeof(line),
                 "ras:mc_event error_type=0 error_count=50 label=D%d", i);
        feed_at(2 + i, line);
    }
    assert_int_equal(policy.reds, KMR_POLICY_SOURCES);
    assert_int_equal(moves, 1);
}

static void test_threshold_reload(void **state)
{
    (void)state;
    for (int i = 1; i <= 5; i++) {
        feed_at(i, CE);
    }
    expect_trace("1 note node green;5 degrade node yellow;");
    assert_int_equal(configure("dimm_errors", "6/1h"), 0);
    kmr_policy_set_limits(&policy, &limits);
    feed_at(6, CE);
    expect_trace("6 move-node node red;");
}

/* Records of several CPUs come out of order; time does not go back. */
static void test_out_of_order(void **state)
{
    (void)state;
    feed_at(100, CE);
    feed_at(50, CE);
    feed_at(101, CE);
    assert_int_equal(policy.now_us, 101 * S_US);
    feed_at(0, AO);
    assert_int_equal(kmr_policy_health(&policy), KMR_COLOR_RED);
}

static void test_threshold_syntax(void **state)
{
    static const struct {
        const char *key, *value;
        int err;
    } table[] = {
        { "dimm_errors", "10 / 24h", 0 },
        { "dimm_errors", "10/1d", 0 },
        { "dimm_errors", "1 / 30d", 0 },
        { "dimm_errors", "1000000 / 1s", 0 },
        { "dimm_errors", "5/90", 0 },
        { "node_moves", "16 / 10min", 0 },
        { "dimm_errors", "0 / 24h", -22 },
        { "dimm_errors", "10", -22 },
        { "dimm_errors", "10 /", -22 },
        { "dimm_errors", "10 / 0s", -22 },
        { "dimm_errors", "10 / 31d", -22 },
        { "dimm_errors", "10 / 24 hours", -22 },
        { "dimm_errors", "-1 / 24h", -22 },
        { "dimm_errors", "1000001 / 1h", -22 },
        { "dimm_errors", "10 / 24h x", -22 },
        { "node_moves", "17 / 1h", -22 },
        { "recover_ms", "999", -22 },
        { "recover_ms", "1000", 0 },
        { "recover_ms", "1000ms", -22 },
        { "degrade_percent", "101", -22 },
        { "degrade_percent", "0", -22 },
        { "ring_buffer_kib", "16", 0 },
        { "dimms", "1", -2 },
        { "", "", -2 },
    };
    char text[64];

    (void)state;
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        if (configure(table[i].key, table[i].value) != table[i].err) {
            fail_msg("%s = %s", table[i].key, table[i].value);
        }
    }
    kmr_health_limits_init(&limits);
    kmr_rate_text(&limits.dimm, text, sizeof(text));
    assert_string_equal(text, "10 / 24h");
    kmr_rate_text(&limits.flaps, text, sizeof(text));
    assert_string_equal(text, "5 / 10min");
    kmr_rate_text(&(struct kmr_rate){ 3, 30 * 24 * HOUR_US }, text,
                  sizeof(text));
    assert_string_equal(text, "3 / 30d");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_dimm_threshold, set_up),
        cmocka_unit_test_setup(test_batched_errors, set_up),
        cmocka_unit_test_setup(test_broadcast_counts_once, set_up),
        cmocka_unit_test_setup(test_page_and_channel, set_up),
        cmocka_unit_test_setup(test_disk_errors, set_up),
        cmocka_unit_test_setup(test_link_loss, set_up),
        cmocka_unit_test_setup(test_link_glitch, set_up),
        cmocka_unit_test_setup(test_postponed_move, set_up),
        cmocka_unit_test_setup(test_pair_move_limit, set_up),
        cmocka_unit_test_setup(test_node_move_limit, set_up),
        cmocka_unit_test_setup(test_lost_records, set_up),
        cmocka_unit_test_setup(test_unknown_records, set_up),
        cmocka_unit_test_setup(test_source_eviction, set_up),
        cmocka_unit_test_setup(test_threshold_reload, set_up),
        cmocka_unit_test_setup(test_out_of_order, set_up),
        cmocka_unit_test_setup(test_threshold_syntax, set_up),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
