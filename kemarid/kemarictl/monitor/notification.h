/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_NOTIFICATION_H
#define KMR_KEMARICTL_MONITOR_NOTIFICATION_H

/*
 * Derives the notifications from the history. Each belongs to one event, which
 * gives it its ID, so all nodes derive the same ones. An event `notify TYPE`
 * with that event's time as its object says that it was delivered.
 */

#include <stdint.h>

#include <glib.h>
#include <jansson.h>

/* An older message is given up. */
#define KMR_CTL_NOTIFICATION_AGE_MAX_US \
    (UINT64_C(7) * 24 * 3600 * G_USEC_PER_SEC)

/*
 * Returns a new array of the messages that are due, with the oldest first.
 * Besides what notify_command gets, each has its event's "time_us".
 * `ret_pending` is set if one may become due without a new event.
 */
json_t *kmr_ctl_notification_list(const GArray *events, uint64_t now_us,
                                  bool *ret_pending);

/* Returns a new message of the type "test". */
json_t *kmr_ctl_notification_test(const char *node, uint64_t now_us);

#endif
