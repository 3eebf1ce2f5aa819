/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_CREATE_H
#define KMR_KEMARICTL_DEFINE_CREATE_H

/*
 * The steps that `kemarictl define --start` adds to a definition. Once that is
 * stored, `kemarictl start` can do the rest, so a pipe need not be repeated.
 *
 * The functions block, and follow error.h.
 */

#include "kemarictl/vm/operation.h"

/* Returns true if the VM has no guest yet that a definition must fit. */
bool kmr_ctl_create_is_new(const struct kmr_ctl_operation *op);

/*
 * Replaces the devices of `new` that cannot be protected, as `adopt` does. A
 * guest that `installs` itself, or has empty disks, needs no consent for that.
 */
int kmr_ctl_create_convert(const struct kmr_ctl_operation *op,
                           struct kmr_ctl_definition *new, bool installs,
                           char **ret_error);

/* Checks that `new` can start on all hosts, and prints what they get. */
int kmr_ctl_create_check(struct kmr_ctl_operation *op,
                         const struct kmr_ctl_definition *new,
                         char **ret_error);

/* Creates the images for --size on this node, before `new` is stored. */
int kmr_ctl_create_images(const struct kmr_ctl_operation *op,
                          const struct kmr_ctl_definition *new,
                          char **ret_error);

/* Gives all hosts the files of a loaded VM that has yet to boot. */
int kmr_ctl_create_replicas(const struct kmr_ctl_vm *vm, char **ret_error);

/* Does that for the stored VM, boots it, and has the runner await a standby. */
int kmr_ctl_create_start(struct kmr_ctl_operation *op, char **ret_error);

#endif
