/*
 * Kemari: tests of the storage below a guest's disk
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/bad-sectors.h"
#include "block/block-io.h"
#include "block/block_int.h"
#include "qemu/cutils.h"
#include "qemu/memalign.h"
#include "disk-probe.h"

/*
 * A sample may hit the bad sector, or a second one.  But a volume that has lost
 * one of its disks or stripes must not pass.
 */
#define N_SAMPLES 16
#define MAX_FAILED_SAMPLES 2

/*
 * A thin volume reports no holes, but answers for them without its disk.  So a
 * sector of zeroes is no sample, and up to so many sectors are read.
 */
#define MAX_READS 256

/* The samples come from so many extents, because each costs a query. */
#define MAX_EXTENTS 256

/* A range of a protocol node, in units of its sector size */
typedef struct KemariDataExtent {
    int64_t first, n;
} KemariDataExtent;

static int64_t sector_size(BdrvChild *child)
{
    return MAX(child->bs->bl.request_alignment, BDRV_SECTOR_SIZE);
}

static void GRAPH_RDLOCK add_storage(GPtrArray *list, BdrvChild *child)
{
    BdrvChild *below;

    if (!child->bs->drv || !child->bs->drv->is_format) {
        g_ptr_array_add(list, child);
        return;
    }
    QLIST_FOREACH(below, &child->bs->children, next) {
        add_storage(list, below);
    }
}

/* Returns a new array with the BdrvChild of each protocol node of @blk. */
static GPtrArray * GRAPH_RDLOCK list_storage(BlockBackend *blk)
{
    GPtrArray *list = g_ptr_array_new();
    BdrvChild *child = blk_co_root(blk);

    /* The filter of a backup job also has the job's target as a child. */
    while (child && bdrv_filter_child(child->bs)) {
        child = bdrv_filter_child(child->bs);
    }
    if (child) {
        add_storage(list, child);
    }
    return list;
}

/*
 * Appends the extents that have data, because a file system answers for a hole
 * without its disk.  Returns the number of their sectors, or -errno.
 */
static int64_t coroutine_fn GRAPH_RDLOCK
list_data(BdrvChild *child, GArray *extents)
{
    int64_t size = bdrv_co_getlength(child->bs);
    int64_t sector = sector_size(child);
    int64_t at = 0, total = 0, bytes;

    for (unsigned i = 0; i < MAX_EXTENTS && at < size; i++, at += bytes) {
        int ret = bdrv_co_block_status(child->bs, at, size - at, &bytes, NULL,
                                       NULL);
        KemariDataExtent extent = { DIV_ROUND_UP(at, sector) };

        if (ret < 0) {
            return ret;
        }
        extent.n = (at + bytes) / sector - extent.first;
        if (!(ret & BDRV_BLOCK_ZERO) && extent.n > 0) {
            g_array_append_val(extents, extent);
            total += extent.n;
        }
    }
    return size < 0 ? size : total;
}

/* Returns the sector with the given @index among those of @extents. */
static int64_t find_sector(const GArray *extents, int64_t index)
{
    const KemariDataExtent *extent = (KemariDataExtent *)extents->data;

    for (; index >= extent->n; extent++) {
        index -= extent->n;
    }
    return extent->first + index;
}

/*
 * Reads a sector from each of N_SAMPLES equal parts of the data.  The choice is
 * random, or the host's page cache would have the sectors of the last test.
 * The last resort is the first sector, which even a nearly empty disk uses.
 */
static bool coroutine_fn GRAPH_RDLOCK
storage_works(BdrvChild *child, bool writes)
{
    g_autoptr(GArray) extents = g_array_new(false, false,
                                            sizeof(KemariDataExtent));
    int64_t total = list_data(child, extents);
    int64_t sector = sector_size(child);
    int64_t readable = -1;
    unsigned good = 0, failed = 0;
    QEMUIOVector qiov;
    QEMU_AUTO_VFREE void *buf = qemu_blockalign(child->bs, sector);

    if (total <= 0) {
        return !total && !writes;
    }
    qemu_iovec_init_buf(&qiov, buf, sector);
    for (unsigned i = 0; i < MAX_READS && good + failed < N_SAMPLES; i++) {
        double part = i % N_SAMPLES + g_random_double();
        int64_t index = i < MAX_READS - 1 ? part / N_SAMPLES * total : 0;
        int64_t offset = find_sector(extents, MIN(index, total - 1)) * sector;

        if (bdrv_co_preadv(child, offset, sector, &qiov, 0) < 0) {
            if (++failed > MAX_FAILED_SAMPLES) {
                return false;
            }
        } else if (!buffer_is_zero(buf, sector)) {
            good++;
            readable = offset;
        } else if (!good) {
            readable = offset;
        }
    }
    return failed <= good &&
           (!writes || bdrv_co_rewrite(child, readable, &qiov) >= 0);
}

bool coroutine_fn kemari_disk_probe_works(BlockBackend *blk, bool writes)
{
    g_autoptr(GPtrArray) storage = NULL;

    GRAPH_RDLOCK_GUARD();
    storage = list_storage(blk);
    /* A rewrite could undo the write of another guest that shares the disk. */
    if (!storage->len ||
        (writes && blk_co_root(blk)->shared_perm & BLK_PERM_WRITE)) {
        return false;
    }
    for (unsigned i = 0; i < storage->len; i++) {
        BdrvChild *child = storage->pdata[i];

        if (!storage_works(child, writes && child->perm & BLK_PERM_WRITE)) {
            return false;
        }
    }
    return true;
}

/* A search for data could block the main loop, so this reads the header. */
void coroutine_fn kemari_disk_probe_wait(BlockBackend *blk)
{
    g_autoptr(GPtrArray) storage = NULL;

    GRAPH_RDLOCK_GUARD();
    storage = list_storage(blk);
    for (unsigned i = 0; i < storage->len; i++) {
        BdrvChild *child = storage->pdata[i];
        int64_t sector = sector_size(child);
        QEMU_AUTO_VFREE void *buf = qemu_blockalign(child->bs, sector);

        bdrv_co_pread(child, 0, sector, buf, 0);
    }
}
