/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_REPLICA_H
#define KMR_CORE_REPLICA_H

/*
 * The identity of a replica, and the rule that decides the direction of a
 * resync (R9; docs/design/disks.md). A replica is one node's set of a VM's
 * writable disks, their backing images and its UEFI variables.
 *
 * A resync overwrites a new standby's replica (the target) with the primary's
 * (the source), and must not destroy newer or unrelated data. So each node
 * stores metadata with the version of its replica, as a timeline and an epoch.
 * The resync is allowed only if the target is empty, is an earlier version of
 * the source, or was discarded by an operator.
 *
 * A timeline is a stretch of the data's life during which the consensus knew
 * which replicas were current. A first boot, a boot without a record and
 * an override each begin one. An epoch counts the changes of roles within it.
 * The pair (timeline, epoch) does the job of DRBD's generation identifier. The
 * history grows only at a fork, as PostgreSQL's timeline history does, so a
 * replica that was offline for a thousand takeovers is still recognized.
 *
 * Every identifier here has 64 bits, and 0 means "none".
 *
 * Safety rule R9 is defined in docs/design/ownership.md.
 */

#include <stdbool.h>
#include <stdint.h>

#define KMR_HISTORY_MAX 8  /* An older timeline counts as unrelated. */
#define KMR_REPLACES_MAX 8 /* A further replica needs `kemarictl discard`. */

/* How the images compare with what was recorded when QEMU closed them. Of
 * several findings, the last one in this list counts. */
#define KMR_IMAGE_STATES(X)                      \
    X(UNINSPECTED, "not inspected yet")          \
    X(INTACT, "intact")                          \
    X(ADDED, "with a new, empty disk")           \
    X(EXTENDED, "with a new disk that has data") \
    X(EMPTIED, "emptied outside Kemari")         \
    X(CHANGED, "changed outside Kemari")         \
    X(UNUSABLE, "missing or unusable")
