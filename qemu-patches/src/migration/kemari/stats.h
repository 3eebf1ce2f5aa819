/*
 * Kemari: statistics for query-kemari
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_STATS_H
#define MIGRATION_KEMARI_STATS_H

#include "qemu/stats64.h"
#include "checkpoint.h"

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
 * Count the pages and bytes of @c, which is a checkpoint or a part.
 */
void kemari_stats_add_pages(const KemariCheckpoint *c);

/**
 * kemari_stats_add_checkpoint:
 *
 * Count @c as committed.  Called in the stream thread.
 */
void kemari_stats_add_checkpoint(const KemariCheckpoint *c);

#endif
