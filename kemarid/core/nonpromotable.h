/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_NONPROMOTABLE_H
#define KMR_CORE_NONPROMOTABLE_H

/*
 * Start and live migration of a VM whose resource is not a promotable clone.
 *
 * Such a VM normally has no standby. To migrate it, its state machine (pair.h)
 * asks the target node to start one, synchronizes it, and hands the guest over.
 * The names in capitals are the events for Pacemaker's actions (event.h).
 */

#include "core/step.h"

/* Handles START, which boots the guest. */
void kmr_nonpromotable_start(struct kmr_step *step);

/*
 * Fails a blocked start after a delay, if the VM already runs elsewhere.
 * `blocker` is the reason why the VM cannot boot here.
 */
void kmr_nonpromotable_check_start(struct kmr_step *step,
                                   enum kmr_blocker blocker);

/* Handles MIGRATE_TO. A refusal is stored in `migration_error`. */
void kmr_nonpromotable_migrate_to(struct kmr_step *step);

/* Handles MIGRATE_FROM on the target node. */
void kmr_nonpromotable_migrate_from(struct kmr_step *step);

/* Invites a standby on the target of a pending migration, if there is one. */
void kmr_nonpromotable_invite_target(struct kmr_step *step);

/*
 * Hands over to the standby once it is in sync, or drops it if no migration is
 * pending. Returns true if the caller must leave the standby alone.
 */
bool kmr_nonpromotable_reconcile_standby(struct kmr_step *step);

#endif
