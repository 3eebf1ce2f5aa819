/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The decisions that are specific to replicated disks: why a VM cannot boot
 * here, which node gets the next standby, and when a standby takes over without
 * fencing.
 *
 * The owner, which runs the guest, prefers the node of its previous standby
 * (the "last peer"), where only the changed blocks need a resync. A takeover
 * needs no fencing because the old owner writes only to its own replica.
 *
 * Safety rule R9 is defined in docs/design/ownership.md.
 */
#include "core/disks.h"

#include <string.h>

#include "core/placement.h"
#include "core/step.h"
#include "core/text.h"
#include "core/wait_reason.h"

#define X(name, text, qmp) text,
KMR_TEXT_OF(kmr_disk_state_text, kmr_disk_state, KMR_DISK_STATES(X))
#undef X

/* ---- Boot blockers ---- */

bool kmr_disks_is_blocker(const struct kmr_pair *pair, enum kmr_blocker blocker)
{
    if (blocker == KMR_BLOCKER_OWNER_ALIVE ||
        blocker == KMR_BLOCKER_STANDBY_ALIVE) {
        return pair->consensus.record.replicated;
    }
    return kmr_blocker_is_data_error(blocker) || blocker == KMR_BLOCKER_HASHING;
}

enum kmr_blocker kmr_disks_boot_blocker(const struct kmr_pair *pair)
{
    enum kmr_blocker blocker = kmr_pair_may_boot(pair);

    /* Report nothing until the other nodes have sent their status. */
    if (!kmr_disks_is_blocker(pair, blocker) || !pair->synced) {
        return KMR_BLOCKER_NONE;
    }
    /* A VM that has a QEMU on another node is not waiting to boot. */
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        if (pair->peers[i].present && pair->peers[i].has_qemu) {
            return KMR_BLOCKER_NONE;
        }
    }
    return blocker;
}

/* ---- Placement of the standby ---- */

void kmr_disks_reconcile(struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;
    struct kmr_disks *disks = &pair->disks;
    bool owner = kmr_inst_is(&record->owner, pair->instance);

    if (kmr_record_is_current(record, pair->node)) {
        disks->inconsistent = false;
    }
    /*
     * The bitmap of changed blocks is in QEMU, so the last peer is forgotten
     * when QEMU exits. In a pair, each node is the other's last peer.
     */
    if (!record->replicated || !kmr_phase_has_qemu(pair->phase)) {
        disks->last_node[0] = '\0';
    } else if (record->mode == KMR_MODE_PAIRED) {
        kmr_text_set(disks->last_node, sizeof(disks->last_node),
                     owner ? record->standby.node : record->owner.node);
        disks->rebuild_ms = 0;
    }
}

void kmr_disks_stream_broke(struct kmr_step *step, enum kmr_engine_cause cause)
{
    struct kmr_peer *peer = kmr_step_peer(step, step->pair->peer_node);

    if (peer && cause == KMR_ENGINE_CAUSE_STANDBY_DISK) {
        peer->avoid_until_ms = step->event->now_ms + KMR_FAILED_DISK_AVOID_MS;
        /* This makes the owner use a third node without waiting. */
        step->pair->failures = KMR_LAST_PEER_TRIES;
    }
}

/*
 * Returns true if a full resync to `other` probably ends before `last`, which
 * may be NULL, is back. A node that is still in corosync and keeps the resource
 * has only paused or lost a process, and returns within seconds.
 */
static bool rebuild_is_quicker(const struct kmr_step *step,
                               const struct kmr_peer *last,
                               const struct kmr_peer *other)
{
    bool away = !last || !last->up || last->draining ||
                (last->present && !last->started);
    uint64_t resync_ms = kmr_placement_resync_ms(step, other);

    return away && kmr_placement_accepts_resync(step->pair, other) &&
           resync_ms != 0 && resync_ms < step->pair->timeouts.node_return_ms;
}

/*
 * Returns true while `last` is probably about to become available: its old QEMU
 * is exiting, or Pacemaker restarts its instance. That takes seconds, so it is
 * awaited in any case, but no longer than a full copy would take.
 */
