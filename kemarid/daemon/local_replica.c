/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs the replica store for the core, and watches this node's images. */
#include "daemon/context.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <qb/qblog.h>

#include "daemon/local_replica.h"
#include "core/text.h"
#include "storage/imagewatch.h"
#include "state/replicajson.h"

#define WATCH_MS 1000u
#define CROWDED_MS 100u /* All children are taken: the store waits so long. */

struct image {
    char *path;
    uint64_t id, stamp; /* As in struct kmr_imagestat. */
    bool base;          /* QEMU only reads it. */
    bool tried;         /* `writers` was asked for. */
    struct kmr_imagewatch *writers;
};

static struct replica {
    struct kmr_child *child;
    struct kmr_timer start, watch;
    struct image *images;
    size_t count;
    uint64_t instance; /* It has `images` open; 0: they are closed. */
    pid_t qemu;        /* Its process, also after its end; 0: not known. */
    bool has_device;
    char *xml;
    kmr_local_replica_cb idle;
    void *idle_user;
} per_vm[KMR_VMS_MAX];

static unsigned children;

void kmr_local_replica_uuid(uint64_t id, char ret_uuid[KMR_UUID_MAX])
{
    snprintf(ret_uuid, KMR_UUID_MAX, "%08x-0000-4000-8000-0000%08x",
             (unsigned)(id >> 32), (unsigned)id);
}

const char *kmr_local_replica_xml(const struct kmr_vm *vm)
{
    return OWN(vm).xml ? OWN(vm).xml : "";
}

/* ---- watching ---- */

static void report(struct kmr_vm *vm, enum kmr_damage damage, const char *path)
{
    struct kmr_event event = { .type = KMR_EVENT_DAMAGE,
                               .damage.kind = damage };

    if (damage == vm->pair.disks.damage ||
        vm->pair.disks.damage == KMR_DAMAGE_WRITTEN) {
        return;
    }
    if (damage != KMR_DAMAGE_NONE) {
        snprintf(event.reason, sizeof(event.reason), "%.150s %s", path,
                 damage == KMR_DAMAGE_WRITTEN
                     ? "was written by another process"
                     : "was replaced or deleted while QEMU has it open");
        qb_log(LOG_ERR, "pair %s: %s", vm->pair.vm, event.reason);
    }
    kmr_vm_step(vm, &event);
}

/* A closed file needs no such watch, because it has an mtime. */
static void watch_writers(struct kmr_vm *vm, struct image *image)
{
    struct kmr_imagestat status = kmr_imagewatch_stat(image->path);
    int err;

    if (image->tried || image->base || status.id == 0 ||
        !(OWN(vm).instance || status.device)) {
        return;
    }
    image->tried = true;
    OWN(vm).has_device |= status.device;
    if (image->id == 0) {
        image->id = status.id; /* libvirt has created the nvram file. */
    }
    err = kmr_imagewatch_new(image->path, &image->writers);
    if (err) {
        qb_log(LOG_WARNING,
               "pair %s: other writers of %s go unnoticed: fanotify: %s",
               vm->pair.vm, image->path, strerror(-err));
    }
}

static void check_writers(struct kmr_vm *vm)
{
    pid_t owner;

    kmr_local_replica_set_writer(vm);
    owner = OWN(vm).instance ? OWN(vm).qemu : -1;
    for (size_t i = 0; owner != 0 && i < OWN(vm).count; i++) {
        struct image *image = &OWN(vm).images[i];

        if (image->writers && kmr_imagewatch_written(image->writers, owner)) {
            report(vm, KMR_DAMAGE_WRITTEN, image->path);
        }
    }
}

void kmr_local_replica_set_writer(struct kmr_vm *vm)
{
    if (vm->proc.pid != 0) {
        OWN(vm).qemu = vm->proc.pid;
    }
}

