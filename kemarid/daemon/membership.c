/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file feeds changes of membership, quorum, heartbeats and fencing into
 * core/group.c. That returns a list of changes, and each change becomes an
 * event for every VM's state machine.
 */
#include "daemon/membership.h"

#include <string.h>

#include <qb/qblog.h>

#include "cluster/cmap.h"
#include "cluster/cpg.h"
#include "cluster/udp_channel.h"
#include "common/clock.h"
#include "common/loop.h"
#include "core/message.h"
#include "core/text.h"
#include "daemon/chronicle.h"
#include "daemon/history.h"
#include "daemon/host_health.h"
#include "daemon/network_watch.h"
#include "daemon/online_verify.h"
#include "daemon/peer_fence.h"
#include "daemon/qemu_process.h"
#include "daemon/settings.h"
#include "daemon/status.h"

/* ---- members and quorum ---- */

/* Passes one change to a VM's state machine, if it concerns that VM. */
static void notify_vm(struct kmr_vm *vm, const struct kmr_change *change)
{
    struct kmr_event event;

    if (kmr_group_event(&vm->daemon->group, change, &vm->pair,
                        kmr_status_of_member(vm, change->member), &event)) {
        kmr_vm_step(vm, &event);
    }
}

/* The kemarid on that node has to report again. */
static void forget_status(struct kmr_daemon *daemon, unsigned index)
{
    kmr_host_health_on_member_left(daemon, &daemon->group.members[index]);
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        kmr_status_set_member(daemon->vms[i], index, NULL);
    }
}

static void on_member_left(struct kmr_daemon *daemon, unsigned index)
{
    struct kmr_member *member = &daemon->group.members[index];

    qb_log(LOG_NOTICE, "kemarid on %s left the group (corosync CPG)",
           member->name);
    kmr_peer_fence_on_member_left(daemon, member);
    forget_status(daemon, index);
}

static void apply_changes(struct kmr_daemon *daemon,
                          const struct kmr_changes *changes)
{
    for (unsigned i = 0; i < changes->count; i++) {
        if (changes->list[i].type == KMR_CHANGE_LEFT) {
            on_member_left(daemon, changes->list[i].member);
        }
        for (unsigned j = 0; j < daemon->vm_count; j++) {
            notify_vm(daemon->vms[j], &changes->list[i]);
        }
    }
}

void kmr_membership_replay(struct kmr_vm *vm)
{
    struct kmr_change change = { .type = KMR_CHANGE_PEER };

    for (; change.member < KMR_GROUP_MAX; change.member++) {
        notify_vm(vm, &change);
    }
    kmr_host_health_replay(vm);
}

/* Stops waiting for members that have never sent a valid status. */
static void check_unresponsive(struct kmr_daemon *daemon)
{
    const struct kmr_member *member;
    struct kmr_changes changes;

    while ((member = kmr_group_find_unresponsive(&daemon->group, kmr_now_ms(),
                                                 &changes))) {
        qb_log(LOG_ERR,
               "kemarid on node %u joined the group but sent no valid "
               "status; no longer waiting for it. Check its version with "
               "`kemarid -V`",
               member->nodeid);
        apply_changes(daemon, &changes);
    }
}

void kmr_membership_refuse(struct kmr_daemon *daemon, struct kmr_member *member,
                           const struct kmr_msg *header)
{
    struct kmr_changes changes;

    if (kmr_group_refuse(&daemon->group, member, header, &changes)) {
        qb_log(LOG_ERR, "%s %s", member->name, kmr_group_refusal(member));
        forget_status(daemon, (unsigned)(member - daemon->group.members));
        apply_changes(daemon, &changes);
    }
}

static unsigned member_addresses(uint32_t nodeid, char (*ret)[64], unsigned max,
                                 void *links)
{
    return kmr_cmap_links_addresses(links, nodeid, ret, max);
}

void kmr_membership_update_udp(struct kmr_daemon *daemon)
{
    struct kmr_cmap_links *links;
    uint32_t nodeids[KMR_GROUP_MAX];
    unsigned count = 0;
    int err;

    /* The channel starts with the first VM, and stays if it is forgotten. */
    if (!daemon->cpg || (daemon->vm_count == 0 && !daemon->forgotten.head)) {
        return;
    }
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        if (daemon->group.members[i].present) {
            nodeids[count++] = daemon->group.members[i].nodeid;
        }
    }
    links = kmr_cmap_links_open();
    kmr_udp_channel_set_members(daemon->udp, kmr_cpg_keys(daemon->cpg),
                                daemon->group.nodeid, nodeids, count,
                                member_addresses, links);
    kmr_cmap_links_close(links);
    err = kmr_udp_channel_start(daemon->udp);
    if (err) {
        qb_log(LOG_ERR, "cannot start the heartbeats, will retry: %s",
               strerror(-err));
    }
}

