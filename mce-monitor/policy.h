/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_MCE_POLICY_H
#define KMR_MCE_POLICY_H

/*
 * The policy turns decoded hardware errors into verdicts about this node's
 * health. It has no side effects: each step gets the time, and yields verdicts
 * and one deadline.
 *
 * Each error source (a DIMM, an MCA bank, a PCI device, a disk, a NIC) has a
 * leaky bucket, as in mcelog. An error adds 1, and a full bucket drains within
 * the period of its threshold. [health] in kemari.conf(5) has the thresholds.
 *
 * A source turns yellow at degrade_percent of its threshold. At the threshold
 * it turns red if it endangers all guests. Disks, NICs and corrected PCIe
 * errors stay yellow. A source returns to green when it has had no error for
 * recover_ms, and its bucket has drained to half of the yellow level.
 *
 * A verdict is the action recommended to kemarid (core/health_verdict.h). A
 * "note" is only informational. A "move" hands guests over to their standbys:
 * move-pair those that use the failing device, and move-node all of them.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/health_color.h"
#include "core/health_verdict.h"
#include "mce-monitor/decode.h"
#include "common/health_limits.h"

#define KMR_POLICY_SOURCES 192 /* tracked sources, except pages */
#define KMR_POLICY_PAGES 192   /* tracked memory pages */
#define KMR_POLICY_VERDICTS 8  /* most verdicts of one step */
#define KMR_POLICY_REASON 256
#define KMR_POLICY_SCOPE (KMR_HW_NAME_MAX + 8)
#define KMR_POLICY_NOTES 20       /* most error notes per minute */
#define KMR_POLICY_GLITCH_MS 5000 /* A shorter loss of carrier is forgiven. */

struct kmr_hw_verdict {
    enum kmr_verdict action;
    enum kmr_color health;        /* the node's new health */
    uint64_t record_us;           /* time of the triggering record, or 0 */
    char scope[KMR_POLICY_SCOPE]; /* "node", "block:8:16", "link:eth1" */
    char reason[KMR_POLICY_REASON];
};

struct kmr_policy_source {
    bool used;
    enum kmr_hw_kind kind;
    bool uncorrected; /* Uncorrected errors have a separate bucket. */
    uint64_t key;
    enum kmr_color health;
    enum kmr_verdict issued;    /* worst verdict since it was green */
    enum kmr_verdict postponed; /* rate-limited verdict, or NOTE */
    bool down;                  /* The NIC has had no carrier since down_us. */
    bool was_green;             /* until that loss, and it did not flap */
    uint64_t down_us;
    double fill; /* errors in the bucket, at fill_us */
    uint64_t fill_us;
    uint64_t last_us; /* time of the last error */
    uint64_t rq_us;   /* time of a disk's last block_rq_error */
    uint64_t errors;  /* total number of errors */
    char name[KMR_HW_NAME_MAX];
};

/* This ring has the times of the last move verdicts, for their rate limit. */
struct kmr_policy_moves {
    uint64_t at_us[KMR_HEALTH_MOVES_MAX]; /* 0 for an unused slot */
    unsigned next;
};

struct kmr_policy {
    struct kmr_health_limits limits;
    struct kmr_policy_source sources[KMR_POLICY_SOURCES];
    struct kmr_policy_source pages[KMR_POLICY_PAGES];
    /* This hash table caches the index at which a source was last found. */
    uint8_t hints[256];
    unsigned reds, yellows; /* number of sources with these colors */
    uint64_t now_us;        /* latest time seen */
    uint64_t deadline_us;   /* 0 if there is no deadline */
    struct kmr_policy_moves pair_moves, node_moves;
    /* These describe the last uncorrected memory or CPU error. */
    uint64_t last_uncorrected_us;
    enum kmr_hw_class last_uncorrected;
    uint64_t notes_us; /* start of the current minute of the note limit */
    unsigned notes;    /* notes since notes_us */
    /* The rest are statistics. `seen` counts the findings of each class. */
    uint64_t seen[KMR_HW_CLASS_COUNT];
    uint64_t duplicates, evicted, suppressed_notes, postponed_moves;
};

/* Initializes a policy for a green node. `limits` is copied. */
void kmr_policy_init(struct kmr_policy *policy,
                     const struct kmr_health_limits *limits);

/* Replaces the thresholds. The buckets keep their levels. */
void kmr_policy_set_limits(struct kmr_policy *policy,
                           const struct kmr_health_limits *limits);

/*
 * Advances the policy to the monotonic time `now_us`, and applies a finding.
 * `record` and `finding` are NULL if only time has passed. `ret_verdicts` must
 * have room for KMR_POLICY_VERDICTS entries. Returns the number of verdicts.
 */
unsigned kmr_policy_step(struct kmr_policy *policy,
                         const struct kmr_hw_record *record,
                         const struct kmr_hw_finding *finding, uint64_t now_us,
                         struct kmr_hw_verdict *ret_verdicts);

/* Returns the time in microseconds at which the next step is due, or 0. */
uint64_t kmr_policy_deadline(const struct kmr_policy *policy);

/* Returns the node's health, which is the color of its worst source. */
enum kmr_color kmr_policy_health(const struct kmr_policy *policy);

/*
 * Iterates over the move-pair verdicts that are still in force, so that they
 * can be sent to a restarted kemarid. The cursor `*at` starts at 0. Returns
 * false after the last verdict.
 */
bool kmr_policy_next_active(struct kmr_policy *policy, unsigned *at,
                            struct kmr_hw_verdict *ret_verdict);

/*
 * Writes the names and colors of the three worst sources, or "" if all are
 * green.
 */
void kmr_policy_describe(const struct kmr_policy *policy, char *ret_text,
                         size_t size);

#endif