/* `unstarted`: QEMU has not yet had the chance to change a stamp. */
static void check_paths(struct kmr_vm *vm, bool unstarted)
{
    const char *detached = NULL;
    bool changed = false;

    for (size_t i = 0; i < OWN(vm).count; i++) {
        struct image *image = &OWN(vm).images[i];
        struct kmr_imagestat status;

        watch_writers(vm, image);
        status = kmr_imagewatch_stat(image->path);
        if (!OWN(vm).instance) {
            changed |= status.stamp != image->stamp;
            image->stamp = status.stamp;
        } else if (image->id != 0 && status.id != image->id) {
            detached = image->path;
        } else if ((unstarted || image->base) && status.stamp != image->stamp) {
            report(vm, KMR_DAMAGE_WRITTEN, image->path);
        }
    }
    report(vm, detached ? KMR_DAMAGE_DETACHED : KMR_DAMAGE_NONE, detached);
    if (changed) {
        kmr_vm_step(vm, &(struct kmr_event){ .type = KMR_EVENT_INSPECT });
    }
}

void kmr_local_replica_check(struct kmr_vm *vm)
{
    check_writers(vm);
    check_paths(vm, false);
}

static void on_watch(void *data)
{
    struct kmr_vm *vm = data;

    kmr_timer_start(&OWN(vm).watch, WATCH_MS, on_watch, vm);
    kmr_local_replica_check(vm);
}

static void unwatch(struct kmr_vm *vm)
{
    for (size_t i = 0; i < OWN(vm).count; i++) {
        kmr_imagewatch_free(OWN(vm).images[i].writers);
        g_free(OWN(vm).images[i].path);
    }
    g_free(g_steal_pointer(&OWN(vm).images));
    OWN(vm).count = 0;
    OWN(vm).has_device = false;
    kmr_timer_stop(&OWN(vm).watch);
}

static void watch(struct kmr_vm *vm, json_t *list, uint64_t instance)
{
    const char *name;
    json_t *item;

    unwatch(vm);
    OWN(vm).instance = instance;
    OWN(vm).qemu = vm->proc.pid;
    OWN(vm).images = g_new(struct image, json_object_size(list));
    json_object_foreach(list, name, item) {
        struct image *image = &OWN(vm).images[OWN(vm).count++];

        *image = (struct image){
            .path = g_strdup(kmr_json_string(item, "path")),
            .id = kmr_json_u64(item, "id"),
            .stamp = kmr_json_u64(item, "stamp"),
            .base = strcmp(kmr_json_string(item, "kind"), "base") == 0,
        };
        watch_writers(vm, image);
        kmr_timer_start(&OWN(vm).watch, WATCH_MS, on_watch, vm);
    }
}

/* ---- the store ---- */

static void call_if_idle(struct kmr_vm *vm)
{
    kmr_local_replica_cb idle = OWN(vm).idle;

    if (idle && vm->pair.disks.request.op == KMR_STORE_NONE) {
        OWN(vm).idle = NULL;
        idle(vm, OWN(vm).idle_user);
    }
}

bool kmr_local_replica_when_idle(struct kmr_vm *vm, kmr_local_replica_cb cb,
                                 void *user)
{
    if (OWN(vm).idle) {
        return false;
    }
    OWN(vm).idle = cb;
    OWN(vm).idle_user = user;
    call_if_idle(vm);
    return true;
}

/* Does accepting `meta` give up the data of `old`, or force its boot? */
static bool starts_over(const struct kmr_replica *old,
                        const struct kmr_metadata *meta)
{
    return meta->copy != old->meta.copy &&
           (!meta->open || old->empty || !kmr_replica_is_intact(old) ||
            kmr_history_compare(meta, &old->meta) != KMR_RELATION_EARLIER);
}

