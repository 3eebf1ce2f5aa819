/*
 * Kemari: parking of iothreads during a checkpoint
 *
 * RAM and device state must not change while a checkpoint is captured.  The
 * vCPUs are paused ("frozen") and the BQL stops the main loop, but iothreads
 * would keep running.  So each one is "parked": it blocks in a bottom half
 * until the capture is over.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_IOTHREADS_H
#define MIGRATION_KEMARI_IOTHREADS_H

/**
 * kemari_iothreads_unpark:
 *
 * Release the parked iothreads, if any.
 */
void kemari_iothreads_unpark(void);

/**
 * kemari_iothreads_wait:
 *
 * Wait up to 100 ms for all iothreads to respond, and return false if one does
 * not.  Drops the BQL meanwhile.
 *
 * An iothread that failed to park may be blocked on storage.  Retrying before
 * it responds would keep the guest frozen for nothing.
 */
bool kemari_iothreads_wait(void);

/**
 * kemari_iothreads_park:
 *
 * Park the iothreads of all disks.  Returns false, with none parked, if that
 * takes more than 20 ms.  Called with the BQL held, so no disk changes its
 * AioContext.
 */
bool kemari_iothreads_park(void);

#endif
