/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The model decodes changes word by word, without any code of the engine. */
#include "qemu/osdep.h"

#include <zlib.h>

#include "ram_model.h"
#include "stream.h"

#include "migration/kemari/stream/stream.h"
#include "qemu/bswap.h"

#define DISCARDED (1ULL << 62)

static const size_t n_pages[] = { FUZZ_BLOCK0, FUZZ_BLOCK1 };
static uint8_t *ram[2], *model[2];

void fuzz_ram_reset(void)
{
    for (size_t i = 0; i < 2; i++) {
        size_t size = n_pages[i] * FUZZ_PAGE;

        if (!ram[i]) {
            ram[i] = g_malloc(size);
            model[i] = g_malloc(size);
        }
        memset(ram[i], 0xa5, size);
        memset(model[i], 0xa5, size);
        fuzz_set_block(i, ram[i], n_pages[i]);
    }
}

void fuzz_ram_check(const char *what)
{
    for (size_t i = 0; i < 2; i++) {
        check(memcmp(ram[i], model[i], n_pages[i] * FUZZ_PAGE) == 0, what);
    }
}

static uint8_t *find_page(uint64_t id)
{
    uint64_t block = KEMARI_PAGE_BLOCK(id);

    check(block < 2, "invalid RAM block");
    check(KEMARI_PAGE_NUMBER(id) < n_pages[block], "invalid page number");
    return model[block] + KEMARI_PAGE_NUMBER(id) * FUZZ_PAGE;
}

static const uint8_t *take(const KemariBatch *batch, size_t *at, size_t size)
{
    check(size <= batch->len - *at, "a change exceeds its batch");
    *at += size;
    return batch->data + *at - size;
}

/* Applies the discard at `at`, which must be number `n` in the list of `c`. */
static void apply_discard(const KemariBatch *batch, size_t *at,
                          const KemariCheckpoint *c, unsigned n)
{
    uint64_t id = ldq_be_p(take(batch, at, 8)) ^ DISCARDED;
    uint64_t count = ldq_be_p(take(batch, at, 8));

    check(n < c->discards->len &&
              g_array_index(c->discards, KemariRange, n).id == id &&
              g_array_index(c->discards, KemariRange, n).n_pages == count,
          "the list lacks a discarded range");
    for (uint64_t i = 0; i < count; i++) {
        memset(find_page(id + i), 0, FUZZ_PAGE);
    }
}

/* Applies the diff at `at`, and returns its page ID. */
static uint64_t apply_diff(const KemariBatch *batch, size_t *at)
{
    uint64_t flagged = ldq_be_p(take(batch, at, 8)), id = flagged & INT64_MAX;
    uint64_t lines = ldq_le_p(take(batch, at, 8));
    const uint8_t *mask = take(batch, at, 2 * (size_t)ctpop64(lines));
    uint8_t *page = find_page(id);

    if (flagged != id) {
        memset(page, 0, FUZZ_PAGE);
    }
    for (size_t line = 0; line < 64; line++) {
        unsigned words = 0;

        if (lines >> line & 1) {
            words = mask[0] | (unsigned)mask[1] << 8;
            mask += 2;
        }
        for (size_t word = 0; words >> word != 0; word++) {
            if (words >> word & 1) {
                memcpy(page + line * 64 + word * 4, take(batch, at, 4), 4);
            }
        }
    }
    return id;
}

bool fuzz_ram_apply(KemariCheckpoint *c)
{
    const KemariBatch *batch;
    Error *err = NULL;
    uint32_t n_checks = c->n_checks;
    bool equal = true;
    unsigned n = 0, n_discards = 0;

    fuzz_ram_check("guest RAM has changed before the commit");
    QSIMPLEQ_FOREACH(batch, &c->changes.batches, next)
    {
        for (size_t at = 0; at < batch->len;) {
            if (batch->data[at] & DISCARDED >> 56) {
                apply_discard(batch, &at, c, n_discards++);
                continue;
            }
            check(n < c->table->len && g_array_index(c->table, uint64_t, n++) ==
                                           apply_diff(batch, &at),
                  "the table lacks a changed page");
        }
    }
    check(n == c->table->len && n_discards == c->discards->len &&
              n + n_discards == c->changes.n_pages,
          "the pages are not counted right");
    for (uint32_t i = 0; i < n_checks; i++) {
        const uint8_t *page = find_page(be64_to_cpu(c->checks[i].page_id));

        equal &= crc32(0, page, FUZZ_PAGE) == be32_to_cpu(c->checks[i].crc);
    }
    kemari_stream_apply_checkpoint(c, NULL);
    check(kemari_stream_verify_checkpoint(c, &err) == equal && !err == equal,
          "the verdict on the checksums is wrong");
    c->n_checks = n_checks; /* The caller may encode `c` again. */
    fuzz_ram_check("guest RAM differs from the model");
    error_free(err);
    return equal;
}
