/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_MCE_SOURCE_TRACE_H
#define KMR_MCE_SOURCE_TRACE_H

/*
 * Reads the kernel's RAS and block error tracepoints. A private tracefs
 * instance keeps other tracers, such as rasdaemon, undisturbed.
 */

#include <stdint.h>

#include "mce-monitor/trace_parser.h"

#define KMR_TRACE_CPUS_MAX 4096
/* One event loop iteration reads at most this many pages per CPU. */
#define KMR_TRACE_TURN_PAGES 64

/*
 * In an error storm, each record would cause a wakeup. Beyond this many wakeups
 * in 100 ms, the buffers are polled every KMR_TRACE_STORM_MS instead.
 */
#define KMR_TRACE_WAKES 30
#define KMR_TRACE_STORM_MS 3u

struct kmr_trace;

/*
 * Creates the instance with a ring buffer of `ring_kib` KiB per CPU, and calls
 * `cb` from the event loop for each record. The call blocks while the kernel
 * sets the instance up. It never fails; see kmr_trace_error().
 */
struct kmr_trace *kmr_trace_start(const char *instance, uint32_t ring_kib,
                                  kmr_trace_parser_cb cb, void *user);

/* Removes the instance, and frees `trace`. NULL is allowed. */
void kmr_trace_stop(struct kmr_trace *trace);

/* Returns a static text on why a tracepoint is unavailable, or NULL. */
const char *kmr_trace_error(const struct kmr_trace *trace,
                            enum kmr_hw_event event);

#endif
