/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What people do to a cluster that the record has to follow: a kemarid is
 * stopped, and what was agreed is overruled. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "cluster.h"
#include "core/ocf.h"

static struct sim sim;

static unsigned voters(unsigned node)
{
    return kmr_record_voters(&sim.nodes[node].pair.consensus.record);
}

/* The third node's kemarid is stopped: two voters are left, and one of them
 * may die confirmed without the other being stuck. */
static void test_leave(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    assert_int_equal(voters(0), 3);
    sim_event(&sim, 2, KMR_EVENT_LEAVE, false);
    sim_run(&sim, 100);
    assert_true(kmr_pair_has_left(&sim.nodes[2].pair));
    assert_int_equal(voters(0), 2);
    assert_int_equal(voters(1), 2);
    sim_kemarid_dies(&sim, 2);
    sim_expect(&sim, "");
    sim_power_cut(&sim, 0);
    sim_fenced(&sim, 0);
    sim_run(&sim, 500);
    assert_true(kmr_pair_owns(&sim.nodes[1].pair));
    assert_int_equal(voters(1), 1);
    assert_int_equal(sim.max_running, 1);
}

/* While a VM is down its nodes are installed anew, one after the other. */
static void test_files_lost_while_down(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_event(&sim, 0, KMR_EVENT_DEMOTE, false);
    sim_run(&sim, 5000);
    assert_int_equal(sim.nodes[0].pair.consensus.record.mode, KMR_MODE_DOWN);
    for (unsigned i = 2; i > 0; i--) {
        sim_kemarid_dies(&sim, i);
        sim_run(&sim, 1000);
        kmr_pair_init(&sim.nodes[i].pair, "vm0", sim.nodes[i].name,
                      sim.nodes[i].boot);
        sim_kemarid_back(&sim, i);
        sim_event(&sim, i, KMR_EVENT_START, false);
        sim_run(&sim, 5000);
        assert_int_equal(voters(0), 3);
        assert_true(kmr_consensus_is_voter(&sim.nodes[i].pair.consensus));
    }
    sim_event(&sim, 1, KMR_EVENT_PROMOTE, false);
    sim_run(&sim, 1000);
    assert_true(kmr_pair_owns(&sim.nodes[1].pair));
}

/* The protected VM, once more: nothing else would say so. */
static void test_started_twice(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_PEER,
                               .peer.boot = 1,
                               .peer.present = true,
                               .peer.up = true,
                               .peer.reported = true,
                               .peer.unmanaged = true };

    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    assert_string_equal(kmr_pair_reason(&sim.nodes[0].pair), "");
    strcpy(event.peer.node, sim.nodes[2].name);
    event.peer.boot = sim.nodes[2].boot;
    sim_step(&sim, 0, &event);
    assert_string_equal(kmr_pair_reason(&sim.nodes[0].pair),
                        "DANGER: somebody started it a second time; at once, "
                        "on node3: virsh destroy vm0");
    event.peer.unmanaged = false;
    sim_step(&sim, 0, &event);
    assert_string_equal(kmr_pair_reason(&sim.nodes[0].pair), "");
}

/* It is back: the owner admits it again. */
static void test_back(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_event(&sim, 2, KMR_EVENT_LEAVE, false);
    sim_run(&sim, 100);
    sim_kemarid_dies(&sim, 2);
    sim_run(&sim, 5000);
    assert_int_equal(voters(0), 2);
    sim_kemarid_back(&sim, 2);
    sim_run(&sim, 5000);
    assert_int_equal(voters(0), 3);
    assert_true(kmr_consensus_is_voter(&sim.nodes[2].pair.consensus));
}

/* A node that died and is taken out of corosync's list loses its vote: with
 * that of the one in its place, more are needed than may be there. */
static void test_taken_out(void **state)
{
    struct kmr_event list = { .type = KMR_EVENT_CLUSTER,
                              .cluster.quorate = true,
                              .cluster.synced = true,
                              .cluster.nodes = 2,
                              .cluster.online = 2 };

    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_power_cut(&sim, 2);
    sim_run(&sim, 5000);
    assert_int_equal(voters(0), 3);
    for (unsigned i = 0; i < 2; i++) {
        struct kmr_event event = list;

        sim_step(&sim, i, &event);
    }
    sim_run(&sim, 5000);
    assert_int_equal(voters(0), 2);
    assert_int_equal(voters(1), 2);
}

