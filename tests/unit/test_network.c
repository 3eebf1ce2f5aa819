/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests the checks of the guest's network, and their effect on handovers. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <errno.h>

#include <glib.h>

#include "tests/sim/scenario.h"
#include "core/health.h"
#include "hypervisor/bridge.h"

/* ---- probes and verdicts ---- */

enum { PRIMARY, STANDBY };
static struct kmr_network_session ends[2];

static void set_links(unsigned end, enum kmr_link first, enum kmr_link second)
{
    struct kmr_nic nics[] = {
        { { 0xfe, 1 }, "br0", { 2, (uint8_t)end }, (uint8_t)first, 0 },
        { { 0xfe, 2 }, "br1", { 6, (uint8_t)end }, (uint8_t)second, 0 },
    };

    for (unsigned i = 0; i < 2; i++) {
        if (nics[i].link == KMR_LINK_NO_BRIDGE) {
            memset(nics[i].bridge_mac, 0, sizeof(nics[i].bridge_mac));
            nics[i].bridge[0] = '\0';
        }
    }
    kmr_network_set_links(&ends[end], nics, 2);
    kmr_network_set_peer(&ends[!end], &ends[end].report);
}

/* The second NIC's probes arrive at `bridge`, or are lost if that is "". */
static void send_probes(unsigned from, unsigned rounds, const char *bridge)
{
    const struct kmr_network_report *report = &ends[from].report;

    while (rounds-- > 0) {
        kmr_network_count_sent(&ends[from]);
        for (unsigned i = 0; i < report->count; i++) {
            struct kmr_network_probe probe = { .from_token = report->token,
                                               .to_token = report->peer_token,
                                               .sequence = report->sent };

            memcpy(probe.nic, report->nics[i].id, sizeof(probe.nic));
            strcpy(probe.bridge, i == 0 ? "br0" : bridge);
            kmr_network_receive(&ends[!from], &probe);
        }
    }
}

static void expect(enum kmr_network_state state, enum kmr_network_move move)
{
    struct kmr_network_verdict verdict;

    kmr_network_count_lost(&ends[PRIMARY], &ends[STANDBY].report);
    kmr_network_count_lost(&ends[STANDBY], &ends[PRIMARY].report);
    kmr_network_evaluate(&ends[PRIMARY].report, "node1", &ends[STANDBY].report,
                         "node2", &verdict);
    assert_string_equal(kmr_network_state_text(verdict.state),
                        kmr_network_state_text(state));
    assert_int_equal(verdict.move, move);
    assert_int_equal(verdict.reason[0] == '\0',
                     state == KMR_NETWORK_OK || state == KMR_NETWORK_PROBING);
}

static int connected(void **state)
{
    (void)state;
    memset(ends, 0, sizeof(ends));
    ends[STANDBY].report.token = 1000;
    set_links(PRIMARY, KMR_LINK_UP, KMR_LINK_UP);
    set_links(STANDBY, KMR_LINK_UP, KMR_LINK_UP);
    send_probes(PRIMARY, 1, "br1");
    expect(KMR_NETWORK_PROBING, KMR_NETWORK_MOVE_DEFERRED);
    send_probes(STANDBY, 1, "br1");
    expect(KMR_NETWORK_OK, KMR_NETWORK_MOVE_ALLOWED);
    return 0;
}

static void test_loss_in_one_direction(void **state)
{
    (void)state;
    for (unsigned end = PRIMARY; end <= STANDBY; end++) {
        send_probes(end, KMR_NETWORK_PROBES_LOST - 1, "");
        expect(KMR_NETWORK_OK, KMR_NETWORK_MOVE_ALLOWED);
        send_probes(end, 1, "br0"); /* the wrong bridge */
        expect(KMR_NETWORK_SEPARATE, KMR_NETWORK_MOVE_REFUSED);
        send_probes(end, 1, "br1");
        expect(KMR_NETWORK_OK, KMR_NETWORK_MOVE_ALLOWED);
    }
}

static void test_stalled_peer_is_no_fault(void **state)
{
    (void)state;
    send_probes(PRIMARY, 1000, "br1");
    expect(KMR_NETWORK_OK, KMR_NETWORK_MOVE_ALLOWED);
}

