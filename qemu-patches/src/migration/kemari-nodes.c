/*
 * Kemari: the disks of a protected VM stay as they are
 *
 * Both sides have the same nodes in front of the same image.  A snapshot or a
 * mirror on one side would leave the other with an old image, or one in a
 * format whose writes do not survive their host.
 *
 * Management also relies on the images between pairs: it boots the VM from the
 * files that it knows.  With the property x-kemari-pin-disks, the writable
 * disks therefore keep their images for the whole life of this QEMU.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari.h"
#include "block/block_int.h"
#include "hw/qdev-core.h"
#include "migration.h"
#include "migration/misc.h"
#include "qapi/error.h"
#include "qemu/main-loop.h"
#include "system/block-backend.h"

/* Protected by BQL.  Each has a reference. */
static GSList *bound;
static Error *reason;

static void GRAPH_RDLOCK bind_node(BlockDriverState *bs)
{
    BdrvChild *child;

    if (g_slist_find(bound, bs)) {
        return;
    }
    bdrv_ref(bs);
    bound = g_slist_prepend(bound, bs);
    bdrv_op_block_all(bs, reason);
    QLIST_FOREACH(child, &bs->children, next) {
        bind_node(child->bs);
    }
}

/* Media that can be changed are bound, too: a standby would have the old one */
void kemari_bind_nodes(void)
{
    BlockBackend *blk;

    if (!reason) {
        error_setg(&reason, "the VM is protected (x-kemari)");
    }
    bdrv_graph_rdlock_main_loop();
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (blk_get_attached_dev(blk) && blk_bs(blk)) {
            bind_node(blk_bs(blk));
        }
    }
    bdrv_graph_rdunlock_main_loop();
}

void kemari_unbind_nodes(void)
{
    while (bound) {
        BlockDriverState *bs = bound->data;

        bound = g_slist_delete_link(bound, bound);
        bdrv_op_unblock_all(bs, reason);
        bdrv_unref(bs);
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
               "(x-kemari-pin-disks): shut the VM down to change them",
               kemari_disk_name(blk));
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
        if (is_pinned(blk) && contains_device(dev, blk_get_attached_dev(blk))) {
            set_pinned_error(blk, errp);
            return false;
        }
    }
    return true;
}
