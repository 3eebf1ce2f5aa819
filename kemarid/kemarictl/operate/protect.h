/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_PROTECT_H
#define KMR_KEMARICTL_OPERATE_PROTECT_H

/*
 * `kemarictl protect`, `unprotect` and `drill`, and their steps for other
 * commands. All functions work on any node, and print their progress and
 * errors.
 */

#include <jansson.h>

#include "kemarictl/util/command.h"

/*
 * Suspends the VM's protection for `seconds` (1 to KMR_SUSPENSION_MAX_S), and
 * waits until its standby is gone. The suspension ends early if the guest has
 * to leave its node. The caller holds the VM's lock. Returns an exit status.
 */
int kmr_ctl_protect_suspend(const char *vm, unsigned seconds);

/* Returns true if the VM's protection is known to be suspended. */
bool kmr_ctl_protect_is_suspended(const char *vm);

/* Ends a suspension, without waiting for a standby. Returns an exit status. */
int kmr_ctl_protect_resume(const char *vm);

/*
 * Waits without a timeout until the VM is protected. Returns 0, or 1 if waiting
 * cannot succeed.
 */
int kmr_ctl_protect_wait(const char *vm);

/* Returns false if the network of a protected VM has a fault. */
bool kmr_ctl_protect_check_network(const char *vm, const json_t *pair);

/*
 * Returns false if the node of `role` ("primary" or "standby") is known to
 * exceed its memory limit. It would admit no standby in place of that QEMU.
 */
bool kmr_ctl_protect_check_memory(const json_t *pair, const char *role);

/* Prints the VM's state if it differs from `last`, which is then updated. */
void kmr_ctl_protect_print_progress(const json_t *pair, char *last,
                                    size_t size);

/* Runs `unprotect`, and returns the exit status. */
int kmr_ctl_protect_unprotect(const struct kmr_ctl_args *args);

/* Runs `protect`: ends any suspension, and waits. Returns the exit status. */
int kmr_ctl_protect_run(const struct kmr_ctl_args *args);

/*
 * Runs `drill`: waits for protection, hands the VM over, waits again, and
 * prints the downtime. Returns the exit status.
 */
int kmr_ctl_protect_drill(const struct kmr_ctl_args *args);

#endif
