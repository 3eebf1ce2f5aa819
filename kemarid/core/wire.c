/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Encodes and decodes the messages between the kemarids. Each walk_*() function
 * serves both directions; see wire_codec.h. `walk->out` is NULL when decoding.
 * The last argument of walk_name() and walk_uuid() allows an empty string.
 *
 * The order of the calls is the order on the wire. The fields are explained at
 * their structs: in ownership_record.h for the agreement on who runs a VM,
 * consensus.h for the votes on it, and replica.h for the version of a node's
 * disks.
 */
#include "core/wire.h"

#include <string.h>

#include "core/text.h"
#include "core/wire_codec.h"
#include "core/wire_node.h"
#include "core/wire_spare.h"

#define X(name, text) text,
KMR_TEXT_OF(kmr_msg_text, kmr_msg_type, KMR_MSGS(X))
KMR_TEXT_OF(kmr_mced_text, kmr_mced, KMR_MCED_STATES(X))
KMR_TEXT_OF(kmr_verify_action_text, kmr_verify_action, KMR_VERIFY_ACTIONS(X))
KMR_TEXT_OF(kmr_verify_state_text, kmr_verify_state, KMR_VERIFY_STATES(X))
#undef X

static void walk_inst(struct walk *walk, struct kmr_inst *inst)
{
    size_t part = begin_part(walk);

    walk_name(walk, inst->node, sizeof(inst->node), true);
    walk_uuid(walk, inst->id, true);
    walk_u64(walk, &inst->boot);
    walk_u64(walk, &inst->until);
    walk_bool(walk, &inst->dead);
    walk_bool(walk, &inst->frozen);
    end_part(walk, part);
}

/* The list of former owners is sent up to its first empty entry. */
static void walk_earlier(struct walk *walk, struct kmr_record *record)
{
    uint8_t count = 0;

    while (walk->out && count < KMR_EARLIER_MAX &&
           record->earlier[count].id[0] != '\0') {
        count++;
    }
    walk_u8(walk, &count);
    if (count > KMR_EARLIER_MAX) {
        walk->bad = true;
    }
    for (unsigned i = 0; !walk->bad && i < count; i++) {
        walk_inst(walk, &record->earlier[i]);
        if (record->earlier[i].id[0] == '\0') {
            walk->bad = true; /* An empty entry would hide the later ones. */
        }
    }
}

static void walk_voters(struct walk *walk, struct kmr_record *record)
{
    uint8_t count = walk->out ? (uint8_t)kmr_record_voters(record) : 0;

    walk_u8(walk, &count);
    if (count > KMR_VOTERS_MAX) {
        walk->bad = true;
    }
    for (unsigned i = 0; !walk->bad && i < count; i++) {
        walk_name(walk, record->voters[i].node, KMR_NODE_MAX, false);
        walk_uuid(walk, record->voters[i].id, false);
    }
}

/* These flags are in the mode byte. */
#define REPLICATED 0x80 /* disks=replicated */
#define RESERVED 0x40   /* disks=reserved: storage admits one writer. */
#define HAS_DATA 0x20   /* A struct kmr_data_version follows. */

static void walk_data(struct walk *walk, struct kmr_data_version *data)
{
    walk_u64(walk, &data->vm);
    walk_u64(walk, &data->timeline);
    walk_u64(walk, &data->epoch);
    walk_u64(walk, &data->min_epoch);
    walk_bool(walk, &data->in_sync);
    walk->bad |= data->vm == 0;
}

