/*
 * Kemari: tests of the storage below a guest's disk
 *
 * An image format answers for holes from its metadata, so the tests go to the
 * protocol nodes.  Their caller has a request of @blk in flight.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_DISK_PROBE_H
#define MIGRATION_KEMARI_DISK_PROBE_H

/**
 * kemari_disk_probe_works:
 *
 * Returns true if nearly all samples of each image of @blk can be read.  With
 * @writes, one of them must also accept its own content again, which is never
 * tried on a disk that others may write to.
 */
bool coroutine_fn kemari_disk_probe_works(BlockBackend *blk, bool writes);

/**
 * kemari_disk_probe_wait:
 *
 * Wait until each image of @blk has answered a read, even with an error.
 */
void coroutine_fn kemari_disk_probe_wait(BlockBackend *blk);

#endif