/* Where a QEMU of the VM is, the vote stays: the kemarid is only restarted. */
static void test_no_leave(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_event(&sim, 0, KMR_EVENT_LEAVE, false);
    sim_event(&sim, 1, KMR_EVENT_LEAVE, false);
    sim_run(&sim, 100);
    assert_true(kmr_pair_has_left(&sim.nodes[0].pair));
    assert_int_equal(voters(2), 3);
    sim_expect(&sim, "");
}

/* R8: the owner and its standby are gone, and nobody will ever confirm it. */
static void test_force(void **state)
{
    uint64_t generation;

    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_power_cut(&sim, 0);
    sim_power_cut(&sim, 1);
    sim_event(&sim, 2, KMR_EVENT_START, false);
    sim_event(&sim, 2, KMR_EVENT_PROMOTE, false);
    sim_run(&sim, 60000);
    assert_false(kmr_phase_has_qemu(sim.nodes[2].pair.phase));
    generation = sim.nodes[2].pair.consensus.record.generation;
    sim.trace[0] = '\0';
    sim_event(&sim, 2, KMR_EVENT_FORCE_BOOT, false);
    sim_event(&sim, 2, KMR_EVENT_PROMOTE, false);
    sim_run(&sim, 1000);
    sim_expect(&sim, "node3 FORCED: down, an operator says; may lose data\n"
                     "node3 IDLE -> BOOTING (promoted by Pacemaker)\n"
                     "node3 BOOTING -> DEGRADED (the guest boots)\n");
    assert_true(sim.nodes[2].pair.consensus.record.generation >
                generation + KMR_FORCED_GENERATIONS);
    /* One that comes back has nothing to say about it. */
    sim_boot(&sim, 0);
    sim_event(&sim, 0, KMR_EVENT_START, false);
    sim_run(&sim, 10000);
    assert_true(kmr_pair_owns(&sim.nodes[2].pair));
    assert_true(sim.nodes[0].pair.consensus.record.generation ==
                sim.nodes[2].pair.consensus.record.generation);
}

/* Not while a QEMU of it is known to be somewhere. */
static void test_no_force(void **state)
{
    uint64_t generation;

    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    generation = sim.nodes[2].pair.consensus.record.generation;
    for (unsigned i = 0; i < 3; i++) {
        sim_event(&sim, i, KMR_EVENT_FORCE_BOOT, false);
        assert_true(sim.nodes[i].pair.consensus.record.generation ==
                    generation);
    }
    sim_expect(&sim, "node1 not forced: a QEMU of it is here\n"
                     "node2 not forced: a QEMU of it is here\n"
                     "node3 not forced: another node has a QEMU of it\n");
}

/*
 * Pacemaker wants it on another node just when it has no standby (campaign,
 * fault 448: corosync lost a node for less than a second): the guest is not
 * shut down for that, it moves when there is one.
 */
static void test_demote_without_standby(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim.nodes[0].sync_fails = true;
    sim_kill_qemu(&sim, 1);
    sim_run(&sim, 100);
    assert_int_equal(sim.nodes[0].pair.phase, KMR_PHASE_DEGRADED);
    sim.nodes[0].sync_fails = false;
    sim_event(&sim, 0, KMR_EVENT_DEMOTE, true);
    sim_event(&sim, 1, KMR_EVENT_PROMOTE, false);
    sim_run(&sim, 20000);
    assert_true(kmr_pair_owns(&sim.nodes[1].pair));
    assert_true(strstr(sim.trace, "node1 PROTECTED -> HANDING_OVER"));
    assert_null(strstr(sim.trace, "SHUTTING_DOWN"));
    assert_int_equal(sim.max_running, 1);
}

/*
 * Nor where nobody who could be the standby is heard of: the other kemarids
 * have ended, or corosync has lost their nodes for a moment.
 */
