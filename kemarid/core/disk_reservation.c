/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Storage fencing for disks=reserved. The storage accepts writes only from the
 * holder of the reservation (R6). So a new owner preempts the reservation, and
 * need not wait until the old owner is confirmed dead.
 *
 * Safety rule R6 is defined in docs/design/ownership.md.
 */
#include "core/disk_reservation.h"

#include "core/step.h"
#include "core/text.h"

bool kmr_reservation_acquire(struct kmr_step *step, bool earlier_may_write)
{
    struct kmr_pair *pair = step->pair;

    /*
     * Send the command, unless one is pending or a retry is not due yet. It
     * does not go to QEMU, so its generation argument is 0.
     */
    if (!pair->disks.has_reservation && pair->command == KMR_COMMAND_NONE &&
        (pair->deadline_ms == 0 || kmr_step_expired(step))) {
        /* A retry keeps the error of the last attempt. */
        if (pair->deadline_ms == 0) {
            kmr_step_set_reason(
                pair, KMR_REASON_OTHER,
                earlier_may_write
                    ? "waits for the storage to preempt the old primary"
                    : "waits for the storage to reserve the disks");
        }
        pair->deadline_ms = 0;
        kmr_step_command(step,
                         earlier_may_write ? KMR_COMMAND_PREEMPT
                                           : KMR_COMMAND_RESERVE,
                         0);
    }
    return pair->disks.has_reservation;
}

/* This QEMU has the only copy of the guest's memory, so we never give up. */
void kmr_reservation_on_done(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (pair->phase != KMR_PHASE_CLAIMED) {
        return;
    }
    pair->disks.has_reservation = step->event->done.ok;
    if (!step->event->done.ok) {
        kmr_step_set_reason(pair, KMR_REASON_BLOCKED, "waits to ");
        kmr_text_add(pair->reason, sizeof(pair->reason), step->event->reason);
        kmr_step_set_timeout(step, KMR_BACKOFF_MIN_MS);
    }
}
