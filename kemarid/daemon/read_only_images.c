/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds, stamps and hashes this node's read-only images. */
#include "daemon/read_only_images.h"

#include <string.h>

#include <glib.h>

#include "common/clock.h"
#include "common/job.h"
#include "common/loop.h"
#include "daemon/base_digest.h"
#include "hypervisor/live_domain.h"
#include "state/replicajson.h"
#include "storage/shareddisk.h"
#include "storage/stamp_poll.h"

#define INTERVAL_MS 1000u
#define BUSY_INTERVAL_MS 50u /* while a result is awaited */

struct kmr_read_only_images {
    struct kmr_vm *vm;
    void (*on_change)(struct kmr_vm *vm);
    struct kmr_timer timer;
    struct kmr_live_domain live;

    json_t *wanted; /* maps each path to whether it is a base */
    pid_t qemu;     /* or 0 */
    bool stopped;   /* The VM has no QEMU on any node. */
    uint64_t salt;  /* It is new for each boot of the VM. */

    struct kmr_stamp_poll *poll; /* NULL without images */
    uint64_t due_ms;             /* of the next examination */
};

/* The others follow the owner's list, and a takeover has no time to spare. */
static bool lists_domain(const struct kmr_vm *vm)
{
    return kmr_pair_owns(&vm->pair) && vm->pair.phase != KMR_PHASE_BOOTING &&
           vm->pair.phase != KMR_PHASE_CLAIMED &&
           vm->pair.phase != KMR_PHASE_TAKING_OVER;
}

static void add_paths(json_t *wanted, char **paths, bool base, bool replicated)
{
    for (char **path = paths; path && *path; path++) {
        struct kmr_shareddisk device;
        /* A standby must then have the same device (domxml_disks.h). */
        bool shared = !replicated && g_str_has_prefix(*path, "/dev/") &&
                      kmr_shareddisk_find(*path, NULL, &device) == 0 &&
                      kmr_shareddisk_is_identifiable(&device);

        if (!shared) {
            json_object_set_new(wanted, *path, json_boolean(base));
        }
    }
}

static json_t *find_wanted(struct kmr_read_only_images *images, json_t *guests)
{
    const struct kmr_vm *vm = images->vm;
    bool replicated = vm->pair.consensus.record.replicated;
    json_t *wanted = json_object();
    const char *path;
    json_t *image;

    if (lists_domain(vm)) {
        kmr_live_domain_update(&images->live, vm->pair.vm);
    }
    if (lists_domain(vm) && images->live.qemu == vm->proc.pid) {
        add_paths(wanted, images->live.read_only, false, replicated);
        /* A resync compares a replica together with its bases. */
        add_paths(wanted, replicated ? NULL : images->live.bases, true, false);
        return wanted;
    }
    json_object_foreach(guests, path, image) {
        json_object_set_new(wanted, path,
                            json_boolean(json_object_get(image, "base")));
    }
    return wanted;
}

static void on_timer(void *data);

static void tick_within(struct kmr_read_only_images *images, uint64_t ms)
{
    if (images->timer.due_ms == 0 || images->timer.due_ms > kmr_now_ms() + ms) {
        kmr_timer_start(&images->timer, ms, on_timer, images);
    }
}

static void examine(struct kmr_read_only_images *images)
{
    kmr_stamp_poll_next(images->poll);
    images->due_ms = kmr_now_ms() + INTERVAL_MS;
    tick_within(images, BUSY_INTERVAL_MS);
}

static void on_timer(void *data)
{
    struct kmr_read_only_images *images = data;

    if (kmr_now_ms() >= images->due_ms) {
        examine(images);
    }
    tick_within(images, images->due_ms - MIN(kmr_now_ms(), images->due_ms));
    images->on_change(images->vm);
}

/* Tells the poll by which stamps it can recognize the image `guests`. */
static void add_known(struct kmr_read_only_images *images, unsigned index,
                      const json_t *guests)
{
    g_autoptr(GArray) copies =
        kmr_base_digest_stamps(images->vm->daemon,
                               kmr_json_string(guests, "digest"));

    kmr_stamp_poll_add_known(images->poll, index,
                             kmr_json_u64(guests, "stamp"));
    for (unsigned i = 0; i < copies->len; i++) {
        kmr_stamp_poll_add_known(images->poll, index,
                                 g_array_index(copies, uint64_t, i));
    }
}

