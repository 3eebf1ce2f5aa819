/*
 * Kemari: which reads are worth mirroring
 *
 * A mirrored read costs CPU time, a read of the standby's disk, and a wait.  So
 * reads are mirrored only while their data would load the link, and only as
 * long as the checkpoints then refer to it.
 *
 * mirror.c serializes the calls.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_MIRROR_POLICY_H
#define MIGRATION_KEMARI_MIRROR_POLICY_H

/**
 * kemari_mirror_policy_reset:
 *
 * Begin a stream, whose link has not been measured yet.
 */
void kemari_mirror_policy_reset(void);

/**
 * kemari_mirror_policy_measure:
 *
 * Note that the link has carried @bytes in @us.
 */
void kemari_mirror_policy_measure(uint64_t bytes, int64_t us);

/**
 * kemari_mirror_policy_link_us:
 *
 * Returns how long @bytes would take on the link.
 */
int64_t kemari_mirror_policy_link_us(uint64_t bytes);

/**
 * kemari_mirror_policy_wants:
 *
 * Count a read of @bytes, and return true if it should be mirrored.
 */
bool kemari_mirror_policy_wants(uint64_t bytes);

/**
 * kemari_mirror_policy_concluded:
 *
 * Note that a mirrored read of @bytes has ended.  If it has @failed on the
 * standby, that disk is left alone for a while.
 */
void kemari_mirror_policy_concluded(uint64_t bytes, bool failed);

#endif
