/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_READING_H
#define KMR_KEMARICTL_UTIL_READING_H

/*
 * Both ends of a reader's connection (common/readers.h).
 *
 * The request is a list of NUL-terminated words: the width of the reader's
 * terminal, and the arguments. The reply is one byte of greeting, the standard
 * output, a NUL, the exit status as one byte, and the standard error.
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
