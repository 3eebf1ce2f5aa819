/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_OWNER_H
#define KMR_CORE_OWNER_H

/*
 * The operations of a VM's state machine (pair.h) on the owner, the node that
 * runs the guest. The owner invites another node to start a standby. That
 * standby is a "candidate" until it is in sync and the ownership record
 * (ownership_record.h), on which the nodes vote, names it. A "claim" is a
 * proposal to change that record. INVITING, DEGRADED and PROTECTED are phases
 * (phase.h).
 *
 * Safety rule R4 is defined in docs/design/ownership.md.
 */

#include "core/step.h"

/* Returns the exponential backoff after `failures` consecutive failures. */
uint64_t kmr_owner_backoff_ms(unsigned failures, uint64_t max_ms);

/* Returns the spare's node if that could answer a JOIN now, or NULL. */
const struct kmr_peer *kmr_owner_spare_peer(const struct kmr_pair *pair);

/* Asks the spare to get ready for the stream. It answers with READY. */
void kmr_owner_send_join(struct kmr_step *step);

/* Asks `peer` to start the instance `id`, and returns that effect. */
struct kmr_effect *kmr_owner_send_invitation(struct kmr_step *step,
                                             const struct kmr_peer *peer,
                                             const char *id);

/* Asks `peer` for a standby, which may be its spare, and enters INVITING. */
void kmr_owner_invite(struct kmr_step *step, const struct kmr_peer *peer);

/* Clears the pair's `peer` and `peer_node`. */
void kmr_owner_forget_candidate(struct kmr_pair *pair);

/* Returns the online node that reports the QEMU `peer`, or NULL. */
const struct kmr_peer *kmr_owner_find_candidate(const struct kmr_pair *pair);

/* Forgets how many standbys have failed, and on which nodes. */
void kmr_owner_forget_failures(struct kmr_pair *pair);

/* Drops a failed candidate, backs off from its node, and enters DEGRADED. */
void kmr_owner_lost_candidate(struct kmr_step *step, const char *reason);

/*
 * Asks the standby's node to kill it. Later calls repeat that every
 * KMR_DROP_MS. When the stream breaks, the owner claims to run degraded (R4).
 */
void kmr_owner_drop_standby(struct kmr_step *step, const char *reason);

/* Enters HOLDING. `symptom` is the reason, unless the loss was planned. */
void kmr_owner_lost_standby(struct kmr_step *step, const char *symptom);

/* Returns true if the heartbeats of the standby's node have timed out. */
bool kmr_owner_standby_unreachable(const struct kmr_pair *pair);

/*
 * Starts a handover from PROTECTED. It is deferred while a claim, a command or
 * a network probe is pending. If it is refused, the phase stays.
 */
void kmr_owner_hand_over(struct kmr_step *step, const char *reason);

/* Cancels the pending migration, if any, and stores `reason` as its error. */
void kmr_owner_cancel_migration(struct kmr_step *step, const char *reason);

/*
 * Does the same, except that a post-copy migration falls back to pre-copy:
 * Pacemaker restarts a guest whose migration fails.
 */
void kmr_owner_migration_failed(struct kmr_step *step, const char *reason);

/* Kills both QEMUs for the reason `end`, and has the VM recorded as down. */
void kmr_owner_stop_vm(struct kmr_step *step, enum kmr_end end,
                       const char *reason);

/* Stops the VM, and keeps this node from promotion for KMR_FAILURE_MS. */
void kmr_owner_boot_failed(struct kmr_step *step, const char *reason);

#endif
