/*
 * Kemari: blockers for changes of a protected VM's block graph
 *
 * A snapshot or a mirror on one side would leave the other with a stale image,
 * or switch to a format whose writes do not survive a host failure.
 *
 * Management also relies on the images while there is no standby, because it
 * boots the VM from the files that it knows.  So with the property
 * x-kemari-pin-disks, writable disks keep their images until QEMU exits.
 * To attach or detach such a disk, management sets the machine's property
 * x-kemari-disk-hotplug, which lasts until the next pair at most.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "hw/qdev-core.h"
#include "migration/kemari.h"
#include "migration/migration.h"
#include "migration/misc.h"
#include "qapi/error.h"
#include "qemu/main-loop.h"
#include "system/block-backend.h"
#include "system/system.h"
#include "migration/kemari/base/backup-filter.h"
#include "migration/kemari/base/state.h"
#include "blockers.h"
#include "shared-images.h"

/* Protected by BQL.  The list holds a reference to each node. */
static GSList *blocked;
static Error *reason;
static bool disk_hotplug;

static void GRAPH_RDLOCK block_node(BlockDriverState *bs)
{
    BdrvChild *child;

    /* A backup job blocks its own nodes, and must be able to remove them. */
    bs = kemari_backup_skip_filter(bs);
    if (g_slist_find(blocked, bs)) {
        return;
    }
    bdrv_ref(bs);
    blocked = g_slist_prepend(blocked, bs);
    bdrv_op_block_all(bs, reason);
    /* migration_backup_check() decides about backups. */
    bdrv_op_unblock(bs, BLOCK_OP_TYPE_BACKUP_SOURCE, reason);
    QLIST_FOREACH(child, &bs->children, next) {
        block_node(child->bs);
    }
}

void kemari_blockers_add(void)
{
    BlockBackend *blk;

    disk_hotplug = false;
    if (!reason) {
        error_setg(&reason, "the VM is protected (x-kemari)"
                   KEMARI_SNAPSHOT_ADVICE);
    }
    bdrv_graph_rdlock_main_loop();
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (blk_get_attached_dev(blk) && blk_bs(blk)) {
            block_node(blk_bs(blk));
        }
    }
    bdrv_graph_rdunlock_main_loop();
}

void kemari_blockers_remove(void)
{
    while (blocked) {
        BlockDriverState *bs = blocked->data;

        blocked = g_slist_delete_link(blocked, blocked);
        bdrv_op_unblock_all(bs, reason);
        bdrv_unref(bs);
    }
}

static void state_changed(Notifier *notifier, void *data)
{
    if (kemari_state->state == KEMARI_STATE_NONE) {
        kemari_blockers_remove();
    }
}

static bool is_pinned(BlockBackend *blk)
{
    return blk_get_attached_dev(blk) && blk_bs(blk) &&
           blk_supports_write_perm(blk) &&
           migrate_get_current()->kemari_pin_disks;
}

static void set_pinned_error(BlockBackend *blk, Error **errp)
{
    error_setg(errp, "disk '%s': the writable disks of this VM are pinned to "
               "their images, also while it has no standby "
               "(x-kemari-pin-disks): shut the VM down to change them"
               KEMARI_SNAPSHOT_ADVICE, kemari_blk_name(blk));
}

static bool GRAPH_RDLOCK uses_node(BlockDriverState *top, BlockDriverState *bs)
{
    BdrvChild *child;

    QLIST_FOREACH(child, &top->children, next) {
        if (uses_node(child->bs, bs)) {
            return true;
        }
    }
    return top == bs;
}

/* Op blockers would miss the filter that a backup job puts on top of a disk. */
bool migration_check_node_unpinned(BlockDriverState *bs, Error **errp)
{
    BlockBackend *blk;

    GRAPH_RDLOCK_GUARD_MAINLOOP();

    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (is_pinned(blk) && uses_node(blk_bs(blk), bs)) {
            set_pinned_error(blk, errp);
            return false;
        }
    }
    return true;
}

static bool contains_device(const DeviceState *top, const DeviceState *dev)
{
    while (dev && dev != top) {
        dev = dev->parent_bus ? dev->parent_bus->parent : NULL;
    }
    return dev == top;
}

bool migration_check_device_unpinned(const DeviceState *dev, Error **errp)
{
    BlockBackend *blk;

    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (!is_pinned(blk) ||
            !contains_device(dev, blk_get_attached_dev(blk))) {
            continue;
        }
        if (!disk_hotplug) {
            set_pinned_error(blk, errp);
            return false;
        }
        /* A successor can fence only a writer that has registered itself. */
        if (!dev->realized && !kemari_blk_init_rbd_fence(blk, errp)) {
            return false;
        }
    }
    return true;
}

static void set_disk_hotplug(Object *obj, bool value, Error **errp)
{
    disk_hotplug = value;
}

static void add_hotplug_property(Notifier *notifier, void *data)
{
    object_property_add_bool(qdev_get_machine(), "x-kemari-disk-hotplug", NULL,
                             set_disk_hotplug);
}

static void __attribute__((constructor)) kemari_blockers_init(void)
{
    static Notifier machine_done = { .notify = add_hotplug_property };
    static Notifier state = { .notify = state_changed };

    qemu_add_machine_init_done_notifier(&machine_done);
    kemari_add_state_notifier(&state);
}
