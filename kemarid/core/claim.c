/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Connects a VM's state machine (pair.h) to Paxos (consensus.h). A claim is
 * this node's proposal for the next ownership record, which says which QEMU
 * process ("instance") may run the guest. This file checks whether a claim is
 * allowed, builds the proposed record, and handles the outcome.
 *
 * Safety rules R4, R5 and R8 are defined in docs/design/ownership.md.
 */
#include "core/claim.h"

#include <string.h>

#include "core/lineage.h"
#include "core/replica_boot.h"
#include "core/step.h"
#include "core/text.h"
#include "core/wait_reason.h"

/* Describes our instance for the record. */
static void set_self(const struct kmr_pair *pair, struct kmr_inst *ret_inst)
{
    memset(ret_inst, 0, sizeof(*ret_inst));
    kmr_text_set(ret_inst->node, sizeof(ret_inst->node), pair->node);
    kmr_text_set(ret_inst->id, sizeof(ret_inst->id), pair->instance);
    ret_inst->boot = pair->boot;
}

/* Describes the standby that we have synchronized. */
static void set_candidate(const struct kmr_pair *pair,
                          struct kmr_inst *ret_inst)
{
    const struct kmr_peer *peer = kmr_pair_peer(pair, pair->peer_node);

    memset(ret_inst, 0, sizeof(*ret_inst));
    kmr_text_set(ret_inst->node, sizeof(ret_inst->node), pair->peer_node);
    kmr_text_set(ret_inst->id, sizeof(ret_inst->id), pair->peer);
    ret_inst->boot = peer ? peer->boot : 0;
}

/*
 * Returns true if this node may give up its vote. While another voter is
 * offline or has lost its state file, our vote is needed after our restart.
 */
static bool may_leave(const struct kmr_pair *pair,
                      const struct kmr_record *record)
{
    for (unsigned i = 0; i < kmr_record_voters(record); i++) {
        const struct kmr_voter *voter = &record->voters[i];

        if (!kmr_text_equal(voter->node, pair->node) &&
            !kmr_pair_can_vote(pair, voter)) {
            return false;
        }
    }
    return kmr_record_voters(record) > 1;
}

/*
 * Removes one offline voter, and then returns true. There are two reasons:
 * - It is no longer in corosync's node list. That is known only while all
 *   listed nodes are online.
 * - A running VM has an even number of voters, so a majority then needs one
 *   vote less. Each majority of the old voters contains one of the new.
 */
static bool remove_offline_voter(const struct kmr_pair *pair,
                                 struct kmr_record *next)
{
    unsigned voters = kmr_record_voters(next), online = 1;
    bool even = voters > 2 && voters % 2 == 0 && pair->keep_voters_ms == 0 &&
                next->mode != KMR_MODE_DOWN;

    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        online += pair->peers[i].node[0] != '\0' && pair->peers[i].present;
    }
    if (!even &&
        (pair->consensus.nodes == 0 || online < pair->consensus.nodes)) {
        return false;
    }
    for (unsigned i = 0; i < voters; i++) {
        /* This is a copy, because the removal moves the other voters. */
        struct kmr_voter voter = next->voters[i];

        if (!kmr_pair_is_online(pair, voter.node)) {
            kmr_record_remove_voter(next, voter.node);
            return true;
        }
    }
    return false;
}

/*
 * Makes at most one change to the voters of `next`: adds a node, updates the ID
 * of its state file, or removes it. Returns false if no change is needed.
 */
static bool change_voters(const struct kmr_pair *pair, struct kmr_record *next)
{
    const struct kmr_consensus *consensus = &pair->consensus;
    bool is_voter = kmr_consensus_is_voter(consensus);

    /* A kemarid that is shutting down removes only its own vote. */
    if (pair->leaving) {
        if (!kmr_record_voter(next, pair->node) || !may_leave(pair, next)) {
            return false;
        }
        kmr_record_remove_voter(next, pair->node);
        return true;
    }
    /* Admit this node, once it has a state file and thus an ID. */
    if (!is_voter && consensus->id[0] != '\0') {
        return kmr_record_add_voter(next, pair->node, consensus->id);
    }
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];
        const char *id = kmr_consensus_id_of(consensus, peer->node);
        const struct kmr_voter *voter = kmr_record_voter(next, peer->node);

        /* Admit an online node that has no vote, or has a new state file. */
        if (peer->node[0] != '\0' && peer->present && id[0] != '\0' &&
            (!voter || !kmr_text_equal(voter->id, id)) &&
            kmr_record_add_voter(next, peer->node, id)) {
            return true;
        }
    }
    return remove_offline_voter(pair, next);
}