static void restart_poll(struct kmr_read_only_images *images,
                         const json_t *guests)
{
    g_autoptr(GPtrArray) paths = g_ptr_array_new();
    const char *path;
    json_t *unused;

    g_clear_pointer(&images->poll, kmr_stamp_poll_free);
    kmr_timer_stop(&images->timer);
    json_object_foreach(images->wanted, path, unused) {
        g_ptr_array_add(paths, (void *)path);
    }
    if (paths->len > 0) {
        g_ptr_array_add(paths, NULL);
        images->poll = kmr_stamp_poll_new((const char *const *)paths->pdata,
                                          images->qemu, images->salt);
        for (unsigned i = 0; paths->pdata[i]; i++) {
            add_known(images, i, json_object_get(guests, paths->pdata[i]));
        }
        examine(images);
    }
}

/* Restarts the poll if there are other images, another QEMU, or a new boot. */
static void follow_vm(struct kmr_read_only_images *images, json_t *guests)
{
    const struct kmr_vm *vm = images->vm;
    const struct kmr_record *record = &vm->pair.consensus.record;
    json_auto_t *wanted = find_wanted(images, guests);
    pid_t qemu = kmr_process_is_active(&vm->lifecycle) ? vm->proc.pid : 0;
    bool stopped = record->mode == KMR_MODE_DOWN || kmr_record_all_dead(record);
    bool boots = images->stopped && !stopped;

    images->stopped = stopped;
    images->salt += boots;
    if (boots || qemu != images->qemu || !json_equal(wanted, images->wanted)) {
        json_decref(images->wanted);
        images->wanted = json_incref(wanted);
        images->qemu = qemu;
        restart_poll(images, guests);
    }
}

static void add_digest(struct kmr_read_only_images *images,
                       const struct kmr_stamped *found, json_t *image)
{
    struct kmr_daemon *daemon = images->vm->daemon;
    const char *digest =
        kmr_base_digest_get(daemon,
                            found->elsewhere[0] ? found->elsewhere
                                                : found->path,
                            found->stamp);

    if (!digest) {
        tick_within(images, BUSY_INTERVAL_MS);
    } else if (*digest) {
        json_object_set_new(image, "digest", json_string(digest));
    } else if (kmr_base_digest_failed_ms(daemon, found->stamp) >
               2 * INTERVAL_MS) {
        /* Until then, the cause may be a change that has yet to be seen. */
        json_object_set_new(image, "error", json_string("it cannot be read"));
    }
}

static json_t *describe(struct kmr_read_only_images *images,
                        const struct kmr_stamped *found, const json_t *guests)
{
    json_t *image = json_object();
    bool shared = found->stamp == kmr_json_u64(guests, "stamp");

    if (json_is_true(json_object_get(images->wanted, found->path))) {
        json_object_set_new(image, "base", json_true());
    }
    if (found->err) {
        json_object_set_new(image, "error", json_string(strerror(-found->err)));
        return image;
    }
    if (found->device) {
        json_object_set_new(image, "device", json_true());
    }
    kmr_json_set_u64(image, "stamp", found->stamp);
    /* Only the owner reads a shared file. Nobody reads one that is changing. */
    if (shared && json_object_get(guests, "digest")) {
        json_object_set(image, "digest", json_object_get(guests, "digest"));
    } else if (found->settled && (!shared || lists_domain(images->vm))) {
        add_digest(images, found, image);
    }
    return image;
}

json_t *kmr_read_only_images_list(struct kmr_read_only_images *images,
                                  json_t *guests)
{
    const struct kmr_stamped *results;
    json_t *list;

    follow_vm(images, guests);
    if (!images->poll) {
        return json_object();
    }
    if (!(results = kmr_stamp_poll_results(images->poll))) {
        tick_within(images, BUSY_INTERVAL_MS);
        return NULL;
    }
    list = json_object();
    for (const struct kmr_stamped *found = results; found->path; found++) {
        json_object_set_new(list, found->path,
                            describe(images, found,
                                     json_object_get(guests, found->path)));
    }
    return list;
}

void kmr_read_only_images_refresh(struct kmr_read_only_images *images)
{
    if (images->poll) {
        examine(images);
        kmr_stamp_poll_wait(images->poll, KMR_JOB_WAIT_MS);
    }
}

struct kmr_read_only_images *kmr_read_only_images_new(
    struct kmr_vm *vm, void (*on_change)(struct kmr_vm *vm))
{
    struct kmr_read_only_images *images =
        g_new0(struct kmr_read_only_images, 1);

    images->vm = vm;
    images->on_change = on_change;
    /* Two nodes' devices must never have the same stamp. */
    images->salt = (uint64_t)g_random_int() << 32 | g_random_int();
    return images;
}

void kmr_read_only_images_free(struct kmr_read_only_images *images)
{
    kmr_timer_stop(&images->timer);
    kmr_stamp_poll_free(images->poll);
    kmr_live_domain_clear(&images->live);
    json_decref(images->wanted);
    g_free(images);
}
