/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file has two jobs for a VM with replicated disks. It watches the local
 * images, to notice when another process writes, replaces or deletes one. And
 * it executes the state machine's requests to the replica store, which reads
 * and updates the replica's metadata. The store does blocking I/O, so it runs
 * as a child process (`kemarictl replica`).
 */
#include "daemon/local_replica.h"

#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>
#include <qb/qblog.h>

#include "common/child.h"
#include "common/file.h"
#include "common/loop.h"
#include "core/disks.h"
#include "core/replica.h"
#include "core/text.h"
#include "daemon/base_digest.h"
#include "daemon/domain_config.h"
#include "daemon/json_text.h"
#include "daemon/replica_mismatch.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "state/replicajson.h"
#include "storage/filepoll.h"
#include "storage/imagewatch.h"

#define WATCH_INTERVAL_MS 1000u
/* A standby lacks the write that has failed, so it may have a little left. */
#define FREE_MIN_BYTES (8u << 20)
#define STORE_RETRY_MS 100u /* the delay if too many stores are running */
#define BASE_CHANGES_MAX 3u /* A base that keeps changing is never hashed. */

struct image {
    char *name, *path;  /* A detached disk has the path "". */
    uint64_t id, stamp; /* hashes: identity; also size and mtime */
    bool base;          /* This is a read-only backing file. */
    bool tried;         /* Creating `writers` has been attempted. */
    struct kmr_imagewatch *writers;
    uint64_t seen;    /* a base's stamp at the last check */
    unsigned changes; /* of that stamp, since the content was last right */
    struct kmr_filepoll *remote; /* NULL unless it is on a file server */
};

struct kmr_local_replica {
    struct kmr_child *child; /* the running store, or NULL */
    struct kmr_timer store_timer, watch_timer;
    struct image *images;
    size_t count;
    uint64_t instance;         /* the QEMU that has the images open, or 0 */
    pid_t qemu_pid;            /* its pid, kept after its exit; 0 if unknown */
    bool has_device;           /* At least one image is a block device. */
    char *xml;                 /* see kmr_local_replica_xml() */
    char *live_xml;            /* for the next store request, or NULL */
    char *sizes;               /* see kmr_local_replica_sizes() */
    uint64_t opened, previous; /* see kmr_local_replica_take_previous() */
    unsigned digest_serial;    /* when digests last caused an inspection */
    struct {
        kmr_local_replica_cb cb;
        void *user;
    } waiters[KMR_REPLICA_WAITER_COUNT];
};

void kmr_local_replica_uuid(uint64_t id, char ret_uuid[KMR_UUID_MAX])
{
    snprintf(ret_uuid, KMR_UUID_MAX, "%08x-0000-4000-8000-0000%08x",
             (unsigned)(id >> 32), (unsigned)id);
}

const char *kmr_local_replica_xml(const struct kmr_vm *vm)
{
    return vm->replica->xml ? vm->replica->xml : "";
}

void kmr_local_replica_omit_disk(struct kmr_vm *vm, const char *target)
{
    const char *xml = kmr_local_replica_xml(vm);
    g_autoptr(xmlDoc) doc =
        kmr_text_is_name(target) ? kmr_xml_parse(xml, strlen(xml)) : NULL;
    xmlNode *disk = kmr_xml_findf(xmlDocGetRootElement(doc),
                                  "devices/disk[target/@dev='%s']", target);

    if (disk) {
        qb_log(LOG_WARNING,
               "pair %s: boots without disk %s, whose hotplug is unfinished",
               vm->pair.vm, target);
        kmr_xml_drop(disk);
        g_free(vm->replica->xml);
        vm->replica->xml = kmr_xml_dump(doc, "UTF-8");
    }
}

bool kmr_local_replica_take_previous(struct kmr_vm *vm, uint64_t *ret_instance)
{
    if (vm->replica->opened != kmr_replica_id(vm->pair.instance)) {
        return false;
    }
    vm->replica->opened = 0;
    *ret_instance = vm->replica->previous;
    return true;
}

void kmr_local_replica_follow(struct kmr_vm *vm, const char *xml)
{
    g_clear_pointer(&vm->replica->sizes, g_free);
    if (kmr_pair_owns(&vm->pair) && kmr_pair_replica_is_open(&vm->pair)) {
        g_free(vm->replica->live_xml);
        vm->replica->live_xml = g_strdup(xml);
        kmr_vm_step(vm, &(struct kmr_event){ .type = KMR_EVENT_INSPECT });
    }
}

const char *kmr_local_replica_sizes(const struct kmr_vm *vm)
{
    return vm->replica->sizes ? vm->replica->sizes : "";
}

