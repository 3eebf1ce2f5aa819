/*
 * Kemari: a guest shutdown that leaves the replicas in sync
 *
 * All functions are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_POWEROFF_H
#define MIGRATION_KEMARI_POWEROFF_H

/**
 * kemari_poweroff_is_deferred:
 *
 * Returns true while the guest's shutdown waits for the standby.
 */
bool kemari_poweroff_is_deferred(void);

/**
 * kemari_poweroff_has_started:
 *
 * Returns true if the shutdown is deferred, or has left the replicas in sync.
 */
bool kemari_poweroff_has_started(void);

/**
 * kemari_poweroff_end:
 *
 * Let a deferred shutdown proceed, if there is one.
 */
void kemari_poweroff_end(void);

#endif