static void walk_record(struct walk *walk, struct kmr_record *record)
{
    size_t part = begin_part(walk);
    uint8_t mode =
        (uint8_t)(record->mode | (record->replicated ? REPLICATED : 0) |
                  (record->reserved ? RESERVED : 0) |
                  (record->data.vm != 0 ? HAS_DATA : 0));

    walk_u64(walk, &record->generation);
    walk_u8(walk, &mode);
    record->replicated = mode & REPLICATED;
    record->reserved = mode & RESERVED;
    if (mode & HAS_DATA) {
        walk_data(walk, &record->data);
    }
    mode &= (uint8_t) ~(REPLICATED | RESERVED | HAS_DATA);
    if (mode >= KMR_MODE_COUNT || (record->replicated && record->reserved)) {
        walk->bad = true;
        return;
    }
    record->mode = (enum kmr_mode)mode;
    walk_inst(walk, &record->owner);
    walk_inst(walk, &record->standby);
    walk_earlier(walk, record);
    walk_voters(walk, record);
    walk_u64(walk, &record->lineage);
    end_part(walk, part);
}

static void walk_ballot(struct walk *walk, struct kmr_ballot *ballot)
{
    walk_u32(walk, &ballot->round);
    /* Round 0 means "no ballot", and only then may the ID be empty. */
    walk_uuid(walk, ballot->id, ballot->round == 0);
}

static void walk_paxos(struct walk *walk, struct kmr_paxos *paxos)
{
    uint8_t kind = (uint8_t)paxos->kind;

    walk_u8(walk, &kind);
    walk_u64(walk, &paxos->generation);
    if (kind >= KMR_PAXOS_COUNT || paxos->generation == 0) {
        walk->bad = true;
        return;
    }
    paxos->kind = (enum kmr_paxos_kind)kind;
    walk_ballot(walk, &paxos->ballot);
    walk_ballot(walk, &paxos->other);
    walk_uuid(walk, paxos->id, true);
    walk_u64(walk, &paxos->writes);
    /*
     * PREPARE carries the last decided record. ACCEPT and DECIDED carry the new
     * one, and so does PROMISE if its sender has accepted one (`other`).
     */
    if (paxos->kind == KMR_PAXOS_PREPARE) {
        walk_record(walk, &paxos->base);
        for (unsigned i = 0; i < kmr_record_voters(&paxos->base); i++) {
            walk_u64(walk, &paxos->seen[i]);
        }
    } else if (paxos->kind == KMR_PAXOS_ACCEPT ||
               paxos->kind == KMR_PAXOS_DECIDED ||
               (paxos->kind == KMR_PAXOS_PROMISE && paxos->other.round != 0)) {
        walk_record(walk, &paxos->value);
        if (paxos->value.generation != paxos->generation) {
            walk->bad = true;
        }
    }
}

static void walk_quantiles(struct walk *walk, struct kmr_quantiles *values)
{
    walk_u64(walk, &values->p50);
    walk_u64(walk, &values->p95);
    walk_u64(walk, &values->p99);
    walk_u64(walk, &values->max);
}

static void walk_verify(struct walk *walk, struct kmr_verify_status *verify)
{
    size_t part = begin_part(walk);

    walk_u8(walk, &verify->run.state);
    walk->bad |= verify->run.state >= KMR_VERIFY_STATE_COUNT;
    walk_bool(walk, &verify->run.repair);
    walk_u64(walk, &verify->run.total);
    walk_u64(walk, &verify->run.done);
    walk_u64(walk, &verify->run.skipped);
    walk_u32(walk, &verify->run.requests);
    walk_text(walk, verify->run.error, sizeof(verify->run.error));
    walk_u64(walk, &verify->verified_s);
    walk_u64(walk, &verify->mismatch_bytes);
    walk_text(walk, verify->first, sizeof(verify->first));
    walk_bool(walk, &verify->due);
    walk_u64(walk, &verify->lost_bytes);
    end_part(walk, part);
}

static void walk_disks(struct walk *walk, struct kmr_disk_list *disks)
{
    walk_u8(walk, &disks->count);
    walk->bad |= disks->count > KMR_DISKS_MAX;
    for (unsigned i = 0; !walk->bad && i < disks->count; i++) {
        struct kmr_disk_status *disk = &disks->list[i];
        size_t part = begin_part(walk);

        walk_text(walk, disk->name, sizeof(disk->name));
        walk_u8(walk, &disk->state);
        walk->bad |= disk->state >= KMR_DISK_COUNT;
        walk_u64(walk, &disk->total);
        walk_u64(walk, &disk->done);
        walk_u64(walk, &disk->copied);
        walk_u64(walk, &disk->dirty);
        walk_u64(walk, &disk->left_ms);
        walk_u64(walk, &disk->unreadable);
        end_part(walk, part);
    }
}