/*
 * Builds the record to propose. Returns false if there is nothing to propose.
 */
static bool make_record(const struct kmr_pair *pair, enum kmr_claim claim,
                        struct kmr_record *ret_next)
{
    const struct kmr_record *record = &pair->consensus.record;
    const struct kmr_voter *fenced =
        kmr_consensus_fenced_peer(&pair->consensus);
    bool same_owner = claim == KMR_CLAIM_DOWN || claim == KMR_CLAIM_VOTERS;

    kmr_record_next(record, same_owner ? record->owner.id : pair->instance,
                    ret_next);
    ret_next->mode = KMR_MODE_DEGRADED;
    switch (claim) {
    case KMR_CLAIM_NONE:
        return false;
    case KMR_CLAIM_BOOT:
        ret_next->replicated = pair->disks.replicated;
        ret_next->reserved = pair->disks.reserved;
        set_self(pair, &ret_next->owner);
        break;
    case KMR_CLAIM_DEGRADED:
    case KMR_CLAIM_TAKEOVER:
        set_self(pair, &ret_next->owner);
        break;
    case KMR_CLAIM_PAIR:
        ret_next->mode = KMR_MODE_PAIRED;
        set_self(pair, &ret_next->owner);
        set_candidate(pair, &ret_next->standby);
        break;
    case KMR_CLAIM_DOWN:
        ret_next->mode = KMR_MODE_DOWN;
        ret_next->owner = record->owner;
        break;
    case KMR_CLAIM_VOTERS:
        ret_next->mode = record->mode;
        ret_next->owner = record->owner;
        ret_next->standby = record->standby;
        ret_next->data = record->data;
        return change_voters(pair, ret_next);
    }
    kmr_replica_boot_fill_record(pair, claim, ret_next);
    /* One of two voters decides alone only if it removes the fenced one. */
    if (fenced) {
        kmr_record_remove_voter(ret_next, fenced->node);
    }
    return true;
}

bool kmr_claim_voters_wanted(const struct kmr_pair *pair)
{
    struct kmr_record next;

    return pair->consensus.record.generation != 0 &&
           make_record(pair, KMR_CLAIM_VOTERS, &next);
}

static enum kmr_blocker writable_disks_blocker(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;

    if (pair->disks.replicated) {
        return kmr_replica_boot_blocker(pair);
    }
    /* A record for shared disks would declare every stale replica current. */
    if (record->replicated && !kmr_record_is_forced(record)) {
        return KMR_BLOCKER_NOT_SHARED;
    }
    return kmr_record_may_boot(record, pair->node);
}

enum kmr_blocker kmr_pair_may_boot(const struct kmr_pair *pair)
{
    enum kmr_blocker blocker = kmr_pair_has_refused_peer(pair)
                                   ? KMR_BLOCKER_REFUSED
                                   : writable_disks_blocker(pair);

    if (blocker != KMR_BLOCKER_NONE || pair->read_only == KMR_READ_ONLY_EQUAL) {
        return blocker;
    }
    return pair->read_only == KMR_READ_ONLY_DIFFERENT ? KMR_BLOCKER_READ_ONLY
                                                      : KMR_BLOCKER_HASHING;
}

