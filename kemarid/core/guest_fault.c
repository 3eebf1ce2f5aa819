/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Recovers a guest that QEMU has stopped for an I/O error, a panic, its
 * watchdog or an internal error. This is part of the VM's state machine
 * (pair.h), and acts only on the node that runs the guest. A recovery may move
 * the guest to its standby: with its present state (a handover), or from the
 * last checkpoint (a takeover).
 *
 * The commands carry a growing number, the generation, so that a delayed one
 * cannot resume a guest that runs elsewhere by then (R7 in
 * docs/design/ownership.md).
 */
#include "core/guest_fault.h"

#include <string.h>

#include "core/owner.h"
#include "core/postcopy.h"
#include "core/side_health.h"
#include "core/step.h"
#include "core/text.h"

#define X(name, text) text,
KMR_TEXT_OF(kmr_run_state_text, kmr_run_state, KMR_RUN_STATES(X))
#undef X

static bool is_fault(enum kmr_run_state run)
{
    return run >= KMR_RUN_IO_ERROR;
}

/*
 * Returns true if the guest runs here and no change of roles is pending. A
 * guest that is shutting down still needs its disks.
 */
static bool may_recover(const struct kmr_pair *pair)
{
    return pair->phase == KMR_PHASE_DEGRADED ||
           pair->phase == KMR_PHASE_SYNCING ||
           pair->phase == KMR_PHASE_PROTECTED ||
           (pair->phase == KMR_PHASE_SHUTTING_DOWN &&
            pair->fault.run == KMR_RUN_IO_ERROR);
}

/*
 * Returns true if I/O errors may be passed to the guest. With shared disks
 * under a reservation and a standby (PAIRED), an error may mean that the
 * standby has preempted the reservation. The standby must not resume a guest
 * that has seen that error.
 */
static bool may_report(const struct kmr_pair *pair)
{
    return !pair->consensus.record.reserved ||
           pair->consensus.record.mode != KMR_MODE_PAIRED;
}

/* Returns the configured recovery action for the current fault. */
static enum kmr_recovery recovery_action(const struct kmr_pair *pair)
{
    switch (pair->fault.run) {
    case KMR_RUN_PANICKED:
        return pair->policy.panic;
    case KMR_RUN_WATCHDOG:
        return pair->policy.watchdog;
    case KMR_RUN_INTERNAL_ERROR:
        return pair->policy.internal_error;
    case KMR_RUN_IO_ERROR:
    case KMR_RUN_UNKNOWN:
    case KMR_RUN_RUNNING:
    case KMR_RUN_PAUSED:
    case KMR_RUN_SUSPENDED:
    case KMR_RUN_FINISH_MIGRATE:
    case KMR_RUN_COUNT:
        break;
    }
    /* After a bad sector, the error of a failed disk must still stop it. */
    return may_report(pair) && !pair->fault.bad_sector ? pair->policy.io_error
                                                       : KMR_RECOVERY_HOLD;
}

static uint64_t backoff_ms(uint64_t ms, unsigned times, uint64_t max_ms)
{
    for (unsigned i = 0; i < times && ms < max_ms; i++) {
        ms *= 2;
    }
    return ms < max_ms ? ms : max_ms;
}

/* Replicas grow together, so equal hosts fill up together. */
static bool standby_may_have_space(const struct kmr_pair *pair)
{
    const struct kmr_peer *standby = kmr_pair_peer(pair, pair->peer_node);

    return pair->consensus.record.replicated && standby && !standby->no_space;
}

static unsigned recent_sector_moves(const struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;

    return step->event->now_ms < pair->sector_moved_ms + KMR_BAD_SECTOR_RESET_MS
               ? pair->sector_moves
               : 0;
}

/*
 * Returns true if the present I/O error is worth a handover. The rate is
 * limited, in case the standby's storage has failed, too.
 */
