/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "cluster.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "core/ocf.h"
#include "core/message.h"
#include "core/text.h"

static void note_running(struct sim *sim)
{
    unsigned running = 0;

    for (unsigned i = 0; i < SIM_NODES; i++) {
        running += sim->nodes[i].qemu.exists && sim->nodes[i].qemu.running;
    }
    if (running > sim->max_running) {
        sim->max_running = running;
    }
}

static void send_msg(struct sim *sim, unsigned from, const struct kmr_msg *msg)
{
    struct sim_msg *slot;

    if (!sim->nodes[from].present) {
        return;
    }
    assert_true(sim->count < SIM_QUEUE);
    slot = &sim->queue[(sim->head + sim->count++) % SIM_QUEUE];
    slot->msg = *msg;
    slot->from = from;
    kmr_text_set(slot->msg.node, sizeof(slot->msg.node), sim->nodes[from].name);
}

static void tell_peers(struct sim *sim, unsigned about)
{
    struct sim_node *node = &sim->nodes[about];

    for (unsigned i = 0; i < SIM_NODES; i++) {
        struct kmr_event event = { .type = KMR_EVENT_PEER };

        if (i == about || !sim->nodes[i].name[0] || !sim->nodes[i].present ||
            (!node->present &&
             !kmr_pair_peer(&sim->nodes[i].pair, node->name))) {
            continue; /* or not heard since its kemarid began */
        }
        snprintf(event.peer.node, sizeof(event.peer.node), "%s", node->name);
        event.peer.boot = node->boot;
        event.peer.present = node->present;
        event.peer.up = node->present || node->powered;
        event.peer.started = node->pair.want != KMR_WANT_STOPPED;
        event.peer.idle = node->pair.phase == KMR_PHASE_IDLE;
        event.peer.has_qemu = kmr_phase_has_qemu(node->pair.phase);
        event.peer.reported = node->present;
        event.peer.unmanaged = node->pair.unmanaged;
        event.peer.replica = node->pair.disks.replica;
        sim_step(sim, i, &event);
        if (node->present) {
            event = (struct kmr_event){ .type = KMR_EVENT_RECORD };
            strcpy(event.record.node, node->name);
            kmr_text_set(event.record.voter, sizeof(event.record.voter),
                         node->pair.leaving ? "" : node->pair.consensus.id);
            event.record.value = node->pair.consensus.record;
            sim_step(sim, i, &event);
        }
    }
}

static struct sim_node *by_instance(struct sim *sim, const char *id)
{
    for (unsigned i = 0; i < SIM_NODES; i++) {
        if (sim->nodes[i].qemu.exists &&
            strcmp(sim->nodes[i].qemu.id, id) == 0) {
            return &sim->nodes[i];
        }
    }
    return NULL;
}

static unsigned index_of(struct sim *sim, struct sim_node *node)
{
    return (unsigned)(node - sim->nodes);
}

static void done(struct sim *sim, unsigned index, const struct kmr_effect *eff,
                 bool ok, const char *reason)
{
    struct kmr_event event = { .type = KMR_EVENT_DONE };

    event.done.command = eff->command;
    event.done.tag = eff->tag;
    event.done.ok = ok;
    snprintf(event.reason, sizeof(event.reason), "%s", reason);
    sim_step(sim, index, &event);
}

