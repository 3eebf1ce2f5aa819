/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Keeps the metadata of this node's replica up to date. The replica is marked
 * open before a QEMU starts, follows the epochs of the ownership record, and is
 * marked closed when QEMU has exited. This file also handles force-boot,
 * discard and damaged images. The daemon does the I/O (KMR_EFFECT_STORE).
 *
 * A version of the data is a timeline (one unbroken history of the disks) and
 * an epoch, which grows with each boot and change of roles. The ownership
 * record (ownership_record.h) has the version on which the cluster has agreed.
 * A resync may overwrite only a replica that is empty, older than its source,
 * or given up by the operator (R9 in docs/design/ownership.md).
 */
#include "core/replica_lifecycle.h"

#include <string.h>

#include "core/claim.h"
#include "core/disks.h"
#include "core/owner.h"
#include "core/replica_boot.h"
#include "core/standby.h"
#include "core/step.h"
#include "core/text.h"

struct kmr_metadata kmr_pair_source(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;
    const struct kmr_peer *peer = kmr_pair_peer(pair, record->owner.node);
    struct kmr_metadata meta =
        peer ? peer->replica.meta : pair->disks.replica.meta;

    /* Fall back to the record. It has no history, so it permits fewer
     * resyncs. */
    if (meta.instance != kmr_replica_id(record->owner.id)) {
        memset(&meta, 0, sizeof(meta));
    }
    meta.vm = record->data.vm;
    meta.history[0].id = record->data.timeline;
    meta.history[0].epoch = record->data.epoch;
    return meta;
}

/*
 * Remembers, for the state file, the lowest epoch that a current replica has
 * under `record` (`min_epoch`). A vote is stored before it counts, so the state
 * file has the epoch even if the power fails before the metadata is written.
 */
static void remember_epoch(struct kmr_pair *pair,
                           const struct kmr_record *record)
{
    struct kmr_disks *disks = &pair->disks;
    /* `down_id` is our exited owner, until its stop is recorded. */
    uint64_t instance = kmr_replica_id(
        kmr_phase_has_qemu(pair->phase) ? pair->instance : pair->down_id);

    /* The record must name our QEMU. For one QEMU, the epoch only grows. */
    if (record->replicated && kmr_replica_boot_is_in_record(record, instance) &&
        (disks->seen_instance != instance ||
         disks->seen_epoch < record->data.min_epoch)) {
        disks->seen_instance = instance;
        disks->seen_epoch = record->data.min_epoch;
    }
}

/* Asks the daemon to run `op` on the metadata. on_stored() gets the result. */
static void request_store(struct kmr_step *step, enum kmr_store_op op,
                          const struct kmr_metadata *meta)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_disks *disks = &pair->disks;

    disks->request.op = op;
    disks->request.meta = *meta;
    disks->request.fingerprint = kmr_replica_fingerprint(&disks->replica);
    disks->request.instance = op == KMR_STORE_INSPECT
                                  ? kmr_replica_id(pair->instance)
                                  : disks->replica.meta.instance;
    disks->refresh = false;
    disks->due_ms = 0;
    disks->inspect = false; /* Each operation ends with an inspection. */
    kmr_step_effect(step, KMR_EFFECT_STORE);
}

/* ---- Opening the replica ---- */

static bool is_starting(const struct kmr_pair *pair)
{
    return pair->consensus.record.replicated &&
           (pair->phase == KMR_PHASE_BOOTING ||
            pair->phase == KMR_PHASE_STANDBY_STARTING);
}

static void fail_start(struct kmr_step *step, const char *reason)
{
    if (step->pair->phase == KMR_PHASE_BOOTING) {
        kmr_owner_boot_failed(step, reason);
    } else {
        kmr_standby_abort(step, reason);
    }
}

/*
 * Marks the replica open for the QEMU that boots the guest, unless the images
 * have changed since the boot was proposed. `disks.boot` describes that
 * proposal, which may begin a new timeline (`forks`).
 */
