/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_FORWARD_H
#define KMR_KEMARICTL_VM_FORWARD_H

/*
 * Runs `kemarictl backup` on another node. It outlasts a task (task.h), so one
 * task starts it, and further ones fetch its output. It does not depend on the
 * caller, or on a restart of kemarid.
 */

/* Prints the output of the command with `args`, and returns its exit status. */
int kmr_ctl_forward_backup(const char *node, const char *const *args);

#endif
