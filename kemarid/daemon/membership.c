/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <qb/qbdefs.h>
#include <qb/qblog.h>

#include "core/message.h"
#include "core/text.h"
#include "cluster/cmap.h"

/* What corosync, the other kemarids and Pacemaker's fencer say. core/group.c
 * makes events for the pairs of it. */

#define KMR_IGNORED_MS 60000u /* between two lines of ignored messages */

static struct kmr_timer timer;

/* ---- who is there ---- */

static void tell(struct kmr_vm *vm, const struct kmr_change *item)
{
    struct kmr_event event;

    if (kmr_group_event(&vm->shell->group, item, &vm->pair,
                        kmr_status_of_member(vm, item->member), &event)) {
        kmr_vm_step(vm, &event);
    }
}

static void left(struct kmr_daemon *shell, unsigned index)
{
    struct kmr_member *member = &shell->group.members[index];

    qb_log(LOG_NOTICE, "kemarid on %s left the group", member->name);
    kmr_peer_fence_on_member_left(member);
    kmr_host_health_on_member_left(shell, member);
    for (unsigned i = 0; i < shell->vm_count; i++) {
        /* another kemarid there will have to look anew */
        kmr_status_set_member(shell->vms[i], index, NULL);
    }
}

static void tell_all(struct kmr_daemon *shell, const struct kmr_changes *news)
{
    for (unsigned i = 0; i < news->count; i++) {
        if (news->list[i].type == KMR_CHANGE_LEFT) {
            left(shell, news->list[i].member);
        }
        for (unsigned j = 0; j < shell->vm_count; j++) {
            tell(shell->vms[j], &news->list[i]);
        }
    }
}

void kmr_membership_replay(struct kmr_vm *vm)
{
    struct kmr_change item = { .type = KMR_CHANGE_PEER };

    for (; item.member < KMR_GROUP_MAX; item.member++) {
        tell(vm, &item);
    }
    kmr_host_health_replay(vm);
}

static void find_mute(struct kmr_daemon *shell)
{
    const struct kmr_member *member;
    struct kmr_changes news;

    while ((member = kmr_group_find_unresponsive(&shell->group, kmr_now_ms(),
                                                 &news))) {
        qb_log(LOG_ERR,
               "node %u is in the group of the kemarids, and says nothing that "
               "this one understands: it is not waited for. Is its kemarid of "
               "another version? See `kemarid -V` there",
               member->nodeid);
        tell_all(shell, &news);
    }
}

/* Also where their addresses may have changed. */
static void listen_to_members(struct kmr_daemon *shell)
{
    uint32_t nodeids[KMR_GROUP_MAX];
    unsigned count = 0;

    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        if (shell->group.members[i].present) {
            nodeids[count++] = shell->group.members[i].nodeid;
        }
    }
    if (shell->cpg) {
        kmr_udp_channel_set_members(shell->direct, kmr_cpg_keys(shell->cpg),
                                    shell->group.nodeid, nodeids, count,
                                    kmr_cmap_member_addresses);
    }
}

/* What no event tells. */
static void look_after(void *data)
{
    struct kmr_daemon *shell = data;

    kmr_timer_start(&timer, KMR_STATUS_MS, look_after, shell);
    find_mute(shell);
    if (shell->cpg) {
        kmr_cpg_check_key(shell->cpg, kmr_now_ms());
    }
    listen_to_members(shell);
    for (unsigned i = 0; i < shell->vm_count; i++) {
        if (shell->vms[i]->pair.unmanaged) {
            kmr_qemu_check_unmanaged(shell->vms[i]); /* it may have ended */
        }
    }
}

void kmr_membership_on_quorum(bool quorate, const uint32_t *nodeids,
                              unsigned count, unsigned listed, void *user)
{
    struct kmr_daemon *shell = user;
    struct kmr_changes news;

    if (quorate != shell->group.quorate) {
        qb_log(quorate ? LOG_NOTICE : LOG_WARNING, "quorum: %s",
               quorate ? "yes" : "no");
    }
    kmr_group_set_quorum(&shell->group, quorate, nodeids, count, listed,
                         kmr_now_ms(), &news);
    tell_all(shell, &news);
}

void kmr_membership_on_cpg_connected(bool up, uint32_t nodeid, void *user)
{
    struct kmr_daemon *shell = user;

    qb_log(up ? LOG_NOTICE : LOG_ERR, "corosync: %s",
           up ? "joined the group" : "lost");
    shell->group.nodeid = up ? nodeid : 0;
    if (up) {
        kmr_settings_check_node_name(shell);
    } else {
        kmr_peer_fence_on_corosync_lost();
        kmr_membership_on_cpg_members(NULL, 0, shell);
    }
}

