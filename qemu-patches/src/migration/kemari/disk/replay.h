/*
 * Kemari: replay of journal records on the standby's disks
 *
 * A record is a write, flush or other disk operation that the primary sends
 * with a checkpoint (records.h).  The resync, which updates a new standby's
 * disks, uses records too: COMPARE asks for the digests of a region, and
 * writes then bring the blocks that differ.
 *
 * All functions are called in the standby's stream thread.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_REPLAY_H
#define MIGRATION_KEMARI_REPLAY_H

#include "io/channel.h"
#include "migration/kemari/stream/checkpoint.h"
#include "migration/kemari/stream/records.h"
#include "backlog.h"

typedef struct KemariReplay KemariReplay;

/**
 * kemari_replay_new:
 *
 * Returns a new replay context for the disks in kemari_disks, or NULL.
 */
KemariReplay *kemari_replay_new(Error **errp);

/**
 * kemari_replay_finish:
 *
 * Wait for all queued records, however long they take, and free @r.  Returns
 * false if one has failed, which rules out a takeover.
 */
bool kemari_replay_finish(KemariReplay *r, Error **errp);

/**
 * kemari_replay_recv:
 *
 * Receive and validate the records that follow @c.  A replay may be running.
 */
bool kemari_replay_recv(KemariReplay *r, QIOChannel *ioc,
                        const KemariCheckpoint *c, Error **errp);

/**
 * kemari_replay_begin:
 *
 * Queue the received records, except for a COMPARE.  With @backlog, those for
 * the write-intent bitmap take effect at once.
 */
void kemari_replay_begin(KemariReplay *r, bool backlog);

/**
 * kemari_replay_records:
 *
 * Returns the records that were received last.  @r owns them.
 */
const KemariRecords *kemari_replay_records(const KemariReplay *r);

/**
 * kemari_replay_begin_flash:
 *
 * Queue kemari_flash_store(), which reads guest RAM until it is done.
 */
void kemari_replay_begin_flash(KemariReplay *r);

/**
 * kemari_replay_begin_compare:
 *
 * Queue only the received COMPARE record.  The others concern another region,
 * so they may run later.  Returns false if there is no such record.
 */
bool kemari_replay_begin_compare(KemariReplay *r);

/**
 * kemari_replay_wait:
 *
 * Wait until at most the newest @limit records are pending, and send heartbeats
 * meanwhile.  Fails, and sends a refusal, if a record has failed or if the
 * disks need more than @timeout_ms for one message.  With @patient, the latter
 * is only reported; see disk-stall.h.
 */
bool kemari_replay_wait(KemariReplay *r, QIOChannel *ioc, uint32_t limit,
                        uint32_t timeout_ms, bool patient, Error **errp);

/**
 * kemari_replay_progress:
 *
 * Returns the progress at the end of the last kemari_replay_wait().
 */
KemariProgress kemari_replay_progress(KemariReplay *r);

/**
 * kemari_replay_send_digests:
 *
 * Send the result of the COMPARE record.  It follows the acknowledgement of
 * each KEMARI_CKPT_RESYNC.
 */
bool kemari_replay_send_digests(KemariReplay *r, QIOChannel *ioc, Error **errp);

#endif
