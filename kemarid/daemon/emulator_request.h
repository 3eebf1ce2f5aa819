/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_EMULATOR_REQUEST_H
#define KMR_DAEMON_EMULATOR_REQUEST_H

#include "common/ipc.h"
#include "daemon/vm.h"

/*
 * Replies with kmr_qemu_binary_list(), from a scan that begins after this call.
 * An older one could miss a new package, and an upgrade would then do nothing.
 * The reply is an error if the scan hangs.
 */
void kmr_emulator_request_list(struct kmr_daemon *daemon,
                               struct kmr_ipc_client *client);

#endif
