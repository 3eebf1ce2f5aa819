/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_MCE_REPORT_H
#define KMR_MCE_REPORT_H

/*
 * Sends verdicts to kemarid (mce-monitor/README.md). A verdict
 * stays queued until kemarid has replied, so it survives a restart of kemarid.
 *
 * A verdict is the action recommended after a hardware error (policy.h). Each
 * connection begins with a "hello", which lists the available error sources.
 */

#include <stddef.h>

#include "mce-monitor/policy.h"

#define KMR_REPORT_QUEUE 64
#define KMR_REPORT_SOURCES_MAX 4096

struct kmr_report;

/* Writes the JSON for a "hello" message, which describes the sources. */
typedef void (*kmr_report_sources_cb)(char *ret_json, size_t size, void *user);

/* Runs after each connect, so that the verdicts in force can be sent again. */
typedef void (*kmr_report_connected_cb)(void *user);

/* Starts connecting to kemarid from the event loop. This cannot fail. */
struct kmr_report *kmr_report_start(kmr_report_sources_cb sources,
                                    kmr_report_connected_cb reconnected,
                                    void *user);

/* Disconnects, and frees the queued verdicts. NULL is allowed. */
void kmr_report_stop(struct kmr_report *report);

/*
 * Queues a copy of a verdict. If the queue is full, the oldest note (a verdict
 * that only informs) is dropped, or else the oldest verdict.
 */
void kmr_report_send(struct kmr_report *report,
                     const struct kmr_hw_verdict *verdict);

/* Sends a new "hello" message. Call this when the sources have changed. */
void kmr_report_hello(struct kmr_report *report);

/* Returns the number of verdicts that kemarid has not acknowledged yet. */
unsigned kmr_report_waiting(const struct kmr_report *report);

#endif
