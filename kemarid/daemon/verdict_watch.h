/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_VERDICT_WATCH_H
#define KMR_DAEMON_VERDICT_WATCH_H

/*
 * A guest can run where Pacemaker has demoted or stopped the instance, or has
 * yet to promote it. Pacemaker then sends no action if an administrator
 * disables the resource, or revokes its ticket. So kemarid asks for the verdict
 * (kemarictl/helper/verdict.h) itself, every few seconds, and applies it.
 */

#include "daemon/vm.h"

/* Begins to watch the VM, if it needs that. Call it after each step. */
void kmr_verdict_watch_check(struct kmr_vm *vm);

#endif
