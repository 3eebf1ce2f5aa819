/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Decides whether this node's replica may boot the VM (R8), and which version
 * of the data a new ownership record names. replica.h explains timelines and
 * epochs.
 *
 * Normally the local metadata must have the record's timeline, and at least its
 * `min_epoch`. If the record does not describe the data, as at a first boot,
 * the nodes' replicas are compared with each other, and the boot begins
 * ("forks") a new timeline. The "origin" is the node that the operator has
 * named as having the initial data.
 *
 * Safety rule R8 is defined in docs/design/ownership.md.
 */
#include "core/replica_boot.h"

#include <string.h>

#include "core/text.h"

bool kmr_replica_boot_is_in_record(const struct kmr_record *record,
                                   uint64_t instance)
{
    return instance != 0 && (kmr_replica_id(record->owner.id) == instance ||
                             kmr_replica_id(record->standby.id) == instance);
}

bool kmr_pair_replica_is_open(const struct kmr_pair *pair)
{
    const struct kmr_metadata *meta = &pair->disks.replica.meta;

    return meta->open && kmr_phase_has_qemu(pair->phase) &&
           meta->instance == kmr_replica_id(pair->instance);
}

/*
 * The metadata is written after a record is decided, so its epoch may be too
 * low although the record names the QEMU that last opened the replica. After a
 * crash, the state file (`seen_epoch`) must confirm that this QEMU got so far.
 */
bool kmr_replica_boot_epoch_lags(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;
    const struct kmr_disks *disks = &pair->disks;
    const struct kmr_metadata *meta = &disks->replica.meta;

    /*
     * history[0] is the replica's newest timeline. A snapshot of a running host
     * looks like a crash, but its state file has not seen the later epochs.
     */
    return meta->history[0].epoch < record->data.min_epoch &&
           kmr_replica_boot_is_in_record(record, meta->instance) &&
           (!meta->crashed || (disks->seen_instance == meta->instance &&
                               disks->seen_epoch >= record->data.min_epoch));
}

/*
 * Returns true if the record belongs to a deleted VM of the same name. Both IDs
 * derive from a domain UUID; `defined_vm` is that of this node's XML.
 */
static bool is_new_vm(const struct kmr_pair *pair)
{
    uint64_t vm = pair->consensus.record.data.vm;

    return vm != 0 && vm != pair->disks.replica.defined_vm;
}

/* Returns true if the record does not describe the data that would boot. */
static bool begins_timeline(const struct kmr_pair *pair)
{
    const struct kmr_data_version *data = &pair->consensus.record.data;

    /*
     * The record has no data version, or has that of a deleted VM, or its
     * timeline is not ours and has seen no change of roles yet (`min_epoch`),
     * as after a failed first boot.
     */
    return data->vm == 0 || is_new_vm(pair) ||
           (data->min_epoch == 0 &&
            pair->disks.replica.meta.history[0].id != data->timeline);
}

static bool may_have_data(const struct kmr_replica *replica, uint64_t vm)
{
    return kmr_replica_belongs_to(replica, vm) && !replica->empty;
}

/*
 * Returns true if `theirs` may be the better replica to boot. `at_origin` means
 * that it is on the origin node. `relation` tells whether a resync could
 * overwrite it after a boot from `ours`.
 */
static bool may_be_better(const struct kmr_replica *ours,
                          const struct kmr_replica *theirs, bool at_origin)
{
    uint64_t vm = ours->defined_vm;
    /* This is our metadata after such a boot. Its timeline has no ID yet. */
    struct kmr_metadata fork = kmr_replica_fork(ours, 0);
    enum kmr_relation relation = kmr_replica_compare(&fork, theirs);

    /*
     * Ours has no data that this VM wrote. Theirs wins if it has some, or if it
     * has data of an unknown source while ours is empty.
     */
    if (!may_have_data(ours, vm)) {
        return may_have_data(theirs, vm) ||
               (ours->empty && relation == KMR_RELATION_UNKNOWN);
    }
    /* Both belong to this VM, and theirs is not an earlier state of ours. */
    if (kmr_replica_belongs_to(theirs, vm) &&
        kmr_replica_compare_history(&fork, &theirs->meta) !=
            KMR_RELATION_EARLIER) {
        return true;
    }
    /* Other data counts only on the origin, if it may not be overwritten. */
    return at_origin && relation != KMR_RELATION_UNUSABLE &&
           !kmr_relation_allows_copy(relation);
}

/*
 * Returns true if our replica is marked outdated, or a peer has seen a later
 * state of it, as after a restore from a backup.
 */
