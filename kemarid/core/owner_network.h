/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_OWNER_NETWORK_H
#define KMR_CORE_OWNER_NETWORK_H

/*
 * Keeps a handover from moving a guest to a node that lacks its network.
 *
 * A handover is a planned move to the standby. daemon/network_watch.c compares
 * the links of both nodes, and sends the result as a NETWORK event to the VM's
 * state machine (pair.h) on the node that runs the guest.
 */

#include "core/step.h"

/* Handles a NETWORK event. */
void kmr_owner_network_update(struct kmr_step *step);

/* Returns true if a handover must be refused or deferred now. */
bool kmr_owner_network_blocks_handover(const struct kmr_pair *pair);

/*
 * Allows the handover despite a network fault, when the alternative is to shut
 * the guest down. Returns false if that would not make a handover possible.
 */
bool kmr_owner_network_override(struct kmr_step *step);

#endif
