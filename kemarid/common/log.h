/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_LOG_H
#define KMR_COMMON_LOG_H

#include <stdbool.h>

/* Before anything else of libqb is used, corosync's libraries included: what
 * comes first is the only one whose log is heard. */
void kmr_log_init(const char *name);

/* To syslog and, when asked for, stderr and a file (NULL: none). `level`: a
 * syslog priority; syslog itself gets LOG_NOTICE and graver. 0 or -errno. */
int kmr_log_start(int level, bool to_stderr, const char *file);
void kmr_log_reopen(void); /* the file: it was moved away */
void kmr_log_fini(void);

#endif
