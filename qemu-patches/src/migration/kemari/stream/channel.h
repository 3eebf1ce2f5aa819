/*
 * Kemari: socket I/O with timeouts
 *
 * The primary and the standby exchange checkpoints and acknowledgements over
 * the migration's socket.  A dead peer may never close it, so these functions
 * wait only as long as the transfer makes progress.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_CHANNEL_H
#define MIGRATION_KEMARI_CHANNEL_H

#include "io/channel.h"
#include "qapi/qapi-types-kemari-common.h"
#include "qemu/event_notifier.h"

/**
 * kemari_channel_check:
 *
 * Fails unless @ioc is a socket, with or without TLS.
 */
bool kemari_channel_check(QIOChannel *ioc, Error **errp);

/**
 * kemari_channel_setup:
 *
 * Make @ioc non-blocking, and set its TCP options.  Fails unless @ioc is a
 * socket, with or without TLS.
 */
bool kemari_channel_setup(QIOChannel *ioc, KemariRole role, Error **errp);

/**
 * kemari_channel_has_tls:
 *
 * Returns true if the channel that was set up last has TLS.
 */
bool kemari_channel_has_tls(void);

/**
 * kemari_channel_set_compressed:
 *
 * Set whether all further bytes from the primary are compressed (compress.h).
 */
void kemari_channel_set_compressed(bool on);

/**
 * kemari_channel_take_blocked_us:
 *
 * Returns the time spent waiting for the socket since the last call.
 */
int64_t kemari_channel_take_blocked_us(void);

/**
 * kemari_channel_timeout_ms:
 *
 * Returns the limit of each wait for the peer.  Until the join, that is
 * busy-timeout-ms: no output is held, no takeover is possible, and a failure
 * would repeat the copy of all memory.  From then on, it is timeout-ms.
 */
uint32_t kemari_channel_timeout_ms(void);

/**
 * kemari_channel_join:
 *
 * Switch @ioc to timeout-ms, because this side has reached the join.
 */
void kemari_channel_join(QIOChannel *ioc);

/**
 * kemari_channel_is_stalled:
 *
 * Returns true while a wait before the join has lasted longer than timeout-ms.
 */
bool kemari_channel_is_stalled(void);

/**
 * kemari_channel_fd:
 *
 * Returns the socket's file descriptor, which @ioc keeps owning.
 */
int kemari_channel_fd(QIOChannel *ioc);

/**
 * kemari_channel_queued:
 *
 * Returns the number of sent bytes that the peer's kernel has not
 * acknowledged.
 */
int kemari_channel_queued(QIOChannel *ioc);

/**
 * kemari_channel_silent_ms:
 *
 * Returns how long this side has been waiting for input.  Returns 0 if input
 * is pending, because then this side was stalled, not the peer.
 */
uint32_t kemari_channel_silent_ms(QIOChannel *ioc);

/**
 * kemari_channel_expect_input:
 *
 * Count the time from @since_us as such a wait, or none if that is 0.  Any
 * transfer may end this.
 */
void kemari_channel_expect_input(int64_t since_us);

/**
 * kemari_channel_time_out:
 *
 * Fail because such a wait has lasted for kemari_channel_timeout_ms().
 */
bool kemari_channel_time_out(Error **errp);

/**
 * kemari_channel_await_input:
 *
 * Returns true if a message begins to arrive.  Otherwise waits for @other,
 * which may be NULL and is cleared, or until the monotonic time @end_us.  Only
 * the thread that receives may call this, but it need not have the channel.
 */
bool kemari_channel_await_input(QIOChannel *ioc, EventNotifier *other,
                                int64_t end_us);

/**
 * kemari_channel_peek:
 *
 * Returns true if the next receive gets a byte or an error without waiting.
 * Unlike the previous function, this also sees the rest of a TLS record or of a
 * compressed chunk.
 */
bool kemari_channel_peek(QIOChannel *ioc);

/**
 * kemari_channel_read_ahead:
 *
 * Wait for @done and clear it, or return false at @end_us.  Meanwhile, read up
 * to a quarter of the staging buffer, so that the link does not stand still.
 */
bool kemari_channel_read_ahead(QIOChannel *ioc, EventNotifier *done,
                               int64_t end_us);

/**
 * kemari_channel_linger:
 *
 * Discard all input until the peer closes the stream, or until @end_us.  A peer
 * whose send fails would never read the last message.
 */
void kemari_channel_linger(QIOChannel *ioc, int64_t end_us);

/**
 * kemari_channel_can_read_ahead:
 *
 * Returns false if that has reached its limit, or the end of the stream.
 */
bool kemari_channel_can_read_ahead(void);

/**
 * kemari_channel_drop_input:
 *
 * Drop what was read ahead or buffered, at the end of the stream.
 */
void kemari_channel_drop_input(void);

/**
 * kemari_channel_recv_iov:
 *
 * Fill all @niov (at most 8) elements of @iov.  Fails on an error, at the end
 * of the stream, or after kemari_channel_timeout_ms() without progress.
 */
bool kemari_channel_recv_iov(QIOChannel *ioc, const struct iovec *iov,
                             unsigned niov, Error **errp);

/**
 * kemari_channel_send_iov:
 *
 * Send all of @iov, with the same limits as kemari_channel_recv_iov().
 */
bool kemari_channel_send_iov(QIOChannel *ioc, const struct iovec *iov,
                             unsigned niov, Error **errp);

/**
 * kemari_channel_cork:
 *
 * Collect what is sent from now on, so that a message of up to 16 KiB needs one
 * system call and one TLS record.  The caller must keep the channel to itself,
 * and must not wait for a reply, until kemari_channel_uncork().
 */
void kemari_channel_cork(void);

/**
 * kemari_channel_uncork:
 *
 * Send what was collected.  If @ok is false, because the message has failed
 * already, drop it instead, and return false without touching @errp.
 */
bool kemari_channel_uncork(QIOChannel *ioc, bool ok, Error **errp);

/**
 * kemari_channel_recv:
 *
 * Like kemari_channel_recv_iov(), for one buffer.
 */
bool kemari_channel_recv(QIOChannel *ioc, void *buf, size_t size, Error **errp);

/**
 * kemari_channel_send:
 *
 * Like kemari_channel_send_iov(), for one buffer.
 */
bool kemari_channel_send(QIOChannel *ioc, const void *buf, size_t size,
                         Error **errp);

#endif
