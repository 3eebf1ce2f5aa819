/*
 * Kemari: the words in which a page differs from its base
 *
 * The encoders make two passes.  The first finds the changed lines, and is
 * limited by the memory's speed.  The second reads each of those once more, and
 * takes the diff and the new base from that one read.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qemu/atomic.h"
#include "qemu/bswap.h"
#include "qemu/host-utils.h"
#include "word-diff.h"

#define WORD_BYTES KEMARI_WORD_BYTES
#define LINE_WORDS 16
#define MASK_BYTES (LINE_WORDS / 8)
#define LINE_BYTES (LINE_WORDS * WORD_BYTES)
#define LINES (KEMARI_PAGE_BYTES / LINE_BYTES)

/* The CPU's own prefetcher starts over in each page. */
static inline void prefetch_line(KemariPagePair next, unsigned line)
{
    __builtin_prefetch(next.page + line * LINE_BYTES, 0, 2);
    __builtin_prefetch(next.base + line * LINE_BYTES, 0, 2);
}

size_t kemari_diff_encode_plain(KemariPagePair pair, KemariPagePair next,
                                uint8_t *diff)
{
    const uint32_t *page = pair.page;
    uint32_t *base = pair.base;
    uint8_t *mask = diff + KEMARI_DIFF_MIN, *to;
    uint64_t lines = 0;

    for (unsigned line = 0; line < LINES; line++) {
        uint32_t changed = 0;

        prefetch_line(next, line);
        for (unsigned i = 0; i < LINE_WORDS; i++) {
            changed |= page[line * LINE_WORDS + i] ^
                       base[line * LINE_WORDS + i];
        }
        lines |= (uint64_t)!!changed << line;
    }
    stq_le_p(diff, lines);
    for (to = mask + ctpop64(lines) * MASK_BYTES; lines; lines &= lines - 1) {
        unsigned first = ctz64(lines) * LINE_WORDS, words = 0;

        for (unsigned i = 0; i < LINE_WORDS; i++) {
            uint32_t word = qatomic_read(&page[first + i]);
            bool changed = word != base[first + i];

            base[first + i] = word;
            stl_he_p(to, word);
            to += changed * WORD_BYTES;
            words |= changed << i;
        }
        stw_le_p(mask, words);
        mask += MASK_BYTES;
    }
    return to - diff;
}

KemariDiffEncoder *kemari_diff_encode = kemari_diff_encode_plain;

#ifdef CONFIG_AVX2_OPT
#include <immintrin.h>
#include "host/cpuinfo.h"

#define VECTOR_WORDS 8

/* For each mask of a vector, the permutation that moves its words ahead */
static uint8_t packing[1 << VECTOR_WORDS][VECTOR_WORDS];

/* The compiler must not read a page twice. */
typedef const volatile __m256i_u GuestVector;

/* Appends the changed words of one vector to *@to, and returns their mask. */
static inline unsigned __attribute__((target("avx2,popcnt")))
encode_vector(const __m256i *page, __m256i *base, uint8_t **to)
{
    __m256i new = *(GuestVector *)page;
    __m256i same = _mm256_cmpeq_epi32(new, _mm256_loadu_si256(base));
    unsigned words = _mm256_movemask_ps(_mm256_castsi256_ps(same)) ^ UINT8_MAX;
    __m256i order =
        _mm256_cvtepu8_epi32(_mm_loadl_epi64((const void *)packing[words]));

    _mm256_storeu_si256(base, new);
    _mm256_storeu_si256((void *)*to, _mm256_permutevar8x32_epi32(new, order));
    *to += __builtin_popcount(words) * WORD_BYTES;
    return words;
}

