/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Watches the images of the local replica. See replica_watch.h. */
#include "daemon/replica_watch.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/job.h"
#include "common/loop.h"
#include "core/disks.h"
#include "daemon/base_digest.h"
#include "daemon/image_rescue.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "state/replicajson.h"
#include "storage/filepoll.h"
#include "storage/imagewatch.h"

#define WATCH_INTERVAL_MS 1000u
/* A standby lacks the write that has failed, so it may have a little left. */
#define FREE_MIN_BYTES (8u << 20)
#define BASE_CHANGES_MAX 3u /* A base that keeps changing is never hashed. */

struct image {
    char *name, *path;  /* A detached disk has the path "". */
    uint64_t id, stamp; /* hashes: identity; also size and mtime */
    bool base;          /* This is a read-only backing file. */
    bool tried;         /* `writers` works, or has failed and is NULL. */
    struct kmr_imagewatch *writers;
    uint64_t seen;    /* a base's stamp at the last check */
    unsigned changes; /* of that stamp, since the content was last right */
    bool unhashed;    /* The digest for that stamp is being computed. */
    bool remote;      /* It is on a file server. */
    struct kmr_filepoll *poll;
};

struct kmr_replica_watch {
    struct kmr_timer timer;
    struct image *images;
    size_t count;
    uint64_t instance;      /* the QEMU that has the images open, or 0 */
    pid_t qemu_pid;         /* its pid, kept after its exit; 0 if unknown */
    bool has_device;        /* At least one image is a block device. */
    unsigned digest_serial; /* when digests last caused an inspection */
};

/* Returns the watched image `name`, such as "vda", or NULL. */
static const struct image *find_image(const struct kmr_vm *vm, const char *name)
{
    for (size_t i = 0; i < vm->replica_watch->count; i++) {
        if (strcmp(vm->replica_watch->images[i].name, name) == 0) {
            return &vm->replica_watch->images[i];
        }
    }
    return NULL;
}

static const char *watched_path(const struct kmr_vm *vm, const char *name)
{
    const struct image *image = find_image(vm, name);

    return image ? image->path : "";
}

uint64_t kmr_replica_watch_allocation(const char *target, const void *vm)
{
    const struct image *image = find_image(vm, target);
    struct kmr_imagestat status = { 0 };

    if (image) {
        status = kmr_filepoll_status(image->poll);
    }
    return status.device ? 0 : status.bytes;
}

