/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_NODE_ATTRS_H
#define KMR_DAEMON_NODE_ATTRS_H

/*
 * This module publishes each VM's promotion score and its transient node
 * attributes: kemari-VM-state, -peer, -lag, -disks and -reason. Pacemaker acts
 * on the score. The others are for operators (`crm_mon -A`).
 */

#include <stdbool.h>

#include "daemon/vm.h"

/* These create and destroy `vm->attrs`; see struct kmr_vm. */
void kmr_node_attrs_attach(struct kmr_vm *vm);
void kmr_node_attrs_detach(struct kmr_vm *vm);

/*
 * Schedules an update of the VM's attributes in 250 ms. With `postpone`, an
 * update that is already scheduled is put off, by up to 1.5 s in total.
 */
void kmr_node_attrs_schedule(struct kmr_vm *vm, bool postpone);

/* Returns true if the VM's promotion score has yet to reach Pacemaker. */
bool kmr_node_attrs_score_is_pending(const struct kmr_vm *vm);

/*
 * Sets a node attribute after 500 ms, so that Pacemaker's work does not slow a
 * handover. NULL deletes it. Long values are truncated; errors are ignored.
 */
void kmr_node_attrs_set_later(struct kmr_daemon *daemon, const char *name,
                              const char *value);

#endif