void kmr_claim_propose(struct kmr_step *step, enum kmr_claim claim)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_consensus_out out = { .count = 0 };
    struct kmr_record next;

    /* The record must name the new QEMU, so its UUID is chosen now. */
    if (claim == KMR_CLAIM_BOOT && pair->instance[0] == '\0') {
        kmr_text_set(pair->instance, sizeof(pair->instance),
                     step->event->fresh);
        kmr_replica_boot_plan(pair);
    }
    if (!make_record(pair, claim, &next)) {
        return;
    }
    pair->claim = claim;
    /* A proposed standby may be voted in, even if the claim is replaced. */
    pair->proposed |= claim == KMR_CLAIM_PAIR;
    kmr_consensus_claim(&pair->consensus, &next, step->event->now_ms,
                        step->event->fresh, &out);
    kmr_claim_apply_output(step, &out);
}

bool kmr_claim_may_force(struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;

    if (kmr_phase_has_qemu(pair->phase)) {
        kmr_step_log(step, "force-boot refused: the VM has a QEMU here");
        return false;
    }
    if (kmr_pair_has_refused_peer(pair)) {
        kmr_step_log(step, "force-boot refused: a node " KMR_TEXT_TOO_OLD);
        return false;
    }
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        if (pair->peers[i].present && pair->peers[i].has_qemu) {
            kmr_step_log(
                step, "force-boot refused: the VM has a QEMU on another node");
            return false;
        }
    }
    return true;
}

static void install(struct kmr_step *step, const struct kmr_record *record,
                    struct kmr_override override)
{
    struct kmr_consensus_out out = { .count = 0 };

    step->pair->claim = KMR_CLAIM_NONE;
    kmr_consensus_force(&step->pair->consensus, record, override,
                        step->event->fresh, &out);
    kmr_claim_apply_output(step, &out);
}

void kmr_claim_force_owner(struct kmr_step *step, bool paired,
                           const struct kmr_data_version *data)
{
    struct kmr_record record;

    make_record(step->pair, KMR_CLAIM_DEGRADED, &record);
    record.data = *data;
    if (paired) {
        record.mode = KMR_MODE_PAIRED;
        record.standby = step->pair->consensus.record.standby;
    }
    install(step, &record, step->event->force_quorum);
}

void kmr_claim_force(struct kmr_step *step, const struct kmr_data_version *data)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_record record = { .mode = KMR_MODE_DOWN };

    if (pair->disks.replicated || pair->consensus.record.replicated) {
        /* A dead owner on this node makes its replica the only current one. */
        record.replicated = record.owner.dead = true;
        record.data = *data;
        kmr_text_set(record.owner.node, KMR_NODE_MAX, pair->node);
        kmr_text_set(record.owner.id, KMR_UUID_MAX, step->event->fresh);
    }
    pair->instance[0] = '\0';
    install(step, &record, pair->override);
    kmr_step_log(
        step, "FORCED: an operator declared the VM stopped; data may be lost");
}

/*
 * Returns true if a node has rejoined whose removal from the voters was
 * accepted here but never decided. Paxos would make the next takeover complete
 * that removal, just when the vote is needed.
 */
static bool leave_is_pending(const struct kmr_step *step)
{
    const struct kmr_consensus *consensus = &step->pair->consensus;
    const struct kmr_event *event = step->event;

    /*
     * The sender offers its vote, and the decided record lists it, but the
     * proposal that this node has accepted (`value`) does not.
     */
    return event->type == KMR_EVENT_RECORD && event->record.voter[0] != '\0' &&
           consensus->accepted.round != 0 &&
           kmr_record_voter(&consensus->record, event->record.node) &&
           !kmr_record_voter(&consensus->value, event->record.node);
}

void kmr_claim_probe(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_voter *other =
        kmr_consensus_unprobed_peer(&pair->consensus);
    const struct kmr_peer *peer =
        other ? kmr_pair_peer(pair, other->node) : NULL;
    struct kmr_consensus_out out = { .count = 0 };

    /* `synced` means that all responsive kemarids have sent their status. */
    if (((peer && peer->present) || leave_is_pending(step)) && pair->synced) {
        kmr_consensus_probe(&pair->consensus, step->event->now_ms,
                            step->event->fresh, &out);
        kmr_claim_apply_output(step, &out);
    }
}

