/*
 * Kemari: comparison of the images that are not replicated
 *
 * Two hosts may have different files under the same path.  So the primary locks
 * one byte of each image file at a random offset, and sends the offset in its
 * machine description (machine.h).  The standby sees that lock only if it has
 * opened the same file.  A read-only file is compared by samples.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_SHARED_IMAGES_H
#define MIGRATION_KEMARI_SHARED_IMAGES_H

/**
 * kemari_blk_name:
 *
 * Returns a name for @blk in messages: the ID of its device or of a parent, or
 * else the node name.  The caller must not free it.
 */
const char *kemari_blk_name(BlockBackend *blk);

/**
 * kemari_blk_rbd_node:
 *
 * Returns the RBD node to which the guest writes through @blk, or NULL.
 */
BlockDriverState *kemari_blk_rbd_node(BlockBackend *blk);

/**
 * kemari_blk_init_rbd_fence:
 *
 * Enable the fencing of that node, if there is one.  This blocks.
 */
bool kemari_blk_init_rbd_fence(BlockBackend *blk, Error **errp);

/**
 * kemari_shared_images_list:
 *
 * Returns a new array of the shared and the read-only images.  Freeing it
 * releases their locks.  Called with the BQL held.
 */
GPtrArray *kemari_shared_images_list(void);

/**
 * kemari_shared_images_lock:
 *
 * Lock the @images on the primary, and add their identities to the description
 * @machine.  Called without the BQL, because a file server may block.
 */
void kemari_shared_images_lock(GPtrArray *images, GHashTable *machine);

/**
 * kemari_shared_images_compare:
 *
 * Check that the standby's @images are those in the primary's description
 * @theirs.  This may block, and does not need the BQL.
 */
bool kemari_shared_images_compare(GPtrArray *images, GHashTable *theirs,
                                  Error **errp);

#endif
