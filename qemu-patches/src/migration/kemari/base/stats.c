/*
 * Kemari: statistics for query-kemari
 *
 * KemariInfo in the QAPI schema documents what each counter measures.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qapi/util.h"
#include "qemu/host-utils.h"
#include "qemu/stats64.h"
#include "qemu/timer.h"
#include "stats.h"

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

/* The BQL protects @reasons and @large.  The other fields are atomic. */
static struct {
    uint64_t reasons[KEMARI_REASON__MAX]; /* checkpoints by their trigger */
    uint64_t large;             /* checkpoints mostly scanned as the guest ran */
    Stat64 checkpoint;          /* number of the last committed checkpoint */
    Stat64 checkpoints;
    Stat64 pages;
    Stat64 bytes;
    Stat64 committed_ms;        /* time of the last commit */
    Stat64 largest;             /* bytes of changes in the largest message */
    uint32_t peer_busy_ms;      /* how long the peer has been blocked; atomic */
    Stat64 counts[KEMARI_COUNT__MAX];
    KemariSamples durations[KEMARI_DURATION__MAX];
} stats;

/* The bottleneck is that of the present period and the previous one. */
#define DELAY_PERIOD_US (5 * G_USEC_PER_SEC)
#define DELAY_MIN_PERCENT 5

static struct {
    Stat64 since_us;
    Stat64 us[KEMARI_BOTTLENECK__MAX];
} delays[2];                    /* the present period first */

void kemari_stats_add_delay(KemariBottleneck cause, int64_t us)
{
    int64_t now_us = g_get_monotonic_time();
    int64_t since_us = stat64_get(&delays[0].since_us);

    if (now_us - since_us >= DELAY_PERIOD_US) {
        stat64_set(&delays[1].since_us, since_us ?: now_us - us);
        stat64_set(&delays[0].since_us, now_us);
        for (int i = 0; i < KEMARI_BOTTLENECK__MAX; i++) {
            stat64_set(&delays[1].us[i], stat64_get(&delays[0].us[i]));
            stat64_set(&delays[0].us[i], 0);
        }
    }
    stat64_add(&delays[0].us[cause], us);
}

void kemari_stats_find_bottleneck(KemariInfo *info)
{
    uint64_t span_us = g_get_monotonic_time() - stat64_get(&delays[1].since_us);
    uint64_t sum_us = 0, max_us = 0;

    for (int i = 0; i < KEMARI_BOTTLENECK__MAX; i++) {
        uint64_t us = stat64_get(&delays[0].us[i]) +
                      stat64_get(&delays[1].us[i]);

        sum_us += us;
        if (us > max_us) {
            max_us = us;
            info->bottleneck = i;
        }
    }
    if (sum_us * 100 > span_us * DELAY_MIN_PERCENT) {
        info->has_bottleneck = info->has_bottleneck_percent = true;
        info->bottleneck_percent = max_us * 100 / sum_us;
    }
}

void kemari_stats_reset_delays(void)
{
    memset(delays, 0, sizeof(delays));
}

void kemari_stats_reset(void)
{
    memset(stats.reasons, 0, sizeof(stats.reasons));
    stats.large = 0;
    stat64_init(&stats.checkpoint, 0);
    stat64_init(&stats.checkpoints, 0);
    stat64_init(&stats.pages, 0);
    stat64_init(&stats.bytes, 0);
    stat64_init(&stats.committed_ms, 0);
    stat64_init(&stats.largest, 0);
    qatomic_set(&stats.peer_busy_ms, 0);
    memset(stats.counts, 0, sizeof(stats.counts));
    memset(stats.durations, 0, sizeof(stats.durations));
}

void kemari_stats_add_sample(KemariDuration kind, int64_t us)
{
    KemariSamples *samples = &stats.durations[kind];
    uint32_t v = MIN(MAX(us, 0), UINT32_MAX);
    /* Bucket n counts the values that have n significant bits. */
    unsigned bucket = MIN(32 - clz32(v), KEMARI_BUCKETS - 1);

    qatomic_set(&samples->us[stat64_get(&samples->n) % KEMARI_SAMPLES], v);
    if (v > samples->max_us) {
        qatomic_set(&samples->max_us, v);
    }
    stat64_add(&samples->log2[bucket], 1);
    stat64_add(&samples->sum_us, v);
    stat64_add(&samples->n, 1);
}

void kemari_stats_add_count(KemariCount kind, uint64_t n)
{
    stat64_add(&stats.counts[kind], n);
}

uint64_t kemari_stats_get_count(KemariCount kind)
{
    return stat64_get(&stats.counts[kind]);
}

void kemari_stats_add_changes(uint64_t n_pages, uint64_t bytes)
{
    stat64_add(&stats.pages, n_pages);
    stat64_max(&stats.largest, bytes);
}

void kemari_stats_add_checkpoint(uint64_t seq)
{
    stat64_set(&stats.checkpoint, seq);
    stat64_add(&stats.checkpoints, 1);
    stat64_set(&stats.committed_ms, qemu_clock_get_ms(QEMU_CLOCK_REALTIME));
}