bool kmr_claim_has_majority(const struct kmr_pair *pair)
{
    const struct kmr_consensus *consensus = &pair->consensus;
    unsigned voters = kmr_record_voters(&consensus->record);
    unsigned online = 0;

    /* The first record needs a majority of corosync's node list. */
    if (consensus->record.generation == 0) {
        return consensus->nodes != 0 &&
               consensus->online > consensus->nodes / 2;
    }
    for (unsigned i = 0; i < voters; i++) {
        online += kmr_pair_can_vote(pair, &consensus->record.voters[i]);
    }
    /* One of two voters can suffice if the other is fenced (consensus.h). */
    return online > voters / 2 || kmr_consensus_fenced_peer(consensus);
}

/* Returns true if all online peers have checked for an unmanaged domain. */
static bool all_peers_reported(const struct kmr_pair *pair)
{
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];

        if (peer->node[0] != '\0' && peer->present && !peer->reported) {
            return false;
        }
    }
    return true;
}

enum kmr_blocker kmr_claim_blocker(const struct kmr_pair *pair,
                                   enum kmr_claim claim)
{
    const struct kmr_record *record = &pair->consensus.record;
    enum kmr_blocker blocker = KMR_BLOCKER_NONE;

    switch (claim) {
    case KMR_CLAIM_NONE:
    case KMR_CLAIM_DOWN:
    case KMR_CLAIM_VOTERS:
        break;
    case KMR_CLAIM_BOOT:
        blocker = kmr_lineage_foreign_node(pair) ? KMR_BLOCKER_FOREIGN
                                                 : kmr_pair_may_boot(pair);
        if (blocker == KMR_BLOCKER_NONE &&
            (!pair->synced || !all_peers_reported(pair))) {
            /* A peer may have a newer record. */
            blocker = KMR_BLOCKER_NOT_SYNCED;
        }
        /* Wait while I/O on the replica's metadata is pending or failing. */
        if (blocker == KMR_BLOCKER_NONE && pair->disks.replicated &&
            (pair->disks.request.op != KMR_STORE_NONE || pair->disks.failed)) {
            blocker = KMR_BLOCKER_UNINSPECTED;
        }
        if (blocker == KMR_BLOCKER_NONE && kmr_pair_unmanaged_node(pair)) {
            blocker = KMR_BLOCKER_UNMANAGED;
        }
        break;
    case KMR_CLAIM_PAIR:
        blocker = kmr_record_may_pair(record, pair->instance);
        break;
    case KMR_CLAIM_DEGRADED:
        blocker = kmr_record_may_degrade(record, pair->instance);
        break;
    case KMR_CLAIM_TAKEOVER:
        blocker = kmr_record_may_take_over(record, pair->instance);
        break;
    }
    if (blocker == KMR_BLOCKER_NONE && !kmr_claim_has_majority(pair)) {
        blocker = KMR_BLOCKER_NO_MAJORITY;
    }
    return blocker;
}

void kmr_claim_report_blocker(struct kmr_step *step, enum kmr_claim claim,
                              enum kmr_blocker blocker)
{
    struct kmr_pair *pair = step->pair;
    char text[KMR_REASON_MAX];
    struct kmr_wait wait;

    if (blocker == KMR_BLOCKER_UNINSPECTED &&
        pair->disks.request.op != KMR_STORE_NONE) {
        return; /* Every boot waits briefly for this, so it is not logged. */
    }
    /* The text can change while the blocker stays the same. */
    wait = kmr_wait_reason_format(pair, claim, blocker, text);
    if (pair->logged_blocker == blocker && kmr_text_equal(pair->reason, text)) {
        return;
    }
    pair->logged_blocker = blocker;
    kmr_step_set_reason(pair, KMR_REASON_BLOCKED, text);
    pair->wait = wait;
    kmr_step_log(step, text);
}

/* Returns true if the decided record is the one that `claim` asked for. */
static bool claim_succeeded(const struct kmr_pair *pair, enum kmr_claim claim)
{
    const struct kmr_record *record = &pair->consensus.record;
    bool ours = kmr_inst_is(&record->owner, pair->instance);

    switch (claim) {
    case KMR_CLAIM_NONE:
    case KMR_CLAIM_VOTERS:
        return true;
    case KMR_CLAIM_BOOT:
    case KMR_CLAIM_DEGRADED:
    case KMR_CLAIM_TAKEOVER:
        return ours && record->mode == KMR_MODE_DEGRADED;
    case KMR_CLAIM_PAIR:
        return ours && kmr_inst_is(&record->standby, pair->peer);
    case KMR_CLAIM_DOWN:
        return record->mode == KMR_MODE_DOWN;
    }
    return false;
}

