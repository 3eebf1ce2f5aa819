/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_OBSTACLES_H
#define KMR_KEMARICTL_VM_OBSTACLES_H

/*
 * A check of the hosts names all that is wrong at once. Its tasks reply with a
 * scratch list of lines, which the caller joins to one error.
 */

#include "kemarictl/util/error.h"

/* Appends a line as valid UTF-8, unless the list has it. */
void kmr_ctl_obstacles_add(const char ***lines, const char *format, ...)
    G_GNUC_PRINTF(2, 3);

/* Appends the `error` of a node's answer (task.h), and its `found` lines. */
void kmr_ctl_obstacles_collect(const char ***lines, const char *node,
                               const char *error, const char **found);

/* Fails with `err`, "TITLE:" and the lines. Returns 0 if there is none. */
kmr_err kmr_ctl_obstacles_refuse(const char **lines, int err,
                                 const char *title);

#endif