static void open_to_boot(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_data_version *data = &pair->consensus.record.data;
    const struct kmr_replica *ours = &pair->disks.replica;
    struct kmr_metadata meta = pair->disks.boot.forks
                                   ? kmr_replica_fork(ours, data->timeline)
                                   : ours->meta;

    if (kmr_replica_fingerprint(ours) != pair->disks.boot.fingerprint) {
        fail_start(step, "the disk images changed just before the boot");
        return;
    }
    meta.history[0].epoch = data->epoch;
    meta.instance = kmr_replica_id(pair->instance);
    meta.serial++;
    meta.open = true;
    meta.crashed = meta.in_sync = meta.spare = false;
    request_store(step, KMR_STORE_ACCEPT, &meta);
}

/* Returns true if the replica may have a change that its stamps do not show. */
static bool may_hide_change(const struct kmr_step *step)
{
    const struct kmr_disks *disks = &step->pair->disks;

    return disks->replica.has_device &&
           (disks->used_ms == 0 ||
            step->event->now_ms >= disks->used_ms + KMR_DEVICE_UNUSED_MS);
}

/*
 * Returns true if the source's write-intent bitmap covers all differences. That
 * requires that:
 * - nothing outside Kemari has changed our images, except to add an empty one,
 *   which the source's bitmap covers completely;
 * - they are not empty after a crash, when a change can go unnoticed;
 * - our replica is an earlier state of the source;
 * - the source's metadata is known, and shows no restore of ours; and
 * - no other QEMU has left an unfinished resync here (`meta.source`).
 */
static bool bitmap_is_valid(const struct kmr_metadata *source,
                            const struct kmr_replica *ours)
{
    return (ours->images == KMR_IMAGES_INTACT ||
            ours->images == KMR_IMAGES_ADDED) &&
           !ours->meta.tainted && !(ours->meta.crashed && ours->empty) &&
           kmr_replica_compare_history(source, &ours->meta) ==
               KMR_RELATION_EARLIER &&
           source->instance != 0 &&
           !kmr_replica_was_rolled_back(&ours->meta, source) &&
           (ours->meta.source == 0 || ours->meta.source == source->instance);
}

/* R9: opens the replica for a resync. Nothing else lets it be overwritten. */
static void open_as_target(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_replica *ours = &pair->disks.replica;
    const struct kmr_metadata source = kmr_pair_source(pair);
    struct kmr_metadata meta = source;
    enum kmr_relation relation = kmr_replica_compare(&source, ours);
    char text[KMR_REASON_MAX] = "its replica ";

    if (meta.vm != 0 && meta.vm != ours->defined_vm) {
        fail_start(step, "the <uuid> in its XML differs from the primary's");
        return;
    }
    if (!kmr_relation_allows_copy(relation)) {
        kmr_text_add(text, sizeof(text),
                     kmr_replica_relation_text(ours, relation));
        kmr_text_add(text, sizeof(text), ", and is kept");
        fail_start(step, text);
        return;
    }
    meta.instance = kmr_replica_id(pair->instance);
    meta.source = source.instance;
    /* Under a new `copy` ID, the source does not use its bitmap for us. */
    meta.copy = bitmap_is_valid(&source, ours) && !may_hide_change(step)
                    ? ours->meta.copy
                    : kmr_replica_rollback_copy(&source, ours);
    if (meta.copy == 0) {
        meta.copy = meta.instance;
    }
    /* No bitmap has the writes of a feed, whose source may also change. */
    if (pair->spare.is_local) {
        meta.source = meta.copy = meta.instance;
    }
    meta.spare = pair->spare.is_local;
    meta.serial = ours->meta.serial + 1;
    meta.peer_copy = source.copy;
    meta.peer_serial = source.serial;
    /* The data counts as outdated until the record names this standby. */
    meta.open = meta.outdated = true;
    meta.crashed = meta.in_sync = false;
    request_store(step, KMR_STORE_ACCEPT, &meta);
}

/* ---- force-boot and discard ---- */

/*
 * Begins a new timeline from the local replica, which supersedes the others.
 * Its ID comes from `fresh`, the unused UUID that each event carries. A peer's
 * `stamp` is 0 if its images are unknown.
 */
static void choose_local_replica(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_metadata meta =
        kmr_replica_fork(&pair->disks.replica,
                         kmr_replica_id(step->event->fresh));
    unsigned count = 0;

    /* The consent covers only the replicas that force-boot could show. */
    for (unsigned i = 0; i < KMR_PEERS_MAX && count < KMR_REPLACES_MAX; i++) {
        const struct kmr_replica *theirs = &pair->peers[i].replica;

        if (theirs->stamp != 0 && !theirs->empty &&
            !step->event->force_boot.keep_others) {
            meta.replaces[count++] = kmr_replica_fingerprint(theirs);
        }
    }
    meta.copy = meta.history[0].id; /* This invalidates the peers' bitmaps. */
    request_store(step, KMR_STORE_ACCEPT, &meta);
}

