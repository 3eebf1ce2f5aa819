/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A node's report is JSON, with the terms of read_only_compare.h:
 *
 *   "vm", "node"
 *   "images"     the node's list
 *   "instance"   its QEMU, if the list describes what that has open
 *   "reference"  its copy of the reference, for a node that has missed a run
 *
 * The owner's report is the reference. So a takeover makes the standby's report
 * the reference, without a message. The last one is kept in VM.read-only, for
 * the next boot.
 */
#include "daemon/read_only_watch.h"

#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>
#include <qb/qblog.h>

#include "common/clock.h"
#include "common/format.h"
#include "core/text.h"
#include "daemon/broadcast.h"
#include "daemon/read_only_compare.h"
#include "daemon/read_only_images.h"
#include "daemon/status.h"
#include "state/replicajson.h"
#include "state/statefile.h"

/* A report is the reply to no task, which an older kemarid ignores. */
#define REPORT_ID "6b656d61-7269-4000-8000-696d61676573"
#define FORMAT_VERSION 1
#define SLOW_MS 10000u

struct kmr_read_only_watch {
    struct kmr_read_only_images *source;
    json_t *images;               /* this node's last list */
    bool examined;                /* That list is up to date. */
    char changed[KMR_REASON_MAX]; /* names an image that changed under QEMU */

    bool loaded;
    json_t *reference; /* or NULL */
    json_t *sent;
    json_t *reports[KMR_GROUP_MAX];     /* as in group.members */
    bool listens[KMR_GROUP_MAX];        /* That node knows the VM. */
    uint64_t pending_ms[KMR_PEERS_MAX]; /* since when, as in pair.peers */
};

static json_t *images_of(const json_t *report)
{
    return json_object_get(report, "images");
}

static bool has_images(const json_t *report)
{
    return json_object_size(images_of(report)) > 0;
}

static bool is_from_owner(const struct kmr_vm *vm, const json_t *report)
{
    return kmr_inst_is(&vm->pair.consensus.record.owner,
                       kmr_json_string(report, "instance"));
}

static bool is_off(const struct kmr_vm *vm)
{
    const struct kmr_record *record = &vm->pair.consensus.record;

    return record->mode == KMR_MODE_DOWN || record->owner.dead;
}

/* Returns true for a kemarid that is online, but too old to send reports. */
static bool is_old(struct kmr_vm *vm, const char *node)
{
    const struct kmr_member *member =
        kmr_group_by_name(&vm->daemon->group, node);

    return member && member->reported && member->latest < KMR_WIRE_IMAGES;
}

/* ---- The reference ---- */

static char *file_name(const struct kmr_vm *vm)
{
    return g_strconcat(vm->pair.vm, KMR_READ_ONLY_SUFFIX, NULL);
}

static void load_reference(struct kmr_vm *vm)
{
    g_autofree char *name = file_name(vm);
    const char *text = g_datalist_get_data(&vm->daemon->file_texts, name);
    json_auto_t *stored = text ? json_loads(text, 0, NULL) : NULL;
    g_autofree char *refusal = NULL;

    if (kmr_format_check_json(name, stored, FORMAT_VERSION, &refusal) != 0) {
        qb_log(LOG_WARNING, "pair %s: ignoring " KMR_STATE_DIR "/%s",
               vm->pair.vm, refusal);
    } else {
        vm->read_only->reference = json_incref(stored);
    }
}

/* Makes `report`, which may be NULL, the reference. */
static void set_reference(struct kmr_vm *vm, const json_t *report)
{
    struct kmr_read_only_watch *watch = vm->read_only;
    json_auto_t *reference = NULL;
    g_autofree char *name = NULL;
    char *text;

    if (has_images(report)) {
        reference =
            json_pack("{s:i, s:s, s:s, s:O}", KMR_FORMAT_KEY, FORMAT_VERSION,
                      "node", kmr_json_string(report, "node"), "instance",
                      kmr_json_string(report, "instance"), "images",
                      images_of(report));
    }
    if (reference == watch->reference ||
        json_equal(reference, watch->reference)) {
        return;
    }
    json_decref(watch->reference);
    watch->reference = json_incref(reference);
    name = file_name(vm);
    text = reference ? json_dumps(reference, JSON_COMPACT) : NULL;
    kmr_statefile_write(vm->daemon->mismatch_writer, name, text);
    g_datalist_set_data_full(&vm->daemon->file_texts, name, text,
                             text ? g_free : NULL);
}

static void choose_reference(struct kmr_vm *vm, const json_t *own)
{
    const struct kmr_record *record = &vm->pair.consensus.record;
    struct kmr_read_only_watch *watch = vm->read_only;
    const json_t *first_hand = is_from_owner(vm, own) ? own : NULL;
    const json_t *second_hand = NULL;

    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const json_t *copy = json_object_get(watch->reports[i], "reference");

        if (is_from_owner(vm, watch->reports[i])) {
            first_hand = watch->reports[i];
        }
        if (is_from_owner(vm, copy)) {
            second_hand = copy;
        }
    }
    if (kmr_record_is_forced(record) || is_old(vm, record->owner.node)) {
        set_reference(vm, NULL);
    } else if (first_hand) {
        set_reference(vm, first_hand);
    } else if (second_hand && is_off(vm) &&
               !is_from_owner(vm, watch->reference)) {
        set_reference(vm, second_hand);
    }
}

