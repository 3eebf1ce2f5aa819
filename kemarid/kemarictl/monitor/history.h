/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_HISTORY_H
#define KMR_KEMARICTL_MONITOR_HISTORY_H

/* Fetches the history from kemarid (daemon/history_query.h). */

#include <stdint.h>

#include <glib.h>
#include <jansson.h>

#include "kemarictl/util/error.h"
#include "state/history_line.h"

/* It must start out zeroed. */
struct kmr_ctl_history {
    GArray *events;   /* of struct kmr_history_event, with the oldest first */
    GPtrArray *pages; /* These hold the events' texts. */
    bool has_more;    /* The limit has left out earlier events. */
    char *warning;    /* from kemarid, or NULL */
    struct kmr_ipc_session *session; /* A new one costs more than a page. */
};

#define KMR_CTL_HISTORY_AUTO __attribute__((cleanup(kmr_ctl_history_clear)))

void kmr_ctl_history_clear(struct kmr_ctl_history *history);

/*
 * Adds the newest events since `since_us`, up to `limit`, which may be 0 for
 * all. `vm` is "" for all VMs. `classes` has letters for the (l)asting events,
 * the (d)etails, which expire sooner, and the events of (n)odes.
 */
kmr_err kmr_ctl_history_load(struct kmr_ctl_history *history, const char *vm,
                             const char *classes, uint64_t since_us,
                             unsigned limit);

/*
 * Loads the events of `vm` or of all VMs, and gets their incidents
 * (incident_json.h), to g_ptr_array_unref(). With a `since_us` of 0, these are
 * only the recent ones, which takes the same time however long the history is.
 */
kmr_err kmr_ctl_history_incidents(struct kmr_ctl_history *history,
                                  const char *vm, uint64_t since_us,
                                  GPtrArray **ret_incidents);

/* Returns a new array of the last incidents, or NULL after an error. */
json_t *kmr_ctl_history_recent_json(unsigned count);

#endif