const char *kmr_pair_discard_refusal(const struct kmr_pair *pair)
{
    const struct kmr_replica *ours = &pair->disks.replica;

    if (ours->images == KMR_IMAGES_UNUSABLE) {
        return pair->disks.problem;
    }
    if (pair->disks.request.op != KMR_STORE_NONE || ours->meta.open ||
        ours->images == KMR_IMAGES_UNINSPECTED) {
        return "this node's replica is in use";
    }
    return NULL;
}

const char *kmr_pair_force_refusal(const struct kmr_pair *pair)
{
    const char *refusal = kmr_pair_discard_refusal(pair);

    if (!refusal && pair->disks.replica.change == KMR_REPLICA_HALF_RESTORED) {
        return "a restore has overwritten only a part of this node's replica; "
               "repeat the restore, or choose another node";
    }
    for (unsigned i = 0; !refusal && i < KMR_PEERS_MAX; i++) {
        const struct kmr_replica *theirs = &pair->peers[i].replica;

        if (pair->disks.replica.empty && theirs->stamp != 0 && !theirs->empty) {
            refusal = "this node's disks are empty, and would replace a "
                      "replica that has data; choose that node, or empty its "
                      "images first";
        }
    }
    return refusal;
}

static void on_force_boot(struct kmr_step *step)
{
    if (!kmr_claim_may_force(step)) {
        return;
    }
    step->pair->override = step->event->force_boot.override;
    if (!step->pair->disks.replicated) {
        kmr_claim_force(step, &(struct kmr_data_version){ 0 });
    } else if (!kmr_pair_force_refusal(step->pair)) {
        /* The record follows when this is on disk. */
        choose_local_replica(step);
    }
}

/* Stores the operator's consent to overwrite the replica as it is now. */
static void on_discard(struct kmr_step *step)
{
    const struct kmr_replica *ours = &step->pair->disks.replica;
    struct kmr_metadata meta = ours->meta;

    if (!kmr_pair_discard_refusal(step->pair)) {
        meta.discarded = kmr_replica_fingerprint(ours);
        request_store(step, KMR_STORE_UPDATE, &meta);
    }
}

/* ---- Events ---- */

/* Handles the result of a store request, which may complete a force-boot. */
static void on_stored(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_disks *disks = &pair->disks;
    const struct kmr_event *event = step->event;
    const struct kmr_metadata *meta = &event->replica.state.meta;
    enum kmr_store_op op = disks->request.op;
    bool was_spare = disks->replica.meta.spare;

    disks->request.op = KMR_STORE_NONE;
    disks->failed = !event->replica.ok;
    if (event->replica.state.images != KMR_IMAGES_UNINSPECTED) {
        disks->replica = event->replica.state;
    } else if (!disks->replica.meta.open) { /* The store did not answer. */
        disks->replica.images = KMR_IMAGES_UNUSABLE;
        disks->replica.empty = false;
        disks->inspect = true;
    }
    if (was_spare && pair->phase == KMR_PHASE_STANDBY_READY) {
        kmr_standby_send_ready(step); /* It has waited for this write. */
    }
    /* Keep the description of any damage while the images are in use. */
    if (disks->damage == KMR_DAMAGE_NONE ||
        (!disks->replica.meta.open && !kmr_pair_owns(pair))) {
        kmr_text_set(disks->problem, sizeof(disks->problem), event->reason);
    }
    if (disks->failed) {
        disks->due_ms = event->now_ms + KMR_INSPECT_MS;
        if (is_starting(pair)) {
            fail_start(step, event->reason);
        }
    } else if (op == KMR_STORE_ACCEPT && !meta->open &&
               kmr_claim_may_force(step)) {
        /* Only force-boot accepts the images without opening the replica. */
        kmr_claim_force(step,
                        &(struct kmr_data_version){
                            .vm = meta->vm, .timeline = meta->history[0].id });
    }
}