/* Polls for the changes that no callback reports. */
static void periodic_check(void *data)
{
    struct kmr_daemon *daemon = data;

    kmr_timer_start(&daemon->membership_timer, KMR_STATUS_INTERVAL_MS,
                    periodic_check, daemon);
    check_unresponsive(daemon);
    if (daemon->cpg) {
        kmr_cpg_check_key(daemon->cpg, kmr_now_ms());
    }
    kmr_membership_update_udp(daemon);
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        if (daemon->vms[i]->pair.unmanaged) {
            /*
             * A domain with the VM's name that kemarid did not start may have
             * stopped by now.
             */
            kmr_qemu_check_unmanaged(daemon->vms[i]);
        }
    }
}

void kmr_membership_on_quorum(bool quorate, const uint32_t *nodeids,
                              unsigned count, unsigned listed, void *user)
{
    struct kmr_daemon *daemon = user;
    struct kmr_changes changes;

    if (quorate != daemon->group.quorate) {
        qb_log(quorate ? LOG_NOTICE : LOG_WARNING, "quorum %s",
               quorate ? "acquired" : "lost");
        daemon->connected_mono_us = kmr_now_us();
    }
    kmr_group_set_quorum(&daemon->group, quorate, nodeids, count, listed,
                         kmr_now_ms(), &changes);
    apply_changes(daemon, &changes);
    kmr_chronicle_membership(daemon);
}

void kmr_membership_on_cpg_connected(bool up, uint32_t nodeid, void *user)
{
    struct kmr_daemon *daemon = user;

    qb_log(up ? LOG_NOTICE : LOG_ERR, "corosync: %s",
           up ? "joined the group of kemarid daemons" : "connection lost");
    daemon->group.nodeid = up ? nodeid : 0;
    daemon->connected_mono_us = kmr_now_us();
    if (up) {
        kmr_settings_check_node_name(daemon);
    } else {
        kmr_peer_fence_on_corosync_lost(daemon);
        kmr_membership_on_cpg_members(NULL, 0, daemon);
    }
}

void kmr_membership_on_cpg_members(const uint32_t *ids, unsigned count,
                                   void *user)
{
    struct kmr_daemon *daemon = user;
    struct kmr_changes changes;

    kmr_group_set_members(&daemon->group, ids, count, kmr_now_ms(),
                          kmr_wall_us(), &changes);
    apply_changes(daemon, &changes);
    kmr_membership_update_udp(daemon);
    /* Start the periodic check, unless its timer is already armed. */
    if (!daemon->membership_timer.due_ms) {
        periodic_check(daemon);
    }
    if (daemon->group.joined) {
        kmr_status_send(daemon); /* New members need this node's state. */
        kmr_host_health_send(daemon);
        kmr_history_on_members(daemon);
    }
}

/* ---- status messages ---- */

/* Extends a standby's timeout while its primary is still synchronizing. */
static void notify_progress(struct kmr_vm *vm,
                            const struct kmr_pair_status *view)
{
    struct kmr_event event = { .type = KMR_EVENT_PROGRESS };

    if (view->phase == KMR_PHASE_SYNCING && view->instance[0] != '\0' &&
        strcmp(view->instance, vm->pair.peer) == 0) {
        kmr_vm_step(vm, &event);
    }
}

/*
 * Returns whether a VM in a peer's status should be added here. With full
 * tables, the nodes may evict different stopped VMs, and must not keep adding
 * them back for each other.
 */
static bool should_add_vm(const struct kmr_daemon *daemon,
                          const struct kmr_pair_status *pair)
{
    /* A new VM may take the name, and shows by its start. */
    if (kmr_vm_is_forgotten(daemon, pair->vm)) {
        return pair->phase != KMR_PHASE_STOPPED;
    }
    return daemon->vm_count < KMR_VMS_MAX || pair->phase != KMR_PHASE_STOPPED ||
           !kmr_record_all_dead(&pair->record);
}

/*
 * Returns true if no node needs heartbeats. Only the ordered status messages
 * count, so all nodes agree.
 */
static bool is_idle(const struct kmr_daemon *daemon)
{
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        for (unsigned member = 0; member < KMR_GROUP_MAX; member++) {
            const struct kmr_pair_status *status =
                kmr_status_of_member(daemon->vms[i], member);

            if (status && status->phase != KMR_PHASE_STOPPED) {
                return false;
            }
        }
    }
    return daemon->group.synced;
}

