/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tracks the other nodes, and establishes which QEMU instances are dead or
 * frozen. An instance is dead only if its own kemarid finds no process or has
 * killed and disconnected it, if its node was fenced, or if its node has
 * rebooted. A timeout never proves a death.
 */
#include "core/liveness.h"

#include "core/claim.h"
#include "core/owner.h"
#include "core/side_health.h"
#include "core/step.h"
#include "core/text.h"

/*
 * Returns instance number `i` of the record: the owner, the standby, and then
 * the former owners. Returns NULL after the last one.
 */
static const struct kmr_inst *record_instance(const struct kmr_record *record,
                                              unsigned i)
{
    if (i == 0) {
        return &record->owner;
    }
    if (i == 1) {
        return &record->standby;
    }
    return i - 2 < KMR_EARLIER_MAX ? &record->earlier[i - 2] : NULL;
}

static void announce_death(struct kmr_step *step, const char *id,
                           const char *reason)
{
    struct kmr_effect *effect = kmr_step_effect(step, KMR_EFFECT_DEATH);

    kmr_text_set(effect->id, sizeof(effect->id), id);
    kmr_text_set(effect->reason, sizeof(effect->reason), reason);
}

static bool alive_on(const struct kmr_inst *inst, const char *node)
{
    return inst->id[0] != '\0' && !inst->dead &&
           kmr_text_equal(inst->node, node);
}

void kmr_liveness_on_fenced(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;
    struct kmr_peer *peer = kmr_step_peer(step, event->fenced.node);
    const struct kmr_inst *inst;

    /*
     * group.c reports a fencing only after the node has left kemarid's corosync
     * process group, in which it was `present`.
     */
    if ((peer && peer->present) ||
        kmr_text_equal(event->fenced.node, pair->node)) {
        return;
    }
    if (peer) {
        peer->fenced_boot = peer->boot;
    }
    kmr_consensus_fenced(&pair->consensus, event->fenced.node);
    for (unsigned i = 0; (inst = record_instance(&pair->consensus.record, i));
         i++) {
        /* The fencing applies only to the last boot ID that we have seen. */
        if (alive_on(inst, event->fenced.node) &&
            (!peer || peer->boot == 0 || inst->boot == peer->boot)) {
            announce_death(step, inst->id, "its node was fenced");
        }
    }
    if (pair->claim != KMR_CLAIM_NONE) {
        /* Our pending proposal for the record may no longer need that vote. */
        kmr_claim_propose(step, pair->claim);
        kmr_consensus_retry_now(&pair->consensus, event->now_ms);
    }
}

void kmr_liveness_on_disconnected(struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;

    /* The death of an owner that was stopped would make its standby run. */
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        const struct kmr_inst *inst = &pair->consensus.record.earlier[i];

        if (kmr_inst_is(inst, pair->instance) && !inst->dead) {
            announce_death(step, inst->id, "killed and disconnected");
        }
    }
}

/* Announces the death of the instances from a peer's earlier boots. */
static void check_boots(struct kmr_step *step)
{
    const struct kmr_event *event = step->event;
    const struct kmr_inst *inst;

    if (!event->peer.present || event->peer.boot == 0) {
        return;
    }
    for (unsigned i = 0;
         (inst = record_instance(&step->pair->consensus.record, i)); i++) {
        if (alive_on(inst, event->peer.node) &&
            inst->boot != event->peer.boot) {
            announce_death(step, inst->id, "its node has rebooted");
        }
    }
}

void kmr_liveness_on_peer(struct kmr_step *step)
{
    const struct kmr_event *event = step->event;
    struct kmr_peer *peer = kmr_step_peer(step, event->peer.node);

    if (!peer) {
        return;
    }
    /* A reboot ends the backoff after a standby that failed on that node. */
    if (peer->boot != event->peer.boot && event->peer.boot != 0) {
        peer->boot = event->peer.boot;
        peer->avoid_until_ms = 0;
    }
    /*
     * So does a change of its replica that no QEMU has made: the replica has
     * stayed closed, but the images differ (`stamp`) or were discarded.
     */
    if (!peer->replica.meta.open && !event->peer.replica.meta.open &&
        peer->replica.meta.instance == event->peer.replica.meta.instance &&
        (peer->replica.stamp != event->peer.replica.stamp ||
         peer->replica.meta.discarded != event->peer.replica.meta.discarded)) {
        peer->avoid_until_ms = 0; /* An operator has fixed its images. */
    }
    if (peer->present && !event->peer.present) {
        peer->left_ms = event->now_ms;
        if (kmr_record_voters(&step->pair->consensus.record) > 3) {
            step->pair->keep_voters_ms = event->now_ms + KMR_KEEP_VOTER_MS;
        }
    }
    /* struct kmr_event_peer describes these members. */
    peer->replica = event->peer.replica;
    peer->present = event->peer.present;
    peer->up = event->peer.up;
    peer->started = event->peer.started;
    peer->was_started =
        event->peer.present ? event->peer.started : peer->was_started;
    peer->has_hosted |= event->peer.started;
    peer->idle = event->peer.idle;
    peer->no_space = event->peer.no_space;
    peer->draining = event->peer.draining;
    peer->full = event->peer.full;
    peer->has_qemu = event->peer.has_qemu;
    kmr_text_set(peer->instance, sizeof(peer->instance), event->peer.instance);
    peer->is_spare = event->peer.is_spare;
    peer->listens = event->peer.listens;
    peer->may_sync = event->peer.may_sync;
    peer->refused = event->peer.refused;
    peer->reported = event->peer.reported;
    peer->reachability = event->peer.reachability;
    if (event->peer.unmanaged && !peer->unmanaged) {
        char text[KMR_REASON_MAX] = "a domain of this name runs on ";

        kmr_text_add(text, sizeof(text), event->peer.node);
        kmr_text_add(text, sizeof(text), ", and Kemari did not start it");
        kmr_step_log(step, text);
    }
    peer->unmanaged = event->peer.unmanaged;
    kmr_side_health_on_peer(step, peer);
    check_boots(step);
}

