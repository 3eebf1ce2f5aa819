/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Chooses the node for a VM's standby, and for its spare. */
#include "core/placement.h"

#include "core/kept_memory.h"
#include "core/owner.h"
#include "core/step.h"
#include "core/text.h"

/* A hard disk and a link of 1 Gbit/s both reach about this rate. */
#define RESYNC_MIB_S 100u

/* How much of the VM's disks a node needs, from the least to the most. */
enum resync {
    RESYNC_CHANGES,  /* QEMU's write-intent bitmap applies. */
    RESYNC_COMPARED, /* All is read, and the differences are sent. */
    RESYNC_ALL,
    RESYNC_REFUSED
};

/* Nodes are compared by these in turn, and the lower value wins. */
enum criterion {
    BY_REQUEST,
    BY_FAILURE,
    BY_FAULT,
    BY_HEALTH,
    BY_REFUSAL,
    BY_HASHING,
    BY_FAILED_SPARE,
    BY_ROOM,
    BY_RESYNC,
    BY_AGE,
    BY_KEPT_MEMORY,
    BY_QUEUE,
    BY_PAIRS,
    BY_MEMORY,
    CRITERIA
};

struct rating {
    uint64_t by[CRITERIA];
};

bool kmr_placement_is_available(const struct kmr_peer *peer, uint64_t now_ms)
{
    /*
     * The slot is in use, the node's kemarid is online (`present`), and
     * Pacemaker has started the resource there, but it has no QEMU (`idle`).
     * No stop is planned, its heartbeats to us have not timed out, and the
     * backoff after its last failed standby is over. Its read-only images are
     * not known to differ.
     */
    return peer->node[0] != '\0' && peer->present && peer->started &&
           peer->idle && !peer->draining &&
           peer->read_only != KMR_READ_ONLY_DIFFERENT &&
           peer->reachability != KMR_REACH_LOST &&
           peer->reachability != KMR_REACH_INDIRECT &&
           now_ms >= peer->avoid_until_ms;
}

bool kmr_placement_is_due(const struct kmr_pair *pair)
{
    /*
     * Wait for the backoff, for quorum, for the status of all nodes (`synced`),
     * and for the end of a pending vote or command.
     */
    return pair->phase == KMR_PHASE_DEGRADED && !pair->nonpromotable &&
           pair->suspended_until_ms == 0 && pair->retry_ms == 0 &&
           pair->quorate && pair->synced && pair->claim == KMR_CLAIM_NONE &&
           pair->command == KMR_COMMAND_NONE;
}

bool kmr_placement_is_urgent(const struct kmr_pair *pair)
{
    return pair->demoted || pair->color == KMR_COLOR_RED ||
           pair->fault.run == KMR_RUN_IO_ERROR ||
           pair->disks.damage != KMR_DAMAGE_NONE;
}

/* After a restore, the former standby still has most of the data. */
static bool is_replaced(const struct kmr_pair *pair,
                        const struct kmr_peer *peer)
{
    const struct kmr_metadata *source = &pair->disks.replica.meta;

    return kmr_replica_belongs_to(&peer->replica, source->vm) &&
           kmr_replica_compare(source, &peer->replica) ==
               KMR_RELATION_DISCARDED;
}

static enum resync resync_to(const struct kmr_pair *pair,
                             const struct kmr_peer *peer)
{
    const struct kmr_disks *disks = &pair->disks;
    enum kmr_relation relation;

    if (!pair->consensus.record.replicated) {
        return RESYNC_CHANGES;
    }
    if (peer->replica.images == KMR_IMAGES_UNINSPECTED) {
        return RESYNC_ALL;
    }
    relation = kmr_replica_compare(&disks->replica.meta, &peer->replica);
    if (is_replaced(pair, peer)) {
        return kmr_replica_rollback_copy(&disks->replica.meta,
                                         &peer->replica) != 0
                   ? RESYNC_CHANGES
                   : RESYNC_COMPARED;
    }
    if (relation != KMR_RELATION_EARLIER) {
        return kmr_relation_allows_copy(relation) ? RESYNC_ALL : RESYNC_REFUSED;
    }
    /* Until its first standby, QEMU's bitmaps apply to the replica's last. */
    if (disks->last_node[0] != '\0'
            ? kmr_text_equal(peer->node, disks->last_node)
            : peer->replica.meta.copy == disks->replica.meta.peer_copy) {
        return RESYNC_CHANGES;
    }
    return RESYNC_COMPARED;
}

