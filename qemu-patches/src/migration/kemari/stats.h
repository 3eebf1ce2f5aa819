/*
 * Kemari: statistics for query-kemari
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_STATS_H
#define MIGRATION_KEMARI_STATS_H

#include "qapi/qapi-types-kemari-common.h"
#include "qemu/stats64.h"

/* Percentiles cover this many recent samples, as KemariTimes documents. */
#define KEMARI_SAMPLES 1024

/* The last log2 bucket counts all samples from 2^30 us (18 minutes) up. */
#define KEMARI_BUCKETS 32

/*
 * The distribution of a duration.  Only one thread adds samples, on the
 * standby without the BQL.  A concurrent reader sees no torn field, but the
 * fields may be one sample apart.
 */
typedef struct KemariSamples {
    uint32_t us[KEMARI_SAMPLES];
    uint32_t max_us;
    Stat64 n;
    Stat64 sum_us;
    Stat64 log2[KEMARI_BUCKETS];
} KemariSamples;

/**
 * kemari_stats_reset:
 *
 * Reset all statistics.  Called with the BQL held, while there is no stream.
 */
void kemari_stats_reset(void);

/**
 * kemari_stats_add_sample:
 *
 * Add a duration of @us microseconds, clamped to 32 bits, to @samples.
 */
void kemari_stats_add_sample(KemariSamples *samples, int64_t us);

/**
 * kemari_stats_add_pages:
 *
 * Count the pages of a checkpoint or a part.
 */
void kemari_stats_add_pages(uint32_t n_pages);

/**
 * kemari_stats_add_checkpoint:
 *
 * Count checkpoint @seq as committed.  Called in the stream thread.
 */
void kemari_stats_add_checkpoint(uint64_t seq, uint32_t n_pages);

/**
 * kemari_stats_reset_delays:
 *
 * Forget the delays at the join.  Called in the stream thread, with the BQL.
 */
void kemari_stats_reset_delays(void);

/**
 * kemari_stats_add_delay:
 *
 * Note that @cause has delayed a checkpoint.  Called in the stream thread.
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
