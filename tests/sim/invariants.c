/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The safety invariants, numbered as in README.md. See invariants.h. */
#include "invariants.h"

#include <inttypes.h>
#include <stddef.h>
#include <string.h>

#include "core/ocf.h"
#include "core/text.h"
#include "postcopy.h"
#include "qemu.h"
#include "replica.h"
#include "trace.h"
#include "world.h"

/* Adds bytes to a 64-bit FNV-1a hash. */
static uint64_t hash(uint64_t state, const void *data, size_t len)
{
    const unsigned char *at = data;

    while (len-- > 0) {
        state = (state ^ *at++) * 1099511628211u;
    }
    return state;
}

/* Hashes the number in "node1", which a renamed host keeps as "host1". */
static uint64_t hash_node(uint64_t state, const char *node)
{
    const char *number = node + strcspn(node, "0123456789");

    return hash(state, number, strlen(number) + 1);
}

static uint64_t hash_inst(uint64_t state, const struct kmr_inst *inst)
{
    if (inst->id[0] == '\0') {
        return hash(state, "-", 1);
    }
    state = hash(state, inst->id, strlen(inst->id));
    state = hash_node(state, inst->node);
    state = hash(state, &inst->boot, sizeof(inst->boot));
    return hash(state, &inst->until, sizeof(inst->until));
}

/* Hashes the chosen value. `dead` and `frozen` are not part of it. */
static uint64_t hash_record(const struct kmr_record *record)
{
    uint64_t state = 14695981039346656037u;

    state = hash(state, &record->mode, sizeof(record->mode));
    state = hash(state, &record->replicated, sizeof(record->replicated));
    state = hash(state, &record->reserved, sizeof(record->reserved));
    state =
        hash(state, &record->data, offsetof(struct kmr_data_version, in_sync));
    state = hash_inst(state, &record->owner);
    state = hash_inst(state, &record->standby);
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        state = hash_inst(state, &record->earlier[i]);
    }
    for (unsigned i = 0; i < kmr_record_voters(record); i++) {
        state = hash_node(state, record->voters[i].node);
        state =
            hash(state, record->voters[i].id, strlen(record->voters[i].id) + 1);
    }
    return state == 0 ? 1 : state;
}

/* Invariant 11: the conditions of the pair's phase hold. */
static void check_phase(struct sim *sim, unsigned n)
{
    const struct kmr_pair *pair = &sim->node[n].pair;
    const char *violation = kmr_phase_check_invariant(pair);

    if (violation) {
        sim_world_fail(sim, "invariant 11: %s is %s, and %s", sim->node[n].name,
                       kmr_phase_text(pair->phase), violation);
    }
}

/* Returns the index of a generation in `decided`, or the first free one. */
static uint64_t find_decided(const struct sim *sim, uint64_t generation)
{
    uint64_t index = 1;

    while (index < SIM_GENERATIONS && sim->decided[index].value != 0 &&
           sim->decided[index].generation != generation) {
        index++;
    }
    return index;
}

/* Invariant 4: each generation has one value. */
static void check_decided(struct sim *sim, unsigned n)
{
    const struct kmr_record *record = &sim->node[n].pair.consensus.record;
    struct sim_decided *decided;
    uint64_t value = hash_record(record);
    uint64_t index = find_decided(sim, record->generation);

    if (record->generation == 0 || index >= SIM_GENERATIONS) {
        return;
    }
    decided = &sim->decided[index];
    if (decided->value != 0) {
        if (decided->value != value) {
            sim_world_fail(
                sim,
                "invariant 4: %s has another record of generation %" PRIu64,
                sim->node[n].name, record->generation);
        }
        return;
    }
    decided->value = value;
    decided->generation = record->generation;
    decided->mode = record->mode;
    decided->owner = sim_qemu_find(sim, record->owner.id);
    decided->standby = sim_qemu_find(sim, record->standby.id);
    if (decided->standby >= 0 && !sim->insts[decided->standby].named) {
        sim_replica_on_paired(sim, decided->standby);
        sim->insts[decided->standby].named = true;
    }
    if (record->generation > sim->decided[sim->newest].generation) {
        sim->newest = index;
    }
    sim_trace_log(sim, "%s decided %" PRIu64 ": %s i%u i%u, %u voters",
                  sim->node[n].name, record->generation,
                  kmr_mode_text(record->mode),
                  sim_world_uuid_number(record->owner.id),
                  sim_world_uuid_number(record->standby.id),
                  kmr_record_voters(record));
}

