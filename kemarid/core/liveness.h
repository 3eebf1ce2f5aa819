/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_LIVENESS_H
#define KMR_CORE_LIVENESS_H

/*
 * Tracks the other nodes, and which of a VM's QEMU processes ("instances") are
 * dead, or frozen: stopped for a handover to the standby. A takeover waits for
 * one of these facts, unless the disks are replicated or reserved. The facts
 * are broadcast, and each node notes them in its copy of the ownership record
 * (ownership_record.h), which names the instance that may run the guest.
 *
 * pair_step.c calls the handlers for the events named in capitals (event.h).
 */

#include "core/step.h"

/* Handles FENCED: announces the death of the instances on that node. */
void kmr_liveness_on_fenced(struct kmr_step *step);

/* Handles PEER: updates the node's entry, and detects a reboot. */
void kmr_liveness_on_peer(struct kmr_step *step);

/* Handles HEALTH: stores the color of a peer or of the local node. */
void kmr_liveness_on_health(struct kmr_step *step);

/* Handles DEAD: marks the instance in the record. */
void kmr_liveness_on_dead(struct kmr_step *step);

/* Handles FROZEN: marks the instance in the record. */
void kmr_liveness_on_frozen(struct kmr_step *step);

/* Handles DISCONNECTED: a takeover need not wait for that QEMU's exit. */
void kmr_liveness_on_disconnected(struct kmr_step *step);

/*
 * Announces the death of each recorded instance that no longer exists on this
 * node, or whose node was fenced. Call it in every step.
 */
void kmr_liveness_announce_deaths(struct kmr_step *step);

#endif