bool kmr_placement_accepts_resync(const struct kmr_pair *pair,
                                  const struct kmr_peer *peer)
{
    return resync_to(pair, peer) != RESYNC_REFUSED;
}

uint64_t kmr_placement_full_copy_ms(const struct kmr_pair *pair)
{
    return ((uint64_t)pair->demand.memory_mib + pair->demand.disk_mib) * 1000 /
           RESYNC_MIB_S;
}

static const struct kmr_load *load_of(const struct kmr_step *step,
                                      const struct kmr_peer *peer)
{
    return &step->event->place.peers[peer - step->pair->peers];
}

uint64_t kmr_placement_lacks_mib(const struct kmr_step *step,
                                 const struct kmr_peer *peer)
{
    return kmr_load_lacks_mib(load_of(step, peer),
                              step->pair->demand.memory_mib);
}

static uint32_t limited(uint32_t rate_mib_s, const struct kmr_load *load)
{
    return load->rate_mib_s != 0 && load->rate_mib_s < rate_mib_s
               ? load->rate_mib_s
               : rate_mib_s;
}

static uint64_t copy_ms(const struct kmr_step *step,
                        const struct kmr_peer *peer, uint64_t mib)
{
    uint32_t rate_mib_s = limited(RESYNC_MIB_S, &step->event->place.local);

    return mib * 1000 / limited(rate_mib_s, load_of(step, peer));
}

uint64_t kmr_placement_resync_ms(const struct kmr_step *step,
                                 const struct kmr_peer *peer)
{
    return copy_ms(step, peer, step->pair->demand.disk_mib);
}

/* Returns the node whose synchronizations delay one to `peer`, or NULL. */
static const char *busy_node(const struct kmr_step *step,
                             const struct kmr_peer *peer)
{
    const struct kmr_load *from = &step->event->place.local;
    const struct kmr_load *to = load_of(step, peer);
    bool overtakes = kmr_placement_is_urgent(step->pair) ||
                     resync_to(step->pair, peer) == RESYNC_CHANGES ||
                     kmr_placement_resync_ms(step, peer) < KMR_SLOW_SYNC_MS;

    if (kmr_load_is_busy(from, &from->sending, overtakes)) {
        return step->pair->node;
    }
    return kmr_load_is_busy(to, &to->receiving, overtakes) ? peer->node : NULL;
}

static struct rating rating_of(const struct kmr_step *step,
                               const struct kmr_peer *peer)
{
    const struct kmr_load *load = load_of(step, peer);
    enum resync resync = resync_to(step->pair, peer);
    struct rating rating = { 0 };

    rating.by[BY_REQUEST] = !kmr_text_equal(peer->node, step->pair->standby_to);
    /*
     * The nodes take turns while standbys fail. The backoff does not ensure
     * that: an old emulator refuses only after the copy, which may outlast it.
     */
    rating.by[BY_FAILURE] = peer->failed_ms;
    rating.by[BY_FAULT] = peer->side.fault == KMR_SIDE_NO_VOTE;
    rating.by[BY_HEALTH] = kmr_color_rank(peer->color);
    rating.by[BY_REFUSAL] = resync == RESYNC_REFUSED;
    rating.by[BY_HASHING] = peer->read_only == KMR_READ_ONLY_SLOW;
    rating.by[BY_FAILED_SPARE] =
        step->pair->spare.failures != 0 &&
        kmr_text_equal(peer->node, step->pair->spare.failed_node);
    rating.by[BY_ROOM] = kmr_load_shares_room(load, &step->event->place.local);
    rating.by[BY_RESYNC] = resync;
    if (is_replaced(step->pair, peer)) {
        rating.by[BY_AGE] = UINT64_MAX - peer->replica.written_s;
    }
    rating.by[BY_KEPT_MEMORY] =
        !kmr_kept_memory_is_on(step->pair, peer, step->event->now_ms);
    rating.by[BY_QUEUE] = busy_node(step, peer) != NULL;
    rating.by[BY_PAIRS] = load->pairs;
    if (load->memory_mib != 0) {
        rating.by[BY_MEMORY] = load->used_mib * 1000 / load->memory_mib;
    }
    return rating;
}