/*
 * Returns true for a QEMU that has done nothing, as after an abandoned start.
 */
static bool is_blank(const struct sim_inst *inst)
{
    return !inst->ran && inst->generation == 0;
}

/* Invariant 8: an instance that is recorded as dead is dead. */
static void check_dead(struct sim *sim, unsigned n, const struct kmr_inst *inst)
{
    int index;

    if (!inst->dead) {
        return;
    }
    index = sim_qemu_find(sim, inst->id);
    if (index >= 0 && sim->insts[index].exists &&
        !is_blank(&sim->insts[index])) {
        sim_world_fail(sim,
                       "invariant 8: %s thinks that i%u is dead, and it is not",
                       sim->node[n].name, sim->insts[index].id);
    }
}

/*
 * Invariant 9: kemarid terminates a guest only for a row of core/guest_end.h,
 * and only if that row is true. A demote or a stop alone is no reason.
 */
static bool may_terminate(const struct sim *sim, unsigned n,
                          const struct kmr_event *event)
{
    const struct kmr_pair *pair = &sim->node[n].pair;

    switch (pair->end) {
    case KMR_END_NONE:
    case KMR_END_SUPERSEDED: /* The callers have ruled these two out. */
    case KMR_END_FENCED:
        return false;
    case KMR_END_POWEROFF:
        return event->type == KMR_EVENT_POWEROFF;
    case KMR_END_FORCED:
        return event->type == KMR_EVENT_DESTROY;
    case KMR_END_RELEASED:
        return event->type == KMR_EVENT_RELEASED;
    case KMR_END_FAULT:
        return pair->fault.run == KMR_RUN_PANICKED &&
               pair->policy.panic == KMR_RECOVERY_STOP;
    case KMR_END_MEMORY_LOST:
        return pair->postcopy.starved;
    case KMR_END_NOT_STARTED:
        return sim->pcmk.starting[n];
    default:
        return pair->end == sim->pcmk.requested[n];
    }
}

static void check_termination(struct sim *sim, unsigned n,
                              const struct kmr_event *event,
                              const struct kmr_effect *moved)
{
    const struct kmr_pair *pair = &sim->node[n].pair;
    const struct kmr_record *record = &pair->consensus.record;

    if (moved->to == KMR_PHASE_KILLING) {
        int index = sim_qemu_find(sim, pair->instance);

        /* R10: a post-copy guest lives on two QEMUs, and needs both. */
        if (index >= 0 && sim_postcopy_is_starved(sim, index)) {
            return;
        }
        if (sim_postcopy_is_needed(sim, index) && !sim->node[n].shutting_down &&
            !may_terminate(sim, n, event)) {
            sim_world_fail(sim, "invariant 9: %s kills a post-copy source (%s)",
                           sim->node[n].name, moved->reason);
        }
        if (event->type == KMR_EVENT_STOP && event->stop.end == KMR_END_NONE &&
            moved->from == KMR_PHASE_PRIMARY_LOST && !pair->nonpromotable &&
            kmr_inst_is(&record->standby, pair->instance)) {
            sim_world_fail(sim, "invariant 9: %s kills the guest's last copy",
                           sim->node[n].name);
        }
        if (!kmr_phase_is_owner(moved->from) ||
            moved->from == KMR_PHASE_BOOTING ||
            moved->from == KMR_PHASE_CLAIMED ||
            moved->from == KMR_PHASE_TAKING_OVER ||
            moved->from == KMR_PHASE_SHUTTING_DOWN ||
            !kmr_inst_is(&record->owner, pair->instance) ||
            record->owner.dead || record->mode == KMR_MODE_DOWN) {
            return;
        }
    } else if (moved->to != KMR_PHASE_SHUTTING_DOWN) {
        return;
    }
    if (!sim->node[n].shutting_down && !may_terminate(sim, n, event)) {
        sim_world_fail(sim, "invariant 9: %s terminates its guest (%s, %s)",
                       sim->node[n].name, kmr_event_text(event->type),
                       moved->reason);
    }
}

