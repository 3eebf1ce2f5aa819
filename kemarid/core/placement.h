/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_PLACEMENT_H
#define KMR_CORE_PLACEMENT_H

/*
 * Chooses the node for a VM's standby, by health, room, replica and load.
 *
 * owner_reconcile.c calls this on the node that runs the guest. Health is a
 * color, as in Pacemaker (health_color.h), and a "peer" is another node as the
 * VM's state machine sees it (pair.h).
 */

#include "core/step.h"

/* Returns true if `peer` could start a standby now. */
bool kmr_placement_is_available(const struct kmr_peer *peer, uint64_t now_ms);

/* Returns true if the guest only waits for a PLACE event (sync_queue.h). */
bool kmr_placement_is_due(const struct kmr_pair *pair);

/* Returns true if the guest needs a standby in order to leave this node. */
bool kmr_placement_is_urgent(const struct kmr_pair *pair);

/* Returns false if a resync to `peer` is known to be refused (R9). */
bool kmr_placement_accepts_resync(const struct kmr_pair *pair,
                                  const struct kmr_peer *peer);

/* Estimates a copy of the memory and the disks, without any rate limit. */
uint64_t kmr_placement_full_copy_ms(const struct kmr_pair *pair);

/* ---- These functions need a step with a PLACE event. ---- */

/* Returns how many MiB of memory `peer` lacks for the standby. */
uint64_t kmr_placement_lacks_mib(const struct kmr_step *step,
                                 const struct kmr_peer *peer);

/* Estimates the duration of a full resync of the disks; 0 if unknown. */
uint64_t kmr_placement_resync_ms(const struct kmr_step *step,
                                 const struct kmr_peer *peer);

/* Returns the best available node with enough memory, or NULL. */
const struct kmr_peer *kmr_placement_best(const struct kmr_step *step);

/*
 * Returns true if a node with kept memory is about to become a better choice
 * than `best`, which may be NULL. It then sets the time of the next attempt.
 */
bool kmr_placement_wait_for_kept_memory(struct kmr_step *step,
                                        const struct kmr_peer *best);

/*
 * Invites `peer`, unless its read-only images have yet to be compared, or it or
 * this node has too many synchronizations.
 */
void kmr_placement_invite_or_queue(struct kmr_step *step,
                                   const struct kmr_peer *peer);

/*
 * Returns the best node for a spare, of those for which `lacks` returns NULL.
 * Returns NULL if there is none, or if the copy has to wait for other ones.
 */
const struct kmr_peer *kmr_placement_best_for_spare(
    const struct kmr_step *step,
    const char *(*lacks)(const struct kmr_pair *, const struct kmr_peer *));

#endif
