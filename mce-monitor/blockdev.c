/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads from sysfs the facts about a disk whose request has failed. */
#include "mce-monitor/blockdev.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/file.h"

/* The kernel's dev_t, unlike that of libc, is major << 20 | minor. */
#define MINOR_BITS 20

/* Returns true if the stacked device `holder` survives the loss of a member. */
static bool tolerates_loss(const char *holder)
{
    static const char *const levels[] = { "raid1", "raid4",  "raid5",
                                          "raid6", "raid10", NULL };
    char line[128];

    if (kmr_file_line(line, sizeof(line), "%s/dm/uuid", holder)) {
        return strncmp(line, "mpath-", strlen("mpath-")) == 0;
    }
    kmr_file_line(line, sizeof(line), "%s/md/level", holder);
    return g_strv_contains(levels, line);
}

/*
 * Adds the number of devices stacked on `device` to `count`, and the number of
 * those that would survive its loss to `tolerant`.
 */
static void count_holders(const char *device, unsigned *count,
                          unsigned *tolerant)
{
    g_auto(GStrv) holders = kmr_file_list("%s/holders", device);

    for (char **name = holders; *name; name++) {
        g_autofree char *holder = g_strconcat(device, "/holders/", *name, NULL);

        (*count)++;
        *tolerant += tolerates_loss(holder);
    }
}

/* Returns true if the disk has holders, and all of them survive its loss. */
static bool is_redundant(const char *disk)
{
    g_auto(GStrv) names = kmr_file_list("%s", disk);
    unsigned count = 0, tolerant = 0;
    char line[16];

    count_holders(disk, &count, &tolerant);
    for (char **name = names; *name; name++) {
        g_autofree char *part = g_build_filename(disk, *name, NULL);

        if (kmr_file_line(line, sizeof(line), "%s/partition", part)) {
            count_holders(part, &count, &tolerant);
        }
    }
    return count > 0 && tolerant == count;
}

/* Older kernels call a SATA disk in an external port removable, too. */
static bool is_removable(const char *disk)
{
    char line[16];

    return kmr_file_line(line, sizeof(line), "%s/removable", disk) &&
           line[0] == '1' && !strstr(disk, "/ata");
}

/* Fills in `disk` from sysfs. A partition is described by its whole disk. */
static void look_up(struct kmr_blockdev *disk, const char *sys)
{
    char path[PATH_MAX], real[PATH_MAX], line[64];
    unsigned major, minor;

    snprintf(path, sizeof(path), "%s/dev/block/%u:%u", sys,
             (unsigned)(disk->dev >> MINOR_BITS),
             (unsigned)(disk->dev & ((1u << MINOR_BITS) - 1)));
    if (!realpath(path, real)) {
        return; /* The device has vanished, so the cached facts stay. */
    }
    if (kmr_file_line(line, sizeof(line), "%s/partition", real)) {
        *strrchr(real, '/') = '\0';
        if (kmr_file_line(line, sizeof(line), "%s/dev", real) &&
            sscanf(line, "%u:%u", &major, &minor) == 2) {
            disk->whole = (uint64_t)major << MINOR_BITS | minor;
        }
    }
    disk->found = true;
    disk->removable = is_removable(real);
    disk->redundant = is_redundant(real);
}

static const struct kmr_blockdev *get_cached(struct kmr_blockdev_cache *disks,
                                             const char *sys, uint64_t now_us,
                                             uint64_t dev)
{
    struct kmr_blockdev *disk = NULL;

    for (unsigned i = 0; i < disks->count && !disk; i++) {
        if (disks->disks[i].dev == dev) {
            disk = &disks->disks[i];
        }
    }
    if (disk && now_us < disk->at_us + KMR_BLOCKDEV_EXPIRY_US) {
        return disk;
    }
    if (!disk) {
        if (disks->count == KMR_BLOCKDEV_CACHE_MAX) {
            disks->count = 0; /* A full cache starts over. */
        }
        disk = &disks->disks[disks->count++];
        *disk = (struct kmr_blockdev){ .dev = dev, .whole = dev };
    }
    disk->at_us = now_us;
    look_up(disk, sys);
    return disk;
}

/*
 * Sets a field unless the record has it already, as a replayed one may. `field`
 * is an index (KMR_HW_*_AT) into `number` and into the bitmask `have`.
 */
static void set_default(struct kmr_hw_record *record, unsigned field,
                        uint64_t number)
{
    if (!(record->have & UINT32_C(1) << field)) {
        record->have |= UINT32_C(1) << field;
        record->number[field] = number;
    }
}

void kmr_blockdev_complete(struct kmr_blockdev_cache *disks, const char *sys,
                           uint64_t now_us, struct kmr_hw_record *record)
{
    const struct kmr_blockdev *disk =
        get_cached(disks, sys, now_us, record->number[KMR_HW_DEV_AT]);

    record->number[KMR_HW_DEV_AT] = disk->whole;
    if (disk->found) {
        set_default(record, KMR_HW_REMOVABLE_AT, disk->removable);
        /* OTHERS is nonzero if other paths or RAID members can stand in. */
        set_default(record, KMR_HW_OTHERS_AT, disk->redundant);
    }
}
