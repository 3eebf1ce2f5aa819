/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tests how the nodes treat an ownership record of another lineage (R11). */
#include <stdio.h>
#include <string.h>

#include "tests/sim/scenario.h"

#define SETTLE_MS 30000

struct newcomer {
    uint64_t generation, lineage;
    unsigned voters;
    enum kmr_mode mode;
};

static const struct newcomer newcomers[] = {
    { 1000, 77, 3, KMR_MODE_DOWN },
    { 1000, 0, 3, KMR_MODE_DOWN }, /* Release 0.2 has written it. */
    { 1, 77, 3, KMR_MODE_DOWN },
    { 1000, 77, 3, KMR_MODE_DEGRADED },
    { 1000, 77, 1, KMR_MODE_DOWN }, /* It could decide alone. */
    { 5 * KMR_FORCED_GENERATIONS, 77, 3, KMR_MODE_DOWN }, /* This is last. */
};
#define NEWCOMERS (sizeof(newcomers) / sizeof(newcomers[0]))

static const struct kmr_record *record_of(unsigned n)
{
    return &scenario_pair(n)->consensus.record;
}

static void foreign_uuid(unsigned number, char *ret_id)
{
    snprintf(ret_id, KMR_UUID_MAX, SIM_FOREIGN "-0000-4000-8000-%012u", number);
}

/* node3 comes back from a cluster whose nodes have the same names. */
static void join(const struct newcomer *newcomer)
{
    struct kmr_record *record = &sim.node[2].disk.record;
    char id[KMR_UUID_MAX];

    scenario_power_off(2);
    memset(&sim.node[2].disk, 0, sizeof(sim.node[2].disk));
    *record = (struct kmr_record){ .generation = newcomer->generation,
                                   .lineage = newcomer->lineage,
                                   .mode = newcomer->mode,
                                   .owner = { .node = "node1", .boot = 999 } };
    record->owner.dead = newcomer->mode == KMR_MODE_DOWN;
    foreign_uuid(9, record->owner.id);
    for (unsigned i = 0; i < newcomer->voters; i++) {
        foreign_uuid(i, id);
        kmr_record_add_voter(record, sim.node[2 - i].name, id);
    }
    foreign_uuid(0, sim.node[2].disk.id);
    scenario_power_on(2);
    scenario_event(2, KMR_EVENT_START);
}

static void expect_one_record(void)
{
    for (unsigned n = 0; n < sim.nodes; n++) {
        assert_int_equal(record_of(n)->generation, record_of(0)->generation);
        assert_true(kmr_consensus_is_voter(&scenario_pair(n)->consensus));
    }
}

static void stop_vm(void)
{
    scenario_event(0, KMR_EVENT_DEMOTE);
    scenario_run(SETTLE_MS);
    for (unsigned n = 0; n < sim.nodes; n++) {
        scenario_event(n, KMR_EVENT_STOP);
    }
    scenario_run(SETTLE_MS);
    assert_int_equal(record_of(0)->mode, KMR_MODE_DOWN);
}

static void promote(unsigned n)
{
    scenario_event(n, KMR_EVENT_START);
    scenario_event(n, KMR_EVENT_PROMOTE);
    scenario_run(SETTLE_MS);
}

static void test_running_guest_keeps_its_record(void **state)
{
    (void)state;
    for (unsigned i = 0; i < NEWCOMERS; i++) {
        scenario_init(3);
        scenario_protect();
        join(&newcomers[i]);
        scenario_run(SETTLE_MS);
        assert_null(strstr(scenario_log(), "node1 "));
        assert_null(strstr(scenario_log(), "node2 "));
        assert_int_equal(scenario_pair(2)->consensus.set_aside, 1);
        expect_one_record();

        /* The takeover needs the newcomer's vote. */
        scenario_power_off(0);
        scenario_confirm_fencing(0);
        scenario_run(SETTLE_MS);
        assert_true(kmr_pair_owns(scenario_pair(1)));
    }
}

static void test_stopped_vm_keeps_its_record(void **state)
{
    (void)state;
    for (unsigned i = 0; i < NEWCOMERS - 1; i++) {
        uint64_t lineage;

        scenario_init(3);
        scenario_protect();
        stop_vm();
        lineage = kmr_record_lineage(record_of(0));
        join(&newcomers[i]);
        promote(2);
        assert_true(kmr_pair_owns(scenario_pair(2)));
        assert_int_equal(kmr_record_lineage(record_of(2)), lineage);
        expect_one_record();
    }
}

/* It could be this cluster's own override, from a node without a record. */
static void test_operator_decides_on_a_later_override(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    stop_vm();
    join(&newcomers[NEWCOMERS - 1]);
    scenario_run(SETTLE_MS);
    promote(0);
    assert_int_equal(sim.node[0].qemu, -1);
    assert_non_null(strstr(scenario_pair(0)->reason,
                           "node3 has an unrelated ownership record"));

    scenario_event(1, KMR_EVENT_FORCE_BOOT);
    scenario_run(SETTLE_MS);
    assert_true(kmr_pair_owns(scenario_pair(0)));
    expect_one_record();
}

/* The guest runs without its kemarid, so no online node shows it. */
static void test_unseen_guest_is_not_booted_again(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    scenario_event(1, KMR_EVENT_STOP);
    scenario_run(SETTLE_MS);
    scenario_kill_daemon(0);
    join(&(struct newcomer){ 1000, 77, 1, KMR_MODE_DOWN });
    promote(2);
    assert_int_equal(sim.node[2].qemu, -1);
    assert_int_equal(scenario_pair(1)->consensus.set_aside, 0);
}

/* The override shares nothing with the record that node3 brings back. */
static void test_override_without_a_record_stays(void **state)
{
    (void)state;
    scenario_init(3);
    scenario_protect();
    for (unsigned n = 0; n < sim.nodes; n++) {
        scenario_power_off(n);
    }
    sim.node[0].has_file = false;
    scenario_power_on(0);
    scenario_event(0, KMR_EVENT_START);
    scenario_event(0, KMR_EVENT_FORCE_BOOT);
    promote(0);
    scenario_power_on(1);
    scenario_power_on(2);
    scenario_run(SETTLE_MS);
    assert_true(kmr_pair_owns(scenario_pair(0)));
    expect_one_record();
}

static void test_lineage_outlasts_all_voters(void **state)
{
    struct kmr_record first = { .generation = 1 }, next, from_0_2;

    (void)state;
    kmr_record_add_voter(&first, "node1", "a");
    kmr_record_add_voter(&first, "node2", "b");
    kmr_record_next(&first, "", &next);
    kmr_record_remove_voter(&next, "node1");
    from_0_2 = next;
    from_0_2.lineage = 0;
    assert_true(kmr_record_is_related(&first, &from_0_2));

    kmr_record_add_voter(&next, "node2", "c");
    assert_true(kmr_record_is_related(&first, &next));
    next.lineage = 0;
    assert_false(kmr_record_is_related(&first, &next));
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_running_guest_keeps_its_record),
        cmocka_unit_test(test_stopped_vm_keeps_its_record),
        cmocka_unit_test(test_operator_decides_on_a_later_override),
        cmocka_unit_test(test_unseen_guest_is_not_booted_again),
        cmocka_unit_test(test_override_without_a_record_stays),
        cmocka_unit_test(test_lineage_outlasts_all_voters),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