static void on_damage(struct kmr_step *step)
{
    struct kmr_disks *disks = &step->pair->disks;

    if (disks->damage != KMR_DAMAGE_WRITTEN) {
        disks->damage = step->event->damage.kind;
        kmr_text_set(disks->problem, sizeof(disks->problem),
                     step->event->reason);
    }
}

void kmr_replica_lifecycle_invalidate(struct kmr_pair *pair)
{
    pair->disks.inspect = true;
    if (!pair->disks.replica.meta.open) {
        pair->disks.replica.images = KMR_IMAGES_UNINSPECTED;
    }
}

void kmr_replica_lifecycle_on_event(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    enum kmr_event_type type = step->event->type;

    if (type == KMR_EVENT_FORCE_BOOT) {
        on_force_boot(step);
    } else if (type == KMR_EVENT_DISCARD) {
        on_discard(step);
    } else if (type == KMR_EVENT_REPLICA) {
        on_stored(step);
    } else if (type == KMR_EVENT_DAMAGE) {
        on_damage(step);
    } else if (type == KMR_EVENT_INSPECT) {
        pair->disks.inspect = true;
        pair->disks.failed = false;
        pair->disks.refresh =
            kmr_pair_owns(pair) && kmr_pair_replica_is_open(pair);
    } else if (type == KMR_EVENT_RESUMING) {
        /* From now on, the booted guest may have written to its disks. */
        pair->disks.boot.unstarted = 0;
    } else if (type == KMR_EVENT_IN_SYNC) {
        /* Our QEMU has stopped with both replicas identical. */
        pair->disks.in_sync = kmr_replica_id(pair->instance);
    }
}

/* ---- Reconciliation ---- */

/* Moves the guest, or the standby, away from images that were tampered with. */
static void reconcile_damage(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_inst *owner = &pair->consensus.record.owner;
    struct kmr_disks *disks = &pair->disks;
    const struct kmr_metadata *meta = &disks->replica.meta;
    /* A QEMU may outlive its metadata. */
    bool in_use = kmr_pair_replica_is_open(pair) ||
                  (kmr_phase_has_qemu(pair->phase) && !is_starting(pair));

    /*
     * Forget the damage of a closed replica if an image was only replaced or
     * removed (DETACHED), or once a foreign write is stored as `tainted`.
     */
    if (!meta->open && !in_use &&
        (disks->damage == KMR_DAMAGE_DETACHED ||
         (meta->tainted && meta->discarded == 0))) {
        /* From now on, an inspection finds the damage. */
        disks->damage = KMR_DAMAGE_NONE;
    }
    if (meta->open && meta->tainted && disks->damage != KMR_DAMAGE_WRITTEN) {
        disks->damage = KMR_DAMAGE_WRITTEN; /* kemarid was restarted. */
        kmr_text_set(disks->problem, sizeof(disks->problem),
                     "another process wrote to the VM's images");
    }
    if (disks->damage == KMR_DAMAGE_NONE || !in_use) {
        return;
    }
    /*
     * The reaction depends on the role of the local QEMU:
     * - one that is starting, or is a spare, fails;
     * - an owner with a standby in sync hands the guest over;
     * - an owner stops copying overwritten images to a new standby;
     * - a standby exits, if its owner is alive and no takeover is proposed.
     */
    if (is_starting(pair)) {
        fail_start(step, disks->problem);
    } else if (pair->phase == KMR_PHASE_SPARE) {
        kmr_standby_abort(step, disks->problem);
    } else if (pair->phase == KMR_PHASE_PROTECTED) {
        pair->handover_wanted = true;
        kmr_text_set(pair->handover_reason, sizeof(pair->handover_reason),
                     disks->problem);
    } else if (disks->damage == KMR_DAMAGE_WRITTEN &&
               (pair->phase == KMR_PHASE_INVITING ||
                pair->phase == KMR_PHASE_SYNCING)) {
        kmr_owner_lost_candidate(step, disks->problem);
    } else if ((pair->phase == KMR_PHASE_STANDBY_PREPARING ||
                kmr_pair_hosts_standby(pair)) &&
               kmr_inst_is(owner, pair->peer) && !owner->dead &&
               pair->claim == KMR_CLAIM_NONE) {
        /* A standby that is about to take over has the guest's only memory. */
        kmr_standby_abort(step, disks->problem);
    }
}

