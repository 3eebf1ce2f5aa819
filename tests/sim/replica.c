/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The model of the replica store, and of the true content of the images. See
 * replica.h.
 */
#include "replica.h"

#include <string.h>

#include "daemon.h"
#include "qemu.h"
#include "rng.h"
#include "trace.h"
#include "world.h"

uint16_t sim_replica_new_state(struct sim *sim, uint16_t parent)
{
    if (sim->data.states + 1 == SIM_STATES) {
        sim_world_fail(sim, "too many states of the data");
        return parent;
    }
    sim->data.parent[++sim->data.states] = parent;
    return sim->data.states;
}

bool sim_replica_contains(const struct sim *sim, uint16_t state, uint16_t part)
{
    while (state > part) {
        state = sim->data.parent[state];
    }
    return state == part;
}

void sim_replica_init(struct sim *sim)
{
    sim->data.vm = 1;
    for (unsigned n = 0; n < sim->nodes; n++) {
        sim->node[n].replica.image = (struct sim_image){
            .inode = ++sim->data.clock,
            .empty = n != sim->origin,
            .state = n == sim->origin ? sim_replica_new_state(sim, 0) : 0,
        };
    }
}

/* ---- The store ---- */

static uint64_t stamp_of(const struct sim_image *image)
{
    return (uint64_t)image->inode << 32 | image->mtime;
}

void sim_replica_interrupt_restore(struct sim_replica *replica)
{
    replica->store.half_restored = stamp_of(&replica->image);
    replica->image.consent = true;
}

/* QEMU's own writes leave `mtime` alone here, so closing needs no new stamp. */
static struct kmr_replica inspect(const struct sim *sim,
                                  const struct sim_replica *replica)
{
    const struct sim_image *image = &replica->image;
    const struct sim_store *store = &replica->store;
    struct kmr_replica found = { .meta = store->meta,
                                 .defined_vm = sim->data.vm,
                                 .images = KMR_IMAGES_INTACT,
                                 .has_device = replica->on_device };

    if (store->meta.open) {
        return found;
    }
    if (image->inode == 0) {
        found.images = KMR_IMAGES_UNUSABLE;
        return found;
    }
    found.has_disks = true;
    found.empty = image->empty;
    found.stamp = stamp_of(image);
    if (store->inode == 0) {
        found.images = image->empty ? KMR_IMAGES_ADDED : KMR_IMAGES_EXTENDED;
    } else if (store->inode != image->inode || store->mtime != image->mtime) {
        found.images = image->empty ? KMR_IMAGES_EMPTIED : KMR_IMAGES_CHANGED;
    }
    if (store->half_restored == found.stamp) {
        found.images = KMR_IMAGES_CHANGED;
        found.change = KMR_REPLICA_HALF_RESTORED;
        found.meta.discarded = kmr_replica_fingerprint(&found);
    }
    return found;
}

/* Executes the pair's store request. Returns false if it fails. */
static bool execute_request(struct sim *sim, unsigned n)
{
    const struct kmr_store_request *request = &sim->node[n].pair.disks.request;
    struct sim_replica *replica = &sim->node[n].replica;
    struct kmr_metadata *meta = &replica->store.meta;
    bool expected = meta->instance == request->instance;
    struct kmr_replica found;

    if (meta->open && !expected) {
        meta->open = meta->in_sync = false;
        meta->crashed = true;
    }
    if (request->op == KMR_STORE_INSPECT) {
        return true;
    }
    if (request->op != KMR_STORE_ACCEPT) {
        *meta = expected ? request->meta : *meta;
        /* A kemarid that exits right after a foreign write may forget it. */
        replica->image.foreign |=
            request->op == KMR_STORE_CLOSE && !replica->image.empty &&
            replica->image.write_seen_by == sim->node[n].incarnation;
        replica->image.write_seen_by =
            meta->open ? replica->image.write_seen_by : 0;
        return expected;
    }
    found = inspect(sim, replica);
    if (found.images == KMR_IMAGES_UNUSABLE ||
        kmr_replica_fingerprint(&found) != request->fingerprint) {
        return false;
    }
    /* The real store refuses this too, but the core must not rely on that. */
    if (found.change == KMR_REPLICA_HALF_RESTORED && !request->meta.outdated) {
        sim_world_fail(sim, "invariant 16: %s accepts half restored disks",
                       sim->node[n].name);
    }
    replica->store = (struct sim_store){ .meta = request->meta,
                                         .inode = replica->image.inode,
                                         .mtime = replica->image.mtime };
    return true;
}

void sim_replica_submit(struct sim *sim, unsigned n)
{
    sim->node[n].replica.due_ms =
        sim->now_ms + sim_rng_delay(sim, 10, sim->faults.slow_disk ? 500 : 60);
}

