/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Has the file of a running guest's UEFI variables published when it changes.
 * QEMU reports its own changes, and holds the disks' writes until they are
 * copied. A poll finds the others, and those of an older QEMU.
 */
#include "daemon/nvram_watch.h"

#include <inttypes.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>
#include <qb/qblog.h>

#include "common/child.h"
#include "common/loop.h"
#include "common/throwaway.h"
#include "core/text.h"
#include "daemon/qemu_monitor.h"
#include "hypervisor/live_domain.h"
#include "hypervisor/xmltree.h"
#include "storage/filepoll.h"

#define POLL_MS 500u
#define RETRY_MS 10000u
#define PUBLISH_TIMEOUT_MS 180000u

struct kmr_nvram_watch {
    /* These describe the last record that did not name the local QEMU. */
    char previous[KMR_NODE_MAX];
    bool forced;

    char instance[KMR_UUID_MAX]; /* the last one whose guest has run here */
    uint64_t generation;         /* the last in which that was the owner */
    char *uuid, *path;           /* NULL if it has no variables */
    struct kmr_filepoll *poll;   /* NULL once it has ended */
    uint64_t stamp;              /* of the file */
    uint64_t joins;              /* grows when a node joins */
    uint64_t changes;            /* QEMU's count of those in the file */
    uint64_t copied;             /* that count when the last copy began */
    bool due;                    /* The other nodes lack the latest state. */
    bool failed;                 /* The last copy did not succeed. */
    struct kmr_child *child;
    struct kmr_timer timer;
};

static void on_timer(void *data);

/* An older QEMU does not know the command, and holds nothing. */
static void release_writes(struct kmr_vm *vm)
{
    g_autofree char *command =
        g_strdup_printf("{\"execute\":\"x-kemari-flash-stored\","
                        "\"arguments\":{\"changes\":%" PRIu64 "}}",
                        vm->nvram->copied);

    kmr_qemu_monitor_send(vm, command, NULL);
}

static void on_published(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_nvram_watch *watch = vm->nvram;
    bool ok = result->end == KMR_CHILD_EXITED && result->code == 0;

    watch->child = NULL;
    watch->failed = !ok;
    if (!ok) {
        qb_log(LOG_ERR,
               "pair %s: cannot copy the UEFI variables to the other nodes: %s",
               vm->pair.vm, result->err[0] ? result->err : "timed out");
        /* The file of a guest that has ended may be gone for good. */
        watch->due |= watch->poll != NULL;
        kmr_timer_start(&watch->timer, RETRY_MS, on_timer, vm);
        return;
    }
    if (watch->poll) {
        release_writes(vm);
    }
    kmr_timer_start(&watch->timer, watch->due ? 0 : POLL_MS, on_timer, vm);
}

/* When a node joins, all VMs are due. One child at a time serves them. */
static bool may_publish(const struct kmr_daemon *daemon)
{
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        if (daemon->vms[i]->nvram->child) {
            return false;
        }
    }
    return daemon->group.joined && daemon->group.quorate;
}

static void publish(struct kmr_vm *vm)
{
    struct kmr_nvram_watch *watch = vm->nvram;
    const char *argv[] = { "kemarictl", "node-task", vm->pair.node, NULL };
    json_auto_t *task =
        json_pack("{s:s, s:{s:s, s:s, s:s, s:I}}", "task", "publish-nvram",
                  "request", "vm", vm->pair.vm, "uuid", watch->uuid, "path",
                  watch->path, "generation", (json_int_t)watch->generation);
    g_autofree char *input = json_dumps(task, JSON_COMPACT);
    const struct kmr_child_spec spec = { .argv = argv,
                                         .input = input,
                                         .timeout_ms = PUBLISH_TIMEOUT_MS,
                                         .out_max = KMR_CHILD_OUTPUT_MAX };

    watch->copied = watch->changes;
    watch->due = kmr_child_start(&spec, on_published, vm, &watch->child) != 0;
}

static uint64_t count_joins(const struct kmr_group *group)
{
    uint64_t sum = 0;

    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *node = &group->members[i];

        if (node->nodeid && node->present && node->reported &&
            !node->unresponsive) {
            sum += node->joined_ms + 1;
        }
    }
    return sum;
}

static void on_timer(void *data)
{
    struct kmr_vm *vm = data;
    struct kmr_nvram_watch *watch = vm->nvram;

    if (watch->poll) {
        uint64_t stamp = kmr_filepoll_status(watch->poll).stamp;
        uint64_t joins = count_joins(&vm->daemon->group);

        watch->due |= stamp != watch->stamp || joins > watch->joins;
        watch->stamp = stamp;
        watch->joins = joins;
        kmr_filepoll_next(watch->poll);
    }
    if (watch->due && may_publish(vm->daemon)) {
        publish(vm);
    }
    if (!watch->child && (watch->poll || watch->due)) {
        kmr_timer_start(&watch->timer, POLL_MS, on_timer, vm);
    }
}

