/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Decides on `kemarictl force-quorum`. See force_quorum.h. */
#include "core/force_quorum.h"

#include "core/claim.h"
#include "core/postcopy.h"
#include "core/step.h"
#include "core/text.h"

static bool refuse(char *ret_reason, const char *text, const char *name)
{
    kmr_text_set(ret_reason, KMR_REASON_MAX, text);
    kmr_text_add(ret_reason, KMR_REASON_MAX, name);
    return false;
}

bool kmr_force_quorum_abandons_peer(const struct kmr_pair *pair)
{
    return pair->phase == KMR_PHASE_HOLDING ||
           pair->phase == KMR_PHASE_PRIMARY_LOST;
}

/*
 * Returns true unless it is certain that the lost voters have not let the other
 * QEMU write to the shared disks.
 */
static bool peer_may_have_written(const struct kmr_pair *pair)
{
    const struct kmr_consensus *consensus = &pair->consensus;
    const struct kmr_record *record = &consensus->record;

    /* R6: the standby waits until this primary is dead or frozen. */
    if (pair->phase == KMR_PHASE_HOLDING && !record->reserved &&
        !record->owner.frozen && pair->engine != KMR_ENGINE_HANDED_OVER) {
        return false;
    }
    /* R3: of two voters, the other one has decided only what we accepted. */
    return kmr_record_voters(record) > 2 ||
           !kmr_consensus_is_voter(consensus) ||
           (consensus->accepted.round != 0 &&
            (consensus->value.mode != KMR_MODE_DEGRADED ||
             !kmr_inst_is(&consensus->value.owner, pair->instance)));
}

/* Returns the online QEMU with the newest recorded state, or NULL. */
static const struct kmr_inst *find_survivor(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;

    if (record->mode != KMR_MODE_DEGRADED && record->mode != KMR_MODE_PAIRED) {
        return NULL;
    }
    if (!record->owner.dead && kmr_pair_is_online(pair, record->owner.node)) {
        return &record->owner;
    }
    return record->mode == KMR_MODE_PAIRED && !record->standby.dead &&
                   kmr_pair_is_online(pair, record->standby.node)
               ? &record->standby
               : NULL;
}

static bool check_phase(const struct kmr_pair *pair, char *ret_reason)
{
    enum kmr_phase phase = pair->phase;

    if ((phase == KMR_PHASE_IN_SYNC || phase == KMR_PHASE_PROTECTED ||
         phase == KMR_PHASE_SYNCHRONIZED) &&
        !kmr_pair_is_online(pair, pair->peer_node)) {
        return refuse(
            ret_reason,
            "the checkpoint stream still works; reconnect or power off ",
            pair->peer_node);
    }
    if (phase == KMR_PHASE_PRIMARY_LOST) {
        enum kmr_blocker blocker =
            kmr_record_may_take_over(&pair->consensus.record, pair->instance);

        if (kmr_postcopy_lacks_pages(pair)) {
            return refuse(ret_reason, "part of the guest's memory is on ",
                          pair->peer_node);
        }
        return blocker == KMR_BLOCKER_NONE ||
               refuse(ret_reason, kmr_blocker_text(blocker), "");
    }
    return phase == KMR_PHASE_DEGRADED || phase == KMR_PHASE_SYNCING ||
           phase == KMR_PHASE_IN_SYNC || phase == KMR_PHASE_PROTECTED ||
           phase == KMR_PHASE_HOLDING ||
           refuse(ret_reason, "try again when the VM has left the phase ",
                  kmr_phase_text(phase));
}

bool kmr_force_quorum_is_allowed(const struct kmr_pair *pair, char *ret_reason)
{
    const struct kmr_inst *survivor = find_survivor(pair);

    if (kmr_claim_has_majority(pair)) {
        return refuse(
            ret_reason,
            "a majority of the voters is online; see: kemarictl status ",
            pair->vm);
    }
    if (survivor && !kmr_text_equal(survivor->node, pair->node)) {
        return refuse(ret_reason,
                      "another node has the guest; run the command on ",
                      survivor->node);
    }
    if (!survivor || !kmr_inst_is(survivor, pair->instance)) {
        return refuse(
            ret_reason,
            "no online node has the guest's memory; see: kemarictl force-boot ",
            pair->vm);
    }
    if (!check_phase(pair, ret_reason)) {
        return false;
    }
    /* Old memory on newer disks would corrupt the guest's file systems. */
    if (kmr_force_quorum_abandons_peer(pair) &&
        !pair->consensus.record.replicated && peer_may_have_written(pair)) {
        return refuse(ret_reason,
                      "the shared disks may be newer than the guest's memory "
                      "here; bring a voter back, or end this QEMU with `virsh "
                      "destroy`, and run: kemarictl force-boot ",
                      pair->vm);
    }
    return true;
}

/*
 * `min_epoch` stays, so the replica's metadata follows only the next record,
 * which is durable.
 */
static struct kmr_data_version next_version(const struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;
    const struct kmr_timeline *ours = &pair->disks.replica.meta.history[0];
    struct kmr_data_version data = pair->consensus.record.data;

    if (data.vm == 0) {
        return data;
    }
    /* The replica is ahead of the record if all newer records are lost. */
    if (ours->epoch > data.epoch) {
        data.epoch = ours->epoch;
    }
    if (kmr_force_quorum_abandons_peer(pair) || ours->id != data.timeline) {
        data.timeline = kmr_replica_id(step->event->fresh);
    }
    return data;
}

void kmr_force_quorum_apply(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_data_version data = next_version(step);
    char reason[KMR_REASON_MAX];

    if (!kmr_force_quorum_is_allowed(pair, reason)) {
        kmr_step_log(step, reason);
        return;
    }
    kmr_claim_force_owner(step, pair->phase == KMR_PHASE_PROTECTED, &data);
    kmr_step_log(step, "FORCED: an operator made this node the only voter");
    kmr_step_set_reason(pair, KMR_REASON_OTHER, "the quorum was forced");
}
