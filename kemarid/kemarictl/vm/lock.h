/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_LOCK_H
#define KMR_KEMARICTL_VM_LOCK_H

/*
 * The cluster-wide lock that admits one changing command per VM.
 *
 * The lock ends with its process or its node, so it is never stale. It needs
 * corosync, but not kemarid, and the VM need not exist. It is advisory: neither
 * a takeover nor Pacemaker waits for it.
 */

#include "kemarictl/util/error.h"

struct kmr_ctl_lock;

/*
 * Locks `vm` for `command`, such as "grow". Fails (error.h) if this node has no
 * quorum, or if the VM is locked already, even by this process. It first waits
 * for a holder whose name begins with the optional `awaited`. Programs that the
 * caller runs do not inherit the lock.
 */
kmr_err kmr_ctl_lock_acquire(const char *vm, const char *command,
                             const char *awaited,
                             struct kmr_ctl_lock **ret_lock);

/*
 * Returns true if `command`, or any command for "", is known to have the lock.
 */
bool kmr_ctl_lock_is_held(const char *vm, const char *command);

/* Releases and frees the lock. NULL is allowed. */
void kmr_ctl_lock_release(struct kmr_ctl_lock *lock);

#endif
