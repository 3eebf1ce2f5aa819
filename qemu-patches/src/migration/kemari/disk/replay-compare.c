/*
 * Kemari: the standby's digests for a resync
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qemu/error-report.h"
#include "qemu/range.h"
#include "replay-compare.h"
#include "resync-read.h"

/* With this many unreadable blocks in one region, the disk counts as failed. */
#define BAD_BLOCKS_LIMIT 16

/* Reads a region block by block, and notes the blocks that fail. */
static int coroutine_fn salvage(KemariCompare *c, KemariDisk *disk,
                                const KemariRecord *record)
{
    unsigned bad = 0;

    for (int64_t at = 0; at < record->bytes; at += KEMARI_BLOCK_SIZE) {
        KemariDigest *digest = &c->digests[at / KEMARI_BLOCK_SIZE];
        g_autoptr(KemariRead) read = kemari_read_start(
            disk, record->offset + at,
            MIN(KEMARI_BLOCK_SIZE, record->bytes - at), true);

        kemari_read_co_wait(read);
        if (!read->ret) {
            *digest = *kemari_read_digests(read);
        } else if (++bad == BAD_BLOCKS_LIMIT) {
            return read->ret;
        } else {
            warn_report("disk '%s' can't be read in the block at offset %"
                        PRId64 ": %s", disk->name, read->offset,
                        strerror(-read->ret));
            memset(digest, 0xff, sizeof(*digest)); /* This matches no block. */
        }
    }
    return 0;
}

/* Starts to read the regions that follow @read. */
static void read_ahead(KemariCompare *c, KemariRead *read)
{
    while (c->ahead.length < KEMARI_READ_AHEAD) {
        KemariRead *last = g_queue_peek_tail(&c->ahead) ?: read;
        int64_t offset = last->offset + last->bytes;

        if (offset == read->disk->size) {
            break;
        }
        g_queue_push_tail(&c->ahead,
                          kemari_read_start(read->disk, offset,
                                            KEMARI_REGION_SIZE, true));
    }
}

void kemari_replay_compare_invalidate(KemariCompare *c,
                                      const KemariRecord *record)
{
    KemariRead *first = g_queue_peek_head(&c->ahead);

    if (first && record->bytes && record->disk == first->disk->index &&
        ranges_overlap(record->offset, record->bytes, first->offset,
                       KEMARI_READ_AHEAD * KEMARI_REGION_SIZE)) {
        kemari_replay_compare_end(c);
    }
}

int coroutine_fn kemari_replay_compare(KemariCompare *c, KemariDisk *disk,
                                       const KemariRecord *record)
{
    g_autoptr(KemariRead) read = g_queue_pop_head(&c->ahead);

    if (read) {
        kemari_read_co_wait(read);
    }
    /* A hole may extend beyond the range that a write invalidates. */
    if (!read || read->disk != disk || read->offset != record->offset ||
        read->bytes != record->bytes || read->hole) {
        kemari_replay_compare_end(c);
        g_clear_pointer(&read, kemari_read_unref);
        read = kemari_read_start(disk, record->offset, record->bytes, true);
        kemari_read_co_wait(read);
    }
    c->hole = read->hole;
    if (read->ret < 0) {
        return salvage(c, disk, record);
    }
    memcpy(c->digests, kemari_read_digests(read), sizeof(c->digests));
    /* After two adjacent regions, the primary probably asks for the next. */
    if (!read->hole && read->offset && read->offset == c->compared_end) {
        read_ahead(c, read);
    }
    c->compared_end = read->offset + read->bytes;
    return 0;
}

void kemari_replay_compare_end(KemariCompare *c)
{
    g_queue_clear_full(&c->ahead, kemari_read_unref);
}
