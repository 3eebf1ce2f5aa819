/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_HARDWARE_REPORT_H
#define KMR_DAEMON_HARDWARE_REPORT_H

/* This module receives hardware error reports from kemari-mced(8). */

#include "common/ipc.h"
#include "daemon/context.h"

/*
 * Handles a "hardware" request, and replies at once. `argv[0]` is "hello" or
 * "report". An invalid request is logged, and gets the exit status 1.
 */
void kmr_hardware_report_request(struct kmr_daemon *daemon,
                                 struct kmr_ipc_client *client, int argc,
                                 const char *const *argv);

/*
 * Handles a closed IPC connection. If it was kemari-mced's, the node keeps its
 * last color. `user` is the daemon.
 */
void kmr_hardware_report_on_closed(const void *connection, void *user);

#endif