static bool is_outdated(const struct kmr_pair *pair)
{
    const struct kmr_metadata *meta = &pair->disks.replica.meta;

    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        if (kmr_replica_was_rolled_back(meta, &pair->peers[i].replica.meta)) {
            return true;
        }
    }
    return meta->outdated;
}

/* Checks a boot that begins a timeline, by comparing all nodes' replicas. */
static enum kmr_blocker check_new_timeline(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;
    const struct kmr_replica *ours = &pair->disks.replica;
    /* Our replica has data that this VM wrote under Kemari. */
    bool known = may_have_data(ours, ours->defined_vm);
    /* The record applies, and the caller has found our replica current. */
    bool current = record->replicated && !is_new_vm(pair);

    if (known && !kmr_replica_is_intact(ours)) {
        return KMR_BLOCKER_CHANGED;
    }
    if (known && is_outdated(pair)) {
        return KMR_BLOCKER_OUTDATED;
    }
    /* Nothing vouches for our data, so this is a first boot. */
    if (!known && !current && !kmr_text_equal(pair->disks.origin, pair->node)) {
        return KMR_BLOCKER_NOT_ORIGIN;
    }
    /* The images still hold the data of a VM with another UUID. */
    if (!known && may_have_data(ours, ours->meta.vm) &&
        kmr_replica_is_intact(ours)) {
        return KMR_BLOCKER_OTHER_VM;
    }
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];
        const struct kmr_replica *theirs = &peer->replica;

        if (!peer->present) {
            continue;
        }
        if (theirs->images == KMR_IMAGES_UNINSPECTED) {
            return KMR_BLOCKER_UNINSPECTED;
        }
        /* A node with a current replica still defines the recorded VM. */
        if (is_new_vm(pair) && theirs->defined_vm == record->data.vm &&
            kmr_record_is_current(record, peer->node)) {
            return KMR_BLOCKER_OTHER_VM; /* Our XML may be the wrong one. */
        }
        if (may_be_better(ours, theirs,
                          kmr_text_equal(pair->disks.origin, peer->node))) {
            return KMR_BLOCKER_CONFLICT;
        }
    }
    /* A VM of this name has run before, so any node may have newer data. */
    if ((known || is_new_vm(pair)) &&
        pair->consensus.online < pair->consensus.nodes) {
        return KMR_BLOCKER_NODE_OFFLINE;
    }
    return KMR_BLOCKER_NONE;
}

const struct kmr_inst *kmr_replica_boot_other_current(
    const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;
    const struct kmr_inst *other =
        kmr_text_equal(record->owner.node, pair->node) ? &record->standby
                                                       : &record->owner;

    return other->id[0] != '\0' ? other : NULL;
}

/*
 * Checks a boot from empty disks. An image can be emptied unnoticed, especially
 * around a crash, so the other replicas must confirm that the VM has no data.
 */
static enum kmr_blocker check_empty_disks(const struct kmr_pair *pair)
{
    const struct kmr_replica *ours = &pair->disks.replica;
    const struct kmr_inst *other = kmr_replica_boot_other_current(pair);
    const struct kmr_peer *peer =
        other ? kmr_pair_peer(pair, other->node) : NULL;
    bool present = peer && peer->present;

    if (ours->meta.crashed && present &&
        peer->replica.images == KMR_IMAGES_UNINSPECTED) {
        /* is_outdated() needs the peer's metadata, too. */
        return KMR_BLOCKER_UNINSPECTED;
    }
    if (!ours->empty || !ours->has_disks) {
        return KMR_BLOCKER_NONE;
    }
    /*
     * Ours is empty. Refuse if the other current replica (`peer`) has data or,
     * after a crash here, if any replica has.
     */
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        if ((ours->meta.crashed || &pair->peers[i] == peer) &&
            may_have_data(&pair->peers[i].replica, ours->meta.vm)) {
            return KMR_BLOCKER_EMPTY;
        }
    }
    /* After a crash, that replica must also be online to be checked. */
    return ours->meta.crashed && other && !present ? KMR_BLOCKER_EMPTY
                                                   : KMR_BLOCKER_NONE;
}