static bool handover_may_help(const struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;
    uint64_t interval_ms = pair->fault.no_space
                               ? KMR_NO_SPACE_HANDOVER_INTERVAL_MS
                               : KMR_IO_HANDOVER_INTERVAL_MS;

    if (pair->nonpromotable ||
        (pair->fault.no_space && !standby_may_have_space(pair))) {
        return false;
    }
    if (pair->fault.bad_sector) {
        return recent_sector_moves(step) < KMR_BAD_SECTOR_HANDOVERS_MAX &&
               !kmr_side_health_blocks_handover(pair);
    }
    return pair->io_moved_ms == 0 ||
           step->event->now_ms >= pair->io_moved_ms + interval_ms;
}

/*
 * Returns the delay before the next attempt. The first attempt is immediate,
 * except after an I/O error: a disk needs time to recover.
 */
static uint64_t recovery_delay_ms(const struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;
    bool disk = pair->fault.run == KMR_RUN_IO_ERROR;
    uint64_t max_ms = disk ? KMR_IO_RETRY_MAX_MS : KMR_BACKOFF_MAX_MS;
    unsigned tries = pair->fault.tries;

    /* Waiting repairs no sector, but a retry ends the chance of a handover. */
    if (pair->fault.bad_sector) {
        bool has_standby = pair->phase == KMR_PHASE_IN_SYNC ||
                           pair->phase == KMR_PHASE_PROTECTED;

        return has_standby && handover_may_help(step) ? KMR_RECOVERY_WAIT_MS
                                                      : KMR_BAD_SECTOR_RETRY_MS;
    }
    if (tries == 0) {
        if (!disk) {
            return 0;
        }
        if (recovery_action(pair) != KMR_RECOVERY_HOLD) {
            /* Leave time for a handover: the standby's disk may work. */
            return pair->phase == KMR_PHASE_PROTECTED ? KMR_RECOVERY_WAIT_MS
                                                      : 0;
        }
    }
    return backoff_ms(KMR_BACKOFF_MIN_MS, tries > 1 ? tries - 1 : 0, max_ms);
}

void kmr_guest_fault_adopted(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    bool report = pair->policy.io_error == KMR_RECOVERY_REPORT;

    pair->fault.report_ms = step->event->now_ms + (report ? KMR_REPORT_MS : 0);
}

void kmr_guest_fault_reset(struct kmr_pair *pair)
{
    memset(&pair->fault, 0, sizeof(pair->fault));
    pair->fault_text[0] = '\0';
}

static void describe(struct kmr_pair *pair, const char *reason)
{
    static const char *const what[] = {
        [KMR_RUN_IO_ERROR] = "I/O error",
        [KMR_RUN_PANICKED] = "the guest panicked",
        [KMR_RUN_WATCHDOG] = "the guest's watchdog expired",
        [KMR_RUN_INTERNAL_ERROR] = "QEMU stopped with an internal error",
    };

    kmr_text_set(pair->fault_text, sizeof(pair->fault_text),
                 what[pair->fault.run]);
    if (reason[0] != '\0') {
        kmr_text_add(pair->fault_text, sizeof(pair->fault_text), " on ");
        kmr_text_add(pair->fault_text, sizeof(pair->fault_text), reason);
    }
}

void kmr_guest_fault_on_run_state(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_guest_fault *fault = &pair->fault;
    const struct kmr_event *event = step->event;
    enum kmr_run_state before = fault->run;

    if (!kmr_phase_has_qemu(pair->phase) || pair->phase == KMR_PHASE_KILLING ||
        (event->guest.state == before &&
         event->guest.bad_sector == fault->bad_sector)) {
        return;
    }
    fault->run = event->guest.state;
    fault->no_space = event->guest.no_space;
    fault->bad_sector = event->guest.bad_sector;
    if (is_fault(event->guest.state)) {
        /* After a long healthy run, the backoff starts over. */
        if (fault->ran_ms != 0 &&
            event->now_ms >= fault->ran_ms + KMR_FAULT_RESET_MS) {
            fault->tries = 0;
        }
        fault->ran_ms = 0;
        /* A new series of faults may get a new dump. RUNNING means "none". */
        if (fault->tries == 0) {
            fault->dumped = KMR_RUN_RUNNING;
        }
        fault->act_ms = event->now_ms + recovery_delay_ms(step);
        describe(pair, event->reason);
        kmr_step_log(step, pair->fault_text);
    } else {
        fault->act_ms = 0;
        fault->ran_ms =
            event->guest.state == KMR_RUN_RUNNING ? event->now_ms : 0;
        pair->fault_text[0] = '\0';
        if (is_fault(before)) {
            kmr_step_log(step, event->guest.state == KMR_RUN_RUNNING
                                   ? "the guest runs again"
                                   : "the guest is paused");
        }
    }
}

