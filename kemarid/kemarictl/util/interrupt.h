/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_INTERRUPT_H
#define KMR_KEMARICTL_UTIL_INTERRUPT_H

/* Lets a step end in order although the user has pressed Ctrl-C. */

/*
 * Defers SIGINT and SIGTERM, or lets them through again. The runner does the
 * latter once it has released the operation's locks.
 */
void kmr_ctl_interrupt_hold(bool hold);

/* Returns true if one of those signals is being deferred. */
bool kmr_ctl_interrupt_is_pending(void);

#endif