/* Returns the metadata of the replica that is current together with ours. */
static const struct kmr_metadata *find_partner(const struct kmr_pair *pair)
{
    const struct kmr_inst *other = kmr_replica_boot_other_current(pair);
    const struct kmr_peer *peer =
        other ? kmr_pair_peer(pair, other->node) : NULL;

    /* Both replicas must have been opened last by the QEMUs in the record. */
    return peer && peer->replica.meta.instance == kmr_replica_id(other->id) &&
                   kmr_replica_boot_is_in_record(
                       &pair->consensus.record,
                       pair->disks.replica.meta.instance)
               ? &peer->replica.meta
               : NULL;
}

/*
 * Follows the timeline that force-quorum has begun under a running QEMU. The
 * last epoch of the old one is left out: the peer may have gone on from there
 * without storing a later epoch. So its replica counts as diverged (R9), and
 * after a discard no write-intent bitmap applies to it.
 */
static void fork_in_use(struct kmr_metadata *meta, uint64_t timeline)
{
    memmove(&meta->history[1], meta->history,
            sizeof(meta->history) - sizeof(meta->history[0]));
    meta->history[0].id = timeline;
    meta->history[1].epoch -= meta->history[1].epoch != 0;
}

/*
 * Updates `meta` with the state of the other current replica, the record's
 * epoch, and any write by another process. Returns true if `meta` has changed.
 */
static bool update_metadata(const struct kmr_pair *pair,
                            struct kmr_metadata *meta)
{
    const struct kmr_record *record = &pair->consensus.record;
    const struct kmr_data_version *data = &record->data;
    const struct kmr_metadata *partner = find_partner(pair);
    bool changed = false;

    /* Track the partner's counter, which exposes a restore of its host. */
    if (partner && (meta->peer_copy != partner->copy ||
                    meta->peer_serial < partner->serial)) {
        meta->peer_copy = partner->copy;
        meta->peer_serial = partner->serial;
        changed = true;
    }
    /*
     * If the record calls our replica current, catch up and end any resync.
     * Otherwise mark a closed replica as outdated, if:
     * - it is not marked yet, or its epoch is in doubt after a crash;
     * - it is on the record's timeline, but behind, and not called current;
     * - the latest epoch is not that of a boot, which may still fail; and
     * - we have quorum and all nodes' status, so the record is up to date.
     */
    if (kmr_replica_boot_epoch_lags(pair)) {
        if (meta->history[0].id != data->timeline) {
            fork_in_use(meta, data->timeline);
        }
        meta->history[0].epoch = data->min_epoch;
        meta->outdated = false;
        meta->source = 0;
        meta->in_sync = data->in_sync && partner && !meta->crashed;
        changed = true;
    } else if (!meta->open && (!meta->outdated || meta->crashed) &&
               meta->history[0].id == data->timeline &&
               meta->history[0].epoch < data->min_epoch &&
               data->min_epoch == data->epoch && pair->synced &&
               pair->quorate && !kmr_record_is_current(record, pair->node)) {
        /* The replica still knows that it is stale if all records are lost. */
        meta->history[0].epoch = data->min_epoch;
        meta->outdated = true;
        meta->crashed = false;
        changed = true;
    }
    if (meta->spare && kmr_pair_replica_is_open(pair) &&
        (pair->phase == KMR_PHASE_STANDBY_PREPARING ||
         pair->phase == KMR_PHASE_STANDBY_READY)) {
        meta->spare = false;
        changed = true;
    }
    /* A foreign write also voids an earlier consent to overwrite the data. */
    if (pair->disks.damage == KMR_DAMAGE_WRITTEN &&
        (!meta->tainted || meta->discarded != 0)) {
        meta->tainted = true;
        meta->discarded = 0;
        changed = true;
    }
    return changed;
}

/*
 * Issues the next store request, if any. `due` means that the timer expired.
 * The first of these that is needed is done:
 * - close a replica whose QEMU has exited;
 * - inspect a closed replica;
 * - write changed metadata, or refresh that of an open replica;
 * - open the replica for a QEMU that waits to start.
 */
