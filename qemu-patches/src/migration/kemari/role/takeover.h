/*
 * Kemari: takeover (failover) by the standby
 *
 * The standby's RAM is that of the last checkpoint that it has accepted
 * ("committed").  When the cluster manager requests a takeover, the standby
 * first stops acknowledging checkpoints, so that a surviving primary cannot
 * release newer output.  It then waits for the receiving stream thread to exit,
 * loads the device state, activates the disk images, and starts the guest.
 *
 * All functions are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_TAKEOVER_H
#define MIGRATION_KEMARI_TAKEOVER_H

/**
 * kemari_takeover_load_devices:
 *
 * Load the device state of the last committed checkpoint.  Called in the main
 * loop.
 */
bool kemari_takeover_load_devices(Error **errp);

/**
 * kemari_takeover_is_pending:
 *
 * Returns true if a takeover is in progress, or has failed and can be retried.
 */
bool kemari_takeover_is_pending(void);

/**
 * kemari_takeover_start:
 *
 * Start a takeover, unless one is in progress.  No checkpoint is acknowledged
 * after this call.  KEMARI_STATE reports the result.
 */
void kemari_takeover_start(void);

/**
 * kemari_takeover_bh:
 *
 * Load the device state, activate the images and start the guest.  Called in
 * the main loop after the stream thread has exited.  @opaque is unused.
 */
void kemari_takeover_bh(void *opaque);

#endif
