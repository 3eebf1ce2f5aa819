/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "core/pair_priv.h"

#include <string.h>

#include "core/text.h"

/*
 * A guest that stopped because of a disk, of itself or of QEMU. Only the owner
 * does something about it, and only by orders with a generation: an order that
 * hung must not wake a guest that is elsewhere by then (R7).
 */

#define X(name, text) text,
KMR_TEXT_OF(kmr_run_state_text, kmr_run_state, KMR_RUN_STATES(X))
#undef X

static bool is_trouble(enum kmr_run_state run)
{
    return run >= KMR_RUN_IO_ERROR;
}

/* The guest is here, and nothing is being decided about that. One that shuts
 * down needs its disks until the end. */
static bool acts(const struct kmr_pair *pair)
{
    return pair->phase == KMR_PHASE_DEGRADED ||
           pair->phase == KMR_PHASE_SYNCING ||
           pair->phase == KMR_PHASE_PROTECTED ||
           (pair->phase == KMR_PHASE_SHUTTING_DOWN &&
            pair->fault.run == KMR_RUN_IO_ERROR);
}

/* An I/O error may mean that the standby has reserved the disks. It would go on
 * with a guest that has seen the error. */
static bool may_report(const struct kmr_pair *pair)
{
    return !pair->consensus.record.reserved ||
           pair->consensus.record.mode != KMR_MODE_PAIRED;
}

static enum kmr_recovery remedy(const struct kmr_pair *pair)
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
    case KMR_RUN_COUNT:
        break;
    }
    return pair->policy.io_error == KMR_RECOVERY_REPORT && !may_report(pair)
               ? KMR_RECOVERY_HOLD
               : pair->policy.io_error;
}

static uint64_t doubled(uint64_t ms, unsigned times, uint64_t most)
{
    for (unsigned i = 0; i < times && ms < most; i++) {
        ms *= 2;
    }
    return ms < most ? ms : most;
}

/* The wait before the next try. The first try is at once, except after a disk
 * error: a disk needs time to recover. */
static uint64_t wait_ms(const struct kmr_pair *pair)
{
    bool disk = pair->fault.run == KMR_RUN_IO_ERROR;
    uint64_t most = disk ? KMR_IO_RETRY_MAX_MS : KMR_BACKOFF_MAX_MS;
    unsigned tries = pair->fault.tries;

    if (tries == 0) {
        if (!disk) {
            return 0;
        }
        if (remedy(pair) != KMR_RECOVERY_HOLD) {
            /* a standby may have a better path */
            return pair->phase == KMR_PHASE_PROTECTED ? KMR_RECOVERY_WAIT_MS
                                                      : 0;
        }
    }
    return doubled(KMR_BACKOFF_MIN_MS, tries > 1 ? tries - 1 : 0, most);
}

/* An earlier kemarid may have told QEMU to report I/O errors to the guest. QEMU
 * does so until we end it. */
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
        [KMR_RUN_WATCHDOG] = "the guest hangs, says its watchdog",
        [KMR_RUN_INTERNAL_ERROR] = "QEMU stopped with an internal error",
    };

    kmr_text_set(pair->fault_text, sizeof(pair->fault_text),
                 what[pair->fault.run]);
    if (reason[0] != '\0') {
        kmr_text_add(pair->fault_text, sizeof(pair->fault_text), " on ");
        kmr_text_add(pair->fault_text, sizeof(pair->fault_text), reason);
    }
}

/* GUEST: what QEMU says when it is asked. */
void kmr_guest_fault_on_run_state(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_guest_fault *trouble = &pair->fault;
    const struct kmr_event *event = step->event;
    enum kmr_run_state before = trouble->run;

    if (!kmr_phase_has_qemu(pair->phase) || pair->phase == KMR_PHASE_KILLING ||
        event->guest.state == before) {
        return;
    }
    trouble->run = event->guest.state;
    if (is_trouble(event->guest.state)) {
        if (trouble->ran_ms != 0 &&
            event->now_ms >= trouble->ran_ms + KMR_FAULT_RESET_MS) {
            trouble->tries = 0;
        }
        trouble->ran_ms = 0;
        if (trouble->tries == 0) {
            trouble->dumped = KMR_RUN_RUNNING;
        }
        trouble->act_ms = event->now_ms + wait_ms(pair);
        describe(pair, event->reason);
        kmr_step_log(step, pair->fault_text);
    } else {
        trouble->act_ms = 0;
        trouble->ran_ms =
            event->guest.state == KMR_RUN_RUNNING ? event->now_ms : 0;
        pair->fault_text[0] = '\0';
        if (is_trouble(before)) {
            kmr_step_log(step, event->guest.state == KMR_RUN_RUNNING
                                   ? "the guest runs again"
                                   : "the guest is paused");
        }
    }
}

static void order(struct kmr_step *step, enum kmr_command order)
{
    kmr_step_command(step, order, kmr_step_next_generation(step));
}

static void note(struct kmr_step *step, const char *what)
{
    struct kmr_pair *pair = step->pair;
    char text[KMR_REASON_MAX];

    kmr_text_set(text, sizeof(text), pair->fault_text);
    kmr_text_add(text, sizeof(text), what);
    kmr_step_log(step, text);
}