/* `reply` is NULL if the store gave none. */
static void finish(struct kmr_vm *vm, json_t *reply, const char *why)
{
    struct kmr_event event = {
        .type = KMR_EVENT_REPLICA,
        .replica.ok = json_is_true(json_object_get(reply, "done")),
        .replica.state =
            kmr_replica_from_json(json_object_get(reply, "replica")),
    };
    const struct kmr_metadata *meta = &event.replica.state.meta;
    enum kmr_store_op op = vm->pair.disks.request.op;
    bool opened = op == KMR_STORE_ACCEPT && event.replica.ok && meta->open;
    /* A QEMU whose metadata was deleted still has its images open. */
    uint64_t instance = meta->open          ? meta->instance
                        : vm->proc.pid != 0 ? kmr_replica_id(vm->pair.instance)
                                            : 0;

    kmr_text_set(event.reason, sizeof(event.reason), why);
    if (!event.replica.ok && !vm->pair.disks.failed) {
        qb_log(LOG_WARNING, "pair %s: can't %s its replica: %s", vm->pair.vm,
               kmr_store_op_text(op), why);
    }
    /* The new stamps would hide a write that came after QEMU's end. */
    check_writers(vm);
    if (event.replica.state.images != KMR_IMAGES_UNINSPECTED &&
        (instance == 0 || instance != OWN(vm).instance)) {
        watch(vm, json_object_get(reply, "watch"), instance);
    }
    event.replica.state.has_device = OWN(vm).has_device;
    if (op == KMR_STORE_ACCEPT && event.replica.ok &&
        starts_over(&vm->pair.disks.replica, meta)) {
        kmr_mismatch_reset(vm);
    }
    if (opened) {
        g_free(OWN(vm).xml);
        OWN(vm).xml = g_strdup(kmr_json_string(reply, "xml"));
        kmr_local_replica_uuid(meta->copy, vm->copy);
    }
    kmr_vm_step(vm, &event);
    if (opened) {
        check_paths(vm, true);
    }
    call_if_idle(vm);
}

static void on_stored(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = user;
    json_auto_t *reply = json_loads(result->out, 0, NULL);

    OWN(vm).child = NULL;
    children--;
    finish(vm, reply,
           reply            ? kmr_json_string(reply, "why")
           : result->err[0] ? result->err
                            : "its images or its XML can't be read in time");
}

static void start_store(void *data)
{
    struct kmr_vm *vm = data;
    const struct kmr_store_request *request = &vm->pair.disks.request;
    const char *argv[] = { "kemarictl", "replica", vm->pair.vm, NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms =
                                       vm->pair.timeouts.qemu_start_ms,
                                   .out_max = KMR_CHILD_OUTPUT_MAX };
    g_autofree char *room = NULL, *text = NULL;
    json_auto_t *json = NULL;
    int err;

    if (children >= KMR_CHILD_MAX / 4) {
        kmr_timer_start(&OWN(vm).start, CROWDED_MS, start_store, vm);
        return;
    }
    room = kmr_domain_config_allocations(vm);
    json =
        json_pack("{s:s, s:o, s:o, s:s?}", "op", kmr_store_op_text(request->op),
                  "meta", kmr_metadata_to_json(&request->meta), "config",
                  kmr_json_text(vm->config), "room", room);
    kmr_json_set_u64(json, "instance", request->instance);
    kmr_json_set_u64(json, "fingerprint", request->fingerprint);
    spec.input = text = json_dumps(json, JSON_COMPACT);
    err = kmr_child_start(&spec, on_stored, vm, &OWN(vm).child);
    if (err) {
        finish(vm, NULL, strerror(-err));
    } else {
        children++;
    }
}

void kmr_local_replica_submit(struct kmr_vm *vm)
{
    /* A guest that is being taken over needs the processor first. */
    bool later = vm->pair.phase == KMR_PHASE_CLAIMED ||
                 vm->pair.phase == KMR_PHASE_TAKING_OVER;

    kmr_timer_start(&OWN(vm).start, later ? KMR_SETTLE_MS / 2 : 0, start_store,
                    vm);
}

void kmr_local_replica_detach(struct kmr_vm *vm)
{
    unwatch(vm);
    kmr_timer_stop(&OWN(vm).start);
    children -= OWN(vm).child != NULL;
    kmr_child_cancel(OWN(vm).child);
    g_free(OWN(vm).xml);
    memset(&OWN(vm), 0, sizeof(OWN(vm)));
}
