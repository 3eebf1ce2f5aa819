/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_SIDE_HEALTH_H
#define KMR_CORE_SIDE_HEALTH_H

/*
 * Judges each side of a pair by its progress: whether its disk requests
 * complete, whether QEMU's main loop runs, and whether its node can vote. A
 * side with a fault (side_state.h) is "sick". Two rules follow:
 *
 * - The guest leaves a live primary only for a side that is not sick, and that
 *   has just passed a probe. A hang takes seconds to become a fault, and an
 *   idle standby would not notice it.
 * - A side that stalls the guest is given up, if the other one is healthy.
 *
 * Like all timeouts, these only decide when a node makes a claim. See
 * docs/design/failover.md.
 */

#include "core/step.h"

/*
 * A side is sick after this long without progress, or after `stream_ms` if that
 * is longer. One request to a slow disk must fit into either time.
 */
#define KMR_DISK_STALL_MS 10000u
#define KMR_MAIN_LOOP_STALL_MS 6000u

/* A probe that has passed counts for this long. */
#define KMR_PROBE_VALID_MS 2000u
/* A move is given up if its target passes no probe in this time. */
#define KMR_PROBE_TIMEOUT_MS 12000u
/* A stall must outlast the standby's probe by this much. */
#define KMR_STALL_CONFIRM_MS 1000u
/* After a common outage, the primary gets this long to recover, too. */
#define KMR_RECOVERY_GRACE_MS 10000u

/* These handle SAMPLE and PROBED. */
void kmr_side_health_on_sample(struct kmr_step *step);
void kmr_side_health_on_probed(struct kmr_step *step);

/* Stores the report in a PEER event, and probes if the owner asks for that. */
void kmr_side_health_on_peer(struct kmr_step *step, struct kmr_peer *peer);

/* Forgets what concerned a QEMU that has exited. */
void kmr_side_health_reset(struct kmr_pair *pair);

/* Returns what this node tells the others. */
struct kmr_side_report kmr_side_health_report(const struct kmr_pair *pair);

/* Returns a number that changes with that report, and the standby's fault. */
uint64_t kmr_side_health_digest(const struct kmr_pair *pair);

/*
 * Replaces the reason that the status shows by this side's fault, or else by
 * the guest's pause. A reason that itself stops the guest stays. `reason` has
 * KMR_REASON_MAX bytes.
 */
void kmr_side_health_explain(const struct kmr_pair *pair, char *reason,
                             enum kmr_reason_code *code);

/* ---- On the owner ---- */

/*
 * Returns true if `node` is not sick, and has just passed a probe. Otherwise it
 * asks for one, whose result is a PEER event.
 */
bool kmr_side_health_peer_is_fit(struct kmr_step *step, const char *node);

/* Returns true if the standby is sick, and staying is not even worse. */
bool kmr_side_health_blocks_handover(const struct kmr_pair *pair);

/* Returns true if a handover still needs the standby's probe, and asks. */
bool kmr_side_health_defers_handover(struct kmr_step *step);

/* Gives up a deferred handover whose standby is sick, or passes no probe. */
void kmr_side_health_expire_handover(struct kmr_step *step);

/* Returns true if the standby has delayed the guest's output for too long. */
bool kmr_side_health_standby_stalls(const struct kmr_step *step);

/* Returns true if the local QEMU makes no progress at present. */
bool kmr_side_health_is_stuck(const struct kmr_pair *pair);

/* ---- On the standby ---- */

/*
 * Returns true if this side is not sick, and has just passed a probe. Otherwise
 * it starts one, whose result is a PROBED event.
 */
bool kmr_side_health_is_fit(struct kmr_step *step);

/* Likewise, but false for KMR_RECOVERY_GRACE_MS after a fault. */
bool kmr_side_health_has_been_fit(struct kmr_step *step);

/* Returns why the primary has to give way to this side now, or NULL. */
const char *kmr_side_health_primary_stalls(struct kmr_step *step);

#endif
