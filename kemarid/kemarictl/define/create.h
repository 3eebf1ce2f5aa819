/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DEFINE_CREATE_H
#define KMR_KEMARICTL_DEFINE_CREATE_H

/*
 * The steps that `kemarictl define --start` adds to a definition. Once that is
 * stored, `kemarictl start` can do the rest, so a pipe need not be repeated.
 *
 * The functions block, and follow error.h.
 */

#include "kemarictl/run/operation.h"
#include "kemarictl/util/error.h"

/* Returns true if the VM has no guest yet that a definition must fit. */
bool kmr_ctl_create_is_new(const struct kmr_ctl_operation *op);

/*
 * Replaces the devices of `new` that cannot be protected, as `adopt` does. A
 * guest that `installs` itself, or has empty disks, needs no consent for that.
 */
kmr_err kmr_ctl_create_convert(struct kmr_ctl_operation *op,
                               struct kmr_ctl_definition *new, bool installs);

/* Checks that `new` can start on all hosts, and plans the boot. */
kmr_err kmr_ctl_create_check(struct kmr_ctl_operation *op,
                             const struct kmr_ctl_definition *new);

/* Creates the images for --size on this node, before `new` is stored. */
kmr_err kmr_ctl_create_images(const struct kmr_ctl_operation *op,
                              const struct kmr_ctl_definition *new);

/*
 * Returns true if `op` finishes a `define --start` that may not have given all
 * hosts their replicas.
 */
bool kmr_ctl_create_lacks_replicas(const struct kmr_ctl_operation *op);

/* Gives all hosts the files of a loaded VM that has yet to boot. */
kmr_err kmr_ctl_create_replicas(const struct kmr_ctl_vm *vm);

/*
 * Gives the stored VM its replicas and its resource, and boots it. The runner
 * (operation.h) then waits for its standby.
 */
kmr_err kmr_ctl_create_start(struct kmr_ctl_operation *op);

#endif