static bool is_better(struct rating a, struct rating b)
{
    for (unsigned i = 0; i < CRITERIA; i++) {
        if (a.by[i] != b.by[i]) {
            return a.by[i] < b.by[i];
        }
    }
    return false;
}

const struct kmr_peer *kmr_placement_best(const struct kmr_step *step)
{
    const struct kmr_peer *best = NULL;

    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &step->pair->peers[i];

        if ((kmr_placement_is_available(peer, step->event->now_ms) ||
             peer == kmr_owner_spare_peer(step->pair)) &&
            kmr_placement_lacks_mib(step, peer) == 0 &&
            (!best ||
             is_better(rating_of(step, peer), rating_of(step, best)))) {
            best = peer;
        }
    }
    return best;
}

/* Returns true if a full copy to `peer` outlasts the wait for kept memory. */
static bool copy_is_slow(const struct kmr_step *step,
                         const struct kmr_peer *peer)
{
    return copy_ms(step, peer,
                   (uint64_t)step->pair->demand.memory_mib +
                       step->pair->demand.disk_mib) > KMR_KEPT_MEMORY_WAIT_MS;
}

bool kmr_placement_wait_for_kept_memory(struct kmr_step *step,
                                        const struct kmr_peer *best)
{
    struct kmr_pair *pair = step->pair;
    uint64_t now_ms = step->event->now_ms;
    const struct kmr_peer *last = kmr_pair_peer(pair, pair->last_peer.node);
    struct rating rating;

    if (!best || !last || !kmr_kept_memory_is_on(pair, last, now_ms) ||
        now_ms >= pair->unpaired_ms + KMR_KEPT_MEMORY_WAIT_MS ||
        !last->present || last->draining) {
        return false;
    }
    /* Only a large guest waits although it must move, or `last` is stopped. */
    if ((kmr_placement_is_urgent(pair) || !last->started) &&
        !copy_is_slow(step, best)) {
        return false;
    }
    /*
     * Wait for the exit of its old QEMU. A yellow node may have lost its
     * carrier only briefly, so a large guest also waits for it to turn green.
     */
    rating = rating_of(step, last);
    if (last->color == KMR_COLOR_YELLOW && best != last &&
        copy_is_slow(step, best)) {
        rating.by[BY_HEALTH] = kmr_color_rank(KMR_COLOR_GREEN);
    } else if (last->idle) {
        return false;
    }
    if (!is_better(rating, rating_of(step, best))) {
        return false;
    }
    pair->retry_ms = now_ms + KMR_KEPT_MEMORY_POLL_MS;
    return true;
}

void kmr_placement_invite_or_queue(struct kmr_step *step,
                                   const struct kmr_peer *peer)
{
    struct kmr_pair *pair = step->pair;
    const char *busy = busy_node(step, peer);

    if (peer->read_only != KMR_READ_ONLY_EQUAL) {
        kmr_step_set_reason(pair, KMR_REASON_QUEUED,
                            "its read-only images are compared with those on ");
        kmr_text_add(pair->reason, sizeof(pair->reason), peer->node);
    } else if (busy) {
        kmr_step_set_reason(pair, KMR_REASON_QUEUED, "queued: ");
        kmr_text_add(pair->reason, sizeof(pair->reason), busy);
        kmr_text_add(pair->reason, sizeof(pair->reason),
                     " synchronizes other VMs first");
    } else {
        kmr_owner_invite(step, peer);
    }
}

const struct kmr_peer *kmr_placement_best_for_spare(
    const struct kmr_step *step,
    const char *(*lacks)(const struct kmr_pair *, const struct kmr_peer *))
{
    const struct kmr_pair *pair = step->pair;
    const struct kmr_load *from = &step->event->place.local;
    const struct kmr_peer *best = NULL;

    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];

        if (kmr_placement_is_available(peer, step->event->now_ms) &&
            !kmr_text_equal(peer->node, pair->peer_node) &&
            !lacks(pair, peer) &&
            kmr_load_spare_lacks_mib(load_of(step, peer),
                                     pair->demand.memory_mib) == 0 &&
            (!best ||
             is_better(rating_of(step, peer), rating_of(step, best)))) {
            best = peer;
        }
    }
    if (!best || best->read_only != KMR_READ_ONLY_EQUAL ||
        kmr_load_delays_spare(from, &from->sending) ||
        kmr_load_delays_spare(load_of(step, best),
                              &load_of(step, best)->receiving)) {
        return NULL;
    }
    return best;
}