bool sim_invariants_continues(const struct sim *sim, int index, int from)
{
    const struct sim_inst *inst;

    for (; index >= 0 && index != from; index = inst->parent) {
        inst = &sim->insts[index];
        if (!inst->ran) {
            index = inst->peer; /* This standby has not resumed yet. */
            break;
        }
    }
    return index == from;
}

void sim_invariants_check_result(struct sim *sim, enum sim_action action,
                                 unsigned n)
{
    const struct sim_pacemaker *pcmk = &sim->pcmk;
    const struct sim_node *node = &sim->node[n];
    int owner = sim_qemu_find(sim, node->pair.consensus.record.owner.id);

    /*
     * kemarid answers a stop at once, but the simulated Pacemaker polls. A
     * migration that still runs may have started another standby meanwhile.
     */
    if (action == SIM_STOP && pcmk->run[n].verdict.end != KMR_END_NONE &&
        node->qemu >= 0 && !is_blank(&sim->insts[node->qemu]) &&
        (node->qemu == pcmk->run[n].qemu || sim->insts[node->qemu].ran)) {
        sim_world_fail(sim, "invariant 10: stopped, and i%u runs on %s",
                       sim->insts[node->qemu].id, node->name);
    } else if (pcmk->leg != 0 && pcmk->moved >= 0 &&
               (action == SIM_MIGRATE_TO ||
                (action == SIM_MIGRATE_FROM && node->qemu >= 0)) &&
               (owner == pcmk->moved ||
                !sim_invariants_continues(sim, owner, pcmk->moved))) {
        sim_world_fail(sim,
                       "invariant 10: migrated, and i%u does not continue i%u",
                       sim_world_uuid_number(
                           node->pair.consensus.record.owner.id),
                       sim->insts[pcmk->moved].id);
    }
}

/*
 * Invariant 20: a spare has no authority. It is in no record, claims nothing,
 * cannot be promoted, and gets no command that would run the guest.
 */
static void check_spare(struct sim *sim, unsigned n)
{
    const struct kmr_pair *pair = &sim->node[n].pair;
    const struct kmr_record *record = &pair->consensus.record;
    const struct sim_inst *inst =
        sim_qemu_get(sim, sim_qemu_find(sim, pair->instance));

    if (inst && inst->exists && inst->feed.is_spare &&
        (inst->ran || inst->named ||
         kmr_inst_is(&record->owner, pair->instance) ||
         pair->claim == KMR_CLAIM_BOOT || pair->claim == KMR_CLAIM_TAKEOVER ||
         pair->command == KMR_COMMAND_TAKEOVER ||
         kmr_ocf_promotion_score(pair) > 0)) {
        sim_world_fail(sim, "invariant 20: the spare i%u has authority",
                       inst->id);
    }
}

