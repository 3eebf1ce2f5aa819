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
#include "checkpoint.h"
#include "records.h"

typedef struct KemariReplay KemariReplay;

/**
 * kemari_replay_new:
 *
 * Returns a new replay context for the disks in kemari_disks.
 */
KemariReplay *kemari_replay_new(void);

/**
 * kemari_replay_free:
 *
 * Wait for a running replay, and free @r.
 */
void kemari_replay_free(KemariReplay *r);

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
 * Start to replay the received records.  No replay may be running.
 */
void kemari_replay_begin(KemariReplay *r);

/**
 * kemari_replay_records:
 *
 * Returns the records of the last replay that was started.  @r owns them.
 */
const KemariRecords *kemari_replay_records(const KemariReplay *r);

/**
 * kemari_replay_begin_flash:
 *
 * Start kemari_flash_store() in the main loop.  No replay may be running.
 */
void kemari_replay_begin_flash(KemariReplay *r);

/**
 * kemari_replay_begin_compare:
 *
 * Remove the COMPARE record from the received records, and start only that
 * one.  The others concern another region, so they may run later.  Returns
 * false if there is no such record.
 */
bool kemari_replay_begin_compare(KemariReplay *r);

/**
 * kemari_replay_wait:
 *
 * Wait for the running replay, if any, and send heartbeats meanwhile.
 *
 * Returns false if the replay has failed, which rules out a takeover.  If the
 * disks only took longer than @timeout_ms, returns true and also sets @errp.
 * In both cases the primary has been sent a refusal.
 */
bool kemari_replay_wait(KemariReplay *r, QIOChannel *ioc, uint32_t timeout_ms,
                        Error **errp);

/**
 * kemari_replay_send_digests:
 *
 * Send the result of the COMPARE record.  It follows the acknowledgement of
 * each KEMARI_CKPT_RESYNC.
 */
bool kemari_replay_send_digests(KemariReplay *r, QIOChannel *ioc, Error **errp);

#endif
