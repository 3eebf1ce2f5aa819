/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_GROUP_H
#define KMR_CORE_GROUP_H

/*
 * The membership of kemarid's corosync process group (CPG), as one node sees
 * it. It tracks which kemarids are online, which have sent their status, and to
 * which boot of a node a fencing applies. A status is a kemarid's report on its
 * VMs.
 *
 * Functions with `ret_changes` overwrite that list. The caller passes each
 * change, in order, to every VM's state machine, its "pair"; see
 * kmr_group_event(). `now_ms` is the monotonic time, and `wall_us` is the time
 * since 1970.
 *
 * Safety rule R3 is defined in docs/design/ownership.md.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/pair.h"
#include "core/wire.h"

#define KMR_GROUP_MAX 32 /* nodes of a cluster */
/* A new member has this long to send its status. */
#define KMR_UNRESPONSIVE_MS 10000u
/* A confirmed fencing counts if the node leaves within this time. */
#define KMR_FENCING_VALID_MS 60000u
/*
 * A node that still sends this long after its fencing has survived it. Some
 * power switches report success before the power is gone.
 */
#define KMR_FENCING_GRACE_MS 10000u
/* No fencing operation is assumed to take longer than this. */
#define KMR_FENCING_MAX_MS 600000u

struct kmr_member {
    uint32_t nodeid;         /* corosync's node ID, or 0 in a free slot */
    char name[KMR_NODE_MAX]; /* "" before its first message */
    uint64_t boot;           /* its boot ID */
    uint16_t latest;         /* the newest wire version that it supports */
    bool present;            /* Its kemarid is in the process group. */
    bool reported;           /* It has sent its complete status. */
    bool unresponsive;       /* Its status is overdue, and not awaited. */
    bool refused;            /* See kmr_group_refuse(). */
    bool up;                 /* The node is a member of corosync. */
    enum kmr_reachability reachability;
    struct kmr_releases releases; /* of QEMU, as it last reported them */
    struct kmr_load load;         /* likewise */
    uint64_t joined_ms;
    uint64_t left_wall_us; /* when it left, or 0 if we did not see that */
    uint64_t fenced_ms;    /* the time of a deferred fencing, or 0 */
};

/*
 * A fencing operation. Some devices, such as SBD, confirm it only after the
 * node has rebooted. So it applies to the boot that was current when it began.
 */
struct kmr_fencing_op {
    char node[KMR_NODE_MAX]; /* the target, or "" in a free slot */
    uint64_t boot;           /* 0 for a boot before any that we have seen */
    bool gone;               /* The node has left corosync since then. */
    uint64_t since_ms;
    uint64_t done_ms; /* the time of the confirmation, or 0 */
};

struct kmr_group {
    uint32_t nodeid; /* the local node, or 0 without corosync */
    bool joined;     /* This kemarid is in the process group. */
    bool quorate;
    bool synced;     /* All responsive members have sent their status. */
    unsigned listed; /* the size of corosync's node list, or 0 if unknown */
    uint32_t up[KMR_GROUP_MAX]; /* corosync's membership */
    unsigned up_count;
    struct kmr_member members[KMR_GROUP_MAX];
    struct kmr_fencing_op fencings[KMR_GROUP_MAX];
};

enum kmr_change_type {
    KMR_CHANGE_CLUSTER, /* Quorum, `synced` or a node count may have changed. */
    KMR_CHANGE_LEFT,    /* The member's status is void. A PEER follows. */
    KMR_CHANGE_PEER,    /* The member has joined, left or changed. */
    KMR_CHANGE_FENCED   /* The member's fencing has taken effect. */
};

#define KMR_CHANGE_MAX (3 * KMR_GROUP_MAX + 2)
struct kmr_changes {
    unsigned count;
    struct kmr_change {
        enum kmr_change_type type;
        unsigned member; /* index into kmr_group.members */
    } list[KMR_CHANGE_MAX];
};

/* These return the member, which may be offline, or NULL if it is unknown. */
struct kmr_member *kmr_group_by_id(struct kmr_group *group, uint32_t nodeid);
struct kmr_member *kmr_group_by_name(struct kmr_group *group, const char *name);

/* Returns the known member with the lowest node ID above `nodeid`, or NULL. */
const struct kmr_member *kmr_group_next(const struct kmr_group *group,
                                        uint32_t nodeid);

/* Use this for output, because each node fills its slots in another order. */
#define KMR_GROUP_EACH(member, group)                                        \
    for (const struct kmr_member *member = kmr_group_next(group, 0); member; \
         member = kmr_group_next(group, member->nodeid))

/* Returns the number of kemarids in the group, including this one. */
unsigned kmr_group_online(const struct kmr_group *group);

