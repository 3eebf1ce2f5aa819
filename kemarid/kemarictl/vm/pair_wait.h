/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_PAIR_WAIT_H
#define KMR_KEMARICTL_VM_PAIR_WAIT_H

/* Follows a VM's status (pair_status.h) while a command replaces its QEMUs. */

#include <stdbool.h>

#include <jansson.h>

/* Replaces `*pair` by the VM's current status, or by NULL. */
void kmr_ctl_pair_wait_refresh(const char *vm, json_t **pair);

/*
 * Refreshes `*pair` until the VM is protected under an ownership record that is
 * newer than `generation`, and its network probes have settled. Prints the
 * progress. Prints an error and returns false after 90 s without a standby.
 */
bool kmr_ctl_pair_wait_protected(const char *vm, long long generation,
                                 json_t **pair);

/* Does the same, but also fails if the guest's network then has a fault. */
bool kmr_ctl_pair_wait_replaced(const char *vm, long long generation,
                                json_t **pair);

#endif