static void send_command(struct kmr_step *step, enum kmr_command command)
{
    kmr_step_command(step, command, kmr_step_next_generation(step));
}

static void log_fault(struct kmr_step *step, const char *what)
{
    struct kmr_pair *pair = step->pair;
    char text[KMR_REASON_MAX];

    kmr_text_set(text, sizeof(text), pair->fault_text);
    kmr_text_add(text, sizeof(text), what);
    kmr_step_log(step, text);
}

const char *kmr_guest_fault_why_no_reset(const struct kmr_pair *pair)
{
    if (pair->fault.run == KMR_RUN_IO_ERROR) {
        return "the guest waits for a failed disk; repair the storage, and it "
               "continues";
    }
    if (pair->command == KMR_COMMAND_DUMP) {
        return "the guest's memory is being dumped; try again later";
    }
    /* A QEMU that waits for a page would reset the guest much later. */
    if (!may_recover(pair) || pair->command != KMR_COMMAND_NONE ||
        kmr_postcopy_lacks_pages(pair)) {
        return "the VM is changing its state; see kemarictl status, and try "
               "again";
    }
    /* RESTART would resume it, against the will of whoever has paused it. */
    if (pair->fault.run == KMR_RUN_PAUSED) {
        return "the guest is paused; run virsh resume on that node first";
    }
    return NULL;
}

void kmr_guest_fault_on_reset_request(struct kmr_step *step)
{
    if (!kmr_guest_fault_why_no_reset(step->pair)) {
        step->pair->fault.reset_done = false;
        kmr_step_log(step, "an operator resets the guest");
        send_command(step, KMR_COMMAND_RESTART);
    }
}

/*
 * RETRY_IO has two uses. It resumes a guest that has stopped for an I/O error.
 * Sent while there is no fault, it only undoes REPORT_IO, which passes errors
 * to the guest until `report_ms`.
 */
void kmr_guest_fault_on_done(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_guest_fault *fault = &pair->fault;
    const struct kmr_event *event = step->event;
    bool ends_reporting = event->done.command == KMR_COMMAND_RETRY_IO &&
                          fault->report_ms != 0 && !is_fault(fault->run);

    if (!event->done.ok) {
        kmr_step_log(step, event->reason);
    }
    if (event->done.command == KMR_COMMAND_DUMP) {
        /* The recovery action is due now, even if the dump has failed. */
        fault->act_ms = event->now_ms;
        return;
    }
    if (ends_reporting) {
        /* If QEMU has refused, try again after a backoff. */
        fault->report_ms = event->done.ok
                               ? 0
                               : event->now_ms + backoff_ms(KMR_BACKOFF_MIN_MS,
                                                            fault->refused++,
                                                            KMR_BACKOFF_MAX_MS);
        return;
    }
    if (event->done.command == KMR_COMMAND_REPORT_IO && event->done.ok) {
        fault->report_ms = event->now_ms + KMR_REPORT_MS;
        fault->refused = 0;
    } else if (event->done.command == KMR_COMMAND_RETRY_IO && event->done.ok) {
        fault->report_ms = 0;
    } else if (event->done.command == KMR_COMMAND_RESTART) {
        fault->reset_done = event->done.ok;
    }
    /* QEMU will report whether the guest runs or has stopped again. */
    fault->tries++;
    if (is_fault(fault->run)) {
        fault->act_ms = event->now_ms + recovery_delay_ms(step);
    }
}

/*
 * Starts a handover after an I/O error, and returns true if it did. The failed
 * request is in the last checkpoint, so the standby retries it on its own
 * storage path.
 */
