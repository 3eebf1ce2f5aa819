/*
 * Kemari: checkpoints, acknowledgements and heartbeats on the wire
 *
 * The stream is the migration's connection, which stays open after pre-copy.
 * The primary sends checkpoints over it.  The standby acknowledges each one,
 * or ends the stream with a refusal.  Attachments are the messages about
 * replicated disks that may follow a checkpoint; see the flags in
 * checkpoint.h.
 *
 * The functions block, and fail as those in channel.h do.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_STREAM_H
#define MIGRATION_KEMARI_STREAM_H

#include "io/channel.h"
#include "qapi/qapi-types-kemari-common.h"
#include "checkpoint.h"
#include "wire.h"

/**
 * kemari_stream_check_version:
 *
 * Fail, and name the upgrade step, if @header is from a peer that is too old.
 */
bool kemari_stream_check_version(const KemariWireHeader *header, Error **errp);

/**
 * kemari_stream_send_refusal:
 *
 * Tell the primary why the standby ends the stream.  Long texts are truncated,
 * and send errors are ignored.
 */
void kemari_stream_send_refusal(QIOChannel *ioc, const char *why);

/**
 * kemari_stream_recv_refusal:
 *
 * Receive the rest of @refusal, of which @size bytes have arrived.  Always
 * sets @errp.
 */
void kemari_stream_recv_refusal(QIOChannel *ioc, KemariWireRefusal *refusal,
                                size_t size, Error **errp);

/*
 * Called within a long message.  It may receive.  If a batch follows, it may
 * also send orders (read-orders.h).
 */
typedef bool KemariPauseFunc(bool batch_follows, Error **errp);

/**
 * kemari_stream_send_checkpoint:
 *
 * Send @c, without its attachments, and free its batches.  @c->n_sent shows the
 * progress.  @pause may be NULL.
 */
bool kemari_stream_send_checkpoint(QIOChannel *ioc, KemariCheckpoint *c,
                                   KemariPauseFunc *pause, Error **errp);

/**
 * kemari_stream_send_heartbeat:
 *
 * Send a heartbeat, which reports that the @sender has been blocked for @ms.
 * It has the size of the header that the peer expects next.
 */
bool kemari_stream_send_heartbeat(QIOChannel *ioc, KemariRole sender,
                                  uint32_t ms, Error **errp);

/**
 * kemari_stream_send_stall:
 *
 * Send a heartbeat of the standby that names a @stall of its disks.
 */
bool kemari_stream_send_stall(QIOChannel *ioc, uint32_t stall, Error **errp);

/**
 * kemari_stream_recv_checkpoint:
 *
 * Receive and validate checkpoint @c->seq + 1, skipping heartbeats.  Its
 * changes are appended to those in @c, and guest RAM is not changed.  After a
 * failure, @c must not be applied.
 */
bool kemari_stream_recv_checkpoint(QIOChannel *ioc, KemariCheckpoint *c,
                                   Error **errp);

/**
 * kemari_stream_send_ack:
 *
 * Acknowledge checkpoint @seq, or with 0 the machine description or a part.
 */
bool kemari_stream_send_ack(QIOChannel *ioc, uint64_t seq, Error **errp);

/**
 * kemari_stream_recv_reply:
 *
 * Receive a heartbeat, a digest, or the acknowledgement of @seq, which sets
 * *@acked.  *@stall is what the heartbeat names, or 0.  A refusal is returned
 * as an error.
 */
bool kemari_stream_recv_reply(QIOChannel *ioc, uint64_t seq, bool *acked,
                              uint32_t *stall, Error **errp);

/**
 * kemari_stream_recv_ack:
 *
 * Wait for the acknowledgement of @seq, skipping heartbeats.  A refusal is
 * returned as an error.
 */
bool kemari_stream_recv_ack(QIOChannel *ioc, uint64_t seq, Error **errp);

/* The standby sends a heartbeat after receiving or applying so many pages. */
#define KEMARI_LARGE_PAGES 8192

/**
 * kemari_stream_apply_checkpoint:
 *
 * Write the changes of @c to guest RAM.  Heartbeats go to @ioc, unless it is
 * NULL.
 */
void kemari_stream_apply_checkpoint(KemariCheckpoint *c, QIOChannel *ioc);

/**
 * kemari_stream_verify_checkpoint:
 *
 * Use up the checksums of the applied @c.  Fails if a page has a wrong one;
 * guest RAM is useless after that.
 */
bool kemari_stream_verify_checkpoint(KemariCheckpoint *c, Error **errp);

/**
 * kemari_stream_end:
 *
 * Free what the stream has kept from one checkpoint to the next.
 */
void kemari_stream_end(void);

/**
 * kemari_stream_send_limit:
 *
 * Send how many records may be pending at the acknowledgement; see backlog.h.
 */
bool kemari_stream_send_limit(QIOChannel *ioc, uint32_t limit, Error **errp);

/**
 * kemari_stream_recv_limit:
 *
 * Receive that number.  Each value is valid.
 */
bool kemari_stream_recv_limit(QIOChannel *ioc, uint32_t *limit, Error **errp);

/**
 * kemari_stream_send_progress:
 *
 * Send the standby's @progress.
 */
bool kemari_stream_send_progress(QIOChannel *ioc, KemariProgress progress,
                                 Error **errp);

/**
 * kemari_stream_recv_progress:
 *
 * Receive it.  Fails if more records are pending than @limit.
 */
bool kemari_stream_recv_progress(QIOChannel *ioc, uint32_t limit,
                                 KemariProgress *progress, Error **errp);

#endif
