/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests how `kemarictl events` summarizes transitions as incidents. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

#include "core/reason.h"
#include "kemarictl/monitor/availability.h"
#include "kemarictl/monitor/incident.h"
#include "kemarictl/monitor/notification.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/timestamp.h"

#define NOON_US UINT64_C(1770120000000000)
#define NOW_US (NOON_US + 24 * G_USEC_PER_SEC)

static GStringChunk *texts;

/*
 * Converts lines of "SECOND NODE FROM -> TO[/OBJECT] (REASON)" to a history
 * that starts at 12:00. REASON may begin with "[CODE]", or with `silent_ms`.
 */
static GArray *parse_trace(const char *trace)
{
    GArray *list = g_array_new(false, false, sizeof(struct kmr_history_event));

    while (*trace) {
        char node[16], from[32], to[64], reason[128], code[32] = "";
        struct kmr_history_event event = { .id = list->len };
        char *object = to;
        double second;
        int used = 0;

        assert_int_equal(sscanf(trace, "%lf %15s %31s -> %63s (%127[^\n]%n",
                                &second, node, from, to, reason, &used),
                         5);
        reason[strlen(reason) - 1] = '\0';
        strsep(&object, "/");
        event.time_us = NOON_US + (uint64_t)(second * 1e6 + 0.5);
        event.vm = strstr("host quorate green", from) ? "" : "vm0";
        event.node = g_string_chunk_insert(texts, node);
        event.from = g_string_chunk_insert(texts, from);
        event.to = g_string_chunk_insert(texts, to);
        event.object = g_string_chunk_insert(texts, object ? object : "");
        event.reason = g_string_chunk_insert(texts, reason);
        event.silent_ms = (uint32_t)strtoul(reason, NULL, 10);
        sscanf(reason, "[%31[^]]", code);
        while (*code && strcmp(kmr_reason_code_text(event.reason_code), code)) {
            event.reason_code++;
        }
        g_array_append_val(list, event);
        trace += used + 1;
    }
    return list;
}

static void expect_lines(const char *trace, bool outages, const char *expected)
{
    g_autoptr(GArray) events = parse_trace(trace);
    g_autoptr(GPtrArray) incidents = kmr_ctl_incident_group(events, NOW_US);
    g_autoptr(GString) got = g_string_new(NULL);

    for (unsigned i = 0; i < incidents->len; i++) {
        const struct kmr_incident *incident = incidents->pdata[i];
        const char *text = kmr_ctl_incident_text(incident);
        const char *when = kmr_ctl_timestamp_format(incident->start_s);

        if ((incident->kind == KMR_INCIDENT_OUTAGE) == outages) {
            g_string_append_printf(got, "%s %s: %s\n", when,
                                   *incident->vm ? incident->vm
                                                 : incident->node,
                                   text);
        }
    }
    assert_string_equal(got->str, expected);
}

static void expect(const char *trace, const char *expected)
{
    expect_lines(trace, false, expected);
}

/* `expected` has each period's state and first second. */
static void expect_periods(const char *trace, const char *expected)
{
    static const char *const names[] = { "protected", "unprotected", "held",
                                         "down", "stopped" };
    g_autoptr(GArray) events = parse_trace(trace);
    g_autoptr(GPtrArray) periods = kmr_ctl_availability_periods(events);
    g_autoptr(GString) got = g_string_new(NULL);

    for (unsigned i = 0; i < periods->len; i++) {
        const struct kmr_period *period = periods->pdata[i];

        g_string_append_printf(got, "%s%s %g", i ? ", " : "",
                               names[period->state],
                               (double)(period->start_us - NOON_US) / 1e6);
    }
    assert_string_equal(got->str, expected);
}

/* `expected` has the types of the messages that are due after 100 s. */
static void expect_messages(const char *trace, const char *expected)
{
    g_autoptr(GArray) events = parse_trace(trace);
    g_autoptr(GString) got = g_string_new(NULL);
    bool pending;
    json_auto_t *messages =
        kmr_ctl_notification_list(events, NOON_US + 100000000, &pending);

    for (size_t i = 0; i < json_array_size(messages); i++) {
        g_string_append_printf(got, "%s%s", i ? " " : "",
                               kmr_ctl_json_str(json_array_get(messages, i),
                                                "type"));
    }
    assert_string_equal(got->str, expected);
}

