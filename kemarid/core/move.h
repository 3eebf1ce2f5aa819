/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_MOVE_H
#define KMR_CORE_MOVE_H

/*
 * A move replaces the primary or the standby of a protected VM by its spare
 * (spare_state.h). It serves drains, rebalancing, emulator upgrades, and the
 * replacement of a standby on a faulty node.
 *
 * A request is a lease: kemarictl repeats it to all nodes until the move is
 * done. So it outlasts a handover or a restart of kemarid, but not its command.
 */

#include "core/step.h"

/* Handles MOVE. */
void kmr_move_on_request(struct kmr_step *step);

/* Lets a request expire, and begins or ends the moves that need none. */
void kmr_move_update(struct kmr_step *step);

/* Returns true if the primary or the standby has to be replaced. */
bool kmr_move_is_pending(const struct kmr_pair *pair);

/* Returns true if the move replaces the instance `id` on `node`. */
bool kmr_move_replaces(const struct kmr_pair *pair, const char *node,
                       const char *id);

/*
 * Returns why the spare does not belong on `peer`, or NULL. The static string
 * continues a sentence that begins with the node's name.
 */
const char *kmr_move_rules_out(const struct kmr_pair *pair,
                               const struct kmr_peer *peer);

/* Likewise returns why `peer` cannot get a new spare in the near future. */
const char *kmr_move_lacks(const struct kmr_pair *pair,
                           const struct kmr_peer *peer);

/* Returns true if the spare has had its time, and its rounds are still long. */
bool kmr_move_is_too_slow(const struct kmr_pair *pair);

/* On a protected owner: switches or hands over, once the spare is close. */
void kmr_move_reconcile(struct kmr_step *step);

#endif
