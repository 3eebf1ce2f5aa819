/*
 * Kemari: whether the disks complete their requests
 *
 * Storage that hangs reports no error.  Nor does the age of a request show a
 * hang: on a slow disk it waits in a long queue, and a format driver can turn
 * it into many requests.  So a disk counts as stalled only while one of its
 * protocol nodes has requests and completes none.  Writes that are held or
 * throttled have not reached such a node.
 *
 * Each query compares the nodes with the previous query, so the I/O path does
 * no additional work.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "qapi/qapi-commands-kemari.h"
#include "qemu/lockable.h"
#include "system/block-backend.h"
#include "migration/kemari/base/backup-filter.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"
#include "shared-images.h"

/* What a query has seen of a protocol node */
typedef struct KemariNodeSample {
    /* A completed request changes at least one of these. */
    uint64_t counters;
    GHashTable *requests;

    int64_t since_us;           /* since when none has changed */
} KemariNodeSample;

/* The samples of the nodes with requests, by node name; protected by the BQL */
static GHashTable *samples;

static void sample_free(void *opaque)
{
    KemariNodeSample *s = opaque;

    g_hash_table_unref(s->requests);
    g_free(s);
}

static KemariNodeSample *sample_new(BlockBackend *blk, BlockDriverState *bs)
{
    KemariNodeSample *s = g_new0(KemariNodeSample, 1);
    BlockAcctStats *stats = blk_get_stats(blk);
    BdrvTrackedRequest *req;

    s->since_us = g_get_monotonic_time();
    s->requests = g_hash_table_new_full(g_int64_hash, g_int64_equal, g_free,
                                        NULL);
    /* A read that the guest repeats would look like one that never ends. */
    WITH_QEMU_LOCK_GUARD(&stats->lock) {
        s->counters = stats->nr_ops[BLOCK_ACCT_READ];
    }
    QEMU_LOCK_GUARD(&bs->reqs_lock);
    s->counters += qatomic_read(&bs->write_gen);
    s->counters += qatomic_read(&bs->flushed_gen);
    QLIST_FOREACH(req, &bs->tracked_requests, list) {
        g_hash_table_add(s->requests,
                         g_memdup2(&req->offset, sizeof(req->offset)));
    }
    return s;
}

static gboolean has_ended(void *offset, void *value, void *requests)
{
    return !g_hash_table_contains(requests, offset);
}

/* Returns the longest stall of a protocol node below @bs, or 0. */
static int64_t GRAPH_RDLOCK stalled_us(BlockBackend *blk, BlockDriverState *bs,
                                       GHashTable *previous)
{
    KemariNodeSample *now, *before;
    int64_t us = 0;
    BdrvChild *child;

    QLIST_FOREACH(child, &bs->children, next) {
        int64_t child_us = stalled_us(blk, child->bs, previous);

        us = MAX(us, child_us);
    }
    if (!QLIST_EMPTY(&bs->children) || !qatomic_read(&bs->in_flight)) {
        return us;
    }
    now = sample_new(blk, bs);
    before = previous ? g_hash_table_lookup(previous, bs->node_name) : NULL;
    if (before && before->counters == now->counters &&
        !g_hash_table_find(before->requests, has_ended, now->requests)) {
        us = now->since_us - before->since_us;
        now->since_us = before->since_us;
    }
    g_hash_table_insert(samples, g_strdup(bs->node_name), now);
    return us;
}

KemariProgressInfo *qmp_query_kemari_progress(Error **errp)
{
    KemariProgressInfo *info = g_new0(KemariProgressInfo, 1);
    g_autoptr(GHashTable) previous = samples;

    GRAPH_RDLOCK_GUARD_MAINLOOP();

    samples = g_hash_table_new_full(g_str_hash, g_str_equal, g_free,
                                    sample_free);
    for (BlockBackend *blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        uint64_t ms;

        /* A guest does not depend on a CD as it does on its disks. */
        if (!blk_get_attached_dev(blk) || !blk_bs(blk) ||
            blk_dev_has_removable_media(blk)) {
            continue;
        }
        ms = stalled_us(blk, kemari_blk_bs(blk), previous) / 1000;
        if (ms > info->stalled_ms) {
            info->stalled_ms = ms;
            g_free(info->stalled_disk);
            info->stalled_disk = g_strdup(kemari_blk_name(blk));
        }
    }
    info->peer_busy_ms = kemari_state->ioc ? kemari_stats_peer_busy_ms() : 0;
    return info;
}