static size_t __attribute__((target("avx2,popcnt")))
encode_avx2(KemariPagePair pair, KemariPagePair next, uint8_t *diff)
{
    const __m256i *page = pair.page;
    __m256i *base = pair.base;
    uint8_t *mask = diff + KEMARI_DIFF_MIN, *to;
    uint64_t lines = 0;

    for (unsigned line = 0; line < LINES; line++) {
        const __m256i *a = page + 2 * line, *b = base + 2 * line;
        __m256i changed =
            (_mm256_loadu_si256(a) ^ _mm256_loadu_si256(b)) |
            (_mm256_loadu_si256(a + 1) ^ _mm256_loadu_si256(b + 1));

        prefetch_line(next, line);
        lines |= (uint64_t)!_mm256_testz_si256(changed, changed) << line;
    }
    stq_le_p(diff, lines);
    to = mask + __builtin_popcountll(lines) * MASK_BYTES;
    for (; lines; lines &= lines - 1) {
        unsigned at = 2 * ctz64(lines);

        *mask++ = encode_vector(page + at, base + at, &to);
        *mask++ = encode_vector(page + at + 1, base + at + 1, &to);
    }
    return to - diff;
}

static void __attribute__((constructor)) kemari_diff_init(void)
{
    for (unsigned words = 0; words < ARRAY_SIZE(packing); words++) {
        uint8_t *order = packing[words];

        for (unsigned rest = words; rest; rest &= rest - 1) {
            *order++ = ctz32(rest);
        }
    }
    if (cpuinfo_init() & CPUINFO_AVX2) {
        kemari_diff_encode = encode_avx2;
    }
}
#endif

/* Counts the bits in @n bytes of masks. */
static size_t count_words(const uint8_t *masks, size_t n)
{
    size_t words = 0, at = 0;
    uint64_t rest = 0;

    for (; at + sizeof(uint64_t) <= n; at += sizeof(uint64_t)) {
        words += ctpop64(ldq_he_p(masks + at));
    }
    for (; at < n; at++) {
        rest = rest << 8 | masks[at];
    }
    return words + ctpop64(rest);
}

size_t kemari_diff_size(const uint8_t *diff, size_t room)
{
    size_t masks, size;

    if (room < KEMARI_DIFF_MIN) {
        return 0;
    }
    masks = ctpop64(ldq_le_p(diff)) * MASK_BYTES;
    size = KEMARI_DIFF_MIN + masks;
    if (size <= room) {
        size += count_words(diff + KEMARI_DIFF_MIN, masks) * WORD_BYTES;
    }
    return size <= room ? size : 0;
}

size_t kemari_diff_masks_size(const uint8_t *diff)
{
    return KEMARI_DIFF_MIN + ctpop64(ldq_le_p(diff)) * MASK_BYTES;
}

unsigned kemari_diff_list_words(const uint8_t *diff, uint16_t *offsets)
{
    const uint8_t *mask = diff + KEMARI_DIFF_MIN;
    uint16_t *to = offsets;

    for (uint64_t lines = ldq_le_p(diff); lines;
         lines &= lines - 1, mask += MASK_BYTES) {
        uint16_t line = ctz64(lines) * LINE_BYTES;
        unsigned words = lduw_le_p(mask);

        if (words == UINT16_MAX) {
            for (unsigned i = 0; i < LINE_WORDS; i++) {
                *to++ = line + i * WORD_BYTES;
            }
            continue;
        }
        for (; words; words &= words - 1) {
            *to++ = line + ctz32(words) * WORD_BYTES;
        }
    }
    return to - offsets;
}

size_t kemari_diff_apply(const uint8_t *diff, void *base)
{
    uint64_t lines = ldq_le_p(diff);
    const uint8_t *mask = diff + KEMARI_DIFF_MIN;
    const uint8_t *from = mask + ctpop64(lines) * MASK_BYTES;

    for (; lines; lines &= lines - 1, mask += MASK_BYTES) {
        uint8_t *line = base + ctz64(lines) * LINE_BYTES;
        unsigned words = lduw_le_p(mask);

        if (words == UINT16_MAX) {
            memcpy(line, from, LINE_BYTES);
            from += LINE_BYTES;
            continue;
        }
        for (; words; words &= words - 1, from += WORD_BYTES) {
            memcpy(line + ctz32(words) * WORD_BYTES, from, WORD_BYTES);
        }
    }
    return from - diff;
}
