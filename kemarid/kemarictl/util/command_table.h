/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_COMMAND_TABLE_H
#define KMR_KEMARICTL_UTIL_COMMAND_TABLE_H

/* What only the parser and the help need to know about the commands. */

#include <stdio.h>

#include <glib.h>

#include "kemarictl/util/command.h"

/* Returns each struct kmr_ctl_command, sorted by group and name. */
const GList *kmr_ctl_command_list(void);

/* Returns one of the declared or implied options, or NULL after the last. */
const struct kmr_ctl_option *kmr_ctl_command_option_at(
    const struct kmr_ctl_command *command, unsigned index);

/* Returns the words of `command->operands`, as a scratch value. */
char **kmr_ctl_command_split_synopsis(const struct kmr_ctl_command *command);

/* Prints a line such as "kemarictl stop VM [OPTION...]". */
void kmr_ctl_command_print_synopsis(FILE *file,
                                    const struct kmr_ctl_command *command);

/* Prints the error and returns KMR_CTL_USAGE. `command` may be NULL. */
int kmr_ctl_command_usage_error(const struct kmr_ctl_command *command,
                                const char *format, ...) G_GNUC_PRINTF(2, 3);

/* Returns the value if `arg` is "`option`=VALUE", or else NULL. */
const char *kmr_ctl_command_match_value(const char *arg, const char *option);

#endif
