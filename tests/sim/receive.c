/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The model of how kemarid receives news from the cluster. See receive.h. */
#include "receive.h"

#include "core/message.h"
#include "core/text.h"
#include "corosync.h"
#include "daemon.h"
#include "heartbeat.h"
#include "trace.h"
#include "world.h"

/* Converts a set of nodes to corosync's node IDs, and returns their number. */
static unsigned mask_to_nodeids(uint16_t mask, uint32_t ret_nodeids[SIM_NODES])
{
    unsigned count = 0;

    for (unsigned m = 0; m < SIM_NODES; m++) {
        if (mask & (1u << m)) {
            ret_nodeids[count++] = SIM_NODEID(m);
        }
    }
    return count;
}

void sim_receive_health(struct sim *sim, unsigned n, unsigned m)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_event event = { .type = KMR_EVENT_HEALTH };

    if (node->kemarid &&
        (n == m || kmr_group_by_name(&node->group, sim->node[m].name))) {
        kmr_text_set(event.health.node, sizeof(event.health.node),
                     sim->node[m].name);
        event.health.color = sim->node[m].color;
        sim_daemon_step(sim, n, &event);
    }
}

static void apply_change(struct sim *sim, unsigned n,
                         const struct kmr_change *item)
{
    struct sim_node *node = &sim->node[n];
    uint32_t nodeid = node->group.members[item->member].nodeid;
    const struct kmr_pair_status *view = NULL;
    struct kmr_event event;

    if (item->type == KMR_CHANGE_LEFT) {
        node->peer_status[nodeid - 1].vm[0] = '\0';
    } else if (nodeid != 0 && node->peer_status[nodeid - 1].vm[0]) {
        view = &node->peer_status[nodeid - 1];
    }
    if (!kmr_group_event(&node->group, item, &node->pair, view, &event)) {
        return;
    }
    sim_daemon_step(sim, n, &event);
    if (item->type == KMR_CHANGE_PEER && sim->faults.health) {
        sim_receive_health(sim, n, nodeid - 1);
    }
}

void sim_receive_changes(struct sim *sim, unsigned n,
                         const struct kmr_changes *changes)
{
    for (unsigned i = 0; i < changes->count; i++) {
        apply_change(sim, n, &changes->list[i]);
    }
}

static void on_quorum(struct sim *sim, unsigned n, uint16_t mask)
{
    uint32_t nodeids[SIM_NODES];
    unsigned count = mask_to_nodeids(mask, nodeids);
    bool quorate = sim->nodes == 2 ? count != 0 : count > sim->nodes / 2;
    struct kmr_changes changes;

    kmr_group_set_quorum(&sim->node[n].group, quorate, nodeids, count,
                         count != 0 ? sim->nodes : 0, sim->now_ms, &changes);
    sim_receive_changes(sim, n, &changes);
}

static void on_members(struct sim *sim, unsigned n, uint16_t mask)
{
    struct kmr_group *group = &sim->node[n].group;
    uint32_t nodeids[SIM_NODES];
    unsigned count = mask_to_nodeids(mask, nodeids);
    struct kmr_changes changes;

    kmr_group_set_members(group, nodeids, count, sim->now_ms,
                          sim->now_ms * 1000, &changes);
    sim_receive_changes(sim, n, &changes);
    sim_heartbeat_links_changed(sim);
    if (group->joined) {
        sim_corosync_send_status(sim, n);
    }
}

static void on_status(struct sim *sim, unsigned n, struct kmr_member *member,
                      const struct kmr_msg *msg)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_change peer = {
        .type = KMR_CHANGE_PEER,
        .member = (unsigned)(member - node->group.members),
    };
    struct kmr_event event;
    struct kmr_changes changes;

    kmr_group_status_begin(member, msg, sim->now_ms);
    node->peer_status[member->nodeid - 1] = msg->pairs[0];
    if (member->nodeid != node->group.nodeid) {
        kmr_message_to_record_event(&msg->pairs[0], msg->node, &event);
        sim_daemon_step(sim, n, &event);
    }
    if (member->reported) {
        apply_change(sim, n, &peer);
    } else {
        kmr_group_status_end(&node->group, member, &changes);
        sim_receive_changes(sim, n, &changes);
    }
}

