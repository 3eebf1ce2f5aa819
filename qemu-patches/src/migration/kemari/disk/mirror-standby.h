/*
 * Kemari: mirrored reads on the standby
 *
 * These reads are not ordered with the replay of writes.  If one overtakes a
 * write, its digest differs, and the primary drops it (read-orders.h).
 *
 * All functions are called in the standby's stream thread.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_MIRROR_STANDBY_H
#define MIGRATION_KEMARI_MIRROR_STANDBY_H

#include "io/channel.h"

/**
 * kemari_mirror_standby_begin:
 *
 * Repeat the reads that the primary orders, until the end of the stream.
 */
bool kemari_mirror_standby_begin(Error **errp);

/**
 * kemari_mirror_standby_settle:
 *
 * Wait until no read is running, and send heartbeats meanwhile.  Returns 0, or
 * the stall (disk-stall.h) as soon as a read is older than @ms.
 */
uint32_t kemari_mirror_standby_settle(QIOChannel *ioc, uint32_t ms);

#endif
