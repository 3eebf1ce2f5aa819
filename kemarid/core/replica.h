/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_REPLICA_H
#define KMR_CORE_REPLICA_H

/*
 * The identity of a replica, and the rule that decides the direction of a copy
 * (R9; docs/design/replicas.md). A replica is one node's set of a VM's writable disks,
 * their backing images and its UEFI variables.
 *
 * A timeline is a stretch of the data's life during which the consensus knew
 * which replicas were current. A first boot, a boot without a record and
 * force-boot each begin one. An epoch counts the changes of roles within it.
 * The pair (timeline, epoch) does the job of DRBD's generation identifier. The
 * history grows only at a fork, as PostgreSQL's timeline history does, so a
 * replica that was away for a thousand takeovers is still recognised.
 *
 * Every identifier here has 64 bits, and 0 means "none".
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
const char *kmr_images_text(enum kmr_images images);

struct kmr_timeline {
    uint64_t id;
    uint64_t epoch; /* The last one that the replica has of this timeline. */
};

/* The node stores this in VM.replica, beside the stamps of the images. */
struct kmr_metadata {
    uint64_t vm; /* kmr_replica_id() of the UUID of the VM that wrote it. */
    struct kmr_timeline history[KMR_HISTORY_MAX]; /* The newest comes first. */
    uint64_t instance; /* The QEMU that opened it last. */
    uint64_t source;   /* The QEMU whose copy to it has not ended. */
    /* The peer's write-intent bitmap is valid while `copy` stays the same. */
    uint64_t copy;
    /* This grows while it is open. The last peer's values are kept, too, which
     * exposes a host that was restored with its metadata. */
    uint64_t serial;
    uint64_t peer_copy, peer_serial;
    uint64_t discarded; /* Its fingerprint at `kemarictl discard`. */
    /* The fingerprints of the other replicas at `kemarictl force-boot`. */
    uint64_t replaces[KMR_REPLACES_MAX];
    bool open;     /* A QEMU may write to it. */
    bool crashed;  /* Nobody saw that QEMU end, so the epoch may be too low. */
    bool outdated; /* It has nothing beyond its epoch, and may lack much. */
    bool tainted;  /* Another process was seen writing to it. */
    bool in_sync;  /* It equals the replica `peer_copy`. */
};

/* The metadata, and what the last inspection found. */
struct kmr_replica {
    struct kmr_metadata meta;
    uint8_t images;      /* enum kmr_images */
    bool has_disks;      /* The VM has at least one writable disk. */
    bool has_device;     /* One of them is on a block device. */
    bool empty;          /* No writable disk holds any data. */
    uint64_t defined_vm; /* The VM that this node's XML defines. */
    uint64_t stamp;      /* Any change of an image changes this sum. */
    uint64_t written_s;  /* The last write, in seconds since 1970; or 0. */
};

/* The plain members of these two structures, for whoever encodes them. */
/* clang-format off */
#define KMR_METADATA_FIELDS(NUMBER, FLAG)                                  \
    NUMBER(vm) NUMBER(instance) NUMBER(source) NUMBER(copy) NUMBER(serial) \
    NUMBER(peer_copy) NUMBER(peer_serial) NUMBER(discarded)                \
    FLAG(open) FLAG(crashed) FLAG(outdated) FLAG(tainted) FLAG(in_sync)
#define KMR_REPLICA_FIELDS(NUMBER, FLAG) \
    NUMBER(defined_vm) NUMBER(stamp) NUMBER(written_s) \
    FLAG(has_disks) FLAG(has_device) FLAG(empty)
/* clang-format on */

/* What a target is to a source: name, may it be overwritten, text. */
#define KMR_RELATIONS(X)                                        \
    X(EMPTY, true, "is empty")                                  \
    X(EARLIER, true, "is an earlier state")                     \
    X(DISCARDED, true, "was discarded by an operator")          \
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
const char *kmr_relation_text(enum kmr_relation relation);
bool kmr_relation_allows_copy(enum kmr_relation relation);

/* R9: returns what `target` is to the replica with the metadata `source`. */
enum kmr_relation kmr_replica_compare(const struct kmr_metadata *source,
                                      const struct kmr_replica *target);
/* Compares the histories alone. Returns EARLIER, DIVERGED or UNRELATED. */
enum kmr_relation kmr_history_compare(const struct kmr_metadata *source,
                                      const struct kmr_metadata *target);

/* Returns the identifier of a UUID in text form, or 0 for "". */
uint64_t kmr_replica_id(const char *uuid);
/* Names one state of one replica. Consent is given for a fingerprint, so it
 * lapses when anything writes to the replica. */
uint64_t kmr_replica_fingerprint(const struct kmr_replica *replica);
/* Did the VM `vm` write this replica under Kemari? */
bool kmr_replica_belongs_to(const struct kmr_replica *replica, uint64_t vm);
/* Do the images still hold all that the metadata says? */
bool kmr_replica_is_intact(const struct kmr_replica *replica);
/* Has the replica of `peer` seen a later state of the replica of `meta`? */
bool kmr_replica_was_rolled_back(const struct kmr_metadata *meta,
                                 const struct kmr_metadata *peer);
/* Returns the metadata of `replica` at epoch 0 of the new timeline `id`. */
struct kmr_metadata kmr_replica_fork(const struct kmr_replica *replica,
                                     uint64_t id);

/*
 * What the core asks of the node's replica store. One operation is under way at
 * a time. Each ends with KMR_EVENT_REPLICA when its result is on disk.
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
const char *kmr_store_op_text(enum kmr_store_op op);

struct kmr_store_request {
    enum kmr_store_op op;
    struct kmr_metadata meta;
    /* If the stored metadata is open and names another instance, its QEMU has
     * crashed. UPDATE and CLOSE fail unless it names this one. */
    uint64_t instance;
    uint64_t fingerprint; /* ACCEPT fails if the replica has another one. */
};

#endif
