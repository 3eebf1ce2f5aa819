/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests kemari-mced's polling of EDAC counters in a fake sysfs, and its reports
 * to an IPC server that stands in for kemarid. unit/test_adapters.py runs this
 * program in new namespaces, so that it cannot reach a real kemarid.
 */
#include "tests/unit/loop_help.h"

#include <errno.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/ipc.h"
#include "mce-monitor/report.h"
#include "mce-monitor/source_edac.h"

#define TIMEOUT_MS 20000

/* ---- EDAC ---- */

static struct kmr_hw_record edac[8];
static unsigned edac_count;

static void on_edac(const struct kmr_hw_record *record, void *user)
{
    (void)user;
    assert_true(edac_count < 8);
    edac[edac_count++] = *record;
}

static void write_file(const char *root, const char *file, const char *text)
{
    char path[512];
    FILE *out;

    snprintf(path, sizeof(path), "%s/%s", root, file);
    out = fopen(path, "we");
    assert_non_null(out);
    fputs(text, out);
    assert_int_equal(fclose(out), 0);
}

static void test_edac_counters(void **state)
{
    char root[] = "/tmp/kemari-test-edac.XXXXXX", path[128];
    struct kmr_edac *source;

    (void)state;
    assert_non_null(mkdtemp(root));
    assert_int_equal(kmr_edac_start(root, on_edac, NULL, &source), -ENOENT);
    snprintf(path, sizeof(path), "%s/mc1", root);
    assert_int_equal(mkdir(path, 0700), 0);
    snprintf(path, sizeof(path), "%s/mc1/dimm3", root);
    assert_int_equal(mkdir(path, 0700), 0);
    write_file(root, "mc1/dimm3/dimm_label", "CPU 1 DIMM B\n");
    write_file(root, "mc1/dimm3/dimm_ce_count", "100\n");
    write_file(root, "mc1/dimm3/dimm_ue_count", "0\n");
    assert_int_equal(kmr_edac_start(root, on_edac, NULL, &source), 0);
    assert_int_equal(kmr_edac_poll(source), 1);
    /* Errors before the start are ignored. */
    assert_int_equal(edac_count, 0);
    write_file(root, "mc1/dimm3/dimm_ce_count", "107\n");
    kmr_edac_poll(source);
    assert_int_equal(edac_count, 1);
    assert_string_equal(edac[0].text, "CPU_1_DIMM_B");
    assert_int_equal(edac[0].number[KMR_HW_ERROR_COUNT_AT], 7);
    assert_int_equal(edac[0].number[KMR_HW_ERROR_TYPE_AT], 0);
    assert_int_equal(edac[0].number[KMR_HW_MC_INDEX_AT], 1);
    assert_int_equal(edac[0].number[KMR_HW_TOP_LAYER_AT], 3);
    write_file(root, "mc1/dimm3/dimm_ue_count", "1\n");
    write_file(root, "mc1/dimm3/dimm_ce_count",
               "2\n"); /* The counter was reset. */
    kmr_edac_poll(source);
    assert_int_equal(edac_count, 3);
    assert_int_equal(edac[1].number[KMR_HW_ERROR_COUNT_AT], 2);
    assert_int_equal(edac[2].number[KMR_HW_ERROR_TYPE_AT], 1);
    /* A reset to 0 is not an error. */
    write_file(root, "mc1/dimm3/dimm_ce_count", "0\n");
    write_file(root, "mc1/dimm3/dimm_ue_count", "0\n");
    kmr_edac_poll(source);
    assert_int_equal(edac_count, 3);
    write_file(root, "mc1/dimm3/dimm_ce_count", "1\n");
    write_file(root, "mc1/dimm3/dimm_ue_count", "2\n");
    kmr_edac_poll(source);
    assert_int_equal(edac_count, 5);
    assert_int_equal(edac[3].number[KMR_HW_ERROR_COUNT_AT], 1);
    assert_int_equal(edac[4].number[KMR_HW_ERROR_COUNT_AT], 2);
    write_file(root, "mc1/dimm3/dimm_ce_count", "");
    kmr_edac_poll(source);
    assert_int_equal(edac_count, 5);
    kmr_edac_stop(source);
    snprintf(path, sizeof(path), "rm -r %s", root);
    assert_int_equal(system(path), 0);
}

/* ---- kemarid ---- */

static struct kmr_ipc *server;
static char received[65536]; /* one line of arguments per request */
static unsigned hellos, reports;
static bool silent;
static int reply_code;

static void on_request(struct kmr_ipc_client *client, int argc,
                       const char *const *argv, void *user)
{
    (void)user;
    assert_string_equal(argv[0], "hardware");
    hellos += strcmp(argv[1], "hello") == 0;
    reports += strcmp(argv[1], "report") == 0;
    for (int i = 1; i < argc; i++) {
        assert_true(strlen(received) + strlen(argv[i]) + 2 < sizeof(received));
        strcat(received, argv[i]);
        strcat(received, i + 1 < argc ? " " : "\n");
    }
    if (!silent) {
        kmr_ipc_reply(client, reply_code, "", reply_code ? "no" : "");
    }
}

