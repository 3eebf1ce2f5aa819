/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_CLEANUP_H
#define KMR_KEMARICTL_UTIL_CLEANUP_H

/*
 * Lists what must end with the present operation, rather than with the process,
 * which may go on to wait or to handle another VM. Only the main thread may
 * call these functions.
 */

/* Makes the next kmr_ctl_cleanup_run() call `end` with `data`. */
void kmr_ctl_cleanup_add(void (*end)(void *data), void *data);

/* Calls the functions, the newest first, and empties the list. */
void kmr_ctl_cleanup_run(void);

#endif
