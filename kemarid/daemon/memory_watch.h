/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_MEMORY_WATCH_H
#define KMR_DAEMON_MEMORY_WATCH_H

/* This module feeds `daemon->memory_meter` every few seconds. */

#include "daemon/context.h"

/* These create and destroy `daemon->memory_watch`. */
void kmr_memory_watch_start(struct kmr_daemon *daemon);
void kmr_memory_watch_stop(struct kmr_daemon *daemon);

#endif
