/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_CLAIM_H
#define KMR_CORE_CLAIM_H

/*
 * A VM's ownership record (ownership_record.h) names the QEMU that may run the
 * guest, its standby, and the voters: the nodes that decide the next record by
 * Paxos (consensus.h). To boot, take over, or add or drop a standby, the VM's
 * state machine proposes a new record. That proposal is a "claim", and a
 * "blocker" is a reason why it has to wait.
 *
 * The safety rules in docs/design/ownership.md say how the nodes vote (R3), who
 * may claim what (R4), that a claim needs a majority (R5), and when a guest may
 * boot (R8).
 */

#include "core/step.h"

/* R4, R5: returns what prevents `claim` now, or KMR_BLOCKER_NONE. */
enum kmr_blocker kmr_claim_blocker(const struct kmr_pair *pair,
                                   enum kmr_claim claim);

/* R5: returns true if enough voters are online to decide a claim. */
bool kmr_claim_has_majority(const struct kmr_pair *pair);

/* Shows in the status why `claim` has to wait, and logs it if that is new. */
void kmr_claim_report_blocker(struct kmr_step *step, enum kmr_claim claim,
                              enum kmr_blocker blocker);

/*
 * Proposes `claim`, in place of a pending one. The caller checks its blocker.
 */
void kmr_claim_propose(struct kmr_step *step, enum kmr_claim claim);

/* Returns true if a voter needs to be added, updated or removed. */
bool kmr_claim_voters_wanted(const struct kmr_pair *pair);

/* Turns the output of the consensus into effects. */
void kmr_claim_apply_output(struct kmr_step *step,
                            const struct kmr_consensus_out *out);

/* Handles a PAXOS or RECORD event. */
void kmr_claim_on_message(struct kmr_step *step);

/* Runs the timers of the consensus. */
void kmr_claim_tick(struct kmr_step *step);

/*
 * R3: starts a probe, a Paxos ballot without a value of its own, if the other
 * of two voters may have decided something alone, or if a node's removal from
 * the voters is unfinished.
 */
void kmr_claim_probe(struct kmr_step *step);

/* Returns true if no online node has a QEMU of the VM. Logs a refusal. */
bool kmr_claim_may_force(struct kmr_step *step);

/*
 * R8: declares the VM stopped on the operator's word, without consensus. `data`
 * describes the chosen replica, and is ignored with shared disks.
 */
void kmr_claim_force(struct kmr_step *step,
                     const struct kmr_data_version *data);

/*
 * Makes the local QEMU the owner without consensus, for a FORCE_QUORUM event.
 * With `paired`, it keeps the recorded standby.
 */
void kmr_claim_force_owner(struct kmr_step *step, bool paired,
                           const struct kmr_data_version *data);

#endif
