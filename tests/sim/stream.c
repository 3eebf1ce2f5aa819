/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The model of a running guest, and of the checkpoint stream to its standby. */
#include "stream.h"

#include "invariants.h"
#include "libvirt.h"
#include "postcopy.h"
#include "qemu.h"
#include "qmp.h"
#include "replica.h"
#include "rng.h"
#include "trace.h"
#include "world.h"

#define UNACKED_MAX 5 /* The guest blocks when so many outputs are held. */
#define BUSY_TIMEOUT_MS 30000

uint64_t sim_stream_next_ms(const struct sim *sim, const struct sim_inst *inst)
{
    const uint64_t at[] = { inst->run_ms,     inst->work_ms, inst->broken_ms,
                            inst->arrival_ms, inst->ack_ms,  inst->pages_ms };
    uint64_t next = 0;

    (void)sim;
    for (unsigned i = 0; i < sizeof(at) / sizeof(at[0]); i++) {
        if (at[i] != 0 && (next == 0 || at[i] < next)) {
            next = at[i];
        }
    }
    return next;
}

static void on_stream_broken(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];
    enum kmr_engine before = inst->state;

    sim_stream_close(sim, index);
    switch (inst->state) {
    case KMR_ENGINE_SYNCING:
        if (inst->role == KMR_ENGINE_ROLE_PRIMARY) {
            inst->state = KMR_ENGINE_NONE;
            inst->role = KMR_ENGINE_ROLE_NONE;
            inst->postcopy = KMR_POSTCOPY_NONE;
            inst->buffering = false;
        } else if (!sim->node[inst->node].script.load_stalls) {
            inst->state = KMR_ENGINE_FAILED;
        }
        break;
    case KMR_ENGINE_IN_SYNC:
    case KMR_ENGINE_PROTECTED:
    case KMR_ENGINE_HANDING_OVER:
        inst->state = KMR_ENGINE_HOLDING;
        break;
    case KMR_ENGINE_SYNCHRONIZED:
        if (inst->postcopy == KMR_POSTCOPY_NONE) {
            inst->state = KMR_ENGINE_PRIMARY_LOST;
        }
        break;
    default:
        break;
    }
    if (inst->state != before) {
        sim_trace_log(sim, "%s i%u notices that the stream broke",
                      sim->node[inst->node].name, inst->id);
        sim_qmp_emit(sim, index, inst->state, false);
    }
}

/* Returns true if the main loop is blocked. The peer waits only so long. */
static bool is_busy(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];
    struct sim_inst *other = sim_qemu_get(sim, inst->link);

    if (!inst->exists || !sim_stall_is_blocked(sim, index)) {
        inst->busy_ms = 0;
        return false;
    }
    if (inst->busy_ms == 0) {
        inst->busy_ms = sim->now_ms;
    }
    if (other && other->link == index && other->broken_ms == 0 &&
        sim->now_ms >= inst->busy_ms + BUSY_TIMEOUT_MS) {
        other->broken_ms = sim->now_ms + 1;
    }
    return true;
}

static void on_checkpoint_received(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];
    struct sim_inst *other = &sim->insts[inst->link];

    if (!sim_stream_connected(sim, inst->node, other->node) ||
        is_busy(sim, inst->link)) {
        inst->arrival_ms = sim->now_ms + 50;
        return;
    }
    inst->arrival_ms = 0;
    if (!other->exists || other->link != index || other->acks_stopped) {
        return;
    }
    sim_feed_on_checkpoint(sim, index, inst->link);
    other->committed = inst->sent;
    sim->node[other->node].copy_of = index;
    sim->node[other->node].copy_has = inst->sent;
    other->committed_run = inst->sent_run;
    if (other->state == KMR_ENGINE_SYNCING &&
        !sim->node[other->node].script.load_stalls) {
        other->state = KMR_ENGINE_SYNCHRONIZED;
        sim->node[other->node].stale = false;
        sim_replica_on_resync_end(sim, index, inst->link);
        sim_qmp_emit(sim, inst->link, KMR_ENGINE_SYNCHRONIZED, false);
        if (other->postcopy != KMR_POSTCOPY_NONE) {
            sim_postcopy_on_loaded(sim, inst->link);
        }
    }
    inst->ack_ms = sim->now_ms + sim_rng_delay(sim, 1, 4);
}

static void on_ack_received(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];

    if (!sim_stream_connected(sim, inst->node, sim->insts[inst->link].node)) {
        inst->ack_ms = sim->now_ms + 50;
        return;
    }
    inst->ack_ms = 0;
    inst->acks++;
    inst->acked = inst->sent;
    if (inst->state == KMR_ENGINE_SYNCING) {
        inst->state = KMR_ENGINE_IN_SYNC;
        sim_qmp_emit(sim, index, KMR_ENGINE_IN_SYNC, false);
    } else if (inst->state == KMR_ENGINE_PROTECTED) {
        sim_stream_release(sim, index, inst->acked);
    } else if (inst->state == KMR_ENGINE_HANDING_OVER) {
        if (inst->last) {
            inst->state = KMR_ENGINE_HANDED_OVER;
            sim_qmp_emit(sim, index, KMR_ENGINE_HANDED_OVER, false);
        } else {
            sim_stream_release(sim, index, inst->acked);
        }
    }
}

