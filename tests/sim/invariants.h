/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_INVARIANTS_H
#define KMR_TESTS_SIM_INVARIANTS_H

/*
 * The safety invariants, numbered as in README.md.
 *
 * Each check calls sim_world_fail() if it finds a violation.
 */

#include <stdbool.h>
#include <stdint.h>

#include "agent.h"
#include "core/event.h"
#include "core/ownership_record.h"
#include "core/pair.h"

struct sim;

/* The UUIDs in a record that another cluster has decided begin with this. */
#define SIM_FOREIGN "ffffffff"

/* The ownership record that was chosen for one generation. */
struct sim_decided {
    uint64_t generation;
    uint64_t value; /* its hash, or 0 if none was seen yet */
    enum kmr_mode mode;
    int owner, standby;
};

/* Checks a node after a step of its pair (4, 6, 8, 9, 11). */
void sim_invariants_check_step(struct sim *sim, unsigned n,
                               const struct kmr_event *event,
                               const struct kmr_effects *effects);

/* Checks that an action which reported success has had its effect (10). */
void sim_invariants_check_result(struct sim *sim, enum sim_action action,
                                 unsigned n);

/* Checks that no other guest runs when this one starts to (1). */
void sim_invariants_check_single_guest(struct sim *sim, int index);

/* Checks an instance that boots from the disk (5, 8, 13, 14). */
void sim_invariants_check_boot(struct sim *sim, int index);

/* Checks a standby that takes over (1, 2, 3, 13, 14). */
void sim_invariants_check_takeover(struct sim *sim, int index);

/*
 * Checks an instance that releases or writes (1, 2). `what` is the verb for the
 * message.
 */
void sim_invariants_check_release(struct sim *sim, int index, const char *what);

/*
 * Marks the replicas that lack output `number` as stale. Returns false instead
 * if the instance is superseded, and must release nothing new (1).
 */
bool sim_invariants_track_output(struct sim *sim, int index, uint32_t number);

/* Returns true if instance `index` continues the guest of instance `from`. */
bool sim_invariants_continues(const struct sim *sim, int index, int from);

/*
 * Makes the history of instance `index` the only one. The operator has given up
 * whatever another instance has released since they parted.
 */
void sim_invariants_choose_history(struct sim *sim, int index);

#endif
