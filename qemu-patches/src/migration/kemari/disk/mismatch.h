/*
 * Kemari: the table of blocks in which replicas differ unexpectedly
 *
 * The primary's and the standby's copies of a disk, the replicas, should be
 * equal wherever no write is outstanding.  A block that a comparison finds to
 * differ nevertheless is a "mismatch", and is listed in this table.  If the
 * table is full, further ones are only counted, as "unlisted" bytes.
 *
 * Only the operator can tell which side is corrupt.  So a resync, which updates
 * a new standby's disks, leaves such a block alone until the operator requests
 * a repair or the guest rewrites it.  After each change, the primary sends the
 * table with a checkpoint, so that it survives a takeover.
 *
 * The table also lists "lost" sectors, which a resync could not read and the
 * peer may lack.  Reads of them fail on all other replicas, until the guest
 * rewrites them or a later resync can read the original.
 *
 * Offsets and lengths are in bytes.  The peer is the other side of the current
 * stream.  The caller holds kemari_disks.lock, unless noted otherwise.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_MISMATCH_H
#define MIGRATION_KEMARI_MISMATCH_H

#include "io/channel.h"
#include "qapi/qapi-types-kemari-common.h"
#include "disks.h"

/**
 * kemari_mismatch_handshake:
 *
 * Exchange the replicas' names with the peer.  Takes the lock itself.
 */
bool kemari_mismatch_handshake(QIOChannel *ioc, Error **errp);

/**
 * kemari_mismatch_notify:
 *
 * Schedule a KEMARI_VERIFY event.  Each change of the table does that, too.
 */
void kemari_mismatch_notify(void);

/**
 * kemari_mismatch_is_listed:
 *
 * Returns true if the block at @offset is known to differ from the peer's.
 */
bool kemari_mismatch_is_listed(const KemariDisk *disk, int64_t offset);

/**
 * kemari_mismatch_add:
 *
 * Record that the block at @offset differs from the peer's.  Returns false if
 * the table is full.
 */
bool kemari_mismatch_add(const KemariDisk *disk, int64_t offset);

/**
 * kemari_mismatch_has_lost:
 *
 * Returns true if the block at @offset has a lost sector.
 */
bool kemari_mismatch_has_lost(const KemariDisk *disk, int64_t offset);

/**
 * kemari_mismatch_lost_bytes:
 *
 * Returns the size of the lost sectors of @disk.  Takes the lock itself.
 */
uint64_t kemari_mismatch_lost_bytes(const KemariDisk *disk);

/**
 * kemari_mismatch_retry_lost:
 *
 * Mark the regions dirty that have lost sectors of the local replica, and add
 * them to the bitmap @todo.
 */
void kemari_mismatch_retry_lost(KemariDisk *disk, unsigned long *todo);

/**
 * kemari_mismatch_update_lost:
 *
 * After a resync, replace the lost sectors of the local replica by those in
 * each disk's @bad.  Fails, and changes nothing, if they do not fit.
 */
bool kemari_mismatch_update_lost(Error **errp);

/**
 * kemari_mismatch_exists:
 *
 * Returns true if any other replica is known to differ from the local one.
 */
bool kemari_mismatch_exists(void);

/**
 * kemari_mismatch_unlisted:
 *
 * Returns how many bytes differ from the peer's but did not fit into the
 * table.
 */
uint64_t kemari_mismatch_unlisted(void);

/**
 * kemari_mismatch_set_unlisted:
 *
 * Set the value of kemari_mismatch_unlisted().
 */
void kemari_mismatch_set_unlisted(uint64_t bytes);

/**
 * kemari_mismatch_equal:
 *
 * Drop the entries for a range of whole blocks that now equal the peer's.
 */
void kemari_mismatch_equal(const KemariDisk *disk, int64_t offset,
                           int64_t bytes);

/**
 * kemari_mismatch_written:
 *
 * Drop the sectors that the guest has rewritten from all entries.
 */
void kemari_mismatch_written(const KemariDisk *disk, int64_t offset,
                             int64_t bytes);

/**
 * kemari_mismatch_protects:
 *
 * Returns true if a resync must not overwrite the peer's sector at @offset.
 * The range must lie in one block; *@bytes is reduced to the part with the
 * same answer.
 */
bool kemari_mismatch_protects(const KemariDisk *disk, int64_t offset,
                              int64_t *bytes);

/**
 * kemari_mismatch_next:
 *
 * Returns the offset of the first listed block from @offset on, or the disk's
 * size.
 */
int64_t kemari_mismatch_next(const KemariDisk *disk, int64_t offset);

/**
 * kemari_mismatch_renumber:
 *
 * Follow the disks to their new indexes after a hotplug, and drop the entries
 * of unplugged disks.  kemari_disks must still list the disks in the old order.
 */
void kemari_mismatch_renumber(void);

/**
 * kemari_mismatch_resolve:
 *
 * Drop the entries, so that the next resync overwrites those blocks.  With
 * @except_peers, keep the entries for the current peer.  Lost sectors stay.
 */
void kemari_mismatch_resolve(bool except_peers);

/**
 * kemari_mismatch_check_resync:
 *
 * Check that a resync of the peer cannot overwrite an unlisted mismatch.
 */
bool kemari_mismatch_check_resync(Error **errp);

/**
 * kemari_mismatch_pack:
 *
 * Copy the table for kemari_mismatch_send().  Returns false if the standby
 * does not need it.  Called before the journal is cut, so that the table does
 * not reflect a write that the checkpoint lacks.  Takes the lock itself.
 */
bool kemari_mismatch_pack(void);

/**
 * kemari_mismatch_send:
 *
 * Send the packed table.  Called without the lock.
 */
bool kemari_mismatch_send(QIOChannel *ioc, Error **errp);

/**
 * kemari_mismatch_recv:
 *
 * Receive and validate a table for kemari_mismatch_commit().  Called without
 * the lock.
 */
bool kemari_mismatch_recv(QIOChannel *ioc, Error **errp);

/**
 * kemari_mismatch_commit:
 *
 * Adopt the received table when its checkpoint is committed.  Takes the lock
 * itself.
 */
void kemari_mismatch_commit(void);

/**
 * kemari_mismatch_query:
 *
 * Add the table to @info, for query-kemari-verify.
 */
void kemari_mismatch_query(KemariVerifyInfo *info);

/**
 * kemari_mismatch_name_replica:
 *
 * Set the @name of the local replica.  Returns false, and does nothing, if the
 * table is in use already.  Takes the lock itself.
 */
bool kemari_mismatch_name_replica(const QemuUUID *name);

/**
 * kemari_mismatch_load:
 *
 * Replace the table by stored @mismatches.  The disks must be attached.  Takes
 * the lock itself.
 */
void kemari_mismatch_load(KemariMismatchList *mismatches, Error **errp);

#endif
