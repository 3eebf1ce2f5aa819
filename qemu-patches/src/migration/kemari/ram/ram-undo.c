/*
 * Kemari: an undo log for guest RAM
 *
 * Devices write to RAM when they load their state and when they are reset.  A
 * standby does both in a trial load, but the primary would never send the
 * affected pages again.  So the trial's writes are undone.
 *
 * The guest's main memory is too large to copy.  A page of it is saved when the
 * memory API first hands out a pointer for writing.  The other RAM blocks, such
 * as video RAM, are saved entirely, because their devices keep such pointers.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/target_page.h"
#include "migration/misc.h"
#include "migration/ram-undo.h"
#include "migration/ram.h"
#include "qemu/cutils.h"
#include "qemu/main-loop.h"
#include "qemu/rcu.h"
#include "system/hostmem.h"
#include "migration/kemari/base/compat.h"

bool ram_undo_active;

/*
 * This table maps the host address of a page to a copy, or to NULL for a page
 * of zeroes.  It is protected by the BQL.
 */
static GHashTable *saved_pages;
static bool paused; /* protected by the BQL */

void ram_undo_pause(bool pause)
{
    paused = pause;
}

void ram_undo_save(RAMBlock *rb, uint64_t offset, uint64_t length)
{
    size_t size = qemu_target_page_size();
    uint64_t end = MIN(offset + length, rb->used_length);

    /* Loading and resetting need the BQL, also in the vCPU threads. */
    if (!bql_locked() || paused) {
        return;
    }
    for (uint64_t at = ROUND_DOWN(offset, size); at < end; at += size) {
        uint8_t *page = rb->host + at;

        if (!g_hash_table_contains(saved_pages, page)) {
            g_hash_table_insert(saved_pages, page,
                                buffer_is_zero(page, size) ?
                                    NULL : g_memdup2(page, size));
        }
    }
}

void ram_undo_save_physical(uint64_t address, uint64_t length)
{
    MemoryRegionSection section;

    if (!qatomic_read(&ram_undo_active)) {
        return;
    }
    section = memory_region_find(get_system_memory(), address, length);
    if (section.mr && section.mr->ram_block) {
        ram_undo_save(section.mr->ram_block, section.offset_within_region,
                      length);
    }
    memory_region_unref(section.mr);
}

void ram_undo_begin(void)
{
    RAMBlock *rb;

    saved_pages = g_hash_table_new_full(NULL, NULL, NULL, g_free);
    qatomic_set(&ram_undo_active, true);

    RCU_READ_LOCK_GUARD();
    RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
        if (!object_dynamic_cast(memory_region_owner(rb->mr),
                                 TYPE_MEMORY_BACKEND)) {
            ram_undo_save(rb, 0, rb->used_length);
        }
    }
}

/* An unchanged page is not written, so that unused memory stays unallocated. */
static void restore_page(void *page, void *copy, void *opaque)
{
    size_t size = qemu_target_page_size();

    if (copy && memcmp(page, copy, size)) {
        memcpy(page, copy, size);
    } else if (!copy && !buffer_is_zero(page, size)) {
        memset(page, 0, size);
    }
}

void ram_undo_rollback(void)
{
    qatomic_set(&ram_undo_active, false);
    g_hash_table_foreach(saved_pages, restore_page, NULL);
    g_clear_pointer(&saved_pages, g_hash_table_unref);
}