#define BOOT                                                         \
    "1 node1 STOPPED -> IDLE (started by Pacemaker)\n"               \
    "1 node2 STOPPED -> IDLE (started by Pacemaker)\n"               \
    "1 node1 IDLE -> BOOTING (promoted by Pacemaker)\n"              \
    "1.5 node1 BOOTING -> DEGRADED (the guest boots)\n"              \
    "2 node1 DEGRADED -> INVITING (a standby is started on node2)\n" \
    "2 node2 IDLE -> STANDBY_STARTING (invited by node1)\n"          \
    "2 node2 STANDBY_STARTING -> STANDBY_PREPARING (QEMU waits)\n"   \
    "2 node2 STANDBY_PREPARING -> STANDBY_READY (listens)\n"         \
    "3 node1 INVITING -> SYNCING (the standby on node2 is ready)\n"  \
    "3 node2 STANDBY_READY -> STANDBY_SYNCING (receives RAM)\n"      \
    "9 node2 STANDBY_SYNCING -> SYNCHRONIZED (holds a checkpoint)\n" \
    "9 node1 SYNCING -> IN_SYNC (node2 acknowledged checkpoint 1)\n" \
    "10 node1 IN_SYNC -> PROTECTED (the record says paired)\n"
#define BOOTED                                                                \
    "2026-02-03 12:00:01 vm0: booted on node1, protected by node2 after 9.0 " \
    "s\n"
#define TAKES_OVER                                                     \
    "20.1 node2 CLAIMED -> TAKING_OVER (no earlier owner writes)\n"    \
    "20.2 node2 TAKING_OVER -> DEGRADED (took over, the guest runs)\n" \
    "21 node2 DEGRADED -> INVITING (a standby is started on node3)\n"  \
    "27 node3 STANDBY_SYNCING -> SYNCHRONIZED (a checkpoint)\n"        \
    "27 node2 SYNCING -> IN_SYNC (node3 acknowledged)\n"               \
    "27 node2 IN_SYNC -> PROTECTED (the record says paired)\n"

static void test_failover(void **state)
{
    (void)state;
    expect(BOOT
           "20 node2 SYNCHRONIZED -> PRIMARY_LOST (connection reset)\n"
           "20 node1 PROTECTED -> IDLE (QEMU (pid 7) died)\n"
           "20 node2 PRIMARY_LOST -> CLAIMED (the record says so)\n" TAKES_OVER,
           BOOTED
           "2026-02-03 12:00:20 vm0: QEMU (pid 7) died on node1; taken over by "
           "node2 after 0.2 s, protected again by node3 after 7.0 s\n");
    /* The whole node has failed, and is not fenced yet. */
    expect(BOOT "20 node2 SYNCHRONIZED -> PRIMARY_LOST (silent)\n"
                "20 node2 PRIMARY_LOST -> CLAIMED (the record says so)\n",
           BOOTED "2026-02-03 12:00:20 vm0: node1 was lost (silent); node2 "
                  "is waiting to take over\n");
    /* The log begins in the middle of an incident. */
    expect(TAKES_OVER, "2026-02-03 12:00:27 vm0: protected by node3\n");
}

static void test_failover_inherits_no_earlier_link_failure(void **state)
{
    (void)state;
    expect(BOOT "12 node2 SYNCHRONIZED -> PRIMARY_LOST (silent)\n"
                "15 node2 STANDBY_SYNCING -> SYNCHRONIZED (a checkpoint)\n"
                "20 node2 SYNCHRONIZED -> CLAIMED (the record says so)\n",
           BOOTED "2026-02-03 12:00:20 vm0: node1 was lost; node2 is waiting "
                  "to take over\n");
    /* This node's kemarid was down while the VM got its new standby. */
    expect(BOOT "12 node2 SYNCHRONIZED -> PRIMARY_LOST (silent)\n"
                "12 node1 PROTECTED -> HOLDING (silent)\n"
                "20 node2 SYNCHRONIZED -> CLAIMED (the record says so)\n",
           BOOTED "2026-02-03 12:00:12 vm0: its standby on node2 was lost "
                  "(silent)\n"
                  "2026-02-03 12:00:20 vm0: node1 was lost; node2 is waiting "
                  "to take over\n");
}

