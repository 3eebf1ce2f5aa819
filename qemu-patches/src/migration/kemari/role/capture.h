/*
 * Kemari: capture of a checkpoint, in the primary's stream thread
 *
 * The primary pauses the guest, writes its changes and its device state to
 * a buffer, and lets it run again while the buffer is sent to the standby.  The
 * buffer has a fixed size, so the guest may dirty only a limited number of
 * pages between two checkpoints (overload.h).
 *
 * Checkpoints are also taken during a resync, which updates the disks of a new
 * standby (resync.h).
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_CAPTURE_H
#define MIGRATION_KEMARI_CAPTURE_H

#include "message.h"

/**
 * kemari_capture_unthrottle:
 *
 * During a resync, lift the limit on dirty pages until the next checkpoint.
 * Called without the BQL.
 */
void kemari_capture_unthrottle(void);

/**
 * kemari_capture_checkpoint:
 *
 * Capture the next checkpoint into @m, whose number the caller has set.
 *
 * If the changes do not fit, @m becomes a part (KEMARI_CKPT_PART).  The caller
 * then sends it, and calls this function again with @m->c.split.
 *
 * Called with the BQL held, and may drop it.  Returns false on an error, or
 * without setting @errp if the stream was closed.
 */
bool kemari_capture_checkpoint(KemariMessage *m, Error **errp);

#endif
