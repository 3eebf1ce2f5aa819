/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Applies a verdict without an action of Pacemaker. See verdict.h. */
#include "core/verdict.h"

bool kmr_verdict_is_needed(const struct kmr_pair *pair)
{
    if (pair->shutting_down || pair->phase == KMR_PHASE_KILLING) {
        return false;
    }
    return kmr_pair_hosts_guest(pair)
               ? pair->want != KMR_WANT_PROMOTED
               : pair->want == KMR_WANT_STOPPED && !pair->nonpromotable &&
                     kmr_inst_is(&pair->consensus.record.standby,
                                 pair->instance);
}

bool kmr_verdict_to_event(const struct kmr_pair *pair,
                          const struct kmr_event_stop *verdict,
                          struct kmr_event *ret_event)
{
    if (verdict->end == KMR_END_NONE &&
        (!verdict->hand_over || pair->demoted)) {
        return false;
    }
    /* The event repeats Pacemaker's last action, so that its role stays. */
    if (pair->want == KMR_WANT_STOPPED) {
        *ret_event =
            (struct kmr_event){ .type = KMR_EVENT_STOP, .stop = *verdict };
    } else {
        *ret_event =
            (struct kmr_event){ .type = KMR_EVENT_DEMOTE, .demote = *verdict };
    }
    return true;
}