/* Returns the path of the watched image `name`, such as "vda", or "". */
static const char *watched_path(const struct kmr_vm *vm, const char *name)
{
    for (size_t i = 0; i < vm->replica->count; i++) {
        if (strcmp(vm->replica->images[i].name, name) == 0) {
            return vm->replica->images[i].path;
        }
    }
    return "";
}

bool kmr_local_replica_has_disks(const struct kmr_vm *vm,
                                 const struct kmr_domxml *live,
                                 char *ret_reason)
{
    const xmlNode *disk = NULL;
    char target[64];

    /* The invitation would block, because it has each image's allocation. */
    for (size_t i = 0; i < vm->replica->count; i++) {
        const struct image *image = &vm->replica->images[i];

        if (!image->base && image->remote &&
            kmr_filepoll_is_unreachable(image->remote)) {
            snprintf(ret_reason, KMR_REASON_MAX,
                     "the file server of %.150s does not answer", image->path);
            return false;
        }
    }
    while (kmr_pair_replica_is_open(&vm->pair) &&
           (disk = kmr_domxml_next_writable(live, disk))) {
        kmr_xml_prop(kmr_xml_child(disk, "target"), "dev", target,
                     sizeof(target));
        if (!*watched_path(vm, target)) {
            snprintf(ret_reason, KMR_REASON_MAX,
                     "the primary's node has not recorded disk %s: %.140s",
                     target,
                     vm->pair.disks.problem[0] ? vm->pair.disks.problem
                                               : "its storage is slow");
            return false;
        }
    }
    return true;
}

/* ---- watching the images ---- */

/* Tells the pair if the damage has changed. A foreign write is never undone. */
static void report_damage(struct kmr_vm *vm, enum kmr_damage damage,
                          const char *path)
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

static struct kmr_imagestat stat_image(const struct image *image)
{
    return image->remote ? kmr_filepoll_next(image->remote)
                         : kmr_imagewatch_stat(image->path);
}

/*
 * Starts an fanotify watch on an image that QEMU has open, or on a block
 * device. A closed regular file needs none, because its mtime shows any write.
 * On a file server, the watch could block, and would miss the other clients.
 */
static void watch_writers(struct kmr_vm *vm, struct image *image)
{
    struct kmr_imagestat status = stat_image(image);
    int err;

    if (image->tried || image->remote ||
        (image->base && (status.device || status.id != image->id)) ||
        status.id == 0 || !(vm->replica->instance || status.device)) {
        return;
    }
    image->tried = true;
    vm->replica->has_device |= status.device;
    if (image->id == 0) {
        image->id = status.id; /* libvirt has created the nvram file. */
    }
    err = image->base
              ? kmr_imagewatch_new_for_data(image->path, &image->writers)
              : kmr_imagewatch_new(image->path, &image->writers);
    if (err) {
        qb_log(LOG_WARNING,
               "pair %s: cannot detect other processes writing to %s: "
               "fanotify: %s",
               vm->pair.vm, image->path, strerror(-err));
    }
}

/*
 * Reports a write by any process but our QEMU. `owner` is that QEMU's pid, -1
 * if no process may write, or 0 if the pid is unknown, which defers the check.
 */
static void check_writers(struct kmr_vm *vm)
{
    struct kmr_local_replica *replica = vm->replica;
    pid_t owner;

    kmr_local_replica_set_writer(vm);
    owner = replica->instance ? replica->qemu_pid : -1;
    for (size_t i = 0; owner != 0 && i < replica->count; i++) {
        struct image *image = &replica->images[i];

        if (image->writers && kmr_imagewatch_written(image->writers, owner)) {
            report_damage(vm, KMR_DAMAGE_WRITTEN, image->path);
        }
    }
}

void kmr_local_replica_set_writer(struct kmr_vm *vm)
{
    if (vm->proc.pid != 0) {
        vm->replica->qemu_pid = vm->proc.pid;
    }
}

/*
 * Returns true if a base file has its recorded content, or while that is being
 * found out. The guest is safe meanwhile: QEMU does not read a new file, and
 * check_writers() reports a write to the open one, if it has a watch. The first
 * call has the recorded content hashed.
 */
static bool base_is_right(struct kmr_vm *vm, struct image *image,
                          struct kmr_imagestat status)
{
    uint64_t stamp = status.stamp;
    const char *then =
        kmr_base_digest_get(vm->daemon, image->path, image->stamp);
    const char *now = kmr_base_digest_get(vm->daemon, image->path, stamp);

