/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_OWNERSHIP_RECORD_H
#define KMR_CORE_OWNERSHIP_RECORD_H

/*
 * The ownership record of a VM. It names the QEMU process ("instance") that may
 * run the guest, the owner, and the standby that may take over.
 *
 * To boot, take over, or add or drop a standby, a node proposes the next
 * version ("generation") of the record. That proposal is a "claim". The nodes
 * that the record lists as voters then decide on it (consensus.h). This module
 * checks whether a claim is allowed, and otherwise returns the reason, a
 * "blocker". The rules R1 to R8 are in docs/design/ownership.md.
 *
 * The flags `dead` and `frozen` need no consensus. They are facts that stay
 * true, and each node adds them to its copy as it learns of them.
 */

#include <stdbool.h>
#include <stdint.h>

/* The sizes of strings include the NUL. */
#define KMR_NODE_MAX 64
#define KMR_VM_MAX 65
#define KMR_UUID_MAX 37
#define KMR_REASON_MAX 256
#define KMR_VOTERS_MAX 9  /* More voters would only slow a decision down. */
#define KMR_EARLIER_MAX 4 /* former owners that are not confirmed dead */

/* The texts are for messages. state/stateformat.c has the stored names. */
#define KMR_MODES(X)                                             \
    X(NONE, "none")         /* The VM has never run. */          \
    X(DOWN, "down")         /* The VM was stopped on purpose. */ \
    X(DEGRADED, "degraded") /* The owner has no standby. */      \
    X(PAIRED, "paired")     /* The owner has a synchronized standby. */

enum kmr_mode {
#define X(name, text) KMR_MODE_##name,
    KMR_MODES(X)
#undef X
};
#define KMR_MODE_COUNT 4

/* Returns the text from the table above, as a static string. */
const char *kmr_mode_text(enum kmr_mode mode);

/* An instance: one QEMU process. */
struct kmr_inst {
    char node[KMR_NODE_MAX];
    char id[KMR_UUID_MAX]; /* its UUID, or "" for no instance */
    uint64_t boot;         /* the boot ID of its node */
    uint64_t until;        /* the generation that superseded an earlier owner */
    bool dead;             /* The process has exited, or its node was fenced. */
    bool frozen; /* It has handed over, and neither runs nor writes. */
};

/* A Paxos acceptor for the next generation: a node and its state file's ID. */
struct kmr_voter {
    char node[KMR_NODE_MAX]; /* "" ends the list. */
    char id[KMR_UUID_MAX];
};

/*
 * The version of the data in the current replicas (replica.h). It is all zero
 * with shared disks.
 */
struct kmr_data_version {
    /*
     * These are IDs. A boot without a record, or an override, begins a new
     * timeline, as a recovery does in PostgreSQL.
     */
    uint64_t vm, timeline;
    uint64_t epoch;     /* Each boot and each change of roles adds one. */
    uint64_t min_epoch; /* A current replica has at least this epoch. */
    bool in_sync;       /* The guest powered off with two equal replicas. */
};

struct kmr_record {
    uint64_t generation;
    uint64_t lineage; /* See kmr_record_lineage(). */
    enum kmr_mode mode;
    bool replicated; /* disks=replicated: each node has its own replica. */
    bool reserved;   /* disks=reserved: the storage accepts only one writer. */
    struct kmr_data_version data;
    struct kmr_inst owner;
    /* In mode DOWN, this names the node with the second current replica. */
    struct kmr_inst standby;
    struct kmr_inst earlier[KMR_EARLIER_MAX]; /* former owners */
    struct kmr_voter voters[KMR_VOTERS_MAX];
};

#define KMR_TEXT_TOO_OLD "runs Kemari 0.2 or older; upgrade it to 0.3 first"

/*
 * The conditions that can block a claim. Those from STALE to NODE_OFFLINE must
 * stay together; see kmr_blocker_is_data_error().
 */
#define KMR_BLOCKERS(X)                                                   \
    X(NONE, "allowed")                                                    \
    X(NO_MAJORITY, "no majority of the voters is online")                 \
    X(NOT_SYNCED, "not every kemarid of the cluster has reported yet")    \
    X(UNMANAGED, "an unmanaged domain of this name runs")                 \
    X(FOREIGN, "the nodes have unrelated ownership records")              \
    X(REFUSED, "a node " KMR_TEXT_TOO_OLD)                                \
    X(OWNER_ALIVE, "the owner is not confirmed dead")                     \
    X(EARLIER_ALIVE, "an earlier owner is not confirmed dead")            \
    X(STANDBY_ALIVE, "the standby is not confirmed dead")                 \
    X(STALE, "this node's disks are stale")                               \
    X(NOT_ORIGIN, "this node is not the origin of the disks")             \
    X(NOT_SHARED, "the VM last ran with replicated disks")                \
    X(UNUSABLE, "this node's images can't be used")                       \
    X(CHANGED, "this node's images were changed outside Kemari")          \
    X(EMPTY, "this node's images are empty")                              \
    X(OUTDATED, "this node's replica is older than the VM's last state")  \
    X(OTHER_VM, "the XML's <uuid> is not that of the VM in the replicas") \
    X(READ_ONLY, "this node's read-only images are not the guest's")      \
    X(CONFLICT, "another node may have the better replica")               \
    X(NODE_OFFLINE, "an offline node may have the better replica")        \
    X(UNINSPECTED, "the replicas are being inspected")                    \
    X(HASHING, "the read-only images are being compared")                 \
    X(NOT_OWNER, "this QEMU is not the primary")                          \
    X(NOT_STANDBY, "this QEMU is not the synchronized standby")           \
    X(TOO_MANY_OWNERS, "too many earlier owners are not confirmed dead")

