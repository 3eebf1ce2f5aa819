/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Answers the request "emulators". See emulator_request.h. */
#include "daemon/emulator_request.h"

#include <glib.h>

#include "common/loop.h"
#include "daemon/qemu_binary.h"
#include "daemon/status.h"

#define POLL_MS 10u
#define TIMEOUT_US (4 * G_USEC_PER_SEC)

struct request {
    struct kmr_daemon *daemon;
    struct kmr_ipc_client *client;
    int64_t since_us;
    struct kmr_timer timer;
};

static void poll_scan(void *data)
{
    struct request *request = data;
    struct kmr_daemon *daemon = request->daemon;

    if (kmr_qemu_binary_scanned_us(daemon) >= request->since_us) {
        g_autofree char *list = kmr_qemu_binary_list(daemon);

        kmr_status_send(daemon); /* It says which QEMUs are outdated. */
        kmr_ipc_reply(request->client, 0, list, "");
    } else if (g_get_monotonic_time() > request->since_us + TIMEOUT_US) {
        kmr_ipc_reply(request->client, 1, "",
                      "the emulator's file system does not respond");
    } else {
        kmr_qemu_binary_refresh(daemon);
        kmr_timer_start(&request->timer, POLL_MS, poll_scan, request);
        return;
    }
    g_free(request);
}

void kmr_emulator_request_list(struct kmr_daemon *daemon,
                               struct kmr_ipc_client *client)
{
    struct request request = { .daemon = daemon,
                               .client = client,
                               .since_us = g_get_monotonic_time() };

    poll_scan(g_memdup2(&request, sizeof(request)));
}
