/*
 * Kemari: what the standby has to do to its own disks
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_LINES_H
#define MIGRATION_KEMARI_LINES_H

#include "kemari.h"
#include "qemu/units.h"

/* Regions are marked.  Blocks are compared and copied. */
#define KEMARI_REGION_SIZE (4 * MiB)
#define KEMARI_BLOCK_SIZE (64 * KiB)
#define KEMARI_REGION_BLOCKS (KEMARI_REGION_SIZE / KEMARI_BLOCK_SIZE)

/* Of one line */
#define KEMARI_MAX_WRITE KEMARI_REGION_SIZE
#define KEMARI_MAX_ZEROES (64 * MiB)

/* Of the lines of one checkpoint */
#define KEMARI_MAX_DATA (80 * MiB)
#define KEMARI_MAX_LINES (4 * 1024 * 1024)
#define KEMARI_MAX_PIECES (4 * 1024 * 1024)

/* SHA-256 of a block; all zeroes for a block of zeroes */
typedef struct KemariSum {
    uint8_t bytes[32];
} KemariSum;

typedef enum KemariLineKind {
    KEMARI_LINE_WRITE,
    KEMARI_LINE_ZEROES,
    KEMARI_LINE_FLUSH,
    KEMARI_LINE_MARK,
    KEMARI_LINE_CLEAR,
    KEMARI_LINE_COMPARE,        /* the last line only: send the blocks' sums */
    KEMARI_LINE__MAX,
} KemariLineKind;

enum {
    KEMARI_LINE_BARRIER = 1,    /* all earlier lines must have completed */
    KEMARI_LINE_FUA = 2,
    KEMARI_LINE_UNMAP = 4,
    KEMARI_LINE_CRC = 8,
    KEMARI_LINE_DISCARD = 16,   /* of zeroes: see kemari-discard.c */
    KEMARI_LINE_FLAGS = 31,
};

typedef struct QEMU_PACKED KemariLine {
    uint8_t kind;
    uint8_t flags;
    uint16_t disk;
    uint32_t n_pieces;          /* of a write's data */
    uint64_t offset;
    uint64_t bytes;
    uint32_t crc;
} KemariLine;

/* A write's data is in the memory of the checkpoint, or comes with its line. */
#define KEMARI_PIECE_INLINE UINT32_MAX

typedef struct QEMU_PACKED KemariPiece {
    uint32_t block;             /* a RAM block, or KEMARI_PIECE_INLINE */
    uint32_t bytes;
    uint64_t offset;            /* in that block, or in the lines' data */
} KemariPiece;

typedef struct KemariLines {
    GArray *lines;              /* KemariLine */
    GArray *pieces;             /* KemariPiece, in the order of the lines */
    uint8_t *data;
    uint32_t data_len;
} KemariLines;

/* The RAM blocks in the stream's order, as struct iovec */
GArray *kemari_list_ram(void);

void kemari_lines_init(KemariLines *l);
void kemari_lines_reset(KemariLines *l);
void kemari_lines_destroy(KemariLines *l);

/* Both add to the last line's data.  @data may lie in the lines' own buffer. */
void kemari_lines_add_piece(KemariLines *l, KemariPiece piece);
void kemari_lines_add_data(KemariLines *l, const uint8_t *data, uint32_t bytes);

/* For both, @diff is what kemari_diff_for_lines() says. */
bool kemari_send_lines(QIOChannel *ioc, KemariLines *l, KemariDiff *diff,
                       Error **errp);

/* True if all lines are within @ram, and within disks of these @sizes. */
bool kemari_recv_lines(QIOChannel *ioc, KemariLines *l, KemariDiff *diff,
                       const GArray *ram, const int64_t *sizes,
                       unsigned n_disks, Error **errp);

#endif
