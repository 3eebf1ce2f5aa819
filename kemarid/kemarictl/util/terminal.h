/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_TERMINAL_H
#define KMR_KEMARICTL_UTIL_TERMINAL_H

/*
 * Fits all output to the terminal, so that a command just prints whole lines.
 * In a pipe, each message stays one line, which scripts can match.
 */

#include <stddef.h>

/*
 * Replaces stderr, and stdout unless it carries `data` such as JSON, by streams
 * that wrap each line (wrap.h). Those have no fileno(). A stream without a
 * width is left alone. Only the first call counts.
 */
void kmr_ctl_terminal_start(bool data);

/* Returns the width of stdout: $COLUMNS, the terminal's, or 0 for no limit. */
size_t kmr_ctl_terminal_columns(void);

/*
 * Shows a line that the next output replaces. If it is too long, only its end
 * is shown. Returns false if the terminal cannot do that, or if there is none.
 */
bool kmr_ctl_terminal_show(const char *text);

#endif
