/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The second part of each step: compares the pair's state with the ownership
 * record and with the role that Pacemaker has requested, and starts whatever is
 * missing. The phases without a role are handled here, the others in
 * owner_reconcile.c and standby.c.
 *
 * The record (ownership_record.h) names the QEMU process, or instance, that may
 * run the guest. A node changes it with a claim, a proposal on which the
 * record's voters decide. A blocker is a reason why a claim has to wait.
 *
 * `pair->promote` means that Pacemaker's promote action is pending, and
 * `pair->synced` that every kemarid in the cluster has sent its status.
 */
#include "core/pair_reconcile.h"

#include "core/claim.h"
#include "core/disks.h"
#include "core/kept_memory.h"
#include "core/liveness.h"
#include "core/nonpromotable.h"
#include "core/owner.h"
#include "core/owner_reconcile.h"
#include "core/postcopy.h"
#include "core/read_only.h"
#include "core/renamed_host.h"
#include "core/replica_lifecycle.h"
#include "core/spare.h"
#include "core/standby.h"
#include "core/step.h"
#include "core/text.h"

/*
 * Warns if the VM also runs as an unmanaged domain. Nothing locks a disk
 * between hosts, but a quick operator may still save its data.
 */
static void warn_of_duplicate(struct kmr_pair *pair)
{
    const char *node =
        kmr_phase_has_qemu(pair->phase) ? kmr_pair_unmanaged_node(pair) : NULL;

    pair->duplicate_warning[0] = '\0';
    if (node) {
        kmr_text_set(pair->duplicate_warning, sizeof(pair->duplicate_warning),
                     "DANGER: the VM was started a second time, on ");
        kmr_text_add(pair->duplicate_warning, sizeof(pair->duplicate_warning),
                     node);
    }
}

/*
 * Returns true if this node maintains the voters of a stopped VM. Such a VM has
 * no owner, so its first online voter does that. Otherwise each lost state file
 * would cost a vote, until the VM could no longer start.
 */
static bool maintains_voters(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;

    if (record->mode != KMR_MODE_DOWN || kmr_phase_has_qemu(pair->phase) ||
        pair->promote || !pair->synced) {
        return false;
    }
    for (unsigned i = 0; i < kmr_record_voters(record); i++) {
        const struct kmr_voter *voter = &record->voters[i];

        if (kmr_pair_can_vote(pair, voter)) {
            return kmr_text_equal(voter->node, pair->node);
        }
    }
    return false;
}

/* Does the work that is common to all phases. */
static void reconcile_common(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    pair->spare.due_ms = 0;
    pair->spare.wants_node = false;
    warn_of_duplicate(pair);
    kmr_renamed_host_reconcile(step);
    kmr_disks_reconcile(pair);
    kmr_kept_memory_reconcile(pair, step->event->now_ms);
    kmr_read_only_reconcile(step);
    kmr_replica_lifecycle_reconcile(step);
    /*
     * `down_id` is an owner that this node stopped on purpose. Propose to
     * record the stop, until that is decided or the VM has another owner.
     */
    if (pair->down_id[0] != '\0') {
        if (!kmr_inst_is(&pair->consensus.record.owner, pair->down_id) ||
            pair->consensus.record.mode == KMR_MODE_DOWN) {
            pair->down_id[0] = '\0';
            kmr_step_effect(step, KMR_EFFECT_PERSIST);
        } else if (pair->claim != KMR_CLAIM_DOWN &&
                   kmr_claim_blocker(pair, KMR_CLAIM_DOWN) ==
                       KMR_BLOCKER_NONE) {
            kmr_claim_propose(step, KMR_CLAIM_DOWN);
        }
    }
    /* A failed boot or promote bars this node only for a while. */
    if (pair->failure_ms != 0 && step->event->now_ms >= pair->failure_ms) {
        pair->failure_ms = 0;
        pair->failure[0] = '\0';
    }
    /* A planned stop follows the handover, however long that has to wait. */
    if (pair->drain_ms != 0 && pair->demoted) {
        pair->drain_ms = step->event->now_ms + KMR_DRAIN_MS;
    } else if (step->event->now_ms >= pair->drain_ms) {
        pair->drain_ms = 0;
    }
    if (step->event->now_ms >= pair->keep_voters_ms) {
        pair->keep_voters_ms = 0;
    }
    /* Report dead instances, and ask the voters for any missed decision. */
    kmr_liveness_announce_deaths(step);
    kmr_claim_probe(step);
    /*
     * Normally the owner changes the voters. The exceptions are a kemarid that
     * gives up its vote before it exits, and a stopped VM.
     */
    if ((pair->leaving || maintains_voters(pair)) &&
        pair->claim == KMR_CLAIM_NONE && kmr_claim_voters_wanted(pair) &&
        kmr_claim_blocker(pair, KMR_CLAIM_VOTERS) == KMR_BLOCKER_NONE) {
        kmr_claim_propose(step, KMR_CLAIM_VOTERS);
    }
}

/*
 * Claims a boot if Pacemaker asks for one, and starts QEMU once that is
 * decided.
 */