/* An order to the QEMU of a node, by the engine's contract. */
static void order(struct sim *sim, unsigned index, const struct kmr_effect *eff)
{
    struct sim_node *node = &sim->nodes[index];
    struct sim_qemu *qemu = &node->qemu;
    struct sim_node *peer;

    if (node->mute) {
        node->waiting = eff->command;
        return;
    }
    switch (eff->command) {
    case KMR_COMMAND_CREATE_PRIMARY:
        if (node->create_fails) {
            qemu->exists = true; /* to be reaped */
            done(sim, index, eff, false, "no BIOS");
            return;
        } /* fall through */
    case KMR_COMMAND_CREATE_STANDBY:
        assert_false(qemu->exists);
        memset(qemu, 0, sizeof(*qemu));
        qemu->exists = true;
        qemu->running = eff->command == KMR_COMMAND_CREATE_PRIMARY;
        snprintf(qemu->id, sizeof(qemu->id), "%s", eff->id);
        note_running(sim);
        break;
    case KMR_COMMAND_PREPARE:
        assert_true(eff->generation > qemu->generation);
        qemu->generation = eff->generation;
        qemu->role = KMR_ENGINE_ROLE_STANDBY;
        snprintf(qemu->peer, sizeof(qemu->peer), "%s", eff->peer);
        break;
    case KMR_COMMAND_SYNC:
        assert_true(eff->generation > qemu->generation);
        peer = by_instance(sim, eff->peer);
        if (node->sync_fails || !peer) {
            done(sim, index, eff, false, "no connection");
            return;
        }
        assert_string_equal(peer->qemu.peer, qemu->id);
        qemu->generation = eff->generation;
        qemu->role = KMR_ENGINE_ROLE_PRIMARY;
        snprintf(qemu->peer, sizeof(qemu->peer), "%s", eff->peer);
        done(sim, index, eff, true, "");
        if (peer->receives) {
            return;
        }
        sim_engine(sim, index_of(sim, peer), KMR_ENGINE_SYNCING, "");
        if (!peer->loads_slowly) {
            sim_engine(sim, index_of(sim, peer), KMR_ENGINE_SYNCHRONIZED, "");
        }
        if (!node->copies) {
            sim_engine(sim, index, KMR_ENGINE_IN_SYNC, "");
        }
        return;
    case KMR_COMMAND_CONFIRM:
        assert_true(eff->generation > qemu->generation);
        assert_int_equal(qemu->state, KMR_ENGINE_IN_SYNC);
        qemu->generation = eff->generation;
        done(sim, index, eff, true, "");
        sim_engine(sim, index, KMR_ENGINE_PROTECTED, "");
        return;
    case KMR_COMMAND_RELEASE:
        assert_true(eff->generation > qemu->generation);
        assert_int_equal(qemu->role, KMR_ENGINE_ROLE_PRIMARY);
        qemu->generation = eff->generation;
        qemu->role = KMR_ENGINE_ROLE_NONE;
        qemu->frozen = false;
        qemu->running = true;
        note_running(sim);
        break;
    case KMR_COMMAND_TAKEOVER:
        assert_true(eff->generation > qemu->generation);
        assert_int_equal(qemu->role, KMR_ENGINE_ROLE_STANDBY);
        assert_true(qemu->state == KMR_ENGINE_SYNCHRONIZED ||
                    qemu->state == KMR_ENGINE_PRIMARY_LOST);
        qemu->generation = eff->generation;
        done(sim, index, eff, true, "");
        qemu->role = KMR_ENGINE_ROLE_NONE;
        qemu->running = true;
        note_running(sim);
        sim_engine(sim, index, KMR_ENGINE_RUNNING, "");
        return;
    case KMR_COMMAND_HANDOVER:
        assert_true(eff->generation > qemu->generation);
        qemu->generation = eff->generation;
        qemu->frozen = true;
        qemu->running = false;
        done(sim, index, eff, true, "");
        sim_engine(sim, index, KMR_ENGINE_HANDED_OVER, "");
        return;
    case KMR_COMMAND_RETRY_IO:
    case KMR_COMMAND_REPORT_IO:
    case KMR_COMMAND_RESTART:
        assert_true(eff->generation > qemu->generation);
        assert_false(qemu->frozen);
        qemu->generation = eff->generation;
        if (eff->command != KMR_COMMAND_RESTART) {
            qemu->reports = eff->command == KMR_COMMAND_REPORT_IO;
        }
        done(sim, index, eff, true, "");
        if (eff->command != KMR_COMMAND_RETRY_IO || !node->bad_disk) {
            sim_guest(sim, index, KMR_RUN_RUNNING, "");
        }
        return;
    case KMR_COMMAND_DUMP:
    case KMR_COMMAND_RESERVE:
    case KMR_COMMAND_PREEMPT:
        break;
    case KMR_COMMAND_SHUTDOWN:
        done(sim, index, eff, true, "");
        if (node->deaf > 0) {
            node->deaf--;
        } else {
            sim_event(sim, index, KMR_EVENT_POWEROFF, false);
        }
        return;
    case KMR_COMMAND_QUERY:
        sim_engine(sim, index, qemu->state, "");
        break;
    case KMR_COMMAND_NONE:
        break;
    }
    done(sim, index, eff, true, "");
}

