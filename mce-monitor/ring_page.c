/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Parses one page of the kernel's ring buffer, and checks each length. */
#include "mce-monitor/ring_page.h"

#include <string.h>

/* Linux defines the format in include/linux/ring_buffer.h. */
/* An entry header has a 5-bit type and a 27-bit time delta. */
#define HEADER_SIZE 4
#define TYPE_PADDING 29
#define TYPE_TIME_EXTEND 30
#define TYPE_TIME_STAMP 31
#define TIME_SHIFT 27
/* An absolute timestamp has 59 bits. The page's timestamp supplies the rest. */
#define STAMP_MASK ((UINT64_C(1) << 59) - 1)

/* These bits of the page's `commit` word are the length of the data. */
#define COMMIT_MASK ((UINT64_C(1) << 27) - 1)
/*
 * These flags say that records were lost (SOME), and that their count follows
 * the data (STORED).
 */
#define LOST_STORED (UINT64_C(1) << 30)
#define LOST_SOME (UINT64_C(1) << 31)

static uint32_t u32_at(const uint8_t *bytes)
{
    uint32_t number;

    memcpy(&number, bytes, sizeof(number));
    return number;
}

static uint64_t u64_at(const uint8_t *bytes)
{
    uint64_t number;

    memcpy(&number, bytes, sizeof(number));
    return number;
}

/*
 * A page has a 64-bit timestamp, a `commit` word of 4 or 8 bytes, and the data.
 * `commit` holds the length of the data, and the flags for lost records.
 */
bool kmr_ring_page_open(struct kmr_ring_page *page,
                        const struct kmr_ring_page_layout *layout,
                        const void *bytes, size_t size)
{
    const uint8_t *from = bytes;
    uint64_t commit;

    if (size < layout->data_at || layout->data_at < sizeof(uint64_t) ||
        layout->commit_at + layout->commit_size > layout->data_at ||
        (layout->commit_size != 4 && layout->commit_size != 8)) {
        return false;
    }
    memset(page, 0, sizeof(*page));
    page->time = u64_at(from);
    commit = layout->commit_size == 8 ? u64_at(from + layout->commit_at)
                                      : u32_at(from + layout->commit_at);
    page->data = from + layout->data_at;
    page->used = (size_t)(commit & COMMIT_MASK);
    if (page->used > size - layout->data_at) {
        page->used = size - layout->data_at;
        page->broken = true;
    }
    if (commit & LOST_SOME) {
        if ((commit & LOST_STORED) &&
            size - layout->data_at - page->used >= sizeof(uint64_t)) {
            page->lost = u64_at(page->data + page->used);
        } else {
            page->lost = 1;
            page->lost_some = true;
        }
    }
    return true;
}

/*
 * Skips to the next record, and adds up the time deltas on the way. The type of
 * an entry tells what follows its header:
 * - 1 to 28: a record of that many 32-bit words;
 * - 0: a 32-bit length, and a record;
 * - padding: like 0, or nothing if the delta is 0;
 * - time extend or timestamp: the upper bits of a delta or an absolute time.
 */
bool kmr_ring_page_next(struct kmr_ring_page *page, const uint8_t **ret_record,
                        size_t *ret_size, uint64_t *ret_time_ns)
{
    while (page->used - page->at >= HEADER_SIZE) {
        const uint8_t *entry = page->data + page->at;
        size_t left = page->used - page->at - HEADER_SIZE;
        uint32_t head = u32_at(entry);
        unsigned type = head & 31;
        uint64_t delta = head >> 5;
        size_t size;

        if (type >= TYPE_PADDING || type == 0) {
            if (type == TYPE_PADDING && delta == 0) {
                return false; /* The rest of the page is padding. */
            }
            if (left < sizeof(uint32_t)) {
                page->broken = true;
                return false;
            }
        }
        switch (type) {
        case TYPE_TIME_EXTEND:
            page->time +=
                delta + ((uint64_t)u32_at(entry + HEADER_SIZE) << TIME_SHIFT);
            page->at += HEADER_SIZE + sizeof(uint32_t);
            continue;
        case TYPE_TIME_STAMP:
            page->time = (page->time & ~STAMP_MASK) |
                         ((delta + ((uint64_t)u32_at(entry + HEADER_SIZE)
                                    << TIME_SHIFT)) &
                          STAMP_MASK);
            page->at += HEADER_SIZE + sizeof(uint32_t);
            continue;
        case TYPE_PADDING: /* A filter has discarded this record. */
        case 0:
            /* The length includes its own field. */
            size = u32_at(entry + HEADER_SIZE);
            if (size < sizeof(uint32_t) || size > left) {
                page->broken = true;
                return false;
            }
            page->at += HEADER_SIZE + ((size + 3) & ~(size_t)3);
            entry += HEADER_SIZE + sizeof(uint32_t);
            size -= sizeof(uint32_t);
            break;
        default:
            size = type * sizeof(uint32_t);
            if (size > left) {
                page->broken = true;
                return false;
            }
            page->at += HEADER_SIZE + size;
            entry += HEADER_SIZE;
            break;
        }
        if (page->at > page->used) {
            page->at = page->used; /* Alignment went past the end. */
        }
        page->time += delta;
        if (type == TYPE_PADDING) {
            continue;
        }
        *ret_record = entry;
        *ret_size = size;
        *ret_time_ns = page->time;
        return true;
    }
    return false;
}
