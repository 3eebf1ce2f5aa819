/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The model of an operator who damages images and answers Kemari's questions.
 */
#include "mistakes.h"

#include <string.h>

#include "core/claim.h"
#include "daemon.h"
#include "faults.h"
#include "node.h"
#include "replica.h"
#include "rng.h"
#include "scheduler.h"
#include "trace.h"
#include "world.h"

static bool is_closed(const struct sim_node *node)
{
    return node->qemu < 0 && !(node->power && node->replica.store.meta.open);
}

static bool runs_nowhere(const struct sim *sim)
{
    for (unsigned n = 0; n < sim->nodes; n++) {
        const struct sim_node *node = &sim->node[n];

        if (!is_closed(node) || (node->kemarid && node->pair.instance[0])) {
            return false;
        }
    }
    return true;
}

/* Models the timer with which kemarid detects a changed image. */
static void notify_daemon(struct sim *sim, unsigned n)
{
    if (sim->node[n].kemarid) {
        sim_daemon_event(sim, n, KMR_EVENT_INSPECT);
    }
}

/*
 * Replaces the image's content, with zeroes if `content` is NULL. Like cp(1)
 * and qemu-img, this keeps the inode.
 */
static void overwrite_image(struct sim *sim, unsigned n,
                            const struct sim_image *content)
{
    struct sim_image *image = &sim->node[n].replica.image;
    bool data = content && content->inode != 0 && !content->empty;

    sim->data.clock++;
    *image = (struct sim_image){ .inode = image->inode ? image->inode
                                                       : sim->data.clock,
                                 .mtime = sim->data.clock,
                                 .empty = !data,
                                 .foreign = data,
                                 .state = data ? content->state : 0,
                                 .doubtful = true };
    notify_daemon(sim, n);
}

/*
 * This and the following mistakes return their description for the trace, or
 * NULL if they did nothing.
 */
static const char *damage_open_image(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_event event = { .type = KMR_EVENT_DAMAGE,
                               .damage.kind = KMR_DAMAGE_WRITTEN,
                               .reason = "its image is damaged" };

    if (!node->kemarid || node->process.stage != KMR_PROCESS_ACTIVE ||
        !kmr_pair_replica_is_open(&node->pair)) {
        return NULL;
    }
    if (sim_rng_chance(sim, 50)) {
        event.damage.kind = KMR_DAMAGE_DETACHED;
        node->replica.image = (struct sim_image){ .empty = true };
    }
    node->replica.image.write_seen_by = node->incarnation;
    node->replica.image.doubtful = true;
    sim_daemon_step(sim, n, &event);
    return event.damage.kind == KMR_DAMAGE_WRITTEN ? "writes to an open image"
                                                   : "deletes an open image";
}

static const char *reinstall(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];

    if (!sim_faults_may_lose_state_file(sim, n)) {
        return NULL;
    }
    sim_node_power_off(sim, n);
    node->has_file = false;
    memset(&node->replica.store, 0, sizeof(node->replica.store));
    node->replica.image.inode = 0;
    overwrite_image(sim, n, NULL);
    return "reinstalls the node";
}

/* The image comes back with its metadata, so no stamp differs. */
static const char *roll_back(struct sim *sim, unsigned n)
{
    struct sim_replica *replica = &sim->node[n].replica;

    if (replica->backup.inode == 0) {
        return NULL;
    }
    sim_node_power_off(sim, n);
    sim->node[n].disk.seen_instance = 0;
    replica->store = replica->backup_store;
    replica->image = replica->backup;
    replica->image.doubtful = true;
    return "restores the whole host";
}

static const char *reuse_name(struct sim *sim)
{
    struct sim_image fresh = { .inode = 1 };

    if (!runs_nowhere(sim)) {
        return NULL;
    }
    sim->data.vm++;
    fresh.state = sim_replica_new_state(sim, 0);
    for (unsigned n = 0; n < sim->nodes; n++) {
        sim->node[n].replica.image.doubtful = true;
        notify_daemon(sim, n);
    }
    overwrite_image(sim, 0, &fresh);
    return "gives the name to a new VM";
}

