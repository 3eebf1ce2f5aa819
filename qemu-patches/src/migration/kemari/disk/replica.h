/*
 * Kemari: the local replica as a whole, from its attachment to the join
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_REPLICA_H
#define MIGRATION_KEMARI_REPLICA_H

#include "io/channel.h"
#include "qapi/qapi-types-kemari-common.h"

/**
 * kemari_replica_attach:
 *
 * Rebuild kemari_disks from the writable disks; a @standby also activates
 * them.  After the first call, all writes update the write-intent bitmaps.
 * Called with the BQL held, before each stream.
 */
bool kemari_replica_attach(bool standby, Error **errp);

/**
 * kemari_replica_handshake:
 *
 * Exchange the replicas' data IDs and names with the peer.  Called in the
 * stream thread.
 */
bool kemari_replica_handshake(QIOChannel *ioc, Error **errp);

/**
 * kemari_replica_joined:
 *
 * Note at the join that the write-intent bitmaps now refer to the peer's
 * replica.
 */
void kemari_replica_joined(void);

/**
 * kemari_replica_query:
 *
 * Returns a new list for query-kemari.  Called with the BQL held.
 */
KemariDiskInfoList *kemari_replica_query(void);

#endif