void sim_invariants_check_step(struct sim *sim, unsigned n,
                               const struct kmr_event *event,
                               const struct kmr_effects *effects)
{
    struct sim_node *node = &sim->node[n];
    const struct kmr_record *record = &node->pair.consensus.record;

    if (event->type == KMR_EVENT_STOP) {
        sim->pcmk.requested[n] = event->stop.end;
    } else if (event->type == KMR_EVENT_DEMOTE) {
        sim->pcmk.requested[n] = event->demote.end;
    }
    if (effects->count > KMR_EFFECTS_MAX) {
        sim_world_fail(sim, "invariant 6: %s: %u effects", node->name,
                       effects->count);
    }
    for (unsigned i = 0; i < effects->count && i < KMR_EFFECTS_MAX; i++) {
        if (effects->list[i].type == KMR_EFFECT_TRANSITION) {
            check_termination(sim, n, event, &effects->list[i]);
        }
    }
    check_phase(sim, n);
    check_spare(sim, n);
    if (kmr_text_has_prefix(record->voters[0].id, SIM_FOREIGN)) {
        if (node->checked != 0) {
            sim_world_fail(sim, "invariant 4: %s has adopted a foreign record",
                           node->name);
        }
    } else if (record->generation != node->checked) {
        if (record->generation < node->checked) {
            sim_world_fail(sim,
                           "invariant 4: %s went back to generation %" PRIu64,
                           node->name, record->generation);
        }
        node->checked = record->generation;
        check_decided(sim, n);
    }
    if (node->pair.shutting_down && !node->shutting_down &&
        !may_terminate(sim, n, event)) {
        sim_world_fail(sim, "invariant 9: %s shuts its guest down (%s)",
                       node->name, kmr_event_text(event->type));
    }
    node->shutting_down = node->pair.shutting_down;
    sim->pcmk.starting[n] = node->pair.phase == KMR_PHASE_BOOTING ||
                            node->pair.phase == KMR_PHASE_TAKING_OVER;
    check_dead(sim, n, &record->owner);
    check_dead(sim, n, &record->standby);
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        check_dead(sim, n, &record->earlier[i]);
    }
}

static void count_running(struct sim *sim)
{
    unsigned running = 0;

    for (unsigned n = 0; n < sim->nodes; n++) {
        const struct sim_inst *inst = sim_qemu_get(sim, sim->node[n].qemu);

        /* A guest that a fault has stopped could resume at any time. */
        running += inst && inst->ran && !inst->frozen;
    }
    if (running > sim->max_running) {
        sim->max_running = running;
    }
}

void sim_invariants_check_single_guest(struct sim *sim, int index)
{
    count_running(sim);
    for (unsigned n = 0; n < sim->nodes; n++) {
        int other = sim->node[n].qemu;

        if (other >= 0 && other != index && sim->insts[other].running &&
            !sim->insts[other].superseded && !sim->insts[index].superseded) {
            sim_world_fail(sim, "invariant 1: i%u runs while i%u does",
                           sim->insts[index].id, sim->insts[other].id);
        }
    }
}

/*
 * With replicated or reserved disks, instance `index` continues from its node's
 * state. Older instances may live on, but must release nothing newer.
 */
static void supersede(struct sim *sim, int index)
{
    const struct sim_node *node = &sim->node[sim->insts[index].node];

    if (sim->reserved && sim->writer != index) {
        sim_world_fail(sim, "invariant 14: i%u runs without the reservation",
                       sim->insts[index].id);
    }
    if (sim->replicated && node->stale && !sim->faults.mistakes) {
        sim_world_fail(sim, "invariant 13: i%u runs on a stale replica",
                       sim->insts[index].id);
    }
    for (unsigned n = 0; n < sim->nodes; n++) {
        int other = sim->node[n].qemu;
        struct sim_inst *inst = sim_qemu_get(sim, other);

        if (inst && other != index && inst->ran && !inst->superseded) {
            inst->superseded = true;
            inst->fork = node->copy_of == other ? node->copy_has : 0;
        }
    }
}

void sim_invariants_choose_history(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];

    inst->superseded = sim->node[inst->node].stale = false;
    inst->release_rank = 0;
    sim->visible = -1;
    sim->seen = 0;
    sim->data.tip = 0;
}