    image->changes += stamp != image->seen;
    image->seen = stamp;
    if (stamp == image->stamp || (then && *then && g_strcmp0(then, now) == 0)) {
        image->changes = 0;
        return true;
    }
    return (status.id != image->id || image->writers ||
            !vm->replica->instance) &&
           (!then || (*then && !now)) && image->changes <= BASE_CHANGES_MAX &&
           vm->pair.disks.damage == KMR_DAMAGE_NONE;
}

bool kmr_local_replica_is_hashing(const struct kmr_vm *vm)
{
    for (size_t i = 0; i < vm->replica->count; i++) {
        if (vm->replica->images[i].changes > 0) {
            return true;
        }
    }
    return false;
}

/* Returns true once if a new digest may clear a closed replica's base. */
static bool take_new_digests(struct kmr_vm *vm)
{
    unsigned before = vm->replica->digest_serial;

    if (vm->pair.disks.replica.images == KMR_IMAGES_CHANGED) {
        vm->replica->digest_serial = kmr_base_digest_serial(vm->daemon);
    }
    return vm->replica->digest_serial != before;
}

/*
 * Compares each path's identity and timestamp with the recorded ones.
 * `unstarted` means that QEMU cannot have written yet, so any change is
 * foreign.
 */
static void check_paths(struct kmr_vm *vm, bool unstarted)
{
    const char *detached = NULL;
    uint64_t bytes = 0;
    bool changed = take_new_digests(vm);

    for (size_t i = 0; i < vm->replica->count; i++) {
        struct image *image = &vm->replica->images[i];
        struct kmr_imagestat status;

        watch_writers(vm, image);
        status = stat_image(image);
        bytes += status.bytes;
        if (image->base && status.id != 0 && !status.device &&
            base_is_right(vm, image, status) && vm->replica->instance &&
            !unstarted) {
            continue;
        }
        /*
         * There are three cases:
         * - No QEMU has the image open. A change leads to a new inspection.
         * - The path no longer names the file that QEMU has open.
         * - The image has changed, although QEMU cannot have written to it.
         */
        if (!vm->replica->instance) {
            changed |= status.stamp != image->stamp;
            image->stamp = status.stamp;
        } else if (image->id != 0 && status.id != image->id) {
            detached = image->path;
        } else if ((unstarted || image->base) && status.stamp != image->stamp) {
            report_damage(vm, KMR_DAMAGE_WRITTEN, image->path);
        }
    }
    vm->pair.demand.disk_mib =
        (uint32_t)MIN((bytes >> 20) + (bytes != 0), UINT32_MAX);
    report_damage(vm, detached ? KMR_DAMAGE_DETACHED : KMR_DAMAGE_NONE,
                  detached);
    if (changed) {
        kmr_vm_step(vm, &(struct kmr_event){ .type = KMR_EVENT_INSPECT });
    }
}

void kmr_local_replica_check(struct kmr_vm *vm)
{
    check_writers(vm);
    check_paths(vm, false);
}

/* Finds the fullest of the local file systems on which the images grow. */
static void check_space(struct kmr_vm *vm)
{
    bool no_space = false;

    vm->used_percent = 0;
    for (size_t i = 0; i < vm->replica->count; i++) {
        const struct image *image = &vm->replica->images[i];
        uint64_t free_bytes = UINT64_MAX;

        if (!image->base && !image->remote &&
            g_file_test(image->path, G_FILE_TEST_IS_REGULAR)) {
            unsigned percent = kmr_file_used_percent(image->path, &free_bytes);

            vm->used_percent = MAX(vm->used_percent, percent);
            no_space |= free_bytes < FREE_MIN_BYTES;
        }
    }
    if (no_space != vm->pair.demand.no_space) {
        vm->pair.demand.no_space = no_space;
        vm->daemon->hooks->status_changed(vm->daemon);
    }
}

static void on_watch(void *data)
{
    struct kmr_vm *vm = data;

    kmr_timer_start(&vm->replica->watch_timer, WATCH_INTERVAL_MS, on_watch, vm);
    check_space(vm);
    kmr_local_replica_check(vm);
}

static void unwatch_images(struct kmr_vm *vm)
{
    struct kmr_local_replica *replica = vm->replica;

    for (size_t i = 0; i < replica->count; i++) {
        kmr_imagewatch_free(replica->images[i].writers);
        kmr_filepoll_free(replica->images[i].remote);
        g_free(replica->images[i].name);
        g_free(replica->images[i].path);
    }
    g_free(g_steal_pointer(&replica->images));
    replica->count = 0;
    replica->has_device = false;
    kmr_timer_stop(&replica->watch_timer);
}

