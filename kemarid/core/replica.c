/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Compares two replicas of a VM's disks by their histories, to decide whether a
 * resync may overwrite one with the other (R9). replica.h explains the terms.
 *
 * Safety rule R9 is defined in docs/design/ownership.md.
 */
#include "core/replica.h"

#include <string.h>

#include "core/text.h"

#define X(name, text) text,
KMR_TEXT_OF(kmr_images_text, kmr_images, KMR_IMAGE_STATES(X))
KMR_TEXT_OF(kmr_replica_change_text, kmr_replica_change, KMR_REPLICA_CHANGES(X))
KMR_TEXT_OF(kmr_store_op_text, kmr_store_op, KMR_STORE_OPS(X))
#undef X
#define X(name, overwrite, text) text,
KMR_TEXT_OF(kmr_relation_text, kmr_relation, KMR_RELATIONS(X))
#undef X

bool kmr_relation_allows_copy(enum kmr_relation relation)
{
#define X(name, overwrite, text) overwrite,
    static const bool allows[] = { KMR_RELATIONS(X) };
#undef X

    return allows[relation];
}

const char *kmr_replica_relation_text(const struct kmr_replica *replica,
                                      enum kmr_relation relation)
{
    return relation == KMR_RELATION_CHANGED
               ? kmr_replica_change_text(replica->change)
               : kmr_relation_text(relation);
}

uint64_t kmr_replica_id(const char *uuid)
{
    uint64_t hash = KMR_FNV1A_INIT;

    /* libvirt ignores the case and the hyphens of a UUID. */
    for (const char *at = uuid; *at != '\0'; at++) {
        char lower = (char)(*at | ('a' - 'A'));

        if (*at != '-') {
            hash = kmr_fnv1a(hash, &lower, 1);
        }
    }
    return uuid[0] != '\0' ? hash : 0;
}

uint64_t kmr_replica_fingerprint(const struct kmr_replica *replica)
{
    const uint64_t parts[] = { replica->stamp, replica->defined_vm,
                               replica->meta.history[0].id,
                               replica->meta.instance, replica->meta.tainted };

    return kmr_fnv1a(KMR_FNV1A_INIT, parts, sizeof(parts));
}

bool kmr_replica_belongs_to(const struct kmr_replica *replica, uint64_t vm)
{
    return replica->meta.history[0].id != 0 && replica->meta.vm == vm;
}

bool kmr_replica_is_intact(const struct kmr_replica *replica)
{
    return !replica->meta.tainted && (replica->images == KMR_IMAGES_INTACT ||
                                      replica->images == KMR_IMAGES_ADDED ||
                                      replica->images == KMR_IMAGES_EXTENDED);
}

bool kmr_replica_was_rolled_back(const struct kmr_metadata *meta,
                                 const struct kmr_metadata *peer)
{
    /*
     * `copy` identifies a replica, and its `serial` only grows. So if the peer
     * remembers a higher serial, the replica was restored from a backup.
     */
    return peer->peer_copy == meta->copy && peer->peer_serial > meta->serial;
}

struct kmr_metadata kmr_replica_fork(const struct kmr_replica *replica,
                                     uint64_t id)
{
    struct kmr_metadata meta = { .vm = replica->defined_vm,
                                 .history = { { .id = id } },
                                 .copy = id };

    /* Only intact data keeps the history, which lets it overwrite others. */
    if (kmr_replica_belongs_to(replica, meta.vm) &&
        kmr_replica_is_intact(replica) && !replica->meta.outdated) {
        memcpy(&meta.history[1], replica->meta.history,
               sizeof(meta.history) - sizeof(meta.history[0]));
        meta.copy = replica->meta.copy;
        meta.serial = replica->meta.serial;
        meta.peer_copy = replica->meta.peer_copy;
        meta.peer_serial = replica->meta.peer_serial;
    }
    return meta;
}

static const struct kmr_timeline *find_timeline(const struct kmr_metadata *meta,
                                                uint64_t id)
{
    for (unsigned i = 0; id != 0 && i < KMR_HISTORY_MAX; i++) {
        if (meta->history[i].id == id) {
            return &meta->history[i];
        }
    }
    return NULL;
}