static bool try_handover(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    /* It needs a standby in sync, and no pending vote (`claim`) or retry. */
    if (pair->phase != KMR_PHASE_PROTECTED || pair->claim != KMR_CLAIM_NONE ||
        step->event->now_ms < pair->retry_ms || !handover_may_help(step)) {
        return false;
    }
    kmr_owner_hand_over(step, pair->fault_text);
    return pair->phase == KMR_PHASE_HANDING_OVER;
}

/* Asks the standby to resume its last checkpoint, and schedules a repeat. */
static void request_takeover(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_effect *effect = kmr_step_effect(step, KMR_EFFECT_TAKEOVER);

    kmr_text_set(effect->reason, sizeof(effect->reason), pair->fault_text);
    pair->fault.act_ms = step->event->now_ms + KMR_TAKEOVER_RETRY_MS;
}

/* Starts the configured recovery action, or first a memory dump if due. */
static void recover(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_guest_fault *fault = &pair->fault;
    enum kmr_recovery what = recovery_action(pair);

    /* Schedule a retry, in case the reply to the command is lost. */
    fault->act_ms = step->event->now_ms + 2 * KMR_COMMAND_TIMEOUT_MS;
    if (what == KMR_RECOVERY_TAKEOVER && pair->phase == KMR_PHASE_PROTECTED) {
        request_takeover(step);
        return;
    }
    /* Dump only once while the same fault keeps recurring. */
    if (pair->policy.dump && fault->dumped != fault->run &&
        (fault->run == KMR_RUN_PANICKED || fault->run == KMR_RUN_WATCHDOG)) {
        fault->dumped = fault->run;
        log_fault(step, ": dumping the guest's memory");
        /* A dump needs no generation, so it passes 0. */
        kmr_step_command(step, KMR_COMMAND_DUMP, 0);
        return;
    }
    switch (what) {
    case KMR_RECOVERY_HOLD:
        if (fault->run == KMR_RUN_IO_ERROR) {
            log_fault(step, ": retrying the request");
            send_command(step, KMR_COMMAND_RETRY_IO);
        } else {
            fault->act_ms = 0;
        }
        break;
    case KMR_RECOVERY_REPORT:
        log_fault(step, ": reporting the error to the guest");
        send_command(step, KMR_COMMAND_REPORT_IO);
        break;
    case KMR_RECOVERY_STOP:
        kmr_owner_stop_vm(step, KMR_END_FAULT, pair->fault_text);
        break;
    case KMR_RECOVERY_RESTART:
    case KMR_RECOVERY_TAKEOVER: /* No standby can take over. */
        log_fault(step, ": restarting the guest");
        send_command(step, KMR_COMMAND_RESTART);
        break;
    }
}

void kmr_guest_fault_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_guest_fault *fault = &pair->fault;
    uint64_t now_ms = step->event->now_ms;

    /* The guest has left with its failed request. Start the rate limit. */
    if (pair->phase == KMR_PHASE_HANDED_OVER &&
        fault->run == KMR_RUN_IO_ERROR) {
        if (fault->bad_sector) {
            pair->sector_moves = recent_sector_moves(step) + 1;
            pair->sector_moved_ms = now_ms;
        } else {
            pair->io_moved_ms = now_ms;
        }
        fault->run = KMR_RUN_PAUSED;
    }
    if (!may_recover(pair) || pair->command != KMR_COMMAND_NONE) {
        return;
    }
    if (!is_fault(fault->run)) {
        /*
         * Stop passing I/O errors to the guest when the time is up, or as soon
         * as that is unsafe. After QEMU has refused, only the timer applies.
         */
        if (fault->report_ms != 0 &&
            (now_ms >= fault->report_ms ||
             (!may_report(pair) && fault->refused == 0))) {
            send_command(step, KMR_COMMAND_RETRY_IO);
        }
        return;
    }
    if (fault->run == KMR_RUN_IO_ERROR && try_handover(step)) {
        return;
    }
    if (fault->act_ms != 0 && now_ms >= fault->act_ms) {
        recover(step);
    }
}

uint64_t kmr_guest_fault_deadline(const struct kmr_pair *pair)
{
    if (!may_recover(pair) || pair->command != KMR_COMMAND_NONE) {
        return 0;
    }
    return is_fault(pair->fault.run) ? pair->fault.act_ms
                                     : pair->fault.report_ms;
}
