/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_READING_H
#define KMR_KEMARICTL_UTIL_READING_H

/*
 * A reader is a user in the group kemari-readers (common/readers.h). Its
 * kemarictl sends a command that only reads to kemarid's socket. kemarid passes
 * the connection to `kemarictl serve-reader`, which runs the command as root.
 * This module has both ends.
 *
 * The request is a list of NUL-terminated words: the width of the reader's
 * terminal, and the arguments. The reply is one byte of greeting, the standard
 * output, a NUL, and the trailer: the exit status as one byte, and the standard
 * error.
 */

#include "kemarictl/util/command.h"

/* Returns true if this process is in the readers' group. */
bool kmr_ctl_reading_is_member(void);

/*
 * Has kemarid run the command, prints its output, and returns its exit status.
 * Returns -1 if the command does not only read, if the user is no reader, or if
 * no kemarid is running.
 */
int kmr_ctl_reading_forward(const struct kmr_ctl_args *args);

#endif
