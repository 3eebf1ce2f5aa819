/*
 * Kemari: the source of a post-copy migration
 *
 * All functions are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_POSTCOPY_SOURCE_H
#define MIGRATION_KEMARI_POSTCOPY_SOURCE_H

/**
 * kemari_postcopy_source_start:
 *
 * Connect to @uri.  See x-kemari-postcopy for @hybrid.
 */
void kemari_postcopy_source_start(const char *uri, bool hybrid, Error **errp);

/**
 * kemari_postcopy_source_handover:
 *
 * Let the migration thread stop the guest and switch to post-copy.
 */
void kemari_postcopy_source_handover(void);

/**
 * kemari_postcopy_source_release:
 *
 * Abort the migration.  A stopped guest resumes when the thread has ended.
 */
void kemari_postcopy_source_release(void);

/**
 * kemari_postcopy_source_ended:
 *
 * Handle the end of the migration thread.  @error is NULL after a success.
 */
void kemari_postcopy_source_ended(const char *error);

#endif
