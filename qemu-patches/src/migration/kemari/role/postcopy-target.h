/*
 * Kemari: the target of a post-copy migration
 *
 * All functions are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_POSTCOPY_TARGET_H
#define MIGRATION_KEMARI_POSTCOPY_TARGET_H

/**
 * kemari_postcopy_target_start:
 *
 * Listen on @uri.  Fails without userfaultfd.
 */
void kemari_postcopy_target_start(const char *uri, Error **errp);

/**
 * kemari_postcopy_target_update:
 *
 * Bring kemari_state->postcopy up to date, if this QEMU is a target.
 */
void kemari_postcopy_target_update(void);

#endif
