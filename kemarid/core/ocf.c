/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Derives the resource agent's exit codes and promotion score from a VM's state
 * machine on this node (pair.h).
 *
 * `want` is the role that Pacemaker has requested, and `phase` is what the
 * local QEMU is really doing. The ownership record (ownership_record.h) names
 * the owner, the QEMU that may run the guest. They can disagree, because a
 * standby takes over without waiting for Pacemaker. The record's mode is PAIRED
 * if the owner has a standby, and DEGRADED if it runs alone.
 */
#include "core/ocf.h"

#include "core/guest_off.h"
#include "core/postcopy.h"
#include "core/text.h"

static void set_reason(char *ret_reason, const char *a, const char *b)
{
    kmr_text_set(ret_reason, KMR_REASON_MAX, a);
    kmr_text_add(ret_reason, KMR_REASON_MAX, b);
}

/* Returns true if this node is the owner and has started the guest. */
static bool guest_is_running(const struct kmr_pair *pair)
{
    return kmr_pair_owns(pair) && pair->phase != KMR_PHASE_BOOTING &&
           pair->phase != KMR_PHASE_CLAIMED &&
           pair->phase != KMR_PHASE_TAKING_OVER;
}

/* Returns true unless the last demote or stop has left the local QEMU alone. */
static bool is_leaving(const struct kmr_pair *pair)
{
    return pair->demoted || pair->shutting_down ||
           pair->phase == KMR_PHASE_KILLING;
}

int kmr_ocf_start(const struct kmr_pair *pair, char *ret_reason)
{
    if (pair->nonpromotable && pair->want != KMR_WANT_STOPPED) {
        return kmr_ocf_promote(pair, ret_reason);
    }
    if (pair->want == KMR_WANT_STOPPED) {
        set_reason(ret_reason, "not started: ", pair->reason);
        return KMR_OCF_PENDING;
    }
    /*
     * Pacemaker chooses the node to promote as soon as all starts are done, and
     * our score depends on the inspection of the local disk images.
     */
    if (pair->disks.replicated && !kmr_phase_has_qemu(pair->phase) &&
        pair->disks.replica.images == KMR_IMAGES_UNINSPECTED) {
        set_reason(ret_reason,
                   "not started: ", kmr_blocker_text(KMR_BLOCKER_UNINSPECTED));
        return KMR_OCF_PENDING;
    }
    return KMR_OCF_SUCCESS;
}

int kmr_ocf_stop(const struct kmr_pair *pair, char *ret_reason)
{
    if (kmr_phase_has_qemu(pair->phase) && is_leaving(pair)) {
        set_reason(ret_reason, "QEMU has not exited yet: ", pair->reason);
        return KMR_OCF_PENDING;
    }
    return KMR_OCF_SUCCESS;
}

int kmr_ocf_promote(const struct kmr_pair *pair, char *ret_reason)
{
    if (guest_is_running(pair)) {
        return KMR_OCF_SUCCESS;
    }
    if (pair->failure[0] != '\0') {
        set_reason(ret_reason, "", pair->failure);
        return KMR_OCF_ERR_GENERIC;
    }
    if (pair->want != KMR_WANT_PROMOTED) {
        set_reason(ret_reason, "superseded by another action", "");
        return KMR_OCF_ERR_GENERIC;
    }
    set_reason(ret_reason,
               pair->nonpromotable ? "not started yet: " : "not promoted yet: ",
               pair->reason);
    return KMR_OCF_PENDING;
}

/*
 * A standby that has lost its primary has the only copy of the guest's memory.
 * Its takeover may be waiting for fencing or for the storage, and Pacemaker
 * would kill it after a failed promote. So the promote succeeds, and the
 * monitor agrees. The exception is a QEMU that never acknowledged the takeover
 * command: it hangs, and is better killed.
 */
int kmr_ocf_promote_timed_out(const struct kmr_pair *pair)
{
    bool waits = pair->phase == KMR_PHASE_PRIMARY_LOST ||
                 pair->phase == KMR_PHASE_CLAIMED ||
                 (pair->phase == KMR_PHASE_TAKING_OVER &&
                  pair->engine == KMR_ENGINE_TAKING_OVER);

    return waits && !pair->nonpromotable ? KMR_OCF_SUCCESS
                                         : KMR_OCF_ERR_GENERIC;
}

