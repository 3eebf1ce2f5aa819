/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_LOG_H
#define KMR_COMMON_LOG_H

/* Configures the targets of libqb's qb_log(), which then never blocks. */

#include <stdbool.h>

/*
 * Initializes logging under the program name `name`. Call this before any other
 * use of libqb, including corosync's libraries: only the first initialization
 * in a process takes effect.
 */
void kmr_log_init(const char *name);

/*
 * Starts logging to syslog, and optionally to stderr and `file` (may be NULL).
 * `level` is a syslog priority; syslog itself gets nothing less severe than
 * LOG_NOTICE. Returns 0, or -errno if the file cannot be opened.
 */
int kmr_log_start(int level, bool to_stderr, const char *file);

/* Reopens the log file after a log rotation. */
void kmr_log_reopen(void);

/*
 * Waits up to a second for the queued messages, as exit() does. A signal
 * handler may call this.
 */
void kmr_log_flush(void);

/* The same, with another timeout. */
void kmr_log_flush_within(int timeout_ms);

/* Closes all log targets. */
void kmr_log_fini(void);

#endif