static void walk_mac(struct walk *walk, uint8_t *mac)
{
    for (unsigned i = 0; i < KMR_MAC_BYTES; i++) {
        walk_u8(walk, &mac[i]);
    }
}

static void walk_network(struct walk *walk, struct kmr_network_report *report)
{
    walk_u64(walk, &report->token);
    walk_u64(walk, &report->peer_token);
    walk_u64(walk, &report->sent);
    walk_u8(walk, &report->count);
    walk->bad |= report->count > KMR_NICS_MAX;
    for (unsigned i = 0; !walk->bad && i < report->count; i++) {
        struct kmr_nic *nic = &report->nics[i];
        size_t part = begin_part(walk);

        walk_mac(walk, nic->id);
        walk_text(walk, nic->bridge, sizeof(nic->bridge));
        walk_mac(walk, nic->bridge_mac);
        walk_u8(walk, &nic->link);
        walk_u8(walk, &nic->probe);
        walk->bad |=
            nic->link >= KMR_LINK_COUNT || nic->probe >= KMR_PROBE_COUNT;
        end_part(walk, part);
    }
}

#define WALK_NUMBER(name) walk_u64(walk, &object->name);
#define WALK_FLAG(name) walk_bool(walk, &object->name);

static void walk_metadata(struct walk *walk, struct kmr_metadata *object)
{
    size_t part = begin_part(walk);

    for (unsigned i = 0; i < KMR_HISTORY_MAX; i++) {
        walk_u64(walk, &object->history[i].id);
        walk_u64(walk, &object->history[i].epoch);
    }
    for (unsigned i = 0; i < KMR_REPLACES_MAX; i++) {
        walk_u64(walk, &object->replaces[i]);
    }
    KMR_METADATA_FIELDS(WALK_NUMBER, WALK_FLAG)
    walk_bool(walk, &object->spare);
    end_part(walk, part);
}

static void walk_replica(struct walk *walk, struct kmr_replica *object)
{
    size_t part = begin_part(walk);

    walk_u8(walk, &object->images);
    walk->bad |= object->images >= KMR_IMAGES_COUNT;
    if (object->images != KMR_IMAGES_UNINSPECTED) {
        walk_metadata(walk, &object->meta);
        KMR_REPLICA_FIELDS(WALK_NUMBER, WALK_FLAG)
    }
    if (walk->version >= KMR_WIRE_IMAGES) {
        walk_u8(walk, &object->change);
        walk->bad |= object->change >= KMR_REPLICA_CHANGE_COUNT;
    }
    end_part(walk, part);
}

static void walk_side(struct walk *walk, struct kmr_side_report *side)
{
    walk_u8(walk, &side->fault);
    walk_bool(walk, &side->probes);
    walk_u64(walk, &side->request);
    walk_u64(walk, &side->answered);
}

