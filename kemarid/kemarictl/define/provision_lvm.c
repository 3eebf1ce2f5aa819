/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Gives a host a logical volume like the source's. See provision_lvm.h. */
#include "kemarictl/define/provision_lvm.h"

#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

#include "kemarictl/disk/lvm.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/json.h"

/* Gets a volume without a name if `path` is not an active one. */
static kmr_err find_active(const char *path,
                           struct kmr_ctl_lvm_volume *ret_volume)
{
    int err = kmr_ctl_lvm_is_volume(path) ? kmr_ctl_lvm_find(path, ret_volume)
                                          : -ENODEV;

    if (err == -ENODEV) {
        *ret_volume = (struct kmr_ctl_lvm_volume){ 0 };
        return 0;
    }
    return err;
}

kmr_err kmr_ctl_provision_lvm_measure(const char *path,
                                      struct kmr_info_disk_size *size)
{
    struct kmr_ctl_lvm_volume volume;
    struct kmr_ctl_lvm_space space;

    TRY(find_active(path, &volume));
    if (!volume.name[0]) {
        return 0;
    }
    /* The source's pool must suit a replica, too. */
    TRY(kmr_ctl_lvm_space(&volume, &space));
    KMR_INFO_SET(size, group, kmr_ctl_text("%s", volume.group));
    KMR_INFO_SET(size, name, kmr_ctl_text("%s", volume.name));
    KMR_INFO_SET(size, pool, kmr_ctl_text("%s", volume.pool));
    size->room = (long long)volume.allocated_bytes;
    return 0;
}

/* Checks that `volume` can have the disk's size, and take `room` more bytes. */
static kmr_err claim(const struct kmr_ctl_provision_lvm *disk,
                     const struct kmr_ctl_lvm_volume *volume, uint64_t room)
{
    struct kmr_ctl_lvm_space space;

    TRY(kmr_ctl_lvm_space(volume, &space));
    /* LVM would round up, and the replicas would differ in size. */
    if ((uint64_t)disk->size->bytes % space.extent_bytes != 0) {
        return kmr_ctl_fail(-EINVAL,
                            "the volume group %s has extents of %" PRIu64
                            " KiB; make the disk's size a multiple of that",
                            volume->group, space.extent_bytes >> 10);
    }

    const char *key = kmr_ctl_text("lvm:%s", space.name);

    room += (uint64_t)kmr_ctl_json_int(disk->claimed, key);
    /* With `apply`, LVM itself accounts for the earlier disks. */
    if (!disk->apply) {
        json_object_set_new(disk->claimed, key, json_integer((json_int_t)room));
    }
    if (room > space.free_bytes) {
        return kmr_ctl_fail(-ENOSPC,
                            "not enough space for %s: it needs %" PRIu64
                            " MiB, and %" PRIu64 " MiB are free; extend %s",
                            disk->path, ((room - 1) >> 20) + 1,
                            space.free_bytes >> 20, space.name);
    }
    return 0;
}

static kmr_err create(struct kmr_ctl_provision_lvm *disk)
{
    struct kmr_ctl_lvm_volume volume = { .bytes = (uint64_t)disk->size->bytes };
    g_autofree char *size =
        g_format_size_full(volume.bytes, G_FORMAT_SIZE_IEC_UNITS);
    int err = kmr_ctl_lvm_find(disk->path, &volume);

    if (err != -ENODEV) {
        TRY(err);
        return kmr_ctl_fail(-EEXIST, "%s is not active; run: lvchange -ay %s",
                            disk->path, disk->path);
    }
    g_strlcpy(volume.group, disk->size->group, sizeof(volume.group));
    g_strlcpy(volume.name, disk->size->name, sizeof(volume.name));
    g_strlcpy(volume.pool, disk->size->pool, sizeof(volume.pool));
    TRY(claim(disk, &volume, (uint64_t)disk->size->room));
    if (disk->apply) {
        TRY(kmr_ctl_lvm_create(&volume, kmr_ctl_replica_images_stamp));
    }
    disk->provided = true;
    disk->action =
        kmr_ctl_text("%s the %s volume %s (%s)",
                     disk->apply ? "created" : "will get",
                     volume.pool[0] ? "thin" : "linear", disk->path, size);
    return 0;
}

/*
 * Another node extends its volume when it gets the standby (image_size.h). That
 * can be months later, so it reserves the space.
 */
static kmr_err extend(struct kmr_ctl_provision_lvm *disk,
                      const struct kmr_ctl_lvm_volume *volume)
{
    uint64_t bytes = (uint64_t)disk->size->bytes;
    bool grows = volume->bytes < bytes;
    uint64_t room = grows && !volume->pool[0] ? bytes - volume->bytes : 0;
    uint64_t reserved = room ? kmr_ctl_lvm_reserved(volume) : 0;

    disk->provided = grows;
    if (grows) {
        TRY(claim(disk, volume, room - MIN(room, reserved)));
    }
    if (!disk->apply) {
        return 0;
    }
    return grows && disk->is_source ? kmr_ctl_lvm_extend(disk->path, bytes)
                                    : kmr_ctl_lvm_reserve(volume, room);
}

kmr_err kmr_ctl_provision_lvm(struct kmr_ctl_provision_lvm *disk)
{
    struct kmr_ctl_lvm_volume volume;
    uint64_t room = (uint64_t)disk->size->room;

    if (disk->size->has_group && access(disk->path, F_OK) != 0) {
        return create(disk);
    }
    TRY(find_active(disk->path, &volume));
    if (!volume.name[0]) {
        return 0;
    }
    if (disk->grow) {
        return extend(disk, &volume);
    }
    TRY(claim(disk, &volume, room - MIN(room, volume.allocated_bytes)));
    /* An interrupted run may have created the volume. */
    disk->provided =
        volume.bytes == (uint64_t)disk->size->bytes &&
        kmr_ctl_lvm_is_blank(kmr_ctl_replica_images_stamp(disk->path));
    return 0;
}
