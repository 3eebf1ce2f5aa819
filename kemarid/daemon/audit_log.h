/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_AUDIT_LOG_H
#define KMR_DAEMON_AUDIT_LOG_H

/* This module records each override by an operator in forced.log. */

#include "common/ipc.h"
#include "daemon/vm.h"

typedef void (*kmr_audit_log_cb)(struct kmr_vm *vm,
                                 struct kmr_ipc_client *client,
                                 const char *argument);

/*
 * Appends the ownership record that `command` is about to override. When that
 * is on disk, `cb` gets a copy of `argument`, which may be NULL, and must check
 * its conditions again. An error or a timeout refuses `client` instead.
 */
void kmr_audit_log_append(struct kmr_vm *vm, struct kmr_ipc_client *client,
                          const char *command, kmr_audit_log_cb cb,
                          const char *argument);

/* Returns the identity of an override that this node makes now. */
struct kmr_override kmr_audit_log_override(const struct kmr_vm *vm);

#endif