#define CHECKSUM "20 node2 SYNCHRONIZED -> KILLING (it has a wrong checksum)\n"
#define BROKEN "20 node1 PROTECTED -> HOLDING (broken pipe)\n"

/* The primary may have missed the standby's refusal. */
static void test_wrong_checksum_is_the_cause(void **state)
{
    const char *text =
        BOOTED "2026-02-03 12:00:20 vm0: its standby on node2 "
               "was lost (it has a wrong checksum), not protected yet\n";

    (void)state;
    expect(BOOT CHECKSUM BROKEN, text);
    expect(BOOT BROKEN CHECKSUM, text);
}

static void test_qemu_dies_before_the_guest_runs(void **state)
{
    (void)state;
    expect("1 node1 IDLE -> BOOTING (promoted by Pacemaker)\n",
           "2026-02-03 12:00:01 vm0: began to boot on node1\n");
    expect("1 node1 IDLE -> BOOTING (promoted by Pacemaker)\n"
           "2 node1 BOOTING -> IDLE (QEMU died)\n",
           "2026-02-03 12:00:01 vm0: did not boot on node1 (QEMU died)\n");
    expect(BOOT "20 node2 PRIMARY_LOST -> CLAIMED (the record says so)\n"
                "21 node2 CLAIMED -> IDLE (QEMU died)\n",
           BOOTED "2026-02-03 12:00:20 vm0: node1 was lost; node2 failed to "
                  "take over (QEMU died)\n");
    expect(BOOT "20 node1 PROTECTED -> HANDING_OVER (requested)\n"
                "20 node2 SYNCHRONIZED -> CLAIMED (the record says so)\n"
                "20 node2 CLAIMED -> TAKING_OVER (no earlier owner writes)\n"
                "21 node2 TAKING_OVER -> KILLING (it hangs)\n",
           BOOTED "2026-02-03 12:00:20 vm0: left node1 (requested); node2 "
                  "failed to take over (it hangs)\n");
}

static void test_standby_lost_without_the_owners_report(void **state)
{
    (void)state;
    expect(BOOT "20 node1 STOPPED -> ADOPTING (found a QEMU)\n"
                "20 node1 ADOPTING -> HOLDING (adopted)\n",
           BOOTED "2026-02-03 12:00:20 vm0: its standby on node2 was lost, not "
                  "protected yet\n");
    /* It is one incident, however many nodes report it. */
#define DIED "15 node2 SYNCHRONIZED -> IDLE (QEMU died)\n"
#define LOST                                                               \
    "2026-02-03 12:00:15 vm0: its standby on node2 was lost (QEMU died), " \
    "not protected yet\n"
    expect(BOOT DIED, BOOTED LOST);
    expect(BOOT DIED "20 node1 ADOPTING -> HOLDING (adopted)\n", BOOTED LOST);
    expect(BOOT DIED "15 node1 PROTECTED -> HOLDING (reset)\n", BOOTED LOST);
}

static void test_standby_lost(void **state)
{
    (void)state;
    expect(BOOT "20 node1 PROTECTED -> HOLDING (connection reset)\n"
                "20 node2 SYNCHRONIZED -> IDLE (QEMU (pid 8) died)\n"
                "20 node1 HOLDING -> DEGRADED (runs on without a standby)\n"
                "25 node1 INVITING -> DEGRADED (standby on node3: no memory)\n",
           BOOTED "2026-02-03 12:00:20 vm0: its standby on node2 was lost "
                  "(QEMU (pid 8) died), not protected yet (standby on node3: "
                  "no memory)\n");
    expect(BOOT "20 node1 PROTECTED -> HOLDING (standby lost: reset)\n",
           BOOTED "2026-02-03 12:00:20 vm0: its standby on node2 was lost "
                  "(reset), not protected yet\n");
    /* An isolated primary takes the partition for the loss of its standby. */
    expect(BOOT "20 node1 PROTECTED -> HOLDING (connection reset)\n"
                "20 node2 SYNCHRONIZED -> PRIMARY_LOST (silent)\n"
                "20 node2 PRIMARY_LOST -> CLAIMED (the record says so)\n"
                "20 node1 HOLDING -> KILLING ([superseded] any text)\n"
                "20 node1 KILLING -> IDLE (killed)\n" TAKES_OVER,
           BOOTED
           "2026-02-03 12:00:20 vm0: node1 was lost (silent); taken over "
           "by node2 after 0.2 s, protected again by node3 after 7.0 "
           "s\n");
}

