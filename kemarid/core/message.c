/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Turns a pair's effects into messages, and messages into events. */
#include "core/message.h"

#include <string.h>

#include "core/owner_spare.h"
#include "core/side_health.h"
#include "core/text.h"

/*
 * Each of these messages is an effect on its sender and an event on its
 * receivers.
 */
static const struct {
    enum kmr_msg_type msg;
    enum kmr_effect_type effect;
    enum kmr_event_type event;
} messages[] = {
    { KMR_MSG_PAXOS, KMR_EFFECT_PAXOS, KMR_EVENT_PAXOS },
    { KMR_MSG_DEATH, KMR_EFFECT_DEATH, KMR_EVENT_DEAD },
    { KMR_MSG_FROZEN, KMR_EFFECT_FROZEN, KMR_EVENT_FROZEN },
    { KMR_MSG_INVITE, KMR_EFFECT_INVITE, KMR_EVENT_INVITE },
    { KMR_MSG_READY, KMR_EFFECT_READY, KMR_EVENT_READY },
    { KMR_MSG_REFUSE, KMR_EFFECT_REFUSE, KMR_EVENT_REFUSED },
    { KMR_MSG_DROP, KMR_EFFECT_DROP, KMR_EVENT_DROP },
    { KMR_MSG_HANDOVER, KMR_EFFECT_HANDOVER, KMR_EVENT_HANDOVER },
    { KMR_MSG_TAKEOVER, KMR_EFFECT_TAKEOVER, KMR_EVENT_TAKEOVER },
    { KMR_MSG_JOIN, KMR_EFFECT_JOIN, KMR_EVENT_JOIN },
    { KMR_MSG_DISMISS, KMR_EFFECT_DISMISS, KMR_EVENT_DISMISS },
};
#define MESSAGES (sizeof(messages) / sizeof(messages[0]))

bool kmr_message_from_effect(const struct kmr_pair *pair,
                             const struct kmr_effect *effect,
                             struct kmr_msg *ret_msg)
{
    unsigned i = 0;

    while (i < MESSAGES && messages[i].effect != effect->type) {
        i++;
    }
    if (i == MESSAGES) {
        return false;
    }
    memset(ret_msg, 0, sizeof(*ret_msg));
    ret_msg->type = messages[i].msg;
    kmr_text_set(ret_msg->vm, sizeof(ret_msg->vm), pair->vm);
    /* `id` and `peer` are UUIDs of QEMUs. effect.h gives their roles. */
    kmr_text_set(ret_msg->id, sizeof(ret_msg->id), effect->id);
    kmr_text_set(ret_msg->peer, sizeof(ret_msg->peer), effect->peer);
    kmr_text_set(ret_msg->target, sizeof(ret_msg->target), effect->node);
    kmr_text_set(ret_msg->reason, sizeof(ret_msg->reason), effect->reason);
    ret_msg->generation = effect->generation;
    ret_msg->paxos = effect->paxos;
    ret_msg->moving = effect->moving;
    ret_msg->spare = effect->spare;
    ret_msg->postcopy =
        effect->moving && kmr_migration_uses_postcopy(pair->migration);
    ret_msg->reason_code = (uint8_t)effect->reason_code;
    return true;
}

void kmr_message_status(const struct kmr_pair *pair, const char *voter,
                        struct kmr_pair_status *ret_status)
{
    enum kmr_reason_code code = kmr_pair_reason_code(pair);

    memset(ret_status, 0, sizeof(*ret_status));
    kmr_text_set(ret_status->vm, sizeof(ret_status->vm), pair->vm);
    ret_status->phase = (uint8_t)pair->phase;
    ret_status->want = (uint8_t)pair->want;
    if (kmr_phase_has_qemu(pair->phase)) {
        kmr_text_set(ret_status->instance, sizeof(ret_status->instance),
                     pair->instance);
    }
    kmr_text_set(ret_status->reason, sizeof(ret_status->reason),
                 kmr_pair_reason(pair));
    kmr_side_health_explain(pair, ret_status->reason, &code);
    ret_status->reason_code = (uint8_t)code;
    if (kmr_text_equal(ret_status->reason, pair->reason)) {
        ret_status->wait = pair->wait;
    } else if (pair->failure[0] != '\0' &&
               kmr_text_equal(ret_status->reason, pair->failure)) {
        ret_status->wait = pair->failure_wait;
    }
    ret_status->side = kmr_side_health_report(pair);
    ret_status->abstains = pair->side.sample.abstains;
    kmr_text_set(ret_status->run_state, sizeof(ret_status->run_state),
                 kmr_run_state_text(pair->fault.run));
    ret_status->record = pair->consensus.record;
    /* A node that is leaving the consensus no longer offers its vote. */
    if (!pair->leaving) {
        kmr_text_set(ret_status->voter, sizeof(ret_status->voter), voter);
    }
    ret_status->unmanaged = pair->unmanaged;
    ret_status->draining = pair->drain_ms != 0;
    ret_status->memory_mib = pair->demand.memory_mib;
    ret_status->disk_mib = pair->demand.disk_mib;
    ret_status->no_space = pair->demand.no_space;
    ret_status->replica = pair->disks.replica;
    ret_status->spare = kmr_owner_spare_status(pair);
}