bool kmr_replica_watch_has_disks(const struct kmr_vm *vm,
                                 const struct kmr_domxml *live,
                                 char *ret_reason)
{
    const xmlNode *disk = NULL;
    char target[64];

    /* A resync could not read such an image. */
    for (size_t i = 0; i < vm->replica_watch->count; i++) {
        const struct image *image = &vm->replica_watch->images[i];

        if (!image->base && kmr_filepoll_is_unreachable(image->poll)) {
            snprintf(ret_reason, KMR_REASON_MAX,
                     "the file system of %.150s does not answer", image->path);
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

static void start_polls(const struct kmr_replica_watch *watch)
{
    for (size_t i = 0; i < watch->count; i++) {
        kmr_filepoll_next(watch->images[i].poll);
    }
}

/* Gets the present status of each local image, unless its file system hangs. */
static void poll_now(const struct kmr_replica_watch *watch)
{
    start_polls(watch);
    for (size_t i = 0; i < watch->count; i++) {
        if (!watch->images[i].remote) {
            kmr_filepoll_wait(watch->images[i].poll, KMR_JOB_WAIT_MS);
        }
    }
}

/*
 * Starts an fanotify watch on an image that QEMU has open, or on a block
 * device. A closed regular file needs none, because its mtime shows any write.
 * On a file server, the watch would miss the other clients.
 */
static void watch_writers(struct kmr_vm *vm, struct image *image)
{
    struct kmr_imagestat status = kmr_filepoll_status(image->poll);
    int err;

    if (image->tried || image->remote ||
        (image->base && (status.device || status.id != image->id)) ||
        status.id == 0 || !(vm->replica_watch->instance || status.device)) {
        return;
    }
    if (image->id == 0) {
        image->id = status.id; /* libvirt has created the nvram file. */
    }
    if (!image->writers) {
        image->writers = kmr_imagewatch_new(image->path, image->base);
    }
    err = kmr_imagewatch_error(image->writers);
    image->tried = err != -EINPROGRESS;
    if (err && image->tried) {
        g_clear_pointer(&image->writers, kmr_imagewatch_free);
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
    struct kmr_replica_watch *watch = vm->replica_watch;
    pid_t owner;

    kmr_replica_watch_set_writer(vm);
    owner = watch->instance ? watch->qemu_pid : -1;
    for (size_t i = 0; owner != 0 && i < watch->count; i++) {
        struct image *image = &watch->images[i];

        if (image->writers && kmr_imagewatch_written(image->writers, owner)) {
            report_damage(vm, KMR_DAMAGE_WRITTEN, image->path);
        }
    }
}

void kmr_replica_watch_set_writer(struct kmr_vm *vm)
{
    if (vm->proc.pid != 0) {
        vm->replica_watch->qemu_pid = vm->proc.pid;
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
    image->unhashed = !now;
    if (stamp == image->stamp || (then && *then && g_strcmp0(then, now) == 0)) {
        image->changes = 0;
        return true;
    }
    return (status.id != image->id || (image->tried && image->writers) ||
            !vm->replica_watch->instance) &&
           (!then || (*then && !now)) && image->changes <= BASE_CHANGES_MAX &&
           vm->pair.disks.damage == KMR_DAMAGE_NONE;
}

bool kmr_replica_watch_is_hashing(const struct kmr_vm *vm)
{
    for (size_t i = 0; i < vm->replica_watch->count; i++) {
        if (vm->replica_watch->images[i].changes > 0) {
            return true;
        }
    }
    return false;
}

bool kmr_replica_watch_lacks_digest(const struct kmr_vm *vm)
{
    for (size_t i = 0; i < vm->replica_watch->count; i++) {
        if (vm->replica_watch->images[i].unhashed) {
            return true;
        }
    }
    return false;
}

/* Returns true once if a new digest may clear a closed replica's base. */
static bool take_new_digests(struct kmr_vm *vm)
{
    unsigned before = vm->replica_watch->digest_serial;

    if (vm->pair.disks.replica.images == KMR_IMAGES_CHANGED) {
        vm->replica_watch->digest_serial = kmr_base_digest_serial(vm->daemon);
    }
    return vm->replica_watch->digest_serial != before;
}

/* Keeps the guest's data alive if an open image has left its path. */
static void guard_data(struct kmr_vm *vm, const struct image *image,
                       struct kmr_imagestat status)
{
    if (!vm->replica_watch->instance || image->base || image->id == 0) {
        return;
    }
    if (status.id == image->id) {
        kmr_image_rescue_release(vm, image->id);
    } else {
        kmr_image_rescue_hold(vm, image->name, image->path, image->id);
    }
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

    for (size_t i = 0; i < vm->replica_watch->count; i++) {
        struct image *image = &vm->replica_watch->images[i];
        struct kmr_imagestat status;

        watch_writers(vm, image);
        status = kmr_filepoll_status(image->poll);
        bytes += status.bytes;
        guard_data(vm, image, status);
        if (image->base && status.id != 0 && !status.device &&
            base_is_right(vm, image, status) && vm->replica_watch->instance &&
            !unstarted) {
            continue;
        }
        /*
         * There are three cases:
         * - No QEMU has the image open. A change leads to a new inspection.
         * - The path no longer names the file that QEMU has open.
         * - The image has changed, although QEMU cannot have written to it.
         */
        if (!vm->replica_watch->instance) {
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

void kmr_replica_watch_check(struct kmr_vm *vm)
{
    poll_now(vm->replica_watch);
    check_writers(vm);
    check_paths(vm, false);
}

/* Finds the fullest of the local file systems on which the images grow. */
static void check_space(struct kmr_vm *vm)
{
    bool no_space = false;

    vm->used_percent = 0;
    for (size_t i = 0; i < vm->replica_watch->count; i++) {
        const struct image *image = &vm->replica_watch->images[i];
        uint64_t free_bytes;

        if (!image->base && !image->remote) {
            unsigned percent =
                kmr_filepoll_used_percent(image->poll, &free_bytes);

            vm->used_percent = MAX(vm->used_percent, percent);
            no_space |= free_bytes < FREE_MIN_BYTES;
        }
    }
    if (no_space != vm->pair.demand.no_space) {
        vm->pair.demand.no_space = no_space;
        vm->daemon->hooks->status_changed(vm->daemon);
    }
}

static void on_watch(void *data);

static void on_polled(void *data)
{
    struct kmr_vm *vm = data;

    kmr_timer_start(&vm->replica_watch->timer,
                    WATCH_INTERVAL_MS - KMR_JOB_WAIT_MS, on_watch, vm);
    check_writers(vm);
    check_paths(vm, false);
    check_space(vm);
}

static void on_watch(void *data)
{
    struct kmr_vm *vm = data;

    start_polls(vm->replica_watch);
    kmr_timer_start(&vm->replica_watch->timer, KMR_JOB_WAIT_MS, on_polled, vm);
}

static void unwatch_images(struct kmr_vm *vm)
{
    struct kmr_replica_watch *watch = vm->replica_watch;

    for (size_t i = 0; i < watch->count; i++) {
        struct image *image = &watch->images[i];

        kmr_imagewatch_free(image->writers);
        kmr_filepoll_free(image->poll);
        g_free(image->name);
        g_free(image->path);
    }
    g_free(g_steal_pointer(&watch->images));
    watch->count = 0;
    watch->has_device = false;
    kmr_timer_stop(&watch->timer);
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
    return json_object_size(list) == vm->replica_watch->count;
}

/* Replaces the watched images with the `list` from the store's reply. */
static void watch_images(struct kmr_vm *vm, json_t *list, uint64_t instance)
{
    struct kmr_replica_watch *watch = vm->replica_watch;
    const char *name;
    json_t *item;

    unwatch_images(vm);
    watch->instance = instance;
    watch->qemu_pid = vm->proc.pid;
    watch->images = g_new(struct image, json_object_size(list));
    json_object_foreach(list, name, item) {
        struct image *image = &watch->images[watch->count++];
        struct kmr_imagestat known = { .device = json_is_true(
                                           json_object_get(item, "device")) };

        *image = (struct image){
            .name = g_strdup(name),
            .path = g_strdup(kmr_json_string(item, "path")),
            .id = kmr_json_u64(item, "id"),
            .stamp = kmr_json_u64(item, "stamp"),
            .base = strcmp(kmr_json_string(item, "kind"), "base") == 0,
            .remote = json_is_true(json_object_get(item, "remote")),
        };
        known.id = image->id;
        known.stamp = image->stamp;
        image->poll = kmr_filepoll_new(image->path, known);
        watch->has_device |= known.device && !image->base;
    }
    poll_now(watch);
    for (size_t i = 0; i < watch->count; i++) {
        watch_writers(vm, &watch->images[i]);
        kmr_timer_start(&watch->timer, WATCH_INTERVAL_MS, on_watch, vm);
    }
}

void kmr_replica_watch_update(struct kmr_vm *vm, json_t *images,
                              struct kmr_replica *state)
{
    const struct kmr_metadata *meta = &state->meta;
    /* A QEMU whose metadata was deleted still has its images open. */
    uint64_t instance = meta->open          ? meta->instance
                        : vm->proc.pid != 0 ? kmr_replica_id(vm->pair.instance)
                                            : 0;

    /* The new timestamps would hide a write made after QEMU's exit. */
    check_writers(vm);
    /* Watch the inspected images, unless the same QEMU still has them open. */
    if (state->images != KMR_IMAGES_UNINSPECTED &&
        (instance == 0 || instance != vm->replica_watch->instance ||
         (meta->open && !is_watched(vm, images)))) {
        watch_images(vm, images, instance);
    }
    state->has_device = vm->replica_watch->has_device;
}

void kmr_replica_watch_check_unstarted(struct kmr_vm *vm)
{
    poll_now(vm->replica_watch);
    check_paths(vm, true);
}

void kmr_replica_watch_attach(struct kmr_vm *vm)
{
    vm->replica_watch = g_new0(struct kmr_replica_watch, 1);
}

void kmr_replica_watch_detach(struct kmr_vm *vm)
{
    unwatch_images(vm);
    g_clear_pointer(&vm->replica_watch, g_free);
}
