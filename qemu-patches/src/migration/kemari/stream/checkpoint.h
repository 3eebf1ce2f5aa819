/*
 * Kemari: a checkpoint in memory
 *
 * A checkpoint is what the standby needs to resume the guest: the changes of
 * RAM since the previous one, the device state, and the packets that the
 * primary still holds back.  capture.c fills it, and stream.c transfers it.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_CHECKPOINT_H
#define MIGRATION_KEMARI_CHECKPOINT_H

#include "batch.h"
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
    KEMARI_CKPT_PART = 128,     /* There are only changes; see parts.h. */
};

/* See changes.h.  Only the last batch can be empty, and only on the primary. */
typedef struct KemariChanges {
    KemariBatchList batches;
    size_t n_batches;
    uint64_t n_pages;           /* A discarded range counts as one. */
    uint64_t bytes;
    uint8_t *last_discard;      /* sender: the change that may still grow */
    bool failed;                /* A change is missing, for lack of memory. */
} KemariChanges;

/* Adjacent pages of one RAM block, from the page @id on */
typedef struct KemariRange {
    uint64_t id;
    uint64_t n_pages;
} KemariRange;

typedef struct KemariCheckpoint {
    uint64_t seq;               /* 1 for the first checkpoint of a stream */
    uint32_t flags;             /* KEMARI_CKPT_* */
    KemariChanges changes;      /* On the standby, this includes the parts. */
    uint32_t n_checks;
    KemariWireCheck checks[KEMARI_MAX_CHECKS];
    uint8_t *device;            /* device state */
    uint32_t device_len;
    uint8_t *packets;           /* receiver: points behind the device state */
    uint32_t packets_len;

    /* Only the receiver uses these fields. */
    GArray *table;              /* uint64_t: the page ID of each diff */
    GArray *discards;           /* KemariRange */
    uint64_t n_discarded;       /* their pages */
    uint32_t device_alloc;      /* allocated size of @device */

    /* Only the sender uses these fields. */
    bool large;                 /* It was partly compared as the guest ran. */
    bool split;                 /* Parts have preceded this checkpoint. */
    size_t n_sent;              /* batches sent so far; atomic */
} KemariCheckpoint;

/**
 * kemari_changes_init:
 *
 * Make the uninitialized @changes empty.
 */
void kemari_changes_init(KemariChanges *changes);

/**
 * kemari_changes_clear:
 *
 * Free the batches of @changes, and make it empty.
 */
void kemari_changes_clear(KemariChanges *changes);

/**
 * kemari_changes_move:
 *
 * Append @from to @to, except for an empty batch.  @from becomes empty.
 */
void kemari_changes_move(KemariChanges *to, KemariChanges *from);

/**
 * kemari_changes_check:
 *
 * Fails if a change could not be added to @changes.
 */
bool kemari_changes_check(const KemariChanges *changes, Error **errp);

/**
 * kemari_checkpoint_init:
 *
 * Prepare @c for receiving.
 */
void kemari_checkpoint_init(KemariCheckpoint *c);

/**
 * kemari_checkpoint_clear:
 *
 * Forget the changes that @c has received, and the lists of their pages.
 */
void kemari_checkpoint_clear(KemariCheckpoint *c);

/**
 * kemari_checkpoint_destroy:
 *
 * Undo kemari_checkpoint_init(), and free all that was received.
 */
void kemari_checkpoint_destroy(KemariCheckpoint *c);

#endif
