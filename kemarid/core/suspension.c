/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps a VM without a standby on request. See suspension.h. */
#include "core/suspension.h"

#include "core/claim.h"
#include "core/owner.h"
#include "core/text.h"

#define SUSPENDED "protection is suspended"

uint32_t kmr_suspension_left_s(const struct kmr_pair *pair, uint64_t now_ms)
{
    return pair->suspended_until_ms > now_ms
               ? (uint32_t)((pair->suspended_until_ms - now_ms + 999) / 1000)
               : 0;
}

void kmr_suspension_on_request(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;

    if (kmr_pair_hosts_guest(pair) &&
        (event->suspend.seconds != 0 || pair->suspended_until_ms != 0)) {
        pair->suspended_until_ms =
            event->now_ms + event->suspend.seconds * UINT64_C(1000);
    }
}

/*
 * A guest can leave its node only by way of a standby. Unlike
 * kmr_placement_is_urgent(), this covers non-promotable VMs, and ignores images
 * that another process wrote to, which are never copied.
 */
static bool needs_standby(const struct kmr_pair *pair)
{
    return kmr_pair_must_move(pair) || pair->handover_wanted ||
           pair->color == KMR_COLOR_RED ||
           (pair->fault.run == KMR_RUN_IO_ERROR && !pair->nonpromotable) ||
           pair->disks.damage == KMR_DAMAGE_DETACHED;
}

static void resume(struct kmr_step *step, const char *reason)
{
    struct kmr_pair *pair = step->pair;

    pair->suspended_until_ms = 0;
    kmr_step_log(step, reason);
    if (pair->phase != KMR_PHASE_DEGRADED) {
        return;
    }
    kmr_step_set_reason(pair, KMR_REASON_OTHER, reason);
    /* The operator may have fixed what made the earlier standbys fail. */
    kmr_owner_forget_failures(pair);
    pair->disks.rebuild_ms = 0;
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        pair->peers[i].avoid_until_ms = 0;
    }
}

void kmr_suspension_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (pair->suspended_until_ms == 0) {
        return;
    }
    if (step->event->now_ms >= pair->suspended_until_ms) {
        resume(step, "protection resumes");
    } else if (needs_standby(pair)) {
        resume(step, "protection resumes: the guest has to leave this node");
    } else if (pair->phase == KMR_PHASE_INVITING ||
               pair->phase == KMR_PHASE_SYNCING) {
        kmr_owner_lost_candidate(step, SUSPENDED);
    } else if (pair->phase == KMR_PHASE_PROTECTED &&
               pair->claim == KMR_CLAIM_NONE &&
               kmr_claim_blocker(pair, KMR_CLAIM_DEGRADED) ==
                   KMR_BLOCKER_NONE) {
        /* R5: without a majority, this would block the guest's output. */
        pair->deadline_ms = pair->retry_ms = 0;
        kmr_owner_drop_standby(step, SUSPENDED);
        kmr_step_transition(step, KMR_PHASE_HOLDING, SUSPENDED);
        kmr_step_tag_transition(step, KMR_REASON_SUSPENDED);
    } else if (pair->phase == KMR_PHASE_DEGRADED) {
        char text[KMR_REASON_MAX] = SUSPENDED " for ";

        kmr_text_add_u64(
            text, sizeof(text),
            (kmr_suspension_left_s(pair, step->event->now_ms) + 59) / 60);
        kmr_text_add(text, sizeof(text), " min");
        kmr_step_set_reason(pair, KMR_REASON_SUSPENDED, text);
    }
}
