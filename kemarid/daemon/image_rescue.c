/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps and saves the images that were deleted in use. See image_rescue.h. */
#include "daemon/image_rescue.h"

#include <string.h>
#include <unistd.h>

#include <glib.h>
#include <jansson.h>
#include <qb/qblog.h>

#include "common/child.h"
#include "daemon/broadcast.h"
#include "storage/image_hold.h"

struct held {
    char *name, *path;
    uint64_t id;
    struct kmr_image_hold *hold;
    bool failed; /* It stays held, for the operator to copy. */
};

struct kmr_image_rescue {
    GPtrArray *images; /* of struct held */
    struct held *saving;
    struct kmr_child *child; /* saves that image */
    void (*done)(void *vm);
};

static void free_held(void *data)
{
    struct held *image = data;

    kmr_image_hold_free(image->hold);
    g_free(image->name);
    g_free(image->path);
    g_free(image);
}

static struct held *find_held(const struct kmr_vm *vm, uint64_t id)
{
    for (unsigned i = 0; i < vm->rescue->images->len; i++) {
        struct held *image = vm->rescue->images->pdata[i];

        if (image->id == id) {
            return image;
        }
    }
    return NULL;
}

static struct held *find_pending(const struct kmr_vm *vm)
{
    for (unsigned i = 0; i < vm->rescue->images->len; i++) {
        struct held *image = vm->rescue->images->pdata[i];

        if (!image->failed) {
            return image;
        }
    }
    return NULL;
}

void kmr_image_rescue_hold(struct kmr_vm *vm, const char *name,
                           const char *path, uint64_t id)
{
    struct held *image;

    if (vm->proc.pid == 0 || find_held(vm, id)) {
        return;
    }
    image = g_new(struct held, 1);
    *image = (struct held){ .name = g_strdup(name),
                            .path = g_strdup(path),
                            .id = id,
                            .hold = kmr_image_hold_new(vm->proc.pid, id) };
    g_ptr_array_add(vm->rescue->images, image);
}

void kmr_image_rescue_release(struct kmr_vm *vm, uint64_t id)
{
    struct held *image = find_held(vm, id);

    if (image && image != vm->rescue->saving) {
        g_ptr_array_remove(vm->rescue->images, image);
    }
}

const char *kmr_image_rescue_pending(const struct kmr_vm *vm)
{
    const struct held *image = find_pending(vm);

    return image ? image->path : NULL;
}

/* Returns a path by which other processes reach the image, to g_free(). */
static char *held_path(const struct held *image)
{
    return g_strdup_printf("/proc/%d/fd/%d", (int)getpid(),
                           kmr_image_hold_fd(image->hold));
}

static void report_failure(struct kmr_vm *vm, struct held *image,
                           const char *reason)
{
    g_autofree char *path = held_path(image);
    g_autofree char *text = g_strdup_printf(
        "copy %s on %s before its kemarid ends: that is the deleted %s, which "
        "was not saved: %s",
        path, vm->pair.node, image->path, reason);

    image->failed = true;
    qb_log(LOG_ERR, "pair %s: %s", vm->pair.vm, text);
    kmr_broadcast_event(vm->daemon, vm->pair.vm, "disk", "not saved", text);
}

static void on_saved(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = user;
    struct held *image = g_steal_pointer(&vm->rescue->saving);

    vm->rescue->child = NULL;
    if (result->end != KMR_CHILD_EXITED || result->code != 0) {
        report_failure(vm, image, result->err);
    } else {
        g_autofree char *text =
            g_strconcat("a deleted image is saved as ", result->out, NULL);

        if (result->out_len > 0) {
            kmr_broadcast_event(vm->daemon, vm->pair.vm, "disk", "saved", text);
        }
        g_ptr_array_remove(vm->rescue->images, image);
    }
    vm->rescue->done(vm);
}

static int start_child(struct kmr_vm *vm, const struct held *image)
{
    const char *argv[] = { "kemarictl", "replica", vm->pair.vm, NULL };
    g_autofree char *path = held_path(image);
    json_auto_t *request = json_pack("{s:s, s:s, s:s}", "op", "rescue", "disk",
                                     image->name, "from", path);
    g_autofree char *input = json_dumps(request, JSON_COMPACT);
    struct kmr_child_spec spec = { .argv = argv,
                                   .input = input,
                                   .timeout_ms = KMR_CHILD_JOB_MAX_MS,
                                   .out_max = KMR_CHILD_OUTPUT_MAX };

    return kmr_child_start(&spec, on_saved, vm, &vm->rescue->child);
}

/* Returns true if no other node has the guest's newest data. */
static bool is_needed(const struct kmr_vm *vm)
{
    const struct kmr_record *record = &vm->pair.consensus.record;

    return strcmp(record->owner.node, vm->pair.node) == 0 &&
           (record->standby.id[0] == '\0' ||
            (record->mode == KMR_MODE_PAIRED && record->standby.dead));
}

bool kmr_image_rescue_start(struct kmr_vm *vm, void (*done)(void *vm))
{
    for (struct held *image = find_pending(vm); image;
         image = find_pending(vm)) {
        int err;

        if (!is_needed(vm) || kmr_image_hold_fd(image->hold) < 0) {
            g_ptr_array_remove(vm->rescue->images, image);
            continue;
        }
        err = start_child(vm, image);
        if (!err) {
            vm->rescue->saving = image;
            vm->rescue->done = done;
            return true;
        }
        report_failure(vm, image, strerror(-err));
    }
    return false;
}

void kmr_image_rescue_attach(struct kmr_vm *vm)
{
    vm->rescue = g_new0(struct kmr_image_rescue, 1);
    vm->rescue->images = g_ptr_array_new_with_free_func(free_held);
}

void kmr_image_rescue_detach(struct kmr_vm *vm)
{
    kmr_child_cancel(vm->rescue->child);
    g_ptr_array_unref(vm->rescue->images);
    g_clear_pointer(&vm->rescue, g_free);
}
