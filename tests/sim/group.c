/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "sim.h"

#include <string.h>

/*
 * corosync. In one part of the cluster all messages and all changes of the
 * membership are delivered in one order, to each node at its own pace. While a
 * member can't be reached nothing is ordered, until the membership changes.
 * What a kemarid makes of it is core/group.c, as it ships.
 */

/* ---- messages ---- */

static int new_slot(struct sim *sim)
{
    for (unsigned i = 0; i < SIM_POOL; i++) {
        if (sim->pool[i].refs == 0) {
            memset(&sim->pool[i], 0, sizeof(sim->pool[i]));
            sim->pool[i].refs = 1;
            if (i >= sim->pool_top) {
                sim->pool_top = i + 1;
            }
            return (int)i;
        }
    }
    sim_fail(sim, "too many messages under way");
    return SIM_POOL - 1;
}

static void put_u16(uint8_t *at, unsigned value)
{
    at[0] = (uint8_t)(value >> 8);
    at[1] = (uint8_t)value;
}

/* As the next version would write it: more at the end, if all know that. */
static void make_newer(struct sim_msg *it, uint16_t version)
{
    put_u16(it->bytes + KMR_WIRE_HEADER, KMR_WIRE_VERSION + 1);
    if (version > KMR_WIRE_VERSION && it->len + 4u < sizeof(it->bytes)) {
        put_u16(it->bytes + 4, version);
        memset(it->bytes + it->len, 0xff, 4);
        it->len = (uint16_t)(it->len + 4);
        put_u16(it->bytes + 10, it->len);
    }
}

int sim_msg_new(struct sim *sim, unsigned n, struct kmr_msg *msg)
{
    struct sim_node *node = &sim->node[n];
    int index = new_slot(sim);
    struct sim_msg *it = &sim->pool[index];
    uint16_t version =
        kmr_group_wire_version(&node->group,
                               (uint16_t)(KMR_WIRE_VERSION + node->newer));

    kmr_text_set(msg->node, sizeof(msg->node), node->name);
    msg->boot = node->boot;
    msg->version = version < KMR_WIRE_VERSION ? version : KMR_WIRE_VERSION;
    it->kind = SIM_MSG;
    it->from = (uint8_t)n;
    it->type = msg->type;
    it->len = (uint16_t)kmr_wire_encode(msg, it->bytes, sizeof(it->bytes));
    if (it->len == 0) {
        sim_fail(sim, "%s: a %s message can't be sent", node->name,
                 kmr_msg_text(msg->type));
    } else if (node->newer) {
        make_newer(it, version);
    }
    return index;
}

void sim_msg_drop(struct sim *sim, int msg)
{
    if (sim->pool[msg].refs > 0) {
        sim->pool[msg].refs--;
    }
    while (sim->pool_top > 0 && sim->pool[sim->pool_top - 1].refs == 0) {
        sim->pool_top--;
    }
}

static bool reaches(const struct sim *sim, unsigned a, unsigned b)
{
    return sim->node[a].power && sim->node[b].power &&
           sim->cluster[a] == sim->cluster[b];
}

/* Datagrams: at once, whatever corosync does; some are lost, or late. */
static void send_directly(struct sim *sim, unsigned n, int msg)
{
    for (unsigned m = 0; m < sim->nodes; m++) {
        struct sim_later it = { .kind = SIM_LATER_DIRECT, .a = msg };

        if (reaches(sim, n, m) && sim->node[m].kemarid && !sim_chance(sim, 5)) {
            it.at_ms =
                sim->now_ms + sim_delay(sim, 0, sim_chance(sim, 3) ? 2000 : 1);
            sim->pool[msg].refs++;
            sim_later_add(sim, m, &it);
        }
    }
}

void sim_send(struct sim *sim, unsigned n, int msg)
{
    struct sim_node *node = &sim->node[n];

    if (!node->kemarid) {
        sim_msg_drop(sim, msg);
        return;
    }
    if (sim->faults.direct && sim->pool[msg].type == KMR_MSG_PAXOS) {
        send_directly(sim, n, msg);
    }
    if (node->out_count == SIM_OUT) {
        sim_fail(sim, "%s: too many messages to send", node->name);
        sim_msg_drop(sim, msg);
        return;
    }
    if (node->out_count == 0) {
        node->out_ms = sim->now_ms + sim_delay(sim, 0, 2);
    }
    node->out[node->out_count++] = (int16_t)msg;
}

void sim_send_status(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    bool written = node->has_file &&
                   kmr_text_equal(node->disk.id, node->pair.consensus.id);
    static struct kmr_pair_status status; /* large */
    struct kmr_msg msg = {
        .type = KMR_MSG_STATUS,
        .last = true,
        .count = 1,
        .pairs = &status,
    };

    kmr_message_status(&node->pair, written ? node->disk.id : "", &status);
    node->status_ms = sim->now_ms + 5000;
    sim_send(sim, n, sim_msg_new(sim, n, &msg));
}

