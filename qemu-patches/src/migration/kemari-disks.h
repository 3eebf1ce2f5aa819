/*
 * Kemari: each side has disks of its own
 *
 * The primary writes to its disk at once.  Each completed write or flush
 * becomes a line of the next checkpoint.  The standby carries the lines out on
 * its disk, and then acknowledges.  So nobody outside hears of a flush before
 * both disks are safe.
 *
 *   kemari-disks.c    the disks, and where they may differ from the peer's
 *   kemari-journal.c  primary: requests become lines
 *   kemari-discard.c  discards become zeroes, where that is cheap
 *   kemari-lines.c    lines on the wire
 *   kemari-replay.c   standby: lines become requests
 *   kemari-flash.c    standby: stores the UEFI variables
 *   kemari-copy.c     primary: makes the standby's disks equal to its own
 *   kemari-poweroff.c primary: a shutdown leaves the replicas in sync
 *   kemari-verify.h   the replicas are compared while they are in sync
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_DISKS_H
#define MIGRATION_KEMARI_DISKS_H

#include "kemari.h"
#include "kemari-lines.h"
#include "qemu/coroutine.h"
#include "qemu/notify.h"
#include "system/block-divert.h"

/*
 * A region that is not clean may differ from the peer's copy.  In a pair, the
 * primary writes to a region only after the standby has marked it.  So whoever
 * survives knows all that the other one may have written, also a primary that
 * was cut off and lives on.
 */
typedef enum KemariRegion {
    KEMARI_REGION_CLEAN,        /* equal, and flushed on both sides */
    KEMARI_REGION_MARKED,
    /* the primary of a pair tells these apart, too */
    KEMARI_REGION_ASKED,        /* the mark is on its way to the standby */
    KEMARI_REGION_OPEN,         /* the standby has it: writes may go */
    KEMARI_REGION_IDLE,         /* open; no write since the last cleaning */
    KEMARI_REGION_COOLING,      /* closed; both sides flush, then it is clean */
} KemariRegion;

/* The first version of the stream with clean stops, holes and verification */
#define KEMARI_REPLICA_VERSION 17

#define KEMARI_LAST_CLEANED 8

#define KEMARI_FOREACH_REGION(r, offset, bytes)                 \
    for (size_t r = (offset) / KEMARI_REGION_SIZE;              \
         r < DIV_ROUND_UP((offset) + (bytes), KEMARI_REGION_SIZE); r++)

typedef struct KemariEntry KemariEntry;

typedef struct KemariDisk {
    /* Protected by BQL */
    BlockBackend *blk;          /* NULL after it was unplugged */
    Notifier removed;

    /* These change only while there is no stream. */
    char *name;                 /* for people */
    char *key;                  /* its device; the same on both sides */
    unsigned index;
    int64_t size;
    uint32_t sector_size;

    /* Protected by kemari_disks.lock */
    uint8_t *regions;           /* KemariRegion */
    size_t n_regions;
    unsigned long *skipped;     /* regions for the next pass of the copy */
    size_t last_cleaned[KEMARI_LAST_CLEANED];
    QLIST_HEAD(, KemariEntry) writing;
    CoQueue overlapping;        /* wait for one of those */
    uint64_t written;           /* how many writes were listed */
    uint64_t flushed;           /* ... before the last listed flush began */
    uint64_t unflushed;         /* bytes, listed since that flush */
    uint32_t discard_align;     /* bytes; 0: the pair ignores discards */
    bool discard_tried;         /* both sides have done one in this stream */
    uint64_t cleaning;          /* the journal's session, or 0 */
    bool failed;                /* so its marks stay */

    /* Bytes, of the last copy */
    Stat64 total, done, copied, unreadable;
} KemariDisk;

typedef struct KemariDisks {
    QemuMutex lock;

    /* These change only while there is no stream. */
    KemariDisk **disk;
    unsigned n;

    /* Protected by lock: the copy that the marks are about; null if none */
    QemuUUID known_copy;

    /* The stream's thread sets these when the stream begins. */
    QemuUUID peer_copy;
    Stat64 begun_ms;
} KemariDisks;

extern KemariDisks kemari_disks;

/* kemari-disks.c, with BQL */
bool kemari_disk_activate(BlockBackend *blk, Error **errp);
bool kemari_disks_attach(bool standby, Error **errp);
void kemari_disks_describe(GHashTable *machine);
KemariDiskInfoList *kemari_disks_query(void);