/* Returns true if the store's `list` names exactly the watched images. */
static bool is_watched(const struct kmr_vm *vm, json_t *list)
{
    const char *name;
    json_t *item;

    json_object_foreach(list, name, item) {
        if (strcmp(watched_path(vm, name), kmr_json_string(item, "path")) !=
            0) {
            return false;
        }
    }
    return json_object_size(list) == vm->replica->count;
}

/* Replaces the watched images with the `list` from the store's reply. */
static void watch_images(struct kmr_vm *vm, json_t *list, uint64_t instance)
{
    struct kmr_local_replica *replica = vm->replica;
    const char *name;
    json_t *item;

    unwatch_images(vm);
    replica->instance = instance;
    replica->qemu_pid = vm->proc.pid;
    replica->images = g_new(struct image, json_object_size(list));
    json_object_foreach(list, name, item) {
        struct image *image = &replica->images[replica->count++];

        *image = (struct image){
            .name = g_strdup(name),
            .path = g_strdup(kmr_json_string(item, "path")),
            .id = kmr_json_u64(item, "id"),
            .stamp = kmr_json_u64(item, "stamp"),
            .base = strcmp(kmr_json_string(item, "kind"), "base") == 0,
        };
        if (json_is_true(json_object_get(item, "remote"))) {
            struct kmr_imagestat known = { .id = image->id,
                                           .stamp = image->stamp };

            image->remote = kmr_filepoll_new(image->path, known);
        }
        watch_writers(vm, image);
        kmr_timer_start(&replica->watch_timer, WATCH_INTERVAL_MS, on_watch, vm);
    }
}

/* ---- the store ---- */

static void call_if_idle(struct kmr_vm *vm)
{
    for (size_t i = 0; i < KMR_REPLICA_WAITER_COUNT; i++) {
        kmr_local_replica_cb cb = vm->replica->waiters[i].cb;

        if (cb && vm->pair.disks.request.op == KMR_STORE_NONE) {
            vm->replica->waiters[i].cb = NULL;
            cb(vm, vm->replica->waiters[i].user);
        }
    }
}

bool kmr_local_replica_when_idle(struct kmr_vm *vm,
                                 enum kmr_replica_waiter waiter,
                                 kmr_local_replica_cb cb, void *user)
{
    if (vm->replica->waiters[waiter].cb) {
        return false;
    }
    vm->replica->waiters[waiter].cb = cb;
    vm->replica->waiters[waiter].user = user;
    call_if_idle(vm);
    return true;
}

/*
 * Returns true if accepting `meta` discards or force-boots the data of `old`.
 */
static bool starts_over(const struct kmr_replica *old,
                        const struct kmr_metadata *meta)
{
    /*
     * The replica gets a new identity (`copy`). Its data still carries on if a
     * QEMU opens it, and it is an intact, non-empty, earlier version in the
     * same history.
     */
    return meta->copy != old->meta.copy &&
           (!meta->open || old->empty || !kmr_replica_is_intact(old) ||
            kmr_replica_compare_history(meta, &old->meta) !=
                KMR_RELATION_EARLIER);
}

/* Passes the store's result to the pair. `reply` is NULL if there was none. */
static void finish_request(struct kmr_vm *vm, json_t *reply, const char *reason)
{
    struct kmr_local_replica *replica = vm->replica;
    struct kmr_event event = {
        .type = KMR_EVENT_REPLICA,
        .replica.ok = json_is_true(json_object_get(reply, "done")),
        .replica.state =
            kmr_replica_from_json(json_object_get(reply, "replica")),
    };
    const struct kmr_metadata *meta = &event.replica.state.meta;
    json_t *images = json_object_get(reply, "watch");
    enum kmr_store_op op = vm->pair.disks.request.op;
    /* The store has marked the replica as open for a QEMU that will start. */
    bool opened = op == KMR_STORE_ACCEPT && event.replica.ok && meta->open;
    /* A QEMU whose metadata was deleted still has its images open. */
    uint64_t instance = meta->open          ? meta->instance
                        : vm->proc.pid != 0 ? kmr_replica_id(vm->pair.instance)
                                            : 0;

    kmr_text_set(event.reason, sizeof(event.reason), reason);
    if (!event.replica.ok && !vm->pair.disks.failed) {
        qb_log(LOG_WARNING, "pair %s: cannot %s the local replica: %s",
               vm->pair.vm, kmr_store_op_text(op), reason);
    }
    /* The new timestamps would hide a write made after QEMU's exit. */
    check_writers(vm);
    /* Watch the inspected images, unless the same QEMU still has them open. */
    if (event.replica.state.images != KMR_IMAGES_UNINSPECTED &&
        (instance == 0 || instance != replica->instance ||
         (meta->open && !is_watched(vm, images)))) {
        watch_images(vm, images, instance);
    }
    if (json_object_get(reply, "sizes")) {
        g_free(replica->sizes);
        replica->sizes = g_strdup(kmr_json_string(reply, "sizes"));
    }
    event.replica.state.has_device = replica->has_device;
    /* The known mismatches refer to the old data. */
    if (op == KMR_STORE_ACCEPT && event.replica.ok &&
        starts_over(&vm->pair.disks.replica, meta)) {
        kmr_mismatch_reset(vm);
    }
    if (opened) {
        const struct kmr_replica *old = &vm->pair.disks.replica;
        /* After a crash, nothing shows a foreign write to a block device. */
        bool unchanged = old->images == KMR_IMAGES_INTACT &&
                         !old->meta.tainted &&
                         !(old->has_device && old->meta.crashed);

        replica->opened = meta->instance;
        replica->previous = unchanged ? old->meta.instance : 0;
        g_free(replica->xml);
        replica->xml = g_strdup(kmr_json_string(reply, "xml"));
        kmr_local_replica_uuid(meta->copy, vm->replica_uuid);
    }
    kmr_vm_step(vm, &event);
    if (opened) {
        /* QEMU cannot have written yet, so any change is foreign. */
        check_paths(vm, true);
    }
    call_if_idle(vm);
}

