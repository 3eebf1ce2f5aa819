/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_PROBE_PORTS_H
#define KMR_DAEMON_PROBE_PORTS_H

/*
 * Listens on some of the replication ports, so that the other hosts can test
 * their way to a future standby. At a closed port, a firewall's TCP reset looks
 * like that of the host. The ports are spread over the range, and include both
 * of its ends. A connection is closed unread.
 */

#include <jansson.h>

#include "daemon/context.h"

void kmr_probe_ports_start(struct kmr_daemon *daemon);
void kmr_probe_ports_stop(struct kmr_daemon *daemon);

/*
 * Frees the ports for long enough that a standby can take one. Returns false if
 * none was in use.
 */
bool kmr_probe_ports_yield(struct kmr_daemon *daemon);

/* Returns a new array of the ports that listen now. */
json_t *kmr_probe_ports_json(const struct kmr_daemon *daemon);

#endif