static void forget_file(struct kmr_nvram_watch *watch)
{
    g_clear_pointer(&watch->poll, kmr_filepoll_free);
    g_clear_pointer(&watch->uuid, g_free);
    g_clear_pointer(&watch->path, g_free);
    watch->due = watch->failed = false;
    watch->changes = watch->copied = 0;
}

/* Only libvirt's live XML is sure to name the file. */
static void begin(struct kmr_vm *vm)
{
    struct kmr_nvram_watch *watch = vm->nvram;
    g_autofree char *status = kmr_live_domain_status_file(vm->pair.vm);
    g_autoptr(xmlDoc) doc = kmr_xml_read_file(status);
    const xmlNode *root = xmlDocGetRootElement(doc);

    if (!root) {
        return; /* The next step tries again. */
    }
    forget_file(watch);
    kmr_text_set(watch->instance, sizeof(watch->instance), vm->pair.instance);
    watch->uuid = kmr_xml_text(kmr_xml_find(root, "domain/uuid"));
    watch->path = kmr_xml_text(
        kmr_xml_find(root, "domain/os/nvram/source/@file | "
                           "domain/os/nvram[starts-with(., '/')]"));
    if (watch->uuid && watch->path) {
        watch->poll =
            kmr_filepoll_new(watch->path, (struct kmr_imagestat){ 0 });
        kmr_filepoll_next(watch->poll);
        watch->due = true;
        kmr_timer_start(&watch->timer, POLL_MS, on_timer, vm);
    }
}

static bool applies(const struct kmr_vm *vm)
{
    return !vm->pair.consensus.record.replicated &&
           !kmr_throwaway_is(vm->pair.vm);
}

void kmr_nvram_watch_update(struct kmr_vm *vm)
{
    const struct kmr_pair *pair = &vm->pair;
    const struct kmr_record *record = &pair->consensus.record;
    struct kmr_nvram_watch *watch = vm->nvram;
    bool owns = kmr_inst_is(&record->owner, pair->instance);

    if (!owns) {
        kmr_text_set(watch->previous, sizeof(watch->previous),
                     record->owner.node);
        watch->forced = record->generation != 0 && !record->owner.node[0];
    }
    /* After a takeover, QEMU updates the file only when the guest runs. */
    if (owns && kmr_phase_is_owner(pair->phase) &&
        pair->fault.run == KMR_RUN_RUNNING && applies(vm) &&
        strcmp(watch->instance, pair->instance) != 0) {
        begin(vm);
    }
    if (!watch->poll) {
        return;
    }
    if (owns && strcmp(watch->instance, pair->instance) == 0 &&
        kmr_phase_has_qemu(pair->phase)) {
        watch->generation = record->generation;
        return;
    }
    /* A guest often writes as it shuts down, and its host may stop next. */
    g_clear_pointer(&watch->poll, kmr_filepoll_free);
    watch->due = kmr_inst_is(&record->owner, watch->instance);
    kmr_timer_start(&watch->timer, 0, on_timer, vm);
}

void kmr_nvram_watch_on_written(struct kmr_vm *vm, const char *data)
{
    struct kmr_nvram_watch *watch = vm->nvram;
    json_auto_t *event = json_loads(data, 0, NULL);

    /* QEMU repeats an early event after the first copy. */
    if (!watch->poll) {
        return;
    }
    watch->changes =
        (uint64_t)json_integer_value(json_object_get(event, "changes"));
    watch->due = true;
    if (!watch->child && !watch->failed) {
        kmr_timer_start(&watch->timer, 0, on_timer, vm);
    }
}

bool kmr_nvram_watch_is_failing(const struct kmr_vm *vm)
{
    return vm->nvram->poll && vm->nvram->failed;
}

char *kmr_nvram_watch_boot_task(const struct kmr_vm *vm, const char *xml)
{
    g_autoptr(xmlDoc) doc = kmr_xml_parse(xml, strlen(xml));
    json_auto_t *task = NULL;

    if (!applies(vm) ||
        !kmr_xml_find(
            xmlDocGetRootElement(doc),
            "os[@firmware='efi' or nvram or loader/@type='pflash']")) {
        return NULL;
    }
    task =
        json_pack("{s:s, s:{s:s, s:s, s:I, s:s, s:b}}", "task", "boot-nvram",
                  "request", "vm", vm->pair.vm, "xml", xml, "generation",
                  (json_int_t)vm->pair.consensus.record.generation, "previous",
                  vm->nvram->previous, "forced", vm->nvram->forced);
    return json_dumps(task, JSON_COMPACT);
}

void kmr_nvram_watch_attach(struct kmr_vm *vm)
{
    vm->nvram = g_new0(struct kmr_nvram_watch, 1);
}

void kmr_nvram_watch_detach(struct kmr_vm *vm)
{
    kmr_timer_stop(&vm->nvram->timer);
    kmr_child_cancel(vm->nvram->child);
    forget_file(vm->nvram);
    g_clear_pointer(&vm->nvram, g_free);
}
