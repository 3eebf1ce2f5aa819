/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_CLIENT_REQUEST_H
#define KMR_DAEMON_CLIENT_REQUEST_H

/* This module is the entry point for requests on kemarid's local IPC socket. */

#include "common/ipc.h"

/*
 * Handles the request named by `argv[0]`. Each request gets exactly one reply,
 * now or later. This is the callback for kmr_ipc_start(); `user` is the daemon.
 */
void kmr_client_request_handle(struct kmr_ipc_client *client, int argc,
                               const char *const *argv, void *user);

#endif