void kmr_membership_on_cpg_members(const uint32_t *ids, unsigned count,
                                   void *user)
{
    struct kmr_daemon *shell = user;
    struct kmr_changes news;

    kmr_group_set_members(&shell->group, ids, count, kmr_now_ms(),
                          kmr_wall_us(), &news);
    tell_all(shell, &news);
    listen_to_members(shell);
    if (!timer.due_ms) {
        look_after(shell);
    }
    if (shell->group.joined) {
        kmr_status_send(shell); /* newcomers know nothing */
        kmr_host_health_send(shell);
    }
}

/* ---- STATUS ---- */

/* A standby waits for as long as its owner copies. */
static void tell_progress(struct kmr_vm *vm, const struct kmr_pair_status *view)
{
    struct kmr_event event = { .type = KMR_EVENT_PROGRESS };

    if (view->phase == KMR_PHASE_SYNCING && view->instance[0] != '\0' &&
        strcmp(view->instance, vm->pair.peer) == 0) {
        kmr_vm_step(vm, &event);
    }
}

/* The nodes may forget different VMs. They must not remind each other. */
static bool deserves_slot(const struct kmr_daemon *shell,
                          const struct kmr_pair_status *pair)
{
    return shell->vm_count < KMR_VMS_MAX || pair->phase != KMR_PHASE_STOPPED ||
           !kmr_record_all_dead(&pair->record);
}

static void got_status(struct kmr_daemon *shell, struct kmr_member *member,
                       const struct kmr_msg *msg)
{
    struct kmr_change peer = { .type = KMR_CHANGE_PEER };
    bool ours = member->nodeid == shell->group.nodeid;
    struct kmr_changes news;

    peer.member = (unsigned)(member - shell->group.members);
    if (kmr_group_status_begin(member, msg, kmr_now_ms())) {
        qb_log(LOG_NOTICE, "kemarid on %s is in the group", msg->node);
    }
    for (unsigned i = 0; i < msg->count; i++) {
        const struct kmr_pair_status *pair = &msg->pairs[i];
        bool create = deserves_slot(shell, pair);
        struct kmr_vm *vm = kmr_vm_lookup(shell, pair->vm, create);
        struct kmr_event event;

        if (!vm) {
            if (create) {
                qb_log(LOG_ERR, "too many VMs: %s is left out", pair->vm);
            }
            continue;
        }
        kmr_status_set_member(vm, peer.member, pair);
        if (!ours) {
            kmr_message_to_record_event(pair, msg->node, &event);
            kmr_vm_step(vm, &event);
            tell_progress(vm, pair);
            kmr_network_watch_on_peer_status(vm);
        }
    }
    if (msg->last && !member->reported) {
        kmr_group_status_end(&shell->group, member, &news);
        tell_all(shell, &news);
    } else if (member->reported) {
        for (unsigned i = 0; i < msg->count; i++) {
            struct kmr_vm *vm = kmr_vm_lookup(shell, msg->pairs[i].vm, false);

            if (vm) {
                tell(vm, &peer);
            }
        }
    }
}

/* ---- messages ---- */

/* Whatever sends these may send very many: a line a minute. */
static void ignored(uint32_t nodeid, const char *why, size_t len)
{
    static uint64_t count, next_ms;
    uint64_t now_ms = kmr_now_ms();

    count++;
    if (now_ms < next_ms) {
        return;
    }
    next_ms = now_ms + KMR_IGNORED_MS;
    qb_log(LOG_ERR,
           "ignored %" PRIu64 " messages so far, the last one from node %u: %s "
           "(%zu bytes)",
           count, nodeid, why, len);
}

void kmr_receive_unauthenticated(uint32_t nodeid, uint32_t pid, void *user)
{
    char text[128];

    snprintf(text, sizeof(text),
             "process %u does not have the cluster's key "
             "(/etc/corosync/authkey)",
             pid);
    (void)user;
    ignored(nodeid, text, 0);
}