static void test_handover_and_shutdown(void **state)
{
    (void)state;
    expect(BOOT
           "19 node1 PROTECTED -> HANDING_OVER (asked by node3)\n"
           "19.5 node1 HANDING_OVER -> HANDED_OVER (frozen)\n"
           "20 node2 SYNCHRONIZED -> CLAIMED (the record says so)\n" TAKES_OVER
           "28 node1 HANDED_OVER -> KILLING (handed over)\n"
           "28 node1 KILLING -> IDLE (killed)\n"
           "30 node2 PROTECTED -> SHUTTING_DOWN (stopped by Pacemaker)\n"
           "33 node2 SHUTTING_DOWN -> KILLING (the guest powered off)\n"
           "33 node3 SYNCHRONIZED -> KILLING (the VM was shut down)\n"
           "33 node2 KILLING -> STOPPED (killed)\n",
           BOOTED
           "2026-02-03 12:00:19 vm0: moved from node1 to node2 (asked by "
           "node3), protected again by node3 after 8.0 s; held for 1.2 s\n"
           "2026-02-03 12:00:30 vm0: shut down on node2 (stopped by "
           "Pacemaker)\n");
    expect("1 node1 IDLE -> BOOTING (promoted by Pacemaker)\n"
           "2 node1 BOOTING -> KILLING (no such disk)\n"
           "2 node1 KILLING -> IDLE (killed)\n"
           "3 node1 IDLE -> stays (nobody is better)\n",
           "2026-02-03 12:00:01 vm0: did not boot on node1 (no such disk)\n"
           "2026-02-03 12:00:03 vm0: stays because of the health of node1 "
           "(nobody is "
           "better)\n");
}

static void test_non_promotable_boot_expects_no_standby(void **state)
{
    (void)state;
    expect("1 node1 IDLE -> BOOTING ([non-promotable-start] any text)\n"
           "2 node1 BOOTING -> DEGRADED (any text)\n",
           "2026-02-03 12:00:01 vm0: booted on node1\n");
}

#define CRASH                                                \
    "20 node2 SYNCHRONIZED -> PRIMARY_LOST/node1 (silent)\n" \
    "20 node2 PRIMARY_LOST -> CLAIMED/node1 (the record)\n"
#define FAILED_OVER                                                          \
    "2026-02-03 12:00:20 vm0: node1 was lost (silent); taken over by node2 " \
    "after 0.2 s, protected again by node3 after 7.0 s\n"
#define RAN "unprotected 1.5, protected 10, "
#define ENABLED "0 node1 notify -> enabled (x)\n"
#define BLACKOUT                                         \
    "20 node1 host -> failed (lost power or crashed)\n"  \
    "21 node2 host -> failed (lost power or crashed)\n"  \
    "70 node1 host -> booted (booted)\n"                 \
    "70 node2 host -> booted (booted)\n"                 \
    "80 node2 IDLE -> BOOTING (promoted by Pacemaker)\n" \
    "81 node2 BOOTING -> DEGRADED (the guest boots)\n"   \
    "90 node2 IN_SYNC -> PROTECTED/node3 (the record)\n"
#define NO_QUORUM                                    \
    "20 node1 PROTECTED -> HOLDING/node2 (silent)\n" \
    "23 node1 quorate -> lost (lost quorum)\n"       \
    "80 node1 quorate -> acquired (has quorum)\n"    \
    "81 node1 HOLDING -> DEGRADED (runs on)\n"

static void test_guest_that_runs_on_has_not_shut_down(void **state)
{
#define BUTTON BOOT "20 node1 PROTECTED -> SHUTTING_DOWN/disabled (disabled)\n"
    (void)state;
    expect(BUTTON, BOOTED "2026-02-03 12:00:20 vm0: began to shut down on "
                          "node1 (disabled)\n");
    expect(BUTTON "50 node1 SHUTTING_DOWN -> KILLING/forced (x)\n",
           BOOTED "2026-02-03 12:00:20 vm0: shut down on node1 (disabled); "
                  "forced off after 30 s\n");
    expect(BOOT "20 node1 PROTECTED -> KILLING/released (x)\n", BOOTED
           "2026-02-03 12:00:20 vm0: released to plain libvirt on node1\n");
}

