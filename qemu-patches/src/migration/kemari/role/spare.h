/*
 * Kemari: the spare, which receives the feed
 *
 * All functions are called in the main loop, outside coroutines.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_SPARE_H
#define MIGRATION_KEMARI_SPARE_H

#include "qapi/qapi-types-kemari-spare.h"

/**
 * kemari_spare_is_active:
 *
 * Returns true from x-kemari-spare until a successful kemari_spare_close().
 */
bool kemari_spare_is_active(void);

/**
 * kemari_spare_close:
 *
 * Close the listener and the feed, and wait for the feed's writes.  Fails if a
 * disk has ever failed, because it may have lost what the log counts as copied.
 */
bool kemari_spare_close(Error **errp);

/**
 * kemari_spare_query:
 *
 * If this QEMU is a spare, set the state and the reason in @info.
 */
void kemari_spare_query(KemariSpareInfo *info);

#endif
