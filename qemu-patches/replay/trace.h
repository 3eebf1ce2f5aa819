/*
 * Kemari's native benchmark: the format of a trace
 *
 * A trace is a series of ticks, in the host's byte order.  A tick is what a
 * guest has done in a short time: its TraceTick is followed by its disk
 * requests, and then by its stores.  tests/bench/native/traces.py writes this
 * format too.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef REPLAY_TRACE_H
#define REPLAY_TRACE_H

#define TRACE_PAGE_SIZE 4096
#define TRACE_PAGE_WORDS (TRACE_PAGE_SIZE / 8)

typedef struct TraceTick {
    uint32_t size;              /* in bytes, with all that follows */
    uint32_t instructions;
    uint32_t replies;           /* TCP segments with data */
    uint32_t reply_bytes;       /* the sum of their payloads */
    uint32_t requests;
    uint32_t stores;
} TraceTick;

typedef enum TraceRequestKind {
    TRACE_WRITE,
    TRACE_WRITE_MORE,           /* another buffer of the same write */
    TRACE_FLUSH,
} TraceRequestKind;

typedef struct TraceRequest {
    uint32_t kind;
    uint32_t bytes;
    uint64_t disk_offset;
    uint64_t ram_offset;
} TraceRequest;

/*
 * The changes to one page, of which there may be none.  A uint64_t follows for
 * each changed word, and then their uint16_t indices, padded to 8 bytes.  The
 * values are XORed into the page, so concurrent ticks change the same bytes in
 * either order.
 */
typedef struct TraceStore {
    uint32_t page;
    uint16_t words;
    uint16_t random;            /* Fill the page with random data instead. */
} TraceStore;

static inline const TraceRequest *trace_requests(const TraceTick *tick)
{
    return (const TraceRequest *)(tick + 1);
}

static inline const TraceStore *trace_first_store(const TraceTick *tick)
{
    return (const TraceStore *)(trace_requests(tick) + tick->requests);
}

static inline const TraceStore *trace_next_store(const TraceStore *store)
{
    return store + 1 + store->words + DIV_ROUND_UP(store->words, 4);
}

#endif
