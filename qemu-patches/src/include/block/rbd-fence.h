/*
 * Fencing of an RBD image's previous writer
 *
 * Ceph may execute a write long after its client has hung or died.  So a new
 * writer adds the previous one to the OSD blocklist before it uses the image.
 * Management decides who the writer is; the last caller wins.
 *
 * In all functions, @bs is a node of the rbd driver.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef BLOCK_RBD_FENCE_H
#define BLOCK_RBD_FENCE_H

#include "qapi/error.h"

/* Other code cannot call into a module. */
#if defined(CONFIG_RBD) && (!defined(CONFIG_MODULES) || defined(BUILD_DSO))

/**
 * qemu_rbd_fence_init:
 *
 * Enable fencing, if the image and the Ceph user allow it.  An active node
 * becomes the writer now, and an inactive one when it is activated.  Only
 * writers with the same name @vm may fence each other.  Called once, in the
 * main loop.  This blocks.
 */
bool qemu_rbd_fence_init(BlockDriverState *bs, const char *vm, Error **errp);

/**
 * qemu_rbd_fence_identity:
 *
 * Returns a globally unique name of the image, which @bs owns, or NULL if
 * fencing is not enabled.
 */
const char *qemu_rbd_fence_identity(BlockDriverState *bs);

/**
 * qemu_rbd_fence_acquire:
 *
 * Make this client the image's writer.  After a success, no request of an
 * earlier writer can follow one of @bs.  Further calls then do nothing, so a
 * fenced writer never returns.  Fencing must be enabled.  @preempt means that
 * the previous writer may still be alive.
 *
 * This blocks, and may be called in any thread.
 */
bool qemu_rbd_fence_acquire(BlockDriverState *bs, bool preempt, Error **errp);

/* Returns true if qemu_rbd_fence_acquire() has succeeded. */
bool qemu_rbd_fence_is_writer(BlockDriverState *bs);

#else

static inline bool qemu_rbd_fence_init(BlockDriverState *bs, const char *vm,
                                       Error **errp)
{
    error_setg(errp, "RBD fencing needs a QEMU that is built without modules");
    return false;
}

static inline const char *qemu_rbd_fence_identity(BlockDriverState *bs)
{
    return NULL;
}

static inline bool qemu_rbd_fence_acquire(BlockDriverState *bs, bool preempt,
                                          Error **errp)
{
    g_assert_not_reached();
}

static inline bool qemu_rbd_fence_is_writer(BlockDriverState *bs)
{
    return false;
}

#endif

#endif
