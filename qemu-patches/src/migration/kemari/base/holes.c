/*
 * Kemari: the pages of guest RAM that take no memory
 *
 * A page that is not resident is either a hole or in swap.  How to tell them
 * apart depends on what backs the RAM.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <zlib.h>
#include "migration/kemari.h"
#include "migration/ram.h"
#include "qemu/bitops.h"
#include "qemu/cutils.h"
#include "system/system.h"
#include "compat.h"
#include "holes.h"
#include "ram-file.h"
#include "word-diff.h"

#define PAGEMAP_PRESENT BIT_ULL(63)
#define PAGEMAP_SWAPPED BIT_ULL(62)

static RAMBlock *block_of(const void *host)
{
    ram_addr_t offset;

    return qemu_ram_block_from_host((void *)host, false, &offset);
}

/* Returns the number of pages up to the last of the @pages. */
static unsigned extent(unsigned long pages)
{
    return BITS_PER_LONG - clzl(pages);
}

static bool is_hugetlb(const RAMBlock *rb)
{
    return rb->page_size != qemu_real_host_page_size();
}

/* Only a memfd or a tmpfs has seals, and finds its holes cheaply and surely. */
static bool is_tmpfs(RAMBlock *rb)
{
    return rb->fd >= 0 && qemu_ram_is_shared(rb) && !is_hugetlb(rb) &&
           fcntl(rb->fd, F_GET_SEALS) >= 0;
}

/* Returns how many of the first @size bytes at @host in a tmpfs are a hole. */
static size_t hole_bytes(const RAMBlock *rb, const uint8_t *host, size_t size)
{
    off_t offset = rb->fd_offset + (host - rb->host);

    return kemari_ram_file_seek_data(rb->fd, offset, offset + size) - offset;
}

/* Returns true if the @size bytes at @host lie in one hole of a tmpfs. */
static bool is_in_hole(const uint8_t *host, size_t size)
{
    RAMBlock *rb = block_of(host); /* COLO's cache is in none. */

    return rb && is_tmpfs(rb) && hole_bytes(rb, host, size) == size;
}

/* Returns those of the @pages that are not resident. */
static unsigned long find_absent(uint8_t *host, unsigned long pages)
{
    unsigned char resident[BITS_PER_LONG];
    unsigned long absent = 0;

    if (mincore(host, extent(pages) * KEMARI_PAGE_BYTES, resident) < 0) {
        return 0;
    }
    for (unsigned i = 0; i < extent(pages); i++) {
        absent |= resident[i] & 1 ? 0 : BIT(i);
    }
    return absent & pages;
}

static unsigned long find_in_tmpfs(RAMBlock *rb, uint8_t *host,
                                   unsigned long absent)
{
    unsigned long holes = 0;

    while (absent) {
        unsigned first = ctzl(absent), n = ctol(absent >> first);

        n = hole_bytes(rb, host + first * KEMARI_PAGE_BYTES,
                       n * KEMARI_PAGE_BYTES) / KEMARI_PAGE_BYTES;
        holes |= n ? MAKE_64BIT_MASK(first, n) : 0;
        absent &= ~holes & ~BIT(first);
    }
    return holes;
}

/* Returns a descriptor, or -1 if a confined QEMU may not open it. */
static int pagemap_fd(void)
{
    static gsize opened;
    static int fd;

    if (g_once_init_enter(&opened)) {
        fd = qemu_open("/proc/self/pagemap", O_RDONLY, NULL);
        g_once_init_leave(&opened, true);
    }
    return fd;
}

static bool find_in_pagemap(uint8_t *host, unsigned long absent,
                            unsigned long *holes)
{
    uint64_t entries[BITS_PER_LONG];
    ssize_t size = extent(absent) * sizeof(*entries);
    off_t offset = (uintptr_t)host / KEMARI_PAGE_BYTES * sizeof(*entries);

    if (pread(pagemap_fd(), entries, size, offset) != size) {
        return false;
    }
    *holes = absent;
    for (unsigned i = 0; i < extent(absent); i++) {
        if (entries[i] & (PAGEMAP_PRESENT | PAGEMAP_SWAPPED)) {
            *holes &= ~BIT(i);
        }
    }
    return true;
}

static unsigned long find_by_reading(uint8_t *host, unsigned long absent)
{
    unsigned long holes = 0;

    for (; absent; absent &= absent - 1) {
        unsigned i = ctzl(absent);

        if (buffer_is_zero(host + i * KEMARI_PAGE_BYTES, KEMARI_PAGE_BYTES)) {
            holes |= BIT(i);
        }
    }
    return holes;
}

/* Returns the holes among the @absent pages. */
static unsigned long find_among_absent(uint8_t *host, unsigned long absent)
{
    RAMBlock *rb = block_of(host);
    unsigned long holes;

    if (!absent || is_hugetlb(rb)) {
        return absent; /* Huge pages are never swapped. */
    }
    if (is_tmpfs(rb)) {
        return find_in_tmpfs(rb, host, absent);
    }
    if (rb->fd < 0 && !qemu_ram_is_shared(rb) &&
        find_in_pagemap(host, absent, &holes)) {
        return holes;
    }
    return find_by_reading(host, absent);
}

unsigned long kemari_holes_find(uint8_t *host, unsigned long pages)
{
    if (!pages || is_in_hole(host, extent(pages) * KEMARI_PAGE_BYTES)) {
        return pages;
    }
    return find_among_absent(host, find_absent(host, pages));
}

unsigned long kemari_holes_checksum(uint8_t *host, unsigned n, uint32_t *crcs)
{
    unsigned long pages = MAKE_64BIT_MASK(0, n);
    unsigned long data = pages & ~kemari_holes_find(host, pages);
    unsigned long swapped = data ? find_absent(host, data) : 0;

    for (unsigned i = 0; i < n; i++, host += KEMARI_PAGE_BYTES) {
        crcs[i] = data & ~swapped & BIT(i) ? crc32(0, host, KEMARI_PAGE_BYTES) :
                                             KEMARI_HOLE_CRC;
    }
    return swapped;
}

bool kemari_page_is_zero(const void *host, size_t size)
{
    return is_in_hole(host, size) || buffer_is_zero(host, size);
}

static void clear_pages(uint8_t *host, const uint8_t *end)
{
    for (; host < end; host += KEMARI_PAGE_BYTES) {
        ram_handle_zero(host, KEMARI_PAGE_BYTES);
    }
}

void kemari_holes_punch(uint8_t *host, size_t size)
{
    RAMBlock *rb = block_of(host);
    uint64_t begin = ROUND_UP(host - rb->host, rb->page_size);
    uint64_t end = ROUND_DOWN(host - rb->host + size, rb->page_size);

    if (begin >= end || should_mlock(mlock_state) ||
        ram_block_discard_is_disabled() ||
        ram_block_discard_range(rb, begin, end - begin)) {
        clear_pages(host, host + size);
        return;
    }
    clear_pages(host, rb->host + begin);
    clear_pages(rb->host + end, host + size);
}
