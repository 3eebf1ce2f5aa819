/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_MCE_DAEMON_H
#define KMR_MCE_DAEMON_H

/*
 * The main loop of kemari-mced. It reads hardware error records from all
 * sources, and reports the resulting verdicts to kemarid.
 *
 * A record is one raw event from a kernel tracepoint, an EDAC counter or
 * rtnetlink. The pipeline (pipeline.h) decodes it and counts it against a
 * threshold. A verdict is the action that this recommends, such as moving the
 * guests off the node; kemarid, which manages the VMs, carries it out.
 */

#include <stdbool.h>

#include "common/config.h"

struct kmr_mced_options {
    const char *config;   /* configuration file; reloaded on SIGHUP */
    const char *instance; /* name of the tracefs instance */
    const char *source;   /* recording that replaces the kernel, or NULL */
    bool dump;            /* Print each record on stdout. */
    bool report;          /* Send verdicts to kemarid, not to stdout. */
    bool once;            /* Print the available sources, and exit. */
};

/* Runs until SIGTERM or SIGINT. Returns the process's exit status. */
int kmr_mced_run(const struct kmr_config *config,
                 const struct kmr_mced_options *options);

struct kmr_hw_finding;
struct kmr_hw_record;
struct kmr_hw_verdict;

/* Prints "TIME VERDICT SCOPE HEALTH REASON" on stdout. */
void kmr_mced_print_verdict(const struct kmr_hw_verdict *verdict,
                            uint64_t now_us);

/* Prints a record and its decoding as one line of JSON, and flushes stdout. */
void kmr_mced_dump_record(const struct kmr_hw_record *record,
                          const struct kmr_hw_finding *finding, void *unused);

#endif