static void test_guest_is_not_held_after_a_blackout(void **state)
{
#define BOOTS_ALONE(node)                            \
    BOOT "15 " node " host -> failed (lost power)\n" \
         "21 " node " host -> booted (booted)\n"
#define FENCED(node) "23 node3 host -> fenced/" node " (was fenced)\n"
#define HOLDS "22 node1 PROTECTED -> HOLDING/node2 (silent)\n"
#define IS_DOWN "2026-02-03 12:00:15 vm0: is down"
    (void)state;
    expect_lines(BOOTS_ALONE("node2"), true,
                 IS_DOWN ", unless it has survived on node1, which has not "
                         "reported since (node2 lost power)\n");
    expect_lines(BOOTS_ALONE("node1"), true,
                 IS_DOWN ", unless it has survived on node2, which has not "
                         "reported since (node1 lost power)\n");
    expect_lines(BOOTS_ALONE("node2") FENCED("node1"), true,
                 IS_DOWN " (node2 lost power)\n");
    expect_lines(BOOTS_ALONE("node1") FENCED("node2"), true,
                 IS_DOWN " (node1 lost power)\n");
    /* This owner has kept the guest, until it was fenced. */
    expect_lines(BOOTS_ALONE("node2") HOLDS FENCED("node1"), true,
                 "2026-02-03 12:00:22 vm0: is down (node1 was fenced)\n");
}

static void test_events_name_the_other_node(void **state)
{
    (void)state;
    /* The boot is not in the history. */
    expect(CRASH TAKES_OVER, FAILED_OVER);
    /* The new standby's report comes after the owner's. */
    expect(BOOT CRASH "20.2 node2 TAKING_OVER -> DEGRADED (took over)\n"
                      "27 node2 IN_SYNC -> PROTECTED/node3 (paired)\n"
                      "27 node3 STANDBY_SYNCING -> SYNCHRONIZED (x)\n",
           BOOTED FAILED_OVER);
}

static void test_replaced_owner_adds_its_view(void **state)
{
#define STALE                                                                 \
    BOOT CRASH "20.05 node1 PROTECTED -> HOLDING/node2 (silent)\n" TAKES_OVER \
               "30 node1 HOLDING -> KILLING/fenced (x)\n"
    (void)state;
    expect(STALE, BOOTED FAILED_OVER);
    expect_periods(STALE, RAN "held 20, unprotected 20.2, protected 27");
    expect_messages(ENABLED STALE, "takeover protection-restored");
}

static void test_hosts_quorum_and_adoption(void **state)
{
    (void)state;
    expect("1 node1 IDLE -> BOOTING (promoted by Pacemaker)\n"
           "2 node1 BOOTING -> DEGRADED/adopted (x)\n"
           "3 node1 IN_SYNC -> PROTECTED/node2 (x)\n"
           "5 node1 host -> lost/node2 (left the cluster)\n"
           "5 node3 host -> lost/node2 (left the cluster)\n"
           "6 node1 PROTECTED -> HOLDING/node2 ([standby-stopped] x)\n"
           "7 node3 host -> returned/node2 (joined the cluster)\n"
           "7 node1 host -> returned/node2 (joined the cluster)\n",
           "2026-02-03 12:00:01 vm0: adopted on node1 while it ran, protected "
           "by node2 after 2.0 s\n"
           "2026-02-03 12:00:05 node2: left the cluster\n"
           "2026-02-03 12:00:06 vm0: its standby on node2 was lost (its host "
           "left the cluster), not protected yet\n"
           "2026-02-03 12:00:07 node2: joined the cluster\n");
    expect(BOOT NO_QUORUM,
           BOOTED "2026-02-03 12:00:20 vm0: its standby on node2 was lost "
                  "(silent), not protected yet; held for 61 s\n"
                  "2026-02-03 12:00:23 node1: lost quorum for 57 s\n");
}

static void test_outages(void **state)
{
    (void)state;
    expect_lines(BOOT CRASH TAKES_OVER, true, "");
    expect_lines(BOOT NO_QUORUM, true,
                 "2026-02-03 12:00:20 vm0: was held for 61 s (node1 lost "
                 "quorum)\n");
    expect_lines(BOOT BLACKOUT, true,
                 "2026-02-03 12:00:20 vm0: was down for 61 s (node1 lost power "
                 "or crashed)\n");
    expect_lines(BOOT "20 node1 PROTECTED -> IDLE/none (QEMU died)\n"
                      "21 node2 PRIMARY_LOST -> IDLE (QEMU died)\n",
                 true, "2026-02-03 12:00:20 vm0: is down (node1: QEMU died)\n");
}

