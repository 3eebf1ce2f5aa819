/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Asks for a fencing that a guest waits for. See overdue_fencing.h. */
#include "daemon/overdue_fencing.h"

#include <qb/qblog.h>

#include "common/child.h"
#include "common/clock.h"
#include "common/loop.h"
#include "daemon/status.h"
#include "daemon/storage_watch.h"
#include "daemon/vm.h"

/* An idle Pacemaker has asked for the fencing long before. */
#define INTERVAL_MS 3000u
/* After an outage of the storage itself, the nodes do not recover together. */
#define STUCK_MS 30000u

static bool waits_for_lost_node(const struct kmr_pair *pair)
{
    if ((pair->phase != KMR_PHASE_PRIMARY_LOST &&
         pair->phase != KMR_PHASE_CLAIMED &&
         pair->phase != KMR_PHASE_HOLDING) ||
        !pair->quorate || kmr_now_ms() < pair->since_ms + INTERVAL_MS) {
        return false;
    }
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        if (pair->peers[i].node[0] && !pair->peers[i].up) {
            return true;
        }
    }
    return false;
}

/*
 * Returns the node whose killed QEMU blocks the local takeover, if only that
 * node cannot reach the storage. Otherwise a fencing would not help the guest.
 */
static const char *find_stuck_node(const struct kmr_vm *vm)
{
    const struct kmr_record *record = &vm->pair.consensus.record;

    if (vm->pair.phase != KMR_PHASE_CLAIMED || record->replicated ||
        *kmr_storage_watch_fault(vm)) {
        return NULL;
    }
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        const struct kmr_inst *old = &record->earlier[i];
        const struct kmr_pair_status *status =
            old->id[0] && !old->dead && !old->frozen
                ? kmr_status_of_instance(vm, old->id)
                : NULL;

        if (status && status->phase == KMR_PHASE_KILLING &&
            status->reason_code == KMR_REASON_STANDBY_STORAGE) {
            return old->node;
        }
    }
    return NULL;
}

static void on_done(const struct kmr_child_result *result, void *user)
{
    if (result->err[0]) {
        qb_log(LOG_WARNING, "%s", result->err);
    }
    kmr_overdue_fencing_start(user);
}

static void on_timer(void *data)
{
    const char *argv[] = { "kemarictl", "request-fencing", NULL, NULL };
    struct kmr_daemon *daemon = data;
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = KMR_CHILD_DEADLINE_MAX_MS,
                                   .out_max = KMR_REASON_MAX };
    bool overdue = false;

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        struct kmr_vm *vm = daemon->vms[i];
        const char *node = find_stuck_node(vm);

        vm->stuck_ms = node ? vm->stuck_ms + INTERVAL_MS : 0;
        if (vm->stuck_ms > STUCK_MS && !argv[2]) {
            argv[2] = node;
            vm->stuck_ms = 0; /* If this fails, other VMs get their turn. */
        }
        overdue |= argv[2] || waits_for_lost_node(&vm->pair);
    }
    if (!overdue || kmr_child_start(&spec, on_done, daemon, NULL) != 0) {
        kmr_overdue_fencing_start(daemon);
    }
}

void kmr_overdue_fencing_start(struct kmr_daemon *daemon)
{
    kmr_timer_start(&daemon->fencing_timer, INTERVAL_MS, on_timer, daemon);
}
