/*
 * Kemari: the regions that an unfinished resync has brought in sync
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "resync-map.h"

/* The values in KemariDisk.resync_map */
enum {
    MAP_UNKNOWN,
    MAP_WATCHED,
    MAP_IN_SYNC,                /* A copied region adds its serial number. */
};

/* KemariDisk.resync_sample, once nothing is left to check */
#define NO_SAMPLE SIZE_MAX

/* Protected by kemari_disks.lock */
static QemuUUID target;         /* the target's data ID, or the null UUID */
static uint64_t n_copied;

void kemari_resync_map_begin(void)
{
    bool same = !qemu_uuid_is_null(&target) &&
                qemu_uuid_is_equal(&target, &kemari_disks.peer_data_id);

    target = kemari_disks.peer_data_id;
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];

        if (!same || !disk->resync_map) {
            g_free(disk->resync_map);
            disk->resync_map = g_new0(uint64_t, disk->n_regions);
        }
        disk->resync_sample = 0; /* A sample is due. */
    }
}

void kemari_resync_map_forget(void)
{
    target = (QemuUUID) {};
}

void kemari_resync_map_invalidate(KemariDisk *disk, int64_t offset,
                                  int64_t bytes)
{
    KEMARI_FOREACH_REGION(r, offset, bytes) {
        /* The disk may have grown since the last stream. */
        if (disk->resync_map && r < disk->n_regions) {
            disk->resync_map[r] = MAP_UNKNOWN;
        }
    }
}

void kemari_resync_map_watch(KemariDisk *disk, size_t region)
{
    disk->resync_map[region] = MAX(disk->resync_map[region], MAP_WATCHED);
}

bool kemari_resync_map_is_unchanged(const KemariDisk *disk, size_t region)
{
    return disk->resync_map[region] != MAP_UNKNOWN;
}

void kemari_resync_map_flushed(KemariDisk *disk, size_t region, bool copied)
{
    /* This region must not displace the sample that would show a rollback. */
    if (copied && disk->resync_sample != NO_SAMPLE) {
        return;
    }
    if (disk->resync_map[region] == MAP_WATCHED) {
        disk->resync_map[region] = MAP_IN_SYNC + (copied ? ++n_copied : 0);
    }
}

bool kemari_resync_map_is_in_sync(const KemariDisk *disk, size_t region)
{
    return disk->resync_map[region] >= MAP_IN_SYNC;
}

bool kemari_resync_map_choose_sample(KemariDisk *disk)
{
    uint64_t newest = MAP_IN_SYNC;

    if (disk->resync_sample == NO_SAMPLE) {
        return false;
    }
    disk->resync_sample = NO_SAMPLE;
    for (size_t r = 0; r < disk->n_regions; r++) {
        if (disk->resync_map[r] > newest) {
            newest = disk->resync_map[r];
            disk->resync_sample = r;
        }
    }
    return disk->resync_sample != NO_SAMPLE;
}

void kemari_resync_map_compared(KemariDisk *disk, size_t region)
{
    if (region == disk->resync_sample &&
        kemari_resync_map_is_in_sync(disk, region)) {
        disk->resync_sample = NO_SAMPLE;
    }
}