static void test_demote_where_nobody_is(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim.nodes[0].sync_fails = true;
    sim_kill_qemu(&sim, 1);
    sim_run(&sim, 100);
    sim_kemarid_dies(&sim, 1);
    sim_kemarid_dies(&sim, 2);
    sim_run(&sim, 100);
    assert_int_equal(sim.nodes[0].pair.phase, KMR_PHASE_DEGRADED);
    sim_event(&sim, 0, KMR_EVENT_DEMOTE, true);
    sim_run(&sim, 5000);
    assert_int_equal(sim.nodes[0].pair.phase, KMR_PHASE_DEGRADED);
    assert_true(kmr_pair_handover_pending(&sim.nodes[0].pair));
    sim.nodes[0].sync_fails = false;
    sim_kemarid_back(&sim, 1);
    sim_run(&sim, 20000);
    assert_true(strstr(sim.trace, "node1 PROTECTED -> HANDING_OVER"));
    assert_true(kmr_pair_owns(&sim.nodes[1].pair));
    assert_null(strstr(sim.trace, "SHUTTING_DOWN"));
    assert_false(kmr_pair_handover_pending(&sim.nodes[0].pair));
}

/* A handover that fails is ordered again, as long as the demote waits. */
static void test_demote_again(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_DONE,
                               .done.command = KMR_COMMAND_HANDOVER };

    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim.nodes[0].mute = true;
    sim_event(&sim, 0, KMR_EVENT_DEMOTE, true);
    assert_int_equal(sim.nodes[0].pair.phase, KMR_PHASE_HANDING_OVER);
    assert_false(kmr_pair_handover_pending(&sim.nodes[0].pair));
    sim.nodes[0].mute = false;
    sim.nodes[0].waiting = KMR_COMMAND_NONE;
    event.done.tag = sim.nodes[0].pair.tag;
    sim_step(&sim, 0, &event);
    assert_int_equal(sim.nodes[0].pair.phase, KMR_PHASE_PROTECTED);
    assert_true(kmr_pair_handover_pending(&sim.nodes[0].pair));
    sim_run(&sim, 5000);
    assert_true(kmr_pair_owns(&sim.nodes[1].pair));
    assert_null(strstr(sim.trace, "SHUTTING_DOWN"));
}

/* Whose input is passed on when it dies: the owner's, while there is another
 * that may go on; not that of a standby, nor of the only one. */
static void test_goes_on(void **state)
{
    const struct kmr_record *record = &sim.nodes[0].pair.consensus.record;
    char old[KMR_UUID_MAX], new[KMR_UUID_MAX];

    (void)state;
    sim_init(&sim, 2);
    sim_protect(&sim);
    strcpy(old, sim.nodes[0].pair.instance);
    strcpy(new, sim.nodes[1].pair.instance);
    assert_true(kmr_record_has_successor(record, old));
    assert_false(kmr_record_has_successor(record, new));
    sim_event(&sim, 0, KMR_EVENT_DEMOTE, true);
    sim_run(&sim, 100);
    assert_true(kmr_inst_is(&record->owner, new));
    assert_true(kmr_record_has_successor(record, old));
    assert_false(kmr_record_has_successor(record, new));
    assert_false(kmr_record_has_successor(record, ""));
}

/* The owner hangs, and its kemarid is restarted meanwhile: the new one finds
 * a QEMU that never says what it is, and which another has to see dead. */
static void test_adopts_a_hanging_owner(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim.nodes[0].mute = true;
    sim_kemarid_dies(&sim, 0);
    sim_kemarid_back(&sim, 0);
    assert_int_equal(sim.nodes[0].pair.phase, KMR_PHASE_ADOPTING);
    /* a report about its disk is about a guest of this node */
    assert_true(kmr_pair_hosts_guest(&sim.nodes[0].pair));
    assert_false(kmr_pair_owns(&sim.nodes[0].pair));
    assert_false(kmr_pair_hosts_guest(&sim.nodes[1].pair));
    sim_engine(&sim, 1, KMR_ENGINE_PRIMARY_LOST, "silent");
    sim_run(&sim, 500);
    assert_int_equal(sim.nodes[0].pair.phase, KMR_PHASE_KILLING);
    sim_kill_qemu(&sim, 0);
    sim_run(&sim, 500);
    assert_int_equal(sim.nodes[1].pair.phase, KMR_PHASE_DEGRADED);
    assert_int_equal(sim.max_running, 1);
}