static void reconcile_store(struct kmr_step *step, bool due)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_disks *disks = &pair->disks;
    struct kmr_metadata meta = disks->replica.meta;
    bool changed = update_metadata(pair, &meta);

    if (meta.open && !kmr_pair_replica_is_open(pair)) {
        meta.open = false;
        /* The lost records may have had a later epoch for that QEMU. */
        meta.crashed |= pair->consensus.record.generation == 0;
        meta.serial++;
        /* Replicas that were equal still are if the guest never ran. */
        meta.in_sync |= disks->boot.unstarted == meta.instance &&
                        disks->boot.equal_copy != 0;
        request_store(step, KMR_STORE_CLOSE, &meta);
    } else if (!meta.open &&
               (due || disks->inspect ||
                disks->replica.images == KMR_IMAGES_UNINSPECTED)) {
        request_store(step, KMR_STORE_INSPECT, &meta);
    } else if (changed || due || disks->refresh) {
        /* Each periodic refresh advances the counter that exposes a restore. */
        meta.serial += due;
        request_store(step, KMR_STORE_UPDATE, &meta);
    } else if (meta.open || !is_starting(pair)) {
        return;
    } else if (disks->replica.images == KMR_IMAGES_UNUSABLE) {
        fail_start(step, disks->problem);
    } else if (pair->phase == KMR_PHASE_BOOTING) {
        open_to_boot(step);
    } else {
        open_as_target(step);
    }
}

/*
 * Returns true if the VM has a replica on any node. Even a node that only votes
 * must then report that it has none.
 */
static bool is_replicated(const struct kmr_pair *pair)
{
    bool replicated = pair->disks.replicated ||
                      pair->consensus.record.replicated ||
                      pair->disks.replica.images != KMR_IMAGES_UNINSPECTED;

    for (unsigned i = 0; !replicated && i < KMR_PEERS_MAX; i++) {
        replicated = pair->peers[i].replica.images != KMR_IMAGES_UNINSPECTED;
    }
    return replicated;
}

/* A QEMU that is being adopted or killed may have been gone for long. */
static void remember_use(struct kmr_pair *pair, uint64_t now_ms)
{
    if (pair->consensus.record.mode == KMR_MODE_DOWN) {
        pair->disks.used_ms = 0;
    } else if (kmr_pair_replica_is_open(pair) &&
               pair->phase != KMR_PHASE_ADOPTING &&
               pair->phase != KMR_PHASE_KILLING) {
        pair->disks.used_ms = now_ms;
    }
}

/*
 * Returns true if a closed replica needs regular inspections. Nothing reports
 * a change of the XML, or the end of a restore's process.
 */
static bool needs_polling(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;
    enum kmr_replica_change change = pair->disks.replica.change;

    if (pair->phase == KMR_PHASE_IDLE &&
        kmr_disks_boot_blocker(pair) != KMR_BLOCKER_NONE) {
        return true;
    }
    return record->mode == KMR_MODE_DOWN &&
           (change == KMR_REPLICA_HALF_RESTORED ||
            (change == KMR_REPLICA_REDEFINED &&
             kmr_record_is_current(record, pair->node)));
}

void kmr_replica_lifecycle_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_disks *disks = &pair->disks;
    uint64_t now_ms = step->event->now_ms;
    bool due = disks->due_ms != 0 && now_ms >= disks->due_ms;

    if (!is_replicated(pair)) {
        disks->due_ms = 0;
        return;
    }
    /* Include undecided records that this node has voted for or proposed. */
    remember_epoch(pair, &pair->consensus.record);
    if (pair->consensus.accepted.round != 0) {
        remember_epoch(pair, &pair->consensus.value);
    }
    if (pair->claim != KMR_CLAIM_NONE) {
        remember_epoch(pair, &pair->consensus.desired);
    }
    remember_use(pair, now_ms);
    reconcile_damage(step);
    /* One request runs at a time. After a failure, wait for the timer. */
    if (disks->request.op == KMR_STORE_NONE && (due || !disks->failed)) {
        reconcile_store(step, due);
    }
    if (disks->request.op != KMR_STORE_NONE || disks->due_ms != 0) {
        return;
    }
    if (disks->replica.meta.open) {
        disks->due_ms = now_ms + KMR_METADATA_REFRESH_MS;
    } else if (needs_polling(pair)) {
        disks->due_ms = now_ms + KMR_INSPECT_MS;
    }
}
