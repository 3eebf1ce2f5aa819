/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_RECORD_H
#define KMR_CORE_RECORD_H

/*
 * Who may run a VM: the record that the kemarids agreed upon, and who may
 * supersede it (R4, R8). docs/design/ownership.md has the rules; consensus.h makes
 * the agreement.
 *
 * `dead` and `frozen` are not part of what is agreed: they are facts, true
 * once and for all, that each node adds to its copy as it learns of them.
 */

#include <stdbool.h>
#include <stdint.h>

#define KMR_NODE_MAX 64 /* with the NUL, as all of these */
#define KMR_VM_MAX 65
#define KMR_UUID_MAX 37
#define KMR_REASON_MAX 256
#define KMR_VOTERS_MAX 9  /* more only make a decision slower */
#define KMR_EARLIER_MAX 4 /* owners that nobody knows dead yet */

#define KMR_MODES(X)                                            \
    X(NONE, "none")     /* never ran, as far as anyone knows */ \
    X(DOWN, "down")     /* stopped on purpose */                \
    X(DEGRADED, "solo") /* an owner, nobody may take over */    \
    X(PAIRED, "paired") /* an owner and its synchronised standby */

enum kmr_mode {
#define X(name, text) KMR_MODE_##name,
    KMR_MODES(X)
#undef X
};
#define KMR_MODE_COUNT 4
const char *kmr_mode_text(enum kmr_mode mode);

/* One QEMU. `boot` is the incarnation of its node. */
struct kmr_inst {
    char node[KMR_NODE_MAX];
    char id[KMR_UUID_MAX]; /* "": none */
    uint64_t boot;
    uint64_t until; /* of an earlier owner: the generation that ended it */
    bool dead;      /* reaped by its kemarid, or its node power-fenced */
    bool frozen;    /* handed over: will never run nor write again */
};

/* Who decides the next generation: a node, by the id of its state file. */
struct kmr_voter {
    char node[KMR_NODE_MAX]; /* "": none, nor any after it */
    char id[KMR_UUID_MAX];
};

/* Which data the current replicas hold (replica.h). All is 0 with shared
 * disks, and in a record that a kemarid of wire version 11 booted. */
struct kmr_data_version {
    uint64_t vm, timeline;
    uint64_t epoch;     /* Each boot and each change of roles adds one. */
    uint64_t min_epoch; /* A current replica has at least this epoch. */
    bool in_sync;       /* The guest powered off with two equal replicas. */
};

struct kmr_record {
    uint64_t generation;
    enum kmr_mode mode;
    bool replicated; /* each node has its own copy; else they share them */
    bool reserved;   /* they share them, and the storage lets one write */
    struct kmr_data_version data;
    struct kmr_inst owner;
    struct kmr_inst standby; /* If DOWN, it had the second current replica. */
    struct kmr_inst earlier[KMR_EARLIER_MAX]; /* the first are used */
    struct kmr_voter voters[KMR_VOTERS_MAX];
};

/* Why a claim is not made; OK means that it may be. */
#define KMR_BLOCKERS(X)                                                   \
    X(NONE, "allowed")                                                    \
    X(NO_MAJORITY, "no majority of the voters is in the group")           \
    X(NOT_SYNCED, "not every kemarid of the cluster has reported yet")    \
    X(UNMANAGED, "a domain of this name that is not Kemari's runs")       \
    X(OWNER_ALIVE, "the owner is not confirmed dead")                     \
    X(EARLIER_ALIVE, "an earlier owner is not confirmed dead")            \
    X(STANDBY_ALIVE, "the standby is not confirmed dead")                 \
    X(STALE, "this node's disks are stale")                               \
    X(NOT_ORIGIN, "this node is not the origin of the disks")             \
    X(NOT_SHARED, "it had disks=own, and the resource does not say so")   \
    X(UNUSABLE, "this node's images can't be used")                       \
    X(CHANGED, "this node's images are not those that the VM left")       \
    X(EMPTY, "this node's images are empty")                              \
    X(OUTDATED, "this node's replica is older than the VM's last state")  \
    X(OTHER_VM, "the XML's <uuid> is not that of the VM in the replicas") \
    X(CONFLICT, "another node may have the better replica")               \
    X(NODE_OFFLINE, "a node that is away may have the better replica")    \
    X(UNINSPECTED, "the replicas are being inspected")                    \
    X(NOT_OWNER, "this instance is not the owner")                        \
    X(NOT_STANDBY, "this instance is not the synchronised standby")       \
    X(TOO_MANY_OWNERS, "too many earlier owners are not confirmed dead")

