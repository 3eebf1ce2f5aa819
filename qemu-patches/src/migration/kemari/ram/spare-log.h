/*
 * Kemari: the spare's change log, on both sides of a pair
 *
 * A spare is a third QEMU with a nearly current, but inconsistent copy of the
 * guest's memory and replicated disks.  Each side of the pair logs where the
 * spare may differ from itself.  So either survivor can make the spare its
 * standby by sending only that.
 *
 * The primary feeds the spare in rounds (feed.c):
 *
 * 1. A checkpoint announces the round: it carries all that is due.
 * 2. The standby replaces its log by that, and adds each later change.
 * 3. After the acknowledgement, the primary sends the present content of what
 *    is due, and nothing else.  That content may never be committed, but the
 *    standby's log covers it.
 *
 * The log has the RAM blocks of memory backends.  The others, such as ROMs,
 * may change their size in a migration, which therefore sends them in full.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_SPARE_LOG_H
#define MIGRATION_KEMARI_SPARE_LOG_H

#include "io/channel.h"
#include "migration/kemari/base/change-log.h"
#include "migration/kemari/stream/checkpoint.h"

/**
 * kemari_spare_log_list_areas:
 *
 * Returns a new array of KemariArea, disks first.  Called with the BQL held.
 */
GArray *kemari_spare_log_list_areas(void);

/**
 * kemari_spare_log_start:
 *
 * Begin a full log for the QEMU @spare, unless it has a log.  Called with the
 * BQL held.
 */
bool kemari_spare_log_start(const QemuUUID *spare, Error **errp);

/**
 * kemari_spare_log_stop:
 *
 * End the log, also on the standby.  @why is as for kemari_change_log_stop().
 * Called with the BQL held.
 */
void kemari_spare_log_stop(const char *why);

/**
 * kemari_spare_log_add_all_ram:
 *
 * Note that the spare may differ in any page.
 */
void kemari_spare_log_add_all_ram(void);

/**
 * kemari_spare_log_request_round:
 *
 * Ask for a checkpoint that announces a round.  Called in any thread.
 */
void kemari_spare_log_request_round(void);

/**
 * kemari_spare_log_before_capture:
 *
 * Decide whether the next checkpoint announces a round.  This function and the
 * next two are called on the primary, with the BQL held.
 */
void kemari_spare_log_before_capture(void);

/**
 * kemari_spare_log_synced:
 *
 * Add the pages that ram_checkpoint_sync() has just collected.
 */
void kemari_spare_log_synced(void);

/**
 * kemari_spare_log_acknowledged:
 *
 * Open the round that checkpoint @seq has announced, if any.  If the spare has
 * become the standby, end the log.
 */
void kemari_spare_log_acknowledged(uint64_t seq);

/**
 * kemari_spare_log_pack:
 *
 * Prepare the announcement of the captured @c, and set KEMARI_CKPT_SPARE_LOG if
 * it must be sent.  The remaining functions are called without the BQL.
 */
void kemari_spare_log_pack(KemariCheckpoint *c);

/**
 * kemari_spare_log_send:
 *
 * Send the packed announcement.
 */
bool kemari_spare_log_send(QIOChannel *ioc, Error **errp);

/**
 * kemari_spare_log_recv:
 *
 * Receive an announcement for kemari_spare_log_apply().
 */
bool kemari_spare_log_recv(QIOChannel *ioc, Error **errp);

/**
 * kemari_spare_log_apply:
 *
 * Update the standby's log with a committed checkpoint, with its parts.
 */
void kemari_spare_log_apply(const KemariCheckpoint *c);

#endif
