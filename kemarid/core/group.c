/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tracks the kemarids in the corosync process group, and decides when a
 * confirmed fencing proves that a node's QEMUs are dead. See group.h.
 *
 * daemon/membership.c supplies the input, and passes the resulting changes to
 * each VM's state machine, its "pair" (pair.h).
 */
#include "core/group.h"

#include <stddef.h>
#include <string.h>

#include "core/text.h"

static void add_change(struct kmr_changes *changes, enum kmr_change_type type,
                       unsigned member)
{
    if (changes->count < KMR_CHANGE_MAX) {
        changes->list[changes->count].type = type;
        changes->list[changes->count++].member = member;
    }
}

static unsigned index_of(const struct kmr_group *group,
                         const struct kmr_member *member)
{
    return (unsigned)(member - group->members);
}

struct kmr_member *kmr_group_by_id(struct kmr_group *group, uint32_t nodeid)
{
    for (unsigned i = 0; nodeid != 0 && i < KMR_GROUP_MAX; i++) {
        if (group->members[i].nodeid == nodeid) {
            return &group->members[i];
        }
    }
    return NULL;
}

struct kmr_member *kmr_group_by_name(struct kmr_group *group, const char *name)
{
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        if (group->members[i].nodeid != 0 &&
            kmr_text_equal(group->members[i].name, name)) {
            return &group->members[i];
        }
    }
    return NULL;
}

const struct kmr_member *kmr_group_next(const struct kmr_group *group,
                                        uint32_t nodeid)
{
    const struct kmr_member *next = NULL;

    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *member = &group->members[i];

        if (member->nodeid > nodeid &&
            (!next || member->nodeid < next->nodeid)) {
            next = member;
        }
    }
    return next;
}

unsigned kmr_group_online(const struct kmr_group *group)
{
    unsigned count = 0;

    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        count += group->members[i].nodeid != 0 && group->members[i].present;
    }
    return count;
}

bool kmr_group_is_complete(const struct kmr_group *group)
{
    unsigned reported = 0;

    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        reported += group->members[i].reported && group->members[i].up;
    }
    return group->synced && reported == group->up_count;
}

uint16_t kmr_group_wire_version(const struct kmr_group *group, uint16_t latest)
{
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *member = &group->members[i];

        if (member->reported && member->latest < latest) {
            latest = member->latest;
        }
    }
    return latest;
}

uint16_t kmr_group_newest_release(const struct kmr_group *group)
{
    struct kmr_releases nodes[KMR_GROUP_MAX] = { 0 };
    unsigned count = 0;

    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *member = &group->members[i];

        if (member->nodeid != 0 && member->present && member->reported) {
            nodes[count++] = member->releases;
        }
    }
    return count < group->listed ? 0 : kmr_release_newest_common(nodes, count);
}

/* ---- Membership ---- */

static struct kmr_fencing_op *find_fencing(struct kmr_group *group,
                                           const char *node)
{
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        if (kmr_text_equal(group->fencings[i].node, node)) {
            return &group->fencings[i];
        }
    }
    return NULL;
}

static bool contains(const uint32_t *nodeids, unsigned count, uint32_t nodeid)
{
    for (unsigned i = 0; i < count; i++) {
        if (nodeids[i] == nodeid) {
            return true;
        }
    }
    return false;
}

/* Updates `synced`, and adds a CLUSTER change. */
static void check_synced(struct kmr_group *group, struct kmr_changes *changes)
{
    group->synced = group->joined && group->up_count != 0;
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *member = &group->members[i];

        /*
         * Wait for each online kemarid until it has sent its status and
         * corosync lists its node (`up`), unless that status is overdue.
         */
        if (member->nodeid != 0 && member->present && !member->unresponsive &&
            !(member->reported && member->up)) {
            group->synced = false;
        }
    }
    add_change(changes, KMR_CHANGE_CLUSTER, 0);
}

/* Applies a deferred fencing once the node has left. */
static void check_fenced(const struct kmr_group *group,
                         struct kmr_member *member, uint64_t now_ms,
                         struct kmr_changes *changes)
{
    if (member->fenced_ms == 0 || member->present || member->up) {
        return;
    }
    if (now_ms < member->fenced_ms + KMR_FENCING_VALID_MS && group->joined) {
        add_change(changes, KMR_CHANGE_FENCED, index_of(group, member));
    }
    member->fenced_ms = 0;
}