bool sim_invariants_track_output(struct sim *sim, int index, uint32_t number)
{
    const struct sim_inst *inst = &sim->insts[index];

    if (inst->superseded) {
        if (number > inst->fork) {
            sim_world_fail(
                sim, "invariant 1: i%u releases %u, and was superseded at %u",
                inst->id, number, inst->fork);
        }
        return false;
    }
    for (unsigned n = 0; n < sim->nodes; n++) {
        struct sim_node *node = &sim->node[n];

        node->stale |= n != inst->node &&
                       (node->copy_of != index || node->copy_has < number);
    }
    sim_replica_on_release(sim, index, number);
    return true;
}

void sim_invariants_check_boot(struct sim *sim, int index)
{
    const struct sim_decided *decided = &sim->decided[sim->newest];
    const struct sim_inst *inst = &sim->insts[index];

    if (sim->replicated || sim->reserved) {
        supersede(sim, index);
    }
    if (inst->declared_dead) {
        sim_world_fail(sim, "invariant 8: i%u boots after it was declared dead",
                       inst->id);
    }
    for (unsigned n = 0; n < sim->nodes; n++) {
        int other = sim->node[n].qemu;

        if (other < 0 || other == index || sim->insts[other].peer == index) {
            continue;
        }
        if (sim->insts[other].ran &&
            !(sim->replicated && sim->insts[other].buffering)) {
            sim_world_fail(sim, "invariant 5: i%u boots while i%u lives",
                           inst->id, sim->insts[other].id);
        }
        if (decided->mode == KMR_MODE_PAIRED && decided->standby == other) {
            sim_world_fail(sim,
                           "invariant 5: i%u boots while i%u could take over",
                           inst->id, sim->insts[other].id);
        }
    }
}

void sim_invariants_check_takeover(struct sim *sim, int index)
{
    const struct sim_inst *inst = &sim->insts[index];
    bool owner = false;
    int from = inst->peer;

    if (sim->replicated || sim->reserved) {
        supersede(sim, index);
    }
    for (uint64_t g = 1; g < SIM_GENERATIONS && sim->decided[g].value != 0;
         g++) {
        owner |= sim->decided[g].owner == index;
    }
    if (!inst->named || !owner) {
        sim_world_fail(sim, "invariant 3: i%u resumes, and no record named it",
                       inst->id);
    }
    for (unsigned n = 0; n < sim->nodes; n++) {
        int other = sim->node[n].qemu;

        if (other >= 0 && !sim->replicated && !sim->reserved &&
            other != index && sim->insts[other].ran &&
            sim->insts[other].state != KMR_ENGINE_HANDED_OVER) {
            sim_world_fail(sim, "invariant 1: i%u resumes while i%u can write",
                           inst->id, sim->insts[other].id);
        }
    }
    while (from >= 0 && from != sim->visible) {
        if (sim->insts[from].booted && sim->insts[from].release_rank == 0) {
            return; /* That guest has released nothing since it booted. */
        }
        from = sim->insts[from].parent;
    }
    if (sim->visible >= 0 && (from < 0 || inst->committed < sim->seen)) {
        sim_world_fail(
            sim, "invariant 2: i%u resumes from %u of i%d, seen was %u of i%u",
            inst->id, inst->committed,
            inst->peer < 0 ? -1 : (int)sim->insts[inst->peer].id, sim->seen,
            sim->insts[sim->visible].id);
    }
}

void sim_invariants_check_release(struct sim *sim, int index, const char *what)
{
    struct sim_inst *inst = &sim->insts[index];

    if (inst->release_rank == 0) {
        if (inst->start < sim->seen && !inst->booted) {
            sim_world_fail(sim, "invariant 2: i%u %s from %u, seen was %u",
                           inst->id, what, inst->start, sim->seen);
        }
        inst->release_rank = ++sim->releasers;
        sim->visible = index;
    } else if (inst->release_rank < sim->releasers) {
        sim_world_fail(sim, "invariant 1: i%u %s after i%u did", inst->id, what,
                       sim->insts[sim->visible].id);
    }
}
