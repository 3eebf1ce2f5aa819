/*
 * Kemari: which reads are worth mirroring
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qemu/units.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/stream/dictionary.h"
#include "mirror-policy.h"

/* A link counts as one of 1 Gbit/s until it has carried a large message. */
#define FIRST_BYTES MiB
#define FIRST_US 8000

/* The time of a smaller message is mostly its round trip. */
#define MEASURED_MIN_BYTES (512 * KiB)

/*
 * Reads may take 1/16 of the link's time, and a burst of 5 ms more.  The limit
 * says for how long mirroring continues after more than that.
 */
#define LINK_SHARE 16
#define BURST_US 5000
#define LOAD_MAX_US 50000

/*
 * Mirroring is futile if a buffer is reused before its checkpoint, if the guest
 * decrypts the data, or if the replicas differ.  So it pauses after a probe
 * that has saved little.  The pause ends early if the guest stops reading.
 */
#define PROBE_BYTES (2 * KEMARI_DICTIONARY_BYTES)
#define PROBE_MIN_COPIED (PROBE_BYTES / 8)
#define PAUSE_US (2 * G_USEC_PER_SEC)
#define IDLE_US 200000

static struct {
    uint64_t link_bytes, link_us; /* sums in which old messages fade */
    int64_t load_us;            /* link time of the reads beyond their share */
    int64_t read_us;            /* when the last read was counted */
    int64_t resume_us;          /* the end of a pause */
    uint64_t probed;            /* bytes */
    uint64_t copied_before;     /* the statistic at the start of the probe */
} policy;

static void begin_probe(void)
{
    policy.probed = 0;
    policy.copied_before = kemari_stats_get_count(KEMARI_COUNT_COPIED);
}

void kemari_mirror_policy_reset(void)
{
    memset(&policy, 0, sizeof(policy));
    policy.link_bytes = FIRST_BYTES;
    policy.link_us = FIRST_US;
}

void kemari_mirror_policy_measure(uint64_t bytes, int64_t us)
{
    if (bytes >= MEASURED_MIN_BYTES && us > 0) {
        policy.link_bytes += bytes - policy.link_bytes / 4;
        policy.link_us += us - policy.link_us / 4;
    }
}

int64_t kemari_mirror_policy_link_us(uint64_t bytes)
{
    return (double)bytes * policy.link_us / policy.link_bytes;
}

bool kemari_mirror_policy_wants(uint64_t bytes)
{
    int64_t now_us = g_get_monotonic_time(), idle_us = now_us - policy.read_us;

    if (idle_us >= IDLE_US) {
        policy.resume_us = 0;
        begin_probe();
    }
    policy.read_us = now_us;
    policy.load_us = MAX(policy.load_us - idle_us / LINK_SHARE, 0);
    policy.load_us = MIN(policy.load_us + kemari_mirror_policy_link_us(bytes),
                         LOAD_MAX_US);
    return policy.load_us >= BURST_US && now_us >= policy.resume_us;
}

void kemari_mirror_policy_concluded(uint64_t bytes, bool failed)
{
    bool futile = failed;

    policy.probed += bytes;
    if (policy.probed >= PROBE_BYTES) {
        futile |= kemari_stats_get_count(KEMARI_COUNT_COPIED) <
                  policy.copied_before + PROBE_MIN_COPIED;
        begin_probe();
    }
    if (futile) {
        policy.resume_us = g_get_monotonic_time() + PAUSE_US;
    }
}