/* The same with a standby: it stays while the record names it, and is ended
 * when that is no longer so and it has not answered for a while. */
static void test_adopts_a_hanging_standby(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim.nodes[1].mute = true;
    sim_kemarid_dies(&sim, 1);
    sim_kemarid_back(&sim, 1);
    sim_run(&sim, 2 * KMR_ADOPT_MS);
    assert_int_equal(sim.nodes[1].pair.phase, KMR_PHASE_ADOPTING);
    assert_false(kmr_pair_hosts_guest(&sim.nodes[1].pair));
    sim_engine(&sim, 0, KMR_ENGINE_HOLDING, "silent");
    sim_run(&sim, 500);
    assert_true(kmr_pair_owns(&sim.nodes[0].pair));
    assert_int_equal(sim.nodes[1].pair.phase, KMR_PHASE_KILLING);
}

/* A page of the owner's memory is lost: the standby has it as it was. */
static void test_memory_lost(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_engine(&sim, 0, KMR_ENGINE_MEMORY_LOST, "a page is lost");
    sim_run(&sim, 100);
    sim_expect(
        &sim,
        "node2 SYNCHRONIZED -> CLAIMED (the record names it the owner)\n"
        "node2 waits to take over: its QEMU on node1 is not dead yet\n"
        "node1 PROTECTED -> KILLING (another instance is the owner)\n"
        "node1 KILLING -> IDLE (QEMU is dead)\n"
        "node2 CLAIMED -> TAKING_OVER (no earlier owner can write any more)\n"
        "node2 TAKING_OVER -> DEGRADED (took over, the guest runs)\n");
    assert_int_equal(sim.max_running, 1);
}

/* A page of a standby's is lost, in whatever it does: it is made anew. */
static void drop_standby_in(enum kmr_phase phase)
{
    struct kmr_event drop = { .type = KMR_EVENT_DROP };
    struct kmr_pair *pair = &sim.nodes[1].pair;
    char instance[sizeof(pair->instance)];

    sim_init(&sim, 3);
    sim.nodes[1].loads_slowly = phase == KMR_PHASE_STANDBY_SYNCING;
    sim_event(&sim, 0, KMR_EVENT_START, false);
    sim_event(&sim, 1, KMR_EVENT_START, false);
    sim_run(&sim, 10);
    sim_event(&sim, 0, KMR_EVENT_PROMOTE, false);
    sim_run(&sim, 100);
    assert_int_equal(pair->phase, phase);
    assert_true(kmr_pair_hosts_standby(pair));
    assert_false(kmr_pair_hosts_standby(&sim.nodes[0].pair));
    assert_false(kmr_pair_hosts_standby(&sim.nodes[2].pair));
    memcpy(instance, pair->instance, sizeof(instance));
    memcpy(drop.drop.id, instance, sizeof(instance));
    strcpy(drop.reason, "memory failure");
    sim_step(&sim, 1, &drop);
    assert_false(kmr_pair_hosts_standby(pair));
    sim.nodes[1].loads_slowly = false;
    sim_run(&sim, 60000);
    assert_int_equal(sim.nodes[0].pair.phase, KMR_PHASE_PROTECTED);
    assert_string_not_equal(pair->instance, instance);
    assert_int_equal(sim.max_running, 1);
}

static void test_standby_memory_lost(void **state)
{
    (void)state;
    drop_standby_in(KMR_PHASE_STANDBY_SYNCING);
    drop_standby_in(KMR_PHASE_SYNCHRONIZED);
}

/* The standby is lost as well, as it happens: the guest copes by itself. */
static void test_memory_lost_alone(void **state)
{
    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_power_cut(&sim, 1);
    sim_engine(&sim, 0, KMR_ENGINE_MEMORY_LOST, "a page is lost");
    sim_run(&sim, 60000);
    assert_true(kmr_pair_owns(&sim.nodes[0].pair));
    assert_int_equal(sim.nodes[0].pair.phase, KMR_PHASE_DEGRADED);
    assert_int_equal(sim.max_running, 1);
}

