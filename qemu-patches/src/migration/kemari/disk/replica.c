/*
 * Kemari: the local replica as a whole, from its attachment to the join
 *
 * This file finds the disks, diverts the guest's writes to journal.c, and tells
 * the other parts of the replication about new disks and a new peer.  It also
 * has the commands with which management restores what the last QEMU knew.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "block/dirty-bitmap.h"
#include "migration/kemari.h"
#include "monitor/monitor.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-kemari-common.h"
#include "qapi/qapi-commands-kemari.h"
#include "qapi/util.h"
#include "qemu/bitmap.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "qemu/timer.h"
#include "system/block-backend.h"
#include "system/runstate.h"
#include "migration/kemari/base/devices.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/stream/channel.h"
#include "bitmap-file.h"
#include "disk-discard.h"
#include "disks.h"
#include "extents.h"
#include "flash.h"
#include "journal.h"
#include "mismatch.h"
#include "replica.h"
#include "resync-map.h"
#include "shared-images.h"
#include "write-intent.h"

/*
 * Protected by BQL.  Unplugged disks stay, because requests may still refer to
 * them.
 */
static GSList *all_disks;

/* Invalidates the write-intent bitmaps, so the next resync is a full one. */
void kemari_disks_forget(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    kemari_disks.bitmap_data_id = (QemuUUID) {};
    kemari_resync_map_forget();
    kemari_change_log_stop(&kemari_handover_log, NULL);
    kemari_change_log_stop(&kemari_spare_log, "a snapshot was loaded");
    kemari_extents_forget();
}

void kemari_replica_joined(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    kemari_disks.bitmap_data_id = kemari_disks.peer_data_id;
    kemari_disks.bitmap_suspect = false;
    kemari_resync_map_forget();
    kemari_change_log_stop(&kemari_handover_log, NULL);
    kemari_extents_joined();
}

static void disk_removed(Notifier *notifier, void *data)
{
    KemariDisk *disk = container_of(notifier, KemariDisk, removed);

    notifier_remove(notifier);
    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        disk->blk = NULL;
        disk->node = NULL;
    }
    kemari_extents_disk_removed();
}

/*
 * Resizes the write-intent bitmap.  The part that a new or grown disk has
 * gained may differ from the peer's replica, so it becomes dirty.
 */
static void set_size(KemariDisk *disk, int64_t size)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (size != disk->size) {
        g_clear_pointer(&disk->resync_map, g_free);
    }
    if (size < disk->size) {
        disk->size = disk->n_regions = 0;
        memset(disk->last_cleaned, 0, sizeof(disk->last_cleaned));
        kemari_disks.bitmap_data_id = (QemuUUID) {};
    }
    if (size > disk->size) {
        /* Without valid bitmaps, the resync compares everything anyway. */
        bool valid = !qemu_uuid_is_null(&kemari_disks.bitmap_data_id);

        disk->n_regions = DIV_ROUND_UP(size, KEMARI_REGION_SIZE);
        disk->regions = g_realloc(disk->regions, disk->n_regions);
        KEMARI_FOREACH_REGION(r, disk->size, size - disk->size) {
            disk->regions[r] = valid ? KEMARI_REGION_DIRTY :
                                       KEMARI_REGION_CLEAN;
        }
        disk->size = size;
    }
    g_free(disk->skipped);
    disk->skipped = bitmap_new(disk->n_regions + 1);
}

/*
 * A killed QEMU may have left writes in the host's page cache.  The block
 * layer would skip the next flush, because this process has written nothing.
 */
static void force_next_flush(BlockDriverState *bs)
{
    GRAPH_RDLOCK_GUARD_MAINLOOP();
    for (; bs; bs = bdrv_primary_bs(bs)) {
        qatomic_inc(&bs->write_gen);
    }
}

/* The bitmaps that an image brings along miss the writes to other replicas. */
static void fill_stored_bitmaps(BlockDriverState *bs)
{
    BdrvDirtyBitmap *bitmap;

    GRAPH_RDLOCK_GUARD_MAINLOOP();
    FOR_EACH_DIRTY_BITMAP(bdrv_skip_filters(bs), bitmap) {
        if (bdrv_dirty_bitmap_get_persistence(bitmap) &&
            !bdrv_dirty_bitmap_readonly(bitmap)) {
            bdrv_set_dirty_bitmap(bitmap, 0, bdrv_dirty_bitmap_size(bitmap));
        }
    }
}

/*
 * Returns the disk for @blk.  The first call diverts its writes to the
 * journal.
 */
