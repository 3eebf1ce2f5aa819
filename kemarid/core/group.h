/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_GROUP_H
#define KMR_CORE_GROUP_H

/*
 * The kemarids of the cluster, as one of them sees them: who is in the group,
 * who has told all that it knows, and whose end a fencing proves. It knows no
 * pair. What has changed leaves as news; each pair is told of it, item after
 * item, in the order of the list.
 *
 * Times: `now_ms` is monotonic, `wall_us` is since 1970.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/pair.h"
#include "core/wire.h"

#define KMR_GROUP_MAX 32           /* nodes of a cluster */
#define KMR_UNRESPONSIVE_MS 10000u /* a member is mute if silent for so long */
#define KMR_FENCING_VALID_MS \
    60000u /* a node may leave so long after its fencing */
/* A node that is heard this long after its fencing is alive. Some switches
 * report success before the power is gone. */
#define KMR_FENCING_GRACE_MS 10000u
#define KMR_FENCING_MAX_MS 600000u /* no fencing takes longer */

struct kmr_member {
    uint32_t nodeid;         /* 0: free */
    char name[KMR_NODE_MAX]; /* "": not heard yet */
    uint64_t boot;
    uint16_t latest;   /* version of the messages that it knows */
    bool present;      /* its kemarid is in the group ... */
    bool reported;     /* ... and has told all that it knows */
    bool unresponsive; /* ... or says nothing for long: not waited for */
    bool up;           /* it is in corosync's membership */
    enum kmr_reachability reachability;
    uint64_t joined_ms;
    uint64_t left_wall_us; /* when it left; 0: we did not see it leave */
    uint64_t fenced_ms;    /* confirmed while it was still there; 0: not */
};

/* A fencing that began. Some devices (SBD) are sure of it only when the node
 * has booted again: it is of the boot that was there when it began. */
struct kmr_fencing_op {
    char node[KMR_NODE_MAX]; /* "": free */
    uint64_t boot;           /* 0: a boot before any that we heard */
    bool gone;               /* the node left corosync's membership since */
    uint64_t since_ms;
    uint64_t done_ms; /* confirmed; 0: not yet */
};

struct kmr_group {
    uint32_t nodeid; /* ours; 0: no corosync */
    bool joined;     /* we are in the group */
    bool quorate;
    bool synced;     /* all that are there have told what they know */
    unsigned listed; /* nodes in corosync's node list; 0: unknown */
    uint32_t up[KMR_GROUP_MAX]; /* corosync's membership */
    unsigned up_count;
    struct kmr_member members[KMR_GROUP_MAX];
    struct kmr_fencing_op fencings[KMR_GROUP_MAX];
};

enum kmr_change_type {
    KMR_CHANGE_CLUSTER, /* quorum, who is there, whether all have told */
    KMR_CHANGE_LEFT,    /* `member`: what it said is void; a PEER follows */
    KMR_CHANGE_PEER,    /* `member` came, went, or its part has changed */
    KMR_CHANGE_FENCED   /* `member` is fenced, and that counts */
};

#define KMR_CHANGE_MAX (3 * KMR_GROUP_MAX + 2)
struct kmr_changes {
    unsigned count;
    struct kmr_change {
        enum kmr_change_type type;
        unsigned member; /* index into kmr_group.members */
    } list[KMR_CHANGE_MAX];
};

/* NULL: unknown. */
struct kmr_member *kmr_group_by_id(struct kmr_group *group, uint32_t nodeid);
struct kmr_member *kmr_group_by_name(struct kmr_group *group, const char *name);
unsigned kmr_group_online(const struct kmr_group *group); /* kemarids */
/* The newest message version that all present members know. `latest` is the
 * newest that we know. */
uint16_t kmr_group_wire_version(const struct kmr_group *group, uint16_t latest);

/* ---- what happens; `ret_news` is overwritten ---- */

/* corosync's membership and quorum, from votequorum. */
void kmr_group_set_quorum(struct kmr_group *group, bool quorate,
                          const uint32_t *nodeids, unsigned count,
                          unsigned listed, uint64_t now_ms,
                          struct kmr_changes *ret_news);
void kmr_group_set_members(struct kmr_group *group, const uint32_t *nodeids,
                           unsigned count, uint64_t now_ms, uint64_t wall_us,
                           struct kmr_changes *ret_news);
/* A status message begins. True: the sender's name or boot is new. */
bool kmr_group_status_begin(struct kmr_member *member,
                            const struct kmr_msg *msg, uint64_t now_ms);
/* It has told all that it knows, once more or for the first time. */
void kmr_group_status_end(struct kmr_group *group, struct kmr_member *member,
                          struct kmr_changes *ret_news);
/*
 * Finds a member that has said nothing we understand since it joined. It may
 * have another version, hang, or be no kemarid. We don't wait for it: a
 * majority of the voters knows all that it knows (R3). Each is returned once;
 * NULL: no more.
 */
struct kmr_member *kmr_group_find_unresponsive(struct kmr_group *group,
                                               uint64_t now_ms,
                                               struct kmr_changes *ret_news);

/* ---- what does not wait for corosync: cluster/udp_channel.h ---- */

/*
 * A message that came directly counts if its sender is in the group, in that
 * boot: what was under way when a node died must not be heard after its
 * fencing.
 */
bool kmr_group_accepts_datagram(const struct kmr_member *member, uint64_t boot);
void kmr_group_set_reachability(struct kmr_group *group, uint32_t nodeid,
                                enum kmr_reachability beats,
                                struct kmr_changes *ret_news);

/* ---- fencing ---- */

/* Fencing of a node begins. `earlier`: it began before we could know it. */
void kmr_group_fencing_begins(struct kmr_group *group, const char *node,
                              bool earlier, uint64_t now_ms);
void kmr_group_fencing_fails(struct kmr_group *group, const char *node);

/* A confirmation that was read from the fencer's history: may it be of an
 * incarnation before the last one that was here? fencewatch.h, (c) */
bool kmr_group_fencing_may_be_stale(const struct kmr_member *member,
                                    uint64_t completed_us, uint64_t now_ms);

enum kmr_fencing {
    KMR_FENCING_EFFECTIVE, /* whatever ran there is dead */
    KMR_FENCING_DEFERRED, /* the node is still there: it counts when it has left,
                         * as KMR_CHANGE_FENCED */
    KMR_FENCING_STALE     /* it was the end of the node's boot before this one:
                         * what ran there since may live */
};
/* Power fencing of a node is confirmed. */
enum kmr_fencing kmr_group_fenced(struct kmr_group *group, const char *node,
                                  uint64_t now_ms);

/* ---- what a pair is told ---- */

/* `view`: what that member said of this VM last, or NULL. False: nothing that
 * the pair does not know. */
bool kmr_group_event(const struct kmr_group *group,
                     const struct kmr_change *item, const struct kmr_pair *pair,
                     const struct kmr_pair_status *view,
                     struct kmr_event *ret_event);

#endif
