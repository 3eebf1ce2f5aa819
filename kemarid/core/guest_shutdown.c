/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Shuts a guest down gracefully. The owner presses the ACPI power button, and
 * kills QEMU only if the guest has not powered off within the timeout. Until
 * then the guest must be able to write to its disks, even if its standby is
 * lost.
 */
#include "core/guest_shutdown.h"

#include "core/owner.h"
#include "core/step.h"

/* Returns true if the guest cannot react to the power button. */
static bool guest_has_crashed(const struct kmr_pair *pair)
{
    return pair->fault.run == KMR_RUN_PANICKED ||
           pair->fault.run == KMR_RUN_WATCHDOG ||
           pair->fault.run == KMR_RUN_INTERNAL_ERROR;
}

/*
 * Returns true if another node could receive the guest once the pair is
 * protected. A node that left without a stop counts, because it is rebooting or
 * restarting its kemarid.
 */
static bool has_handover_target(const struct kmr_pair *pair)
{
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        const struct kmr_peer *peer = &pair->peers[i];

        /*
         * `present` refers to the node's kemarid, and `started` to the
         * resource.
         */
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

void kmr_guest_shutdown_begin(struct kmr_step *step, enum kmr_end end)
{
    struct kmr_pair *pair = step->pair;
    uint32_t timeout_ms = allowed_ms(step->event);
    uint32_t max_ms = pair->timeouts.shutdown_ms;
    uint64_t deadline_ms =
        step->event->now_ms +
        (timeout_ms != 0 && timeout_ms < max_ms ? timeout_ms : max_ms);

    pair->demoted = false; /* Stop trying to hand the guest over. */
    if (!pair->shutting_down) {
        pair->shutting_down = true;
        pair->end = end;
        pair->shutdown_deadline_ms = deadline_ms;
    } else if (deadline_ms < pair->shutdown_deadline_ms) {
        /* A stop that times out gets the node fenced. */
        pair->shutdown_deadline_ms = deadline_ms;
    }
}

static void press_power_button(struct kmr_step *step)
{
    kmr_step_set_timeout(step, KMR_POWER_BUTTON_RETRY_MS);
    /* This command needs no fencing token, so its generation is 0. */
    kmr_step_command(step, KMR_COMMAND_SHUTDOWN, 0);
}

bool kmr_guest_shutdown_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    /*
     * A stop is waiting for a handover (`demoted`), but no node is left to take
     * the guest. Shut it down, if the stop has a reason for that.
     */
    if (pair->demoted && pair->want == KMR_WANT_STOPPED &&
        pair->end != KMR_END_NONE && !has_handover_target(pair)) {
        kmr_guest_shutdown_begin(step, pair->end);
    }
    if (!pair->shutting_down) {
        return false;
    }
    if (step->event->now_ms >= pair->shutdown_deadline_ms) {
        kmr_owner_stop_vm(step, pair->end,
                          "the guest did not power off in time");
        return true;
    }
    if (guest_has_crashed(pair)) {
        kmr_owner_stop_vm(step, pair->end, pair->fault_text);
        return true;
    }
    switch (pair->phase) {
    case KMR_PHASE_BOOTING:
        /* The guest has not started to run. */
        kmr_owner_stop_vm(step, pair->end, kmr_end_text(pair->end));
        return true;
    case KMR_PHASE_HOLDING:
    case KMR_PHASE_PROTECTED:
        if (!pair->quorate && pair->consensus.record.mode == KMR_MODE_PAIRED) {
            /*
             * We have no quorum, and the ownership record lists a synchronized
             * standby, which may resume as soon as our QEMU is dead.
             */
            kmr_owner_stop_vm(step, pair->end, kmr_end_text(pair->end));
            return true;
        }
        if (pair->phase == KMR_PHASE_HOLDING) {
            /*
             * The standby is lost, and the guest cannot write until its output
             * is released.
             */
            return false;
        }
        /* fall through */
    case KMR_PHASE_DEGRADED:
        /* Wait until no QEMU command is pending. */
        if (pair->command == KMR_COMMAND_NONE) {
            kmr_step_transition(step, KMR_PHASE_SHUTTING_DOWN,
                                kmr_end_text(pair->end));
            press_power_button(step);
        }
        return true;
    case KMR_PHASE_INVITING:
    case KMR_PHASE_SYNCING:
        /* First drop the new standby, which is not synchronized yet. */
        kmr_owner_lost_candidate(step, "the guest is shutting down");
        return true;
    case KMR_PHASE_SHUTTING_DOWN:
        /* A guest that is still booting misses the button. */
        if (pair->command == KMR_COMMAND_NONE && kmr_step_expired(step)) {
            press_power_button(step);
        }
        break; /* The caller still has to handle I/O errors. */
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
    case KMR_PHASE_SPARE:
    case KMR_PHASE_KILLING:
    case KMR_PHASE_COUNT:
        break; /* The operation in progress has to finish first. */
    }
    return false;
}
