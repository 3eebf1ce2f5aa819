/*
 * Examination of a device's failed requests
 *
 * Kemari uses this hook to tell a bad sector, which concerns one request, from
 * a failed disk, for which "rerror" and "werror" stop the guest.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef BLOCK_BAD_SECTORS_H
#define BLOCK_BAD_SECTORS_H

#include "block/graph-lock.h"
#include "block/lost-sectors.h"
#include "system/block-divert.h"

/*
 * Returns the result that the device gets for the read or write @op, which has
 * failed with @ret.  With -BLK_ERRNO_LOST, the guest gets an error under every
 * policy.  The request still counts as in flight.
 */
typedef int coroutine_fn BlkErrorFilter(BlockBackend *blk, const BlkOp *op,
                                        int ret);

/* Set before the first request, or NULL */
extern BlkErrorFilter *blk_error_filter;

/*
 * Submit @op, which is part of a failed request, once more.  That request has
 * passed the output commit and the throttling, and a drain waits for it.
 * Returns 0 or -errno.
 */
int coroutine_fn blk_co_repeat(BlockBackend *blk, const BlkOp *op);

/* Like blk_root(), but for any thread that holds the graph lock */
BdrvChild *blk_co_root(BlockBackend *blk);

/*
 * Read the aligned range at @offset into @qiov, and durably write it back.  No
 * other request touches the range in between.  Returns 0 or -errno.
 */
int coroutine_fn GRAPH_RDLOCK
bdrv_co_rewrite(BdrvChild *child, int64_t offset, QEMUIOVector *qiov);

#endif
