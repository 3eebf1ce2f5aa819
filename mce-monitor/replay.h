/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_MCE_REPLAY_H
#define KMR_MCE_REPLAY_H

/*
 * Replays recorded hardware errors. A recording is either a directory of raw
 * ring buffer pages, or a text file with one record per line. README.md
 * describes both formats.
 */

#include <stddef.h>
#include <stdint.h>

#include "mce-monitor/trace_parser.h"

#define KMR_REPLAY_RECORDS_MAX 4000000
#define KMR_REPLAY_CPUS_MAX 1024
#define KMR_REPLAY_LINE_MAX 1024

/*
 * Calls `cb` for each record, in time order. The pages of different CPUs are
 * merged by their first timestamps. If `due` is not NULL, it is called before
 * each page or text record, and may sleep. `ret_stats` may be NULL. Returns 0,
 * or -errno with a message in `ret_error`.
 */
int kmr_replay(const char *path, void (*due)(uint64_t time_us, void *user),
               kmr_trace_parser_cb cb, void *user,
               struct kmr_trace_parser_stats *ret_stats, char *ret_error,
               size_t size);

#endif
