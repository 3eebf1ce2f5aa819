/*
 * Kemari: the guest memory that devices have mapped for writing
 *
 * The table is kept even without a pair, because a disk read may hang since
 * long before the pair began.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/cpu-common.h"
#include "qemu/lockable.h"
#include "system/dma-writes.h"

/* The mappings that begin at one address */
typedef struct KemariMapping {
    unsigned count;
    size_t size;                /* of the largest */
} KemariMapping;

static QemuMutex lock;
static GHashTable *mappings;    /* from the host address to a KemariMapping */

static void __attribute__((constructor)) dma_writes_init(void)
{
    qemu_mutex_init(&lock);
    mappings = g_hash_table_new_full(NULL, NULL, NULL, g_free);
}

void dma_writes_begin(void *host, size_t size)
{
    KemariMapping *mapping;

    QEMU_LOCK_GUARD(&lock);
    mapping = g_hash_table_lookup(mappings, host);
    if (!mapping) {
        mapping = g_new0(KemariMapping, 1);
        g_hash_table_insert(mappings, host, mapping);
    }
    mapping->count++;
    mapping->size = MAX(mapping->size, size);
}

void dma_writes_end(void *host)
{
    KemariMapping *mapping;

    QEMU_LOCK_GUARD(&lock);
    mapping = g_hash_table_lookup(mappings, host);
    if (mapping && !--mapping->count) {
        g_hash_table_remove(mappings, host);
    }
}

static void set_overlap_dirty(void *host, void *value, void *opaque)
{
    const KemariMapping *mapping = value;
    const struct iovec *range = opaque;
    void *begin = MAX(host, range->iov_base);
    void *end = MIN(host + mapping->size, range->iov_base + range->iov_len);

    if (begin < end) {
        ram_addr_t offset;
        RAMBlock *rb = qemu_ram_block_from_host(begin, false, &offset);

        qemu_ram_set_dirty(rb, offset, end - begin);
    }
}

void dma_writes_set_dirty(void *host, size_t size)
{
    struct iovec range = { host, size };

    QEMU_LOCK_GUARD(&lock);
    g_hash_table_foreach(mappings, set_overlap_dirty, &range);
}
