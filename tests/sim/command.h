/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_COMMAND_H
#define KMR_TESTS_SIM_COMMAND_H

/*
 * The model of the commands to the engine and to the storage.
 *
 * The engine accepts and refuses them as its QAPI schema specifies. A command
 * can also fail, lose its reply, or hang and be executed much later.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/command.h"
#include "core/pair.h"
#include "scheduler.h"

struct sim;

/* The command for whose reply a node waits. */
struct sim_command {
    enum kmr_command command; /* KMR_COMMAND_NONE if there is none */
    uint32_t tag;
    uint64_t generation, at_ms;
    int inst, peer;
    uint8_t outcome; /* enum sim_outcome */
    bool hangs;      /* The command may be executed at any later time. */
};

/* Begins the command of a KMR_EFFECT_COMMAND, and draws its outcome. */
void sim_command_submit(struct sim *sim, unsigned n,
                        const struct kmr_effect *effect);

/* Completes the node's pending command, and reports the result. */
void sim_command_complete(struct sim *sim, unsigned n);

/* Executes a command for which kemarid no longer waits. */
void sim_command_execute_late(struct sim *sim, unsigned n,
                              const struct sim_deferred *entry);

/* Reserves the disks. Returns false if a later generation holds them. */
bool sim_command_reserve(struct sim *sim, int index, uint64_t generation);

#endif
