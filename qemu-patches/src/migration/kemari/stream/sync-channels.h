/*
 * Kemari: pre-copy over several connections (multifd)
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_SYNC_CHANNELS_H
#define MIGRATION_KEMARI_SYNC_CHANNELS_H

/* Enables multifd for the next migration, if requested.  Needs the BQL. */
void kemari_sync_channels_enable(void);

/* Returns true until pre-copy has closed its channels.  Needs the BQL. */
bool kemari_sync_channels_enabled(void);

/* Disables multifd again when no channel is left.  Needs the BQL. */
void kemari_sync_channels_disable(void);

/*
 * Sends the queued pages and a final mark on each channel.  Returns false if a
 * channel has failed.  Called in the migration thread, without the BQL.
 */
bool kemari_sync_channels_flush(void);

/* Closes the primary's channels after the standby's READY.  Needs the BQL. */
void kemari_sync_channels_end_send(void);

/*
 * Waits for all final marks, and closes the standby's channels.  Fails if a
 * page may be missing.  @f is the main channel.  Needs the BQL.
 */
bool kemari_sync_channels_end_recv(QEMUFile *f, Error **errp);

#endif
