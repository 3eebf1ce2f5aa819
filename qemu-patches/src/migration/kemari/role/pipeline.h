/*
 * Kemari: the primary's messages in flight
 *
 * While the standby receives one checkpoint and flushes its disks, the primary
 * can capture the next.  So once the VM is protected, a second thread, the link
 * thread, sends the messages, receives their acknowledgements, and commits
 * them.  Until then, the stream thread takes those steps in turn, because the
 * resync needs the channel in between.
 *
 * The stream thread calls all functions, without the BQL unless noted.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_PIPELINE_H
#define MIGRATION_KEMARI_PIPELINE_H

#include "message.h"

/**
 * kemari_pipeline_open:
 *
 * Begin without a message, and without the link thread.
 */
bool kemari_pipeline_open(QIOChannel *ioc, Error **errp);

/**
 * kemari_pipeline_start:
 *
 * Start the link thread, unless it runs.  Nothing else may then receive.
 */
void kemari_pipeline_start(void);

/**
 * kemari_pipeline_stop:
 *
 * End the link thread and all commits.  Sets @errp if the stream has failed.
 */
void kemari_pipeline_stop(Error **errp);

/**
 * kemari_pipeline_close:
 *
 * Free all messages, after kemari_pipeline_stop().  Called with the BQL held.
 */
void kemari_pipeline_close(void);

/**
 * kemari_pipeline_next:
 *
 * Returns the message for the next capture, or NULL on failure.
 */
KemariMessage *kemari_pipeline_next(Error **errp);

/**
 * kemari_pipeline_submit:
 *
 * Send the packed @m, or leave that to the link thread.  Returns false if the
 * stream must end; if it ends later, that requests a checkpoint.
 */
bool kemari_pipeline_submit(KemariMessage *m);

/**
 * kemari_pipeline_drain:
 *
 * Wait until all messages are committed.  Returns false if the stream must end.
 */
bool kemari_pipeline_drain(void);

/**
 * kemari_pipeline_wait_turn:
 *
 * Like kemari_pipeline_drain(), but return as soon as a capture that takes
 * @freeze_us is worth overlapping with the messages in flight.
 */
bool kemari_pipeline_wait_turn(int64_t freeze_us);

/**
 * kemari_pipeline_idle_since_us:
 *
 * Returns the time of the last commit, or 0 while a message is in flight.
 */
int64_t kemari_pipeline_idle_since_us(void);

/**
 * kemari_pipeline_trip_us:
 *
 * Returns how long the last acknowledgement has taken.
 */
int64_t kemari_pipeline_trip_us(void);

#endif