/*
 * `history` lists a replica's timelines, newest first, each with the last epoch
 * reached. The target is EARLIER if the source has passed through its present
 * timeline and epoch. Otherwise it has DIVERGED if they share any timeline.
 */
enum kmr_relation kmr_replica_compare_history(const struct kmr_metadata *source,
                                              const struct kmr_metadata *target)
{
    const struct kmr_timeline *shared =
        find_timeline(source, target->history[0].id);

    /*
     * A crashed target may have taken over without storing that epoch. Within
     * the source's own timeline the consensus rules that out.
     */
    if (shared && target->history[0].epoch <= shared->epoch &&
        (shared == &source->history[0] || !target->crashed)) {
        return KMR_RELATION_EARLIER;
    }
    /*
     * A spare cannot have taken over, so it is also covered in the epoch that
     * force-quorum leaves out. What it was fed later is no state of the guest.
     */
    if (shared && target->spare &&
        target->history[0].epoch <= shared->epoch + 1) {
        return KMR_RELATION_EARLIER;
    }
    for (unsigned i = 0; i < KMR_HISTORY_MAX; i++) {
        if (find_timeline(source, target->history[i].id)) {
            return KMR_RELATION_DIVERGED;
        }
    }
    return KMR_RELATION_UNRELATED;
}

/* Returns true if a force-boot has given up `target` in its present state. */
static bool is_replaced(const struct kmr_metadata *source,
                        const struct kmr_replica *target)
{
    uint64_t fingerprint = kmr_replica_fingerprint(target);

    for (unsigned i = 0; i < KMR_REPLACES_MAX; i++) {
        if (source->replaces[i] == fingerprint) {
            return true;
        }
    }
    return false;
}

uint64_t kmr_replica_stop_id(const struct kmr_metadata *meta, uint64_t copy)
{
    const uint64_t parts[] = { meta->history[0].id, meta->history[0].epoch,
                               copy };

    if (!meta->in_sync || meta->open || meta->crashed || meta->outdated ||
        meta->tainted || copy == 0) {
        return 0;
    }
    return kmr_fnv1a(KMR_FNV1A_INIT, parts, sizeof(parts));
}

uint64_t kmr_replica_rollback_copy(const struct kmr_metadata *source,
                                   const struct kmr_replica *target)
{
    /*
     * Once the source has had a peer, its bitmap under this name is for a later
     * state, from which the target's host may have gone back to a snapshot.
     */
    if (source->peer_copy != 0 || !is_replaced(source, target) ||
        target->images != KMR_IMAGES_INTACT || target->has_device) {
        return 0;
    }
    return kmr_replica_stop_id(&target->meta, target->meta.copy);
}

enum kmr_relation kmr_replica_compare(const struct kmr_metadata *source,
                                      const struct kmr_replica *target)
{
    if (target->images == KMR_IMAGES_UNINSPECTED ||
        target->images == KMR_IMAGES_UNUSABLE) {
        return KMR_RELATION_UNUSABLE;
    }
    if (target->empty) {
        return KMR_RELATION_EMPTY;
    }
    /* An operator has given it up, by a force-boot or `kemarictl discard`. */
    if (is_replaced(source, target) ||
        target->meta.discarded == kmr_replica_fingerprint(target)) {
        return KMR_RELATION_DISCARDED;
    }
    /* The images have data, but no metadata tells where it came from. */
    if (target->meta.history[0].id == 0) {
        return KMR_RELATION_UNKNOWN;
    }
    if (target->meta.vm != source->vm) {
        return KMR_RELATION_OTHER_VM;
    }
    /*
     * The history does not cover data that came from outside Kemari: a write
     * while QEMU ran (`tainted`), a later change, or an added disk with data.
     */
    if (target->meta.tainted || target->images == KMR_IMAGES_CHANGED ||
        target->images == KMR_IMAGES_EXTENDED) {
        return KMR_RELATION_CHANGED;
    }
    return kmr_replica_compare_history(source, &target->meta);
}
