/*
 * Kemari: finding a disk's node below the filter of a backup job
 *
 * These functions are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_BACKUP_FILTER_H
#define MIGRATION_KEMARI_BACKUP_FILTER_H

/**
 * kemari_backup_skip_filter:
 *
 * Returns the node below @bs if @bs is the filter of a backup job, and
 * otherwise @bs, which may be NULL.  The filter has neither the format nor the
 * flags of its disk.
 */
BlockDriverState *kemari_backup_skip_filter(BlockDriverState *bs);

/**
 * kemari_blk_bs:
 *
 * Like blk_bs(), but the result does not change while a backup job runs.
 */
BlockDriverState *kemari_blk_bs(BlockBackend *blk);

#endif
