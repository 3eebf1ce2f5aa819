/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_WAIT_H
#define KMR_KEMARICTL_UTIL_WAIT_H

/*
 * Every wait of a command is this loop:
 *
 *     struct kmr_ctl_wait wait = { .timeout_ms = 30000 };
 *
 *     while (kmr_ctl_wait_next(&wait)) {
 *         ... return if the condition holds, or else report the progress ...
 *     }
 *     ... report the timeout ...
 */

#include <stdint.h>

#include <glib.h>

struct kmr_ctl_wait {
    uint32_t timeout_ms;  /* 0 waits forever. */
    uint32_t interval_ms; /* 0 selects 300 ms. */
    uint64_t began_ms;    /* private */
    char shown[512];      /* private */
};

/* Returns false after the timeout. All calls but the first one sleep. */
bool kmr_ctl_wait_next(struct kmr_ctl_wait *wait);

/* Prints a line and returns true, unless the line equals the previous one. */
bool kmr_ctl_wait_progress(struct kmr_ctl_wait *wait, const char *format, ...)
    G_GNUC_PRINTF(2, 3);

/* Lets the timeout begin again. */
void kmr_ctl_wait_restart(struct kmr_ctl_wait *wait);

#endif
