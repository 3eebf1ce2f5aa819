/*
 * Kemari: backup jobs and dirty bitmaps of a protected VM
 *
 * A backup runs on the primary.  Its copy-before-write filter lies below the
 * point where writes are held or journaled, so the pair does not notice it.
 *
 * The filter sees only the writes of this QEMU.  After a takeover, the standby
 * changes a shared disk under a backup that may still be running here.  So the
 * backup's data is output: it is valid once the standby has acknowledged a
 * later checkpoint, which it never does after a takeover.
 *
 * Bitmaps are volatile (block/volatile-bitmap.h), and checkpoints carry only
 * their names.  A takeover creates them with all bits set, which is correct
 * whatever the old primary has done since its last checkpoint.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "block/volatile-bitmap.h"
#include "migration/backup.h"
#include "migration/migration.h"
#include "migration/kemari.h"
#include "migration/misc.h"
#include "migration/vmstate.h"
#include "qapi/error.h"
#include "system/block-backend.h"
#include "system/runstate.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/trigger.h"
#include "backup.h"
#include "primary-state.h"

/* A takeover loses the bitmaps whose names exceed this total size. */
#define NAMES_MAX (1 * MiB)

/* A full bitmap needs no detail, and a coarse one keeps the takeover short. */
#define INHERITED_GRANULARITY (4 * MiB)

/*
 * @data is a sequence of NUL-terminated strings.  Each disk with bitmaps has
 * the QOM path of its device, their names, and an empty string.
 */
typedef struct KemariBitmapNames {
    uint32_t size;
    uint8_t *data;              /* NAMES_MAX bytes */
} KemariBitmapNames;

/* Protected by BQL */
static KemariBitmapNames names;

bool migration_backup_is_managed(void)
{
    return kemari_state->state != KEMARI_STATE_NONE ||
           migrate_get_current()->kemari_pin_disks;
}

bool migration_backup_check(Error **errp)
{
    if (migration_backup_is_managed() && runstate_check(RUN_STATE_INMIGRATE)) {
        error_setg(errp, "the VM is protected (x-kemari), and this is its "
                   "standby: run the backup on the primary's node");
        return false;
    }
    if (kemari_state->state == KEMARI_STATE_HOLDING ||
        kemari_state->state == KEMARI_STATE_MEMORY_LOST ||
        kemari_state->state == KEMARI_STATE_HANDING_OVER ||
        kemari_state->state == KEMARI_STATE_HANDED_OVER) {
        error_setg(errp, "the standby may have taken over (x-kemari state "
                   "'%s'): repeat the backup on the primary's node",
                   KemariState_str(kemari_state->state));
        return false;
    }
    return true;
}

uint64_t migration_backup_request_commit(void)
{
    if (!qatomic_read(&kemari_primary.buffering) ||
        kemari_settings->replicated_disks) {
        return 0;
    }
    kemari_trigger_request(KEMARI_REASON_DEVICE);
    return kemari_primary.epoch;
}

bool migration_backup_is_committed(uint64_t epoch)
{
    return !qatomic_read(&kemari_primary.buffering) ||
           qatomic_read_u64(&kemari_primary.committed_epoch) >= epoch;
}

/* Returns the node that has the bitmaps of a guest's disk, or NULL. */
static BlockDriverState *format_node(BlockBackend *blk)
{
    GRAPH_RDLOCK_GUARD_MAINLOOP();

    return blk && blk_get_attached_dev(blk) ? bdrv_skip_filters(blk_bs(blk)) :
                                              NULL;
}

/* Appends @name, if that leaves room for the empty string after it. */
static bool add_name(const char *name)
{
    size_t size = strlen(name) + 1;

    if (names.size + size >= NAMES_MAX) {
        return false;
    }
    memcpy(names.data + names.size, name, size);
    names.size += size;
    return true;
}

static int names_pre_save(void *opaque)
{
    names.size = 0;
    for (BlockBackend *blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        BlockDriverState *bs = format_node(blk);
        g_autofree char *path = NULL;
        BdrvDirtyBitmap *bitmap;

        if (!bs || !bdrv_has_named_bitmaps(bs)) {
            continue;
        }
        path = object_get_canonical_path(OBJECT(blk_get_attached_dev(blk)));
        if (!path || !add_name(path)) {
            continue;
        }
        FOR_EACH_DIRTY_BITMAP(bs, bitmap) {
            if (bdrv_dirty_bitmap_kind(bitmap) != BDRV_BITMAP_ORDINARY) {
                add_name(bdrv_dirty_bitmap_name(bitmap));
            }
        }
        names.data[names.size++] = '\0';
    }
    return 0;
}

static bool names_needed(void *opaque)
{
    return kemari_postcopy_enabled() || migration_in_checkpoint();
}

static bool names_fit(void *opaque, int version_id)
{
    return names.size <= NAMES_MAX;
}

static bool names_are_terminated(void *opaque, int version_id)
{
    return !names.size || !names.data[names.size - 1];
}

static const VMStateDescription vmstate_bitmap_names = {
    .name = "kemari-bitmaps",
    .version_id = 1,
    .minimum_version_id = 1,
    .needed = names_needed,
    .pre_save = names_pre_save,
    .fields = (const VMStateField[]) {
        VMSTATE_UINT32(size, KemariBitmapNames),
        VMSTATE_VALIDATE("size is in range", names_fit),
        VMSTATE_VBUFFER_UINT32(data, KemariBitmapNames, 0, NULL, size),
        VMSTATE_VALIDATE("data is terminated", names_are_terminated),
        VMSTATE_END_OF_LIST()
    },
};

void kemari_backup_init(void)
{
    names.data = g_malloc(NAMES_MAX);
    vmstate_register(NULL, 0, &vmstate_bitmap_names, &names);
}

/* A failure must not stop the takeover.  The next increment is then refused. */
static void inherit(const char *path, const char *name)
{
    Object *dev = object_resolve_path(path, NULL);
    BlockDriverState *bs = dev ? format_node(blk_by_dev(dev)) : NULL;
    BdrvDirtyBitmap *bitmap;
    Error *err = NULL;

    if (!bs) {
        return;
    }
    bitmap = bdrv_create_dirty_bitmap(bs, INHERITED_GRANULARITY, name, &err);
    if (!bitmap) {
        warn_reportf_err(err, "cannot take over the bitmap '%s': ", name);
        return;
    }
    bdrv_dirty_bitmap_set_kind(bitmap, BDRV_BITMAP_INHERITED);
    bdrv_set_dirty_bitmap(bitmap, 0, bdrv_dirty_bitmap_size(bitmap));
}

void kemari_backup_inherit_bitmaps(void)
{
    const char *at = (const char *)names.data, *end = at + names.size;
    const char *path = NULL;

    for (; at < end; at += strlen(at) + 1) {
        if (!*at) {
            path = NULL;
        } else if (!path) {
            path = at;
        } else {
            inherit(path, at);
        }
    }
}
