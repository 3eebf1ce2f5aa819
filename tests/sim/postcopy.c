/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The model of the engine's post-copy migration. See postcopy.h. */
#include "postcopy.h"

#include "qemu.h"
#include "qmp.h"
#include "rng.h"
#include "stream.h"
#include "trace.h"
#include "world.h"

#define BATCHES 20

enum kmr_postcopy_status sim_postcopy_initial(const struct sim *sim, unsigned n)
{
    return kmr_migration_uses_postcopy(sim->node[n].pair.migration)
               ? KMR_POSTCOPY_ACTIVE
               : KMR_POSTCOPY_NONE;
}

void sim_postcopy_run_source(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];

    if (inst->state == KMR_ENGINE_SYNCING) {
        inst->state = KMR_ENGINE_IN_SYNC;
    } else if (inst->state == KMR_ENGINE_HANDING_OVER &&
               (inst->written == inst->released ||
                inst->run == KMR_RUN_IO_ERROR)) {
        /* The source does not wait for the target to load the state. */
        inst->state = KMR_ENGINE_HANDED_OVER;
        inst->sent = inst->produced;
        inst->sent_run = inst->run;
        inst->arrival_ms = sim->now_ms + sim_rng_delay(sim, 1, 40);
    } else {
        return;
    }
    sim_qmp_emit(sim, index, inst->state, false);
}

void sim_postcopy_on_loaded(struct sim *sim, int index)
{
    /* After a converged pre-copy, the last page precedes the takeover. */
    sim->insts[index].missing = sim_rng_chance(sim, 20) ? 1 : BATCHES;
    sim->insts[index].pages_ms = sim->now_ms + 1;
}

static void set_status(struct sim *sim, int index,
                       enum kmr_postcopy_status status)
{
    struct sim_inst *inst = &sim->insts[index];

    if (inst->postcopy != status) {
        inst->postcopy = status;
        sim_trace_log(sim, "%s i%u: post-copy status %d",
                      sim->node[inst->node].name, inst->id, status);
        sim_qmp_emit(sim, index, inst->state, false);
    }
}

bool sim_postcopy_is_starved(const struct sim *sim, int index)
{
    const struct sim_inst *inst = &sim->insts[index], *source;

    if (inst->missing == 0) {
        return false;
    }
    source = &sim->insts[inst->peer];
    return !source->exists || source->peer != index ||
           source->postcopy == KMR_POSTCOPY_NONE;
}

void sim_postcopy_transfer(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];
    bool starved = sim_postcopy_is_starved(sim, index);
    enum kmr_postcopy_status status = KMR_POSTCOPY_PAUSED;

    if (!starved &&
        sim_stream_connected(sim, inst->node, sim->insts[inst->peer].node)) {
        status = --inst->missing ? KMR_POSTCOPY_ACTIVE : KMR_POSTCOPY_COMPLETED;
    }
    inst->pages_ms = inst->missing && !starved
                         ? sim->now_ms + sim_rng_delay(sim, 200, 600)
                         : 0;
    set_status(sim, index, status);
    if (!starved) {
        /* The acknowledgment of the last page can be lost. */
        set_status(sim, inst->peer,
                   inst->missing == 0 && sim_rng_chance(sim, 20)
                       ? KMR_POSTCOPY_PAUSED
                       : status);
    }
}

bool sim_postcopy_is_needed(const struct sim *sim, int index)
{
    const struct sim_decided *decided = &sim->decided[sim->newest];
    const struct sim_inst *owner =
        decided->owner < 0 ? NULL : &sim->insts[decided->owner];

    return owner && decided->mode != KMR_MODE_DOWN && owner->exists &&
           owner->missing != 0 && owner->peer == index &&
           sim->node[owner->node].pair.phase != KMR_PHASE_KILLING;
}