/* The refusal is one-sided, since Kemari 0.2 decodes later versions. */
static void refuse(struct sim *sim, unsigned n, struct kmr_member *member)
{
    struct kmr_msg header = { .latest = KMR_WIRE_OLDEST - 1 };
    struct kmr_changes changes;

    kmr_text_set(header.node, sizeof(header.node),
                 sim->node[member->nodeid - 1].name);
    kmr_group_refuse(&sim->node[n].group, member, &header, &changes);
    sim_receive_changes(sim, n, &changes);
}

static void on_message(struct sim *sim, unsigned n, const struct sim_msg *entry,
                       bool direct)
{
    static struct kmr_pair_status pairs[KMR_WIRE_PAIRS_MAX];
    struct kmr_member *member =
        kmr_group_by_id(&sim->node[n].group, SIM_NODEID(entry->from));
    struct kmr_msg msg = { .pairs = pairs };
    struct kmr_event event;

    if (!member || !member->present) {
        return;
    }
    if (sim->node[entry->from].script.too_old && !sim->node[n].script.too_old) {
        refuse(sim, n, member);
        return;
    }
    if (!kmr_wire_decode(entry->bytes, entry->len, &msg)) {
        sim_world_fail(sim, "%s cannot decode a %s message", sim->node[n].name,
                       kmr_msg_text(entry->type));
        return;
    }
    if (msg.type == KMR_MSG_STATUS) {
        on_status(sim, n, member, &msg);
        return;
    }
    if (direct && !kmr_group_accepts_datagram(member, msg.boot)) {
        return;
    }
    if (msg.type == KMR_MSG_PAXOS) {
        sim_trace_log(sim, "%s receives from %s: %s of %u, ballot %u i%u",
                      sim->node[n].name, msg.node,
                      kmr_paxos_text(msg.paxos.kind),
                      (unsigned)msg.paxos.generation, msg.paxos.ballot.round,
                      sim_world_uuid_number(msg.paxos.ballot.id));
    }
    if (kmr_message_to_event(&msg, sim->node[n].name, &event)) {
        sim_daemon_step(sim, n, &event);
    }
}

void sim_receive_message(struct sim *sim, unsigned n, int index)
{
    const struct sim_msg *msg = &sim->pool[index];

    switch (msg->kind) {
    case SIM_MSG:
        on_message(sim, n, msg, false);
        break;
    case SIM_MEMBERS:
        on_members(sim, n, msg->mask);
        break;
    case SIM_QUORUM:
        on_quorum(sim, n, msg->mask);
        break;
    }
}

void sim_receive_datagram(struct sim *sim, unsigned n, int index)
{
    on_message(sim, n, &sim->pool[index], true);
}

void sim_receive_next(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    int msg = node->in[node->in_head].msg;

    node->in_head = (node->in_head + 1) % SIM_RECV_QUEUE;
    node->in_count--;
    sim_receive_message(sim, n, msg);
    sim_corosync_unref(sim, msg);
}

void sim_receive_fencing_begun(struct sim *sim, unsigned n, unsigned peer,
                               bool earlier)
{
    kmr_group_fencing_begins(&sim->node[n].group, sim->node[peer].name, earlier,
                             sim->now_ms);
}

void sim_receive_fenced(struct sim *sim, unsigned n, unsigned peer)
{
    struct kmr_event event = { .type = KMR_EVENT_FENCED };
    enum kmr_fencing fencing =
        kmr_group_fenced(&sim->node[n].group, sim->node[peer].name,
                         sim->now_ms);

    sim_trace_log(sim, "%s is told that %s was fenced%s", sim->node[n].name,
                  sim->node[peer].name,
                  fencing == KMR_FENCING_EFFECTIVE ? ""
                  : fencing == KMR_FENCING_DEFERRED
                      ? ", and still sees it"
                      : ": applies to its previous boot");
    if (fencing == KMR_FENCING_EFFECTIVE) {
        kmr_text_set(event.fenced.node, sizeof(event.fenced.node),
                     sim->node[peer].name);
        sim_daemon_step(sim, n, &event);
    }
}