/* Nobody touches the images here; tests/sim does that. */
static void store(struct sim *sim, unsigned index)
{
    const struct kmr_metadata *meta =
        &sim->nodes[index].pair.disks.request.meta;
    struct kmr_event event = {
        .type = KMR_EVENT_REPLICA,
        .replica.ok = true,
        .replica.state = { .meta = *meta,
                           .images = KMR_IMAGES_INTACT,
                           .empty = meta->instance == 0,
                           .defined_vm = 1 },
    };

    sim_step(sim, index, &event);
}

static void effect(struct sim *sim, unsigned index,
                   const struct kmr_effect *eff)
{
    struct sim_node *node = &sim->nodes[index];
    size_t used = strlen(sim->trace);
    struct kmr_msg msg;

    switch (eff->type) {
    case KMR_EFFECT_COMMAND:
        order(sim, index, eff);
        return;
    case KMR_EFFECT_KILL:
        if (!node->mute) {
            sim_kill_qemu(sim, index);
        }
        return;
    case KMR_EFFECT_PAXOS:
    case KMR_EFFECT_INVITE:
    case KMR_EFFECT_DEATH:
    case KMR_EFFECT_FROZEN:
    case KMR_EFFECT_READY:
    case KMR_EFFECT_REFUSE:
    case KMR_EFFECT_DROP:
    case KMR_EFFECT_HANDOVER:
    case KMR_EFFECT_TAKEOVER:
        kmr_message_from_effect(&node->pair, eff, &msg);
        send_msg(sim, index, &msg);
        return;
    case KMR_EFFECT_TRANSITION:
        snprintf(sim->trace + used, sizeof(sim->trace) - used,
                 "%s %s -> %s (%s)\n", node->name, kmr_phase_text(eff->from),
                 kmr_phase_text(eff->to), eff->reason);
        return;
    case KMR_EFFECT_LOG:
        snprintf(sim->trace + used, sizeof(sim->trace) - used, "%s %s\n",
                 node->name, eff->reason);
        return;
    case KMR_EFFECT_STORE: /* It has come before the start of a QEMU. */
    case KMR_EFFECT_PERSIST:
        return;
    case KMR_EFFECT_BUG:
        fail_msg("%s: %s -> %s: %s", node->name, kmr_phase_text(eff->from),
                 kmr_phase_text(eff->to), eff->reason);
        return;
    }
}

void sim_step(struct sim *sim, unsigned index, struct kmr_event *event)
{
    struct sim_node *node = &sim->nodes[index];
    struct kmr_effects *effects = malloc(sizeof(*effects));
    enum kmr_phase phase = node->pair.phase;
    enum kmr_want want = node->pair.want;
    bool stranger = node->pair.unmanaged;

    assert_non_null(effects);
    event->now_ms = sim->now_ms;
    snprintf(event->fresh, sizeof(event->fresh),
             "00000000-0000-4000-8000-%012u", ++sim->fresh);
    kmr_pair_step(&node->pair, event, effects);
    if (node->pair.disks.request.op != KMR_STORE_NONE) {
        store(sim, index);
    }
    for (unsigned i = 0; i < effects->count; i++) {
        effect(sim, index, &effects->list[i]);
    }
    free(effects);
    if (node->pair.phase != phase || node->pair.want != want ||
        node->pair.unmanaged != stranger || event->type == KMR_EVENT_REPLICA) {
        struct kmr_msg msg = { .type = KMR_MSG_STATUS };

        send_msg(sim, index, &msg);
    }
}

static void deliver(struct sim *sim, unsigned index, const struct kmr_msg *msg)
{
    struct kmr_event event;

    if (kmr_message_to_event(msg, sim->nodes[index].name, &event)) {
        sim_step(sim, index, &event);
    }
}