static bool is_about_to_return(const struct kmr_step *step,
                               const struct kmr_peer *last)
{
    const struct kmr_pair *pair = step->pair;
    uint64_t waited_ms = step->event->now_ms + pair->timeouts.rebuild_delay_ms -
                         pair->disks.rebuild_ms;

    return last && last->present && !last->idle && !last->draining &&
           last->reachability != KMR_REACH_LOST &&
           last->reachability != KMR_REACH_INDIRECT &&
           waited_ms < KMR_LAST_PEER_GRACE_MS &&
           waited_ms < kmr_placement_full_copy_ms(pair);
}

bool kmr_disks_wait_for_last_peer(struct kmr_step *step,
                                  const struct kmr_peer **best)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_disks *disks = &pair->disks;
    uint64_t now_ms = step->event->now_ms;
    /* This is NULL if the node has been offline since kemarid started. */
    const struct kmr_peer *last = kmr_pair_peer(pair, disks->last_node);

    /* Images that another process wrote to must not be copied anywhere. */
    if (disks->damage == KMR_DAMAGE_WRITTEN) {
        return true; /* R9: an earlier replica may be the better one now. */
    }
    if (disks->last_node[0] == '\0' ||
        (*best && kmr_text_equal((*best)->node, pair->standby_to))) {
        return false;
    }
    /* Start the wait. At `rebuild_ms`, another node gets a full resync. */
    if (disks->rebuild_ms == 0) {
        disks->rebuild_ms = now_ms + pair->timeouts.rebuild_delay_ms;
    }
    /*
     * Keep the caller's choice if no node is available at all, if several
     * standbys in a row have failed, or if the last peer's hardware is failing
     * or it cannot vote, or its read-only images differ.
     */
    if (!*best || pair->failures >= KMR_LAST_PEER_TRIES ||
        (last && (kmr_color_is_unhealthy(last->color) ||
                  last->read_only == KMR_READ_ONLY_DIFFERENT ||
                  last->side.fault == KMR_SIDE_NO_VOTE))) {
        return false;
    }
    if (last && kmr_placement_is_available(last, now_ms)) {
        if (kmr_placement_lacks_mib(step, last) == 0) {
            *best = last;
        }
        return false;
    }
    if (now_ms >= disks->rebuild_ms) {
        return false;
    }
    /* A guest that has to leave this node can't wait for long. */
    if (!is_about_to_return(step, last) &&
        (kmr_placement_is_urgent(pair) || kmr_color_is_unhealthy(pair->color) ||
         rebuild_is_quicker(step, last, *best))) {
        return false;
    }
    kmr_wait_reason_last_standby(pair);
    /* Poll, because `rebuild_ms` has no timer of its own. */
    pair->retry_ms = now_ms + KMR_BACKOFF_MIN_MS / 4;
    return true;
}

/* ---- Takeover without fencing, with replicated or reserved disks ---- */

/* Returns UNKNOWN with shared disks, where heartbeats trigger no takeover. */
static enum kmr_reachability owner_reachability(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;
    const struct kmr_peer *owner = kmr_pair_peer(pair, record->owner.node);

    return kmr_record_needs_no_fencing(record) && owner ? owner->reachability
                                                        : KMR_REACH_UNKNOWN;
}

bool kmr_disks_owner_unreachable(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (!kmr_record_needs_no_fencing(&pair->consensus.record)) {
        return false;
    }
    if (owner_reachability(pair) != KMR_REACH_LOST) {
        pair->disks.stream_silent = false;
        pair->deadline_ms = 0;
        return false;
    }
    if (pair->disks.stream_silent || pair->phase == KMR_PHASE_PRIMARY_LOST) {
        return true;
    }
    /*
     * Only the heartbeats have stopped so far. Poll our QEMU, from whose reply
     * standby.c sets `stream_silent`.
     */
    if (pair->deadline_ms == 0 || kmr_step_expired(step)) {
        kmr_step_set_timeout(step, KMR_UNREACHABLE_POLL_MS);
        if (pair->command == KMR_COMMAND_NONE) {
            kmr_step_command(step, KMR_COMMAND_QUERY, 0);
        }
    }
    return false;
}

/* INDIRECT means that only a third node receives the owner's heartbeats. */
uint32_t kmr_disks_takeover_ms(const struct kmr_pair *pair)
{
    bool alive = owner_reachability(pair) == KMR_REACH_DIRECT ||
                 owner_reachability(pair) == KMR_REACH_INDIRECT;

    return pair->timeouts.takeover_delay_ms + (alive ? KMR_OWNER_FIRST_MS : 0);
}
