/*
 * Kemari: replication of pflash images
 *
 * UEFI keeps its variables in pflash.  With replicated disks, the guest may
 * boot on the standby's host after a power failure, and needs the boot entries
 * that match its disks.  Flash memory is a RAM block, so the standby only has
 * to store the pages that it receives.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/target_page.h"
#include "hw/block/flash.h"
#include "hw/sysbus.h"
#include "qapi/error.h"
#include "qemu/error-report.h"
#include "system/block-backend.h"
#include "migration/kemari/stream/checkpoint.h"
#include "migration/kemari/stream/records.h"
#include "disks.h"
#include "flash.h"

typedef struct KemariFlash {
    BlockBackend *blk;
    uint32_t block;             /* index of its RAM block */
    struct iovec memory;
    uint64_t start, end; /* unwritten range; @end is 0 if there is none */
} KemariFlash;

/*
 * The standby's stream thread uses this list, or the main loop while that
 * thread waits.
 */
static GSList *flashes;

/* Lists the flash whose RAM block is @mr.  All of it starts as unwritten. */
static void add_flash(BlockBackend *blk, MemoryRegion *mr)
{
    g_autoptr(GArray) ram = kemari_records_list_ram();

    for (uint32_t i = 0; i < ram->len; i++) {
        KemariFlash flash = { blk, i, g_array_index(ram, struct iovec, i) };

        if (flash.memory.iov_base == memory_region_get_ram_ptr(mr)) {
            flash.end = flash.memory.iov_len;
            flashes = g_slist_append(flashes, g_memdup2(&flash, sizeof(flash)));
        }
    }
}

static void flushed(void *opaque, int ret)
{
    if (ret < 0) {
        warn_report("the UEFI variables can't be flushed: %s", strerror(-ret));
    }
}

bool kemari_flash_attach(bool standby, Error **errp)
{
    g_clear_slist(&flashes, g_free);
    for (BlockBackend *blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        Object *dev = object_dynamic_cast(OBJECT(blk_get_attached_dev(blk)),
                                          TYPE_PFLASH_CFI01);

        if (!dev || !blk_bs(blk) || !blk_supports_write_perm(blk)) {
            continue;
        }
        if (!standby) {
            /*
             * The device flushes only the writes that it makes while
             * protected.
             */
            blk_aio_flush(blk, flushed, NULL);
            continue;
        }
        if (!kemari_disk_activate(blk, errp)) {
            return false;
        }
        add_flash(blk, sysbus_mmio_get_region(SYS_BUS_DEVICE(dev), 0));
    }
    return true;
}

bool kemari_flash_note_pages(const KemariCheckpoint *c)
{
    size_t page_size = qemu_target_page_size();
    bool changed = false;

    for (GSList *at = flashes; at; at = at->next) {
        KemariFlash *flash = at->data;

        for (uint32_t i = 0; i < c->table->len; i++) {
            /* The table has each page's RAM block index and page number. */
            uint64_t page = g_array_index(c->table, uint64_t, i);
            uint64_t offset = KEMARI_PAGE_NUMBER(page) * page_size;

            if (KEMARI_PAGE_BLOCK(page) == flash->block) {
                flash->start = flash->end ? MIN(flash->start, offset) : offset;
                flash->end = MAX(flash->end, offset + page_size);
            }
        }
        changed |= flash->end > 0;
    }
    return changed;
}

bool coroutine_fn kemari_flash_store(Error **errp)
{
    for (GSList *at = flashes; at; at = at->next) {
        KemariFlash *flash = at->data;
        int ret;

        if (!flash->end) {
            continue;
        }
        ret = blk_co_pwrite(flash->blk, flash->start, flash->end - flash->start,
                            flash->memory.iov_base + flash->start, 0);
        if (ret >= 0) {
            ret = blk_co_flush(flash->blk);
        }
        if (ret < 0) {
            error_setg_errno(errp, -ret, "its disk with the UEFI variables "
                             "can't be written");
            return false;
        }
        flash->end = 0;
    }
    return true;
}

bool kemari_flash_write_all(void)
{
    for (BlockBackend *blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        Object *dev = object_dynamic_cast(OBJECT(blk_get_attached_dev(blk)),
                                          TYPE_PFLASH_CFI01);
        MemoryRegion *mr;

        if (!dev || !blk_bs(blk) || !blk_supports_write_perm(blk)) {
            continue;
        }
        mr = sysbus_mmio_get_region(SYS_BUS_DEVICE(dev), 0);
        if (blk_pwrite(blk, 0, memory_region_size(mr),
                       memory_region_get_ram_ptr(mr), 0) < 0) {
            return false;
        }
    }
    return true;
}
