/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads from sysfs the facts about a disk whose request has failed. */
#include "mce-monitor/disks.h"

#include <dirent.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define MINOR_BITS 20

static bool read_line(const char *folder, const char *name, char *ret_line,
                      size_t size)
{
    char path[PATH_MAX];
    FILE *file;
    bool good;

    if (snprintf(path, sizeof(path), "%s/%s", folder, name) >=
        (int)sizeof(path)) {
        return false;
    }
    file = fopen(path, "re");
    if (!file) {
        return false;
    }
    good = fgets(ret_line, (int)size, file) != NULL;
    fclose(file);
    return good;
}

/* Does the device `holder`, made of several, bear the loss of one? */
static bool bears_loss(const char *holder)
{
    static const char *const levels[] = { "raid1", "raid4", "raid5", "raid6",
                                          "raid10" };
    char line[128];

    if (read_line(holder, "dm/uuid", line, sizeof(line))) {
        return strncmp(line, "mpath-", strlen("mpath-")) == 0;
    }
    if (!read_line(holder, "md/level", line, sizeof(line))) {
        return false;
    }
    line[strcspn(line, "\n")] = '\0';
    for (size_t i = 0; i < sizeof(levels) / sizeof(levels[0]); i++) {
        if (strcmp(line, levels[i]) == 0) {
            return true;
        }
    }
    return false;
}

/* What is made of this disk or partition: how many, and how many of them bear
 * its loss. */
static void count_holders(const char *device, unsigned *count, unsigned *bear)
{
    char path[PATH_MAX];
    struct dirent *entry;
    DIR *folder;

    if (snprintf(path, sizeof(path), "%s/holders", device) >=
        (int)sizeof(path)) {
        return;
    }
    folder = opendir(path);
    while (folder && (entry = readdir(folder))) {
        if (entry->d_name[0] != '.' &&
            snprintf(path, sizeof(path), "%s/holders/%s", device,
                     entry->d_name) < (int)sizeof(path)) {
            (*count)++;
            *bear += bears_loss(path);
        }
    }
    if (folder) {
        closedir(folder);
    }
}

static bool has_others(const char *disk)
{
    unsigned count = 0, bear = 0;
    char path[PATH_MAX];
    struct dirent *entry;
    DIR *folder = opendir(disk);

    count_holders(disk, &count, &bear);
    while (folder && (entry = readdir(folder))) {
        if (entry->d_name[0] == '.' ||
            snprintf(path, sizeof(path), "%s/%s/partition", disk,
                     entry->d_name) >= (int)sizeof(path) ||
            access(path, F_OK) != 0) {
            continue;
        }
        *strrchr(path, '/') = '\0';
        count_holders(path, &count, &bear);
    }
    if (folder) {
        closedir(folder);
    }
    return count > 0 && bear == count;
}

/* Older kernels call a SATA disk in an external port removable, too. */
static bool is_removable(const char *disk)
{
    char line[16];

    return read_line(disk, "removable", line, sizeof(line)) && line[0] == '1' &&
           !strstr(disk, "/ata");
}

static void look_up(struct kmr_disk *disk, const char *sys)
{
    char path[PATH_MAX], real[PATH_MAX], line[64];
    unsigned major, minor;

    snprintf(path, sizeof(path), "%s/dev/block/%u:%u", sys,
             (unsigned)(disk->dev >> MINOR_BITS),
             (unsigned)(disk->dev & ((1u << MINOR_BITS) - 1)));
    if (!realpath(path, real)) {
        return; /* gone: what was known of it holds */
    }
    if (read_line(real, "partition", line, sizeof(line))) {
        *strrchr(real, '/') = '\0';
        if (read_line(real, "dev", line, sizeof(line)) &&
            sscanf(line, "%u:%u", &major, &minor) == 2) {
            disk->whole = (uint64_t)major << MINOR_BITS | minor;
        }
    }
    disk->found = true;
    disk->removable = is_removable(real);
    disk->others = has_others(real);
}

static const struct kmr_disk *disk_of(struct kmr_disks *disks, const char *sys,
                                      uint64_t now_us, uint64_t dev)
{
    struct kmr_disk *disk = NULL;

    for (unsigned i = 0; i < disks->count && !disk; i++) {
        if (disks->disks[i].dev == dev) {
            disk = &disks->disks[i];
        }
    }
    if (disk && now_us < disk->at_us + KMR_DISKS_KNOWN_US) {
        return disk;
    }
    if (!disk) {
        if (disks->count == KMR_DISKS) {
            disks->count = 0; /* looked up anew */
        }
        disk = &disks->disks[disks->count++];
        *disk = (struct kmr_disk){ .dev = dev, .whole = dev };
    }
    disk->at_us = now_us;
    look_up(disk, sys);
    return disk;
}

static void add(struct kmr_hw_record *record, unsigned field, uint64_t number)
{
    if (!(record->have & UINT32_C(1) << field)) {
        record->have |= UINT32_C(1) << field;
        record->number[field] = number;
    }
}

void kmr_disks_complete(struct kmr_disks *disks, const char *sys,
                        uint64_t now_us, struct kmr_hw_record *record)
{
    const struct kmr_disk *disk =
        disk_of(disks, sys, now_us, record->number[KMR_HW_DEV_AT]);

    record->number[KMR_HW_DEV_AT] = disk->whole;
    if (disk->found) {
        add(record, KMR_HW_REMOVABLE_AT, disk->removable);
        add(record, KMR_HW_OTHERS_AT, disk->others);
    }
}
