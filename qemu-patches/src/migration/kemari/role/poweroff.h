/*
 * Kemari: a guest shutdown that leaves the replicas in sync
 *
 * If both hosts' copies of the disks, the replicas, are known to be equal at
 * power-off, the next boot need not compare them in full.  But management kills
 * both QEMUs as soon as it sees the SHUTDOWN event.  So the primary defers the
 * shutdown until the standby has flushed the guest's last write.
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

#endif
