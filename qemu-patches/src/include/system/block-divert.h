/*
 * Divert the requests that change a disk
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef SYSTEM_BLOCK_DIVERT_H
#define SYSTEM_BLOCK_DIVERT_H

#include "block/block-common.h"
#include "qemu/iov.h"

typedef enum BlkOpKind {
    BLK_OP_READ,                /* never diverted */
    BLK_OP_WRITE,               /* also of zeroes: BDRV_REQ_ZERO_WRITE */
    BLK_OP_DISCARD,
    BLK_OP_FLUSH,
} BlkOpKind;

typedef struct BlkOp {
    BlkOpKind kind;
    int64_t offset;
    int64_t bytes;
    QEMUIOVector *qiov;
    size_t qiov_offset;
    BdrvRequestFlags flags;
} BlkOp;

/*
 * From now on @fn gets each write, discard and flush of @blk, and carries it
 * out.  The request is in flight then, within the disk, and throttled.  It has
 * BDRV_REQ_FUA if the disk has no write cache.  It does not wait for an output
 * commit unless @fn calls blk_co_hold().
 *
 * Under the BQL.  Returns when all earlier requests have completed.
 */
typedef int coroutine_fn BlkDivertFunc(void *opaque, BlockBackend *blk,
                                       const BlkOp *op);
void blk_divert(BlockBackend *blk, BlkDivertFunc *fn, void *opaque);

/* For @fn: do @op to the image.  0 or -errno. */
int coroutine_fn blk_co_carry_out(BlockBackend *blk, const BlkOp *op);

/* For @fn: wait for the next output commit.  0 or -ECANCELED. */
int coroutine_fn blk_co_hold(BlockBackend *blk);

/* A request of its own, which is neither diverted nor throttled. */
int coroutine_fn blk_co_bypass(BlockBackend *blk, const BlkOp *op);

#endif
