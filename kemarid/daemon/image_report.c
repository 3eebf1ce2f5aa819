/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads the nodes' notes about a VM's images. See image_report.h. */
#include "daemon/image_report.h"

#include "daemon/host_survey.h"
#include "daemon/local_replica.h"

struct kmr_info_image **kmr_image_report_findings(GPtrArray *pool,
                                                  const struct kmr_vm *vm,
                                                  const char *node)
{
    /* A command that has just had the images inspected needs that result. */
    json_t *list = strcmp(node, vm->pair.node) == 0
                       ? kmr_local_replica_findings(vm)
                       : json_object_get(kmr_host_survey_note(vm->daemon, node,
                                                              vm->pair.vm),
                                         "images");
    struct kmr_info_image **images = NULL;
    json_t *json;
    size_t i;

    json_array_foreach(list, i, json) {
        struct kmr_info_image image = kmr_info_image_read(pool, json);

        KMR_INFO_APPEND_COPY(pool, images, image);
    }
    return images;
}

static void report_running(GPtrArray *pool, const struct kmr_vm *vm,
                           struct kmr_info_pair *info)
{
    const struct kmr_record *record = &vm->pair.consensus.record;
    struct kmr_info_pair note =
        kmr_info_pair_read(pool,
                           kmr_host_survey_note(vm->daemon, info->primary.node,
                                                vm->pair.vm));

    info->redefined = note.redefined;
    info->redefined_disks = note.redefined_disks;
    if (record->mode != KMR_MODE_PAIRED || record->standby.dead) {
        info->deleted_image = note.deleted_image;
    }
}

static struct kmr_info_redefined_disk **list_redefined(
    GPtrArray *pool, const struct kmr_info_replica *replica)
{
    struct kmr_info_redefined_disk **disks = NULL;

    KMR_INFO_EACH(image, replica->images) {
        struct kmr_info_redefined_disk disk = { .disk = image->disk,
                                                .current = image->replica_path,
                                                .defined = image->path };

        if (strcmp(image->finding, "redefined") == 0) {
            KMR_INFO_APPEND_COPY(pool, disks, disk);
        }
    }
    return disks;
}

/* One current replica that the definition names is enough for a boot. */
static void report_stopped(GPtrArray *pool, struct kmr_info_pair *info)
{
    const struct kmr_info_replicated_disks *all = &info->replicated_disks;

    KMR_INFO_EACH(replica, all->replicas) {
        if (!kmr_info_contains(all->current, replica->node)) {
            continue;
        }
        if (replica->intact) {
            info->redefined_disks = NULL;
            return;
        }
        if (!info->redefined_disks) {
            info->redefined_disks = list_redefined(pool, replica);
        }
    }
}

void kmr_image_report_info(GPtrArray *pool, const struct kmr_vm *vm,
                           struct kmr_info_pair *info)
{
    if (info->primary.present) {
        report_running(pool, vm, info);
    } else {
        report_stopped(pool, info);
    }
}
