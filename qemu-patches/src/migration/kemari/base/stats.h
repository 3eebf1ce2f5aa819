/*
 * Kemari: statistics for query-kemari
 *
 * The functions need no lock, unless noted otherwise.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_STATS_H
#define MIGRATION_KEMARI_STATS_H

#include "qapi/qapi-types-kemari-common.h"

typedef enum KemariDuration {
    KEMARI_DURATION_PAUSE,      /* vCPU pauses due to overload */
    KEMARI_DURATION_FREEZE,     /* guest stopped for a checkpoint */
    KEMARI_DURATION_HOLD,       /* output held until its release */
    KEMARI_DURATION_ACK,        /* wait for an acknowledgement */
    KEMARI_DURATION_APPLY,      /* standby applying a checkpoint */
    KEMARI_DURATION_TRIAL,      /* standby test-loading a checkpoint */
    KEMARI_DURATION__MAX,
} KemariDuration;

/* See KemariShadows and KemariDictionaryInfo in the QAPI schema. */
typedef enum KemariCount {
    KEMARI_COUNT_SHADOW_BYTES,
    KEMARI_COUNT_EXAMINED,
    KEMARI_COUNT_PROTECTIONS,
    KEMARI_COUNT_CHECKED,
    KEMARI_COUNT_COMPARE_NS,
    KEMARI_COUNT_COMPARE_CPU_NS,
    KEMARI_COUNT_SERIAL_CPU_NS,
    KEMARI_COUNT_COPIED,
    KEMARI_COUNT_MIRRORED,
    KEMARI_COUNT_DROPPED,
    KEMARI_COUNT__MAX,
} KemariCount;

/**
 * kemari_stats_reset:
 *
 * Reset all statistics.  Called with the BQL held, while there is no stream.
 */
void kemari_stats_reset(void);

/**
 * kemari_stats_add_sample:
 *
 * Add a duration of @us microseconds, clamped to 32 bits, to its @kind.
 */
void kemari_stats_add_sample(KemariDuration kind, int64_t us);

/**
 * kemari_stats_add_count:
 *
 * Add @n to the counter of its @kind.
 */
void kemari_stats_add_count(KemariCount kind, uint64_t n);

/**
 * kemari_stats_get_count:
 *
 * Returns that counter.
 */
uint64_t kemari_stats_get_count(KemariCount kind);

/**
 * kemari_stats_add_changes:
 *
 * Count the changes of a checkpoint or a part.
 */
void kemari_stats_add_changes(uint64_t n_pages, uint64_t bytes);

/**
 * kemari_stats_add_checkpoint:
 *
 * Count checkpoint @seq as committed.
 */
void kemari_stats_add_checkpoint(uint64_t seq);

/**
 * kemari_stats_last_checkpoint:
 *
 * Returns the number of the last committed checkpoint, or 0.
 */
uint64_t kemari_stats_last_checkpoint(void);

/**
 * kemari_stats_add_capture:
 *
 * Count the @reason for a committed checkpoint of the primary.  A @large one
 * was mostly scanned while the guest ran.  Called with the BQL held.
 */
void kemari_stats_add_capture(KemariReason reason, bool large);

/**
 * kemari_stats_add_bytes:
 *
 * Count @bytes that the primary has sent, or the standby has received.
 */
void kemari_stats_add_bytes(size_t bytes);

/**
 * kemari_stats_get_bytes:
 *
 * Returns their sum.
 */
uint64_t kemari_stats_get_bytes(void);

/**
 * kemari_stats_set_peer_busy_ms:
 *
 * Note how long the peer has been blocked, according to its last message.
 */
void kemari_stats_set_peer_busy_ms(uint32_t ms);

/**
 * kemari_stats_peer_busy_ms:
 *
 * Returns that time.
 */
uint32_t kemari_stats_peer_busy_ms(void);

/**
 * kemari_stats_reset_delays:
 *
 * Forget the delays at the join.  Called in the stream thread, with the BQL.
 */
void kemari_stats_reset_delays(void);

/**
 * kemari_stats_add_delay:
 *
 * Note that @cause has delayed a checkpoint.
 */
void kemari_stats_add_delay(KemariBottleneck cause, int64_t us);

/**
 * kemari_stats_find_bottleneck:
 *
 * Set the bottleneck in @info, if the recent delays are significant.
 */
void kemari_stats_find_bottleneck(KemariInfo *info);

/**
 * kemari_stats_query:
 *
 * Set the counters and the durations in @info, and in @info->overload.  Called
 * with the BQL held.
 */
void kemari_stats_query(KemariInfo *info);

#endif