uint64_t kmr_message_spare_digest(const struct kmr_pair *pair)
{
    const struct kmr_spare *spare = &pair->spare;
    const unsigned parts[] = { spare->is_local,   spare->listens,
                               spare->feed.state, spare->choice.stage,
                               spare->obstacle,   spare->failures };

    return kmr_fnv1a(KMR_FNV1A_INIT, parts, sizeof(parts));
}

/* Copies the members of `msg` that an event of its type carries. */
static void copy_payload(const struct kmr_msg *msg, struct kmr_event *event)
{
    if (event->type == KMR_EVENT_PAXOS) {
        kmr_text_set(event->paxos.node, sizeof(event->paxos.node), msg->node);
        event->paxos.message = msg->paxos;
    } else if (event->type == KMR_EVENT_DEAD) {
        kmr_text_set(event->dead.id, sizeof(event->dead.id), msg->id);
    } else if (event->type == KMR_EVENT_FROZEN) {
        kmr_text_set(event->frozen.id, sizeof(event->frozen.id), msg->id);
        event->frozen.generation = msg->generation;
    } else if (event->type == KMR_EVENT_INVITE) {
        kmr_text_set(event->invite.node, sizeof(event->invite.node), msg->node);
        kmr_text_set(event->invite.owner, sizeof(event->invite.owner),
                     msg->peer);
        kmr_text_set(event->invite.standby, sizeof(event->invite.standby),
                     msg->id);
        event->invite.migration = msg->moving;
        event->invite.postcopy = msg->postcopy;
        event->invite.spare = msg->spare;
    } else if (event->type == KMR_EVENT_JOIN ||
               event->type == KMR_EVENT_DISMISS) {
        kmr_text_set(event->spare.id, sizeof(event->spare.id), msg->id);
        kmr_text_set(event->spare.owner, sizeof(event->spare.owner), msg->peer);
        event->spare.generation = msg->generation;
    } else if (event->type == KMR_EVENT_READY ||
               event->type == KMR_EVENT_REFUSED) {
        kmr_text_set(event->invite_reply.id, sizeof(event->invite_reply.id),
                     msg->id);
        event->invite_reply.busy = msg->reason_code == KMR_REASON_QUEUED;
    } else if (event->type == KMR_EVENT_DROP) {
        kmr_text_set(event->drop.id, sizeof(event->drop.id), msg->id);
    }
}

bool kmr_message_to_event(const struct kmr_msg *msg, const char *node,
                          struct kmr_event *ret_event)
{
    unsigned i = 0;

    while (i < MESSAGES && messages[i].msg != msg->type) {
        i++;
    }
    if (i == MESSAGES ||
        (msg->type == KMR_MSG_INVITE && !kmr_text_equal(msg->target, node))) {
        return false;
    }
    memset(ret_event, 0, sizeof(*ret_event));
    ret_event->type = messages[i].event;
    copy_payload(msg, ret_event);
    if (msg->type == KMR_MSG_HANDOVER) {
        kmr_text_set(ret_event->reason, sizeof(ret_event->reason),
                     "requested by ");
        /* A standby that Pacemaker promotes sends no reason. */
        kmr_text_add(ret_event->reason, sizeof(ret_event->reason),
                     msg->reason[0] ? "an operator on " : "");
        kmr_text_add(ret_event->reason, sizeof(ret_event->reason), msg->node);
    } else {
        kmr_text_set(ret_event->reason, sizeof(ret_event->reason), msg->reason);
    }
    return true;
}

void kmr_message_to_record_event(const struct kmr_pair_status *status,
                                 const char *from, struct kmr_event *ret_event)
{
    memset(ret_event, 0, sizeof(*ret_event));
    ret_event->type = KMR_EVENT_RECORD;
    ret_event->record.value = status->record;
    kmr_text_set(ret_event->record.node, sizeof(ret_event->record.node), from);
    kmr_text_set(ret_event->record.voter, sizeof(ret_event->record.voter),
                 status->voter);
}
