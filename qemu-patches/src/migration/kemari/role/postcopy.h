/*
 * Kemari: post-copy migration under the control of the cluster manager
 *
 * QEMU's own post-copy moves the pages.  These files give it the states and
 * the commands of a handover, so that the same ownership rules apply, and
 * recover a broken connection without the manager's help.
 *
 * migration/kemari.h has the functions for the migration code.  Those below
 * are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_POSTCOPY_H
#define MIGRATION_KEMARI_POSTCOPY_H

#include "qapi/qapi-types-migration.h"

/* Both sides look at the state of the migration at this interval. */
#define KEMARI_POSTCOPY_POLL_MS 100

/**
 * kemari_postcopy_report:
 *
 * Derive kemari_state->postcopy from @status, and emit KEMARI_STATE if it
 * changes.
 */
void kemari_postcopy_report(MigrationStatus status);

/**
 * kemari_postcopy_tls_creds:
 *
 * Returns the migration's TLS credentials, or NULL without TLS.
 */
Object *kemari_postcopy_tls_creds(void);

/**
 * kemari_postcopy_enable:
 *
 * Make the next migration a post-copy under the control of these files.
 */
void kemari_postcopy_enable(void);

/**
 * kemari_postcopy_disable:
 *
 * Return the migration code to its usual behavior.
 */
void kemari_postcopy_disable(void);

#endif