static const char *new_cluster(struct sim *sim)
{
    for (unsigned n = 0; n < sim->nodes; n++) {
        struct sim_replica *replica = &sim->node[n].replica;

        sim_node_power_off(sim, n);
        sim->node[n].has_file = false;
        replica->image.doubtful |=
            replica->store.meta.open || replica->store.meta.crashed;
    }
    memset(sim->decided, 0, sizeof(sim->decided));
    sim->newest = 0;
    return "sets the cluster up again";
}

static const char *damage_closed_image(struct sim *sim, unsigned n)
{
    struct sim_replica *replica = &sim->node[n].replica;
    unsigned m = (n + 1) % sim->nodes;
    struct sim_image before = replica->image;

    switch (sim_rng_below(sim, 6)) {
    case 0:
        overwrite_image(sim, n, &replica->backup);
        /* A further random draw would change the runs of the kept seeds. */
        if (sim->seed % 5 == 0) {
            sim_replica_interrupt_restore(replica);
            return "interrupts a restore";
        }
        return "restores the image";
    case 1:
        overwrite_image(sim, n, NULL);
        return "empties the image";
    case 2:
        replica->image = (struct sim_image){ .empty = true, .doubtful = true };
        notify_daemon(sim, n);
        return "deletes the image";
    case 3:
        if (!is_closed(&sim->node[m])) {
            return NULL;
        }
        overwrite_image(sim, n, &sim->node[m].replica.image);
        overwrite_image(sim, m, &before);
        return "swaps the image with the next node's";
    default:
        replica->backup = replica->image;
        replica->backup_store = replica->store;
        return NULL; /* A backup is no mistake. */
    }
}

void sim_mistakes_make(struct sim *sim, unsigned n)
{
    uint32_t roll = sim_rng_below(sim, 100);
    const char *what = roll < 2                   ? new_cluster(sim)
                       : roll < 8                 ? reuse_name(sim)
                       : roll < 20                ? reinstall(sim, n)
                       : roll < 32                ? roll_back(sim, n)
                       : is_closed(&sim->node[n]) ? damage_closed_image(sim, n)
                                                  : damage_open_image(sim, n);

    sim->data.tip = 0;
    if (what) {
        sim->data.mistakes++;
        sim_trace_log(sim, "%s: the operator %s", sim->node[n].name, what);
    }
}

/* ---- Invariant 17: Kemari asks only if the answer is uncertain ---- */

/* Consent is for a content, so it covers a backup of just that content. */
static void consent(struct sim_replica *replica)
{
    replica->image.consent = true;
    replica->backup.consent |= replica->backup.state == replica->image.state &&
                               replica->backup.mtime == replica->image.mtime;
}

/* Discards the replica of node `n` if Kemari refuses to overwrite it. */
static void answer_discard(struct sim *sim, unsigned n, uint16_t source)
{
    struct sim_node *node = &sim->node[n];
    const struct sim_image *image = &node->replica.image;
    struct kmr_metadata meta = kmr_pair_source(&node->pair);

    if (kmr_pair_discard_refusal(&node->pair) ||
        kmr_relation_allows_copy(
            kmr_replica_compare(&meta, &node->pair.disks.replica))) {
        return;
    }
    if (image->empty ||
        (!image->foreign && !image->doubtful && image->state != 0 &&
         sim_replica_contains(sim, source, image->state))) {
        sim_world_fail(sim, "invariant 17: %s keeps an earlier replica",
                       node->name);
    }
    sim_trace_log(sim, "%s: the operator discards the replica", node->name);
    sim->data.questions++;
    consent(&node->replica);
    sim_daemon_event(sim, n, KMR_EVENT_DISCARD);
}

/* A host that crashes before it has stored its last epoch anywhere can't be
 * told from one that was restored. */
static bool is_certain(const struct sim_node *node)
{
    const struct kmr_metadata *meta = &node->replica.store.meta;
    const struct sim_image *image = &node->replica.image;

    return !image->foreign && !image->doubtful &&
           !(meta->crashed &&
             (image->empty ||
              (meta->history[0].epoch <
                   node->pair.consensus.record.data.min_epoch &&
               node->disk.seen_epoch <
                   node->pair.consensus.record.data.min_epoch)));
}