void kmr_membership_on_status(struct kmr_daemon *daemon,
                              struct kmr_member *member,
                              const struct kmr_msg *msg)
{
    struct kmr_change peer = { .type = KMR_CHANGE_PEER };
    bool is_local = member->nodeid == daemon->group.nodeid;
    struct kmr_changes changes;

    peer.member = (unsigned)(member - daemon->group.members);
    daemon->status_received_ms[peer.member] = kmr_now_ms();
    /* Record the sender's name and boot ID, and log if either is new. */
    if (kmr_group_status_begin(member, msg, kmr_now_ms())) {
        qb_log(LOG_NOTICE, "kemarid on %s joined the group (corosync CPG)",
               msg->node);
    }
    kmr_chronicle_member_seen(daemon, member);
    /* Cache each VM's status, and learn the sender's ownership record. */
    for (unsigned i = 0; i < msg->count; i++) {
        const struct kmr_pair_status *pair = &msg->pairs[i];
        bool create = should_add_vm(daemon, pair);
        struct kmr_vm *vm = kmr_vm_lookup(daemon, pair->vm, create);
        struct kmr_event event;

        if (!vm) {
            if (create) {
                qb_log(LOG_ERR, "ignoring VM %s: too many VMs are in use",
                       pair->vm);
            }
            continue;
        }
        kmr_status_set_member(vm, peer.member, pair);
        if (!is_local) {
            kmr_message_to_record_event(pair, msg->node, &event);
            kmr_vm_step(vm, &event);
            notify_progress(vm, pair);
            kmr_online_verify_on_status(vm, pair);
            kmr_network_watch_on_peer_status(vm);
        }
    }
    /*
     * A status may span several messages. The state machines learn about the
     * sender as a peer when its first status is complete (`reported`). After
     * that, each message updates the VMs that it lists.
     */
    if (msg->last && !member->reported) {
        kmr_group_status_end(&daemon->group, member, &changes);
        apply_changes(daemon, &changes);
    } else if (member->reported) {
        for (unsigned i = 0; i < msg->count; i++) {
            struct kmr_vm *vm = kmr_vm_lookup(daemon, msg->pairs[i].vm, false);

            if (vm) {
                notify_vm(vm, &peer);
            }
        }
    }
    kmr_udp_channel_set_idle(daemon->udp, is_idle(daemon));
}

/* ---- heartbeats ---- */

void kmr_membership_on_reachability(uint32_t nodeid,
                                    enum kmr_reachability reachability,
                                    void *user)
{
    struct kmr_daemon *daemon = user;
    const struct kmr_member *node = kmr_group_by_id(&daemon->group, nodeid);
    struct kmr_changes changes;

    if (node && reachability == KMR_REACH_LOST) {
        qb_log(LOG_WARNING, "no heartbeat from %s for %u ms", node->name,
               daemon->config.vm.timeouts.heartbeat_ms);
    } else if (node && reachability == KMR_REACH_INDIRECT) {
        qb_log(LOG_WARNING,
               "the heartbeats of %s reach another node, but not this one",
               node->name);
    } else if (node && reachability == KMR_REACH_UNKNOWN &&
               node->reachability != KMR_REACH_DIRECT) {
        qb_log(LOG_WARNING,
               "no heartbeat from %s, although it is a corosync member; "
               "check that no firewall blocks UDP port %u",
               node->name, daemon->config.heartbeat_port);
    }
    if (node) {
        kmr_chronicle_reachability(daemon, node, reachability);
    }
    kmr_group_set_reachability(&daemon->group, nodeid, reachability, &changes);
    apply_changes(daemon, &changes);
}

/* ---- fencing ---- */

void kmr_membership_on_fencer_connected(bool up, const char *reason, void *user)
{
    struct kmr_daemon *daemon = user;

    daemon->fencer_connected = up;
    qb_log(up ? LOG_NOTICE : LOG_WARNING, "fencer: %s%s",
           up ? "subscribed" : "not connected: ", up ? "" : reason);
}

void kmr_membership_on_fencing_started(const char *node, bool earlier,
                                       void *user)
{
    struct kmr_daemon *daemon = user;

    qb_log(LOG_INFO, "fencing of %s started%s", node,
           earlier ? " (possibly earlier)" : "");
    kmr_group_fencing_begins(&daemon->group, node, earlier, kmr_now_ms());
}

void kmr_membership_on_fencing_result(const struct kmr_fence_event *event,
                                      void *user)
{
    struct kmr_daemon *daemon = user;
    struct kmr_event fenced = { .type = KMR_EVENT_FENCED };

    /* An entry of the fencer's history may concern an earlier boot. */
    if (event->history &&
        kmr_group_fencing_may_be_stale(kmr_group_by_name(&daemon->group,
                                                         event->target),
                                       event->completed_us, kmr_now_ms())) {
        return;
    }
    qb_log(event->ok ? LOG_NOTICE : LOG_ERR, "fencing (%s) of %s: %s%s%s",
           event->action, event->target, event->ok ? "confirmed" : "failed",
           event->ok && !event->power ? ", but no power cut is proved" : "",
           event->history ? " (history)" : "");
    if (event->ok && !event->history) {
        kmr_history_add(daemon, "", "host", "fenced", event->target,
                        "was fenced");
    }
    /* Only a verified power cut proves that the node's QEMUs are dead. */
    if (!event->ok || !event->power) {
        kmr_group_fencing_fails(&daemon->group, event->target);
        return;
    }
    switch (kmr_group_fenced(&daemon->group, event->target, kmr_now_ms())) {
    case KMR_FENCING_EFFECTIVE:
        kmr_text_set(fenced.fenced.node, sizeof(fenced.fenced.node),
                     event->target);
        kmr_vm_step_all(daemon, &fenced);
        break;
    /* A deferred result takes effect when the node leaves the cluster. */
    case KMR_FENCING_DEFERRED:
        break;
    case KMR_FENCING_STALE:
        qb_log(LOG_WARNING,
               "ignoring the fencing result for %s: the operation began "
               "before the node's last boot, so its QEMUs may still be "
               "running",
               event->target);
        break;
    }
}