/* The engine asks for it: solo by record, and no new standby at once. */
static void test_overload(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_ENGINE,
                               .engine.state = KMR_ENGINE_PROTECTED,
                               .engine.role = KMR_ENGINE_ROLE_PRIMARY,
                               .engine.checkpoint = 2 };

    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    event.engine.generation = sim.nodes[0].qemu.generation;
    memcpy(event.engine.id, sim.nodes[0].qemu.id, sizeof(event.engine.id));
    memcpy(event.engine.peer, sim.nodes[0].qemu.peer,
           sizeof(event.engine.peer));
    sim_step(&sim, 0, &event); /* nothing is asked */
    event.engine.overloaded = true;
    sim_step(&sim, 0, &event); /* the synchronisation's */
    sim_run(&sim, KMR_OVERLOAD_GRACE_MS);
    sim_expect(&sim, "");
    sim_step(&sim, 0, &event);
    sim_run(&sim, 1000);
    assert_string_equal(sim.nodes[0].pair.consensus.record.owner.node, "node1");
    assert_int_equal(sim.nodes[0].pair.consensus.record.mode,
                     KMR_MODE_DEGRADED);
    assert_int_equal(sim.nodes[0].pair.phase, KMR_PHASE_DEGRADED);
    sim_run(&sim, KMR_OVERLOAD_MS - 3000);
    assert_int_equal(sim.nodes[0].pair.phase, KMR_PHASE_DEGRADED);
    sim_run(&sim, 10000);
    assert_int_equal(sim.nodes[0].pair.phase, KMR_PHASE_PROTECTED);
    assert_int_equal(sim.max_running, 1);
}

/* A handover is asked for while a claim is under way: it has to wait. */
static void ask_too_early(void)
{
    /* its file is new: it votes under another id */
    struct kmr_event votes = { .type = KMR_EVENT_RECORD,
                               .record.node = "node3",
                               .record.voter =
                                   "00000000-0000-4000-8000-999999999999" };

    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_step(&sim, 0, &votes);
    assert_int_equal(sim.nodes[0].pair.claim, KMR_CLAIM_VOTERS);
    sim_event(&sim, 0, KMR_EVENT_HANDOVER, false);
    sim_expect(&sim, "");
}

/* Then it is told with its own reason. */
static void test_handover_waits(void **state)
{
    (void)state;
    ask_too_early();
    sim_run(&sim, 1);
    sim_expect(&sim,
               "node1 PROTECTED -> HANDING_OVER (asked)\n"
               "node1 HANDING_OVER -> HANDED_OVER (frozen, the standby has all "
               "of it)\n"
               "node2 SYNCHRONIZED -> CLAIMED (the record names it the "
               "owner)\n"
               "node2 CLAIMED -> TAKING_OVER (no earlier owner can write any "
               "more)\n"
               "node2 TAKING_OVER -> DEGRADED (took over, the guest runs)\n"
               /* at once: it may have locks on shared image files */
               "node1 HANDED_OVER -> KILLING (handed over)\n"
               "node1 KILLING -> IDLE (QEMU is dead)\n");
}

/* And it is forgotten with the standby that it was for. */
static void test_handover_forgotten(void **state)
{
    (void)state;
    ask_too_early();
    sim_kill_qemu(&sim, 1);
    sim_run(&sim, 10000);
    assert_null(strstr(sim.trace, "HANDING_OVER"));
    assert_int_equal(sim.nodes[0].pair.phase, KMR_PHASE_PROTECTED);
}