static void test_periods(void **state)
{
#define SHUTDOWN(why)                                       \
    BOOT "20 node1 PROTECTED -> SHUTTING_DOWN" why " (x)\n" \
         "22 node1 SHUTTING_DOWN -> KILLING/poweroff (x)\n" \
         "22 node2 SYNCHRONIZED -> KILLING (x)\n"
#define ALONE                           \
    "1 node1 BOOTING -> DEGRADED (x)\n" \
    "5 node2 host -> lost/node1 (left)\n"
    (void)state;
    expect_periods(BOOT BLACKOUT, RAN "down 20, unprotected 81, protected 90");
    expect_periods(SHUTDOWN("/disabled"), RAN "stopped 22");
    expect_periods(SHUTDOWN(""), RAN "stopped 22");
    expect_periods(SHUTDOWN("/storage"), RAN "down 22");
    expect_periods(SHUTDOWN(
                       "/storage") "30 node3 command -> started/stop (x)\n",
                   RAN "down 22, stopped 30");
    expect_periods(BOOT "19 node1 command -> started/restore (x)\n"
                        "22 node1 PROTECTED -> KILLING/disabled (x)\n"
                        "30 node1 command -> failed/restore (x)\n",
                   RAN "stopped 22, down 30");
    expect_periods(SHUTDOWN(
                       "/disabled") "25 node1 command -> started/restore (x)\n"
                                    "30 node1 command -> failed/restore (x)\n",
                   RAN "stopped 22");
    expect_periods(BOOT "20 node1 fault -> io-error (x)\n"
                        "30 node1 fault -> ok (x)\n",
                   RAN "held 20, protected 30");
    /* The stream has outlasted the membership, and a host its hung disk. */
    expect_periods(BOOT "20 node3 host -> lost/node2 (left)\n"
                        "21 node3 host -> lost/node1 (left)\n"
                        "22 node1 host -> failed (x)\n"
                        "23 node1 quorate -> acquired (x)\n",
                   "unprotected 1.5, protected 10");
    expect_periods(ALONE, "unprotected 1, down 5");
    /* Only its corosync was restarted. */
    expect_periods(ALONE "9 node1 state -> unprotected (x)\n",
                   "unprotected 1, unprotected 5");
}

static void test_detection_counts(void **state)
{
#define TIMEOUT                                               \
    "20 node2 SYNCHRONIZED -> PRIMARY_LOST/node1 (1000 ms)\n" \
    "20 node2 PRIMARY_LOST -> CLAIMED/node1 (x)\n" TAKES_OVER
#define STALL                                            \
    BOOT "18 node1 progress -> disk-stalled (6000 ms)\n" \
         "20 node2 SYNCHRONIZED -> CLAIMED/node1 (x)\n" TAKES_OVER
#define HOLD                                               \
    BOOT "20 node1 PROTECTED -> HOLDING/node2 (1000 ms)\n" \
         "20.2 node1 HOLDING -> DEGRADED (runs on)\n"
    (void)state;
    expect(BOOT TIMEOUT,
           BOOTED "2026-02-03 12:00:19 vm0: node1 was lost (1000 ms); taken "
                  "over by node2 after 1.2 s, protected again by node3 after "
                  "8.0 s\n");
    expect_periods(BOOT TIMEOUT, RAN "held 19, unprotected 20.2, protected 27");
    expect("20 node2 SYNCHRONIZED -> CLAIMED/node1 (60 ms)\n"
           "20.01 node2 TAKING_OVER -> DEGRADED (x)\n",
           "2026-02-03 12:00:19 vm0: node1 was lost; taken over by node2 after "
           "70 ms, not protected yet\n");
    expect(STALL, BOOTED "2026-02-03 12:00:12 vm0: 6000 ms\n"
                         "2026-02-03 12:00:12 vm0: node1 was lost; taken over "
                         "by node2 after 8.2 s, protected again by node3 after "
                         "15 s\n");
    expect(HOLD,
           BOOTED "2026-02-03 12:00:19 vm0: its standby on node2 was lost "
                  "(1000 ms), not protected yet; held for 1.2 s\n");
    expect_periods("1 node1 BOOTING -> DEGRADED (x)\n"
                   "5 node2 host -> lost/node1 (3000 ms)\n",
                   "unprotected 1, down 2");
    /* No period begins before the previous one. */
    expect_periods(BOOT "11 node1 PROTECTED -> HOLDING (5000 ms)\n",
                   RAN "held 10");
}

