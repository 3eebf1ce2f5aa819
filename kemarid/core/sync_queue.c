/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Adds up a node's load, and orders its waiting guests. See sync_queue.h. */
#include "core/sync_queue.h"

#include <string.h>

#include "core/placement.h"
#include "core/text.h"

static void add_sync(struct kmr_syncs *syncs, const struct kmr_pair *pair,
                     uint64_t now_ms)
{
    syncs->all++;
    syncs->slow += now_ms >= pair->since_ms + KMR_SLOW_SYNC_MS;
}

static void add_qemu(struct kmr_load *load, const struct kmr_pair *pair)
{
    load->pairs++;
    load->used_mib += pair->demand.memory_mib;
}

static bool is_behind(enum kmr_spare_stage stage)
{
    return stage == KMR_SPARE_INVITED || stage == KMR_SPARE_COPYING;
}

struct kmr_load kmr_sync_queue_load(const struct kmr_sync_queue *queue)
{
    struct kmr_load load = queue->limits;

    for (unsigned i = 0; i < queue->count; i++) {
        const struct kmr_pair *pair = queue->pairs[i];

        if (pair->spare.is_local) {
            load.spare_mib += pair->demand.memory_mib;
            load.receiving.spares += !pair->spare.caught_up;
            continue;
        }
        /* A dying spare must not make the next one give way, too. */
        if (kmr_phase_has_qemu(pair->phase) && !pair->spare.is_dying) {
            add_qemu(&load, pair);
        }
        load.sending.spares += pair->phase == KMR_PHASE_PROTECTED &&
                               is_behind(pair->spare.choice.stage);
        if (pair->phase == KMR_PHASE_INVITING ||
            pair->phase == KMR_PHASE_SYNCING) {
            add_sync(&load.sending, pair, queue->now_ms);
        } else if (pair->phase == KMR_PHASE_STANDBY_STARTING ||
                   pair->phase == KMR_PHASE_STANDBY_PREPARING ||
                   pair->phase == KMR_PHASE_STANDBY_READY ||
                   pair->phase == KMR_PHASE_STANDBY_SYNCING) {
            add_sync(&load.receiving, pair, queue->now_ms);
        }
    }
    return load;
}

/* Returns a node's last report, plus our invitations that it lacks so far. */
static struct kmr_load load_of(const struct kmr_sync_queue *queue,
                               const char *node)
{
    struct kmr_load load = { 0 };

    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *member = &queue->group->members[i];

        if (member->present && kmr_text_equal(member->name, node)) {
            load = member->load;
        }
    }
    for (unsigned i = 0; i < queue->count; i++) {
        const struct kmr_pair *pair = queue->pairs[i];
        const struct kmr_peer *peer;

        if (pair->phase == KMR_PHASE_INVITING &&
            kmr_text_equal(pair->peer_node, node) &&
            (peer = kmr_pair_peer(pair, node)) && !peer->has_qemu) {
            add_qemu(&load, pair);
            add_sync(&load.receiving, pair, queue->now_ms);
        } else if (pair->spare.choice.stage == KMR_SPARE_INVITED &&
                   kmr_text_equal(pair->spare.choice.node, node)) {
            load.spare_mib += pair->demand.memory_mib;
            load.receiving.spares++;
        }
    }
    return load;
}

bool kmr_sync_queue_is_waiting(const struct kmr_pair *pair,
                               const struct kmr_load *load)
{
    return kmr_placement_is_due(pair) || pair->spare.wants_node ||
           (pair->phase == KMR_PHASE_SPARE &&
            kmr_load_spare_lacks_mib(load, 0) != 0);
}

static bool goes_before(const struct kmr_pair *a, const struct kmr_pair *b)
{
    if (kmr_placement_is_due(a) != kmr_placement_is_due(b)) {
        return kmr_placement_is_due(a);
    }
    /* The least important spare is the first to give way. */
    if (a->phase == KMR_PHASE_SPARE && b->phase == KMR_PHASE_SPARE) {
        return a->demand.rank > b->demand.rank;
    }
    if (a->demand.rank != b->demand.rank) {
        return a->demand.rank < b->demand.rank;
    }
    if (kmr_placement_is_urgent(a) != kmr_placement_is_urgent(b)) {
        return kmr_placement_is_urgent(a);
    }
    return a->since_ms < b->since_ms;
}

unsigned kmr_sync_queue_order(const struct kmr_sync_queue *queue,
                              unsigned *ret_order)
{
    const struct kmr_pair *const *pairs = queue->pairs;
    struct kmr_load load = kmr_sync_queue_load(queue);
    unsigned count = 0;

    for (unsigned i = 0; i < queue->count; i++) {
        unsigned at = count;

        if (!kmr_sync_queue_is_waiting(pairs[i], &load)) {
            continue;
        }
        for (; at > 0 && goes_before(pairs[i], pairs[ret_order[at - 1]]);
             at--) {
            ret_order[at] = ret_order[at - 1];
        }
        ret_order[at] = i;
        count++;
    }
    return count;
}

void kmr_sync_queue_event(const struct kmr_sync_queue *queue,
                          const struct kmr_pair *pair,
                          struct kmr_event *ret_event)
{
    memset(ret_event, 0, sizeof(*ret_event));
    ret_event->type = KMR_EVENT_PLACE;
    ret_event->place.local = kmr_sync_queue_load(queue);
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        if (pair->peers[i].present) {
            ret_event->place.peers[i] = load_of(queue, pair->peers[i].node);
        }
    }
}

/* Lowers `rate_mib_s` to one of `syncs` shares of `limit_mib_s`. */
static uint32_t share(uint32_t rate_mib_s, uint32_t limit_mib_s, uint32_t syncs)
{
    uint32_t share_mib_s = syncs > 1 ? limit_mib_s / syncs : limit_mib_s;

    if (limit_mib_s == 0 || share_mib_s > rate_mib_s) {
        return rate_mib_s;
    }
    return share_mib_s > 0 ? share_mib_s : 1;
}

uint32_t kmr_sync_queue_rate_mib_s(const struct kmr_sync_queue *queue,
                                   const struct kmr_pair *pair,
                                   uint32_t unlimited_mib_s)
{
    struct kmr_load from = kmr_sync_queue_load(queue);
    struct kmr_load to = load_of(queue, pair->phase == KMR_PHASE_PROTECTED
                                            ? pair->spare.choice.node
                                            : pair->peer_node);

    return share(share(unlimited_mib_s, from.rate_mib_s,
                       from.sending.all + from.sending.spares),
                 to.rate_mib_s, to.receiving.all + to.receiving.spares);
}
