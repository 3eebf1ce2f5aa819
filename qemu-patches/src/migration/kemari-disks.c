/*
 * Kemari: own disks, and where they may differ from the peer's
 *
 * The marks are in memory only.  A QEMU that has booted the guest knows no
 * other copy, and compares all of each disk with its first standby, unless
 * x-kemari-assume-in-sync has named one.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari-verify.h"
#include "block/block_int.h"
#include "crypto/hash.h"
#include "qapi/error.h"
#include "qapi/util.h"
#include "qemu/bitmap.h"
#include "qemu/cutils.h"
#include "qemu/main-loop.h"
#include "qemu/timer.h"
#include "system/block-backend.h"

/* These bound one search for the end of a hole. */
#define HOLE_MAX_BYTES (16 * GiB)
#define HOLE_MAX_EXTENTS 32

KemariDisks kemari_disks;

/* Protected by BQL.  Unplugged ones stay: a request may still point to one. */
static GSList *all_disks;

static void __attribute__((constructor)) kemari_disks_init(void)
{
    qemu_mutex_init(&kemari_disks.lock);
}

void kemari_disks_forget(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    kemari_disks.known_copy = (QemuUUID) {};
}

void kemari_disks_joined(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    kemari_disks.known_copy = kemari_disks.peer_copy;
}

static void kemari_disk_removed(Notifier *notifier, void *data)
{
    KemariDisk *disk = container_of(notifier, KemariDisk, removed);

    notifier_remove(notifier);
    disk->blk = NULL;
}

/* A new disk, or one of another size, may differ everywhere. */
static void kemari_disk_set_size(KemariDisk *disk, int64_t size)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (disk->size != size) {
        disk->size = size;
        disk->n_regions = DIV_ROUND_UP(size, KEMARI_REGION_SIZE);
        g_free(disk->regions);
        disk->regions = g_malloc0(disk->n_regions);
        memset(disk->last_cleaned, 0, sizeof(disk->last_cleaned));
        kemari_disks.known_copy = (QemuUUID) {};
    }
    g_free(disk->skipped);
    disk->skipped = bitmap_new(disk->n_regions + 1);
}

/*
 * A QEMU that was killed may have left writes in the host's cache.  The block
 * layer would skip a flush, because this process has written nothing.
 */
static void kemari_need_flush(BlockDriverState *bs)
{
    GRAPH_RDLOCK_GUARD_MAINLOOP();
    for (; bs; bs = bdrv_primary_bs(bs)) {
        qatomic_inc(&bs->write_gen);
    }
}

static KemariDisk *kemari_disk_of(BlockBackend *blk)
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
    disk->name = g_strdup(kemari_disk_name(blk));
    disk->key = object_get_canonical_path(OBJECT(blk_get_attached_dev(blk)));
    disk->removed.notify = kemari_disk_removed;
    qemu_co_queue_init(&disk->overlapping);
    all_disks = g_slist_prepend(all_disks, disk);
    blk_add_remove_bs_notifier(blk, &disk->removed);
    kemari_need_flush(blk_bs(blk));
    blk_divert(blk, kemari_journal_request, disk);
    return disk;
}

bool kemari_disk_activate(BlockBackend *blk, Error **errp)
{
    uint64_t perm, shared;
    Error *err = NULL;
    int ret;

    bdrv_graph_rdlock_main_loop();
    ret = bdrv_activate(blk_bs(blk), &err);
    bdrv_graph_rdunlock_main_loop();

    /* until its guest runs, a migration's target shares all with others */
    blk_get_perm(blk, &perm, &shared);
    if (ret < 0 || blk_set_perm(blk, perm, shared, &err) < 0) {
        error_propagate_prepend(errp, err, "the image of disk '%s' is in use, "
                                "or can't be opened: ", kemari_disk_name(blk));
        return false;
    }
    return true;
}

static int compare_keys(const void *a, const void *b)
{
    return strcmp((*(KemariDisk **)a)->key, (*(KemariDisk **)b)->key);
}

/* Before each stream.  From the first time on, all writes leave marks. */
bool kemari_disks_attach(bool standby, Error **errp)
{
    g_autoptr(GPtrArray) disks = g_ptr_array_new();
    BlockBackend *blk;

    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (!kemari_holds_writes(blk) || !blk_bs(blk) ||
            !blk_supports_write_perm(blk)) {
            continue;
        }
        if (standby && !kemari_disk_activate(blk, errp)) {
            return false;
        }
        g_ptr_array_add(disks, kemari_disk_of(blk));
    }
    g_ptr_array_sort(disks, compare_keys);
    for (unsigned i = 0; i < disks->len; i++) {
        KemariDisk *disk = disks->pdata[i];

        disk->index = i;
        disk->sector_size = MAX(blk_get_request_alignment(disk->blk),
                                BDRV_SECTOR_SIZE);
        kemari_discard_attach(disk);
        kemari_disk_set_size(disk, blk_bs(disk->blk)->total_sectors *
                                   BDRV_SECTOR_SIZE);
        stat64_set(&disk->total, disk->size);
        stat64_set(&disk->done, 0);
        stat64_set(&disk->copied, 0);
        stat64_set(&disk->unreadable, 0);
    }
    g_free(kemari_disks.disk);
    kemari_disks.n = disks->len;
    kemari_disks.disk = (KemariDisk **)g_ptr_array_steal(disks, NULL);
    return kemari_flash_attach(standby, errp);
}

