/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_STANDBY_QUEUE_H
#define KMR_DAEMON_STANDBY_QUEUE_H

/* This module serves the guests that wait for a standby (core/sync_queue.h). */

#include "daemon/context.h"

/* Lets each waiting guest try again soon. Call this after any change. */
void kmr_standby_queue_schedule(struct kmr_daemon *daemon);

#endif