static void walk_pair(struct walk *walk, struct kmr_pair_status *pair)
{
    size_t part = begin_part(walk);

    walk_name(walk, pair->vm, sizeof(pair->vm), false);
    walk_u8(walk, &pair->phase);
    walk_u8(walk, &pair->want);
    if (pair->phase >= KMR_PHASE_COUNT || pair->want > KMR_WANT_PROMOTED) {
        walk->bad = true;
    }
    walk_uuid(walk, pair->instance, true);
    walk_text(walk, pair->reason, sizeof(pair->reason));
    walk_record(walk, &pair->record);
    walk_uuid(walk, pair->voter, true);
    walk_bool(walk, &pair->unmanaged);
    walk_u32(walk, &pair->progress);
    walk_u32(walk, &pair->throttle);
    walk_u64(walk, &pair->since_us);
    walk_u64(walk, &pair->checkpoints);
    walk_u64(walk, &pair->lag_ms);
    walk_quantiles(walk, &pair->freeze_us);
    walk_quantiles(walk, &pair->ack_us);
    walk_disks(walk, &pair->disks);
    walk_network(walk, &pair->network);
    walk_replica(walk, &pair->replica);
    walk_verify(walk, &pair->verify);
    walk_u8(walk, &pair->reason_code);
    walk_u32(walk, &pair->suspended_s);
    walk_u16(walk, &pair->binary.release);
    walk_u8(walk, &pair->binary.micro);
    walk_bool(walk, &pair->binary.replaced);
    walk_bool(walk, &pair->draining);
    walk_u32(walk, &pair->memory_mib);
    walk_u32(walk, &pair->disk_mib);
    walk_u32(walk, &pair->left_s);
    walk_u8(walk, &pair->transport.used);
    walk_u32(walk, &pair->transport.fallback);
    walk_bool(walk, &pair->network.host_only);
    walk_bool(walk, &pair->no_space);
    walk_u8(walk, &pair->stream.bottleneck);
    walk_u8(walk, &pair->stream.percent);
    walk_bool(walk, &pair->stream.compressed);
    walk_u8(walk, &pair->stream.period_ms);
    kmr_wire_spare_status(walk, &pair->spare);
    walk_network(walk, &pair->spare_network);
    walk_text(walk, pair->resource, sizeof(pair->resource));
    walk_bool(walk, &pair->abstains);
    walk_side(walk, &pair->side);
    walk_text(walk, pair->run_state, sizeof(pair->run_state));
    walk_u32(walk, &pair->stream.shadows_mib);
    walk_bool(walk, &pair->stream.shadows_exceeded);
    walk_u8(walk, &pair->wait.kind);
    walk_name(walk, pair->wait.node, sizeof(pair->wait.node), true);
    walk_bool(walk, &pair->cost.measured);
    walk_u64(walk, &pair->cost.bytes_per_s);
    walk_u32(walk, &pair->cost.link_mbit);
    walk_u16(walk, &pair->cost.frozen_permille);
    end_part(walk, part);
}

static void walk_status(struct walk *walk, struct kmr_msg *msg)
{
    walk_bool(walk, &msg->last);
    walk_u16(walk, &msg->count);
    if (msg->count > KMR_WIRE_PAIRS_MAX) {
        walk->bad = true;
    }
    for (unsigned i = 0; !walk->bad && i < msg->count; i++) {
        if (!walk->out) {
            /* The buffer is reused, so clear the previous message's lists. */
            memset(&msg->pairs[i], 0, sizeof(msg->pairs[i]));
        }
        walk_pair(walk, &msg->pairs[i]);
    }
    kmr_wire_node_releases(walk, &msg->releases);
    kmr_wire_node_load(walk, &msg->load);
}

static void walk_fence(struct walk *walk, struct kmr_msg *msg)
{
    uint8_t step = (uint8_t)msg->step;
    uint8_t action = (uint8_t)msg->action;

    walk_u8(walk, &step);
    walk_u8(walk, &action);
    if (step >= KMR_FENCE_STEP_COUNT || action >= KMR_FENCE_ACTION_COUNT) {
        walk->bad = true;
        return;
    }
    msg->step = (enum kmr_fence_step)step;
    msg->action = (enum kmr_fence_action)action;
    walk_name(walk, msg->target, sizeof(msg->target), false);
    walk_u64(walk, &msg->target_boot);
    walk_uuid(walk, msg->id, false);
    walk_u32(walk, &msg->settle_ms);
    if (msg->settle_ms > KMR_FENCE_SETTLE_MAX_MS) {
        walk->bad = true;
    }
    walk_text(walk, msg->reason, sizeof(msg->reason));
}

