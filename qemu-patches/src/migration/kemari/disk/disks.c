/*
 * Kemari: the list of replicated disks
 *
 * The primary and the standby each have their own copy of the disks, a
 * replica.  replica.c fills the list.  This file has what all other parts of
 * the replication need.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "crypto/hash.h"
#include "qapi/error.h"
#include "qemu/cutils.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "system/block-backend.h"
#include "migration/kemari/stream/records.h"
#include "disks.h"
#include "shared-images.h"

KemariDisks kemari_disks;

static void __attribute__((constructor)) kemari_disks_init(void)
{
    qemu_mutex_init(&kemari_disks.lock);
}

GArray *kemari_disks_list_areas(void)
{
    GArray *areas = g_array_new(false, false, sizeof(KemariArea));

    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariArea area = {
            .owner = kemari_disks.disk[i], .is_disk = true, .index = i,
            .unit = KEMARI_LOG_DISK_UNIT, .size = kemari_disks.disk[i]->size,
        };

        g_array_append_val(areas, area);
    }
    return areas;
}

bool kemari_disks_are_settled(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];

        if (disk->failed || !QLIST_EMPTY(&disk->writing)) {
            return false;
        }
    }
    return true;
}

void kemari_disks_log_handover(void)
{
    g_autoptr(GArray) areas = kemari_disks_list_areas();

    kemari_change_log_start(&kemari_handover_log, &kemari_disks.peer_data_id,
                            areas, false);
}

bool kemari_disk_activate(BlockBackend *blk, Error **errp)
{
    uint64_t perm, shared;
    Error *err = NULL;
    int ret;

    bdrv_graph_rdlock_main_loop();
    ret = bdrv_activate(blk_bs(blk), &err);
    bdrv_graph_rdunlock_main_loop();

    /* A migration destination shares all permissions until its guest runs. */
    blk_get_perm(blk, &perm, &shared);
    if (ret < 0 || blk_set_perm(blk, perm, shared, &err) < 0) {
        error_propagate_prepend(errp, err, "the image of disk '%s' is in use, "
                                "or can't be opened: ", kemari_blk_name(blk));
        return false;
    }
    return true;
}

void kemari_disk_clear_region(KemariDisk *disk, size_t region)
{
    disk->regions[region] = KEMARI_REGION_CLEAN;
    memmove(disk->last_cleaned + 1, disk->last_cleaned,
            sizeof(disk->last_cleaned) - sizeof(disk->last_cleaned[0]));
    disk->last_cleaned[0] = region;
}

void kemari_disk_flushed(KemariDisk *disk, int ret)
{
    if (ret < 0) {
        disk->failed = disk->flush_failed = true;
        kemari_change_log_stop(&kemari_handover_log, NULL);
        kemari_change_log_stop(&kemari_spare_log, KEMARI_FLUSH_FAILED);
    }
}

void kemari_block_digest(const uint8_t *data, size_t size, KemariDigest *digest)
{
    uint8_t *result = digest->bytes;
    size_t result_size = sizeof(digest->bytes);

    if (buffer_is_zero(data, size)) {
        *digest = (KemariDigest) {};
    } else {
        qcrypto_hash_bytes(QCRYPTO_HASH_ALGO_SHA256, (const char *)data, size,
                           &result, &result_size, &error_abort);
    }
}