/*
 * May inject a memory failure. The primary then takes no more checkpoints, and
 * its standby times out after a second.
 */
static bool loses_memory(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];

    if (!sim->faults.memory || sim->faults.quiet ||
        (inst->state != KMR_ENGINE_IN_SYNC &&
         inst->state != KMR_ENGINE_PROTECTED &&
         inst->state != KMR_ENGINE_HANDING_OVER) ||
        !sim_rng_chance(sim, 3)) {
        return false;
    }
    inst->state = KMR_ENGINE_MEMORY_LOST;
    sim->insts[inst->link].broken_ms = sim->now_ms + 1000;
    sim_trace_log(sim, "%s i%u has lost memory", sim->node[inst->node].name,
                  inst->id);
    sim_qmp_emit(sim, index, KMR_ENGINE_MEMORY_LOST, false);
    return true;
}

bool sim_stream_resume_guest(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];

    if (!inst->exists || inst->role == KMR_ENGINE_ROLE_STANDBY ||
        inst->frozen) {
        return false;
    }
    if (inst->prelaunch) {
        sim_replica_on_boot(sim, index);
    }
    inst->running = true;
    inst->run = KMR_RUN_RUNNING;
    sim_invariants_check_single_guest(sim, index);
    return true;
}

static void stop_guest(struct sim *sim, int index, enum kmr_run_state run)
{
    struct sim_inst *inst = &sim->insts[index];

    inst->running = false;
    inst->run = run;
    sim_trace_log(sim, "%s i%u: its guest stops: %s",
                  sim->node[inst->node].name, inst->id,
                  kmr_run_state_text(run));
    sim_qmp_emit_run_state(sim, inst->node);
}

/*
 * Returns true if a disk write fails, which stops the guest. The write is
 * retried when the guest runs again, here or elsewhere.
 */
static bool write_fails(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];

    if (inst->run == KMR_RUN_IO_ERROR) {
        return true;
    }
    if (!inst->ran || (!sim->node[inst->node].path_failed &&
                       (!sim->reserved || sim->writer == index))) {
        return false;
    }
    if (inst->running) {
        inst->bad_sector = sim->replicated &&
                           inst->state == KMR_ENGINE_PROTECTED &&
                           inst->written % 2 == 0;
        stop_guest(sim, index, KMR_RUN_IO_ERROR);
    }
    return true;
}

static void maybe_crash_guest(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];

    if (!sim->faults.guest_faults || sim->faults.quiet || !inst->running ||
        !sim_rng_chance(sim, 1)) {
        return;
    }
    stop_guest(sim, index,
               sim_rng_chance(sim, 50) ? KMR_RUN_PANICKED
                                       : KMR_RUN_INTERNAL_ERROR);
}

/*
 * After an internal error, QEMU takes no checkpoints until it is reset. Its
 * standby times out after a second.
 */
static bool is_stuck(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];

    if (inst->run != KMR_RUN_INTERNAL_ERROR ||
        (inst->state != KMR_ENGINE_IN_SYNC &&
         inst->state != KMR_ENGINE_PROTECTED)) {
        return false;
    }
    if (sim->insts[inst->link].broken_ms == 0) {
        sim->insts[inst->link].broken_ms = sim->now_ms + 1000;
    }
    return true;
}

/* Sends a checkpoint, unless one is in flight or none can be taken. */
static void take_checkpoint(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];

    if (inst->link < 0 || inst->arrival_ms != 0 || inst->ack_ms != 0 ||
        inst->role != KMR_ENGINE_ROLE_PRIMARY ||
        sim->node[inst->node].script.sync_stalls ||
        inst->state == KMR_ENGINE_HANDED_OVER ||
        inst->state == KMR_ENGINE_MEMORY_LOST || loses_memory(sim, index) ||
        is_stuck(sim, index)) {
        return;
    }
    if (inst->state == KMR_ENGINE_HANDING_OVER) {
        /*
         * Wait for released writes. Failed ones go into the last checkpoint as
         * requests in flight.
         */
        if (inst->written != inst->released && inst->run != KMR_RUN_IO_ERROR) {
            return;
        }
        inst->last = true;
    }
    inst->buffering = true;
    inst->sent = inst->produced;
    inst->sent_run = inst->run;
    inst->arrival_ms = sim->now_ms + sim_rng_delay(sim, 1, 4);
}

