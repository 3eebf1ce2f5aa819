/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_NONPROMOTABLE_H
#define KMR_TESTS_SIM_NONPROMOTABLE_H

/*
 * The model of Pacemaker's scheduler for a non-promotable VM.
 *
 * Pacemaker runs one instance. A migration is migrate_to on the source,
 * migrate_from on the target, and stop on the source. If it fails, both nodes
 * are stopped. A new DC may stop the target while the source still migrates.
 * The role is SIM_STARTED wherever the VM may be active.
 */

#include <stdint.h>

#include "agent.h"

struct sim;

/* Begins the next actions in the quorate `partition`. */
void sim_nonpromotable_schedule(struct sim *sim, uint16_t partition);

/* Records that an action has completed, with an OCF code or SIM_TIMED_OUT. */
void sim_nonpromotable_action_done(struct sim *sim, enum sim_action action,
                                   unsigned n, int code);

/* Probes all nodes again, as `crm_resource --refresh` does. */
void sim_nonpromotable_probe(struct sim *sim, uint16_t partition);

#endif
