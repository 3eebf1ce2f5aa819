/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Properties of the engine's word-diff.c, on random pages.
 *
 * usage: word_diff same|applies|racing SEED [omit|reread]
 *
 * The last argument damages the encoder, to show that a property can fail.
 */
#include "qemu/osdep.h"

#include <stdatomic.h>

#include "stream.h"

#include "migration/kemari/base/word-diff.h"

#define WORDS (KEMARI_PAGE_BYTES / 4)
#define ROUNDS 4000
#define OVERLAPS 100 /* diffs during which the other thread has written */
#define CANARY 0x5a
#define SKIPPED 77

struct result {
    uint32_t base[WORDS];
    uint8_t diff[KEMARI_DIFF_MAX + 64];
    size_t size;
};

static GRand *dice;
static const char *fault = "";
static uint32_t page[WORDS], base[WORDS];
static atomic_uint writes;
static atomic_bool ended;

static unsigned roll(GRand *from, unsigned sides)
{
    return g_rand_int(from) % sides;
}

/* Changes no word, all, or some in between. A change may be a single bit. */
static void make_pages(void)
{
    unsigned one_in = 1u << roll(dice, 12);

    for (size_t i = 0; i < WORDS; i++) {
        base[i] = roll(dice, 4) ? g_rand_int(dice) << i % 32 : 0;
        page[i] = base[i];
        if (roll(dice, one_in) == 0) {
            page[i] ^= (roll(dice, 2) ? UINT32_MAX : 1) << roll(dice, 32);
        }
    }
}

/* The base gets the first changed word, so the diff lacks it. */
static void omit_word(struct result *r)
{
    for (size_t i = 0; i < WORDS; i++) {
        uint32_t word = qatomic_read__nocheck(&page[i]);

        if (word != r->base[i]) {
            r->base[i] = word;
            return;
        }
    }
}

static void encode(KemariDiffEncoder *encoder, struct result *r)
{
    KemariPagePair pair = { page, r->base };
    bool damaged = encoder == kemari_diff_encode;

    memcpy(r->base, base, sizeof(base));
    memset(r->diff, CANARY, sizeof(r->diff));
    if (damaged && strcmp(fault, "omit") == 0) {
        omit_word(r);
    }
    r->size = encoder(pair, pair, r->diff);
    if (damaged && strcmp(fault, "reread") == 0) {
        memcpy(r->base, page, sizeof(page));
    }
    for (size_t i = KEMARI_DIFF_MAX; i < sizeof(r->diff); i++) {
        check(r->diff[i] == CANARY, "the encoder has exceeded its room");
    }
}

/* Applies the diff to `base`, as the standby does to its page. */
static void apply(const struct result *r)
{
    check(kemari_diff_size(r->diff, r->size) == r->size &&
              kemari_diff_size(r->diff, r->size - 1) == 0 &&
              kemari_diff_apply(r->diff, base) == r->size,
          "the size of the diff is wrong");
    check(memcmp(base, r->base, sizeof(base)) == 0,
          "the base differs from what the diff gives");
}

static void check_same(void)
{
    static struct result vector, plain;

    for (unsigned round = 0; round < ROUNDS; round++) {
        make_pages();
        encode(kemari_diff_encode, &vector);
        encode(kemari_diff_encode_plain, &plain);
        check(vector.size == plain.size &&
                  memcmp(vector.diff, plain.diff, plain.size) == 0 &&
                  memcmp(vector.base, plain.base, sizeof(base)) == 0,
              "the encoders differ");
    }
}

static void check_applies(KemariDiffEncoder *encoder)
{
    static struct result r;

    for (unsigned round = 0; round < ROUNDS; round++) {
        size_t size = KEMARI_DIFF_MIN, last_line = SIZE_MAX;

        make_pages();
        for (size_t i = 0; i < WORDS; i++) {
            if (page[i] != base[i]) {
                size += i / 16 == last_line ? 4 : 6;
                last_line = i / 16;
            }
        }
        encode(encoder, &r);
        apply(&r);
        check(memcmp(base, page, sizeof(page)) == 0, "the page differs");
        check(r.size == size, "the diff has more than the changed words");
    }
}

/* With few values, a word often returns to what the base has. */
static void *rewrite(void *seed)
{
    g_autoptr(GRand) own = g_rand_new_with_seed(*(uint32_t *)seed);

    while (!ended) {
        __atomic_store_n(&page[roll(own, WORDS)], roll(own, 3),
                         __ATOMIC_RELAXED);
        writes++;
    }
    return NULL;
}

static void check_racing(KemariDiffEncoder *encoder)
{
    static struct result r;
    uint32_t seed = g_rand_int(dice);
    unsigned overlaps = 0;
    GThread *guest;

    ended = false;
    guest = g_thread_new("guest", rewrite, &seed);
    for (unsigned round = 0; round < ROUNDS || overlaps < OVERLAPS; round++) {
        unsigned before = writes;

        encode(encoder, &r);
        overlaps += writes != before;
        apply(&r);
    }
    ended = true;
    g_thread_join(guest);
    encode(encoder, &r);
    apply(&r);
    check(memcmp(base, page, sizeof(page)) == 0,
          "the page differs after the last write");
}

int main(int argc, char **argv)
{
    void (*property)(KemariDiffEncoder * encoder);

    check(argc == 3 || argc == 4, "wrong number of arguments");
    dice = g_rand_new_with_seed((uint32_t)strtoull(argv[2], NULL, 10));
    fault = argc == 4 ? argv[3] : "";
    if (strcmp(argv[1], "same") == 0) {
        if (kemari_diff_encode == kemari_diff_encode_plain) {
            return SKIPPED;
        }
        check_same();
        return 0;
    }
    property = strcmp(argv[1], "racing") == 0 ? check_racing : check_applies;
    property(kemari_diff_encode);
    property(kemari_diff_encode_plain);
    return 0;
}