enum kmr_blocker {
#define X(name, text) KMR_BLOCKER_##name,
    KMR_BLOCKERS(X)
#undef X
};
const char *kmr_blocker_text(enum kmr_blocker gate);
/* Does the gate say that this node has the wrong data to boot? */
bool kmr_blocker_is_data_error(enum kmr_blocker gate);

bool kmr_inst_is(const struct kmr_inst *inst, const char *id);

unsigned kmr_record_voters(const struct kmr_record *record);
/* The voter of that node, or NULL. */
const struct kmr_voter *kmr_record_voter(const struct kmr_record *record,
                                         const char *node);
/* False: there is no room. The id of a node that is there is replaced. */
bool kmr_record_add_voter(struct kmr_record *record, const char *node,
                          const char *id);
void kmr_record_remove_voter(struct kmr_record *record, const char *node);

/* R6: may a standby take over from an owner that nobody knows dead? */
bool kmr_record_needs_no_fencing(const struct kmr_record *record);
/* R8: do the disks of `node` have every flush that anybody has heard of? */
bool kmr_record_is_current(const struct kmr_record *record, const char *node);
/* Own disks: has an operator chosen the current copy, by force-boot? */
bool kmr_record_is_forced(const struct kmr_record *record);

/* R4, R8: boot from the disks of `node` */
enum kmr_blocker kmr_record_may_boot(const struct kmr_record *record,
                                     const char *node);
/* R4: standby `id` may claim to take over */
enum kmr_blocker kmr_record_may_take_over(const struct kmr_record *record,
                                          const char *id);
/* R2, R6: owner `id` may resume; reserved disks can cut an EARLIER_ALIVE off */
enum kmr_blocker kmr_record_may_resume(const struct kmr_record *record,
                                       const char *id);
/* R1, R4: owner `id` may claim to go on alone */
enum kmr_blocker kmr_record_may_degrade(const struct kmr_record *record,
                                        const char *id);
/* R1, R4: owner `id` may name its standby */
enum kmr_blocker kmr_record_may_pair(const struct kmr_record *record,
                                     const char *id);

/* Is every QEMU that the record names known to be dead? */
bool kmr_record_all_dead(const struct kmr_record *record);

/* Was `id` an owner, which is not known dead, before the present one? */
bool kmr_record_was_owner(const struct kmr_record *record, const char *id);

/* Is `id` an earlier owner, or an owner whose standby may take over? */
bool kmr_record_has_successor(const struct kmr_record *record, const char *id);

/*
 * Prepares the next record: the next generation, the same voters, and the
 * earlier owners that are not known dead. The present owner becomes an earlier
 * one, unless it is `id`. The caller fills in the rest.
 */
void kmr_record_next(const struct kmr_record *record, const char *id,
                     struct kmr_record *ret_next);

/*
 * Another node's decided record: the higher generation wins, facts are joined.
 * `ret_newer`: its generation was higher. True when `record` changed.
 */
bool kmr_record_learn(struct kmr_record *record, const struct kmr_record *other,
                      bool *ret_newer);

/* Facts. True when `record` changed. */
bool kmr_record_set_dead(struct kmr_record *record, const char *id);
bool kmr_record_set_frozen(struct kmr_record *record, const char *id,
                           uint64_t generation);

#endif
