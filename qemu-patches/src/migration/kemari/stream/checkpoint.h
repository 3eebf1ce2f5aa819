/*
 * Kemari: a checkpoint in memory
 *
 * A checkpoint is what the standby needs to resume the guest: the pages
 * dirtied since the previous one, the device state, and the packets that the
 * primary still holds back.  capture.c fills it, and stream.c transfers it.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_CHECKPOINT_H
#define MIGRATION_KEMARI_CHECKPOINT_H

#include "delta.h"
#include "wire.h"

/* The flags of a checkpoint */
enum {
    KEMARI_CKPT_RUNNING = 1,    /* The guest was running. */
    KEMARI_CKPT_FINAL = 2,      /* This is the last checkpoint of a handover. */
    KEMARI_CKPT_SPARE_LOG = 512, /* A change log follows; see spare-log.h. */

    /* Only with replicated disks: */
    KEMARI_CKPT_RECORDS = 4,    /* Journal records follow; see records.h. */
    KEMARI_CKPT_UNSYNCED = 8,   /* The disks are not in sync: no takeover. */
    KEMARI_CKPT_RESYNC = 16,    /* There are only records; see resync.c. */

    /* Only with replicated disks that are in sync: */
    KEMARI_CKPT_MISMATCHES = 32, /* A list of differing blocks follows. */
    KEMARI_CKPT_SCAN = 64,      /* Digests are requested; see disk-scan.c. */
    KEMARI_CKPT_BACKLOG = 256,  /* The disks may lag; see backlog.h. */
    KEMARI_CKPT_EQUAL = 1024,   /* With FINAL: the replicas end up equal. */

    /* Without any other flag: */
    KEMARI_CKPT_PART = 128,     /* There are only pages; see parts.h. */
};

typedef struct KemariCheckpoint {
    uint64_t seq;               /* 1 for the first checkpoint of a stream */
    uint32_t flags;             /* KEMARI_CKPT_* */
    uint32_t n_pages;
    uint32_t device_len;
    uint32_t max_pages;         /* capacity of @table and @pages */
    bool large;                 /* sender: partly copied while the guest ran */
    uint64_t *table; /* big-endian page IDs; the last duplicate wins */
    uint8_t *pages; /* contents; a receiver may have them in @delta */
    uint8_t *device;            /* device state */
    uint32_t device_alloc;      /* receiver: allocated size of @device */
    uint32_t packets_len;
    uint8_t *packets;           /* receiver: points behind the device state */
    KemariDelta *delta;         /* NULL in a stored part, or without pages */
    uint64_t bytes; /* size on the wire, without header and trailer */
    size_t touched;             /* bytes of @pages that use memory */
    int64_t trim_us;            /* when to return them */
    /* Only the sender uses the remaining fields. */
    GByteArray *held;           /* storage for @packets */
    uint32_t n_sent;            /* pages sent so far */
    uint64_t *first;            /* per RAM block: its first index in @slot */
    uint32_t *slot; /* per guest page: its index in @table, or stale */
    size_t slots;               /* length of @slot */
    bool split;                 /* Parts have preceded this checkpoint. */
    bool full;                  /* A page did not fit. */
} KemariCheckpoint;

/**
 * kemari_checkpoint_init:
 *
 * Allocate the buffers of @c, for as many pages as the staging buffer holds.
 * The handshake must have negotiated its size.
 */
void kemari_checkpoint_init(KemariCheckpoint *c);

/**
 * kemari_checkpoint_destroy:
 *
 * Free the buffers of @c.
 */
void kemari_checkpoint_destroy(KemariCheckpoint *c);

/**
 * kemari_checkpoint_trim:
 *
 * Return the memory that large checkpoints have used to the host, once they
 * have ceased.  Called after each checkpoint.
 */
void kemari_checkpoint_trim(KemariCheckpoint *c);

/**
 * kemari_checkpoint_find_page:
 *
 * Returns the copy of @page of RAM block @block in the sender's @c, or NULL.
 */
uint8_t *kemari_checkpoint_find_page(const KemariCheckpoint *c, uint32_t block,
                                     uint64_t page);

#endif