/* ---- This node's report ---- */

/* A guest must not move onto a changed image while that is being hashed. */
static void note_changes(struct kmr_vm *vm, json_t *images)
{
    struct kmr_read_only_watch *watch = vm->read_only;
    const char *path;
    json_t *image;

    json_object_foreach(images, path, image) {
        uint64_t before =
            kmr_json_u64(json_object_get(watch->images, path), "stamp");

        if (before != 0 && before != kmr_json_u64(image, "stamp")) {
            snprintf(watch->changed, sizeof(watch->changed),
                     "%.150s on %s has changed", path, vm->pair.node);
        }
    }
    if (!kmr_phase_has_qemu(vm->pair.phase) ||
        kmr_phase_is_owner(vm->pair.phase)) {
        watch->changed[0] = '\0';
    }
}

static json_t *make_report(struct kmr_vm *vm)
{
    struct kmr_read_only_watch *watch = vm->read_only;
    json_auto_t *images =
        kmr_read_only_images_list(watch->source, images_of(watch->reference));
    bool is_open = images && kmr_process_is_active(&vm->lifecycle) &&
                   vm->pair.phase != KMR_PHASE_BOOTING;

    note_changes(vm, images);
    watch->examined = images != NULL;
    if (images) {
        json_decref(watch->images);
        watch->images = json_incref(images);
    }
    return json_pack("{s:s, s:s, s:s*, s:O*}", "vm", vm->pair.vm, "node",
                     vm->pair.node, "instance",
                     is_open ? vm->pair.instance : NULL, "images",
                     watch->images);
}

/* A VM without read-only images causes no messages. */
static void send_report(struct kmr_vm *vm, json_t *report)
{
    struct kmr_read_only_watch *watch = vm->read_only;
    struct kmr_msg msg = { .type = KMR_MSG_TASK_REPLY, .id = REPORT_ID };
    bool matters = has_images(report) || has_images(watch->sent);
    g_autofree char *text = NULL;

    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        matters |= has_images(watch->reports[i]);
    }
    if (watch->reference) {
        json_object_set(report, "reference", watch->reference);
    }
    if (!matters || json_equal(report, watch->sent) ||
        !(text = json_dumps(report, JSON_COMPACT))) {
        return;
    }
    msg.blob = text;
    msg.blob_len = (uint32_t)strlen(text);
    kmr_broadcast_message(vm->daemon, &msg);
    json_decref(watch->sent);
    watch->sent = json_incref(report);
}

/* A node that has just learned of the VM has missed our last report. */
static void follow_members(struct kmr_vm *vm)
{
    struct kmr_read_only_watch *watch = vm->read_only;

    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        bool listens = kmr_status_of_member(vm, i) != NULL;

        if (listens && !watch->listens[i]) {
            g_clear_pointer(&watch->sent, json_decref);
        }
        if (!vm->daemon->group.members[i].present) {
            g_clear_pointer(&watch->reports[i], json_decref);
        }
        watch->listens[i] = listens;
    }
}

/* ---- Verdicts ---- */

/* Maps each online host that can report to its images, or to null. */
static json_t *list_nodes(struct kmr_vm *vm)
{
    const struct kmr_read_only_watch *watch = vm->read_only;
    json_t *nodes = json_object();

    for (unsigned i = 0; watch->reference && i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *member = &vm->daemon->group.members[i];
        bool only_votes = member->releases.known && member->releases.count == 0;

        if (member->present && member->name[0] && !only_votes &&
            !is_old(vm, member->name)) {
            json_object_set_new(nodes, member->name,
                                json_pack("O?", images_of(watch->reports[i])));
        }
    }
    if (!vm->daemon->config.vote_only) {
        json_object_set_new(nodes, vm->pair.node,
                            json_pack("O?", watch->images));
    }
    return nodes;
}

static struct kmr_read_only_verdict judge(const struct kmr_vm *vm,
                                          json_t *nodes, const char *node)
{
    const struct kmr_read_only_watch *watch = vm->read_only;
    const json_t *images = json_object_get(nodes, node);

    if (images && is_off(vm)) {
        return kmr_read_only_compare_for_boot(watch->reference, node, nodes);
    }
    if (images && is_from_owner(vm, watch->reference) &&
        strcmp(node, vm->pair.consensus.record.owner.node) != 0) {
        return kmr_read_only_compare_for_standby(watch->reference, node,
                                                 images);
    }
    return (struct kmr_read_only_verdict){ 0 };
}

