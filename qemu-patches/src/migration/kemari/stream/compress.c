/*
 * Kemari: compression of the primary's side of the stream
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <zlib.h>
#include <zstd.h>
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "compress.h"

#define LEVEL 1

/*
 * A guest copies most data within its RAM, so the window spans several
 * checkpoints.  The standby refuses a larger one, which bounds its memory.
 * libzstd ignores that limit for a frame in a legacy format, so the standby
 * accepts only one frame, and checks its format.
 */
#define WINDOW_LOG 22

static ZSTD_CCtx *encoder;
static ZSTD_DCtx *decoder;

void kemari_compress_reset(void)
{
    ZSTD_freeCCtx(g_steal_pointer(&encoder));
    ZSTD_freeDCtx(g_steal_pointer(&decoder));
}

size_t kemari_compress(const void *data, size_t len, KemariChunk *chunk,
                       Error **errp)
{
    ZSTD_outBuffer out = { chunk->data, sizeof(chunk->data) };
    ZSTD_inBuffer in = { data, len };

    if (!encoder) {
        encoder = ZSTD_createCCtx();
        if (encoder) {
            ZSTD_CCtx_setParameter(encoder, ZSTD_c_compressionLevel, LEVEL);
            ZSTD_CCtx_setParameter(encoder, ZSTD_c_windowLog, WINDOW_LOG);
        }
    }
    if (!encoder || ZSTD_compressStream2(encoder, &out, &in, ZSTD_e_flush)) {
        error_setg(errp, "cannot compress the stream");
        return 0;
    }
    chunk->len = cpu_to_be32(out.pos);
    chunk->crc = cpu_to_be32(crc32(0, chunk->data, out.pos));
    return offsetof(KemariChunk, data) + out.pos;
}

size_t kemari_decompress(const KemariChunk *chunk, void *data, Error **errp)
{
    ZSTD_inBuffer in = { chunk->data, be32_to_cpu(chunk->len) };
    ZSTD_outBuffer out = { data, KEMARI_CHUNK_BYTES + 1 };
    const char *why;
    size_t ret;

    if (be32_to_cpu(chunk->crc) != crc32(0, chunk->data, in.size)) {
        error_setg(errp, "the compressed stream is damaged: CRC mismatch");
        return 0;
    }
    if (!decoder) {
        if (in.size < sizeof(uint32_t) ||
            ldl_le_p(chunk->data) != ZSTD_MAGICNUMBER) {
            error_setg(errp, "the compressed stream has an unknown format");
            return 0;
        }
        decoder = ZSTD_createDCtx();
        if (!decoder) {
            error_setg(errp, "there is no memory to decompress the stream");
            return 0;
        }
        ZSTD_DCtx_setParameter(decoder, ZSTD_d_windowLogMax, WINDOW_LOG);
    }
    ret = ZSTD_decompressStream(decoder, &out, &in);
    if (ZSTD_isError(ret)) {
        why = ZSTD_getErrorName(ret);
    } else if (!ret) {
        why = "its frame has ended";
    } else if (!out.pos || out.pos == out.size || in.pos < in.size) {
        why = "a chunk is empty or too large";
    } else {
        return out.pos;
    }
    error_setg(errp, "the compressed stream is damaged: %s", why);
    return 0;
}
