/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The spare's side of a pair. See spare.h. */
#include "core/spare.h"

#include "core/standby.h"

static bool is_from_owner(const struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;

    return kmr_text_equal(step->event->spare.id, pair->instance) &&
           kmr_inst_is(&pair->consensus.record.owner, step->event->spare.owner);
}

/* Preparing the engine closes the old feed, so a spare has only one source. */
static void prepare_for_owner(struct kmr_step *step, enum kmr_command command)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_inst *owner = &pair->consensus.record.owner;

    kmr_text_set(pair->peer, sizeof(pair->peer), owner->id);
    kmr_text_set(pair->peer_node, sizeof(pair->peer_node), owner->node);
    pair->spare.listens = false;
    kmr_step_command(step, command, kmr_step_next_generation(step));
}

void kmr_spare_on_join(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    /* The owner repeats the message, which may have overtaken its record. */
    if (!is_from_owner(step) || pair->command != KMR_COMMAND_NONE ||
        pair->consensus.record.generation < step->event->spare.generation) {
        return;
    }
    if (pair->phase == KMR_PHASE_SPARE) {
        kmr_step_transition(step, KMR_PHASE_STANDBY_PREPARING,
                            "the spare becomes the standby");
        prepare_for_owner(step, KMR_COMMAND_PREPARE);
    } else if (pair->phase == KMR_PHASE_STANDBY_READY) {
        kmr_standby_send_ready(step);
    }
}

void kmr_spare_on_dismiss(struct kmr_step *step)
{
    if (is_from_owner(step) && step->pair->spare.is_local) {
        kmr_step_kill(step, step->event->reason);
    }
}

static bool is_online(const struct kmr_pair *pair, const struct kmr_inst *inst)
{
    const struct kmr_peer *peer = kmr_pair_peer(pair, inst->node);

    return inst->id[0] != '\0' && !inst->dead && peer && peer->up;
}

/* Returns why the spare has to end, or NULL. It would be in a boot's way. */
static const char *end_reason(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_record *record = &pair->consensus.record;

    if (record->mode == KMR_MODE_DOWN ||
        (record->owner.dead &&
         (record->mode != KMR_MODE_PAIRED || record->standby.dead))) {
        return "the guest has stopped";
    }
    if (is_online(pair, &record->owner) || is_online(pair, &record->standby) ||
        pair->spare.alive_ms == 0) {
        pair->spare.alive_ms = step->event->now_ms;
    } else if (kmr_step_has_reached(step,
                                    pair->spare.alive_ms +
                                        pair->timeouts.standby_ready_ms)) {
        return "the nodes of the primary and of the standby are offline";
    }
    /* R9 was checked against the timeline at the spare's start. */
    if (kmr_pair_replica_is_open(pair) &&
        pair->disks.replica.meta.history[0].id != record->data.timeline) {
        return "the disks have begun a new timeline";
    }
    if (pair->spare.feed.state == KMR_FEED_FAILED) {
        return pair->spare.feed.reason;
    }
    if (step->event->type == KMR_EVENT_PLACE &&
        kmr_load_spare_lacks_mib(&step->event->place.local, 0) != 0) {
        return "other VMs need its memory";
    }
    return NULL;
}

void kmr_spare_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_record *record = &pair->consensus.record;
    const char *reason = end_reason(step);

    /* An owner without a standby sends no feed, and its JOIN must not wait. */
    if (reason) {
        kmr_standby_abort(step, reason);
    } else if (pair->command == KMR_COMMAND_NONE &&
               record->mode == KMR_MODE_PAIRED &&
               !(pair->spare.listens &&
                 kmr_inst_is(&record->owner, pair->peer))) {
        prepare_for_owner(step, KMR_COMMAND_LISTEN);
    }
}