int kmr_ocf_migrate_to(const struct kmr_pair *pair, const char *instance,
                       const char *target, char *ret_reason)
{
    const struct kmr_record *record = &pair->consensus.record;

    /*
     * After a restart of kemarid, the stored record may be out of date. And a
     * success would let Pacemaker stop a post-copy source.
     */
    if (pair->phase == KMR_PHASE_ADOPTING || kmr_postcopy_is_serving(pair)) {
        set_reason(ret_reason, "not migrated yet: ", pair->reason);
        return KMR_OCF_PENDING;
    }
    /* Our QEMU has lost the guest. That is a success if the target has it. */
    if (!kmr_inst_is(&record->owner, instance)) {
        if (record->mode == KMR_MODE_DEGRADED &&
            kmr_text_equal(record->owner.node, target)) {
            return KMR_OCF_SUCCESS;
        }
        set_reason(ret_reason, "not migrated: the VM was stopped, or runs on ",
                   record->owner.node);
        return KMR_OCF_ERR_GENERIC;
    }
    /* The guest is still here, and the migration was refused or given up. */
    if (pair->moving_to[0] == '\0') {
        set_reason(ret_reason, "not migrated: ", pair->migration_error);
        return KMR_OCF_ERR_GENERIC;
    }
    set_reason(ret_reason, "not migrated yet: ", pair->reason);
    return KMR_OCF_PENDING;
}

static int fail_starved(char *ret_reason)
{
    set_reason(ret_reason, "the source of the post-copy migration died, ",
               "and QEMU does not answer");
    return KMR_OCF_ERR_GENERIC;
}

int kmr_ocf_migrate_from(const struct kmr_pair *pair, char *ret_reason)
{
    if (guest_is_running(pair) && !kmr_postcopy_lacks_pages(pair)) {
        return KMR_OCF_SUCCESS;
    }
    if (pair->postcopy.starved) {
        return fail_starved(ret_reason);
    }
    set_reason(ret_reason, "the guest does not run here: ", pair->reason);
    /* A synchronized standby will learn of the new record in a moment. */
    return kmr_phase_has_qemu(pair->phase) && pair->phase != KMR_PHASE_KILLING
               ? KMR_OCF_PENDING
               : KMR_OCF_ERR_GENERIC;
}

int kmr_ocf_demote(const struct kmr_pair *pair, char *ret_reason)
{
    if (kmr_pair_hosts_guest(pair) && !is_leaving(pair)) {
        return KMR_OCF_SUCCESS;
    }
    /*
     * The demote is pending while the local QEMU has the guest, is the recorded
     * owner and has not exited after a kill, or has an unknown role because
     * kemarid was restarted (ADOPTING).
     */
    if (!kmr_phase_is_owner(pair->phase) &&
        (pair->phase != KMR_PHASE_KILLING ||
         !kmr_inst_is(&pair->consensus.record.owner, pair->instance)) &&
        pair->phase != KMR_PHASE_ADOPTING) {
        return KMR_OCF_SUCCESS;
    }
    set_reason(ret_reason, "not demoted yet: ", pair->reason);
    return KMR_OCF_PENDING;
}

/*
 * Returns the monitor result of the promoted instance. The daemon may map the
 * degraded code to the plain one.
 */
static int monitor_promoted(const struct kmr_pair *pair, char *ret_reason)
{
    if (pair->phase == KMR_PHASE_PROTECTED ||
        pair->phase == KMR_PHASE_HANDING_OVER) {
        set_reason(ret_reason, "protected: ", pair->reason);
        return KMR_OCF_RUNNING_PROMOTED;
    }
    set_reason(ret_reason, "not protected: ", pair->reason);
    return KMR_OCF_DEGRADED_PROMOTED;
}

/*
 * Returns the monitor result of an unpromoted instance. It is never
 * OCF_DEGRADED, because the owner already reports that. Besides, if the last
 * result of a recurring monitor is 190 and the DC dies together with the
 * primary, the next DC of Pacemaker 2.1.5 waits 80 s for that monitor before it
 * promotes.
 */
static int monitor_unpromoted(const struct kmr_pair *pair, char *ret_reason)
{
    set_reason(ret_reason,
               pair->phase == KMR_PHASE_SYNCHRONIZED ? "" : "not in sync: ",
               pair->reason);
    return KMR_OCF_SUCCESS;
}

/*
 * Returns the monitor result of a non-promotable VM. The target of an
 * unfinished migration counts as not running.
 */
static int monitor_nonpromotable(const struct kmr_pair *pair, char *ret_reason)
{
    bool owner = kmr_phase_is_owner(pair->phase) &&
                 kmr_inst_is(&pair->consensus.record.owner, pair->instance) &&
                 !pair->consensus.record.owner.dead;

    /* After an aborted transition, Pacemaker may skip migrate_from. */
    if (pair->postcopy.starved) {
        return fail_starved(ret_reason);
    }
    set_reason(ret_reason, "", pair->reason);
    /* After kemarid's restart, trust the stored role until QEMU answers. */
    return owner || (pair->phase == KMR_PHASE_ADOPTING &&
                     pair->want == KMR_WANT_PROMOTED)
               ? KMR_OCF_SUCCESS
               : KMR_OCF_NOT_RUNNING;
}

/*
 * After a takeover we report the old roles until Pacemaker learns the new ones
 * from the promotion scores. Pacemaker takes an unexpected role for a failure,
 * and restarts the guest. Learning may take an hour if the resource is
 * unmanaged, or a fencing fails.
 */
