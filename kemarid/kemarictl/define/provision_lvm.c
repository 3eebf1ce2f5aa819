/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Gives a host a logical volume like the source's. See provision_lvm.h. */
#include "kemarictl/define/provision_lvm.h"

#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

#include "kemarictl/disk/lvm.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"

static kmr_err find_active(const char *path,
                           struct kmr_ctl_lvm_volume *ret_volume)
{
    return kmr_ctl_lvm_is_volume(path) ? kmr_ctl_lvm_find(path, ret_volume)
                                       : -ENODEV;
}

kmr_err kmr_ctl_provision_lvm_measure(const char *path, json_t *size)
{
    struct kmr_ctl_lvm_volume volume;
    struct kmr_ctl_lvm_space space;
    int err;

    /* The source's pool must suit a replica, too. */
    if ((err = find_active(path, &volume)) ||
        (err = kmr_ctl_lvm_space(&volume, &space))) {
        return err == -ENODEV ? 0 : err;
    }
    json_object_update_new(size, json_pack("{s:s, s:s, s:s, s:I}", "group",
                                           volume.group, "name", volume.name,
                                           "pool", volume.pool, "room",
                                           (json_int_t)volume.allocated_bytes));
    return 0;
}

static uint64_t wanted(const struct kmr_ctl_provision_lvm *disk,
                       const char *key)
{
    return (uint64_t)kmr_ctl_json_int(disk->size, key);
}

/* Checks that `volume` can have the disk's size, and take `room` more bytes. */
static kmr_err claim(const struct kmr_ctl_provision_lvm *disk,
                     const struct kmr_ctl_lvm_volume *volume, uint64_t room)
{
    struct kmr_ctl_lvm_space space;
    g_autofree char *key = NULL;

    TRY(kmr_ctl_lvm_space(volume, &space));
    /* LVM would round up, and the replicas would differ in size. */
    if (wanted(disk, "bytes") % space.extent_bytes != 0) {
        return kmr_ctl_fail(-EINVAL,
                            "the volume group %s has extents of %" PRIu64
                            " KiB; make the disk's size a multiple of that",
                            volume->group, space.extent_bytes >> 10);
    }
    key = g_strconcat("lvm:", space.name, NULL);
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

static kmr_err create(const struct kmr_ctl_provision_lvm *disk, char **ret_text)
{
    struct kmr_ctl_lvm_volume volume = { .bytes = wanted(disk, "bytes") };
    g_autofree char *size =
        g_format_size_full(volume.bytes, G_FORMAT_SIZE_IEC_UNITS);
    int err = kmr_ctl_lvm_find(disk->path, &volume);

    if (err != -ENODEV) {
        return err ? err
                   : kmr_ctl_fail(-EEXIST,
                                  "%s is not active; run: lvchange -ay %s",
                                  disk->path, disk->path);
    }
    g_strlcpy(volume.group, kmr_ctl_json_str(disk->size, "group"),
              sizeof(volume.group));
    g_strlcpy(volume.name, kmr_ctl_json_str(disk->size, "name"),
              sizeof(volume.name));
    g_strlcpy(volume.pool, kmr_ctl_json_str(disk->size, "pool"),
              sizeof(volume.pool));
    if ((err = claim(disk, &volume, wanted(disk, "room"))) ||
        (disk->apply &&
         (err = kmr_ctl_lvm_create(&volume, kmr_ctl_replica_images_stamp)))) {
        return err;
    }
    *ret_text =
        g_strdup_printf("%s the %s volume %s (%s)",
                        disk->apply ? "created" : "will get",
                        volume.pool[0] ? "thin" : "linear", disk->path, size);
    return 1;
}

/*
 * Another node extends its volume when it gets the standby (image_size.h). That
 * can be months later, so it reserves the space.
 */
static kmr_err extend(const struct kmr_ctl_provision_lvm *disk,
                      const struct kmr_ctl_lvm_volume *volume)
{
    uint64_t bytes = wanted(disk, "bytes");
    bool grows = volume->bytes < bytes;
    uint64_t room = grows && !volume->pool[0] ? bytes - volume->bytes : 0;
    uint64_t reserved = room ? kmr_ctl_lvm_reserved(volume) : 0;
    int err = grows ? claim(disk, volume, room - MIN(room, reserved)) : 0;

    if (!err && disk->apply) {
        err = grows && disk->is_source ? kmr_ctl_lvm_extend(disk->path, bytes)
                                       : kmr_ctl_lvm_reserve(volume, room);
    }
    if (err) {
        return err;
    }
    return grows;
}

static kmr_err provide(const struct kmr_ctl_provision_lvm *disk,
                       char **ret_text)
{
    struct kmr_ctl_lvm_volume volume;
    uint64_t room = wanted(disk, "room");
    int err;

    if (json_object_get(disk->size, "group") && access(disk->path, F_OK) != 0) {
        return create(disk, ret_text);
    }
    if ((err = find_active(disk->path, &volume))) {
        return err == -ENODEV ? 0 : err;
    }
    if (disk->grow) {
        return extend(disk, &volume);
    }
    err = claim(disk, &volume, room - MIN(room, volume.allocated_bytes));
    /* An interrupted run may have created the volume. */
    return err ? err
               : volume.bytes == wanted(disk, "bytes") &&
                     kmr_ctl_lvm_is_blank(
                         kmr_ctl_replica_images_stamp(disk->path));
}

int kmr_ctl_provision_lvm(const struct kmr_ctl_provision_lvm *disk,
                          char **ret_text)
{
    return CATCH(ret_text, provide(disk, ret_text));
}
