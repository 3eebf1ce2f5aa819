/*
 * Kemari: selection of the regions for each resync pass
 *
 * The first pass follows the write-intent bitmaps.  Each later pass covers the
 * guest writes that did not fit into the journal.  Only if the passes stop
 * shrinking is the guest throttled to the target's speed, as it will be anyway
 * once it is protected.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qapi/error.h"
#include "qemu/bitmap.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/stream/records.h"
#include "disk-io.h"
#include "disks.h"
#include "extents.h"
#include "journal.h"
#include "mismatch.h"
#include "resync-map.h"
#include "resync-plan.h"
#include "resync-read.h"

/* This many random regions of each disk are compared even if they are clean. */
#define SAMPLES 4

/* This many passes may fail to halve the remaining work. */
#define MAX_FUTILE_PASSES 16

/* Beyond so many ranges of a change log, their whole regions are compared. */
#define MAX_LOGGED (1024 * 1024)

static uint64_t region_bytes(const KemariDisk *disk, size_t region)
{
    return MIN(KEMARI_REGION_SIZE, disk->size - region * KEMARI_REGION_SIZE);
}

/*
 * Adds spot checks that detect a replaced image on the standby.  An older
 * image differs where the guest wrote last, and an unrelated one almost
 * everywhere.
 */
static void plan_samples(const KemariResync *resync, KemariDisk *disk)
{
    unsigned long *todo = resync->todo[disk->index];

    if (kemari_resync_map_choose_sample(disk)) {
        set_bit(disk->resync_sample, todo);
    }
    if (resync->log == &kemari_spare_log) {
        return; /* A spare has had its images open all the time. */
    }
    set_bit(0, todo);
    if (resync->log) {
        set_bit(disk->last_replayed, todo);
    }
    for (int i = 0; i < KEMARI_LAST_CLEANED; i++) {
        set_bit(disk->last_cleaned[i], todo);
    }
    for (int i = 0; i < SAMPLES && disk->n_regions; i++) {
        set_bit(g_random_int() % disk->n_regions, todo);
    }
}

static bool is_known_equal(const KemariResync *resync, const KemariDisk *disk,
                           size_t region)
{
    if (resync->log) {
        return true; /* plan_logged() has covered the differences. */
    }
    if (resync->use_extents) {
        return !kemari_extents_is_marked(disk, region);
    }
    return resync->use_bitmap && !kemari_disks.bitmap_suspect &&
           disk->regions[region] == KEMARI_REGION_CLEAN;
}

/* Returns the change log that covers all differences, or NULL. */
static KemariChangeLog *choose_log(const KemariResync *resync)
{
    g_autoptr(GArray) areas = kemari_disks_list_areas();

    if (resync->suspect || kemari_mismatch_exists()) {
        return NULL;
    }
    if (!resync->use_bitmap) {
        return kemari_change_log_is_for(&kemari_spare_log,
                                        &kemari_settings->peer) ?
               &kemari_spare_log : NULL;
    }
    kemari_change_log_check_areas(&kemari_handover_log, areas);
    return kemari_change_log_is_for(&kemari_handover_log,
                                    &kemari_disks.peer_data_id) ?
           &kemari_handover_log : NULL;
}

/*
 * Selects the regions of @disk that the log has in full, and lists the other
 * ranges block by block.  Returns the bytes of the latter.
 */
static uint64_t plan_logged(KemariResync *resync, KemariDisk *disk,
                            uint64_t ticket)
{
    unsigned long *todo = resync->todo[disk->index];
    KemariSpan span = { disk };
    uint64_t bytes = 0;

    while (kemari_change_log_next(resync->log, ticket, KEMARI_REGION_SIZE,
                                  &span)) {
        size_t region = span.offset / KEMARI_REGION_SIZE;

        if (test_bit(region, todo) ||
            kemari_resync_map_is_in_sync(disk, region)) {
            continue;
        }
        if (span.bytes == KEMARI_REGION_SIZE ||
            resync->logged->len == MAX_LOGGED) {
            set_bit(region, todo);
            continue;
        }
        span.bytes = MIN(span.bytes,
                         KEMARI_BLOCK_SIZE - span.offset % KEMARI_BLOCK_SIZE);
        g_array_append_val(resync->logged, span);
        bytes += span.bytes;
    }
    return bytes;
}

