/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests how `kemarictl events` summarizes transitions as incidents. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include "kemarictl/monitor/incident.h"

/*
 * Converts lines of "SECOND NODE FROM -> TO (REASON)" to an event log that
 * starts at 12:00. REASON may begin with "[CODE]".
 */
static json_t *parse_trace(const char *trace)
{
    json_t *list = json_array();

    while (*trace) {
        char node[16], from[32], to[32], reason[128], code[32], when[64];
        double second;
        int used = 0;

        assert_int_equal(sscanf(trace, "%lf %15s %31s -> %31s (%127[^\n]%n",
                                &second, node, from, to, reason, &used),
                         5);
        reason[strlen(reason) - 1] = '\0';
        snprintf(when, sizeof(when), "2026-02-03T12:00:%09.6fZ", second);
        json_array_append_new(list, json_pack("{s:s, s:s, s:s, s:s, s:s, s:s}",
                                              "time", when, "node", node, "vm",
                                              "vm0", "from", from, "to", to,
                                              "reason", reason));
        if (sscanf(reason, "[%31[^]]", code) == 1) {
            json_object_set_new(json_array_get(list, json_array_size(list) - 1),
                                "reason_code", json_string(code));
        }
        trace += used + 1;
    }
    return list;
}

static void expect(const char *trace, const char *expected)
{
    json_t *events = parse_trace(trace);
    char got[4096] = "";
    FILE *file = tmpfile();
    int out = dup(STDOUT_FILENO);

    assert_non_null(file);
    fflush(stdout);
    dup2(fileno(file), STDOUT_FILENO);
    kmr_ctl_incident_print_all(events);
    fflush(stdout);
    dup2(out, STDOUT_FILENO);
    close(out);
    rewind(file);
    got[fread(got, 1, sizeof(got) - 1, file)] = '\0';
    fclose(file);
    json_decref(events);
    assert_string_equal(got, expected);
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
           "node3), protected again by node3 after 8.0 s\n"
           "2026-02-03 12:00:30 vm0: shut down on node2 (stopped by "
           "Pacemaker)\n");
    expect("1 node1 IDLE -> BOOTING (promoted by Pacemaker)\n"
           "2 node1 BOOTING -> KILLING (no such disk)\n"
           "2 node1 KILLING -> IDLE (killed)\n"
           "3 node1 green -> stays (nobody is better)\n",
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_failover),
        cmocka_unit_test(test_failover_inherits_no_earlier_link_failure),
        cmocka_unit_test(test_qemu_dies_before_the_guest_runs),
        cmocka_unit_test(test_standby_lost),
        cmocka_unit_test(test_standby_lost_without_the_owners_report),
        cmocka_unit_test(test_handover_and_shutdown),
        cmocka_unit_test(test_non_promotable_boot_expects_no_standby),
    };

    setenv("TZ", "UTC", 1);
    tzset();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
