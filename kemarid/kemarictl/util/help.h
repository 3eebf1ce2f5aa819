/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_HELP_H
#define KMR_KEMARICTL_UTIL_HELP_H

/* The output of --help. */

#include "kemarictl/util/command.h"

/* Describes one command, and its options. */
void kmr_ctl_help_print_command(const struct kmr_ctl_command *command);

/*
 * Lists the commands that begin with `prefix`, such as "site " or "". Only
 * `all` includes the internal ones.
 */
void kmr_ctl_help_print_list(const char *prefix, bool all);

#endif