void kmr_group_set_quorum(struct kmr_group *group, bool quorate,
                          const uint32_t *nodeids, unsigned count,
                          unsigned listed, uint64_t now_ms,
                          struct kmr_changes *ret_changes)
{
    ret_changes->count = 0;
    group->quorate = quorate;
    group->listed = listed;
    group->up_count = count < KMR_GROUP_MAX ? count : KMR_GROUP_MAX;
    for (unsigned i = 0; i < group->up_count; i++) {
        group->up[i] = nodeids[i];
    }
    if (!quorate) {
        /* Pairs must learn of the lost quorum before the lost peers. */
        add_change(ret_changes, KMR_CHANGE_CLUSTER, 0);
    }
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        struct kmr_member *member = &group->members[i];
        bool up = member->nodeid != 0 &&
                  contains(group->up, group->up_count, member->nodeid);

        if (up != member->up) {
            struct kmr_fencing_op *fencing = find_fencing(group, member->name);

            /* Remember that the target has left, even if it rejoins. */
            if (fencing) {
                fencing->gone |= !up;
            }
            member->up = up;
            add_change(ret_changes, KMR_CHANGE_PEER, i);
            check_fenced(group, member, now_ms, ret_changes);
        }
    }
    check_synced(group, ret_changes);
}

static void on_member_left(struct kmr_group *group, struct kmr_member *member,
                           uint64_t now_ms, uint64_t wall_us,
                           struct kmr_changes *changes)
{
    unsigned i = index_of(group, member);

    member->present = member->reported = member->refused = false;
    member->reachability = KMR_REACH_UNKNOWN;
    member->left_wall_us = wall_us;
    add_change(changes, KMR_CHANGE_LEFT, i);
    add_change(changes, KMR_CHANGE_PEER, i);
    check_fenced(group, member, now_ms, changes);
}

static void on_member_joined(struct kmr_group *group, uint32_t nodeid,
                             uint64_t now_ms)
{
    struct kmr_member *member = kmr_group_by_id(group, nodeid);

    for (unsigned i = 0; !member && i < KMR_GROUP_MAX; i++) {
        if (group->members[i].nodeid == 0) {
            member = &group->members[i];
            memset(member, 0, sizeof(*member));
            member->nodeid = nodeid;
        }
    }
    if (member && !member->present) {
        member->present = true;
        member->up = contains(group->up, group->up_count, nodeid);
        member->reported = member->unresponsive = false;
        member->joined_ms = now_ms;
        member->left_wall_us = 0;
    }
}

void kmr_group_set_members(struct kmr_group *group, const uint32_t *nodeids,
                           unsigned count, uint64_t now_ms, uint64_t wall_us,
                           struct kmr_changes *ret_changes)
{
    ret_changes->count = 0;
    group->joined =
        group->nodeid != 0 && contains(nodeids, count, group->nodeid);
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        struct kmr_member *member = &group->members[i];

        if (member->nodeid != 0 && member->present &&
            !contains(nodeids, count, member->nodeid)) {
            on_member_left(group, member, now_ms, wall_us, ret_changes);
        }
    }
    for (unsigned i = 0; i < count; i++) {
        on_member_joined(group, nodeids[i], now_ms);
    }
    check_synced(group, ret_changes);
}

bool kmr_group_status_begin(struct kmr_member *member,
                            const struct kmr_msg *msg, uint64_t now_ms)
{
    bool is_new =
        !kmr_text_equal(member->name, msg->node) || member->boot != msg->boot;

    /*
     * Cancel a deferred fencing if the node has rebooted, or is still sending
     * so long afterward that it must have survived.
     */
    if (member->boot != msg->boot ||
        now_ms > member->fenced_ms + KMR_FENCING_GRACE_MS) {
        member->fenced_ms = 0;
    }
    kmr_text_set(member->name, sizeof(member->name), msg->node);
    member->boot = msg->boot;
    member->latest = msg->latest;
    member->releases = msg->releases;
    member->load = msg->load;
    return is_new;
}

void kmr_group_status_end(struct kmr_group *group, struct kmr_member *member,
                          struct kmr_changes *ret_changes)
{
    ret_changes->count = 0;
    if (member->reported) {
        return;
    }
    member->reported = true;
    member->unresponsive = member->refused = false;
    add_change(ret_changes, KMR_CHANGE_PEER, index_of(group, member));
    check_synced(group, ret_changes);
}

struct kmr_member *kmr_group_find_unresponsive(struct kmr_group *group,
                                               uint64_t now_ms,
                                               struct kmr_changes *ret_changes)
{
    ret_changes->count = 0;
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        struct kmr_member *member = &group->members[i];

