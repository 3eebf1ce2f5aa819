/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_WRAP_H
#define KMR_KEMARICTL_UTIL_WRAP_H

/* Breaks text into lines. terminal.h applies this to all that is printed. */

#include <stddef.h>

/*
 * Returns a copy of `text`, to g_free(), whose lines have at most `columns`
 * columns. 0 is no limit. A word is never split, so a long path may exceed it.
 *
 * Two spaces separate the cells of a table. The rest of a line continues below
 * its last cell that begins in the left half, or else two spaces further in.
 *
 * A shell command stays copyable. It moves to the next line as a whole, and if
 * it is too long for that, its lines end with a backslash.
 */
char *kmr_ctl_wrap(const char *text, size_t columns);

/* Returns the columns that the first `bytes` of `text` take on a terminal. */
size_t kmr_ctl_wrap_width(const char *text, size_t bytes);

#endif
