/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Keeps a handover from moving a guest to a node that lacks its network.
 * network.c evaluates the links and probes; this file applies the result to the
 * pair.
 */
#include "core/owner_network.h"

#include "core/claim.h"
#include "core/side_health.h"
#include "core/step.h"
#include "core/text.h"

void kmr_owner_network_update(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    /*
     * The guest needs a standby to leave. An older fault ends no suspension,
     * because detaching the dead NIC needs one.
     */
    if (step->event->network.down && !pair->network.down &&
        !pair->nonpromotable && pair->suspended_until_ms != 0) {
        pair->suspended_until_ms = step->event->now_ms;
    }
    pair->network.down = step->event->network.down;
    pair->network.move = step->event->network.move;
    pair->network.spare_move = step->event->network.spare_move;
    kmr_text_set(pair->network.reason, sizeof(pair->network.reason),
                 step->event->reason);
    if (pair->network.move == KMR_NETWORK_MOVE_REFUSED) {
        /* A deferred request must not move the guest hours later. */
        pair->handover_wanted = false;
    }
}

bool kmr_owner_network_blocks_handover(const struct kmr_pair *pair)
{
    /*
     * In these cases staying is worse. Pacemaker restarts a non-promotable VM
     * whose migration fails. A guest on an overwritten image would corrupt the
     * good replica. A guest that has stopped for an I/O error serves no clients
     * here either. A demoted guest would be shut down (see below).
     */
    if (pair->nonpromotable || pair->disks.damage == KMR_DAMAGE_WRITTEN ||
        pair->fault.run == KMR_RUN_IO_ERROR ||
        (pair->demoted && pair->network.overruled)) {
        return false;
    }
    return pair->network.move == KMR_NETWORK_MOVE_DEFERRED ||
           pair->network.move == KMR_NETWORK_MOVE_REFUSED;
}

bool kmr_owner_network_override(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    /*
     * The standby's network or health must be the only obstacle: it is in sync,
     * and the nodes could vote on a change of roles.
     */
    if (pair->phase != KMR_PHASE_PROTECTED ||
        (!kmr_owner_network_blocks_handover(pair) &&
         !kmr_side_health_defers_handover(step)) ||
        kmr_claim_blocker(pair, KMR_CLAIM_DEGRADED) != KMR_BLOCKER_NONE) {
        return false;
    }
    pair->network.overruled = true;
    kmr_step_log(step, "the guest has to leave this node: it is handed over "
                       "although its standby may have no network or storage");
    return true;
}