static KemariDisk *get_disk(BlockBackend *blk)
{
    KemariDisk *disk;

    for (GSList *at = all_disks; at; at = at->next) {
        disk = at->data;
        if (disk->blk == blk) {
            return disk;
        }
    }
    disk = g_new0(KemariDisk, 1);
    disk->blk = blk;
    disk->index = UINT_MAX;
    disk->bad = g_array_new(false, false, sizeof(KemariBadSector));
    disk->name = g_strdup(kemari_blk_name(blk));
    disk->key = object_get_canonical_path(OBJECT(blk_get_attached_dev(blk)));
    disk->removed.notify = disk_removed;
    qemu_co_queue_init(&disk->overlapping);
    all_disks = g_slist_prepend(all_disks, disk);
    blk_add_remove_bs_notifier(blk, &disk->removed);
    force_next_flush(blk_bs(blk));
    fill_stored_bitmaps(blk_bs(blk));
    blk_divert(blk, kemari_journal_request, disk);
    return disk;
}

static int compare_keys(const void *a, const void *b)
{
    return strcmp((*(KemariDisk **)a)->key, (*(KemariDisk **)b)->key);
}

bool kemari_replica_attach(bool standby, Error **errp)
{
    g_autoptr(GPtrArray) disks = g_ptr_array_new();
    BlockBackend *blk;

    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (!kemari_blk_can_hold_writes(blk) || !blk_bs(blk) ||
            !blk_supports_write_perm(blk)) {
            continue;
        }
        if (standby && !kemari_disk_activate(blk, errp)) {
            return false;
        }
        g_ptr_array_add(disks, get_disk(blk));
    }
    g_ptr_array_sort(disks, compare_keys);
    for (unsigned i = 0; i < disks->len; i++) {
        KemariDisk *disk = disks->pdata[i];

        disk->sector_size = MAX(blk_get_request_alignment(disk->blk),
                                BDRV_SECTOR_SIZE);
        kemari_disk_discard_attach(disk);
        set_size(disk, blk_bs(disk->blk)->total_sectors * BDRV_SECTOR_SIZE);
        stat64_set(&disk->total, disk->size);
        stat64_set(&disk->done, 0);
        stat64_set(&disk->resumed, 0);
        stat64_set(&disk->copied, 0);
    }
    /* A read in an iothread may look for lost sectors at any time. */
    bdrv_graph_rdlock_main_loop();
    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        for (unsigned i = 0; i < disks->len; i++) {
            KemariDisk *disk = disks->pdata[i];

            disk->index = i;
            disk->node = bdrv_skip_filters(blk_bs(disk->blk));
            disk->n_failed_writes = 0;
            disk->flush_failed = false;
            g_array_set_size(disk->bad, 0);
        }
        kemari_mismatch_renumber();
        g_free(kemari_disks.disk);
        kemari_disks.n = disks->len;
        kemari_disks.disk = (KemariDisk **)g_ptr_array_steal(disks, NULL);
    }
    bdrv_graph_rdunlock_main_loop();
    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        kemari_extents_attach();
    }
    return kemari_flash_attach(standby, errp);
}

bool kemari_replica_handshake(QIOChannel *ioc, Error **errp)
{
    stat64_set(&kemari_disks.begun_ms, qemu_clock_get_ms(QEMU_CLOCK_REALTIME));
    return kemari_channel_send(ioc, &kemari_settings->data_id, sizeof(QemuUUID),
                               errp) &&
           kemari_channel_recv(ioc, &kemari_disks.peer_data_id,
                               sizeof(QemuUUID), errp) &&
           kemari_mismatch_handshake(ioc, errp) &&
           kemari_extents_handshake(ioc, errp);
}

static uint64_t dirty_bytes(KemariDisk *disk)
{
    uint64_t n = 0;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (qemu_uuid_is_null(&kemari_disks.bitmap_data_id)) {
        return disk->size;
    }
    for (size_t r = 0; r < disk->n_regions; r++) {
        n += disk->regions[r] != KEMARI_REGION_CLEAN;
    }
    return MIN(n * KEMARI_REGION_SIZE, disk->size);
}

static KemariDiskState disk_state(void)
{
    switch (kemari_state->state) {
    case KEMARI_STATE_SYNCING:
        return KEMARI_DISK_STATE_COPYING;
    case KEMARI_STATE_NONE:
    case KEMARI_STATE_PREPARING:
    case KEMARI_STATE_HOLDING:
    case KEMARI_STATE_FAILED:
        return KEMARI_DISK_STATE_STALE;
    default:
        return KEMARI_DISK_STATE_EQUAL;
    }
}