static void reconcile_idle(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    enum kmr_blocker blocker;

    /* Our claim has won: the record names the QEMU that is to be started. */
    if (kmr_inst_is(&pair->consensus.record.owner, pair->instance) &&
        !pair->consensus.record.owner.dead) {
        kmr_step_transition(step, KMR_PHASE_BOOTING,
                            pair->nonpromotable ? "started by Pacemaker"
                                                : "promoted by Pacemaker");
        if (pair->nonpromotable) {
            kmr_step_tag_transition(step, KMR_REASON_NONPROMOTABLE_START);
        }
        kmr_step_set_timeout(step, pair->timeouts.qemu_start_ms);
        kmr_step_command(step, KMR_COMMAND_CREATE_PRIMARY, 0);
        return;
    }
    /*
     * No boot is requested. Still show in the status if the disks or an
     * unmanaged domain would prevent one, and clear that when it is fixed.
     */
    if (!pair->promote) {
        pair->deadline_ms = 0;
        blocker = kmr_pair_unmanaged_node(pair) ? KMR_BLOCKER_UNMANAGED
                                                : kmr_disks_boot_blocker(pair);
        if (blocker != KMR_BLOCKER_NONE) {
            kmr_claim_report_blocker(step, KMR_CLAIM_BOOT, blocker);
        } else if (pair->logged_blocker == KMR_BLOCKER_UNMANAGED ||
                   kmr_disks_is_blocker(pair, pair->logged_blocker)) {
            pair->logged_blocker = KMR_BLOCKER_NONE;
            kmr_step_set_reason(pair, KMR_REASON_OTHER, "started by Pacemaker");
        }
        return;
    }
    /* A vote is in progress, so wait for its result. */
    if (pair->claim != KMR_CLAIM_NONE) {
        if (kmr_step_expired(step)) {
            kmr_step_set_timeout(step,
                                 KMR_ELSEWHERE_MS); /* Check again later. */
        }
        return;
    }
    blocker = kmr_claim_blocker(pair, KMR_CLAIM_BOOT);
    if (blocker != KMR_BLOCKER_NONE) {
        kmr_claim_report_blocker(step, KMR_CLAIM_BOOT, blocker);
        if (pair->nonpromotable) {
            kmr_nonpromotable_check_start(step, blocker);
        }
        return;
    }
    /*
     * force-boot gives this step's UUID to a dead owner. The new QEMU needs
     * another, so it waits for the next event, such as that record's broadcast.
     */
    if (!kmr_inst_is(&pair->consensus.record.owner, step->event->fresh)) {
        kmr_claim_propose(step, KMR_CLAIM_BOOT);
    }
}

/*
 * Queries a QEMU that was found running, or kills it if it was superseded. That
 * must not depend on a reply: QEMU may hang while the new owner waits for its
 * death.
 */
static void reconcile_adopting(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_record *record = &pair->consensus.record;
    bool may_serve = kmr_postcopy_may_be_serving(pair);

    if (pair->shutting_down &&
        step->event->now_ms >= pair->shutdown_deadline_ms) {
        kmr_owner_stop_vm(step, pair->end,
                          "QEMU did not respond before the shutdown timeout");
        return;
    }
    /* The other nodes may have a newer record, or the only one if our state
     * file is lost. Wait for their status. */
    if (!pair->synced || (pair->consensus.lost && record->generation == 0)) {
        return;
    }
    /*
     * A former owner is killed at once. A QEMU that the record does not name
     * may be a new standby, so it gets KMR_ADOPT_MS to answer. Even then it is
     * killed only with quorum, and if the VM has a live owner. Otherwise the
     * query is repeated, as it always is for a possible post-copy source (R10).
     */
    if (!may_serve && kmr_record_was_owner(record, pair->instance)) {
        kmr_step_end(step, KMR_END_SUPERSEDED,
                     "another QEMU is now the primary");
        kmr_step_tag_transition(step, KMR_REASON_SUPERSEDED);
    } else if (!may_serve && pair->quorate && record->generation != 0 &&
               !record->owner.dead &&
               !kmr_inst_is(&record->owner, pair->instance) &&
               !kmr_inst_is(&record->standby, pair->instance) &&
               step->event->now_ms >= pair->since_ms + KMR_ADOPT_MS) {
        kmr_step_end(
            step, KMR_END_SUPERSEDED,
            "QEMU is neither the VM's primary nor its standby, and does "
            "not respond");
    } else if (pair->command == KMR_COMMAND_NONE &&
               (pair->deadline_ms == 0 || kmr_step_expired(step))) {
        kmr_postcopy_query(step);
        pair->deadline_ms = 0;
    }
}

void kmr_pair_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    reconcile_common(step);
    /* `demoted` asks for a handover, and lapses once the guest has left. */
    if (!kmr_pair_owns(pair) && pair->phase != KMR_PHASE_ADOPTING &&
        pair->phase != KMR_PHASE_HANDED_OVER) {
        pair->demoted = false;
    }
    /* A request that was withdrawn must not end the guest later. */
    if (!pair->demoted && !pair->shutting_down &&
        pair->phase != KMR_PHASE_KILLING) {
        pair->end = KMR_END_NONE;
    }
    if (pair->phase == KMR_PHASE_STOPPED) {
        return;
    }
    if (pair->phase == KMR_PHASE_IDLE) {
        reconcile_idle(step);
    } else if (pair->phase == KMR_PHASE_KILLING) {
        if (kmr_step_expired(step)) {
            kmr_step_effect(step, KMR_EFFECT_KILL);
            kmr_step_set_timeout(step, KMR_KILL_MS);
        }
    } else if (pair->phase == KMR_PHASE_ADOPTING) {
        reconcile_adopting(step);
    } else if (pair->phase == KMR_PHASE_SPARE) {
        kmr_spare_reconcile(step);
    } else if (kmr_phase_is_owner(pair->phase)) {
        kmr_owner_reconcile(step);
    } else {
        kmr_standby_reconcile(step);
    }
    /* A promote is complete when the guest actually runs on this node. */
    if (pair->promote && kmr_pair_owns(pair) &&
        pair->phase != KMR_PHASE_BOOTING && pair->phase != KMR_PHASE_CLAIMED &&
        pair->phase != KMR_PHASE_TAKING_OVER) {
        pair->promote = false;
    }
}
