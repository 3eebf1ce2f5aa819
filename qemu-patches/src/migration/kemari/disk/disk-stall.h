/*
 * Kemari: a standby whose disk stalls
 *
 * Such a standby holds the guest up, and is given up.  But if the primary's
 * disks hang too, that gains nothing, and the standby's may return first.  So
 * the standby only reports its stall, and the primary decides.
 *
 * A stall is named as in the stream; see KEMARI_STALL_FLASH.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_DISK_STALL_H
#define MIGRATION_KEMARI_DISK_STALL_H

/**
 * kemari_disk_stall_fail:
 *
 * Give the standby's @stall as the reason why the stream ends, on either side.
 */
void kemari_disk_stall_fail(uint32_t stall, uint32_t timeout_ms, Error **errp);

/**
 * kemari_disk_stall_tolerate:
 *
 * Handle a report of the standby's @stall.  Fails if the local disks have just
 * answered, and otherwise tests them in the background.  Needs no lock.
 */
bool kemari_disk_stall_tolerate(uint32_t stall, Error **errp);

#endif
