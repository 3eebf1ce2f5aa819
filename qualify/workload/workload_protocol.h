/* SPDX-License-Identifier: GPL-2.0-or-later */

/*
 * This header defines the protocol between the test workload and its client,
 * and the format of the records on the disk. Both programs are built from this
 * tree for x86-64, so the structures are sent in their native layout.
 */
#ifndef QUALIFY_WORKLOAD_PROTOCOL_H
#define QUALIFY_WORKLOAD_PROTOCOL_H

#include <stdbool.h>
#include <stdint.h>
#include <stddef.h>

#define WORKLOAD_MAGIC 0x314b5457u /* "WTK1" */
#define WORKLOAD_BLOCK 4096
#define WORKLOAD_MAX_PAYLOAD 3072
#define WORKLOAD_MAX_CONNECTIONS 32
#define WORKLOAD_VERIFY_MAX 64   /* maximum count of a verify request */
#define WORKLOAD_HEARTBEAT_MS 25 /* heartbeat interval of an idle connection */

enum workload_op {
    WORKLOAD_HELLO = 1,  /* Opens a session; seq is the first to be written. */
    WORKLOAD_WRITE = 2,  /* Stores one record. */
    WORKLOAD_VERIFY = 3, /* Looks up the records seq to seq + count - 1. */
    WORKLOAD_GET_COUNTERS = 4, /* Returns struct workload_counters. */
    WORKLOAD_HEARTBEAT = 5,    /* The guest sends this reply unsolicited. */
};

/* These are the bits of workload_reply.status. */
#define WORKLOAD_EARLY 0x0001     /* The block already held the new record. */
#define WORKLOAD_TWICE 0x0002     /* The request had already been applied. */
#define WORKLOAD_SKIPPED 0x0004   /* Earlier requests never arrived. */
#define WORKLOAD_LOST 0x0008      /* The block's last record was lost. */
#define WORKLOAD_CLOCK 0x0010     /* A guest clock ran backwards. */
#define WORKLOAD_IO_ERROR 0x0020  /* A read or a write failed. */
#define WORKLOAD_TABLE_BAD 0x0040 /* The in-memory table is corrupt. */
#define WORKLOAD_REFUSED 0x0080   /* The request is invalid, or has no slot. */

/* A lookup yields the checksum of the request, or one of these values. */
#define WORKLOAD_MISSING 0u     /* The record is absent or corrupt. */
#define WORKLOAD_OVERWRITTEN 1u /* A later record has reused the block. */

struct workload_request {
    uint32_t magic;
    uint16_t op;
    uint16_t payload; /* bytes that follow, WORKLOAD_WRITE only */
    uint64_t client;
    uint32_t connection;
    uint32_t count; /* WORKLOAD_VERIFY only */
    uint64_t seq;
    uint32_t check; /* checksum of a write request */
    uint32_t reserved;
};
_Static_assert(sizeof(struct workload_request) == 40, "wire format");

struct workload_reply {
    uint32_t magic;
    uint16_t op;
    uint16_t status;
    uint64_t seq;
    uint8_t boot_id[16];
    uint64_t mono_ns;
    uint64_t real_ns;
    uint64_t applied; /* requests applied on this connection so far */
    uint32_t payload; /* number of bytes that follow */
    uint32_t reserved;
};
_Static_assert(sizeof(struct workload_reply) == 64, "wire format");

/* The reply to WORKLOAD_VERIFY has one of these for each record. */
struct workload_lookup {
    uint32_t disk;
    uint32_t memory;
};

/* The guest counts these events from its boot on. */
struct workload_counters {
    uint64_t lost;  /* blocks that had lost their last record */
    uint64_t early; /* blocks that held a record before it was written */
    /* requests that arrived twice */
    uint64_t twice;
    uint64_t clock_backwards;
    uint64_t io_errors;
    uint64_t memory_errors; /* mismatches in the memory or serial load */
    uint64_t table_errors;
    uint64_t writes; /* writes of the background writers */
};
_Static_assert(sizeof(struct workload_counters) == 64, "wire format");

/* A record fills one block of the disk. */
struct workload_record {
    uint32_t magic;
    uint32_t connection;
    uint64_t client;
    uint64_t seq;
    uint8_t boot_id[16];
    uint64_t mono_ns;
    uint32_t check;   /* checksum of the request */
    uint32_t payload; /* bytes */
    uint64_t sum;     /* checksum of the block, computed with sum = 0 */
    uint8_t data[WORKLOAD_BLOCK - 64];
};
_Static_assert(sizeof(struct workload_record) == WORKLOAD_BLOCK, "disk format");

/* Mixes `value` into a hash. The multiplier is 2^64 / the golden ratio. */
static inline uint64_t workload_mix(uint64_t sum, uint64_t value)
{
    sum = (sum ^ value) * 0x9e3779b97f4a7c15u;
    return sum ^ (sum >> 29);
}

/* Returns a checksum. `data` and `bytes` must be aligned to 8 bytes. */
static inline uint64_t workload_checksum(const void *data, size_t bytes)
{
    const uint64_t *word = data;
    uint64_t sum = 0x4b454d415249u;

    for (size_t i = 0; i < bytes / 8; i++) {
        sum = workload_mix(sum, word[i]);
    }
    return sum;
}

/*
 * Returns the checksum of a write request. Bit 1 is always set, so the result
 * differs from WORKLOAD_MISSING and WORKLOAD_OVERWRITTEN.
 */
static inline uint32_t workload_request_checksum(uint64_t client,
                                                 uint32_t connection,
                                                 uint64_t seq,
                                                 const uint8_t *payload,
                                                 uint32_t bytes)
{
    uint64_t sum =
        workload_mix(workload_mix(workload_mix(1, client), connection), seq);

    for (uint32_t i = 0; i < bytes; i++) {
        sum = workload_mix(sum, payload[i]);
    }
    return (uint32_t)(sum >> 32) | 2u;
}

#endif