/* Runs the guest for one checkpoint interval. */
static void run_interval(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];

    inst->work_ms = sim->now_ms + sim_rng_delay(sim, 40, 300);
    if (is_busy(sim, index)) {
        return;
    }
    /* A guest that waits for its disk answers nobody, but checkpoints go on. */
    if (sim->node[inst->node].stall.hung_ms != 0 && inst->running) {
        inst->stalled_ms = inst->stalled_ms ? inst->stalled_ms : sim->now_ms;
        if (inst->postcopy == KMR_POSTCOPY_NONE) {
            take_checkpoint(sim, index);
        }
        return;
    }
    inst->stalled_ms = 0;
    if (inst->written < inst->released && !write_fails(sim, index) &&
        !sim_rng_chance(sim, 40)) {
        if (!sim->replicated) {
            sim_invariants_check_release(sim, index, "writes late");
        }
        inst->written = inst->released;
    }
    maybe_crash_guest(sim, index);
    if (inst->running && inst->produced - inst->acked < UNACKED_MAX) {
        inst->produced++;
    }
    if (inst->running && !inst->buffering) {
        inst->acked = inst->produced;
        sim_stream_release(sim, index, inst->produced);
    }
    if (inst->postcopy != KMR_POSTCOPY_NONE &&
        inst->role == KMR_ENGINE_ROLE_PRIMARY) {
        sim_postcopy_run_source(sim, index);
    } else {
        take_checkpoint(sim, index);
    }
    if (inst->running && inst->powers_off) {
        sim_qmp_emit(sim, index, inst->state, true);
        sim_libvirt_kill(sim, inst->node, 6);
    }
}

/* Resumes a standby from its committed checkpoint. */
static void finish_takeover(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];

    inst->run_ms = 0;
    inst->role = KMR_ENGINE_ROLE_NONE;
    inst->state = KMR_ENGINE_NONE;
    inst->ran = true;
    inst->running = inst->committed_run != KMR_RUN_PANICKED &&
                    inst->committed_run != KMR_RUN_INTERNAL_ERROR;
    inst->run = inst->running ? KMR_RUN_RUNNING : inst->committed_run;
    inst->buffering = false;
    inst->start = inst->produced = inst->acked = inst->released =
        inst->written = inst->committed;
    inst->parent = inst->peer;
    inst->work_ms = sim->now_ms + sim_rng_delay(sim, 5, 100);
    sim_invariants_check_single_guest(sim, index);
    sim_trace_log(sim, "%s QEMU i%u resumes from output %u",
                  sim->node[inst->node].name, inst->id, inst->committed);
    sim_qmp_emit(sim, index, KMR_ENGINE_RUNNING, false);
    sim_qmp_emit_run_state(sim, inst->node);
}

void sim_stream_step(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];
    uint64_t now_ms = sim_stream_next_ms(sim, inst);

    if (inst->broken_ms == now_ms) {
        on_stream_broken(sim, index);
    } else if (inst->arrival_ms == now_ms) {
        on_checkpoint_received(sim, index);
    } else if (inst->ack_ms == now_ms) {
        on_ack_received(sim, index);
    } else if (inst->pages_ms == now_ms) {
        sim_postcopy_transfer(sim, index);
    } else if (inst->run_ms == now_ms) {
        finish_takeover(sim, index);
    } else {
        run_interval(sim, index);
    }
}

/* Makes an instance detect the broken stream after `after_ms`. */
static void detect_break_after(struct sim *sim, int index, uint64_t after_ms)
{
    struct sim_inst *inst = &sim->insts[index];

    if (inst->exists && inst->link >= 0 && inst->broken_ms == 0) {
        inst->broken_ms = sim->now_ms + after_ms;
    }
}

bool sim_stream_connected(const struct sim *sim, unsigned a, unsigned b)
{
    return sim->node[a].power && sim->node[b].power &&
           sim->repl[a] == sim->repl[b];
}

void sim_stream_close(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];
    struct sim_inst *other = sim_qemu_get(sim, inst->link);

    if (other && other->link == index) {
        detect_break_after(sim, inst->link,
                           sim_stream_connected(sim, inst->node, other->node)
                               ? sim_rng_delay(sim, 1, 5)
                               : sim_rng_delay(sim, 900, 1300));
    }
    inst->link = -1;
    inst->arrival_ms = inst->ack_ms = inst->broken_ms = 0;
}

void sim_stream_break(struct sim *sim, int index)
{
    struct sim_inst *inst = &sim->insts[index];
    int other = inst->link;

    if (other >= 0) {
        detect_break_after(sim, index, sim_rng_delay(sim, 1, 1200));
        detect_break_after(sim, other, sim_rng_delay(sim, 1, 1200));
    }
}

void sim_stream_links_changed(struct sim *sim)
{
    for (unsigned n = 0; n < sim->nodes; n++) {
        struct sim_inst *inst = sim_qemu_get(sim, sim->node[n].qemu);

        if (inst && inst->link >= 0 &&
            !sim_stream_connected(sim, n, sim->insts[inst->link].node)) {
            detect_break_after(sim, sim->node[n].qemu,
                               sim_rng_delay(sim, 1000, 1500));
        }
    }
}

void sim_stream_release(struct sim *sim, int index, uint32_t number)
{
    struct sim_inst *inst = &sim->insts[index];

    if (number > inst->released &&
        sim_invariants_track_output(sim, index, number)) {
        sim_invariants_check_release(sim, index, "releases");
        inst->released = number;
        if (number > sim->seen) {
            sim->seen = number;
        }
    }
}