enum kmr_blocker {
#define X(name, text) KMR_BLOCKER_##name,
    KMR_BLOCKERS(X)
#undef X
};

/* Returns the text from the table above, as a static string. */
const char *kmr_blocker_text(enum kmr_blocker blocker);

/* Returns true if `blocker` means that this node may have the wrong data. */
bool kmr_blocker_is_data_error(enum kmr_blocker blocker);

/* Returns true if `inst` is set and has the UUID `id`. */
bool kmr_inst_is(const struct kmr_inst *inst, const char *id);

/* Returns the number of voters. */
unsigned kmr_record_voters(const struct kmr_record *record);

/* Returns the voter on `node`, or NULL. */
const struct kmr_voter *kmr_record_voter(const struct kmr_record *record,
                                         const char *node);

/* Adds a voter, or updates its ID. Returns false if the list is full. */
bool kmr_record_add_voter(struct kmr_record *record, const char *node,
                          const char *id);

/* Removes the voter on `node`, if there is one. */
void kmr_record_remove_voter(struct kmr_record *record, const char *node);

/*
 * R11: returns the ID that a record passes on to its successors, or 0 without a
 * record. A first record has none yet, nor has one that has passed through
 * release 0.2. Its first voter's random ID is then used, on which all agree.
 */
uint64_t kmr_record_lineage(const struct kmr_record *record);

/*
 * R11: returns true if the records have the same lineage or a common voter, or
 * if one of them is no record yet.
 */
bool kmr_record_is_related(const struct kmr_record *record,
                           const struct kmr_record *other);

/* R6: returns true if a takeover need not wait for the old owner's death. */
bool kmr_record_needs_no_fencing(const struct kmr_record *record);

/*
 * R8: returns true if the disks of `node` have every flush that was visible
 * outside the guest.
 */
bool kmr_record_is_current(const struct kmr_record *record, const char *node);

/* Returns true if `kemarictl force-boot` made this record. */
bool kmr_record_is_forced(const struct kmr_record *record);

/*
 * R4, R8: checks whether `node` may boot the VM from its disks. All
 * kmr_record_may_*() functions return KMR_BLOCKER_NONE for yes.
 */
enum kmr_blocker kmr_record_may_boot(const struct kmr_record *record,
                                     const char *node);

/* R4: checks whether the standby `id` may claim a takeover. */
enum kmr_blocker kmr_record_may_take_over(const struct kmr_record *record,
                                          const char *id);

/*
 * R2, R6: checks whether the new owner `id` may resume the guest. With reserved
 * disks, storage fencing overcomes EARLIER_ALIVE.
 */
enum kmr_blocker kmr_record_may_resume(const struct kmr_record *record,
                                       const char *id);

/* R1, R4: checks whether the owner `id` may claim to run without a standby. */
enum kmr_blocker kmr_record_may_degrade(const struct kmr_record *record,
                                        const char *id);

/* R1, R4: checks whether the owner `id` may add a standby to the record. */
enum kmr_blocker kmr_record_may_pair(const struct kmr_record *record,
                                     const char *id);

/* Returns true if every instance in the record is confirmed dead. */
bool kmr_record_all_dead(const struct kmr_record *record);

/* Returns true if `id` is among the earlier owners. */
bool kmr_record_was_owner(const struct kmr_record *record, const char *id);

/* Returns true if another instance has taken over from `id`, or may do so. */
bool kmr_record_has_successor(const struct kmr_record *record, const char *id);

/*
 * Prepares the next record: the next generation, the same voters, and the
 * earlier owners that are not known dead. The present owner becomes an earlier
 * one, unless it is `id`. The caller fills in the rest.
 */
void kmr_record_next(const struct kmr_record *record, const char *id,
                     struct kmr_record *ret_next);

/*
 * Merges the decided and related record `other`: the higher generation wins,
 * and the facts of both are kept. Sets `ret_newer` if `other` won. Returns true
 * if `record` has changed.
 */
bool kmr_record_learn(struct kmr_record *record, const struct kmr_record *other,
                      bool *ret_newer);

/* Marks the instance `id` as dead. Returns true if `record` has changed. */
bool kmr_record_set_dead(struct kmr_record *record, const char *id);

/*
 * Marks the instance `id` as frozen, if `generation` is its last one as the
 * owner. Under a later generation it may have resumed, after a failed handover.
 * Returns true if `record` has changed.
 */
bool kmr_record_set_frozen(struct kmr_record *record, const char *id,
                           uint64_t generation);

#endif
