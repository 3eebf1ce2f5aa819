/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_DRAINED_H
#define KMR_KEMARICTL_VM_DRAINED_H

/*
 * Keeps the drain of a node apart from an operation whose guest can only run
 * there. The drain announces itself, and then reads the operations' records.
 * The operation writes its record, and then looks for a drain. So at least one
 * of them sees the other. The functions block, and follow error.h.
 */

#include "kemarictl/vm/lock.h"

/* Announces the drain of `node`, until kmr_ctl_lock_release(). */
int kmr_ctl_drained_announce(const char *node, struct kmr_ctl_lock **ret_lock,
                             char **ret_error);

/* Fails if `node` is being drained, or is in Pacemaker's standby mode. */
int kmr_ctl_drained_check(const char *vm, const char *node, char **ret_error);

#endif
