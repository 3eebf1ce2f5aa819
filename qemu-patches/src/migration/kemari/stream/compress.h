/*
 * Kemari: compression of the primary's side of the stream
 *
 * The bytes form one zstd frame, so a checkpoint can refer to earlier ones.
 * It is sent in chunks, each of which is flushed.  The checksum of zstd would
 * come only at the end of the stream, so each chunk has its own.
 *
 * Only the thread that is using the channel calls these functions.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_COMPRESS_H
#define MIGRATION_KEMARI_COMPRESS_H

#include "qemu/units.h"

/* The limits for the data of a chunk, before and after its compression */
#define KEMARI_CHUNK_BYTES (128 * KiB)
#define KEMARI_CHUNK_PACKED_BYTES (KEMARI_CHUNK_BYTES + KiB)

/* Only the used part of @data is sent. */
typedef struct QEMU_PACKED KemariChunk {
    uint32_t len;               /* big-endian, like @crc */
    uint32_t crc;               /* CRC-32 of @data */
    uint8_t data[KEMARI_CHUNK_PACKED_BYTES];
} KemariChunk;

/**
 * kemari_compress_reset:
 *
 * Forget the previous stream, and free its memory.
 */
void kemari_compress_reset(void);

/**
 * kemari_compress:
 *
 * Fill @chunk from 1 to KEMARI_CHUNK_BYTES of @data.  Returns its size on the
 * wire, or 0 on an error.
 */
size_t kemari_compress(const void *data, size_t len, KemariChunk *chunk,
                       Error **errp);

/**
 * kemari_decompress:
 *
 * Unpack @chunk, whose length the caller has checked.  @data has room for one
 * byte more than KEMARI_CHUNK_BYTES.  Returns the length, or 0 if the chunk is
 * damaged, empty or oversized.
 */
size_t kemari_decompress(const KemariChunk *chunk, void *data, Error **errp);

#endif
