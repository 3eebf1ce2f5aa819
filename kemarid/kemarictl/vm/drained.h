/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_DRAINED_H
#define KMR_KEMARICTL_VM_DRAINED_H

/*
 * Keeps the drain of a node apart from an operation whose guest can only run
 * there. The drain announces itself, and then reads the operations' records.
 * The operation writes its record, and then looks for a drain. So at least one
 * of them sees the other. The functions block, and follow error.h.
 */

#include "kemarictl/util/error.h"
#include "kemarictl/vm/lock.h"
#include "kemarictl/vm/cluster.h"

/* Announces the drain of `node`, until kmr_ctl_lock_release(). */
kmr_err kmr_ctl_drained_announce(const char *node,
                                 struct kmr_ctl_lock **ret_lock);

/* Returns true while `kemarictl drain` runs for `node`, on any node. */
bool kmr_ctl_drained_is_announced(const char *node);

/* Asks that command to end, and waits until it has. */
kmr_err kmr_ctl_drained_cancel(const char *node);

/* Returns true while kmr_ctl_drained_cancel() waits, on any node. */
bool kmr_ctl_drained_is_canceled(const char *node);

/* Fails if `node`, which is this one, only votes, or is or gets drained. */
kmr_err kmr_ctl_drained_check(const char *vm, const char *node);

#endif