KemariDiskInfoList *kemari_replica_query(void)
{
    KemariDiskInfoList *list = NULL, **tail = &list;
    int64_t ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME) -
                 stat64_get(&kemari_disks.begun_ms);
    uint64_t done = 0, left = 0;

    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];
        KemariDiskInfo *info = g_new0(KemariDiskInfo, 1);

        info->name = g_strdup(disk->name);
        info->state = disk_state();
        info->dirty = dirty_bytes(disk);
        info->total = stat64_get(&disk->total);
        info->done = MIN(stat64_get(&disk->done), info->total);
        info->copied = stat64_get(&disk->copied);
        info->unreadable = kemari_mismatch_lost_bytes(disk);

        /* The disks are resynchronized in order, so the estimates add up. */
        done += info->done - MIN(stat64_get(&disk->resumed), info->done);
        left += info->total - info->done;
        if (done && info->state == KEMARI_DISK_STATE_COPYING) {
            info->has_left_ms = true;
            info->left_ms = (double)ms * left / done;
        }
        QAPI_LIST_APPEND(tail, info);
    }
    return list;
}

static bool mark_dirty(const KemariImageRange *range, Error **errp)
{
    GRAPH_RDLOCK_GUARD_MAINLOOP();
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];
        BlockDriverState *bs = blk_bs(disk->blk);

        while (bdrv_primary_bs(bs)) {
            bs = bdrv_primary_bs(bs);
        }
        if (!strcmp(bs->filename, range->filename) &&
            range->offset < disk->size &&
            range->bytes <= disk->size - range->offset) {
            QEMU_LOCK_GUARD(&kemari_disks.lock);
            kemari_write_intent_mark(disk, range->offset, range->bytes);
            return true;
        }
    }
    error_setg(errp, "'%s' is no replicated disk with %" PRIu64 " bytes at "
               "offset %" PRIu64, range->filename, range->bytes, range->offset);
    return false;
}

void qmp_x_kemari_assume_in_sync(const char *data_id, bool has_dirty,
                                 KemariImageRangeList *dirty, Error **errp)
{
    QemuUUID uuid;

    if (qemu_uuid_parse(data_id, &uuid) < 0) {
        error_setg(errp, "data-id '%s' is not a UUID", data_id);
        return;
    }
    if (kemari_state->guest_ran || kemari_settings->prepared ||
        !runstate_check(RUN_STATE_PRELAUNCH)) {
        error_setg(errp, "a replica can be assumed to be in sync only before "
                   "the guest first runs, and before x-kemari-prepare");
        return;
    }
    /* Start to track writes, as the primary. */
    if (!kemari_replica_attach(false, errp)) {
        return;
    }
    kemari_settings_use_replicated_disks();
    for (; dirty; dirty = dirty->next) {
        if (!mark_dirty(dirty->value, errp)) {
            return;
        }
    }
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    kemari_disks.bitmap_data_id = uuid;
}

void qmp_x_kemari_open_bitmap(const char *fdname, const char *data_id,
                              const char *writer, const char *previous,
                              Error **errp)
{
    int fd = monitor_get_fd(monitor_cur(), fdname, errp);
    QemuUUID data_uuid, writer_uuid, previous_uuid = {};

    if (fd < 0) {
        return;
    }
    if (qemu_uuid_parse(data_id, &data_uuid) < 0 ||
        qemu_uuid_parse(writer, &writer_uuid) < 0 ||
        (previous && qemu_uuid_parse(previous, &previous_uuid) < 0)) {
        error_setg(errp, "data-id, writer and previous must be UUIDs");
        close(fd);
        return;
    }
    if (kemari_state->guest_ran || kemari_settings->prepared ||
        kemari_bitmap.open) {
        error_setg(errp, "the bitmap file can be opened only once, before the "
                   "guest first runs, and before x-kemari-prepare");
        close(fd);
        return;
    }
    kemari_bitmap_file_open(fd, &data_uuid, &writer_uuid, &previous_uuid);
    /* A standby attaches its disks in x-kemari-prepare. */
    if (!runstate_check(RUN_STATE_INMIGRATE) &&
        kemari_replica_attach(false, errp)) {
        kemari_settings_use_replicated_disks();
    }
}

void qmp_x_kemari_load_mismatches(const char *replica,
                                  KemariMismatchList *mismatches, Error **errp)
{
    QemuUUID uuid;

    if (qemu_uuid_parse(replica, &uuid) < 0) {
        error_setg(errp, "replica '%s' is not a UUID", replica);
        return;
    }
    /* A table that is already in use takes precedence over a stored one. */
    if (!kemari_mismatch_name_replica(&uuid)) {
        return;
    }
    /* A standby needs only its name; it gets the table from the primary. */
    if (runstate_check(RUN_STATE_INMIGRATE) || !mismatches) {
        return;
    }
    if (kemari_state->state != KEMARI_STATE_NONE) {
        error_setg(errp, "the list of disk mismatches can't be loaded in a "
                         "pair: load it before x-kemari-prepare");
        return;
    }
    /* Attach the disks as a primary, so that their names can be looked up. */
    if (!kemari_settings->replicated_disks &&
        !kemari_replica_attach(false, errp)) {
        return;
    }
    kemari_settings_use_replicated_disks();
    kemari_mismatch_load(mismatches, errp);
}
