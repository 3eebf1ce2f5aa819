/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_RESET_H
#define KMR_KEMARICTL_OPERATE_RESET_H

/* `kemarictl reset`, which resets a guest on whichever node runs it. */

#include <jansson.h>

#include "kemarictl/util/command.h"

/* Runs the command, and returns its exit status. It does not await the boot. */
int kmr_ctl_reset_run(const struct kmr_ctl_args *args);

/*
 * The node task (node_task.h) for the request {"vm": VM, "node": PRIMARY}.
 * Other nodes than PRIMARY do nothing. Returns a new object, which has an
 * "error" unless QEMU has confirmed the reset.
 */
json_t *kmr_ctl_reset_node(const char *node, const json_t *request);

#endif
