/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "core/pair_priv.h"

#include "core/text.h"

/*
 * A guest that is to end gets the time that Pacemaker gives: its power button
 * is pressed, and it is killed only where that leads to nothing. While it
 * powers off it is a guest like any other: it has to be able to write, also
 * when its standby is lost meanwhile.
 */

/* The guest can't react to its power button. */
static bool is_deaf(const struct kmr_pair *pair)
{
    return pair->fault.run == KMR_RUN_PANICKED ||
           pair->fault.run == KMR_RUN_INTERNAL_ERROR;
}

/* Another node could take the guest, once the pair is protected. A node that
 * left without a stop is restarting its kemarid, or rebooting. */
static bool somebody_could(const struct kmr_pair *pair)
{
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];

        if (peer->present ? peer->started
                          : peer->was_started && pair->quorate) {
            return true;
        }
    }
    return false;
}

/* Returns the time that `event` allows for a shutdown, or 0 if it sets none. */
static uint32_t allowed_ms(const struct kmr_event *event)
{
    if (event->type == KMR_EVENT_STOP) {
        return event->stop.shutdown_ms;
    }
    if (event->type == KMR_EVENT_DEMOTE) {
        return event->demote.shutdown_ms;
    }
    if (event->type == KMR_EVENT_HANDOVER_TIMEOUT) {
        return event->handover_timeout.shutdown_ms;
    }
    return 0;
}

void kmr_guest_shutdown_begin(struct kmr_step *step, const char *reason)
{
    struct kmr_pair *pair = step->pair;
    uint32_t limit_ms = allowed_ms(step->event);
    uint32_t most_ms = pair->timeouts.shutdown_ms;

    pair->demoted = false;
    if (pair->shutting_down) {
        return;
    }
    pair->shutting_down = true;
    pair->shutdown_deadline_ms =
        step->event->now_ms +
        (limit_ms != 0 && limit_ms < most_ms ? limit_ms : most_ms);
    kmr_text_set(pair->shutdown_reason, sizeof(pair->shutdown_reason), reason);
}

static void press(struct kmr_step *step)
{
    kmr_step_set_timeout(step, KMR_POWER_BUTTON_RETRY_MS);
    kmr_step_command(step, KMR_COMMAND_SHUTDOWN, 0);
}

bool kmr_guest_shutdown_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (pair->demoted && pair->want == KMR_WANT_STOPPED && !pair->stop_waits &&
        !somebody_could(pair)) {
        kmr_guest_shutdown_begin(step, "stopped by Pacemaker, on all nodes");
    }
    if (!pair->shutting_down) {
        return false;
    }
    if (step->event->now_ms >= pair->shutdown_deadline_ms) {
        kmr_owner_stop_vm(step, "the guest did not power off in time");
        return true;
    }
    if (is_deaf(pair)) {
        kmr_owner_stop_vm(step, pair->fault_text);
        return true;
    }
    switch (pair->phase) {
    case KMR_PHASE_BOOTING:
        kmr_owner_stop_vm(step, pair->shutdown_reason); /* it has not begun */
        return true;
    case KMR_PHASE_HOLDING:
    case KMR_PHASE_PROTECTED:
        if (!pair->quorate && pair->consensus.record.mode == KMR_MODE_PAIRED) {
            /* The standby may resume as soon as our QEMU is dead. */
            kmr_owner_stop_vm(step, pair->shutdown_reason);
            return true;
        }
        if (pair->phase == KMR_PHASE_HOLDING) {
            return false; /* it can't write before it is solo */
        }
        /* fall through */
    case KMR_PHASE_DEGRADED:
        if (pair->command == KMR_COMMAND_NONE) {
            kmr_step_transition(step, KMR_PHASE_SHUTTING_DOWN,
                                pair->shutdown_reason);
            press(step);
        }
        return true;
    case KMR_PHASE_INVITING:
    case KMR_PHASE_SYNCING:
        kmr_owner_lost_candidate(step, "the guest shuts down");
        return true;
    case KMR_PHASE_SHUTTING_DOWN:
        /* A guest that is still booting misses the button. */
        if (pair->command == KMR_COMMAND_NONE && kmr_step_expired(step)) {
            press(step);
        }
        break; /* its disks may need attention */
    case KMR_PHASE_IN_SYNC:
    case KMR_PHASE_HANDING_OVER:
    case KMR_PHASE_HANDED_OVER:
    case KMR_PHASE_CLAIMED:
    case KMR_PHASE_TAKING_OVER:
    case KMR_PHASE_STOPPED:
    case KMR_PHASE_IDLE:
    case KMR_PHASE_ADOPTING:
    case KMR_PHASE_STANDBY_STARTING:
    case KMR_PHASE_STANDBY_PREPARING:
    case KMR_PHASE_STANDBY_READY:
    case KMR_PHASE_STANDBY_SYNCING:
    case KMR_PHASE_SYNCHRONIZED:
    case KMR_PHASE_PRIMARY_LOST:
    case KMR_PHASE_KILLING:
    case KMR_PHASE_COUNT:
        break; /* what is under way comes first */
    }
    return false;
}