bool sim_can_sequence(const struct sim *sim, unsigned n)
{
    for (unsigned m = 0; m < sim->nodes; m++) {
        if ((sim->node[n].corosync & (1u << m)) && !reaches(sim, n, m)) {
            return false;
        }
    }
    return true;
}

static void put(struct sim *sim, unsigned n, int msg, uint64_t delay_ms)
{
    struct sim_node *node = &sim->node[n];
    struct sim_item *item;
    uint64_t at_ms = sim->now_ms + delay_ms;

    if (node->in_count == SIM_IN) {
        sim_fail(sim, "%s: too many messages to deliver", node->name);
        return;
    }
    if (node->in_count > 0) {
        item = &node->in[(node->in_head + node->in_count - 1) % SIM_IN];
        at_ms = item->at_ms > at_ms ? item->at_ms : at_ms;
    }
    item = &node->in[(node->in_head + node->in_count++) % SIM_IN];
    item->at_ms = at_ms;
    item->msg = (int16_t)msg;
    sim->pool[msg].refs++;
}

/* As no corosync would do it: safety must not rest on the order. */
static bool put_badly(struct sim *sim, unsigned n, int msg)
{
    struct sim_later stray = { .kind = SIM_LATER_STRAY, .a = msg };
    uint32_t luck = sim_random(sim, 100);

    if (luck < 10) {
        sim_say(sim, "(lost on the way to %s)", sim->node[n].name);
        return true;
    }
    if (luck < 30) {
        stray.at_ms = sim->now_ms + sim_delay(sim, 0, luck < 20 ? 20 : 1500);
        sim->pool[msg].refs++;
        sim_later_add(sim, n, &stray);
        return luck < 25; /* or both */
    }
    return false;
}

void sim_sequence(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    int msg = node->out[0];
    const struct sim_msg *it = &sim->pool[msg];

    node->out_count--;
    memmove(node->out, node->out + 1, node->out_count * sizeof(node->out[0]));
    node->out_ms = sim->now_ms;
    for (unsigned m = 0; m < sim->nodes; m++) {
        if (!(node->corosync & (1u << m)) || !sim->node[m].kemarid) {
            continue;
        }
        if (it->type == KMR_MSG_PAXOS && sim->faults.paxos &&
            !sim->faults.quiet && put_badly(sim, m, msg)) {
            continue;
        }
        put(sim, m, msg,
            m == n ? 0 : sim_delay(sim, 1, sim_chance(sim, 2) ? 60 : 3));
    }
    sim_msg_drop(sim, msg);
}

/* ---- membership ---- */

static void tell(struct sim *sim, unsigned n, enum sim_kind kind, uint8_t mask)
{
    int msg = new_slot(sim);

    sim->pool[msg].kind = kind;
    sim->pool[msg].type = KMR_MSG_COUNT;
    sim->pool[msg].mask = mask;
    put(sim, n, msg, sim_delay(sim, 0, 3));
    sim_msg_drop(sim, msg);
}

static uint8_t kemarids(const struct sim *sim, uint8_t corosync)
{
    uint8_t mask = 0;

    for (unsigned m = 0; m < sim->nodes; m++) {
        if ((corosync & (1u << m)) && sim->node[m].kemarid) {
            mask |= (uint8_t)(1u << m);
        }
    }
    return mask;
}

/* The kemarid of `n` came or went. */
void sim_group_changed(struct sim *sim, unsigned n)
{
    uint8_t corosync = sim->node[n].corosync;

    for (unsigned m = 0; m < sim->nodes; m++) {
        if ((corosync & (1u << m)) && sim->node[m].kemarid &&
            sim->node[m].corosync == corosync) {
            if (m == n) {
                tell(sim, m, SIM_QUORUM, corosync);
            }
            tell(sim, m, SIM_MEMBERS, kemarids(sim, corosync));
        }
    }
}

void sim_links_changed(struct sim *sim, bool slowly)
{
    sim_beats_changed(sim);
    if (sim->reform_ms == 0) {
        sim->reform_ms = sim->now_ms + (slowly ? sim_delay(sim, 1000, 2500)
                                               : sim_delay(sim, 50, 800));
    }
}

void sim_reform(struct sim *sim)
{
    sim->reform_ms = 0;
    for (unsigned n = 0; n < sim->nodes; n++) {
        uint8_t mask = 0;

        for (unsigned m = 0; m < sim->nodes; m++) {
            if (reaches(sim, n, m)) {
                mask |= (uint8_t)(1u << m);
            }
        }
        if (!sim->node[n].power || mask == sim->node[n].corosync) {
            continue;
        }
        sim_say(sim, "%s corosync: members %x", sim->node[n].name, mask);
        sim->node[n].corosync = mask;
        sim->node[n].alone &= (mask & (mask - 1)) == 0;
        if (sim->node[n].kemarid) {
            tell(sim, n, SIM_QUORUM, mask);
            tell(sim, n, SIM_MEMBERS, kemarids(sim, mask));
        }
    }
}

