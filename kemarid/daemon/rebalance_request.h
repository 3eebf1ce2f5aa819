/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_REBALANCE_REQUEST_H
#define KMR_DAEMON_REBALANCE_REQUEST_H

/* This module answers the requests of `kemarictl rebalance`. */

#include "common/ipc.h"
#include "daemon/vm.h"

/*
 * Replies with the nodes' loads and the planned moves, as JSON. The VMs in the
 * space-separated list `bound` stay where they are.
 */
void kmr_rebalance_request_plan(struct kmr_daemon *daemon,
                                struct kmr_ipc_client *client,
                                const char *bound);

#endif
