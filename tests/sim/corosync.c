/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The model of corosync: membership and totally ordered multicast. See
 * corosync.h.
 */
#include "corosync.h"

#include <string.h>

#include "core/message.h"
#include "core/text.h"
#include "heartbeat.h"
#include "rng.h"
#include "scheduler.h"
#include "trace.h"
#include "world.h"

/* ---- Messages ---- */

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
    sim_world_fail(sim, "too many messages in flight");
    return SIM_POOL - 1;
}

static void put_u16(uint8_t *at, unsigned value)
{
    at[0] = (uint8_t)(value >> 8);
    at[1] = (uint8_t)value;
}

/*
 * Rewrites a message as the next wire version would encode it. That version
 * appends data if all nodes understand it.
 */
static void make_newer(struct sim_msg *entry, uint16_t version)
{
    put_u16(entry->bytes + KMR_WIRE_HEADER, KMR_WIRE_VERSION + 1);
    if (version > KMR_WIRE_VERSION && entry->len + 4u < sizeof(entry->bytes)) {
        put_u16(entry->bytes + 4, version);
        memset(entry->bytes + entry->len, 0xff, 4);
        entry->len = (uint16_t)(entry->len + 4);
        put_u16(entry->bytes + 10, entry->len);
    }
}

int sim_corosync_encode(struct sim *sim, unsigned n, struct kmr_msg *msg)
{
    struct sim_node *node = &sim->node[n];
    int index = new_slot(sim);
    struct sim_msg *entry = &sim->pool[index];
    uint16_t version =
        kmr_group_wire_version(&node->group,
                               (uint16_t)(KMR_WIRE_VERSION + node->newer));

    kmr_text_set(msg->node, sizeof(msg->node), node->name);
    msg->boot = node->boot;
    msg->version = version < KMR_WIRE_VERSION ? version : KMR_WIRE_VERSION;
    entry->kind = SIM_MSG;
    entry->from = (uint8_t)n;
    entry->type = msg->type;
    entry->len =
        (uint16_t)kmr_wire_encode(msg, entry->bytes, sizeof(entry->bytes));
    if (entry->len == 0) {
        sim_world_fail(sim, "%s: cannot encode a %s message", node->name,
                       kmr_msg_text(msg->type));
    } else if (node->newer) {
        make_newer(entry, version);
    }
    return index;
}

void sim_corosync_unref(struct sim *sim, int msg)
{
    if (sim->pool[msg].refs > 0) {
        sim->pool[msg].refs--;
    }
    while (sim->pool_top > 0 && sim->pool[sim->pool_top - 1].refs == 0) {
        sim->pool_top--;
    }
}

bool sim_corosync_connected(const struct sim *sim, unsigned a, unsigned b)
{
    return sim->node[a].power && sim->node[b].power &&
           sim->cluster[a] == sim->cluster[b];
}

/* Sends a message outside of corosync. Datagrams can be lost or late. */
static void send_datagrams(struct sim *sim, unsigned n, int msg)
{
    for (unsigned m = 0; m < sim->nodes; m++) {
        struct sim_deferred entry = { .kind = SIM_DEFERRED_DATAGRAM,
                                      .subject = msg };

        if (sim_corosync_connected(sim, n, m) && sim->node[m].kemarid &&
            !sim_rng_chance(sim, 5)) {
            entry.at_ms =
                sim->now_ms +
                sim_rng_delay(sim, 0, sim_rng_chance(sim, 3) ? 2000 : 1);
            sim->pool[msg].refs++;
            sim_scheduler_defer(sim, m, &entry);
        }
    }
}

void sim_corosync_send(struct sim *sim, unsigned n, int msg)
{
    struct sim_node *node = &sim->node[n];

    if (!node->kemarid) {
        sim_corosync_unref(sim, msg);
        return;
    }
    if (sim->faults.heartbeats && kmr_msg_is_urgent(sim->pool[msg].type) &&
        /* The kept seeds are older than datagrams other than votes. */
        (sim->pool[msg].type == KMR_MSG_PAXOS || sim->faults.spares)) {
        send_datagrams(sim, n, msg);
    }
    if (node->out_count == SIM_SEND_QUEUE) {
        sim_world_fail(sim, "%s: too many messages to send", node->name);
        sim_corosync_unref(sim, msg);
        return;
    }
    if (node->out_count == 0) {
        node->out_ms = sim->now_ms + sim_rng_delay(sim, 0, 2);
    }
    node->out[node->out_count++] = (int16_t)msg;
}

void sim_corosync_send_status(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    bool written = node->has_file &&
                   kmr_text_equal(node->disk.id, node->pair.consensus.id);
    static struct kmr_pair_status status; /* too large for the stack */
    struct kmr_msg msg = {
        .type = KMR_MSG_STATUS,
        .last = true,
        .count = 1,
        .pairs = &status,
        .load = node->load,
    };

    kmr_message_status(&node->pair, written ? node->disk.id : "", &status);
    node->status_ms = sim->now_ms + 5000;
    sim_corosync_send(sim, n, sim_corosync_encode(sim, n, &msg));
}

bool sim_corosync_can_multicast(const struct sim *sim, unsigned n)
{
    for (unsigned m = 0; m < sim->nodes; m++) {
        if ((sim->node[n].corosync & (1u << m)) &&
            !sim_corosync_connected(sim, n, m)) {
            return false;
        }
    }
    return true;
}