static void test_new_session_voids_results(void **state)
{
    (void)state;
    send_probes(STANDBY, 100, "br1");
    kmr_network_set_peer(&ends[PRIMARY], NULL);
    kmr_network_set_peer(&ends[PRIMARY], &ends[STANDBY].report);
    expect(KMR_NETWORK_PROBING, KMR_NETWORK_MOVE_DEFERRED);
    set_links(STANDBY, KMR_LINK_UP, KMR_LINK_DOWN);
    send_probes(PRIMARY, 100, "");
    set_links(STANDBY, KMR_LINK_UP, KMR_LINK_UP);
    expect(KMR_NETWORK_PROBING, KMR_NETWORK_MOVE_DEFERRED);
}

/* Such a bridge has a name, but is no Linux bridge. */
static void test_dead_uplink_of_open_vswitch(void **state)
{
    (void)state;
    ends[PRIMARY].report.nics[1].link = KMR_LINK_NO_BRIDGE;
    ends[STANDBY].report.nics[1].link = KMR_LINK_DOWN;
    expect(KMR_NETWORK_STANDBY_DOWN, KMR_NETWORK_MOVE_REFUSED);
    ends[PRIMARY].report.nics[1].link = KMR_LINK_DOWN;
    ends[STANDBY].report.nics[1].link = KMR_LINK_NO_BRIDGE;
    expect(KMR_NETWORK_PRIMARY_DOWN, KMR_NETWORK_MOVE_WANTED);
}

