/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_HEALTH_QUERY_H
#define KMR_DAEMON_HEALTH_QUERY_H

/* This module answers `kemarictl health`. */

#include "common/ipc.h"
#include "daemon/context.h"

/*
 * Replies to `client` at once. The exit status is 0 if corosync, quorum,
 * libvirt and the fencer are available and all nodes have reported, and
 * otherwise 1.
 */
void kmr_health_query_reply(struct kmr_daemon *daemon,
                            struct kmr_ipc_client *client);

#endif
