/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_DISPATCH_H
#define KMR_DAEMON_DISPATCH_H

/* What main.c starts: one event after another is decided and carried out. */

#include "daemon/context.h"

extern const struct kmr_hooks kmr_dispatch_hooks;
/* Reads the state files and adopts what runs. 0 or -errno. */
int kmr_dispatch_load(struct kmr_daemon *shell);
/* For kmr_statefile_new(). */
void kmr_dispatch_on_state_written(const char *name, uint64_t ticket, int err,
                                   void *user);
/* Ends the loop when no VM that runs elsewhere counts on our vote; at once the
 * second time. */
void kmr_dispatch_shutdown(struct kmr_daemon *shell);

#endif