/* RETRY, REPORT, RESTART, DUMP were answered. */
void kmr_guest_fault_on_done(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_guest_fault *trouble = &pair->fault;
    const struct kmr_event *event = step->event;
    bool ends = event->done.command == KMR_COMMAND_RETRY_IO &&
                trouble->report_ms != 0 && !is_trouble(trouble->run);

    if (!event->done.ok) {
        kmr_step_log(step, event->reason);
    }
    if (event->done.command == KMR_COMMAND_DUMP) {
        trouble->act_ms = event->now_ms;
        return;
    }
    if (ends) {
        trouble->report_ms = event->done.ok
                                 ? 0
                                 : event->now_ms + doubled(KMR_BACKOFF_MIN_MS,
                                                           trouble->refused++,
                                                           KMR_BACKOFF_MAX_MS);
        return;
    }
    if (event->done.command == KMR_COMMAND_REPORT_IO && event->done.ok) {
        trouble->report_ms = event->now_ms + KMR_REPORT_MS;
        trouble->refused = 0;
    } else if (event->done.command == KMR_COMMAND_RETRY_IO && event->done.ok) {
        trouble->report_ms = 0;
    }
    /* Whether it runs now, or has stopped again, QEMU will say. */
    trouble->tries++;
    if (is_trouble(trouble->run)) {
        trouble->act_ms = event->now_ms + wait_ms(pair);
    }
}

/* The failed request is in the last checkpoint, and the standby tries it on
 * its own path. Not again and again, if that one is bad, too. */
static bool hands_over(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (pair->phase != KMR_PHASE_PROTECTED || pair->nonpromotable ||
        pair->claim != KMR_CLAIM_NONE || step->event->now_ms < pair->retry_ms ||
        (pair->io_moved_ms != 0 &&
         step->event->now_ms <
             pair->io_moved_ms + KMR_IO_HANDOVER_INTERVAL_MS)) {
        return false;
    }
    kmr_owner_hand_over(step, pair->fault_text);
    return pair->phase == KMR_PHASE_HANDING_OVER;
}

static void ask_for_takeover(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_effect *effect = kmr_step_effect(step, KMR_EFFECT_TAKEOVER);

    kmr_text_set(effect->reason, sizeof(effect->reason), pair->fault_text);
    pair->fault.act_ms = step->event->now_ms + KMR_TAKEOVER_RETRY_MS;
}

static void act(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_guest_fault *trouble = &pair->fault;
    enum kmr_recovery what = remedy(pair);

    /* Try again then, in case the answer to this order is lost. */
    trouble->act_ms = step->event->now_ms + 2 * KMR_COMMAND_TIMEOUT_MS;
    if (what == KMR_RECOVERY_TAKEOVER && pair->phase == KMR_PHASE_PROTECTED) {
        ask_for_takeover(step);
        return;
    }
    if (pair->policy.dump && trouble->dumped != trouble->run &&
        (trouble->run == KMR_RUN_PANICKED ||
         trouble->run == KMR_RUN_WATCHDOG)) {
        trouble->dumped = trouble->run;
        note(step, ": its memory is dumped");
        kmr_step_command(step, KMR_COMMAND_DUMP, 0);
        return;
    }
    switch (what) {
    case KMR_RECOVERY_HOLD:
        if (trouble->run == KMR_RUN_IO_ERROR) {
            note(step, ": the request is tried again");
            order(step, KMR_COMMAND_RETRY_IO);
        } else {
            trouble->act_ms = 0;
        }
        break;
    case KMR_RECOVERY_REPORT:
        note(step, ": the guest is told");
        order(step, KMR_COMMAND_REPORT_IO);
        break;
    case KMR_RECOVERY_STOP:
        kmr_owner_stop_vm(step, pair->fault_text);
        break;
    case KMR_RECOVERY_RESTART:
    case KMR_RECOVERY_TAKEOVER: /* no standby can take over */
        note(step, ": it is restarted");
        order(step, KMR_COMMAND_RESTART);
        break;
    }
}

void kmr_guest_fault_reconcile(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_guest_fault *trouble = &pair->fault;
    uint64_t now_ms = step->event->now_ms;

    if (pair->phase == KMR_PHASE_HANDED_OVER &&
        trouble->run == KMR_RUN_IO_ERROR) {
        pair->io_moved_ms = now_ms;
        trouble->run = KMR_RUN_PAUSED;
    }
    if (!acts(pair) || pair->command != KMR_COMMAND_NONE) {
        return;
    }
    if (!is_trouble(trouble->run)) {
        if (trouble->report_ms != 0 &&
            (now_ms >= trouble->report_ms ||
             (!may_report(pair) && trouble->refused == 0))) {
            order(step, KMR_COMMAND_RETRY_IO);
        }
        return;
    }
    if (trouble->run == KMR_RUN_IO_ERROR && hands_over(step)) {
        return;
    }
    if (trouble->act_ms != 0 && now_ms >= trouble->act_ms) {
        act(step);
    }
}

uint64_t kmr_guest_fault_deadline(const struct kmr_pair *pair)
{
    if (!acts(pair) || pair->command != KMR_COMMAND_NONE) {
        return 0;
    }
    return is_trouble(pair->fault.run) ? pair->fault.act_ms
                                       : pair->fault.report_ms;
}