void kemari_resync_plan(KemariResync *resync)
{
    uint64_t ticket = 0;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    resync->planned = true;
    resync->disk = 0;
    resync->region = 0;
    /*
     * The bitmaps track changes against one replica, which must be the peer's.
     */
    resync->use_bitmap = !qemu_uuid_is_null(&kemari_disks.bitmap_data_id) &&
                         qemu_uuid_is_equal(&kemari_disks.bitmap_data_id,
                                            &kemari_disks.peer_data_id);
    resync->log = choose_log(resync);
    if (resync->log) {
        ticket = kemari_change_log_pause(resync->log);
        kemari_change_log_merge(resync->log);
    }
    resync->use_extents = !resync->use_bitmap && !resync->log &&
                          kemari_extents_plan();
    kemari_resync_map_begin();
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];
        uint64_t total = 0, resumed = 0;

        kemari_mismatch_retry_lost(disk, resync->todo[i]);
        plan_samples(resync, disk);
        if (resync->log) {
            total = plan_logged(resync, disk, ticket);
        }
        if (resync->use_extents) {
            set_bit(kemari_extents_sample(disk), resync->todo[i]);
        }
        for (size_t r = 0; r < disk->n_regions; r++) {
            uint64_t bytes = region_bytes(disk, r);
            bool sample = test_bit(r, resync->todo[i]);

            if (!sample && is_known_equal(resync, disk, r)) {
                continue;
            }
            if (!sample && kemari_resync_map_is_in_sync(disk, r)) {
                resumed += bytes;
            } else {
                set_bit(r, resync->todo[i]);
            }
            total += bytes;
        }
        stat64_set(&disk->total, total);
        stat64_set(&disk->resumed, resumed);
        stat64_set(&disk->done, resumed);
    }
}

void kemari_resync_replace_sample(KemariResync *resync)
{
    KemariDisk *disk = kemari_disks.disk[resync->disk];
    unsigned long *todo = resync->todo[resync->disk];

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (resync->region <= disk->resync_sample ||
        !kemari_resync_map_choose_sample(disk)) {
        return;
    }
    /* The pass may go back for the sample, but repeats nothing else. */
    g_queue_clear_full(&resync->ahead, kemari_read_unref);
    bitmap_clear(todo, 0, resync->region);
    resync->region = MIN(resync->region, disk->resync_sample);
    if (!test_and_set_bit(disk->resync_sample, todo)) {
        stat64_add(&disk->total, region_bytes(disk, disk->resync_sample));
    }
}

static void coroutine_fn flush_entry(void *opaque)
{
    KemariFlush *flush = opaque;
    int ret = kemari_disk_submit(flush->disk,
                                 &(BlkOp) { .kind = BLK_OP_FLUSH });

    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        kemari_disk_flushed(flush->disk, ret);
    }
    qatomic_set(&flush->ret, ret);
    g_atomic_rc_box_release(flush);
}

bool kemari_resync_prepare(KemariResync *resync, Error **errp)
{
    int ret = resync->flush ? qatomic_read(&resync->flush->ret) : 0;

    /* Poll again in 2 ms.  The disks are flushed one after the other. */
    resync->next_us = g_get_monotonic_time() + 2000;
    if (ret == -EINPROGRESS) {
        return true;
    }
    if (ret < 0) {
        error_setg_errno(errp, -ret, "the primary's disk '%s' can't be flushed",
                         resync->flush->disk->name);
        return false;
    }
    g_clear_pointer(&resync->flush, g_atomic_rc_box_release);
    if (resync->disk == kemari_disks.n) {
        kemari_resync_plan(resync);
        return true;
    }
    resync->flush = g_atomic_rc_box_new(KemariFlush);
    resync->flush->disk = kemari_disks.disk[resync->disk++];
    resync->flush->ret = -EINPROGRESS;
    aio_co_schedule(qemu_get_aio_context(), qemu_coroutine_create(
        flush_entry, g_atomic_rc_box_acquire(resync->flush)));
    return true;
}

/*
 * Selects the regions of the skipped writes, and returns their size in bytes.
 */
static uint64_t plan_skipped(KemariResync *resync)
{
    uint64_t all = 0;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];
        size_t n = disk->n_regions;

        bitmap_copy(resync->todo[i], disk->skipped, n);
        bitmap_zero(disk->skipped, n);
        for (size_t r = find_first_bit(resync->todo[i], n); r < n;
             r = find_next_bit(resync->todo[i], n, r + 1)) {
            uint64_t bytes = region_bytes(disk, r);

            stat64_add(&disk->total, bytes);
            all += bytes;
        }
    }
    return all;
}

bool kemari_resync_next_pass(KemariResync *resync, Error **errp)
{
    uint64_t bytes = plan_skipped(resync);
    bool futile = resync->pass_bytes && bytes > resync->pass_bytes / 2;

    if (futile && ++resync->futile_passes > MAX_FUTILE_PASSES) {
        error_setg(errp, "the standby's disks are too slow for the guest's "
                         "writes: the resync does not converge");
        return false;
    }
    /*
     * Throttle if this pass has not halved the work.  Also throttle if no
     * region is left: then only the journal's backlog, or a skipped write in
     * flight, keeps the resync from ending.
     */
    if (futile || !bytes) {
        kemari_journal_throttle();
    }
    /* Journaled writes that are older than a skipped one must arrive first. */
    resync->new_pass = true;
    resync->pass_bytes = bytes ?: resync->pass_bytes;
    resync->next_us = MAX(resync->next_us, g_get_monotonic_time() + 2000);
    resync->disk = 0;
    resync->region = 0;
    return true;
}