        if (member->nodeid != 0 && member->present && !member->reported &&
            !member->unresponsive &&
            now_ms >= member->joined_ms + KMR_UNRESPONSIVE_MS) {
            member->unresponsive = true;
            check_synced(group, ret_changes);
            return member;
        }
    }
    return NULL;
}

bool kmr_group_refuse(struct kmr_group *group, struct kmr_member *member,
                      const struct kmr_msg *header,
                      struct kmr_changes *ret_changes)
{
    ret_changes->count = 0;
    if (member->refused || !member->present) {
        return false;
    }
    /* The header may be a replay, so its boot ID proves nothing. */
    kmr_text_set(member->name, sizeof(member->name), header->node);
    member->latest = header->latest;
    member->refused = member->unresponsive = true;
    member->reported = false;
    add_change(ret_changes, KMR_CHANGE_PEER, index_of(group, member));
    check_synced(group, ret_changes);
    return true;
}

/* Kemari 0.3 sends the old version for as long as one member needs it. */
const char *kmr_group_refusal(const struct kmr_member *member)
{
    return member->latest < KMR_WIRE_OLDEST
               ? KMR_TEXT_TOO_OLD
               : "is refused while another node runs Kemari 0.2 or older";
}

/* ---- Heartbeats and datagrams ---- */

bool kmr_group_accepts_datagram(const struct kmr_member *member, uint64_t boot)
{
    return member && member->present && member->reported &&
           member->boot == boot;
}

void kmr_group_set_reachability(struct kmr_group *group, uint32_t nodeid,
                                enum kmr_reachability reachability,
                                struct kmr_changes *ret_changes)
{
    struct kmr_member *member = kmr_group_by_id(group, nodeid);

    ret_changes->count = 0;
    if (member && member->present) {
        member->reachability = reachability;
        add_change(ret_changes, KMR_CHANGE_PEER, index_of(group, member));
    }
}

/* ---- Fencing ---- */

/* A fencing expires after a while, since we may have missed its end. */
static bool is_in_progress(const struct kmr_fencing_op *fencing,
                           uint64_t now_ms)
{
    return fencing->done_ms == 0 &&
           now_ms < fencing->since_ms + KMR_FENCING_MAX_MS;
}

void kmr_group_fencing_begins(struct kmr_group *group, const char *node,
                              bool earlier, uint64_t now_ms)
{
    const struct kmr_member *member = kmr_group_by_name(group, node);
    struct kmr_fencing_op *fencing = find_fencing(group, node);

    if (fencing && is_in_progress(fencing, now_ms)) {
        return; /* Pacemaker's fencer merges the two operations. */
    }
    /* Take a free slot, or that of a finished or expired fencing. */
    for (unsigned i = 0; !fencing && i < KMR_GROUP_MAX; i++) {
        if (group->fencings[i].node[0] == '\0' ||
            !is_in_progress(&group->fencings[i], now_ms)) {
            fencing = &group->fencings[i];
        }
    }
    if (!fencing) {
        return;
    }
    memset(fencing, 0, sizeof(*fencing));
    kmr_text_set(fencing->node, sizeof(fencing->node), node);
    fencing->since_ms = now_ms;
    if (member) {
        /* The node joined so long ago that the fencing began in this boot. */
        bool is_old = now_ms >= member->joined_ms + KMR_FENCING_MAX_MS;

        /* A fencing of unknown age may otherwise concern an earlier boot. */
        fencing->boot = !earlier || is_old ? member->boot : 0;
        fencing->gone = !member->up;
    }
}

void kmr_group_fencing_fails(struct kmr_group *group, const char *node)
{
    struct kmr_fencing_op *fencing = find_fencing(group, node);

    if (fencing) {
        memset(fencing, 0, sizeof(*fencing));
    }
}

/*
 * An entry is trusted only if the node has left, at most one second after the
 * fencing completed, and had joined longer ago than any fencing takes.
 */
bool kmr_group_fencing_may_be_stale(const struct kmr_member *member,
                                    uint64_t completed_us, uint64_t now_ms)
{
    return !member || member->present || member->left_wall_us == 0 ||
           completed_us + 1000000u < member->left_wall_us ||
           now_ms < member->joined_ms + KMR_FENCING_MAX_MS;
}

