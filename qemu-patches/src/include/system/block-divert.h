/*
 * Interception of the requests to a disk
 *
 * Kemari uses this hook to journal the guest's writes to replicated disks, and
 * to mirror its reads.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef SYSTEM_BLOCK_DIVERT_H
#define SYSTEM_BLOCK_DIVERT_H

#include "block/block-common.h"
#include "qemu/iov.h"

typedef enum BlkOpKind {
    BLK_OP_READ,                /* diverted only from blk_aio_preadv() */
    BLK_OP_WRITE, /* with BDRV_REQ_ZERO_WRITE, a write of zeroes */
    BLK_OP_DISCARD,
    BLK_OP_FLUSH,
} BlkOpKind;

/* A block request.  Offsets and lengths are in bytes. */
typedef struct BlkOp {
    BlkOpKind kind;
    int64_t offset;
    int64_t bytes;
    QEMUIOVector *qiov;
    size_t qiov_offset;
    BdrvRequestFlags flags;
} BlkOp;

/*
 * Executes @op for @blk, and returns 0 or -errno.
 *
 * The request counts as in flight, and has passed the bounds check and I/O
 * throttling.  It has BDRV_REQ_FUA if the disk has no write cache.  It waits
 * for an output commit only if this function calls blk_co_hold().
 */
typedef int coroutine_fn BlkDivertFunc(void *opaque, BlockBackend *blk,
                                       const BlkOp *op);

/*
 * Pass each later request of @blk to @fn.  Returns when all earlier requests
 * have completed.  Called with the BQL held.
 */
void blk_divert(BlockBackend *blk, BlkDivertFunc *fn, void *opaque);

/* Submit the diverted request @op to the image.  Returns 0 or -errno. */
int coroutine_fn blk_co_carry_out(BlockBackend *blk, const BlkOp *op);

/*
 * Make a diverted request wait for the next output commit.  Returns 0 or
 * -ECANCELED.
 */
int coroutine_fn blk_co_hold(BlockBackend *blk);

/*
 * Submit @op as a new request that is neither diverted nor throttled.  Returns
 * 0 or -errno.
 */
int coroutine_fn blk_co_bypass(BlockBackend *blk, const BlkOp *op);

#endif
