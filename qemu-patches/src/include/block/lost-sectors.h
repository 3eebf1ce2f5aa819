/*
 * Sectors whose data is lost, although the image may have some content there
 *
 * A copy of a disk with a bad sector must not return its own old content for
 * that sector.  Kemari lists such sectors, and the block layer asks it.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef BLOCK_LOST_SECTORS_H
#define BLOCK_LOST_SECTORS_H

/*
 * A device gets this error for a lost sector, or a bad one (bad-sectors.h).  No
 * retry can help, so it is reported to the guest whatever the error policy is.
 */
#define BLK_ERRNO_LOST ENOTRECOVERABLE

/* Both functions may be called in any thread. */
typedef struct BdrvLostSectors {
    /*
     * Returns the first offset in the range at which reads of @bs must fail, or
     * -1.  That offset is reported as data, so that no reader skips it.
     */
    int64_t (*find)(BlockDriverState *bs, int64_t offset, int64_t bytes);

    /* Returns true if a read error in this range of @blk is expected. */
    bool (*is_known)(BlockBackend *blk, int64_t offset, int64_t bytes);
} BdrvLostSectors;

/* Atomic; NULL while no sector is lost */
extern const BdrvLostSectors *bdrv_lost_sectors;

#endif
