/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A simulated QEMU process, also called an instance. See qemu.h. */
#include "qemu.h"

#include <stdio.h>

#include "core/pair_timing.h"
#include "rng.h"
#include "scheduler.h"
#include "stream.h"
#include "trace.h"
#include "world.h"

struct sim_inst *sim_qemu_get(struct sim *sim, int index)
{
    return index >= 0 ? &sim->insts[index] : NULL;
}

int sim_qemu_find(struct sim *sim, const char *id)
{
    unsigned number = sim_world_uuid_number(id);

    return number < SIM_IDS ? (int)sim->inst_of[number] - 1 : -1;
}

void sim_qemu_uuid(const struct sim *sim, int index, char *ret_text)
{
    ret_text[0] = '\0';
    if (index >= 0) {
        snprintf(ret_text, KMR_UUID_MAX, "00000000-0000-4000-8000-%012x",
                 sim->insts[index].id);
    }
}

void sim_qemu_exit(struct sim *sim, int index, bool observed)
{
    struct sim_inst *inst = &sim->insts[index];
    struct sim_node *node = &sim->node[inst->node];
    bool powered = node->power;

    if (!inst->exists) {
        return;
    }
    sim_trace_log(
        sim, "%s QEMU i%u dies (%u produced, %u acknowledged, %u released)",
        node->name, inst->id, inst->produced, inst->acked, inst->released);
    inst->exists = inst->running = false;
    node->power = powered && observed; /* Without power, no FIN is sent. */
    sim_stream_close(sim, index);
    node->power = powered;
    inst->run_ms = inst->work_ms = inst->broken_ms = inst->pages_ms = 0;
    node->qemu = -1;
    node->kill_ms = 0;
    if (node->kemarid && observed) {
        struct sim_deferred entry = {
            .kind = SIM_DEFERRED_EXITED,
            .at_ms = sim->now_ms + sim_rng_delay(sim, 1, 15),
            .subject = index,
        };

        if (node->process.killed &&
            (node->script.exit_hangs ||
             (!sim->faults.quiet && sim_rng_chance(sim, 10)))) {
            entry.kind = SIM_DEFERRED_HANGS;
            sim_scheduler_defer(sim, inst->node, &entry);
            entry.kind = SIM_DEFERRED_EXITED;
            entry.at_ms += KMR_KILL_MS;
        }
        sim_scheduler_defer(sim, inst->node, &entry);
    }
}
