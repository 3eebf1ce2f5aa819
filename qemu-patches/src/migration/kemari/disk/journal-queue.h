/*
 * Kemari: the journal's state, and its queue of records
 *
 * The journal queues the guest's completed disk writes as records, which the
 * next checkpoint carries to the standby.  Capturing that checkpoint takes
 * them off the queue, which is called the cut.  A record's weight estimates
 * its cost for the standby's disk, and the window limits the queued weight.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_JOURNAL_QUEUE_H
#define MIGRATION_KEMARI_JOURNAL_QUEUE_H

#include "system/block-divert.h"
#include "migration/kemari/stream/records.h"
#include "backlog.h"
#include "disks.h"

/* A flush that takes this long is worth the freeze of an extra checkpoint. */
#define SLOW_FLUSH_US 5000

/* The treatment of a write when the journal is full */
typedef enum KemariOverflow {
    OVERFLOW_SKIP,              /* Leave it to the next resync pass. */
    OVERFLOW_THROTTLE,          /* Wait, so that the resync converges. */
    OVERFLOW_STALLED,           /* Skip it until the target responds again. */
    OVERFLOW_WAIT,              /* Wait; the resync is complete. */
} KemariOverflow;

/* The origin of a segment of write data, within one guest page */
typedef struct KemariSource {
    KemariSegment segment;
    bool in_ram;                /* The standby's page has the same data. */
} KemariSource;

/* A record before it is packed.  It is reference-counted as a GAtomicRcBox. */
struct KemariEntry {
    KemariRecord record;
    uint64_t session;           /* session at its start; 0 if not journaled */
    uint64_t after;             /* value of n_queued at its start */
    uint8_t *data;              /* a copy, as the guest may change its buffer */
    GArray *sources;            /* KemariSource */
    bool cheap;                 /* Both disks can zero without writing. */
    QLIST_ENTRY(KemariEntry) next;
};

typedef struct KemariJournal {
    /* Protected by kemari_disks.lock */
    uint64_t session;           /* number of the stream, or 0 without one */
    bool joined;                /* The standby may take over. */
    GPtrArray *queued;          /* entries for the next checkpoint */
    uint64_t n_queued;          /* number of entries ever queued */
    uint64_t n_needed;          /* New output waits for so many of them. */
    uint64_t queued_weight;     /* cost of @queued, in bytes */
    uint64_t writing_weight;    /* cost of the writes in flight */
    KemariOverflow overflow;
    QEMUTimer *stall_timer;     /* detects an unresponsive resync target */

    /* This field changes only while the guest is frozen. */
    GArray *ram;                /* struct iovec: the guest's RAM blocks */

    /* The snapshot of the last freeze, private to the stream thread */
    GPtrArray *cut;             /* entries of this checkpoint */
    GPtrArray *cut_writing;     /* writes for later checkpoints */
    GArray *cut_dma;            /* IntervalTreeNode: buffers of pending reads */
    uint64_t cut_first;         /* number of entries queued before @cut */

    /* Protected by BQL */
    uint64_t sessions;          /* number of streams so far */
    QEMUTimer *clear_timer;     /* clears idle write-intent regions */
} KemariJournal;

extern KemariJournal kemari_journal;

/**
 * kemari_entry_new:
 *
 * Returns a new entry of the current session.  Called with kemari_disks.lock
 * held.
 */
KemariEntry *kemari_entry_new(KemariDisk *disk, KemariRecordKind kind,
                              int64_t offset, int64_t bytes);

/**
 * kemari_entry_unref:
 *
 * Drop a reference to the KemariEntry @e.
 */
void kemari_entry_unref(void *e);

G_DEFINE_AUTOPTR_CLEANUP_FUNC(KemariEntry, kemari_entry_unref)

/**
 * kemari_journal_queue:
 *
 * Queue @e for the next checkpoint.  Called with kemari_disks.lock held.
 */
void kemari_journal_queue(KemariEntry *e);

/**
 * kemari_journal_queue_flush:
 *
 * Queue a flush of the standby's @disk.  Called with kemari_disks.lock held.
 */
void kemari_journal_queue_flush(KemariDisk *disk);

/**
 * kemari_journal_queue_region:
 *
 * Queue a MARK or CLEAR record, which sets or clears @region in the standby's
 * write-intent bitmap, or a REVOKE record.  Adjacent regions share a record.
 * Called with kemari_disks.lock held.
 */
void kemari_journal_queue_region(KemariDisk *disk, KemariRecordKind kind,
                                 uint8_t flags, size_t region);

/**
 * kemari_journal_cover_writes:
 *
 * Queue a flush of the standby's @disk, unless one covers all completed writes.
 * Returns the number of entries up to that flush.  Called with
 * kemari_disks.lock held.
 */
uint64_t kemari_journal_cover_writes(KemariDisk *disk);

/**
 * kemari_journal_weight:
 *
 * Estimates the cost of @e for the standby's disk, in bytes.
 */
uint64_t kemari_journal_weight(const KemariEntry *e);

/**
 * kemari_journal_is_writing:
 *
 * Returns true if a write in flight overlaps the range.  Called with
 * kemari_disks.lock held.
 */
bool kemari_journal_is_writing(KemariDisk *disk, int64_t offset, int64_t bytes);

/**
 * kemari_journal_repair:
 *
 * Queue a write of a copy of @data, which the local disk already has.  Called
 * with kemari_disks.lock held.
 */
void kemari_journal_repair(KemariDisk *disk, int64_t offset, int64_t bytes,
                           const uint8_t *data);

/**
 * kemari_journal_flush:
 *
 * Queue a flush of each of the standby's disks, for which the next checkpoint
 * waits.  Called with kemari_disks.lock held.
 */
void kemari_journal_flush(void);

/**
 * kemari_journal_revoke:
 *
 * Ask the standby to empty its bitmap file, if this is the primary of a pair.
 * Called with the BQL and kemari_disks.lock held.
 */
void kemari_journal_revoke(void);

#endif
