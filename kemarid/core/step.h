/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_STEP_H
#define KMR_CORE_STEP_H

/*
 * A step is one run of a VM's state machine (pair.h). It takes one event,
 * updates the state, and lists the effects: the I/O that the daemon must then
 * do, such as a command to QEMU. The modules of the state machine build a step
 * from these helpers. This header, and those that include it, are internal to
 * core/.
 *
 * A command's "generation" is a growing number, by which QEMU rejects a command
 * that arrives late (R7 in docs/design/ownership.md).
 */

#include "core/pair.h"

/* The arguments of the kmr_pair_step() that is in progress. */
struct kmr_step {
    struct kmr_pair *pair;
    const struct kmr_event *event;
    struct kmr_effects *effects;
};

/* Appends a zeroed effect of `type`, and returns it. It never returns NULL. */
struct kmr_effect *kmr_step_effect(struct kmr_step *step,
                                   enum kmr_effect_type type);

/*
 * Enters the phase `to`, and clears the timeout and the requests of the old
 * phase. An undeclared transition yields a BUG effect.
 */
void kmr_step_transition(struct kmr_step *step, enum kmr_phase to,
                         const char *reason);

/* Sets the reason code of the transition that this step has just made. */
void kmr_step_tag_transition(struct kmr_step *step, enum kmr_reason_code code);

/* Sets the reason that the status shows, without a transition. */
void kmr_step_set_reason(struct kmr_pair *pair, enum kmr_reason_code code,
                         const char *reason);

/* Sets why a start or promote has failed. The caller sets `failure_ms`. */
void kmr_step_set_failure(struct kmr_pair *pair, enum kmr_reason_code code,
                          const char *reason);

/* Adds a line to the log. */
void kmr_step_log(struct kmr_step *step, const char *reason);

/* Lets the current phase time out in `ms` from now, or never if `ms` is 0. */
void kmr_step_set_timeout(struct kmr_step *step, uint32_t ms);

/* Returns true if the current phase has timed out. */
bool kmr_step_expired(const struct kmr_step *step);

/*
 * Returns true if the time `when_ms` has come. Otherwise a TICK follows then,
 * provided that each reconciliation until then asks again.
 */
bool kmr_step_has_reached(struct kmr_step *step, uint64_t when_ms);

/* Resets the progress and the stall timeout for an initial synchronization. */
void kmr_step_begin_sync(struct kmr_step *step);

/*
 * R7: returns a generation above that of every earlier command to this QEMU,
 * even from a previous kemarid. It is the node's monotonic time in
 * microseconds: no QEMU outlives that clock.
 */
uint64_t kmr_step_next_generation(const struct kmr_step *step);

/*
 * Issues `command`. The result of a command that is still pending will be
 * ignored. `generation` is 0 for commands that R7 does not cover.
 */
void kmr_step_command(struct kmr_step *step, enum kmr_command command,
                      uint64_t generation);

/*
 * Kills the local QEMU, which must not be a primary. The phase is KILLING until
 * the process has exited.
 */
void kmr_step_kill(struct kmr_step *step, const char *reason);

/* Does the same for a primary. The row `end` of guest_end.h allows it. */
void kmr_step_end(struct kmr_step *step, enum kmr_end end, const char *reason);

/*
 * Does the same for a former primary. If its memory is kept, QEMU may first
 * store its dirty log there, which delays its death by up to KMR_RETIRE_MS.
 */
void kmr_step_retire(struct kmr_step *step, const char *reason);

/*
 * Finds or adds the entry for `node`. Returns NULL for "", for the local node,
 * and if the table is full.
 */
struct kmr_peer *kmr_step_peer(struct kmr_step *step, const char *node);

#endif