static void walk_body(struct walk *walk, struct kmr_msg *msg)
{
    bool reserved = false;

    if (msg->type == KMR_MSG_STATUS) {
        walk_status(walk, msg);
        return;
    }
    if (msg->type == KMR_MSG_FENCE) {
        walk_fence(walk, msg); /* Fencing concerns a node, not a VM. */
        return;
    }
    if (msg->type == KMR_MSG_HEALTH) {
        kmr_wire_node_health(walk, msg->health);
        return;
    }
    if (msg->type == KMR_MSG_DOCTOR_REQUEST || msg->type == KMR_MSG_UNUSED) {
        return;
    }
    if (msg->type == KMR_MSG_DOCTOR_REPLY) {
        walk_blob(walk, &msg->blob, &msg->blob_len, KMR_WIRE_DOCTOR_MAX);
        return;
    }
    if (msg->type == KMR_MSG_TASK_REQUEST || msg->type == KMR_MSG_TASK_REPLY) {
        walk_uuid(walk, msg->id, false);
        walk_blob(walk, &msg->blob, &msg->blob_len, KMR_WIRE_TASK_MAX);
        return;
    }
    /* The other types begin with a VM's name. */
    walk_name(walk, msg->vm, sizeof(msg->vm), false);
    switch (msg->type) {
    case KMR_MSG_STATUS:
    case KMR_MSG_FENCE:
    case KMR_MSG_HEALTH:
    case KMR_MSG_DOCTOR_REQUEST:
    case KMR_MSG_DOCTOR_REPLY:
    case KMR_MSG_TASK_REQUEST:
    case KMR_MSG_TASK_REPLY:
    case KMR_MSG_UNUSED:
    case KMR_MSG_COUNT:
        break;
    case KMR_MSG_PAXOS:
        walk_paxos(walk, &msg->paxos);
        break;
    case KMR_MSG_FROZEN:
        walk_uuid(walk, msg->id, false);
        walk_u64(walk, &msg->generation);
        break;
    case KMR_MSG_DEATH:
    case KMR_MSG_REFUSE:
    case KMR_MSG_DROP:
        walk_uuid(walk, msg->id, false);
        walk_text(walk, msg->reason, sizeof(msg->reason));
        if (msg->type == KMR_MSG_REFUSE) {
            walk_u8(walk, &msg->reason_code);
        }
        break;
    case KMR_MSG_HANDOVER:
    case KMR_MSG_TAKEOVER:
    case KMR_MSG_MOVING:
        walk_text(walk, msg->reason, sizeof(msg->reason));
        break;
    case KMR_MSG_INVITE:
        walk_bool(walk, &msg->moving);
        walk_name(walk, msg->target, sizeof(msg->target), false);
        walk_uuid(walk, msg->id, false);
        walk_uuid(walk, msg->peer, false);
        walk_blob(walk, &msg->blob, &msg->blob_len, KMR_WIRE_XML_MAX);
        walk_u16(walk, &msg->release);
        walk_bool(walk, &msg->previous_build);
        walk_u8(walk, &msg->sync_channels);
        walk_bool(walk, &msg->postcopy);
        walk_bool(walk, &msg->spare);
        break;
    case KMR_MSG_INPUT:
        walk_blob(walk, &msg->blob, &msg->blob_len, KMR_WIRE_INPUT_MAX);
        break;
    case KMR_MSG_READY:
        walk_uuid(walk, msg->id, false);
        walk_text(walk, msg->address, sizeof(msg->address));
        walk_u32(walk, &msg->staging_mib);
        walk_bool(walk, &reserved);
        walk->bad |= reserved;
        walk_u8(walk, &msg->sync_channels);
        walk_bool(walk, &msg->compares_ram);
        walk_u32(walk, &msg->link_mbit);
        break;
    case KMR_MSG_VERIFY:
        walk_uuid(walk, msg->id, false);
        walk_u8(walk, &msg->verify.action);
        walk->bad |= msg->verify.action >= KMR_VERIFY_ACTION_COUNT;
        walk_u32(walk, &msg->verify.mib_s);
        break;
    case KMR_MSG_SUSPEND:
        walk_u32(walk, &msg->suspend_s);
        break;
    case KMR_MSG_MOVE:
        kmr_wire_spare_move(walk, &msg->move);
        break;
    case KMR_MSG_JOIN:
    case KMR_MSG_DISMISS:
        kmr_wire_spare_order(walk, msg);
        break;
    }
}

