/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The engine only receives this format; see its old-pages.h. */
#include "qemu/osdep.h"

#include "old_sender.h"
#include "stream.h"

#include "migration/kemari/stream/checkpoint.h"
#include "migration/xbzrle.h"
#include "qemu/bswap.h"

#define WAYS 16
#define BLOCK_STAGGER 1021
#define RUN_PAGES 32

struct slot {
    uint64_t id;
    uint8_t data[FUZZ_PAGE];
};

static GQueue sets[FUZZ_OLD_SETS]; /* struct slot, the last used one first */
static size_t run_at, run_pages;

void fuzz_old_reset(void)
{
    for (size_t i = 0; i < FUZZ_OLD_SETS; i++) {
        g_queue_clear_full(&sets[i], g_free);
    }
}

/* Appends a big-endian number of `size` bytes. */
static void put(uint64_t value, unsigned size)
{
    uint8_t bytes[8];

    stq_be_p(bytes, value);
    g_byte_array_append(fuzz_sent, bytes + 8 - size, size);
}

static struct slot *use_slot(uint64_t id)
{
    uint64_t n = KEMARI_PAGE_NUMBER(id) + KEMARI_PAGE_BLOCK(id) * BLOCK_STAGGER;
    GQueue *set = &sets[n % FUZZ_OLD_SETS];
    struct slot *slot = NULL;

    for (GList *way = set->head; way && !slot; way = way->next) {
        slot = ((struct slot *)way->data)->id == id ? way->data : NULL;
    }
    if (slot) {
        g_queue_remove(set, slot);
    } else {
        slot = g_new0(struct slot, 1);
        slot->id = id;
    }
    g_queue_push_head(set, slot);
    if (set->length > WAYS) {
        g_free(g_queue_pop_tail(set));
    }
    return slot;
}

static void put_page(uint64_t id, const uint8_t *data)
{
    struct slot *slot = use_slot(id);
    uint8_t delta[FUZZ_PAGE];
    int len = xbzrle_encode_buffer(slot->data, (uint8_t *)data, FUZZ_PAGE,
                                   delta, FUZZ_PAGE / 2);
    unsigned size = len < 0 ? FUZZ_PAGE : len;

    if (run_pages++ % RUN_PAGES == 0) {
        put(0, 4);
        run_at = fuzz_sent->len;
    }
    put(size, 2);
    g_byte_array_append(fuzz_sent, len < 0 ? data : delta, size);
    stl_be_p(fuzz_sent->data + run_at - 4, fuzz_sent->len - run_at);
    memcpy(slot->data, data, FUZZ_PAGE);
}

void fuzz_old_send(const KemariCheckpoint *c, const struct fuzz_page *pages,
                   uint32_t n)
{
    size_t at = 0;

    put(MAGIC_CKPT, 4);
    put(c->flags, 4);
    put(c->seq, 8);
    put(n, 4);
    put(c->device_len, 4);
    put(0, 4);
    for (uint32_t i = 0; i < n; i++) {
        put(pages[i].id, 8);
    }
    run_pages = 0;
    for (uint32_t i = 0; i < n; i++) {
        put_page(pages[i].id, pages[i].data);
    }
    for (; at + FUZZ_PAGE <= c->device_len; at += FUZZ_PAGE) {
        put_page(KEMARI_PAGE(UINT16_MAX, at / FUZZ_PAGE), c->device + at);
    }
    g_byte_array_append(fuzz_sent, c->device + at, c->device_len - at);
    put(MAGIC_COMMIT, 4);
    put(0, 4);
    put(c->seq, 8);
}

void fuzz_old_send_data(const uint8_t *data, size_t len)
{
    run_pages = 0;
    for (size_t at = 0; at < len; at += FUZZ_PAGE) {
        put_page(KEMARI_PAGE(UINT16_MAX - 1, 0), data + at);
    }
}