static void drain(struct sim *sim)
{
    while (sim->count > 0) {
        struct sim_msg msg = sim->queue[sim->head];

        sim->head = (sim->head + 1) % SIM_QUEUE;
        sim->count--;
        if (msg.msg.type == KMR_MSG_STATUS) {
            tell_peers(sim, msg.from);
            continue;
        }
        for (unsigned i = 0; i < SIM_NODES; i++) {
            if (sim->nodes[i].present) {
                deliver(sim, i, &msg.msg);
            }
        }
    }
}

void sim_run(struct sim *sim, uint64_t ms)
{
    uint64_t end = sim->now_ms + ms;
    unsigned late = 0;

    drain(sim);
    for (;;) {
        uint64_t next = 0;
        unsigned who = 0;

        for (unsigned i = 0; i < SIM_NODES; i++) {
            uint64_t when = kmr_pair_deadline(&sim->nodes[i].pair);

            if (sim->nodes[i].present && when != 0 &&
                (next == 0 || when < next)) {
                next = when;
                who = i;
            }
        }
        if (next == 0 || next > end || sim->now_ms >= end) {
            break;
        }
        if (next > sim->now_ms) {
            sim->now_ms = next;
        } else {
            /* A deadline that is not taken back when it has come. */
            assert_true(++late < 100);
            sim->now_ms++;
        }
        sim_event(sim, who, KMR_EVENT_TICK, false);
        drain(sim);
    }
    if (sim->now_ms < end) {
        sim->now_ms = end;
    }
}

void sim_event(struct sim *sim, unsigned node, enum kmr_event_type type,
               bool flag)
{
    struct kmr_event event = { .type = type };

    if (type == KMR_EVENT_START) {
        event.start.nonpromotable = flag;
    } else if (type == KMR_EVENT_PROMOTE) {
        event.promote.disks_unusable = flag;
    } else if (type == KMR_EVENT_DEMOTE) {
        event.demote.hand_over = flag;
    } else if (type == KMR_EVENT_STOP) {
        event.stop.hand_over = flag;
    } else if (type == KMR_EVENT_UNMANAGED) {
        event.unmanaged.exists = flag;
    }

    snprintf(event.reason, sizeof(event.reason), "asked");
    sim_step(sim, node, &event);
}

void sim_engine(struct sim *sim, unsigned node, enum kmr_engine state,
                const char *reason)
{
    struct sim_qemu *qemu = &sim->nodes[node].qemu;
    struct kmr_event event = { .type = KMR_EVENT_ENGINE };

    qemu->state = state == KMR_ENGINE_RUNNING ? KMR_ENGINE_NONE : state;
    event.engine.state = state;
    event.engine.role = qemu->role;
    event.engine.generation = qemu->generation;
    event.engine.checkpoint = 1;
    memcpy(event.engine.id, qemu->id, sizeof(event.engine.id));
    memcpy(event.engine.peer, qemu->peer, sizeof(event.engine.peer));
    snprintf(event.reason, sizeof(event.reason), "%s", reason);
    sim_step(sim, node, &event);
}

void sim_fenced(struct sim *sim, unsigned node)
{
    for (unsigned i = 0; i < SIM_NODES; i++) {
        struct kmr_event event = { .type = KMR_EVENT_FENCED };

        if (i == node || !sim->nodes[i].present) {
            continue;
        }
        snprintf(event.fenced.node, sizeof(event.fenced.node), "%s",
                 sim->nodes[node].name);
        sim_step(sim, i, &event);
    }
    drain(sim);
}

void sim_kill_qemu(struct sim *sim, unsigned index)
{
    struct sim_node *node = &sim->nodes[index];
    struct sim_node *peer = by_instance(sim, node->qemu.peer);
    enum kmr_engine_role role = node->qemu.role;
    struct kmr_event event = { .type = KMR_EVENT_REAPED };

    if (!node->qemu.exists) {
        return;
    }
    memset(&node->qemu, 0, sizeof(node->qemu));
    if (peer && role == KMR_ENGINE_ROLE_PRIMARY &&
        peer->qemu.state == KMR_ENGINE_SYNCHRONIZED) {
        sim_engine(sim, index_of(sim, peer), KMR_ENGINE_PRIMARY_LOST,
                   "connection reset");
    } else if (peer && role == KMR_ENGINE_ROLE_STANDBY &&
               (peer->qemu.state == KMR_ENGINE_PROTECTED ||
                peer->qemu.state == KMR_ENGINE_IN_SYNC)) {
        sim_engine(sim, index_of(sim, peer), KMR_ENGINE_HOLDING,
                   "connection reset");
    }
    snprintf(event.reason, sizeof(event.reason), "QEMU is dead");
    if (node->present) {
        sim_step(sim, index, &event);
    }
}