uint64_t kemari_stats_last_checkpoint(void)
{
    return stat64_get(&stats.checkpoint);
}

void kemari_stats_add_capture(KemariReason reason, bool large)
{
    stats.reasons[reason]++;
    stats.large += large;
}

void kemari_stats_add_bytes(size_t bytes)
{
    stat64_add(&stats.bytes, bytes);
}

uint64_t kemari_stats_get_bytes(void)
{
    return stat64_get(&stats.bytes);
}

void kemari_stats_set_peer_busy_ms(uint32_t ms)
{
    qatomic_set(&stats.peer_busy_ms, ms);
}

uint32_t kemari_stats_peer_busy_ms(void)
{
    return qatomic_read(&stats.peer_busy_ms);
}

static int compare_us(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

    return x < y ? -1 : x > y;
}

static KemariTimes *summarize_samples(KemariDuration kind)
{
    const KemariSamples *samples = &stats.durations[kind];
    KemariTimes *times = g_new0(KemariTimes, 1);
    g_autofree uint32_t *sorted = g_new(uint32_t, KEMARI_SAMPLES);
    size_t n;

    times->count = stat64_get(&samples->n);
    times->sum = stat64_get(&samples->sum_us);
    /* Build the histogram backwards, to omit the empty buckets at its end. */
    for (int i = KEMARI_BUCKETS - 1; i >= 0; i--) {
        uint64_t in_bucket = stat64_get(&samples->log2[i]);

        if (in_bucket || times->log2) {
            QAPI_LIST_PREPEND(times->log2, in_bucket);
        }
    }
    n = MIN(times->count, KEMARI_SAMPLES);
    for (size_t i = 0; i < n; i++) {
        sorted[i] = qatomic_read(&samples->us[i]);
    }
    if (n) {
        qsort(sorted, n, sizeof(uint32_t), compare_us);
        times->p50 = sorted[n / 2];
        times->p95 = sorted[n * 95 / 100];
        times->p99 = sorted[n * 99 / 100];
        times->max = qatomic_read(&samples->max_us);
    }
    return times;
}

static KemariShadows *summarize_counts(void)
{
    const Stat64 *counts = stats.counts;
    KemariShadows *shadows = g_new0(KemariShadows, 1);

    shadows->size = stat64_get(&counts[KEMARI_COUNT_SHADOW_BYTES]);
    shadows->examined = stat64_get(&counts[KEMARI_COUNT_EXAMINED]);
    shadows->protections = stat64_get(&counts[KEMARI_COUNT_PROTECTIONS]);
    shadows->checked = stat64_get(&counts[KEMARI_COUNT_CHECKED]);
    shadows->compare_us =
        stat64_get(&counts[KEMARI_COUNT_COMPARE_NS]) / SCALE_US;
    shadows->compare_cpu_us =
        stat64_get(&counts[KEMARI_COUNT_COMPARE_CPU_NS]) / SCALE_US;
    shadows->serial_cpu_us =
        stat64_get(&counts[KEMARI_COUNT_SERIAL_CPU_NS]) / SCALE_US;
    return shadows;
}

static KemariDictionaryInfo *summarize_dictionary(void)
{
    KemariDictionaryInfo *dictionary = g_new0(KemariDictionaryInfo, 1);

    dictionary->copied = kemari_stats_get_count(KEMARI_COUNT_COPIED);
    dictionary->mirrored = kemari_stats_get_count(KEMARI_COUNT_MIRRORED);
    dictionary->dropped = kemari_stats_get_count(KEMARI_COUNT_DROPPED);
    return dictionary;
}

void kemari_stats_query(KemariInfo *info)
{
    int64_t committed_ms = stat64_get(&stats.committed_ms);

    info->checkpoint = stat64_get(&stats.checkpoint);
    info->checkpoints = stat64_get(&stats.checkpoints);
    for (int i = KEMARI_REASON__MAX - 1; i >= 0; i--) {
        KemariReasonCount *count = g_new0(KemariReasonCount, 1);

        count->reason = i;
        count->count = stats.reasons[i];
        QAPI_LIST_PREPEND(info->reasons, count);
    }
    info->large = stats.large;
    info->shadows = summarize_counts();
    info->dictionary = summarize_dictionary();
    info->freeze_us = summarize_samples(KEMARI_DURATION_FREEZE);
    info->hold_us = summarize_samples(KEMARI_DURATION_HOLD);
    info->ack_us = summarize_samples(KEMARI_DURATION_ACK);
    info->apply_us = summarize_samples(KEMARI_DURATION_APPLY);
    info->trial_us = summarize_samples(KEMARI_DURATION_TRIAL);
    info->pages = stat64_get(&stats.pages);
    info->bytes = stat64_get(&stats.bytes);
    info->overload->largest = stat64_get(&stats.largest);
    info->overload->pause_us = summarize_samples(KEMARI_DURATION_PAUSE);
    info->overload->pauses = info->overload->pause_us->count;
    info->peer_busy_ms = qatomic_read(&stats.peer_busy_ms);
    if (committed_ms) {
        info->lag_ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME) - committed_ms;
    }
}