/* A port that is shut: who, which port, what to look at. */
static void test_no_connection(void **state)
{
    struct kmr_event event = { .type = KMR_EVENT_ENGINE,
                               .engine.state = KMR_ENGINE_NONE,
                               .engine.role = KMR_ENGINE_ROLE_PRIMARY };

    (void)state;
    sim_init(&sim, 3);
    sim.nodes[1].loads_slowly = true;
    sim_event(&sim, 0, KMR_EVENT_START, false);
    sim_event(&sim, 1, KMR_EVENT_START, false);
    sim_run(&sim, 10);
    sim_event(&sim, 0, KMR_EVENT_PROMOTE, false);
    sim_run(&sim, 100);
    sim.nodes[0].pair.phase = KMR_PHASE_SYNCING;
    sim.trace[0] = '\0';
    strcpy(event.reason, "connect to node2:49300: no answer in 5 s");
    sim_step(&sim, 0, &event);
    assert_non_null(strstr(sim.trace,
                           "SYNCING -> DEGRADED (standby on node2: connect to "
                           "node2:49300: no answer in 5 s; does a firewall "
                           "shut that port?)"));
}

/* Who asks for a takeover is told what it waits for, and what helps. */
static void test_advice(void **state)
{
    char text[2 * KMR_REASON_MAX], name[KMR_NODE_MAX];
    struct kmr_pair *pair = &sim.nodes[1].pair;

    (void)state;
    sim_init(&sim, 3);
    sim_protect(&sim);
    kmr_state_explain_no_standby("vm0", KMR_PHASE_SYNCING, "node1",
                                 KMR_REASON_OTHER, "is ready", text,
                                 sizeof(text));
    assert_string_equal(text, "vm0 runs on node1, its standby is not in step "
                              "yet: is ready");
    kmr_state_explain_no_standby("vm0", KMR_PHASE_IDLE, "", KMR_REASON_OTHER,
                                 "x", text, sizeof(text));
    assert_string_equal(text, "vm0 does not run: x");
    sim_power_cut(&sim, 0);
    sim_run(&sim, 5000);
    assert_int_equal(pair->consensus.record.mode, KMR_MODE_DEGRADED);
    kmr_state_explain_no_standby("vm0", pair->phase, "node2",
                                 kmr_pair_reason_code(pair),
                                 kmr_pair_reason(pair), text, sizeof(text));
    assert_string_equal(text,
                        "vm0 waits to take over: node1 ran it and is not "
                        "confirmed dead; if that node is off: pcs stonith "
                        "confirm node1");
    sim_fenced(&sim, 0);
    sim_run(&sim, 5000);
    assert_string_equal(kmr_pair_reason(pair),
                        "no node for a standby: Pacemaker has not started it "
                        "on another one; see pcs status");
    /* the longest name leaves room for the command */
    sim_init(&sim, 3);
    sim_protect(&sim);
    sim_power_cut(&sim, 0);
    sim_run(&sim, 5000);
    memset(name, 'n', sizeof(name) - 1);
    name[sizeof(name) - 1] = '\0';
    strcpy(pair->consensus.record.earlier[0].node, name);
    sim_run(&sim, 5000);
    sim_event(&sim, 1, KMR_EVENT_TICK, false);
    snprintf(text, sizeof(text), "pcs stonith confirm %s", name);
    assert_non_null(strstr(kmr_pair_reason(pair), text));
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_overload),
        cmocka_unit_test(test_leave),
        cmocka_unit_test(test_started_twice),
        cmocka_unit_test(test_files_lost_while_down),
        cmocka_unit_test(test_back),
        cmocka_unit_test(test_taken_out),
        cmocka_unit_test(test_no_leave),
        cmocka_unit_test(test_force),
        cmocka_unit_test(test_no_force),
        cmocka_unit_test(test_demote_without_standby),
        cmocka_unit_test(test_demote_where_nobody_is),
        cmocka_unit_test(test_demote_again),
        cmocka_unit_test(test_handover_waits),
        cmocka_unit_test(test_handover_forgotten),
        cmocka_unit_test(test_goes_on),
        cmocka_unit_test(test_adopts_a_hanging_owner),
        cmocka_unit_test(test_adopts_a_hanging_standby),
        cmocka_unit_test(test_memory_lost),
        cmocka_unit_test(test_advice),
        cmocka_unit_test(test_no_connection),
        cmocka_unit_test(test_standby_memory_lost),
        cmocka_unit_test(test_memory_lost_alone),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
