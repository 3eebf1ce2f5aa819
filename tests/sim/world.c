/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A simulated cluster in one process, around the real kemarid/core. See
 * world.h.
 */
#include "world.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "rng.h"
#include "trace.h"

void sim_world_fail(struct sim *sim, const char *format, ...)
{
    va_list args;

    if (sim->failure[0] != '\0') {
        return;
    }
    va_start(args, format);
    vsnprintf(sim->failure, sizeof(sim->failure), format, args);
    va_end(args);
    sim_trace_log(sim, "FAILED: %s", sim->failure);
}

void sim_world_new_uuid(struct sim *sim, char *ret_text)
{
    if (sim->last_uuid + 1 < SIM_IDS) {
        sim->last_uuid++;
    }
    snprintf(ret_text, KMR_UUID_MAX, "00000000-0000-4000-8000-%012x",
             sim->last_uuid);
}

unsigned sim_world_uuid_number(const char *text)
{
    return text[0] == '\0' ? 0 : (unsigned)strtoul(text + 24, NULL, 16);
}

static const char *const kind_names[] = {
#define X(name, text) text,
    SIM_KINDS(X)
#undef X
};

const char *sim_world_kind_text(enum sim_kind kind)
{
    return kind_names[kind];
}

enum sim_kind sim_world_parse_kind(const char *text)
{
    unsigned kind = 0;

    while (kind < SIM_KIND_COUNT && strcmp(kind_names[kind], text) != 0) {
        kind++;
    }
    return (enum sim_kind)kind;
}

void sim_world_init(struct sim *sim, unsigned nodes, uint64_t seed,
                    enum sim_kind kind)
{
    memset(sim, 0, sizeof(*sim));
    sim_trace_clear();
    sim->now_ms = 1000;
    sim->seed = seed;
    sim->rng = (seed + 1) * 0x9e3779b97f4a7c15u;
    for (int i = 0; i < 4; i++) {
        sim_rng_below(sim, 2);
    }
    sim->nodes = nodes;
    sim->kind = kind;
    sim->pcmk.moved = -1;
    sim->visible = -1;
    for (unsigned n = 0; n < nodes; n++) {
        struct sim_node *node = &sim->node[n];

        snprintf(node->name, sizeof(node->name), "node%u", n + 1);
        node->boot = 100 * (n + 1);
        node->newer = seed % 4 == 3 && n % 2 == 0;
        node->qemu = -1;
        node->boot_ms = sim->now_ms;
    }
    sim->pcmk.at_ms = sim->now_ms + 100;
    sim->faults.quiet = true;
}