enum kmr_fencing kmr_group_fenced(struct kmr_group *group, const char *node,
                                  uint64_t now_ms)
{
    struct kmr_member *member = kmr_group_by_name(group, node);
    struct kmr_fencing_op *fencing = find_fencing(group, node);
    bool gone = false;

    if (fencing && !is_in_progress(fencing, now_ms) &&
        now_ms > fencing->done_ms + KMR_FENCING_VALID_MS) {
        /* The entry is old, so we missed the start of this fencing. */
        fencing = NULL;
    }
    if (fencing) {
        if (fencing->done_ms == 0) {
            /* A fencing may be confirmed more than once. */
            fencing->done_ms = now_ms;
        }
        /* The node's present boot is not the one that was targeted. */
        if (member && member->boot != 0 && member->boot != fencing->boot) {
            return KMR_FENCING_STALE;
        }
        gone = fencing->gone;
    }
    /*
     * The node still seems alive: its kemarid is online, or it has stayed in
     * corosync throughout. check_fenced() applies the fencing when it leaves.
     */
    if (member && (member->present || (member->up && !gone))) {
        member->fenced_ms = now_ms;
        return KMR_FENCING_DEFERRED;
    }
    return KMR_FENCING_EFFECTIVE;
}

/* ---- Events for the pairs ---- */

/* Fills in a CLUSTER event. Returns false if `pair` knows all of it already. */
static bool cluster_event(const struct kmr_group *group,
                          const struct kmr_pair *pair, struct kmr_event *event)
{
    event->type = KMR_EVENT_CLUSTER;
    event->cluster.quorate = group->quorate;
    event->cluster.synced = group->synced;
    event->cluster.nodes = group->listed;
    event->cluster.online = kmr_group_online(group);
    return pair->quorate != event->cluster.quorate ||
           pair->synced != event->cluster.synced ||
           pair->consensus.nodes != event->cluster.nodes ||
           pair->consensus.online != event->cluster.online;
}

/*
 * Fills in a PEER event from the member and its last status of the VM, `view`.
 * Returns false for the local node, and for one whose name is not known yet.
 */
static bool peer_event(const struct kmr_group *group,
                       const struct kmr_member *member,
                       const struct kmr_pair *pair,
                       const struct kmr_pair_status *view,
                       struct kmr_event *event)
{
    if (member->name[0] == '\0' || member->nodeid == group->nodeid) {
        return false;
    }
    event->type = KMR_EVENT_PEER;
    kmr_text_set(event->peer.node, sizeof(event->peer.node), member->name);
    event->peer.boot = member->boot;
    event->peer.present = member->present && member->reported;
    event->peer.up = member->up;
    event->peer.reachability = member->reachability;
    event->peer.refused = member->refused;
    if (event->peer.present && view) {
        event->peer.reported = true;
        /* `want` is the state that Pacemaker has requested on that node. */
        event->peer.started = view->want != KMR_WANT_STOPPED;
        event->peer.idle = event->peer.started && view->phase == KMR_PHASE_IDLE;
        event->peer.has_qemu = view->instance[0] != '\0';
        event->peer.may_sync = view->phase == KMR_PHASE_SYNCING ||
                               view->phase == KMR_PHASE_ADOPTING;
        event->peer.unmanaged = view->unmanaged;
        event->peer.draining = view->draining;
        event->peer.full =
            kmr_load_spare_lacks_mib(&member->load, pair->demand.memory_mib) !=
            0;
        event->peer.side = view->side;
        event->peer.no_space = view->no_space;
        event->peer.replica = view->replica;
        kmr_text_set(event->peer.instance, KMR_UUID_MAX, view->instance);
        event->peer.is_spare = view->spare.is_local;
        event->peer.listens =
            view->spare.source[0] != '\0' &&
            kmr_text_equal(view->spare.source, pair->instance);
        event->peer.spare = view->spare.choice;
    }
    return true;
}

bool kmr_group_event(const struct kmr_group *group,
                     const struct kmr_change *item, const struct kmr_pair *pair,
                     const struct kmr_pair_status *view,
                     struct kmr_event *ret_event)
{
    const struct kmr_member *member = &group->members[item->member];

    memset(ret_event, 0, sizeof(*ret_event));
    switch (item->type) {
    case KMR_CHANGE_CLUSTER:
        return cluster_event(group, pair, ret_event);
    case KMR_CHANGE_LEFT:
        return false;
    case KMR_CHANGE_PEER:
        return peer_event(group, member, pair, view, ret_event);
    case KMR_CHANGE_FENCED:
        ret_event->type = KMR_EVENT_FENCED;
        kmr_text_set(ret_event->fenced.node, sizeof(ret_event->fenced.node),
                     member->name);
        return true;
    }
    return false;
}