/* Walks the header, and returns the message length that it states. */
static uint32_t walk_header(struct walk *walk, struct kmr_msg *msg)
{
    uint32_t magic = KMR_WIRE_MAGIC;
    uint16_t type = (uint16_t)msg->type;
    uint16_t latest = KMR_WIRE_VERSION;
    uint32_t length = 0;

    walk_u32(walk, &magic);
    walk_u16(walk, &walk->version);
    walk_u16(walk, &type);
    walk_u32(walk, &length);
    if (walk->bad || magic != KMR_WIRE_MAGIC || type >= KMR_MSG_COUNT) {
        walk->bad = true;
        return 0;
    }
    walk_u16(walk, &latest);
    if (latest < walk->version) {
        walk->bad = true;
    }
    if (!walk->out) {
        msg->type = (enum kmr_msg_type)type;
        msg->version = walk->version;
        msg->latest = latest;
    }
    walk_name(walk, msg->node, sizeof(msg->node), false);
    walk_u64(walk, &msg->boot);
    return length;
}

size_t kmr_wire_encode(const struct kmr_msg *msg, uint8_t *buf, size_t size)
{
    struct walk walk = { .out = buf,
                         .size = size < KMR_WIRE_MAX ? size : KMR_WIRE_MAX,
                         .version = msg->version != 0 ? msg->version
                                                      : KMR_WIRE_VERSION };
    /* The cast is safe because encoding does not change the message. */
    struct kmr_msg *source = (struct kmr_msg *)(uintptr_t)msg;
    /* This cursor fills in the length, after the magic, version and type. */
    struct walk length = { .out = buf, .at = 8, .size = KMR_WIRE_HEADER };

    walk_header(&walk, source);
    walk_body(&walk, source);
    if (walk.bad || walk.version < KMR_WIRE_OLDEST) {
        return 0;
    }
    walk_number(&length, walk.at, 4);
    return walk.at;
}

bool kmr_wire_decode(const uint8_t *buf, size_t len, struct kmr_msg *msg)
{
    struct walk walk = { .in = buf, .size = len };
    struct kmr_pair_status *pairs = msg->pairs;
    struct kmr_node_health *health = msg->health;
    uint32_t length;

    memset(msg, 0, sizeof(*msg));
    msg->pairs = pairs;
    msg->health = health;
    if (len > KMR_WIRE_MAX) {
        return false;
    }
    length = walk_header(&walk, msg);
    if (walk.bad || length != len || walk.version < KMR_WIRE_OLDEST) {
        return false;
    }
    if ((msg->type == KMR_MSG_STATUS && !pairs) ||
        (msg->type == KMR_MSG_HEALTH && !health)) {
        return false;
    }
    walk_body(&walk, msg);
    /* A vote may arrive by corosync and by UDP. The hash finds duplicates. */
    if (msg->type == KMR_MSG_PAXOS) {
        msg->paxos.checksum = kmr_fnv1a(KMR_FNV1A_INIT, buf, len);
    }
    /* Only a newer version may have bytes after the fields that we know. */
    return !walk.bad && (walk.at == len || walk.version > KMR_WIRE_VERSION);
}

bool kmr_wire_is_too_old(const uint8_t *buf, size_t len, struct kmr_msg *ret)
{
    struct walk walk = { .in = buf, .size = len };
    struct kmr_msg msg = { 0 };

    walk_header(&walk, &msg);
    if (walk.bad || walk.version >= KMR_WIRE_OLDEST) {
        return false;
    }
    *ret = msg;
    return true;
}
