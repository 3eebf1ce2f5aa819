/*
 * Kemari: replicated disks
 *
 * Each side has its own replica of the writable disks.  The primary writes to
 * its replica at once, and each completed write or flush becomes a journal
 * record in the next checkpoint.  The standby replays the records, and no
 * client learns of a flush before both replicas have it (backlog.h).
 *
 * Offsets and lengths are in bytes.  A region (4 MiB) is the unit of dirty
 * tracking, and a block (64 KiB) is the unit of comparison.
 *
 * A new standby's replica is first updated by a resync, which copies the
 * blocks that differ.  The join follows: the first checkpoint from which the
 * standby may take over.  Management names the contents of each replica with a
 * UUID, its data ID.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_DISKS_H
#define MIGRATION_KEMARI_DISKS_H

#include "qapi/qapi-types-kemari-common.h"
#include "qemu/coroutine.h"
#include "qemu/notify.h"
#include "qemu/stats64.h"
#include "qemu/thread.h"
#include "qemu/uuid.h"
#include "system/block-divert.h"
#include "migration/kemari/base/change-log.h"
#include "migration/kemari/stream/records.h"
#include "mark-ahead.h"
#include "region.h"

/* A resync also compares this many recently cleared regions. */
#define KEMARI_LAST_CLEANED 8

/* A disk with more failed writes cannot have a spare. */
#define KEMARI_MAX_FAILED_WRITES 256

#define KEMARI_FLUSH_FAILED "a flush of the primary's disk has failed"

#define KEMARI_FOREACH_REGION(r, offset, bytes)                 \
    for (size_t r = (offset) / KEMARI_REGION_SIZE;              \
         r < DIV_ROUND_UP((offset) + (bytes), KEMARI_REGION_SIZE); r++)

typedef struct KemariEntry KemariEntry;

/* A sector that the current resync has failed to read, or is reading */
typedef struct KemariBadSector {
    int64_t offset;
    bool failed;                /* The last attempt has failed. */
    bool peer_has_it;           /* The peer's replica has its current data. */
} KemariBadSector;

typedef struct KemariDisk {
    /* Protected by BQL */
    BlockBackend *blk;          /* NULL after hot-unplug */
    Notifier removed;

    /* These fields change only while there is no stream. */
    char *name;                 /* for messages */
    char *key; /* QOM path of the device; equal on both sides */
    unsigned index;
    int64_t size;
    uint32_t sector_size;

    /* Protected by kemari_disks.lock */
    BlockDriverState *node;     /* below all filters; NULL after hot-unplug */
    GArray *bad;                /* KemariBadSector */
    uint8_t *regions;           /* write-intent bitmap: one KemariRegion each */
    size_t n_regions;
    unsigned long *skipped;     /* regions for the next resync pass */
    uint64_t *resync_map;       /* see resync-map.h; may be NULL */
    size_t resync_sample;       /* see kemari_resync_map_choose_sample() */
    size_t last_cleaned[KEMARI_LAST_CLEANED];
    size_t last_replayed;       /* the region of the standby's last write */
    QLIST_HEAD(, KemariEntry) writing; /* writes in flight */
    unsigned n_flushing;        /* the guest's flushes in flight */
    CoQueue overlapping;        /* restarted when either kind completes */
    uint64_t written;           /* number of journaled writes */
    uint64_t flushed;           /* @written at the last journaled flush */
    uint64_t last_flush;        /* the journal's n_queued after that flush */
    uint64_t unflushed;         /* bytes journaled since that flush */
    int64_t flush_us;           /* duration of the guest's last flush */
    uint32_t discard_align;     /* bytes; 0 if the pair ignores discards */
    bool discard_tried;         /* Both sides have tried one in this stream. */
    uint64_t clearing_session;  /* session of the flush before a CLEAR, or 0 */
    uint64_t clear_after;       /* @last_flush that a CLEAR awaits, or 0 */
    KemariMarkAhead ahead;
    bool failed;                /* After an I/O error, regions stay dirty. */
    bool flush_failed;          /* in this stream */
    KemariSpan failed_writes[KEMARI_MAX_FAILED_WRITES];
    uint64_t n_failed_writes;   /* in this stream; may exceed the array */

    /* Progress of the last resync, in bytes */
    Stat64 total, done, copied;
    Stat64 resumed;             /* the part of @done from earlier attempts */
} KemariDisk;

typedef struct KemariDisks {
    QemuMutex lock;

    /* These fields change only while there is no stream. */
    KemariDisk **disk;
    unsigned n;

    /*
     * The data ID of the replica that the bitmaps refer to, or the null UUID.
     * Protected by @lock.
     */
    QemuUUID bitmap_data_id;
    bool bitmap_suspect;        /* A sample has differed since the last join. */

    /* The stream thread sets these fields in the handshake. */
    QemuUUID peer_data_id;
    Stat64 begun_ms;
} KemariDisks;

extern KemariDisks kemari_disks;

/**
 * kemari_disk_activate:
 *
 * Activate the image of @blk and take its permissions, so that the standby can
 * write to it.  Fails if the image is locked.  Called with the BQL held.
 */
bool kemari_disk_activate(BlockBackend *blk, Error **errp);

/**
 * kemari_disk_clear_region:
 *
 * Mark @region clean.  Called with kemari_disks.lock held.
 */
void kemari_disk_clear_region(KemariDisk *disk, size_t region);

/**
 * kemari_disk_flushed:
 *
 * Note that a flush on the primary has ended with @ret.  A failure may have
 * lost any cached write, and so ends the change logs.  Called with
 * kemari_disks.lock held.
 */
void kemari_disk_flushed(KemariDisk *disk, int ret);

/**
 * kemari_block_digest:
 *
 * Compute the @digest of a block of @size bytes.
 */
void kemari_block_digest(const uint8_t *data, size_t size,
                         KemariDigest *digest);

/**
 * kemari_disks_list_areas:
 *
 * Returns a new array with a KemariArea for each disk.
 */
GArray *kemari_disks_list_areas(void);

/**
 * kemari_disks_are_settled:
 *
 * Returns true if no write is in flight, and no request has failed.  The
 * journal then covers all differences between the replicas.
 */
bool kemari_disks_are_settled(void);

/**
 * kemari_disks_log_handover:
 *
 * Log all further writes in kemari_handover_log, because the peer's replica is
 * equal and flushed.  The log ends at the next join.
 */
void kemari_disks_log_handover(void);

#endif
