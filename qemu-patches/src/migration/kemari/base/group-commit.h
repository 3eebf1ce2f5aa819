/*
 * Kemari: one checkpoint for the replies to several clients
 *
 * Each checkpoint costs the guest time.  If its vCPUs are saturated by several
 * clients, then a checkpoint for each reply delays all later replies.  So a
 * reply waits for others, as with PostgreSQL's commit_delay and
 * commit_siblings.  The wait ends as soon as a vCPU has time to spare.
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
 * Note that the guest runs again, after a capture that has taken @cost_us.
 * This function and the next are called in the stream thread.
 */
void kemari_group_commit_begin(int64_t cost_us);

/**
 * kemari_group_commit_should_wait:
 *
 * Returns true if held output should wait for another millisecond.
 */
bool kemari_group_commit_should_wait(void);

/**
 * kemari_vcpus_time_us:
 *
 * Returns the CPU time of all vCPU threads, or -1.  vCPUs of KVM halt in the
 * kernel, so nothing else shows whether they run.  Called in any thread.
 */
int64_t kemari_vcpus_time_us(void);

#endif