void kmr_liveness_on_health(struct kmr_step *step)
{
    const struct kmr_event *event = step->event;
    struct kmr_peer *peer = kmr_step_peer(step, event->health.node);

    if (peer) {
        peer->color = event->health.color;
    } else if (kmr_text_equal(event->health.node, step->pair->node)) {
        step->pair->color = event->health.color;
    }
}

void kmr_liveness_on_dead(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const char *id = step->event->dead.id;

    /* If we have announced this death, stop repeating it. */
    if (kmr_text_equal(pair->announced, id)) {
        pair->announced[0] = '\0';
        pair->announce_ms = 0;
    }
    if (kmr_record_set_dead(&pair->consensus.record, id)) {
        kmr_step_effect(step, KMR_EFFECT_PERSIST);
    }
    /* In these phases, `peer` is a new standby that is not synchronized yet. */
    if (pair->peer[0] != '\0' && kmr_text_equal(pair->peer, id) &&
        (pair->phase == KMR_PHASE_INVITING ||
         pair->phase == KMR_PHASE_SYNCING)) {
        kmr_owner_lost_candidate(step, "the new standby died");
    }
}

void kmr_liveness_on_frozen(struct kmr_step *step)
{
    if (kmr_record_set_frozen(&step->pair->consensus.record,
                              step->event->frozen.id,
                              step->event->frozen.generation)) {
        kmr_step_effect(step, KMR_EFFECT_PERSIST);
    }
}

/*
 * Returns why `inst` is certainly dead, or NULL if there is nothing to
 * announce.
 */
static const char *death_reason(const struct kmr_pair *pair,
                                const struct kmr_inst *inst)
{
    const struct kmr_peer *peer = kmr_pair_peer(pair, inst->node);

    if (inst->id[0] == '\0' || inst->dead) {
        return NULL;
    }
    /*
     * Any local instance but the present QEMU is dead. The death of one that
     * was stopped on purpose (`down_id`) is withheld until the stop is
     * recorded, because its standby would take over.
     */
    if (kmr_text_equal(inst->node, pair->node)) {
        return kmr_text_equal(inst->id, pair->instance) ||
                       kmr_text_equal(inst->id, pair->down_id)
                   ? NULL
                   : "no such process on its node";
    }
    /* The record may have named the instance only after the fencing. */
    return peer && peer->fenced_boot != 0 && inst->boot == peer->fenced_boot
               ? "its node was fenced"
               : NULL;
}

/* Broadcasts the death of `inst` if it is certain and not just announced. */
static void announce_if_dead(struct kmr_step *step, const struct kmr_inst *inst)
{
    struct kmr_pair *pair = step->pair;
    const char *reason = death_reason(pair, inst);

    if (!reason || (kmr_text_equal(pair->announced, inst->id) &&
                    step->event->now_ms < pair->announce_ms)) {
        return;
    }
    kmr_text_set(pair->announced, sizeof(pair->announced), inst->id);
    pair->announce_ms = step->event->now_ms + KMR_ANNOUNCE_MS;
    announce_death(step, inst->id, reason);
}

void kmr_liveness_announce_deaths(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_inst *inst;
    bool recorded = false;

    for (unsigned i = 0; (inst = record_instance(&pair->consensus.record, i));
         i++) {
        announce_if_dead(step, inst);
        recorded |= kmr_inst_is(inst, pair->announced) && !inst->dead;
    }
    /*
     * `announced` is the last death that we broadcast, and `announce_ms` the
     * time to repeat it. Stop once the record does not list that QEMU as alive.
     */
    if (pair->announced[0] == '\0' ||
        (step->event->now_ms >= pair->announce_ms && !recorded)) {
        pair->announced[0] = '\0';
        pair->announce_ms = 0;
    }
}
