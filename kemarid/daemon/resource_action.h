/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_RESOURCE_ACTION_H
#define KMR_DAEMON_RESOURCE_ACTION_H

/* This module executes the OCF actions of the resource agent ocf:kemari:vm. */

#include "common/ipc.h"
#include "daemon/context.h"

/*
 * Executes the OCF action `action_name` on the VM `vm_name`. `argv` has the
 * agent's key=value arguments, and is copied if needed. The reply carries an
 * OCF exit code, and may come later.
 */
void kmr_resource_action_request(struct kmr_daemon *daemon,
                                 struct kmr_ipc_client *client,
                                 const char *action_name, const char *vm_name,
                                 int argc, const char *const *argv);

#endif