enum kmr_images {
#define X(name, text) KMR_IMAGES_##name,
    KMR_IMAGE_STATES(X)
#undef X
        KMR_IMAGES_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_images_text(enum kmr_images images);

/*
 * What is known about images that are not intact, beyond that. The
 * texts complete "the replica ...".
 */
#define KMR_REPLICA_CHANGES(X)                                         \
    X(UNEXPLAINED, "was changed outside Kemari")                       \
    X(OTHER_DEVICE, "is not on the device that its path now leads to") \
    X(REDEFINED, "is intact, but the definition names other images")   \
    X(HALF_RESTORED, "is inconsistent: a restore has not ended")
enum kmr_replica_change {
#define X(name, text) KMR_REPLICA_##name,
    KMR_REPLICA_CHANGES(X)
#undef X
        KMR_REPLICA_CHANGE_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_replica_change_text(enum kmr_replica_change change);

struct kmr_timeline {
    uint64_t id;
    uint64_t epoch; /* the replica's last epoch in this timeline */
};

/*
 * The node stores this in VM.replica, together with a "stamp" of each image,
 * which reveals a later change of that image.
 */
struct kmr_metadata {
    uint64_t vm; /* kmr_replica_id() of the UUID of the VM that wrote it. */
    struct kmr_timeline history[KMR_HISTORY_MAX]; /* The newest comes first. */
    uint64_t instance; /* the QEMU that last opened the replica */
    uint64_t source;   /* The source QEMU of an unfinished resync. */
    /* `copy` identifies this physical replica. The peer's write-intent bitmap
     * is valid as long as it stays the same. */
    uint64_t copy;
    /* `serial` grows while the replica is open. The last peer's values are
     * kept, too, which exposes a host that was restored from a backup. */
    uint64_t serial;
    uint64_t peer_copy, peer_serial;
    uint64_t discarded; /* Its fingerprint at `kemarictl discard`. */
    /* The fingerprints of the other replicas at `kemarictl force-boot`. */
    uint64_t replaces[KMR_REPLACES_MAX];
    bool open;    /* A QEMU may write to it. */
    bool crashed; /* That QEMU's exit was not seen; the epoch may be too low. */
    /* The data is no newer than its epoch, and may be incomplete. */
    bool outdated;
    bool tainted; /* Another process was seen writing to it. */
    bool in_sync; /* It equals the replica `peer_copy`. */
    /* Only a spare has written to it since it was opened. It is cleared on disk
     * before that QEMU can become the standby. */
    bool spare;
};

/* The metadata, and what the last inspection found. */
struct kmr_replica {
    struct kmr_metadata meta;
    uint8_t images;      /* enum kmr_images */
    uint8_t change;      /* enum kmr_replica_change */
    bool has_disks;      /* The VM has at least one writable disk. */
    bool has_device;     /* One of them is on a block device. */
    bool empty;          /* No writable disk holds any data. */
    uint64_t defined_vm; /* The VM that this node's XML defines. */
    uint64_t stamp;      /* Any change of an image changes this hash. */
    uint64_t written_s;  /* The last write, in seconds since 1970; or 0. */
};

/*
 * These list the scalar members of the two structures, for the encoders.
 * `spare` is missing, because not every version of the wire format has it.
 */
/* clang-format off */
#define KMR_METADATA_FIELDS(NUMBER, FLAG)                                  \
    NUMBER(vm) NUMBER(instance) NUMBER(source) NUMBER(copy) NUMBER(serial) \
    NUMBER(peer_copy) NUMBER(peer_serial) NUMBER(discarded)                \
    FLAG(open) FLAG(crashed) FLAG(outdated) FLAG(tainted) FLAG(in_sync)
#define KMR_REPLICA_FIELDS(NUMBER, FLAG) \
    NUMBER(defined_vm) NUMBER(stamp) NUMBER(written_s) \
    FLAG(has_disks) FLAG(has_device) FLAG(empty)
/* clang-format on */

/* How a resync target relates to its source: X(name, may overwrite, text). */
#define KMR_RELATIONS(X)                                        \
    X(EMPTY, true, "is empty")                                  \
    X(EARLIER, true, "has an older version of the data")        \
    X(DISCARDED, true, "has data that a command has given up")  \
    X(UNUSABLE, false, "is missing or unusable")                \
    X(UNKNOWN, false, "has data that Kemari did not put there") \
    X(OTHER_VM, false, "belongs to a VM with another UUID")     \
    X(CHANGED, false, "was changed outside Kemari")             \
    X(DIVERGED, false, "has diverged: it may hold newer data")  \
    X(UNRELATED, false, "has an unrelated history")
enum kmr_relation {
#define X(name, overwrite, text) KMR_RELATION_##name,
    KMR_RELATIONS(X)
#undef X
};

/* Returns the text from the table above, as a static string. */
const char *kmr_relation_text(enum kmr_relation relation);

/* Does the same for `replica`, but names the cause of a change, if known. */
const char *kmr_replica_relation_text(const struct kmr_replica *replica,
                                      enum kmr_relation relation);

/* Returns true if a resync may overwrite a target with this relation. */
bool kmr_relation_allows_copy(enum kmr_relation relation);

/*
 * R9: returns how `target` relates to the replica with the metadata `source`.
 */
enum kmr_relation kmr_replica_compare(const struct kmr_metadata *source,
                                      const struct kmr_replica *target);
/* Compares the histories alone. Returns EARLIER, DIVERGED or UNRELATED. */
enum kmr_relation kmr_replica_compare_history(
    const struct kmr_metadata *source, const struct kmr_metadata *target);

/* Returns the identifier of a UUID in text form, or 0 for "". */
uint64_t kmr_replica_id(const char *uuid);

/*
 * Returns a hash of the replica's current state. An operator's consent to
 * overwrite it names this hash, and so lapses when the replica changes.
 */
uint64_t kmr_replica_fingerprint(const struct kmr_replica *replica);

/* Returns true if the VM `vm` wrote this replica under Kemari. */
bool kmr_replica_belongs_to(const struct kmr_replica *replica, uint64_t vm);

/*
 * Returns true if the images still hold the data that the metadata describes.
 */
bool kmr_replica_is_intact(const struct kmr_replica *replica);

/* Returns true if `peer` has seen a later state of the replica of `meta`. */
bool kmr_replica_was_rolled_back(const struct kmr_metadata *meta,
                                 const struct kmr_metadata *peer);

/*
 * Returns a name for the data that the replica `copy` had when the guest last
 * stopped, or 0 unless the replica of `meta` has stayed equal to its peer
 * since. Both replicas of that stop compute the same name.
 */
uint64_t kmr_replica_stop_id(const struct kmr_metadata *meta, uint64_t copy);

/*
 * Returns that name of `target` if it still has that data, a force-boot of
 * `source` has given it up, and it is the first peer since. Otherwise returns
 * 0. As its new `copy`, the name makes only one bitmap valid: that of a source
 * which has had the same data, and knows what a restore has changed in it.
 */
uint64_t kmr_replica_rollback_copy(const struct kmr_metadata *source,
                                   const struct kmr_replica *target);

/* Returns the metadata of `replica` at epoch 0 of the new timeline `id`. */
struct kmr_metadata kmr_replica_fork(const struct kmr_replica *replica,
                                     uint64_t id);

/*
 * The operations of the node's replica store, which the daemon implements. One
 * is in progress at a time, and ends with KMR_EVENT_REPLICA when its result is
 * on disk.
 */
#define KMR_STORE_OPS(X)                                                     \
    X(NONE, "none")                                                          \
    /* Compares the images with their stamps. */                             \
    X(INSPECT, "inspect")                                                    \
    /* Stores the metadata, and keeps the stamps. */                         \
    X(UPDATE, "update")                                                      \
    /* Stores the metadata, with new stamps of the images that were open. */ \
    X(CLOSE, "close")                                                        \
    /* Stores the metadata, with the stamps of the images in the XML. */     \
    X(ACCEPT, "accept")
enum kmr_store_op {
#define X(name, text) KMR_STORE_##name,
    KMR_STORE_OPS(X)
#undef X
        KMR_STORE_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_store_op_text(enum kmr_store_op op);

struct kmr_store_request {
    enum kmr_store_op op;
    struct kmr_metadata meta;
    /* If the stored metadata is open and names another instance, its QEMU has
     * crashed. UPDATE and CLOSE fail unless it names this one. */
    uint64_t instance;
    uint64_t fingerprint; /* ACCEPT fails unless the replica's is equal. */
};

#endif
