/*
 * Kemari: fault tolerance by continuous checkpoints to a standby QEMU
 *
 * This header is the interface for the migration code.  The implementation is
 * in migration/kemari/, and docs/devel/migration/kemari.rst has the design.
 *
 * pair           a primary, which runs the guest, and its standby
 * stream thread  the thread that captures the checkpoints, or receives them
 * link thread    the primary's thread that sends them once the VM is protected
 * shadow         the primary's copy of what the standby has in a page
 * epoch          the guest's output between two checkpoints
 * commit         the standby's acceptance of a complete checkpoint, and then
 *                the primary's release of its output
 * join           the first checkpoint from which a takeover is possible
 * takeover       failover: the standby starts to run the guest
 * handover       switchover: the primary stops after a last checkpoint
 *
 * All functions are called with the BQL held, unless noted otherwise.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_H
#define MIGRATION_KEMARI_H

#include "io/task.h"
#include "qapi/qapi-types-sockets.h"

/* The timeout for connect(); the kernel's own is about two minutes. */
#define KEMARI_CONNECT_MS 5000

/* The handshake begins with this byte, in place of a migration's vmdesc. */
#define KEMARI_FIRST_BYTE 'K'

/**
 * kemari_primary_wait_for_cleanup:
 *
 * Returns true if a new migration can start.  QEMU accepts one as soon as the
 * last has failed, and then aborts in the cleanup of that.  So this waits for
 * a migration that is ending, and drops the BQL meanwhile.  Called in the main
 * loop.
 */
bool kemari_primary_wait_for_cleanup(void);

/**
 * kemari_primary_start:
 *
 * Enter the state "syncing" when an outgoing migration starts.  Fails if this
 * QEMU is not prepared as a primary, or if the machine cannot be protected.
 */
bool kemari_primary_start(Error **errp);

/**
 * kemari_primary_connect_timed_out:
 *
 * Note that the migration is about to fail after KEMARI_CONNECT_MS.
 */
void kemari_primary_connect_timed_out(void);

/**
 * kemari_primary_ended:
 *
 * Leave the state "syncing" if migration @s has failed or was cancelled.
 */
void kemari_primary_ended(MigrationState *s);

/**
 * kemari_primary_run:
 *
 * Take and send checkpoints until the stream ends, then set the final status
 * of @s.  Called in the migration thread after pre-copy, without the BQL.
 */
void kemari_primary_run(MigrationState *s);

/**
 * kemari_standby_start:
 *
 * Prepare for the incoming migration.  Fails if this QEMU is not prepared as a
 * standby.
 */
bool kemari_standby_start(Error **errp);

/**
 * kemari_standby_refused:
 *
 * Note that a client has failed the TLS handshake.  The standby keeps
 * listening, and query-kemari shows @why.  There is no event, because anyone
 * who can connect could flood the monitor.
 */
void kemari_standby_refused(const char *why);

/**
 * kemari_incoming_co:
 *
 * Start to receive checkpoints after the RAM migration.  The coroutine yields
 * until a takeover has completed.
 */
void coroutine_fn kemari_incoming_co(MigrationIncomingState *mis);

/**
 * kemari_sync_channels_connect:
 *
 * Like socket_send_channel_create(), but the connection can be cancelled.
 * Called in the migration thread, without the BQL.
 */
void kemari_sync_channels_connect(SocketAddress *address, QIOTaskFunc done,
                                  void *opaque);

/**
 * kemari_sync_channels_cancel:
 *
 * End those connections, so that no thread waits for a cut link.
 */
void kemari_sync_channels_cancel(void);

/**
 * kemari_overload_threshold:
 *
 * Returns the number of pending bytes below which pre-copy ends.  @usual is
 * the migration's own threshold, and @exact says whether the pending size is
 * exact.  The threshold for an estimate is lower, to leave room for the pages
 * dirtied since the last synchronization.
 *
 * Called in the migration thread, without the BQL.
 */
uint64_t kemari_overload_threshold(uint64_t usual, bool exact);

/**
 * kemari_overload_give_up:
 *
 * Returns true and sets @errp if pre-copy does not converge and the policy
 * forbids throttling.  Called in the migration thread after each round, with
 * the bytes @left.
 */
bool kemari_overload_give_up(uint64_t left, Error **errp);

/**
 * kemari_overload_throttle:
 *
 * Returns the percentage of the last second in which the vCPUs were held.
 */
uint32_t kemari_overload_throttle(void);

/**
 * kemari_page_is_zero:
 *
 * Like buffer_is_zero() for a page of guest RAM, but does not allocate a hole
 * of a memfd or a tmpfs by reading it.  Called in any thread.
 */
bool kemari_page_is_zero(const void *host, size_t size);

/**
 * kemari_disks_forget:
 *
 * Make the next resync a full one.  Call this when the disks have changed
 * without an update of the write-intent bitmaps, as in loadvm.
 */
void kemari_disks_forget(void);

/**
 * kemari_blockers_remove:
 *
 * Remove the op blockers that protection has put on the disks, if any.
 */
void kemari_blockers_remove(void);

/**
 * kemari_wait_for_transition:
 *
 * Wait until no reset or shutdown is pending, so that the device state can be
 * saved.  Called with the BQL held, outside the main loop.  Drops the BQL.
 */
void kemari_wait_for_transition(void);

/**
 * kemari_postcopy_enabled:
 *
 * Returns true while a migration that x-kemari-postcopy has started exists.
 */
bool kemari_postcopy_enabled(void);

/**
 * kemari_postcopy_tune_socket:
 *
 * Make the TCP socket @fd detect a cut link, and keep its send queue short.
 */
void kemari_postcopy_tune_socket(int fd);

/**
 * kemari_postcopy_source_iterate:
 *
 * Do one iteration of the migration thread before the switch to post-copy.
 * Returns true if the caller must switch now.  Called without the BQL.
 */
bool kemari_postcopy_source_iterate(MigrationState *s);

/**
 * kemari_postcopy_source_switched:
 *
 * Note that the guest is stopped, its images are inactive, and its device
 * state is sent.  Called without the BQL.
 */
void kemari_postcopy_source_switched(MigrationState *s);

/**
 * kemari_postcopy_source_is_frozen:
 *
 * Returns true if the migration code must leave the run state and the images
 * alone, because the target may run the guest.  Called with the BQL held.
 */
bool kemari_postcopy_source_is_frozen(void);

/**
 * kemari_postcopy_target_loaded:
 *
 * Note that the device state is loaded.  The guest stays stopped until
 * x-kemari-takeover.  Called with the BQL held.
 */
void kemari_postcopy_target_loaded(MigrationIncomingState *mis);

#endif
