/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_DISPATCH_H
#define KMR_DAEMON_DISPATCH_H

/*
 * The dispatcher runs a VM's state machine, and passes each resulting effect to
 * the module that executes it. Only main.c calls the dispatcher directly. The
 * other modules use struct kmr_hooks.
 */

#include <stdint.h>

#include "daemon/context.h"

/* main.c stores these hooks in the daemon context. */
extern const struct kmr_hooks kmr_dispatch_hooks;

/*
 * Reads all state files, and adopts the QEMUs that are still running. Returns
 * 0, or -errno if KMR_STATE_DIR cannot be read.
 */
int kmr_dispatch_load(struct kmr_daemon *daemon);

/* This is the kmr_statefile_cb for state files. `user` is the daemon. */
void kmr_dispatch_on_state_written(const char *name, uint64_t ticket, int err,
                                   void *user);

/*
 * Starts a graceful shutdown: gives up this node's votes, then stops the loop,
 * within 2 s. Stops at once on a second call or without quorum.
 */
void kmr_dispatch_shutdown(struct kmr_daemon *daemon);

#endif