int kmr_ocf_monitor(const struct kmr_pair *pair, bool probe, char *ret_reason)
{
    bool owns = kmr_pair_owns(pair);
    const struct kmr_record *record = &pair->consensus.record;
    /* The VM is up: its owner is alive, or a live standby can take over. */
    bool runs_elsewhere =
        (record->mode == KMR_MODE_DEGRADED ||
         record->mode == KMR_MODE_PAIRED) &&
        (!record->owner.dead ||
         (record->mode == KMR_MODE_PAIRED && !record->standby.dead));

    if (pair->phase == KMR_PHASE_STOPPED) {
        set_reason(ret_reason, "not started", "");
        return KMR_OCF_NOT_RUNNING;
    }
    if (kmr_guest_off_keeps_role(pair)) {
        set_reason(ret_reason, "off on purpose: ", pair->reason);
        return pair->nonpromotable ? KMR_OCF_SUCCESS : KMR_OCF_RUNNING_PROMOTED;
    }
    if (pair->nonpromotable) {
        return monitor_nonpromotable(pair, ret_reason);
    }
    if (pair->phase == KMR_PHASE_ADOPTING) {
        /* QEMU is running, but has not told the restarted kemarid its role. */
        if (pair->want == KMR_WANT_PROMOTED) {
            return monitor_promoted(pair, ret_reason);
        }
        return monitor_unpromoted(pair, ret_reason);
    }
    /* Pacemaker has assigned no role, so a probe gets the actual one. */
    if (probe && pair->want == KMR_WANT_STOPPED) {
        if (owns) {
            return monitor_promoted(pair, ret_reason);
        }
        return monitor_unpromoted(pair, ret_reason);
    }
    if (owns) {
        if (pair->want == KMR_WANT_PROMOTED) {
            return monitor_promoted(pair, ret_reason);
        }
        /* This node has taken over, and Pacemaker will promote it soon. */
        set_reason(ret_reason, "runs the VM, not yet promoted: ", pair->reason);
        return KMR_OCF_SUCCESS;
    }
    if (pair->want == KMR_WANT_PROMOTED) {
        /*
         * This node is promoted, but does not have the guest. Pacemaker is
         * shown a wrong role, and so recovers the VM, only if it runs nowhere.
         */
        if (runs_elsewhere) {
            set_reason(ret_reason,
                       "runs elsewhere, not yet demoted: ", pair->reason);
            return KMR_OCF_DEGRADED_PROMOTED;
        }
        if (kmr_phase_has_qemu(pair->phase)) {
            return monitor_unpromoted(pair, ret_reason);
        }
        set_reason(ret_reason, "the VM does not run here: ", pair->reason);
        return KMR_OCF_NOT_RUNNING;
    }
    return monitor_unpromoted(pair, ret_reason);
}

int32_t kmr_ocf_promotion_score(const struct kmr_pair *pair)
{
    bool adopting = pair->phase == KMR_PHASE_ADOPTING;

    if (pair->nonpromotable) {
        return KMR_SCORE_NONE;
    }
    /*
     * Without a score, a location for the promoted role would make Pacemaker
     * promote this node right after its start, and again after each failure.
     * A VM that has stopped everywhere leaves no attribute behind.
     */
    if (pair->want == KMR_WANT_STOPPED) {
        return kmr_pair_has_active_peer(pair) ? KMR_SCORE_NEVER
                                              : KMR_SCORE_NONE;
    }
    /* Until an adopted QEMU answers, the record tells its role. Even a short
     * drop of the score would move the guest. */
    if (kmr_pair_owns(pair) || kmr_guest_off_keeps_role(pair) ||
        (adopting && kmr_pair_hosts_guest(pair))) {
        return KMR_SCORE_OWNER;
    }
    /* Our QEMU is the recorded standby, and so could take over. */
    if ((adopting || pair->phase == KMR_PHASE_SYNCHRONIZED ||
         pair->phase == KMR_PHASE_PRIMARY_LOST) &&
        pair->consensus.record.mode == KMR_MODE_PAIRED &&
        kmr_inst_is(&pair->consensus.record.standby, pair->instance)) {
        return KMR_SCORE_SYNCHRONIZED;
    }
    if (pair->failure[0] != '\0') {
        /* A boot or promote has just failed. Keep Pacemaker from looping. */
        return KMR_SCORE_NEVER;
    }
    /*
     * All nodes have reported (`synced`), the VM runs nowhere, not even outside
     * Kemari, and it may boot here. Prefer its last node.
     */
    if (pair->phase == KMR_PHASE_IDLE && pair->synced &&
        !kmr_pair_unmanaged_node(pair) &&
        kmr_pair_may_boot(pair) == KMR_BLOCKER_NONE) {
        return kmr_text_equal(pair->consensus.record.owner.node, pair->node)
                   ? KMR_SCORE_LAST_OWNER
                   : KMR_SCORE_MEMBER;
    }
    return KMR_SCORE_NEVER;
}
