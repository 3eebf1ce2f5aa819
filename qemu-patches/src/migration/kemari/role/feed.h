/*
 * Kemari: the feed, the primary's connection to a spare
 *
 * All functions are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_FEED_H
#define MIGRATION_KEMARI_FEED_H

#include "qapi/qapi-types-kemari-spare.h"

/**
 * kemari_feed_cancel:
 *
 * Close the feed, if there is one, without waiting.  The change log stays.
 * Queries report @why.
 */
void kemari_feed_cancel(const char *why);

/**
 * kemari_feed_query:
 *
 * Returns a new status of the feed and the change log.
 */
KemariSpareInfo *kemari_feed_query(void);

#endif