/* ---- what a kemarid makes of it; daemon/membership.c ---- */

#define NODEID(n) ((n) + 1)

/* The nodes of a mask, as corosync lists them. */
static unsigned list(uint8_t mask, uint32_t ret_nodeids[SIM_NODES])
{
    unsigned count = 0;

    for (unsigned m = 0; m < SIM_NODES; m++) {
        if (mask & (1u << m)) {
            ret_nodeids[count++] = NODEID(m);
        }
    }
    return count;
}

void sim_tell_health(struct sim *sim, unsigned n, unsigned m)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_event event = { .type = KMR_EVENT_HEALTH };

    if (node->kemarid &&
        (n == m || kmr_group_by_name(&node->group, sim->node[m].name))) {
        kmr_text_set(event.health.node, sizeof(event.health.node),
                     sim->node[m].name);
        event.health.color = sim->node[m].colour;
        sim_step(sim, n, &event);
    }
}

static void tell_pair(struct sim *sim, unsigned n,
                      const struct kmr_change *item)
{
    struct sim_node *node = &sim->node[n];
    uint32_t nodeid = node->group.members[item->member].nodeid;
    const struct kmr_pair_status *view = NULL;
    struct kmr_event event;

    if (item->type == KMR_CHANGE_LEFT) {
        node->said[nodeid - 1].vm[0] = '\0';
    } else if (nodeid != 0 && node->said[nodeid - 1].vm[0]) {
        view = &node->said[nodeid - 1];
    }
    if (!kmr_group_event(&node->group, item, &node->pair, view, &event)) {
        return;
    }
    sim_step(sim, n, &event);
    if (item->type == KMR_CHANGE_PEER && sim->faults.health) {
        sim_tell_health(sim, n, nodeid - 1);
    }
}

static void tell_all(struct sim *sim, unsigned n,
                     const struct kmr_changes *news)
{
    for (unsigned i = 0; i < news->count; i++) {
        tell_pair(sim, n, &news->list[i]);
    }
}

static void got_quorum(struct sim *sim, unsigned n, uint8_t mask)
{
    uint32_t nodeids[SIM_NODES];
    unsigned count = list(mask, nodeids);
    bool quorate = sim->nodes == 2 ? count != 0 : count > sim->nodes / 2;
    struct kmr_changes news;

    kmr_group_set_quorum(&sim->node[n].group, quorate, nodeids, count,
                         count != 0 ? sim->nodes : 0, sim->now_ms, &news);
    tell_all(sim, n, &news);
}

static void got_members(struct sim *sim, unsigned n, uint8_t mask)
{
    struct kmr_group *group = &sim->node[n].group;
    uint32_t nodeids[SIM_NODES];
    unsigned count = list(mask, nodeids);
    struct kmr_changes news;

    kmr_group_set_members(group, nodeids, count, sim->now_ms,
                          sim->now_ms * 1000, &news);
    tell_all(sim, n, &news);
    sim_beats_changed(sim);
    if (group->joined) {
        sim_send_status(sim, n);
    }
}

static void got_status(struct sim *sim, unsigned n, struct kmr_member *member,
                       const struct kmr_msg *msg)
{
    struct sim_node *node = &sim->node[n];
    struct kmr_change peer = {
        .type = KMR_CHANGE_PEER,
        .member = (unsigned)(member - node->group.members),
    };
    struct kmr_event event;
    struct kmr_changes news;

    kmr_group_status_begin(member, msg, sim->now_ms);
    node->said[member->nodeid - 1] = msg->pairs[0];
    if (member->nodeid != node->group.nodeid) {
        kmr_message_to_record_event(&msg->pairs[0], msg->node, &event);
        sim_step(sim, n, &event);
    }
    if (member->reported) {
        tell_pair(sim, n, &peer);
    } else {
        kmr_group_status_end(&node->group, member, &news);
        tell_all(sim, n, &news);
    }
}

