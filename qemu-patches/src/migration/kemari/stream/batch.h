/*
 * Kemari: batches, which make up the staging buffer
 *
 * A batch holds whole diffs (word-diff.h).  On the wire, it is a length, a
 * CRC-32 and the data.  With TLS, which detects any damage, the CRC is 0.  The
 * length's highest bit says that the data is packed (pack.h).
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_BATCH_H
#define MIGRATION_KEMARI_BATCH_H

#include "io/channel.h"
#include "qemu/queue.h"
#include "qemu/units.h"

/* With its header, a batch takes KEMARI_BATCH_SIZE bytes of memory. */
#define KEMARI_BATCH_SIZE (128 * KiB)
#define KEMARI_BATCH_DATA (KEMARI_BATCH_SIZE - 64)

typedef struct KemariBatch {
    QSIMPLEQ_ENTRY(KemariBatch) next;
    size_t len;
    uint16_t n_large;           /* sender: diffs that are worth packing */
    bool is_packed;
    uint32_t head[2];           /* The wire's header precedes the data. */
    uint8_t data[KEMARI_BATCH_DATA];
} KemariBatch;

typedef QSIMPLEQ_HEAD(, KemariBatch) KemariBatchList;

/**
 * kemari_batch_new:
 *
 * Returns an empty batch, or NULL on failure.  This function and the next three
 * are thread-safe.
 */
KemariBatch *kemari_batch_new(Error **errp);

/**
 * kemari_batch_free:
 *
 * Keep @batch for reuse.
 */
void kemari_batch_free(KemariBatch *batch);

G_DEFINE_AUTOPTR_CLEANUP_FUNC(KemariBatch, kemari_batch_free)

/**
 * kemari_batch_room:
 *
 * Returns how many more batches fit into the staging buffer.
 */
size_t kemari_batch_room(void);

/**
 * kemari_batch_trim:
 *
 * Return the memory of a burst to the host, once that has ceased.  Called after
 * each checkpoint, and with @all at the end of the stream.
 */
void kemari_batch_trim(bool all);

/**
 * kemari_batch_send:
 *
 * Send @batch.
 */
bool kemari_batch_send(QIOChannel *ioc, KemariBatch *batch, Error **errp);

/**
 * kemari_batch_recv_data:
 *
 * Receive what follows @batch->head.  Fails if it is empty, too long or
 * damaged.
 */
bool kemari_batch_recv_data(QIOChannel *ioc, KemariBatch *batch, Error **errp);

#endif