/* Returns true if each member of corosync has a kemarid that has reported. */
bool kmr_group_is_complete(const struct kmr_group *group);

/*
 * Returns the newest wire version, up to `latest`, that all members support.
 * Only those with a status count, because any user in haclient can join.
 */
uint16_t kmr_group_wire_version(const struct kmr_group *group, uint16_t latest);

/*
 * Returns the newest release of QEMU that all hosts have. Returns 0 if there is
 * none, or if it is unknown because a node is offline.
 */
uint16_t kmr_group_newest_release(const struct kmr_group *group);

/* ---- Membership ---- */

/* Sets corosync's membership and quorum, as votequorum reports them. */
void kmr_group_set_quorum(struct kmr_group *group, bool quorate,
                          const uint32_t *nodeids, unsigned count,
                          unsigned listed, uint64_t now_ms,
                          struct kmr_changes *ret_changes);

/* Sets the members of the process group, as CPG reports them. */
void kmr_group_set_members(struct kmr_group *group, const uint32_t *nodeids,
                           unsigned count, uint64_t now_ms, uint64_t wall_us,
                           struct kmr_changes *ret_changes);

/* Handles a STATUS header. Returns true if the sender's name or boot is new. */
bool kmr_group_status_begin(struct kmr_member *member,
                            const struct kmr_msg *msg, uint64_t now_ms);

/* Records that `member` has sent the last message of its status. */
void kmr_group_status_end(struct kmr_group *group, struct kmr_member *member,
                          struct kmr_changes *ret_changes);

/*
 * Marks and returns one member whose status is overdue, or returns NULL. Such a
 * member may hang, have another cluster key, or not be a kemarid. Ignoring
 * it is safe, because any majority of the nodes knows all decisions on which
 * QEMU owns a VM (R3).
 */
struct kmr_member *kmr_group_find_unresponsive(struct kmr_group *group,
                                               uint64_t now_ms,
                                               struct kmr_changes *ret_changes);

/*
 * Notes that a message with this `header` was refused for its version. Until
 * its next status, the member counts as a node without a kemarid, so that the
 * running guests go on. But nothing boots: the member does not hear all that we
 * decide, so an operator there may have forced a record that we cannot learn.
 *
 * Returns true if the refusal is new. The member's last status is then void.
 */
bool kmr_group_refuse(struct kmr_group *group, struct kmr_member *member,
                      const struct kmr_msg *header,
                      struct kmr_changes *ret_changes);

/* Returns what to say after the name of a refused member. */
const char *kmr_group_refusal(const struct kmr_member *member);

/* ---- Heartbeats and datagrams, which bypass corosync ---- */

/*
 * Returns true if `member`, which may be NULL, is in the group with the boot ID
 * `boot`. A datagram that was in flight when its sender died must not count
 * after the fencing.
 */
bool kmr_group_accepts_datagram(const struct kmr_member *member, uint64_t boot);

/* Stores the failure detector's result for an online member. */
void kmr_group_set_reachability(struct kmr_group *group, uint32_t nodeid,
                                enum kmr_reachability reachability,
                                struct kmr_changes *ret_changes);

/* ---- Fencing ---- */

/*
 * Records that the fencing of `node` has begun. `earlier` means that it was
 * already in progress, since an unknown time.
 */
void kmr_group_fencing_begins(struct kmr_group *group, const char *node,
                              bool earlier, uint64_t now_ms);

/* Forgets the fencing of `node`, which has failed. */
void kmr_group_fencing_fails(struct kmr_group *group, const char *node);

/*
 * Returns true if an entry of the fencer's history may concern an earlier boot
 * of `member`, which may be NULL. `completed_us` is the entry's time since
 * 1970.
 */
bool kmr_group_fencing_may_be_stale(const struct kmr_member *member,
                                    uint64_t completed_us, uint64_t now_ms);

enum kmr_fencing {
    KMR_FENCING_EFFECTIVE, /* All instances on the node are dead. */
    KMR_FENCING_DEFERRED,  /* KMR_CHANGE_FENCED follows when the node leaves. */
    KMR_FENCING_STALE /* The node has rebooted, and may run new instances. */
};

/*
 * Handles the confirmation that `node` was fenced, and returns what it proves.
 */
enum kmr_fencing kmr_group_fenced(struct kmr_group *group, const char *node,
                                  uint64_t now_ms);

/* ---- Events for the pairs ---- */

/*
 * Converts a change into an event for `pair`. `view` is the member's last
 * status of that VM, or NULL. Returns false if there is no event to deliver.
 */
bool kmr_group_event(const struct kmr_group *group,
                     const struct kmr_change *item, const struct kmr_pair *pair,
                     const struct kmr_pair_status *view,
                     struct kmr_event *ret_event);

#endif
