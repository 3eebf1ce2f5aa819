/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_HISTORY_QUERY_H
#define KMR_DAEMON_HISTORY_QUERY_H

/*
 * Answers the request `history VM CLASSES SINCE_US BEFORE_US LIMIT` with a page
 * (state/history_store.h), which a thread reads. CLASSES has letters for the
 * (l)asting events, the (d)etails, those of (n)odes, only (o)ld subjects, and
 * the (s)tates at SINCE_US. If the disk hangs, the page comes from the event
 * log, and has a warning.
 */

#include "common/ipc.h"
#include "daemon/context.h"

void kmr_history_query_request(struct kmr_daemon *daemon,
                               struct kmr_ipc_client *client,
                               const char *const *argv);

/* Refuses the requests that still wait. */
void kmr_history_query_stop(struct kmr_daemon *daemon);

#endif