enum kmr_blocker kmr_replica_boot_blocker(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;
    const struct kmr_replica *ours = &pair->disks.replica;
    bool new_vm = ours->defined_vm != 0 && is_new_vm(pair);
    /* It does not matter to a new VM where the old one's data is. */
    enum kmr_blocker blocker =
        kmr_record_may_boot(record, new_vm ? record->owner.node : pair->node);

    if (blocker != KMR_BLOCKER_NONE) {
        return blocker;
    }
    /* Wait until the metadata is inspected, closed and up to date. */
    if (ours->images == KMR_IMAGES_UNINSPECTED || ours->meta.open ||
        kmr_replica_boot_epoch_lags(pair)) {
        return KMR_BLOCKER_UNINSPECTED;
    }
    if (ours->images == KMR_IMAGES_UNUSABLE) {
        return KMR_BLOCKER_UNUSABLE;
    }
    if (ours->change == KMR_REPLICA_HALF_RESTORED) {
        return KMR_BLOCKER_CHANGED;
    }
    if (begins_timeline(pair)) {
        return check_new_timeline(pair);
    }
    /* The usual case: the images must be unchanged, and as new as recorded. */
    if (!kmr_replica_belongs_to(ours, record->data.vm) ||
        !kmr_replica_is_intact(ours)) {
        return ours->empty ? KMR_BLOCKER_EMPTY : KMR_BLOCKER_CHANGED;
    }
    if (ours->meta.history[0].id != record->data.timeline ||
        ours->meta.history[0].epoch < record->data.min_epoch ||
        is_outdated(pair)) {
        return KMR_BLOCKER_OUTDATED;
    }
    return check_empty_disks(pair);
}

void kmr_replica_boot_plan(struct kmr_pair *pair)
{
    const struct kmr_replica *ours = &pair->disks.replica;
    const struct kmr_inst *other = kmr_replica_boot_other_current(pair);
    const struct kmr_peer *peer =
        other ? kmr_pair_peer(pair, other->node) : NULL;
    bool on_device = ours->has_device || (peer && peer->replica.has_device);
    struct kmr_boot *boot = &pair->disks.boot;

    memset(boot, 0, sizeof(*boot));
    /* `unstarted` names the new QEMU until its guest may have run. */
    boot->unstarted = kmr_replica_id(pair->instance);
    boot->fingerprint = kmr_replica_fingerprint(ours);
    boot->forks = begins_timeline(pair);
    /*
     * The replicas were equal at the last stop, ours is unchanged, and no other
     * process was seen writing to it (`tainted`). So the next resync to the
     * replica with the ID `peer_copy` needs only the guest's new writes. A
     * block device has no mtime, so nothing shows that it is unchanged.
     */
    if (ours->meta.in_sync && ours->images == KMR_IMAGES_INTACT &&
        !ours->meta.tainted && !on_device) {
        boot->equal_copy = ours->meta.peer_copy;
    }
    /*
     * The other replica stays current until the guest runs, unless the boot
     * forks, or a disk with data was added here (EXTENDED).
     */
    if (other && !boot->forks && ours->images != KMR_IMAGES_EXTENDED) {
        boot->other = *other;
    }
}

/*
 * Records which replicas stay current when the VM stops. The owner's always
 * does. In the record of a stopped VM, `standby` names a second one.
 */
static void record_down(const struct kmr_pair *pair, struct kmr_record *next)
{
    const struct kmr_record *record = &pair->consensus.record;
    uint64_t owner = kmr_replica_id(record->owner.id);

    /* The guest never ran, so what was current before the boot still is. */
    if (pair->disks.boot.unstarted == owner) {
        next->standby = pair->disks.boot.other;
        return;
    }
    if (pair->disks.replica.meta.instance != owner) {
        return; /* Our metadata may be unable to reach a higher `min_epoch`. */
    }
    next->data.min_epoch = ++next->data.epoch;
    /*
     * The standby's replica stays current only if QEMU reported both equal at
     * power-off. Otherwise the guest's last flush may be in no checkpoint.
     */
    if (record->mode == KMR_MODE_PAIRED && pair->disks.in_sync == owner) {
        next->standby = record->standby;
        next->data.in_sync = true;
    }
}

void kmr_replica_boot_fill_record(const struct kmr_pair *pair,
                                  enum kmr_claim claim, struct kmr_record *next)
{
    struct kmr_data_version *data = &next->data;

    if (!next->replicated) {
        return;
    }
    if (claim == KMR_CLAIM_BOOT && pair->disks.boot.forks) {
        data->vm = pair->disks.replica.defined_vm;
        data->timeline = kmr_replica_id(pair->instance);
    } else {
        *data = pair->consensus.record.data;
    }
    if (data->vm == 0) {
        return;
    }
    data->in_sync = false;
    if (claim == KMR_CLAIM_DOWN) {
        record_down(pair, next);
    } else if (claim == KMR_CLAIM_BOOT) {
        data->epoch++; /* `min_epoch` stays, because the boot may fail. */
    } else {
        data->min_epoch = ++data->epoch;
    }
}
