/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * With disks=reserved, the shared storage accepts writes only from the VM's
 * owner, so a takeover need not wait for node fencing. This file runs
 * kemari-reserve(8), which takes, preempts or shows the reservations.
 *
 * The owner is the node that runs the guest. domain_prepare.c calls this file
 * before a QEMU starts, and engine_driver.c at a takeover. The helper gets the
 * generation of the ownership record, which grows with each change of owner.
 */
#include "daemon/storage_fence.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "common/child.h"
#include "core/text.h"
#include "hypervisor/domxml_disks.h"

#define DISKS_FILE KMR_RUN_DIR "/%s.disks"
/*
 * An interrupted preempt leaves a SCSI reservation half done, and then only
 * node fencing helps. So this is twice the 60 s that sg_persist allows a
 * command.
 */
#define SCSI_TIMEOUT_MS 120000u

struct kmr_storage_fence {
    struct kmr_child *child; /* the running kemari-reserve, or NULL */
    kmr_storage_fence_cb cb;
};

/* The list goes to a file, since the XML may change and kemarid may restart. */
int kmr_storage_fence_save_disks(const struct kmr_vm *vm, const char *xml,
                                 char *ret_error)
{
    g_autofree char *path = g_strdup_printf(DISKS_FILE, vm->pair.vm);
    g_autofree char *list = NULL;
    g_autoptr(GError) error = NULL;
    int err = kmr_domxml_reservable(xml, &list, ret_error, KMR_REASON_MAX);

    if (!err && !g_file_set_contents(path, list, -1, &error)) {
        kmr_text_set(ret_error, KMR_REASON_MAX, error->message);
        err = -EIO;
    }
    return err;
}

static void on_result(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = user;
    const char *error = NULL;

    vm->storage_fence->child = NULL;
    if (result->end == KMR_CHILD_TIMEOUT) {
        error = "the storage does not respond";
    } else if (result->end != KMR_CHILD_EXITED || result->code != 0) {
        error = result->err[0] ? result->err : "kemari-reserve failed";
    }
    vm->storage_fence->cb(vm, error);
}

int kmr_storage_fence_run(struct kmr_vm *vm, const char *action,
                          kmr_storage_fence_cb cb)
{
    g_autofree char *path = g_strdup_printf(DISKS_FILE, vm->pair.vm);
    g_autoptr(GPtrArray) args = g_ptr_array_new();
    g_autofree char *list = NULL;
    g_auto(GStrv) disks = NULL;
    struct kmr_child_spec spec = { .timeout_ms = KMR_COMMAND_TIMEOUT_MS,
                                   .out_max = KMR_REASON_MAX };
    char generation[24];

    if (!g_file_get_contents(path, &list, NULL, NULL)) {
        return -ENOENT;
    }
    disks = g_strsplit(g_strchomp(list), "\n", -1);
    snprintf(generation, sizeof(generation), "%" PRIu64,
             vm->pair.consensus.record.generation);
    /* The command is: kemari-reserve ACTION [GENERATION] DISK... */
    g_ptr_array_add(args, (char *)"kemari-reserve");
    g_ptr_array_add(args, (char *)action);
    if (strcmp(action, "show") != 0) {
        g_ptr_array_add(args, generation);
    }
    for (char **disk = disks; *disk; disk++) {
        g_ptr_array_add(args, *disk);
        if (g_str_has_prefix(*disk, "/dev/") && strcmp(action, "show") != 0) {
            spec.timeout_ms = SCSI_TIMEOUT_MS;
        }
    }
    g_ptr_array_add(args, NULL);
    spec.argv = (const char *const *)args->pdata;
    kmr_storage_fence_cancel(vm);
    vm->storage_fence->cb = cb;
    return kmr_child_start(&spec, on_result, vm, &vm->storage_fence->child);
}

void kmr_storage_fence_cancel(struct kmr_vm *vm)
{
    kmr_child_cancel(vm->storage_fence->child);
    vm->storage_fence->child = NULL;
}

void kmr_storage_fence_attach(struct kmr_vm *vm)
{
    vm->storage_fence = g_new0(struct kmr_storage_fence, 1);
}

void kmr_storage_fence_detach(struct kmr_vm *vm)
{
    kmr_storage_fence_cancel(vm);
    g_clear_pointer(&vm->storage_fence, g_free);
}