static void test_power_loss_is_dated_by_the_last_sign(void **state)
{
#define FAILED(second) second " node1 host -> failed (x)\n"
#define REBOOTED "70 node1 host -> booted (x)\n"
    (void)state;
    expect_periods(BOOT FAILED("18") TIMEOUT REBOOTED,
                   RAN "held 19, unprotected 20.2, protected 27");
    expect_periods(BOOT FAILED("19") CRASH TAKES_OVER REBOOTED,
                   RAN "held 20, unprotected 20.2, protected 27");
    expect_periods(FAILED("1") "2 node1 BOOTING -> DEGRADED (x)\n" REBOOTED,
                   "unprotected 2, down 2");
    /* Its second failure does not shorten the outage. */
    expect_periods("1 node1 BOOTING -> DEGRADED (x)\n" FAILED("2") REBOOTED
                   "80 node2 host -> lost/node1 (3000 ms)\n",
                   "unprotected 1, down 2");
}

static void test_messages(void **state)
{
#define FAILOVER ENABLED BOOT CRASH TAKES_OVER
    (void)state;
    expect_messages(ENABLED BOOT, "");
    expect_messages(BOOT CRASH TAKES_OVER "50 node1 notify -> enabled (x)\n",
                    "");
    expect_messages(FAILOVER, "takeover protection-restored");
    expect_messages(FAILOVER
                    "30 node3 notify -> takeover/1770120020200000 (x)\n",
                    "protection-restored");
    expect_messages(ENABLED BOOT CRASH, "guest-down");
    expect_messages(ENABLED BOOT NO_QUORUM, "guest-down protection-lost");
    expect_messages(ENABLED BOOT "20 node1 PROTECTED -> HOLDING (silent)\n"
                                 "21 node1 HOLDING -> DEGRADED (runs on)\n"
                                 "30 node1 DEGRADED -> IDLE/none (died)\n",
                    "protection-lost guest-down");
    expect_messages(ENABLED BOOT BLACKOUT, "guest-down protection-restored");
    /* The sender has known only node2's failure. */
    expect_messages(ENABLED BOOT BLACKOUT
                    "95 node2 notify -> guest-down/1770120021000000 (x)\n",
                    "protection-restored");
    expect_messages(ENABLED SHUTDOWN("/disabled"), "");
    expect_messages(ENABLED "1 node1 green -> red (x)\n"
                            "2 node1 command -> failed/backup (x)\n"
                            "3 node1 command -> failed/handover (x)\n",
                    "hardware backup-failed");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_failover),
        cmocka_unit_test(test_failover_inherits_no_earlier_link_failure),
        cmocka_unit_test(test_wrong_checksum_is_the_cause),
        cmocka_unit_test(test_qemu_dies_before_the_guest_runs),
        cmocka_unit_test(test_standby_lost),
        cmocka_unit_test(test_standby_lost_without_the_owners_report),
        cmocka_unit_test(test_handover_and_shutdown),
        cmocka_unit_test(test_guest_that_runs_on_has_not_shut_down),
        cmocka_unit_test(test_guest_is_not_held_after_a_blackout),
        cmocka_unit_test(test_non_promotable_boot_expects_no_standby),
        cmocka_unit_test(test_events_name_the_other_node),
        cmocka_unit_test(test_replaced_owner_adds_its_view),
        cmocka_unit_test(test_hosts_quorum_and_adoption),
        cmocka_unit_test(test_outages),
        cmocka_unit_test(test_periods),
        cmocka_unit_test(test_detection_counts),
        cmocka_unit_test(test_power_loss_is_dated_by_the_last_sign),
        cmocka_unit_test(test_messages),
    };

    texts = g_string_chunk_new(4096);
    setenv("TZ", "UTC", 1);
    tzset();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
