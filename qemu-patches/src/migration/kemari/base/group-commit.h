/*
 * Kemari: one checkpoint for the replies to several clients
 *
 * Each checkpoint freezes all vCPUs, and takes longer with more of them.  If
 * the guest is busy, then a checkpoint for each reply delays all later replies.
 * So after a freeze, a reply waits for others, as with PostgreSQL's
 * commit_delay and commit_siblings.  That wait is longer if a vCPU is busier,
 * or if there are several clients.  It ends as soon as all vCPUs are idle.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_GROUP_COMMIT_H
#define MIGRATION_KEMARI_GROUP_COMMIT_H

/**
 * kemari_group_commit_note_packet:
 *
 * Note the connection of a held packet, whose Ethernet frame begins @offset
 * bytes into @iov.  Called with the BQL held.
 */
void kemari_group_commit_note_packet(const struct iovec *iov, int iovcnt,
                                     size_t offset);

/**
 * kemari_group_commit_begin:
 *
 * Note that the guest runs again, after a freeze of @us.  This function and the
 * next two are called in the stream thread.
 */
void kemari_group_commit_begin(int64_t us);

/**
 * kemari_group_commit_freeze_us:
 *
 * Returns that time.
 */
int64_t kemari_group_commit_freeze_us(void);

/**
 * kemari_group_commit_delay_us:
 *
 * Returns how long held output should wait before the next call, or 0.
 */
int64_t kemari_group_commit_delay_us(void);

/**
 * kemari_vcpus_time_us:
 *
 * Returns the CPU time of all vCPU threads, or -1.  vCPUs of KVM halt in the
 * kernel, so nothing else shows whether they run.  Called in any thread.
 */
int64_t kemari_vcpus_time_us(void);

#endif
