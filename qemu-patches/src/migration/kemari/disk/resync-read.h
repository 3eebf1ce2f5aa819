/*
 * Kemari: background reads for a resync
 *
 * Both sides of a resync read and hash several regions at a time, so that the
 * disks, the CPUs and the link work in parallel.  Holes are not read.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_RESYNC_READ_H
#define MIGRATION_KEMARI_RESYNC_READ_H

#include "migration/kemari/stream/records.h"
#include "disks.h"

/* Each side reads this many regions beyond the one that is being compared. */
#define KEMARI_READ_AHEAD 3

/* So many scattered blocks of a change log are read at a time. */
#define KEMARI_READ_BATCH 32

typedef struct KemariRead {
    KemariDisk *disk;
    int64_t offset, bytes;

    /* The results are valid after a wait. */
    int ret;                    /* 0 or -errno */
    uint64_t hole;              /* bytes of hole at @offset; 0 or >= @bytes */

    /* The remaining fields are private. */
    uint64_t blocks;            /* bitmap of the blocks that @data has */
    uint8_t *data;
    bool hashed;
    KemariDigest digests[KEMARI_REGION_BLOCKS];
    QemuEvent event;            /* for a waiting thread */
    CoQueue waiters;            /* for a waiting coroutine, with @done */
    bool done;
} KemariRead;

/**
 * kemari_read_start:
 *
 * Start to read up to KEMARI_REGION_SIZE @bytes in the main loop.  The range is
 * cut at the end of the disk.  With @hash, a worker thread then computes the
 * digests.  The caller releases the result with kemari_read_unref().
 */
KemariRead *kemari_read_start(KemariDisk *disk, int64_t offset, int64_t bytes,
                              bool hash);

/**
 * kemari_read_unref:
 *
 * Release the KemariRead @read.  A running read continues in the background.
 */
void kemari_read_unref(void *read);

G_DEFINE_AUTOPTR_CLEANUP_FUNC(KemariRead, kemari_read_unref)

/**
 * kemari_read_wait:
 *
 * Wait for @read.  Called in the stream thread, without the BQL.
 */
void kemari_read_wait(KemariRead *read);

/**
 * kemari_read_co_wait:
 *
 * Wait for @read.  Called in the main loop.
 */
void coroutine_fn kemari_read_co_wait(KemariRead *read);

/**
 * kemari_read_block:
 *
 * Returns the block that begins @at bytes into the successful @read, or NULL if
 * it is all zeroes.
 */
const uint8_t *kemari_read_block(const KemariRead *read, int64_t at);

/**
 * kemari_read_digests:
 *
 * Returns the KEMARI_REGION_BLOCKS digests of the successful @read, which owns
 * them.  They are computed now if necessary.
 */
const KemariDigest *kemari_read_digests(KemariRead *read);

/**
 * kemari_read_equals:
 *
 * Returns true if the block @at bytes into @read matches its entry in @digests.
 * NULL stands for a region of zeroes, which needs no local digests.
 */
bool kemari_read_equals(KemariRead *read, int64_t at,
                        const KemariDigest *digests);

#endif
