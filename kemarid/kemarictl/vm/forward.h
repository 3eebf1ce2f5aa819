/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_FORWARD_H
#define KMR_KEMARICTL_VM_FORWARD_H

/*
 * Runs `kemarictl backup` on another node. It outlasts a task (nodes.h), so one
 * task starts it, and further ones fetch its output. It does not depend on the
 * caller, or on a restart of kemarid.
 */

#include <jansson.h>

#include "kemarictl/util/error.h"

/* Prints the output of the command with `args`, and returns its exit status. */
int kmr_ctl_forward_backup(const char *node, const char *const *args);

/* Does the other node's part. Gets a text to g_free(), and follows error.h. */
kmr_err kmr_ctl_forward_node(const json_t *request, char **ret_out);

#endif