/* Finishes the pending claim when a new record is decided. */
static void on_decided(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    enum kmr_claim claim = pair->claim;
    char text[KMR_REASON_MAX] =
        "the cluster voted for another change first: could not ";

    pair->claim = KMR_CLAIM_NONE;
    pair->proposed = false;
    pair->logged_blocker = KMR_BLOCKER_NONE;
    if (claim_succeeded(pair, claim)) {
        return;
    }
    kmr_text_add(text, sizeof(text), kmr_claim_text(claim));
    kmr_step_log(step, text);
    /* Forget the UUID that was chosen for a boot. */
    if (pair->phase == KMR_PHASE_IDLE) {
        pair->instance[0] = '\0';
    }
}

void kmr_claim_apply_output(struct kmr_step *step,
                            const struct kmr_consensus_out *out)
{
    for (unsigned i = 0; i < out->count; i++) {
        struct kmr_effect *effect = kmr_step_effect(step, KMR_EFFECT_PAXOS);

        effect->paxos = out->list[i];
        effect->durable = out->durable[i];
    }
    if (out->persist) {
        kmr_step_effect(step, KMR_EFFECT_PERSIST);
    }
    if (out->decided) {
        on_decided(step);
    }
}

/* Kills the local standby if the new record no longer names it. */
static void kill_superseded_standby(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_record *record = &pair->consensus.record;

    /*
     * Nothing is killed here if:
     * - the VM was stopped, which standby.c handles;
     * - the record still names our QEMU, in either role; or
     * - there is no QEMU, or it is the owner, is already being killed, or has
     *   not reported its role since kemarid's restart.
     */
    if (record->mode == KMR_MODE_DOWN ||
        kmr_inst_is(&record->standby, pair->instance) ||
        kmr_inst_is(&record->owner, pair->instance) ||
        !kmr_phase_has_qemu(pair->phase) || kmr_phase_is_owner(pair->phase) ||
        pair->phase == KMR_PHASE_KILLING || pair->phase == KMR_PHASE_ADOPTING) {
        return;
    }
    kmr_step_kill(step, "the primary continues without this standby");
}

/* R11: each node repeats its status, so the question is asked again. */
static void yield_if_foreign(struct kmr_step *step,
                             struct kmr_consensus_out *out)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_record *other = &step->event->record.value;

    if (!kmr_record_is_related(&pair->consensus.record, other) &&
        kmr_lineage_must_yield(pair, other)) {
        kmr_step_log(step, "this node's ownership record is unrelated to the "
                           "cluster's, and is set aside");
        kmr_consensus_start_over(&pair->consensus, other, step->event->fresh,
                                 out);
    }
}

void kmr_claim_on_message(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;
    bool was_standby =
        kmr_inst_is(&pair->consensus.record.standby, pair->instance);
    struct kmr_consensus_out out = { .count = 0 };

    if (event->type == KMR_EVENT_PAXOS) {
        kmr_consensus_receive(&pair->consensus, event->paxos.node,
                              &event->paxos.message, event->now_ms,
                              event->fresh, &out);
    } else {
        kmr_consensus_learn(&pair->consensus, event->record.node,
                            &event->record.value, event->record.voter,
                            event->fresh, &out);
        yield_if_foreign(step, &out);
    }
    kmr_claim_apply_output(step, &out);
    if (out.decided && was_standby) {
        kill_superseded_standby(step);
    }
}

void kmr_claim_tick(struct kmr_step *step)
{
    struct kmr_consensus_out out = { .count = 0 };

    kmr_consensus_tick(&step->pair->consensus, step->event->now_ms,
                       step->event->fresh, &out);
    kmr_claim_apply_output(step, &out);
}