/* Appends a message to the ordered receive queue of node `n`. */
static void enqueue(struct sim *sim, unsigned n, int msg, uint64_t delay_ms)
{
    struct sim_node *node = &sim->node[n];
    struct sim_delivery *item;
    uint64_t at_ms = sim->now_ms + delay_ms + node->script.lag_ms;

    if (node->in_count == SIM_RECV_QUEUE) {
        sim_world_fail(sim, "%s: too many messages to deliver", node->name);
        return;
    }
    if (node->in_count > 0) {
        item = &node->in[(node->in_head + node->in_count - 1) % SIM_RECV_QUEUE];
        at_ms = item->at_ms > at_ms ? item->at_ms : at_ms;
    }
    item = &node->in[(node->in_head + node->in_count++) % SIM_RECV_QUEUE];
    item->at_ms = at_ms;
    item->msg = (int16_t)msg;
    sim->pool[msg].refs++;
}

/*
 * May lose, delay or duplicate a message. Corosync never does so, but safety
 * must not depend on that. Returns true to skip the regular delivery.
 */
static bool misdeliver(struct sim *sim, unsigned n, int msg)
{
    struct sim_deferred stray = { .kind = SIM_DEFERRED_REORDERED,
                                  .subject = msg };
    uint32_t roll = sim_rng_below(sim, 100);

    if (roll < 10) {
        sim_trace_log(sim, "(lost on the way to %s)", sim->node[n].name);
        return true;
    }
    if (roll < 30) {
        stray.at_ms =
            sim->now_ms + sim_rng_delay(sim, 0, roll < 20 ? 20 : 1500);
        sim->pool[msg].refs++;
        sim_scheduler_defer(sim, n, &stray);
        return roll < 25; /* Otherwise the message arrives twice. */
    }
    return false;
}

void sim_corosync_multicast(struct sim *sim, unsigned n)
{
    struct sim_node *node = &sim->node[n];
    int msg = node->out[0];
    const struct sim_msg *entry = &sim->pool[msg];

    node->out_count--;
    memmove(node->out, node->out + 1, node->out_count * sizeof(node->out[0]));
    node->out_ms = sim->now_ms;
    for (unsigned m = 0; m < sim->nodes; m++) {
        if (!(node->corosync & (1u << m)) || !sim->node[m].kemarid) {
            continue;
        }
        if (entry->type == KMR_MSG_PAXOS && sim->faults.paxos &&
            !sim->faults.quiet && misdeliver(sim, m, msg)) {
            continue;
        }
        enqueue(sim, m, msg,
                m == n
                    ? 0
                    : sim_rng_delay(sim, 1, sim_rng_chance(sim, 2) ? 60 : 3));
    }
    sim_corosync_unref(sim, msg);
}

/* ---- Membership ---- */

static void notify(struct sim *sim, unsigned n, enum sim_msg_kind kind,
                   uint16_t mask)
{
    int msg = new_slot(sim);

    sim->pool[msg].kind = kind;
    sim->pool[msg].type = KMR_MSG_COUNT;
    sim->pool[msg].mask = mask;
    enqueue(sim, n, msg, sim_rng_delay(sim, 0, 3));
    sim_corosync_unref(sim, msg);
}

static uint16_t daemon_mask(const struct sim *sim, uint16_t corosync)
{
    uint16_t mask = 0;

    for (unsigned m = 0; m < sim->nodes; m++) {
        if ((corosync & (1u << m)) && sim->node[m].kemarid) {
            mask |= (uint16_t)(1u << m);
        }
    }
    return mask;
}

void sim_corosync_group_changed(struct sim *sim, unsigned n)
{
    uint16_t corosync = sim->node[n].corosync;

    for (unsigned m = 0; m < sim->nodes; m++) {
        if ((corosync & (1u << m)) && sim->node[m].kemarid &&
            sim->node[m].corosync == corosync) {
            if (m == n) {
                notify(sim, m, SIM_QUORUM, corosync);
            }
            notify(sim, m, SIM_MEMBERS, daemon_mask(sim, corosync));
        }
    }
}

void sim_corosync_links_changed(struct sim *sim, bool slowly)
{
    sim_heartbeat_links_changed(sim);
    if (sim->reform_ms == 0) {
        sim->reform_ms = sim->now_ms + (slowly ? sim_rng_delay(sim, 1000, 2500)
                                               : sim_rng_delay(sim, 50, 800));
    }
}

void sim_corosync_reform(struct sim *sim)
{
    sim->reform_ms = 0;
    for (unsigned n = 0; n < sim->nodes; n++) {
        uint16_t mask = 0;

        for (unsigned m = 0; m < sim->nodes; m++) {
            if (sim_corosync_connected(sim, n, m)) {
                mask |= (uint16_t)(1u << m);
            }
        }
        if (!sim->node[n].power || mask == sim->node[n].corosync) {
            continue;
        }
        sim_trace_log(sim, "%s corosync: members %x", sim->node[n].name, mask);
        sim->node[n].corosync = mask;
        sim->node[n].wait_for_all &= (mask & (mask - 1)) == 0;
        if (sim->node[n].kemarid) {
            notify(sim, n, SIM_QUORUM, mask);
            notify(sim, n, SIM_MEMBERS, daemon_mask(sim, mask));
        }
    }
}