static void on_stored(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = user;
    json_auto_t *reply = json_loads(result->out, 0, NULL);

    vm->replica->child = NULL;
    vm->daemon->store_children--;
    finish_request(vm, reply,
                   reply ? kmr_json_string(reply, "why")
                   : result->err[0]
                       ? result->err
                       : "timed out reading the images or the XML");
}

/* Runs `kemarictl replica`, with the pending request as JSON on its stdin. */
static void start_store(void *data)
{
    struct kmr_vm *vm = data;
    const struct kmr_store_request *request = &vm->pair.disks.request;
    const char *argv[] = { "kemarictl", "replica", vm->pair.vm, NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms =
                                       vm->pair.timeouts.qemu_start_ms,
                                   .out_max = KMR_CHILD_OUTPUT_MAX };
    g_autofree char *allocations = NULL, *text = NULL;
    json_auto_t *json = NULL;
    int err;

    /* Leave three quarters of the child process slots for other work. */
    if (vm->daemon->store_children >= KMR_CHILD_MAX / 4) {
        kmr_timer_start(&vm->replica->store_timer, STORE_RETRY_MS, start_store,
                        vm);
        return;
    }
    /* For a new standby, "room" is the space that the primary's images use. */
    allocations = kmr_domain_config_allocations(vm);
    json =
        json_pack("{s:s, s:o, s:o, s:s?}", "op", kmr_store_op_text(request->op),
                  "meta", kmr_metadata_to_json(&request->meta), "config",
                  kmr_json_text(vm->xml_path), "room", allocations);
    if (vm->replica->live_xml) {
        json_object_set_new(json, "live", json_string(vm->replica->live_xml));
        g_clear_pointer(&vm->replica->live_xml, g_free);
    }
    kmr_json_set_u64(json, "instance", request->instance);
    kmr_json_set_u64(json, "fingerprint", request->fingerprint);
    spec.input = text = json_dumps(json, JSON_COMPACT);
    err = kmr_child_start(&spec, on_stored, vm, &vm->replica->child);
    if (err) {
        finish_request(vm, NULL, strerror(-err));
    } else {
        vm->daemon->store_children++;
    }
}

void kmr_local_replica_submit(struct kmr_vm *vm)
{
    /* A guest that is being taken over needs the processor first. */
    bool later = vm->pair.phase == KMR_PHASE_CLAIMED ||
                 vm->pair.phase == KMR_PHASE_TAKING_OVER;

    kmr_timer_start(&vm->replica->store_timer, later ? KMR_SETTLE_MS / 2 : 0,
                    start_store, vm);
}

void kmr_local_replica_attach(struct kmr_vm *vm)
{
    vm->replica = g_new0(struct kmr_local_replica, 1);
}

void kmr_local_replica_detach(struct kmr_vm *vm)
{
    unwatch_images(vm);
    kmr_timer_stop(&vm->replica->store_timer);
    vm->daemon->store_children -= vm->replica->child != NULL;
    kmr_child_cancel(vm->replica->child);
    g_free(vm->replica->xml);
    g_free(vm->replica->live_xml);
    g_free(vm->replica->sizes);
    g_clear_pointer(&vm->replica, g_free);
}
