/*
 * Dirty bitmaps that appear persistent, but exist only in memory
 *
 * libvirt uses only persistent bitmaps for incremental backups.  Kemari cannot
 * allow them in an image: an old primary could store one after a takeover, and
 * a replica could keep an outdated one under a name that is in use again.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef BLOCK_VOLATILE_BITMAP_H
#define BLOCK_VOLATILE_BITMAP_H

#include "block/dirty-bitmap.h"

typedef enum BdrvBitmapKind {
    BDRV_BITMAP_ORDINARY,
    /* The monitor reports the bitmap as persistent, but it is never stored. */
    BDRV_BITMAP_VOLATILE,
    /*
     * A takeover has created this volatile bitmap, and no command has used it.
     * The local libvirt does not know it, so a new bitmap may take its name.
     */
    BDRV_BITMAP_INHERITED,
} BdrvBitmapKind;

/* Both functions are called with the BQL held. */
BdrvBitmapKind bdrv_dirty_bitmap_kind(const BdrvDirtyBitmap *bitmap);
void bdrv_dirty_bitmap_set_kind(BdrvDirtyBitmap *bitmap, BdrvBitmapKind kind);

#endif
