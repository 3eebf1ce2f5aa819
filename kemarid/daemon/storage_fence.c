/* SPDX-License-Identifier: GPL-2.0-or-later */
/* disks=reserved: kemari-reserve(8) gives the storage our orders. */
#include "daemon/context.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/text.h"
#include "hypervisor/domxml_disks.h"

#define DISKS_FILE KMR_RUN_DIR "/%s.disks"
/* A cut-off that we end leaves a SCSI disk's reservation unfinished, and only
 * fencing helps then. sg_persist itself gives a command 60 s. */
#define SCSI_MS 120000u

static struct reserve {
    struct kmr_child *child;
    kmr_storage_fence_cb cb;
} per_vm[KMR_VMS_MAX];

/* In a file, since the operator's XML may change and kemarid may restart. */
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

    OWN(vm).child = NULL;
    if (result->end == KMR_CHILD_TIMEOUT) {
        error = "the storage does not answer";
    } else if (result->end != KMR_CHILD_EXITED || result->code != 0) {
        error = result->err[0] ? result->err : "kemari-reserve failed";
    }
    OWN(vm).cb(vm, error);
}

int kmr_storage_fence_run(struct kmr_vm *vm, const char *action,
                          kmr_storage_fence_cb cb)
{
    g_autofree char *path = g_strdup_printf(DISKS_FILE, vm->pair.vm);
    g_autoptr(GPtrArray) words = g_ptr_array_new();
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
    g_ptr_array_add(words, (char *)"kemari-reserve");
    g_ptr_array_add(words, (char *)action);
    if (strcmp(action, "show") != 0) {
        g_ptr_array_add(words, generation);
    }
    for (char **disk = disks; *disk; disk++) {
        g_ptr_array_add(words, *disk);
        if (g_str_has_prefix(*disk, "/dev/") && strcmp(action, "show") != 0) {
            spec.timeout_ms = SCSI_MS;
        }
    }
    g_ptr_array_add(words, NULL);
    spec.argv = (const char *const *)words->pdata;
    kmr_storage_fence_cancel(vm);
    OWN(vm).cb = cb;
    return kmr_child_start(&spec, on_result, vm, &OWN(vm).child);
}

void kmr_storage_fence_cancel(struct kmr_vm *vm)
{
    kmr_child_cancel(OWN(vm).child);
    OWN(vm).child = NULL;
}
