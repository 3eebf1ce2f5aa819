/*
 * Kemari: the staging buffer, which holds one checkpoint
 *
 * The primary fills its buffer while the guest is frozen.  The standby
 * receives into its own, so that an incomplete checkpoint never reaches guest
 * RAM.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/target_page.h"
#include "migration/misc.h"
#include "migration/ram.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "qemu/rcu.h"
#include "qemu/units.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/lazy-alloc.h"
#include "migration/kemari/base/settings.h"
#include "checkpoint.h"
#include "delta.h"

/*
 * Returns the present or the @maximum number of pages in all migrated RAM
 * blocks.  The handshake has compared only the former.
 */
static uint64_t total_pages(bool maximum)
{
    RAMBlock *rb;
    uint64_t n = 0;

    RCU_READ_LOCK_GUARD();
    RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
        n += (maximum ? rb->max_length : rb->used_length) /
             qemu_target_page_size();
    }
    return n;
}

/* This much of the staging buffer stays resident, to avoid page faults. */
#define RESIDENT_BYTES (32 * MiB)

/* The rest stays for this long after its last use. */
#define TRIM_DELAY_US (2 * G_USEC_PER_SEC)

void kemari_checkpoint_init(KemariCheckpoint *c)
{
    memset(c, 0, sizeof(*c));
    c->max_pages = MIN(total_pages(true),
                       kemari_settings->staging / qemu_target_page_size());
    c->table = kemari_alloc_lazy(c->max_pages * sizeof(uint64_t));
    c->pages = kemari_alloc_lazy(c->max_pages * qemu_target_page_size());
    c->held = g_byte_array_new();
    c->delta = kemari_delta_new(total_pages(false));
    /* Fault the resident part in now, rather than during a checkpoint. */
    memset(c->pages, 0,
           MIN(RESIDENT_BYTES, c->max_pages * qemu_target_page_size()));
    memset(c->table, 0,
           MIN(RESIDENT_BYTES / qemu_target_page_size(), c->max_pages) *
               sizeof(uint64_t));
}

void kemari_checkpoint_destroy(KemariCheckpoint *c)
{
    munmap(c->table, c->max_pages * sizeof(uint64_t));
    munmap(c->pages, c->max_pages * qemu_target_page_size());
    g_byte_array_unref(c->held);
    g_clear_pointer(&c->delta, kemari_delta_free);
    g_free(c->first);
    if (c->slots) {
        munmap(c->slot, c->slots * sizeof(uint32_t));
    }
    if (c->device_alloc) {
        g_free(c->device);
    }
}

void kemari_checkpoint_trim(KemariCheckpoint *c)
{
    size_t used = (size_t)c->n_pages * qemu_target_page_size();

    if (used > RESIDENT_BYTES) {
        c->touched = MAX(c->touched, used);
        c->trim_us = g_get_monotonic_time() + TRIM_DELAY_US;
    } else if (c->touched && g_get_monotonic_time() >= c->trim_us) {
        madvise(c->pages + RESIDENT_BYTES, c->touched - RESIDENT_BYTES,
                MADV_DONTNEED);
        c->touched = 0;
    }
}

uint8_t *kemari_checkpoint_find_page(const KemariCheckpoint *c, uint32_t block,
                                     uint64_t page)
{
    uint32_t slot = c->slot[c->first[block] + page];

    /* The index may be left over from an earlier checkpoint. */
    if (slot >= c->n_pages ||
        c->table[slot] != cpu_to_be64(KEMARI_PAGE(block, page))) {
        return NULL;
    }
    return c->pages + slot * qemu_target_page_size();
}
