/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_STATUS_JSON_H
#define KMR_DAEMON_STATUS_JSON_H

/*
 * This module formats the replies to `kemarictl status` and `kemarictl events`.
 * The keys are documented in docs/interfaces.md.
 */

#include "daemon/context.h"

/*
 * Returns the status of this node and of the VM named `vm`, or of all VMs if
 * that is NULL. The caller frees the text. Returns NULL if out of memory.
 */
char *kmr_status_json_pairs(struct kmr_daemon *daemon, const char *vm);

/*
 * Returns the events of the VM named `vm`, or all events if that is NULL. The
 * oldest ones are left out if the text would not fit into an IPC reply. The
 * caller frees the text. Returns NULL if out of memory.
 */
char *kmr_status_json_events(struct kmr_daemon *daemon, const char *vm);

#endif
