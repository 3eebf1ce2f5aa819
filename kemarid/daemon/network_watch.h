/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_NETWORK_WATCH_H
#define KMR_DAEMON_NETWORK_WATCH_H

/*
 * This module checks that both nodes of a pair can reach the guest's networks.
 * See docs/design/failover.md.
 */

#include <libxml/tree.h>

#include "daemon/vm.h"

/* These create and destroy `vm->network`; see struct kmr_vm. */
void kmr_network_watch_attach(struct kmr_vm *vm);
void kmr_network_watch_detach(struct kmr_vm *vm);

/*
 * Starts the periodic checks. If no packet socket can be opened, a warning is
 * logged and only the link states are checked.
 */
void kmr_network_watch_start(struct kmr_daemon *daemon);

/*
 * Makes the macvtap devices follow the guest. Checks at once when a pair forms,
 * and clears the state when QEMU is gone.
 */
void kmr_network_watch_on_transition(struct kmr_vm *vm, enum kmr_phase phase);

/* Adds to the live XML what a standby needs for its ports beyond that. */
void kmr_network_watch_annotate(const struct kmr_vm *vm, xmlNode *domain);

/* Returns the URI of the local QEMU's display, or NULL. It is not kept. */
const char *kmr_network_watch_display(struct kmr_vm *vm);

/* Evaluates the network again after another node has reported on the VM. */
void kmr_network_watch_on_peer_status(struct kmr_vm *vm);

#endif