static void got_msg(struct sim *sim, unsigned n, const struct sim_msg *it,
                    bool direct)
{
    static struct kmr_pair_status pairs[KMR_WIRE_PAIRS_MAX];
    struct kmr_member *member =
        kmr_group_by_id(&sim->node[n].group, NODEID(it->from));
    struct kmr_msg msg = { .pairs = pairs };
    struct kmr_event event;

    if (!member || !member->present) {
        return;
    }
    if (!kmr_wire_decode(it->bytes, it->len, &msg)) {
        sim_fail(sim, "%s can't read a %s message", sim->node[n].name,
                 kmr_msg_text(it->type));
        return;
    }
    if (msg.type == KMR_MSG_STATUS) {
        got_status(sim, n, member, &msg);
        return;
    }
    if (direct && !kmr_group_accepts_datagram(member, msg.boot)) {
        return;
    }
    if (msg.type == KMR_MSG_PAXOS) {
        sim_say(sim, "%s hears %s: %s of %u, ballot %u i%u", sim->node[n].name,
                msg.node, kmr_paxos_text(msg.paxos.kind),
                (unsigned)msg.paxos.generation, msg.paxos.ballot.round,
                sim_uuid_number(msg.paxos.ballot.id));
    }
    if (kmr_message_to_event(&msg, sim->node[n].name, &event)) {
        sim_step(sim, n, &event);
    }
}

void sim_deliver_msg(struct sim *sim, unsigned n, int index)
{
    const struct sim_msg *msg = &sim->pool[index];

    switch (msg->kind) {
    case SIM_MSG:
        got_msg(sim, n, msg, false);
        break;
    case SIM_MEMBERS:
        got_members(sim, n, msg->mask);
        break;
    case SIM_QUORUM:
        got_quorum(sim, n, msg->mask);
        break;
    }
}

void sim_deliver_direct(struct sim *sim, unsigned n, int index)
{
    got_msg(sim, n, &sim->pool[index], true);
}

/* What the thread of cluster/udp_channel.c says: only changes, of nobody who was not
 * heard before, and nothing while nobody is heard. */
void sim_beats(struct sim *sim, unsigned n, unsigned who, bool heard)
{
    struct kmr_group *group = &sim->node[n].group;
    const struct kmr_member *member = kmr_group_by_id(group, NODEID(who));
    enum kmr_reachability beats = heard ? KMR_REACH_DIRECT : KMR_REACH_LOST;
    struct kmr_changes news;
    bool any = heard;

    for (unsigned m = 0; m < sim->nodes; m++) {
        any |= m != n && m != who && reaches(sim, n, m) && sim->node[m].kemarid;
    }
    if (any && member && member->present && member->reachability != beats &&
        (heard || member->reachability == KMR_REACH_DIRECT)) {
        sim_say(sim, "%s %s %s", sim->node[n].name, heard ? "hears" : "misses",
                sim->node[who].name);
        kmr_group_set_reachability(group, NODEID(who), beats, &news);
        tell_all(sim, n, &news);
    }
}

static bool beats(const struct sim *sim, unsigned n, unsigned who)
{
    return reaches(sim, n, who) && sim->node[who].kemarid;
}

void sim_beats_due(struct sim *sim, unsigned n, unsigned who, bool heard)
{
    if (heard == beats(sim, n, who)) { /* still */
        sim_beats(sim, n, who, heard);
    }
}

void sim_beats_changed(struct sim *sim)
{
    for (unsigned n = 0; sim->faults.direct && n < sim->nodes; n++) {
        for (unsigned m = 0; m < sim->nodes; m++) {
            bool heard = beats(sim, n, m);
            struct sim_later it = { .kind = SIM_LATER_BEATS,
                                    .a = (int)m,
                                    .peer = heard };

            if (n != m && sim->node[n].kemarid) {
                it.at_ms =
                    sim->now_ms + (heard ? 10 : 60) + sim_delay(sim, 0, 10);
                sim_later_add(sim, n, &it);
            }
        }
    }
}

void sim_deliver(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    int msg = node->in[node->in_head].msg;

    node->in_head = (node->in_head + 1) % SIM_IN;
    node->in_count--;
    sim_deliver_msg(sim, n, msg);
    sim_msg_drop(sim, msg);
}

/* Pacemaker's fencer begins with `who`. */
void sim_fencing_begins(struct sim *sim, unsigned n, unsigned who, bool earlier)
{
    kmr_group_fencing_begins(&sim->node[n].group, sim->node[who].name, earlier,
                             sim->now_ms);
}

/* Pacemaker's fencer says that `who` was power-fenced. */
void sim_fenced(struct sim *sim, unsigned n, unsigned who)
{
    struct kmr_event event = { .type = KMR_EVENT_FENCED };
    enum kmr_fencing fencing =
        kmr_group_fenced(&sim->node[n].group, sim->node[who].name, sim->now_ms);

    sim_say(sim, "%s is told that %s was fenced%s", sim->node[n].name,
            sim->node[who].name,
            fencing == KMR_FENCING_EFFECTIVE  ? ""
            : fencing == KMR_FENCING_DEFERRED ? ", and still sees it"
                                              : ": its boot before this one");
    if (fencing == KMR_FENCING_EFFECTIVE) {
        kmr_text_set(event.fenced.node, sizeof(event.fenced.node),
                     sim->node[who].name);
        sim_step(sim, n, &event);
    }
}
