/*
 * Kemari: journal records, the operations on the standby's disks
 *
 * If each side has its own images, the primary describes the guest's writes and
 * flushes in records, which travel with a checkpoint and which the standby
 * repeats (replay.c).  Other records maintain the write-intent bitmap, the set
 * of regions in which the two sides' disks may differ.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_RECORDS_H
#define MIGRATION_KEMARI_RECORDS_H

#include "io/channel.h"
#include "qemu/units.h"
#include "checkpoint.h"

/*
 * A region is the unit of the write-intent bitmap, and has the size of an
 * extent in DRBD's activity log.  A block is the unit of comparison.
 */
#define KEMARI_REGION_SIZE (4 * MiB)
#define KEMARI_BLOCK_SIZE (64 * KiB)
#define KEMARI_REGION_BLOCKS (KEMARI_REGION_SIZE / KEMARI_BLOCK_SIZE)

/* Limits for one record */
#define KEMARI_MAX_WRITE KEMARI_REGION_SIZE
#define KEMARI_MAX_ZEROES (64 * MiB)

/* Limits for the records of one checkpoint */
#define KEMARI_MAX_DATA (80 * MiB)
#define KEMARI_MAX_RECORDS (4 * 1024 * 1024)
#define KEMARI_MAX_SEGMENTS (4 * 1024 * 1024)

/* The SHA-256 of a block, or all zeroes for a block of zeroes */
typedef struct KemariDigest {
    uint8_t bytes[32];
} KemariDigest;

typedef enum KemariRecordKind {
    KEMARI_RECORD_WRITE,
    KEMARI_RECORD_ZEROES,
    KEMARI_RECORD_FLUSH,
    KEMARI_RECORD_MARK,         /* Mark regions dirty in the bitmap. */
    KEMARI_RECORD_CLEAR,        /* Mark regions clean. */
    KEMARI_RECORD_COMPARE, /* Reply with digests; only as the last record. */
    KEMARI_RECORD_REVOKE,       /* Empty the bitmap file. */
    KEMARI_RECORD__MAX,
} KemariRecordKind;

enum {
    KEMARI_RECORD_BARRIER = 1,  /* It began after the earlier ones had ended. */
    KEMARI_RECORD_FUA = 2,
    KEMARI_RECORD_UNMAP = 4,
    KEMARI_RECORD_UNWRITTEN = 4, /* A CLEAR undoes a mark of mark-ahead.h. */
    KEMARI_RECORD_CRC = 8,
    KEMARI_RECORD_DISCARD = 16, /* The zeroes replace a discard. */
    KEMARI_RECORD_FLAGS = 31,   /* mask of all flags */
};

typedef struct QEMU_PACKED KemariRecord {
    uint8_t kind;               /* KemariRecordKind */
    uint8_t flags;
    uint16_t disk;              /* KemariDisk.index */
    uint32_t n_segments;        /* segments that make up a write's data */
    uint64_t offset;
    uint64_t bytes;
    uint32_t crc;               /* CRC-32 of the data, with KEMARI_RECORD_CRC */
} KemariRecord;

/* A segment of write data refers to guest RAM, or is sent inline. */
#define KEMARI_SEGMENT_INLINE UINT32_MAX

typedef struct QEMU_PACKED KemariSegment {
    uint32_t block;             /* RAM block index, or KEMARI_SEGMENT_INLINE */
    uint32_t bytes;
    uint64_t offset;            /* offset in the RAM block or the inline data */
} KemariSegment;

/* The records of one checkpoint */
typedef struct KemariRecords {
    GArray *headers;            /* KemariRecord */
    GArray *segments;           /* KemariSegment, in the order of the records */
    uint8_t *data;              /* inline data */
    uint32_t data_len;
} KemariRecords;

/**
 * kemari_records_list_ram:
 *
 * Returns a new array with a struct iovec for each RAM block, indexed as in
 * the stream.  The caller frees it.
 */
GArray *kemari_records_list_ram(void);

/**
 * kemari_records_init:
 *
 * Initialize @l as an empty list with space for KEMARI_MAX_DATA bytes.  Call
 * kemari_records_destroy() even if this fails.
 */
bool kemari_records_init(KemariRecords *l, Error **errp);

/**
 * kemari_records_reset:
 *
 * Empty @l.
 */
void kemari_records_reset(KemariRecords *l);

/**
 * kemari_records_destroy:
 *
 * Free the buffers of @l.
 */
void kemari_records_destroy(KemariRecords *l);

/**
 * kemari_records_add_segment:
 *
 * Append @segment to the data of the last record.  Adjacent segments are
 * merged.
 */
void kemari_records_add_segment(KemariRecords *l, KemariSegment segment);

/**
 * kemari_records_add_data:
 *
 * Append inline data, which must fit, to the last record.  @data may point
 * into @l->data.
 */
void kemari_records_add_data(KemariRecords *l, const uint8_t *data,
                             uint32_t bytes);

/**
 * kemari_records_send:
 *
 * Send @l.  With @delta, its inline data is delta-encoded; a resync's is not.
 */
bool kemari_records_send(QIOChannel *ioc, KemariRecords *l, bool delta,
                         Error **errp);

/**
 * kemari_records_recv:
 *
 * Receive records into @l.  Fails unless they all lie within @ram and within
 * the @n_disks disks of @sizes bytes.  @delta is as for the sender.
 */
bool kemari_records_recv(QIOChannel *ioc, KemariRecords *l, bool delta,
                         const GArray *ram, const int64_t *sizes,
                         unsigned n_disks, Error **errp);

#endif