static void tell_cluster(struct sim *sim)
{
    unsigned named = 0, there = 0;

    for (unsigned i = 0; i < SIM_NODES; i++) {
        named += sim->nodes[i].name[0] != '\0';
        there += sim->nodes[i].present;
    }
    for (unsigned i = 0; i < SIM_NODES; i++) {
        struct kmr_event event = { .type = KMR_EVENT_CLUSTER };

        event.cluster.quorate = sim->nodes[i].quorate;
        event.cluster.synced = true;
        event.cluster.nodes = named;
        event.cluster.online = there;
        if (sim->nodes[i].present) {
            sim_step(sim, i, &event);
        }
    }
}

void sim_kemarid_dies(struct sim *sim, unsigned index)
{
    drain(sim);
    sim->nodes[index].present = false;
    tell_peers(sim, index);
    tell_cluster(sim);
    drain(sim);
}

void sim_power_cut(struct sim *sim, unsigned index)
{
    sim->nodes[index].present = false;
    sim->nodes[index].powered = false;
    sim_kill_qemu(sim, index);
    sim_kemarid_dies(sim, index);
}

static void join(struct sim *sim, unsigned index)
{
    struct sim_node *node = &sim->nodes[index];

    node->present = node->powered = true;
    for (unsigned i = 0; i < SIM_NODES && sim->nodes[i].name[0]; i++) {
        tell_peers(sim, i);
    }
    node->quorate = true;
    tell_cluster(sim);
    drain(sim);
}

/* What is on disk; the rest is forgotten. */
static void from_file(struct kmr_pair *pair, const struct kmr_consensus *old)
{
    pair->consensus.record = old->record;
    pair->consensus.writes = old->writes;
    pair->consensus.promised = old->promised;
    pair->consensus.accepted = old->accepted;
    pair->consensus.value = old->value;
    memcpy(pair->consensus.id, old->id, sizeof(old->id));
}

void sim_boot(struct sim *sim, unsigned index)
{
    struct sim_node *node = &sim->nodes[index];
    struct kmr_consensus old = node->pair.consensus;

    node->boot++;
    kmr_pair_init(&node->pair, "vm0", node->name, node->boot);
    from_file(&node->pair, &old);
    join(sim, index);
}

void sim_kemarid_back(struct sim *sim, unsigned index)
{
    struct sim_node *node = &sim->nodes[index];
    struct kmr_pair old = node->pair;

    kmr_pair_init(&node->pair, "vm0", node->name, node->boot);
    from_file(&node->pair, &old.consensus);
    node->pair.want = old.want;
    node->pair.nonpromotable = old.nonpromotable;
    node->pair.policy = old.policy;
    node->pair.phase =
        old.want == KMR_WANT_STOPPED ? KMR_PHASE_STOPPED : KMR_PHASE_IDLE;
    if (node->qemu.exists) {
        struct kmr_event event = { .type = KMR_EVENT_ADOPT };

        memcpy(event.adopt.id, node->qemu.id, sizeof(event.adopt.id));
        sim_step(sim, index, &event);
    }
    join(sim, index);
}

void sim_init(struct sim *sim, unsigned nodes)
{
    memset(sim, 0, sizeof(*sim));
    sim->now_ms = 1000;
    for (unsigned i = 0; i < nodes; i++) {
        struct sim_node *node = &sim->nodes[i];

        snprintf(node->name, sizeof(node->name), "node%u", i + 1);
        node->boot = 100 + i;
        kmr_pair_init(&node->pair, "vm0", node->name, node->boot);
        node->powered = true;
    }
    for (unsigned i = 0; i < nodes; i++) {
        join(sim, i);
    }
}
