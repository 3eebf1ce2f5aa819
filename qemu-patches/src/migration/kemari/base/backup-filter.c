/*
 * Kemari: finding a disk's node below the filter of a backup job
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "system/block-backend.h"
#include "backup-filter.h"

BlockDriverState *kemari_backup_skip_filter(BlockDriverState *bs)
{
    GRAPH_RDLOCK_GUARD_MAINLOOP();

    while (bs && bs->drv &&
           !strcmp(bs->drv->format_name, "copy-before-write")) {
        bs = bs->file->bs;
    }
    return bs;
}

BlockDriverState *kemari_blk_bs(BlockBackend *blk)
{
    return kemari_backup_skip_filter(blk_bs(blk));
}
