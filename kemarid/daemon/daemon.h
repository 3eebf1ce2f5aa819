/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_DAEMON_H
#define KMR_DAEMON_DAEMON_H

/* What main.c starts: one event after another is decided and carried out. */

#include "daemon/shell.h"

extern const struct kmr_hooks kmr_daemon_hooks;
/* Reads the state files and adopts what runs. 0 or -errno. */
int kmr_daemon_load(struct kmr_shell *shell);
/* For kmr_statefile_new(). */
void kmr_daemon_written(const char *name, uint64_t ticket, int err, void *user);
/* Ends the loop when no VM that runs elsewhere counts on our vote; at once the
 * second time. */
void kmr_shell_leave(struct kmr_shell *shell);

#endif
