/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_QUORUM_REQUEST_H
#define KMR_DAEMON_QUORUM_REQUEST_H

/* Serves `kemarictl force-quorum`, on which core/force_quorum.h decides. */

#include "common/ipc.h"
#include "daemon/vm.h"

/*
 * Without `accepted`, replies with a JSON object whose "risks" has a line for
 * each risk of the override. Otherwise overrides the record, if `accepted` is
 * still that text.
 */
void kmr_quorum_request_force(struct kmr_vm *vm, struct kmr_ipc_client *client,
                              const char *accepted);

#endif
