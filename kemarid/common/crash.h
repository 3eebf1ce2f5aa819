/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_CRASH_H
#define KMR_COMMON_CRASH_H

/* Runs a handler for fatal signals, also after a stack overflow. */

/*
 * Installs `handler`, which may be SIG_DFL, for one delivery of each fatal
 * signal, and prepares the calling thread.
 */
void kmr_crash_set_handler(void (*handler)(int));

/*
 * Gives the calling thread a stack for that handler, until the thread ends, and
 * unblocks the fatal signals. A repeated call does nothing.
 */
void kmr_crash_prepare_thread(void);

#endif