void sim_replica_complete(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_event event = { .type = KMR_EVENT_REPLICA,
                               .reason = "no image, or no answer" };
    const struct kmr_metadata *meta = &node->replica.store.meta;

    if (!sim->faults.quiet && sim_rng_chance(sim, 1)) {
        sim_replica_interrupt(sim, n);
    } else {
        node->replica.due_ms = 0;
        event.replica.ok = execute_request(sim, n);
        event.replica.state = inspect(sim, &node->replica);
    }
    sim_trace_log(sim, "%s %s: %s, timeline %x epoch %u%s%s%s", node->name,
                  kmr_store_op_text(node->pair.disks.request.op),
                  kmr_images_text(event.replica.state.images),
                  (unsigned)(meta->history[0].id & 0xffff),
                  (unsigned)meta->history[0].epoch, meta->open ? " open" : "",
                  meta->crashed ? " crashed" : "",
                  meta->outdated ? " outdated" : "");
    sim_daemon_step(sim, n, &event);
    /* A kemarid that was restarted finds a deleted image, too. */
    if (meta->open && node->replica.store.inode != node->replica.image.inode) {
        sim_daemon_step(sim, n,
                        &(struct kmr_event){ .type = KMR_EVENT_DAMAGE,
                                             .damage.kind =
                                                 KMR_DAMAGE_DETACHED });
    }
}

void sim_replica_interrupt(struct sim *sim, unsigned n)
{
    if (sim->node[n].replica.due_ms != 0 && sim_rng_chance(sim, 50)) {
        execute_request(sim, n);
    }
    sim->node[n].replica.due_ms = 0;
}

/* ---- The true content of the images ---- */

/* Returns NULL if the image that this QEMU has open has left its path. */
static struct sim_image *image_of(struct sim *sim, int index)
{
    const struct sim_inst *inst = &sim->insts[index];
    struct sim_image *image = &sim->node[inst->node].replica.image;

    return sim->replicated && image->inode == inst->inode ? image : NULL;
}

void sim_replica_on_boot(struct sim *sim, int index)
{
    const struct sim_inst *inst = &sim->insts[index];
    const struct kmr_pair *pair = &sim->node[inst->node].pair;
    const struct kmr_data_version *data = &pair->consensus.record.data;
    struct sim_image *image = image_of(sim, index);

    if (!image) {
        return;
    }
    /*
     * A first boot takes what the origin has. A restarted kemarid has forgotten
     * `forks`, but the new timeline has the ID of the QEMU that began it.
     */
    if (!pair->disks.boot.forks && data->min_epoch != 0 &&
        data->timeline != kmr_replica_id(pair->instance)) {
        if (image->foreign) {
            sim_world_fail(sim, "invariant 16: i%u boots on foreign data",
                           inst->id);
        }
        for (unsigned n = 0; n < sim->nodes; n++) {
            const struct sim_image *other = &sim->node[n].replica.image;

            if (!other->foreign && !other->consent && !other->doubtful &&
                image->state != 0 && other->state != image->state &&
                sim_replica_contains(sim, other->state, image->state)) {
                sim_world_fail(sim,
                               "invariant 16: i%u boots, and %s has newer data",
                               inst->id, sim->node[n].name);
            }
        }
    }
    image->foreign = image->consent = image->doubtful = false;
}

void sim_replica_on_resync_begin(struct sim *sim, int source, int target)
{
    struct sim_image *image = image_of(sim, target);
    const struct sim_node *node = &sim->node[sim->insts[target].node];

    if (!image) {
        return;
    }
    if (image->foreign ||
        !sim_replica_contains(sim, sim->insts[source].data, image->state)) {
        if (!image->consent) {
            sim_world_fail(sim, "invariant 15: i%u overwrites %s data on %s",
                           sim->insts[source].id,
                           image->foreign ? "foreign" : "acknowledged",
                           node->name);
        }
        if (node->replica.store.meta.copy !=
                node->replica.store.meta.instance &&
            strcmp(sim->node[sim->insts[source].node].pair.disks.last_node,
                   node->name) == 0 &&
            !sim->faults.mistakes) {
            sim_world_fail(
                sim,
                "invariant 19: i%u trusts its bitmap for a diverged replica",
                sim->insts[source].id);
        }
        image->state = 0;
    }
    image->empty &= sim->insts[source].data == 0;
    image->foreign = image->consent = image->doubtful = false;
}

void sim_replica_on_resync_end(struct sim *sim, int source, int target)
{
    struct sim_image *image = image_of(sim, target);

    sim->insts[target].data = sim->insts[source].data;
    sim->data.tip = 0;
    if (image) {
        image->copied = sim->insts[source].data;
        image->empty &= image->copied == 0;
    }
}

void sim_replica_on_paired(struct sim *sim, int standby)
{
    struct sim_image *image = image_of(sim, standby);

    if (image && image->copied > image->state) {
        image->state = image->copied;
    }
}

void sim_replica_on_release(struct sim *sim, int index, uint32_t number)
{
    struct sim_inst *inst = &sim->insts[index];
    struct sim_inst *peer = sim_qemu_get(sim, inst->peer);
    const struct sim_node *node = peer ? &sim->node[peer->node] : NULL;
    bool both = node && peer->named && node->copy_of == index &&
                node->copy_has >= number;
    uint16_t holders =
        (uint16_t)(1u << inst->node | (both ? 1u << peer->node : 0));
    uint16_t before = inst->data;

    if (!sim->replicated || (before != 0 && before == sim->data.tip &&
                             holders == sim->data.holders)) {
        return;
    }
    sim->data.tip = sim_replica_new_state(sim, before);
    sim->data.holders = holders;
    for (int i = 0; i <= both; i++) {
        int holder = i ? inst->peer : index;
        struct sim_image *image = image_of(sim, holder);

        sim->insts[holder].data = sim->data.tip;
        if (image && image->state == before) {
            image->state = sim->data.tip;
            image->empty = false;
        }
    }
}
