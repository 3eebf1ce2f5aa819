/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_DAEMON_COMMANDS_H
#define KMR_KEMARICTL_OPERATE_DAEMON_COMMANDS_H

/*
 * The handlers of the commands that kemarid implements completely. They send
 * the command line, print the reply, and return the exit status.
 */

#include "kemarictl/util/command.h"

/* Forwards a command with the default timeout. */
int kmr_ctl_daemon_commands_run(const struct kmr_ctl_args *args);

/* Forwards a command for which kemarid has to inspect disk images. */
int kmr_ctl_daemon_commands_slow(const struct kmr_ctl_args *args);

/* Forwards `fence`, with a timeout that is derived from its options. */
int kmr_ctl_daemon_commands_fence(const struct kmr_ctl_args *args);

#endif
