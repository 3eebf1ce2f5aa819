/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps the role of a node whose guest has gone off. See guest_off.h. */
#include "core/guest_off.h"

#include "core/owner.h"
#include "core/step.h"
#include "core/text.h"

bool kmr_guest_off_keeps_role(const struct kmr_pair *pair)
{
    return pair->off_until_ms != 0;
}

bool kmr_guest_off_needs_verdict(const struct kmr_pair *pair)
{
    return pair->off_until_ms != 0 && pair->phase == KMR_PHASE_IDLE &&
           !pair->promote;
}

static void turn_off(struct kmr_step *step, enum kmr_end end)
{
    /* A promote that is still pending boots the guest again by itself. */
    if (!step->pair->promote) {
        step->pair->off_until_ms = step->event->now_ms + KMR_OFF_MS;
    }
    kmr_owner_stop_vm(step, end, kmr_end_text(end));
}

void kmr_guest_off_on_event(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;

    if (event->type == KMR_EVENT_POWEROFF && kmr_pair_owns(pair)) {
        turn_off(step, KMR_END_POWEROFF);
    } else if (event->type == KMR_EVENT_DESTROY && kmr_pair_hosts_guest(pair) &&
               !pair->promote) {
        turn_off(step, KMR_END_FORCED);
    } else if (event->type == KMR_EVENT_RELEASED &&
               pair->phase == KMR_PHASE_DEGRADED && !pair->promote) {
        /* The role is given up, because this guest must not boot again. */
        kmr_owner_stop_vm(step, KMR_END_RELEASED,
                          kmr_end_text(KMR_END_RELEASED));
    } else if (event->type == KMR_EVENT_OFF_VERDICT &&
               kmr_guest_off_needs_verdict(pair)) {
        pair->off_until_ms = event->now_ms + KMR_OFF_MS;
        /* pair_reconcile.c makes the usual claim for the boot (R8). */
        pair->promote = event->off_verdict.boot;
        pair->promote_end_ms = UINT64_MAX;
    }
}

/* The standby may have taken over before the stop was recorded. */
static bool is_justified(const struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;

    return pair->want == KMR_WANT_PROMOTED && pair->failure_ms == 0 &&
           (pair->phase == KMR_PHASE_KILLING ||
            pair->phase == KMR_PHASE_IDLE) &&
           kmr_text_equal(pair->consensus.record.owner.node, pair->node) &&
           step->event->now_ms < pair->off_until_ms;
}

void kmr_guest_off_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (pair->phase == KMR_PHASE_BOOTING ||
        step->event->type == KMR_EVENT_PROMOTE ||
        step->event->type == KMR_EVENT_START) {
        pair->off_until_ms = 0;
    } else if (pair->off_until_ms != 0 && !is_justified(step)) {
        /* A forgotten promote could boot or move the guest much later. */
        pair->off_until_ms = pair->promote_next_ms = 0;
        pair->promote = false;
    }
}