static bool stores_are_idle(const struct sim *sim)
{
    for (unsigned n = 0; n < sim->nodes; n++) {
        if (sim->node[n].replica.due_ms != 0) {
            return false;
        }
    }
    return true;
}

static void await_stores(struct sim *sim)
{
    for (unsigned i = 0; i < 100 && !stores_are_idle(sim); i++) {
        sim_scheduler_run(sim, 100);
    }
}

/* The operator first tries to force the boot, which must be refused. */
static void finish_restore(struct sim *sim, unsigned n)
{
    if (sim->node[n].pair.disks.replica.change == KMR_REPLICA_HALF_RESTORED) {
        sim_daemon_event(sim, n, KMR_EVENT_FORCE_BOOT);
        await_stores(sim);
        sim->node[n].replica.store.half_restored = 0;
        notify_daemon(sim, n);
        await_stores(sim);
    }
}

/* Forces a boot if the replicas or a lost voter block it on every node. */
static void answer_boot(struct sim *sim)
{
    const struct kmr_record *record = &sim->node[0].pair.consensus.record;
    struct kmr_event event = { .type = KMR_EVENT_FORCE_BOOT };
    unsigned best = 0;
    bool all = true, current = false;
    bool lost = (sim->faults.mistakes || sim->faults.disasters) &&
                !kmr_claim_has_majority(&sim->node[0].pair);

    for (unsigned n = 0; n < sim->nodes; n++) {
        const struct sim_node *node = &sim->node[n];
        const struct sim_image *image = &node->replica.image,
                               *chosen = &sim->node[best].replica.image;

        if (!lost &&
            !kmr_blocker_is_data_error(kmr_pair_may_boot(&node->pair))) {
            return;
        }
        all &= is_certain(node);
        current |= is_certain(node) && record->data.min_epoch != 0 &&
                   kmr_record_is_current(record, node->name);
        if (sim->faults.mistakes || sim->faults.disasters
                ? !image->empty && (chosen->empty || sim_rng_chance(sim, 50))
                : kmr_record_is_current(record, node->name)) {
            best = n;
        }
    }
    if (!lost && (all || current)) {
        sim_world_fail(sim, "invariant 17: a current replica does not boot");
    }
    finish_restore(sim, best);
    sim_trace_log(sim, "%s: the operator forces the boot",
                  sim->node[best].name);
    sim->data.questions++;
    /* `kemarictl adopt` and `release` force the record without a consent. */
    event.force_boot.keep_others = sim->faults.mistakes && sim->seed % 2 == 0;
    for (unsigned n = 0; n < sim->nodes; n++) {
        struct sim_replica *replica = &sim->node[n].replica;

        if (n == best || !event.force_boot.keep_others) {
            consent(replica);
        } else if (!is_certain(&sim->node[best]) ||
                   sim->node[best].replica.store.meta.outdated ||
                   replica->store.meta.crashed) {
            /* The new timeline cannot prove that it descends from this one. */
            replica->image.doubtful = replica->backup.doubtful = true;
        }
    }
    sim->node[best].stale &= !sim->faults.disasters;
    sim_daemon_step(sim, best, &event);
}

void sim_mistakes_resolve(struct sim *sim)
{
    for (unsigned n = 0; n < sim->nodes; n++) {
        if (sim->node[n].replica.image.inode == 0) {
            overwrite_image(sim, n, NULL);
        }
    }
    sim_scheduler_run(sim, 2000);
    await_stores(sim);
    if (runs_nowhere(sim)) {
        answer_boot(sim);
        return;
    }
    for (unsigned n = 0; n < sim->nodes; n++) {
        const struct sim_node *owner = &sim->node[n];

        if (!kmr_pair_owns(&owner->pair) || owner->qemu < 0) {
            continue;
        }
        if (owner->pair.disks.damage == KMR_DAMAGE_WRITTEN) {
            sim->insts[owner->qemu].powers_off = true;
            return;
        }
        for (unsigned m = 0; sim->replicated && m < sim->nodes; m++) {
            answer_discard(sim, m, sim->insts[owner->qemu].data);
        }
    }
}