/* Path and format are each side's own business. */
void kemari_disks_describe(GHashTable *machine)
{
    g_hash_table_insert(machine, g_strdup("disks"), g_strdup("own"));
    for (BlockBackend *blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        BlockDriverState *bs = blk_bs(blk);
        g_autofree char *key = NULL;

        if (!kemari_holds_writes(blk) || !bs) {
            continue;
        }
        key = object_get_canonical_path(OBJECT(blk_get_attached_dev(blk)));
        g_hash_table_insert(machine, g_strconcat(KEMARI_DISK_SIZE, key, NULL),
            g_strdup_printf("%" PRId64 "%s%s",
                            bs->total_sectors << BDRV_SECTOR_BITS,
                            blk_supports_write_perm(blk) ? "" : ", read-only",
                            bs->open_flags & BDRV_O_UNMAP ? ", discard" : ""));
    }
}

/* Each side says which copy of the disks it has. */
bool kemari_disks_greet(QIOChannel *ioc, Error **errp)
{
    stat64_set(&kemari_disks.begun_ms, qemu_clock_get_ms(QEMU_CLOCK_REALTIME));
    return kemari_send(ioc, &kemari.copy, sizeof(QemuUUID), errp) &&
           kemari_recv(ioc, &kemari_disks.peer_copy, sizeof(QemuUUID), errp) &&
           kemari_mismatch_greet(ioc, errp);
}

void kemari_disk_clean(KemariDisk *disk, size_t region)
{
    disk->regions[region] = KEMARI_REGION_CLEAN;
    memmove(disk->last_cleaned + 1, disk->last_cleaned,
            sizeof(disk->last_cleaned) - sizeof(disk->last_cleaned[0]));
    disk->last_cleaned[0] = region;
}

int coroutine_fn kemari_disk_do(KemariDisk *disk, const BlkOp *op)
{
    return disk->blk ? blk_co_bypass(disk->blk, op) : -ENOMEDIUM;
}

int coroutine_fn kemari_disk_read(KemariDisk *disk, int64_t offset,
                                  int64_t bytes, uint8_t *buf)
{
    QEMUIOVector qiov = QEMU_IOVEC_INIT_BUF(qiov, buf, bytes);
    int64_t same;
    int ret;

    if (!disk->blk) {
        return -ENOMEDIUM;
    }
    ret = blk_in_drain(disk->blk) ? 0 :
          blk_co_block_status_above(disk->blk, NULL, offset, bytes, &same,
                                    NULL, NULL);
    if (ret >= 0 && ret & BDRV_BLOCK_ZERO && same == bytes) {
        return 1;
    }
    ret = kemari_disk_do(disk, &(BlkOp) {
        .kind = BLK_OP_READ, .offset = offset, .bytes = bytes, .qiov = &qiov,
    });
    return MIN(ret, 0);
}

int64_t coroutine_fn kemari_disk_hole(KemariDisk *disk, int64_t offset)
{
    int64_t end = MIN(disk->size, offset + HOLE_MAX_BYTES);
    int64_t at = offset, same;

    for (int i = 0; i < HOLE_MAX_EXTENTS && at < end; i++, at += same) {
        int ret = !disk->blk || blk_in_drain(disk->blk) ? 0 :
                  blk_co_block_status_above(disk->blk, NULL, at, end - at,
                                            &same, NULL, NULL);

        if (ret < 0 || !(ret & BDRV_BLOCK_ZERO)) {
            break;
        }
    }
    return at - offset;
}

void kemari_block_sum(const uint8_t *data, size_t size, KemariSum *sum)
{
    uint8_t *result = sum->bytes;
    size_t result_size = sizeof(sum->bytes);

    if (buffer_is_zero(data, size)) {
        *sum = (KemariSum) {};
    } else {
        qcrypto_hash_bytes(QCRYPTO_HASH_ALGO_SHA256, (const char *)data, size,
                           &result, &result_size, &error_abort);
    }
}

static uint64_t kemari_disk_marked(KemariDisk *disk)
{
    uint64_t n = 0;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (qemu_uuid_is_null(&kemari_disks.known_copy)) {
        return disk->size;
    }
    for (size_t r = 0; r < disk->n_regions; r++) {
        n += disk->regions[r] != KEMARI_REGION_CLEAN;
    }
    return MIN(n * KEMARI_REGION_SIZE, disk->size);
}

static KemariDiskState kemari_disks_state(void)
{
    switch (kemari.state) {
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

KemariDiskInfoList *kemari_disks_query(void)
{
    KemariDiskInfoList *list = NULL, **tail = &list;
    int64_t ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME) -
                 stat64_get(&kemari_disks.begun_ms);
    uint64_t done = 0, left = 0;

    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];
        KemariDiskInfo *info = g_new0(KemariDiskInfo, 1);

        info->name = g_strdup(disk->name);
        info->state = kemari_disks_state();
        info->dirty = kemari_disk_marked(disk);
        info->total = stat64_get(&disk->total);
        info->done = MIN(stat64_get(&disk->done), info->total);
        info->copied = stat64_get(&disk->copied);
        info->unreadable = stat64_get(&disk->unreadable);

        /* one disk is copied after the other */
        done += info->done;
        left += info->total - info->done;
        if (done && info->state == KEMARI_DISK_STATE_COPYING) {
            info->has_left_ms = true;
            info->left_ms = (double)ms * left / done;
        }
        QAPI_LIST_APPEND(tail, info);
    }
    return list;
}