static enum kmr_read_only judge_peer(struct kmr_vm *vm, json_t *nodes,
                                     unsigned index)
{
    struct kmr_read_only_watch *watch = vm->read_only;
    const char *node = vm->pair.peers[index].node;
    enum kmr_read_only state;

    /* Only the owner places QEMUs. */
    if (!kmr_pair_owns(&vm->pair) || node[0] == '\0') {
        state = KMR_READ_ONLY_EQUAL;
    } else if (!watch->examined) {
        state = KMR_READ_ONLY_PENDING;
    } else {
        state = judge(vm, nodes, node).state;
    }
    if (state != KMR_READ_ONLY_PENDING) {
        watch->pending_ms[index] = 0;
        return state;
    }
    if (watch->pending_ms[index] == 0) {
        watch->pending_ms[index] = kmr_now_ms();
    }
    return kmr_now_ms() < watch->pending_ms[index] + SLOW_MS
               ? KMR_READ_ONLY_PENDING
               : KMR_READ_ONLY_SLOW;
}

static void tell_pair(struct kmr_vm *vm)
{
    const struct kmr_pair *pair = &vm->pair;
    json_auto_t *nodes = list_nodes(vm);
    struct kmr_read_only_verdict local = judge(vm, nodes, pair->node);
    struct kmr_event event = { .type = KMR_EVENT_READ_ONLY };
    bool is_new;

    if (vm->read_only->changed[0]) {
        local.state = KMR_READ_ONLY_DIFFERENT;
        strcpy(local.text, vm->read_only->changed);
    }
    event.read_only.local = local.state;
    kmr_text_set(event.reason, sizeof(event.reason), local.text);
    is_new = local.state != pair->read_only ||
             strcmp(event.reason, pair->read_only_text) != 0;
    if (is_new && local.state == KMR_READ_ONLY_DIFFERENT) {
        qb_log(LOG_WARNING, "pair %s: %s", pair->vm, event.reason);
    }
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        event.read_only.peers[i] = judge_peer(vm, nodes, i);
        is_new |= event.read_only.peers[i] != pair->peers[i].read_only;
    }
    if (is_new) {
        kmr_vm_step(vm, &event);
    }
}

/* ---- Entry points ---- */

void kmr_read_only_watch_update(struct kmr_vm *vm)
{
    struct kmr_read_only_watch *watch = vm->read_only;
    json_auto_t *report = NULL;

    if (!watch->loaded) {
        watch->loaded = true;
        load_reference(vm);
    }
    follow_members(vm);
    /* The reference says what to list, and the owner's list replaces it. */
    choose_reference(vm, NULL);
    report = make_report(vm);
    choose_reference(vm, report);
    send_report(vm, report);
    tell_pair(vm);
}

void kmr_read_only_watch_check(struct kmr_vm *vm)
{
    kmr_read_only_images_refresh(vm->read_only->source);
    kmr_read_only_watch_update(vm);
}

bool kmr_read_only_watch_is_report(const struct kmr_msg *msg)
{
    return msg->type == KMR_MSG_TASK_REPLY && strcmp(msg->id, REPORT_ID) == 0;
}

void kmr_read_only_watch_on_report(struct kmr_daemon *daemon,
                                   const struct kmr_member *node,
                                   const struct kmr_msg *msg)
{
    json_auto_t *report = json_loadb(msg->blob, msg->blob_len, 0, NULL);
    struct kmr_vm *vm =
        kmr_vm_lookup(daemon, kmr_json_string(report, "vm"), false);

    if (vm && node->nodeid != daemon->group.nodeid) {
        json_t **slot = &vm->read_only->reports[node - daemon->group.members];

        json_decref(*slot);
        *slot = json_incref(report);
        kmr_read_only_watch_update(vm);
    }
}

void kmr_read_only_watch_info(GPtrArray *pool, struct kmr_vm *vm,
                              struct kmr_info_pair *info)
{
    json_auto_t *nodes = list_nodes(vm);

    KMR_GROUP_EACH(member, &vm->daemon->group) {
        struct kmr_read_only_verdict verdict = judge(vm, nodes, member->name);

        if (verdict.state == KMR_READ_ONLY_DIFFERENT) {
            struct kmr_info_read_only_fault fault = {
                .node = member->name,
                .text =
                    kmr_info_keep(pool, g_utf8_make_valid(verdict.text, -1)),
            };

            KMR_INFO_APPEND_COPY(pool, info->read_only_faults, fault);
        }
    }
}

void kmr_read_only_watch_attach(struct kmr_vm *vm)
{
    vm->read_only = g_new0(struct kmr_read_only_watch, 1);
    vm->read_only->source =
        kmr_read_only_images_new(vm, kmr_read_only_watch_update);
}

void kmr_read_only_watch_detach(struct kmr_vm *vm)
{
    struct kmr_read_only_watch *watch = vm->read_only;

    kmr_read_only_images_free(watch->source);
    json_decref(watch->images);
    json_decref(watch->reference);
    json_decref(watch->sent);
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        json_decref(watch->reports[i]);
    }
    g_clear_pointer(&vm->read_only, g_free);
}