/* kemari-disks.c, in the stream's thread */
bool kemari_disks_greet(QIOChannel *ioc, Error **errp);
void kemari_disks_joined(void);
void kemari_block_sum(const uint8_t *data, size_t size, KemariSum *sum);

/* kemari-disks.c, with kemari_disks.lock */
void kemari_disk_clean(KemariDisk *disk, size_t region);

/* kemari-disks.c, in the main loop.  0 or -errno. */
int coroutine_fn kemari_disk_do(KemariDisk *disk, const BlkOp *op);
/* 1: it is a hole, and @buf was not touched */
int coroutine_fn kemari_disk_read(KemariDisk *disk, int64_t offset,
                                  int64_t bytes, uint8_t *buf);
/* Returns how many bytes from @offset on are known to be zeroes. */
int64_t coroutine_fn kemari_disk_hole(KemariDisk *disk, int64_t offset);

/* kemari-discard.c: with BQL, before each stream */
void kemari_discard_attach(KemariDisk *disk);
/* @op writes zeroes.  @blk has diverted it, or is NULL.  0 or -errno. */
int coroutine_fn kemari_discard(KemariDisk *disk, BlockBackend *blk, BlkOp op);
/* After the acknowledgement of @lines; with NULL, after the greeting */
bool kemari_discard_send_limits(QIOChannel *ioc, const KemariLines *lines,
                                Error **errp);
bool kemari_discard_recv_limits(QIOChannel *ioc, const KemariLines *lines,
                                Error **errp);

/* kemari-flash.c: with BQL, before each stream */
bool kemari_flash_attach(bool standby, Error **errp);
/* In the standby's thread.  True if an image lacks something after @c. */
bool kemari_flash_note(const KemariCheckpoint *c);
/* In the main loop.  Writes and flushes what the images lack. */
bool coroutine_fn kemari_flash_store(Error **errp);
/* With BQL, on the primary.  False if an image can't be written. */
bool kemari_flash_write_all(void);

/* kemari-journal.c */
int coroutine_fn kemari_journal_request(void *opaque, BlockBackend *blk,
                                        const BlkOp *op);
void kemari_journal_begin(void);
void kemari_journal_end(void);
void kemari_journal_throttle(void);
bool kemari_journal_end_copy(void);
void kemari_journal_join(void);
void kemari_journal_cut(bool defer);
void kemari_journal_pack(const KemariCheckpoint *c, KemariLines *lines);
void kemari_journal_acknowledged(const KemariLines *lines, int64_t us);

/* kemari-journal.c, with kemari_disks.lock */
void kemari_journal_flush(void);
bool kemari_journal_is_writing(KemariDisk *disk, int64_t offset, int64_t bytes);
void kemari_journal_repair(KemariDisk *disk, int64_t offset, int64_t bytes,
                           const uint8_t *data);

/* kemari-replay.c, in the standby's thread */
typedef struct KemariReplay KemariReplay;
KemariReplay *kemari_replay_new(void);
void kemari_replay_free(KemariReplay *r);
bool kemari_replay_recv(KemariReplay *r, QIOChannel *ioc,
                        const KemariCheckpoint *c, Error **errp);
void kemari_replay_begin(KemariReplay *r);
void kemari_replay_begin_flash(KemariReplay *r);
const KemariLines *kemari_replay_lines(const KemariReplay *r);
bool kemari_replay_begin_compare(KemariReplay *r);
bool kemari_replay_wait(KemariReplay *r, QIOChannel *ioc, uint32_t limit_ms,
                        Error **errp);
bool kemari_replay_send_sums(KemariReplay *r, QIOChannel *ioc, Error **errp);

/* kemari-poweroff.c, with BQL */
bool kemari_is_powering_off(void);
bool kemari_has_powered_off(void); /* also while that is deferred */
/* Lets a shutdown go ahead that waits for the standby, if there is one. */
void kemari_poweroff_end(void);

/* kemari-copy.c, in the primary's thread */
typedef struct KemariCopy KemariCopy;
KemariCopy *kemari_copy_new(QIOChannel *ioc, uint64_t *seq);
void kemari_copy_free(KemariCopy *copy);
bool kemari_copy_step(KemariCopy *copy, Error **errp);
bool kemari_copy_pause(KemariCopy *copy, Error **errp);
uint32_t kemari_copy_delay_ms(const KemariCopy *copy);
bool kemari_copy_needs_checkpoint(const KemariCopy *copy);
bool kemari_copy_is_done(const KemariCopy *copy);

#endif
