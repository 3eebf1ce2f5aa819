/*
 * Kemari: the rotating check of the standby's memory against the guest's
 *
 * The pages are read while the guest runs, before the checkpoint that carries
 * their checksums.  If the dirty log is right, each of them is in one of two
 * cases after that capture:
 *
 * - The capture has not taken the page.  Then it has not changed since the
 *   previous checkpoint, and the standby must have what was read.
 * - The capture has taken it, so the standby must have its shadow.  Without a
 *   shadow, the page is left to the next pass.
 *
 * DMA is an exception, because its pages get dirty only when it ends.  So the
 * freeze marks those of the pages dirty that are still mapped for writing.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <zlib.h>
#include "qemu/bitmap.h"
#include "qemu/bswap.h"
#include "system/dma-writes.h"
#include "migration/kemari/base/holes.h"
#include "migration/kemari/stream/handshake.h"
#include "migration/kemari/stream/records.h"
#include "migration/kemari/stream/shadows.h"
#include "ram-check.h"

/* At 10 MiB/s, each side needs about 0.5% of a core, and 4 GiB take 410 s. */
#define MAX_PAGES_PER_S 2560

/*
 * A pass takes at least as long as the stream has lasted, up to this time.  So
 * a new standby is checked at once, and a small guest costs less from then on.
 */
#define PASS_US (300 * G_USEC_PER_SEC)

typedef struct KemariPageCheck {
    enum { CHECK_SKIPPED, CHECK_READ, CHECK_TAKEN } state;
    uint32_t crc;               /* with CHECK_READ */
} KemariPageCheck;

static struct {
    int64_t began_us;
    int64_t paid_us;            /* The pages for this time have been read. */

    /* The @n pages for the next checkpoint */
    uint32_t block;
    uint64_t first;
    uint32_t n;
    uint8_t *host;
    KemariPageCheck pages[KEMARI_MAX_CHECKS];
} check;

void kemari_ram_check_begin(void)
{
    check.began_us = check.paid_us = g_get_monotonic_time();
    check.n = 0;
}

static uint64_t block_pages(const GArray *ram, uint32_t block)
{
    return g_array_index(ram, struct iovec, block).iov_len / KEMARI_PAGE_BYTES;
}

/* Returns the time that each page may take. */
static int64_t page_us(const GArray *ram, int64_t now_us)
{
    int64_t pass_us = MIN(now_us - check.began_us, PASS_US), n_pages = 0;

    for (uint32_t block = 0; block < ram->len; block++) {
        n_pages += block_pages(ram, block);
    }
    return MAX(pass_us / n_pages, G_USEC_PER_SEC / MAX_PAGES_PER_S);
}

/* Chooses the pages that are due, as far as one RAM block has them. */
static void choose_pages(void)
{
    g_autoptr(GArray) ram = kemari_records_list_ram();
    int64_t now_us = g_get_monotonic_time(), us = page_us(ram, now_us);

    while (check.block >= ram->len ||
           check.first >= block_pages(ram, check.block)) {
        check.block = (check.block + 1) % ram->len;
        check.first = 0;
    }
    check.paid_us = MAX(check.paid_us, now_us - KEMARI_MAX_CHECKS * us);
    check.n = MIN((now_us - check.paid_us) / us,
                  block_pages(ram, check.block) - check.first);
    check.paid_us += check.n * us;
    check.host = g_array_index(ram, struct iovec, check.block).iov_base +
                 check.first * KEMARI_PAGE_BYTES;
}

static void read_pages(uint32_t first, unsigned n)
{
    uint32_t crcs[BITS_PER_LONG];
    unsigned long swapped =
        kemari_holes_checksum(check.host + first * KEMARI_PAGE_BYTES, n, crcs);

    for (unsigned i = 0; i < n; i++) {
        check.pages[first + i] = (KemariPageCheck) {
            swapped & BIT(i) ? CHECK_SKIPPED : CHECK_READ, crcs[i]
        };
    }
}

void kemari_ram_check_read(void)
{
    /*
     * The trial loads of an older standby can change the page of kvmclock.  No
     * synchronization repairs that, so each pass would end the pair.
     */
    if (kemari_handshake_version() < KEMARI_HOLES_VERSION) {
        return;
    }
    choose_pages();
    for (uint32_t i = 0; i < check.n; i += BITS_PER_LONG) {
        read_pages(i, MIN(check.n - i, BITS_PER_LONG));
    }
}

void kemari_ram_check_frozen(void)
{
    if (check.n) {
        dma_writes_set_dirty(check.host, check.n * KEMARI_PAGE_BYTES);
    }
}

void kemari_ram_check_taken(uint32_t block, unsigned long word,
                            unsigned long pages)
{
    uint64_t first = word * BITS_PER_LONG;

    if (block != check.block || first >= check.first + check.n ||
        first + BITS_PER_LONG <= check.first) {
        return;
    }
    for (; pages; pages &= pages - 1) {
        /* Below the first page, the difference wraps. */
        uint64_t i = first + ctzl(pages) - check.first;

        if (i < check.n) {
            check.pages[i].state = CHECK_TAKEN;
        }
    }
}

/* Returns false if the checksum of the standby's page @i is unknown. */
static bool find_checksum(uint32_t i, uint32_t *crc)
{
    const uint8_t *shadow;

    if (check.pages[i].state != CHECK_TAKEN) {
        *crc = check.pages[i].crc;
        return check.pages[i].state == CHECK_READ;
    }
    shadow = kemari_shadows_find(check.block, check.first + i);
    if (shadow) {
        *crc = crc32(0, shadow, KEMARI_PAGE_BYTES);
    }
    return shadow;
}

void kemari_ram_check_pack(KemariCheckpoint *c)
{
    uint32_t crc;

    c->n_checks = 0;
    for (uint32_t i = 0; i < check.n; i++) {
        if (find_checksum(i, &crc)) {
            c->checks[c->n_checks++] = (KemariWireCheck) {
                cpu_to_be64(KEMARI_PAGE(check.block, check.first + i)),
                cpu_to_be32(crc),
            };
        }
    }
    check.first += check.n;
    check.n = 0;
}