static void on_sources(char *ret_json, size_t size, void *user)
{
    (void)user;
    snprintf(ret_json, size, "{\"health\": \"green\"}");
}

static struct kmr_report *report;

static bool connected(void *arg)
{
    (void)arg;
    return hellos > 0;
}

static bool all_answered(void *arg)
{
    (void)arg;
    return kmr_report_waiting(report) == 0;
}

static bool got_reports(void *arg)
{
    return reports >= *(unsigned *)arg;
}

static void send_verdict(enum kmr_verdict action, const char *reason)
{
    struct kmr_hw_verdict verdict = { .action = action,
                                      .health = KMR_COLOR_RED,
                                      .record_us = 12345,
                                      .scope = "block:8:16" };

    snprintf(verdict.reason, sizeof(verdict.reason), "%s", reason);
    kmr_report_send(report, &verdict);
}

static void start_server(void)
{
    received[0] = '\0';
    hellos = reports = 0;
    assert_int_equal(kmr_ipc_start(on_request, NULL, &server), 0);
}

static void assert_received(const char *line)
{
    if (!strstr(received, line)) {
        fail_msg("'%s' is not in\n%s", line, received);
    }
}

static unsigned reconnects;

static void on_reconnect(void *user)
{
    (void)user;
    reconnects++;
}

static void test_reports_are_delivered(void **state)
{
    (void)state;
    start_server();
    report = kmr_report_start(on_sources, on_reconnect, NULL);
    assert_true(run_until(connected, NULL, TIMEOUT_MS));
    send_verdict(KMR_VERDICT_MOVE_PAIR, "the disk \"is\" dying");
    assert_true(run_until(all_answered, NULL, TIMEOUT_MS));
    assert_string_equal(received,
                        "hello sources={\"health\": \"green\"}\n"
                        "report move-pair scope=block:8:16 health=red "
                        "record-us=12345 id=1 reason=the disk \"is\" dying\n");
    /* Reports beyond the in-flight limit arrive in order, and only once. */
    received[0] = '\0';
    for (int i = 0; i < 40; i++) {
        send_verdict(KMR_VERDICT_DEGRADE, "many");
    }
    kmr_report_hello(report);
    assert_true(run_until(all_answered, NULL, TIMEOUT_MS));
    assert_int_equal(reports, 41);
    for (const char *at = received, *next; (next = strchr(at, '\n'));
         at = next + 1) {
        static unsigned id = 2;
        char want[32];

        if (strncmp(at, "report", 6) == 0) {
            snprintf(want, sizeof(want), " id=%u ", id++);
            assert_memory_equal(strstr(at, " id="), want, strlen(want));
        }
    }
    /* A refused report is not retried. */
    reply_code = 1;
    send_verdict(KMR_VERDICT_NOTE, "refused");
    assert_true(run_until(all_answered, NULL, TIMEOUT_MS));
    reply_code = 0;
    kmr_report_stop(report);
    kmr_ipc_stop(server);
}

/* kemarid starts late, exits during a request, and restarts. */
static void test_reports_survive_restart(void **state)
{
    unsigned wanted = 1;

    (void)state;
    reconnects = 0;
    report = kmr_report_start(on_sources, on_reconnect, NULL);
    send_verdict(KMR_VERDICT_MOVE_NODE, "the one that counts");
    for (int i = 0; i < 200; i++) {
        send_verdict(KMR_VERDICT_NOTE, "noise");
    }
    assert_int_equal(kmr_report_waiting(report), KMR_REPORT_QUEUE);
    run_for(50);
    start_server();
    assert_true(run_until(all_answered, NULL, TIMEOUT_MS));
    assert_int_equal(strncmp(received, "hello ", 6), 0);
    assert_received(
        "report move-node scope=block:8:16 health=red record-us=12345 id=1 "
        "reason=the one that counts\n");
    assert_int_equal(reports, KMR_REPORT_QUEUE);
    /* An unacknowledged report is sent again to the next kemarid. */
    silent = true;
    reports = 0;
    send_verdict(KMR_VERDICT_TAKEOVER, "twice");
    assert_true(run_until(got_reports, &wanted, TIMEOUT_MS));
    kmr_ipc_stop(server);
    silent = false;
    run_for(50);
    assert_int_equal(kmr_report_waiting(report), 1);
    start_server();
    assert_true(run_until(all_answered, NULL, TIMEOUT_MS));
    assert_int_equal(hellos, 1);
    assert_int_equal(reconnects, 2);
    assert_received(
        "report takeover scope=block:8:16 health=red record-us=12345 id=202 "
        "reason=twice\n");
    kmr_report_stop(report);
    kmr_ipc_stop(server);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_edac_counters),
        cmocka_unit_test(test_reports_are_delivered),
        cmocka_unit_test(test_reports_survive_restart),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
