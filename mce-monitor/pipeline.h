/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_MCE_MONITOR_PIPELINE_H
#define KMR_MCE_MONITOR_PIPELINE_H

/*
 * Every record passes through this pipeline, whether it is live or replayed.
 * The pipeline decodes the record, applies the policy, and logs the record.
 *
 * A record is a raw hardware error event (record.h). Decoding yields a finding:
 * the component and the severity (decode.h). The policy counts the findings,
 * and issues verdicts, the actions that kemari-mced recommends to kemarid
 * (policy.h).
 */

#include <stdbool.h>
#include <stdint.h>

#include "mce-monitor/policy.h"

#define KMR_PIPELINE_LOG_RATE 10 /* most records logged per second */

struct kmr_pipeline {
    struct kmr_policy policy;
    void (*on_verdict)(const struct kmr_hw_verdict *verdict, void *user);
    /* If set, this callback gets each record before the policy does. */
    void (*on_record)(const struct kmr_hw_record *record,
                      const struct kmr_hw_finding *finding, void *user);
    void *user;
    bool quiet; /* Do not log records. */
    /* Records processed, dropped by the kernel, and over the rate limit. */
    uint64_t records, lost, unlogged;
    uint64_t log_us; /* start of the current second of the rate limit */
    unsigned logged; /* records logged since log_us */
};

/* Initializes a pipeline. The caller must then set `on_verdict`. */
void kmr_pipeline_init(struct kmr_pipeline *pipeline,
                       const struct kmr_health_limits *limits);

/* Processes one record, and calls `on_verdict` for each resulting verdict. */
void kmr_pipeline_record(struct kmr_pipeline *pipeline,
                         const struct kmr_hw_record *record, uint64_t now_us);

/* Runs the policy for each of its deadlines up to `now_us`, in order. */
void kmr_pipeline_advance(struct kmr_pipeline *pipeline, uint64_t now_us);

/* Formats a record and its finding as JSON, truncated to `size` bytes. */
void kmr_pipeline_json(const struct kmr_hw_record *record,
                       const struct kmr_hw_finding *finding, char *ret_text,
                       size_t size);

/*
 * Writes `text` as a quoted JSON string, shortened to fit. `size` must be at
 * least 3.
 */
void kmr_pipeline_quote(const char *text, char *ret_text, size_t size);

#endif
