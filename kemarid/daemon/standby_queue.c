/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This file gives a PLACE event to each guest that waits for a standby. */
#include "daemon/standby_queue.h"

#include <string.h>

#include "daemon/node_load.h"
#include "daemon/status.h"

/* The guests that one failure has hit should compete by their priority. */
#define COALESCE_MS 20u

static void serve(void *data)
{
    struct kmr_daemon *daemon = data;
    struct kmr_sync_queue queue = kmr_node_load_queue(daemon);
    unsigned order[KMR_VMS_MAX], count;

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        struct kmr_pair *pair = &daemon->vms[i]->pair;

        pair->demand.rank = kmr_config_rank(&daemon->config, pair->vm);
    }
    count = kmr_sync_queue_order(&queue, order);
    for (unsigned i = 0; i < count; i++) {
        struct kmr_vm *vm = daemon->vms[order[i]];
        char reason[KMR_REASON_MAX];
        struct kmr_event event;

        strcpy(reason, vm->pair.reason);
        kmr_sync_queue_event(&queue, &vm->pair, &event);
        kmr_vm_step(vm, &event);
        if (strcmp(reason, vm->pair.reason) != 0) {
            kmr_status_schedule(daemon);
        }
    }
}

void kmr_standby_queue_schedule(struct kmr_daemon *daemon)
{
    if (!daemon->queue_timer.due_ms) {
        kmr_timer_start(&daemon->queue_timer, COALESCE_MS, serve, daemon);
    }
}
