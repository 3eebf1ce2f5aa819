/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Asks for a fencing that a guest waits for. See overdue_fencing.h. */
#include "daemon/overdue_fencing.h"

#include <qb/qblog.h>

#include "common/child.h"
#include "common/clock.h"
#include "common/loop.h"
#include "daemon/vm.h"

/* An idle Pacemaker has asked for the fencing long before. */
#define INTERVAL_MS 3000u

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

static void on_done(const struct kmr_child_result *result, void *user)
{
    if (result->err[0]) {
        qb_log(LOG_WARNING, "%s", result->err);
    }
    kmr_overdue_fencing_start(user);
}

static void on_timer(void *data)
{
    static const char *const argv[] = { "kemarictl", "request-fencing", NULL };
    struct kmr_daemon *daemon = data;
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = KMR_CHILD_DEADLINE_MAX_MS,
                                   .out_max = KMR_REASON_MAX };

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        if (waits_for_lost_node(&daemon->vms[i]->pair) &&
            kmr_child_start(&spec, on_done, daemon, NULL) == 0) {
            return;
        }
    }
    kmr_overdue_fencing_start(daemon);
}

void kmr_overdue_fencing_start(struct kmr_daemon *daemon)
{
    kmr_timer_start(&daemon->fencing_timer, INTERVAL_MS, on_timer, daemon);
}