static void test_links(void **state)
{
    static const struct {
        enum kmr_link primary, standby;
        enum kmr_network_state state;
        enum kmr_network_move move;
    } cases[] = {
#define CASE(a, b, c, d) \
    { KMR_LINK_##a, KMR_LINK_##b, KMR_NETWORK_##c, KMR_NETWORK_MOVE_##d }
        CASE(UP, DOWN, STANDBY_DOWN, REFUSED),
        CASE(UP, NO_UPLINK, STANDBY_DOWN, REFUSED),
        CASE(UP, NO_BRIDGE, STANDBY_DOWN, REFUSED),
        CASE(UP, BLOCKED, BLOCKED, REFUSED),
        CASE(DOWN, UP, PRIMARY_DOWN, WANTED),
        CASE(NO_UPLINK, UP, PRIMARY_DOWN, ALLOWED),
        CASE(NO_BRIDGE, UP, PRIMARY_DOWN, ALLOWED),
        CASE(BLOCKED, UP, BLOCKED, ALLOWED),
        CASE(DOWN, DOWN, PRIMARY_DOWN, ALLOWED),
        CASE(NO_UPLINK, NO_UPLINK, UNCHECKED, ALLOWED),
        CASE(NO_BRIDGE, NO_BRIDGE, UNCHECKED, ALLOWED),
#undef CASE
    };

    (void)state;
    for (size_t i = 0; i < G_N_ELEMENTS(cases); i++) {
        set_links(PRIMARY, KMR_LINK_UP, cases[i].primary);
        set_links(STANDBY, KMR_LINK_UP, cases[i].standby);
        send_probes(PRIMARY, 10, "");
        send_probes(STANDBY, 10, "");
        expect(cases[i].state, cases[i].move);
    }
    /* The guest must not move back and forth if each node lacks one network. */
    set_links(PRIMARY, KMR_LINK_DOWN, KMR_LINK_UP);
    set_links(STANDBY, KMR_LINK_UP, KMR_LINK_DOWN);
    expect(KMR_NETWORK_PRIMARY_DOWN, KMR_NETWORK_MOVE_REFUSED);
}

static void test_standby_that_has_not_looked_is_awaited(void **state)
{
    (void)state;
    memset(&ends[STANDBY], 0, sizeof(ends[STANDBY]));
    expect(KMR_NETWORK_PROBING, KMR_NETWORK_MOVE_ALLOWED);
}

static void expect_doubt(const struct kmr_network_report *standby,
                         const char *text)
{
    struct kmr_network_verdict verdict;

    kmr_network_evaluate(&ends[PRIMARY].report, "node1", standby, "node2",
                         &verdict);
    assert_int_equal(verdict.state, KMR_NETWORK_UNCHECKED);
    assert_int_equal(verdict.reason[0] != '\0', text[0] != '\0');
    assert_non_null(strstr(verdict.reason, text));
}

static void test_missing_probes_have_a_reason(void **state)
{
    struct kmr_network_report *standby = &ends[STANDBY].report;

    (void)state;
    send_probes(PRIMARY, 1, "br1");
    send_probes(STANDBY, 1, "br1");
    expect(KMR_NETWORK_OK, KMR_NETWORK_MOVE_ALLOWED);
    standby->nics[1].bridge_mac[1] = PRIMARY;
    expect_doubt(standby, "the same MAC address");
    memset(standby->nics[1].bridge_mac, 0, KMR_MAC_BYTES);
    expect_doubt(standby, "on node2: its port may drop probes");
    standby->nics[1].bridge[0] = '\0';
    expect_doubt(standby, "on node2: macvtap needs Kemari 0.4");
    standby->count = 1;
    expect_doubt(standby, "on node2: one of its NICs");
    expect_doubt(NULL, "");
    ends[PRIMARY].report.count = 0;
    expect_doubt(standby, "");
}

static void test_short_outage_moves_nothing(void **state)
{
    const enum kmr_network_move wanted = KMR_NETWORK_MOVE_WANTED;

    (void)state;
    assert_int_not_equal(kmr_network_debounce(ends, wanted, 30, 100), wanted);
    kmr_network_debounce(ends, KMR_NETWORK_MOVE_ALLOWED, 30, 120);
    assert_int_not_equal(kmr_network_debounce(ends, wanted, 30, 140), wanted);
    assert_int_equal(kmr_network_debounce(ends, wanted, 30, 170), wanted);
}

/* ---- planned moves ---- */

static void network_is(enum kmr_network_move move)
{
    struct kmr_event event = { .type = KMR_EVENT_NETWORK,
                               .network.move = move };

    scenario_step(0, &event);
}

static void expect_owner(unsigned node)
{
    scenario_run(5000);
    assert_true(kmr_pair_owns(scenario_pair(node)));
    assert_true(scenario_qemu(node)->running);
}

static int refused(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    network_is(KMR_NETWORK_MOVE_REFUSED);
    return 0;
}

static void test_handover_is_dropped_or_deferred(void **state)
{
    (void)state;
    scenario_event(0, KMR_EVENT_HANDOVER);
    network_is(KMR_NETWORK_MOVE_ALLOWED);
    expect_owner(0);
    network_is(KMR_NETWORK_MOVE_DEFERRED);
    scenario_event(0, KMR_EVENT_HANDOVER);
    expect_owner(0);
    network_is(KMR_NETWORK_MOVE_ALLOWED);
    expect_owner(1);
}

static void test_demote_waits(void **state)
{
    (void)state;
    scenario_demote_for_move(0);
    expect_owner(0);
    network_is(KMR_NETWORK_MOVE_ALLOWED);
    expect_owner(1);
}

static void test_stop_does_not_end_the_guest(void **state)
{
    (void)state;
    scenario_stop_for_move(0);
    expect_owner(0);
    scenario_event(0, KMR_EVENT_HANDOVER_TIMEOUT);
    expect_owner(1);
}

static void test_guest_leaves_once(void **state)
{
    (void)state;
    network_is(KMR_NETWORK_MOVE_WANTED);
    expect_owner(1);
    assert_int_equal(scenario_pair(0)->network.move, KMR_NETWORK_MOVE_ALLOWED);
}

static void test_health_moves_only_damaged_memory(void **state)
{
    static struct kmr_health health;
    struct kmr_health_pair pair = { .vm = "vm0",
                                    .owner = "node1",
                                    .standby = "node2",
                                    .standby_color = KMR_COLOR_GREEN,
                                    .owns = true,
                                    .ready = true,
                                    .no_network = true };
    struct kmr_health_out out;

    (void)state;
    kmr_health_init(&health, "node1");
    kmr_health_request_move(&health, "vm0", KMR_VERDICT_MOVE_PAIR, "");
    kmr_health_evaluate(&health, &pair, 1, 1, &out);
    assert_int_equal(out.list[0].stay, KMR_STAY_NETWORK);
    pair.no_network = false;
    pair.mismatched = true;
    kmr_health_evaluate(&health, &pair, 1, 1, &out);
    assert_int_equal(out.list[0].stay, KMR_STAY_MISMATCH);
    pair.no_network = true;
    kmr_health_request_move(&health, "vm0", KMR_VERDICT_TAKEOVER, "");
    kmr_health_evaluate(&health, &pair, 1, 2, &out);
    assert_int_equal(out.list[0].action, KMR_HEALTH_ACTION_TAKEOVER);
}

/* ---- bridge topologies, in a fake sysfs ---- */

static struct kmr_nic inspect_after(const char *dir, const char *script)
{
    g_autofree char *command = g_strdup_printf(
        "set -e; cd %s; port() { mkdir -p $1/brport br0/brif/$1; "
        "echo $2 >$1/brport/state; }; %s",
        dir, script);
    struct kmr_bridge_scan *scan = kmr_bridge_scan_new(dir);
    struct kmr_nic nic;

    assert_int_equal(system(command), 0);
    assert_int_equal(kmr_bridge_inspect(scan, "none", false, &nic), -ENODEV);
    assert_int_equal(kmr_bridge_inspect(scan, "tap", false, &nic), 0);
    kmr_bridge_scan_free(scan);
    return nic;
}

static void test_uplinks(void **state)
{
    static const struct {
        const char *script;
        enum kmr_link link;
    } steps[] = {
        { "mkdir tap; echo fe:0:0:0:0:1 >tap/address", KMR_LINK_NO_BRIDGE },
        { "port tap 3; echo 0x2 >tap/tun_flags; "
          "ln -s ../../br0 tap/brport/bridge",
          KMR_LINK_NO_UPLINK },
        { "port veth 3", KMR_LINK_UP },
        { "port bond 0; mkdir -p bond/lower_eth0 eth0/device", KMR_LINK_DOWN },
        { "port eth1 4; mkdir eth1/device", KMR_LINK_BLOCKED },
        { "port bond 3", KMR_LINK_UP },
        { "port tap 2", KMR_LINK_BLOCKED },
        { "port tap 3; echo 0 >tap/brport/learning", KMR_LINK_UP },
        { "echo 0 >tap/brport/unicast_flood", KMR_LINK_BLOCKED },
    };
    g_autofree char *dir = g_dir_make_tmp("kmr-test-XXXXXX", NULL);
    g_autofree char *remove = g_strconcat("rm -r ", dir, NULL);
    struct kmr_nic nic;

    (void)state;
    for (size_t i = 0; i < G_N_ELEMENTS(steps); i++) {
        assert_int_equal(inspect_after(dir, steps[i].script).link,
                         steps[i].link);
    }
    nic = inspect_after(dir, "echo 2:0:0:0:0:1 >br0/address");
    assert_int_equal(nic.bridge_mac[0], 2);
    nic = inspect_after(dir,
                        "mkdir br0/bridge; echo 1 >br0/bridge/vlan_filtering");
    assert_int_equal(nic.bridge_mac[0], 0);
    nic = inspect_after(dir,
                        "rm -r tap/brport; mkdir tap/macvtap tap/lower_eth1; "
                        "echo 6:0:0:0:0:1 >eth1/address");
    assert_int_equal(nic.bridge_mac[0], 6);
    nic = inspect_after(dir, "cp tap/address eth1"); /* as with passthrough */
    assert_int_equal(nic.bridge_mac[0], 0);
    assert_int_equal(system(remove), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_loss_in_one_direction, connected),
        cmocka_unit_test_setup(test_stalled_peer_is_no_fault, connected),
        cmocka_unit_test_setup(test_new_session_voids_results, connected),
        cmocka_unit_test_setup(test_links, connected),
        cmocka_unit_test_setup(test_dead_uplink_of_open_vswitch, connected),
        cmocka_unit_test_setup(test_standby_that_has_not_looked_is_awaited,
                               connected),
        cmocka_unit_test_setup(test_missing_probes_have_a_reason, connected),
        cmocka_unit_test_setup(test_short_outage_moves_nothing, connected),
        cmocka_unit_test_setup(test_handover_is_dropped_or_deferred, refused),
        cmocka_unit_test_setup(test_demote_waits, refused),
        cmocka_unit_test_setup(test_stop_does_not_end_the_guest, refused),
        cmocka_unit_test_setup(test_guest_leaves_once, refused),
        cmocka_unit_test(test_health_moves_only_damaged_memory),
        cmocka_unit_test(test_uplinks),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