void kmr_receive_cpg(uint32_t nodeid, const uint8_t *buf, size_t len,
                     void *user)
{
    struct kmr_daemon *shell = user;
    struct kmr_member *node = kmr_group_by_id(&shell->group, nodeid);
    static struct kmr_node_health health; /* large, and copied where kept */
    struct kmr_pair_status *pairs;
    struct kmr_msg msg;

    pairs = calloc(KMR_WIRE_PAIRS_MAX, sizeof(*pairs));
    if (!pairs) {
        return;
    }
    msg.pairs = pairs;
    msg.health = &health;
    if (!kmr_wire_decode(buf, len, &msg)) {
        ignored(nodeid, "malformed, or of another version", len);
    } else if (!node || !node->present) {
        ignored(nodeid, "of a node that is not there", len);
    } else {
        kmr_peer_fence_on_node_seen(node, msg.boot);
        if (msg.type == KMR_MSG_FENCE) {
            kmr_peer_fence_on_message(shell, node, &msg);
        } else if (msg.type == KMR_MSG_STATUS) {
            got_status(shell, node, &msg);
        } else if (msg.type == KMR_MSG_HEALTH || msg.type == KMR_MSG_MOVING) {
            kmr_host_health_on_message(shell, node, &msg);
        } else if (msg.type == KMR_MSG_DOCTOR_REQUEST ||
                   msg.type == KMR_MSG_DOCTOR_REPLY) {
            kmr_cluster_doctor_on_message(shell, node, &msg);
        } else {
            kmr_shell_message(shell, &msg);
        }
    }
    free(pairs);
}

/* ---- what does not wait for corosync ---- */

void kmr_receive_udp(uint32_t nodeid, const uint8_t *buf, size_t len,
                     void *user)
{
    struct kmr_daemon *shell = user;
    struct kmr_member *node = kmr_group_by_id(&shell->group, nodeid);
    struct kmr_msg msg = { .pairs = NULL };

    if (kmr_wire_decode(buf, len, &msg) && msg.type == KMR_MSG_PAXOS &&
        kmr_group_accepts_datagram(node, msg.boot)) {
        kmr_shell_message(shell, &msg);
    }
}

void kmr_membership_on_reachability(uint32_t nodeid,
                                    enum kmr_reachability beats, void *user)
{
    struct kmr_daemon *shell = user;
    const struct kmr_member *node = kmr_group_by_id(&shell->group, nodeid);
    struct kmr_changes news;

    if (node && beats == KMR_REACH_LOST) {
        qb_log(LOG_WARNING, "nothing is heard of %s for %u ms", node->name,
               shell->config.timeouts.heartbeat_ms);
    } else if (node && beats == KMR_REACH_INDIRECT) {
        qb_log(LOG_WARNING,
               "the heartbeats of %s reach another node, but not this one",
               node->name);
    } else if (node && beats == KMR_REACH_UNKNOWN) {
        qb_log(LOG_WARNING,
               "nothing is heard of %s, and corosync keeps it: does a firewall "
               "shut UDP port %u?",
               node->name, shell->config.heartbeat_port);
    }
    kmr_group_set_reachability(&shell->group, nodeid, beats, &news);
    tell_all(shell, &news);
}

/* ---- fencing ---- */

void kmr_membership_on_fencer_connected(bool up, const char *reason, void *user)
{
    struct kmr_daemon *shell = user;

    shell->fence_up = up;
    qb_log(up ? LOG_NOTICE : LOG_WARNING, "fencer: %s%s",
           up ? "subscribed" : "not connected: ", up ? "" : reason);
}

void kmr_membership_on_fencing_started(const char *node, bool earlier,
                                       void *user)
{
    struct kmr_daemon *shell = user;

    qb_log(LOG_INFO, "fencing of %s begins%s", node,
           earlier ? ", or has begun before" : "");
    kmr_group_fencing_begins(&shell->group, node, earlier, kmr_now_ms());
}

void kmr_membership_on_fencing_result(const struct kmr_fence_event *event,
                                      void *user)
{
    struct kmr_daemon *shell = user;
    struct kmr_event fenced = { .type = KMR_EVENT_FENCED };

    if (event->history &&
        kmr_group_fencing_may_be_stale(kmr_group_by_name(&shell->group,
                                                         event->target),
                                       event->completed_us, kmr_now_ms())) {
        return;
    }
    qb_log(event->ok ? LOG_NOTICE : LOG_ERR, "fencing (%s) of %s: %s%s%s",
           event->action, event->target, event->ok ? "confirmed" : "failed",
           event->ok && !event->power ? ", but not by power" : "",
           event->history ? " (history)" : "");
    if (!event->ok || !event->power) {
        kmr_group_fencing_fails(&shell->group, event->target);
        return;
    }
    switch (kmr_group_fenced(&shell->group, event->target, kmr_now_ms())) {
    case KMR_FENCING_EFFECTIVE:
        kmr_text_set(fenced.fenced.node, sizeof(fenced.fenced.node),
                     event->target);
        kmr_vm_step_all(shell, &fenced);
        break;
    case KMR_FENCING_DEFERRED:
        break;
    case KMR_FENCING_STALE:
        qb_log(LOG_WARNING,
               "that fencing began before %s booted: what runs there since is "
               "not known to be dead",
               event->target);
        break;
    }
}
