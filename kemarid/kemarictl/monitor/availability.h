/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_AVAILABILITY_H
#define KMR_KEMARICTL_MONITOR_AVAILABILITY_H

/* Divides each VM's history into periods, by what its clients have seen. */

#include <stdint.h>

#include <glib.h>

#include "state/history_line.h"

enum kmr_period_state {
    KMR_PERIOD_PROTECTED,
    KMR_PERIOD_UNPROTECTED,
    KMR_PERIOD_HELD, /* The guest was silent, but has kept its memory. */
    KMR_PERIOD_DOWN,
    KMR_PERIOD_STOPPED, /* on a person's request */
    KMR_PERIOD_STATES
};

struct kmr_period {
    const char *vm;
    enum kmr_period_state state;
    /* A failure began before its event. An open period ends at UINT64_MAX. */
    uint64_t start_us, end_us;
    const struct kmr_history_event *first;
    const struct kmr_history_event *next;  /* that ended it, or NULL */
    const struct kmr_history_event *cause; /* that explains it best */
    /* Only this node can have kept a held guest, and it has said nothing. */
    const char *silent_host;
};

/*
 * Returns a new array of struct kmr_period, in the order of their beginnings.
 * They point into `events`, an array of struct kmr_history_event.
 */
GPtrArray *kmr_ctl_availability_periods(const GArray *events);

#endif
