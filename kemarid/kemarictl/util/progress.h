/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_PROGRESS_H
#define KMR_KEMARICTL_UTIL_PROGRESS_H

/*
 * Shows the progress of long work:
 *
 *     LABEL: 42% of 2.0 GiB, 80.0 MiB/s, 15 s left
 *
 * A terminal has one line, which the next output replaces. A pipe gets the
 * first line, and then one at intervals that double from 10 s to 10 minutes.
 *
 * Call these functions as often as is convenient. Another label, or less done
 * than before, begins a new piece of work.
 */

#include <stdint.h>

/* With a `total_bytes` of 0, the end is unknown. */
void kmr_ctl_progress_bytes(const char *label, uint64_t done_bytes,
                            uint64_t total_bytes);

/* This is for work that kemarid measures. `left_s` is its estimate, or 0. */
void kmr_ctl_progress_percent(const char *label, uint64_t percent,
                              uint64_t left_s);

#endif
