/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This file reads the node's room from the CIB, with crm_attribute. */
#include "daemon/room.h"

#include <string.h>

#include <qb/qblog.h>

#include "common/child.h"
#include "common/clock.h"
#include "core/text.h"
#include "daemon/status.h"

#define REFRESH_MS 30000u
#define NO_SUCH_OBJECT 105 /* Pacemaker's exit status CRM_EX_NOSUCH */

static void on_read(const struct kmr_child_result *result, void *user)
{
    struct kmr_daemon *daemon = user;
    char room[KMR_ROOM_MAX];

    if (result->end != KMR_CHILD_EXITED ||
        (result->code != 0 && result->code != NO_SUCH_OBJECT)) {
        return; /* The last value stays. */
    }
    kmr_text_set(room, sizeof(room), result->code == 0 ? result->out : "");
    room[strcspn(room, "\n")] = '\0';
    if (strcmp(room, daemon->room) != 0) {
        qb_log(LOG_NOTICE, "the room of this node is now '%s'", room);
        strcpy(daemon->room, room);
        kmr_status_schedule(daemon);
    }
}

void kmr_room_refresh(struct kmr_daemon *daemon)
{
    const char *argv[] = { "crm_attribute",
                           "--query",
                           "--quiet",
                           "--name=kemari-room",
                           "--type=nodes",
                           "--node",
                           daemon->config.node_name,
                           NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = REFRESH_MS,
                                   .out_max = KMR_ROOM_MAX };

    if (daemon->group.joined && kmr_now_ms() >= daemon->room_due_ms &&
        kmr_child_start(&spec, on_read, daemon, NULL) == 0) {
        daemon->room_due_ms = kmr_now_ms() + REFRESH_MS;
    }
}
