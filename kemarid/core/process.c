/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The state machine of one QEMU process, from its start to its death.
 *
 * daemon/qemu_process.c feeds it, and makes its libvirt calls. Starts
 * and kills are requested by the "pair", the VM's main state machine (pair.h).
 */
#include "core/process.h"

#include <string.h>

#include "core/pair_timing.h"
#include "core/text.h"

#define X(name, text) text,
KMR_TEXT_OF(kmr_process_stage_text, kmr_process_stage, KMR_PROCESS_STAGES(X))
KMR_TEXT_OF(kmr_process_event_text, kmr_process_event_type,
            KMR_PROCESS_EVENTS(X))
KMR_TEXT_OF(kmr_process_action_text, kmr_process_action, KMR_PROCESS_ACTIONS(X))
#undef X

/* Remembers that libvirtd may still start this QEMU. */
static void abandon_start(struct kmr_process *process)
{
    kmr_process_forget_abandoned(process, process->id);
    memmove(process->abandoned[1], process->abandoned[0],
            sizeof(process->abandoned) - sizeof(process->abandoned[0]));
    kmr_text_set(process->abandoned[0], sizeof(process->abandoned[0]),
                 process->id);
}

/* Resets the state for the next QEMU, but keeps the abandoned starts. */
static void reset(struct kmr_process *process,
                  const struct kmr_process_event *event)
{
    struct kmr_process initial = { .unsaved = process->unsaved,
                                   .since_ms = event->now_ms };

    memcpy(initial.abandoned, process->abandoned, sizeof(initial.abandoned));
    if (event->id) {
        kmr_text_set(initial.id, sizeof(initial.id), event->id);
    }
    *process = initial;
}

static enum kmr_process_action report_death(
    struct kmr_process *process, const struct kmr_process_event *event)
{
    reset(process, event);
    return KMR_PROCESS_REPORT_DEATH;
}

static bool within_start_timeout(const struct kmr_process *process,
                                 const struct kmr_process_event *event)
{
    return event->now_ms <= process->since_ms + event->start_ms;
}

/*
 * A QEMU without a process is already dead. The caller may be in the middle of
 * a step, so the next TIMER event reports that.
 */
static enum kmr_process_action request_kill(
    struct kmr_process *process, const struct kmr_process_event *event)
{
    if (event->exists) {
        return KMR_PROCESS_DO_KILL;
    }
    process->due_ms = event->now_ms + 1;
    return KMR_PROCESS_DO_NOTHING;
}

/*
 * Schedules a start. A `durable` one first waits, for at most `start_ms`, until
 * the state file names the new QEMU, so that a restarted kemarid will find it.
 */
static enum kmr_process_action on_start(struct kmr_process *process,
                                        const struct kmr_process_event *event)
{
    reset(process, event);
    process->stage =
        event->durable ? KMR_PROCESS_PERSISTING : KMR_PROCESS_SCHEDULED;
    process->guest = event->guest;
    process->due_ms = event->now_ms + (event->durable ? event->start_ms : 0);
    return KMR_PROCESS_DO_NOTHING;
}

/* Completes a kill, begins a scheduled start, or gives up on the state file. */
static enum kmr_process_action on_timer(struct kmr_process *process,
                                        const struct kmr_process_event *event,
                                        const char **ret_reason)
{
    process->due_ms = 0;
    if (process->killed) {
        return event->exists ? KMR_PROCESS_DO_KILL
                             : report_death(process, event);
    }
    if (process->stage == KMR_PROCESS_SCHEDULED) {
        process->stage = KMR_PROCESS_PREPARING;
        return KMR_PROCESS_DO_START;
    }
    if (process->stage == KMR_PROCESS_PERSISTING) {
        process->stage = KMR_PROCESS_ACTIVE; /* The pair will send a KILL. */
        *ret_reason = "cannot write the VM's state file";
        return KMR_PROCESS_REPORT_FAILURE;
    }
    return KMR_PROCESS_DO_NOTHING;
}

/* Handles libvirtd's reply to the creation of the domain, or to its resume. */
static enum kmr_process_action on_reply(struct kmr_process *process,
                                        const struct kmr_process_event *event,
                                        const char **ret_reason)
{
    bool ok = event->result == KMR_PROCESS_RESULT_OK;

    /* This is the reply to the resume, which is the last step of a boot. */
    if (process->stage == KMR_PROCESS_PAUSED) {
        process->stage = KMR_PROCESS_ACTIVE;
        return process->killed ? KMR_PROCESS_DO_NOTHING
                               : KMR_PROCESS_REPORT_RESULT;
    }
    if (process->stage != KMR_PROCESS_PREPARING &&
        process->stage != KMR_PROCESS_CREATING) {
        return KMR_PROCESS_DO_NOTHING;
    }
    /* The previous domain still exists. Retry for half of the timeout. */
    if (event->result == KMR_PROCESS_RESULT_BUSY && !process->killed &&
        event->now_ms < process->since_ms + event->start_ms / 2) {
        process->stage = KMR_PROCESS_SCHEDULED;
        process->due_ms = event->now_ms + KMR_PROCESS_BUSY_RETRY_MS;
        return KMR_PROCESS_DO_NOTHING;
    }
    process->stage = KMR_PROCESS_ACTIVE;
    /* There is no process yet, but libvirtd may still create one. */
    if (event->result == KMR_PROCESS_RESULT_UNKNOWN && !event->exists) {
        abandon_start(process);
    }
    if (process->killed) {
        return request_kill(process, event);
    }
    if (ok && !event->exists) {
        *ret_reason = "cannot find the domain's QEMU process";
        return KMR_PROCESS_REPORT_FAILURE;
    }
    /*
     * A QEMU that boots a guest is created paused, so that one that appears
     * after it was given up never runs. This one is wanted, so resume it.
     */
    if (ok && process->guest) {
        process->stage = KMR_PROCESS_PAUSED;
        return KMR_PROCESS_DO_RESUME;
    }
    return KMR_PROCESS_REPORT_RESULT;
}

static enum kmr_process_action on_kill(struct kmr_process *process,
                                       const struct kmr_process_event *event)
{
    process->killed = true;
    if (process->stage == KMR_PROCESS_CREATING && !event->exists) {
        return KMR_PROCESS_DO_NOTHING; /* QEMU is killed when it appears. */
    }
    /* A QEMU that the previous kemarid requested may still appear. */
    if (process->stage == KMR_PROCESS_SEARCHING && !event->exists &&
        within_start_timeout(process, event)) {
        return KMR_PROCESS_DO_NOTHING; /* The pair will repeat the KILL. */
    }
    /* Cancel the start, unless a reply from libvirtd is outstanding. */
    if (process->stage != KMR_PROCESS_CREATING &&
        process->stage != KMR_PROCESS_PAUSED) {
        process->stage = KMR_PROCESS_ACTIVE;
    }
    return request_kill(process, event);
}

/* The TIMER event kills a QEMU that has not exited by then. */
static enum kmr_process_action on_retire(struct kmr_process *process,
                                         const struct kmr_process_event *event)
{
    if (!kmr_process_is_active(process) || !event->exists) {
        return on_kill(process, event);
    }
    process->killed = true;
    process->due_ms = event->now_ms + KMR_RETIRE_MS;
    return KMR_PROCESS_DO_RETIRE;
}

enum kmr_process_action kmr_process_step(struct kmr_process *process,
                                         const struct kmr_process_event *event,
                                         const char **ret_reason)
{
    switch (event->type) {
    case KMR_PROCESS_EVENT_START:
        return on_start(process, event);
    case KMR_PROCESS_EVENT_TIMER:
        return on_timer(process, event, ret_reason);
    case KMR_PROCESS_EVENT_BUSY:
        process->stage = KMR_PROCESS_SCHEDULED;
        process->due_ms = event->now_ms + KMR_PROCESS_BUSY_RETRY_MS;
        return KMR_PROCESS_DO_NOTHING;
    case KMR_PROCESS_EVENT_SUBMITTED:
        process->stage = KMR_PROCESS_CREATING;
        return KMR_PROCESS_DO_NOTHING;
    case KMR_PROCESS_EVENT_REPLY:
        return on_reply(process, event, ret_reason);
    case KMR_PROCESS_EVENT_KILL:
        return on_kill(process, event);
    case KMR_PROCESS_EVENT_RETIRE:
        return on_retire(process, event);
    case KMR_PROCESS_EVENT_EXITED:
        return report_death(process, event);
    case KMR_PROCESS_EVENT_ADOPT:
        reset(process, event);
        process->stage =
            event->exists ? KMR_PROCESS_ACTIVE : KMR_PROCESS_SEARCHING;
        if (!event->exists) {
            abandon_start(process); /* libvirtd may still be starting it. */
        }
        return KMR_PROCESS_DO_NOTHING;
    case KMR_PROCESS_EVENT_SEARCHED:
        if (event->exists) {
            process->stage = KMR_PROCESS_ACTIVE;
            kmr_process_forget_abandoned(process, process->id);
        } else if (!within_start_timeout(process, event)) {
            return report_death(process, event);
        }
        return KMR_PROCESS_DO_NOTHING;
    }
    return KMR_PROCESS_DO_NOTHING;
}

void kmr_process_write_submitted(struct kmr_process *process, uint64_t ticket)
{
    if (process->stage == KMR_PROCESS_PERSISTING && process->ticket == 0) {
        process->ticket = ticket;
    }
}

void kmr_process_write_done(struct kmr_process *process, uint64_t ticket,
                            uint64_t now_ms)
{
    if (process->stage == KMR_PROCESS_PERSISTING && process->ticket != 0 &&
        ticket >= process->ticket) {
        process->stage = KMR_PROCESS_SCHEDULED;
        process->due_ms = now_ms;
    }
}

void kmr_process_forget_abandoned(struct kmr_process *process, const char *id)
{
    unsigned kept = 0;

    for (unsigned i = 0; i < KMR_ABANDONED_MAX; i++) {
        if (!kmr_text_equal(process->abandoned[i], id)) {
            memmove(process->abandoned[kept++], process->abandoned[i],
                    sizeof(process->abandoned[0]));
        }
    }
    for (; kept < KMR_ABANDONED_MAX; kept++) {
        process->abandoned[kept][0] = '\0';
    }
}

bool kmr_process_abandoned_is_full(const struct kmr_process *process)
{
    return process->abandoned[KMR_ABANDONED_MAX - 1][0] != '\0';
}

void kmr_process_restore(struct kmr_process *process,
                         const struct kmr_unsaved *unsaved, uint64_t writes,
                         const char *instance)
{
    /*
     * `unsaved` is the note that kemarid keeps in /run while it cannot write
     * the state file. The file is stale if the note counts more writes, or has
     * given up the QEMU that the file names.
     */
    process->unsaved = unsaved->writes > writes;
    for (unsigned i = 0; i < KMR_ABANDONED_MAX && unsaved->abandoned[i][0];
         i++) {
        process->unsaved |= kmr_text_equal(unsaved->abandoned[i], instance);
    }
    if (process->unsaved) {
        memcpy(process->abandoned, unsaved->abandoned,
               sizeof(process->abandoned));
    }
}

bool kmr_process_is_starting(const struct kmr_process *process)
{
    return process->stage >= KMR_PROCESS_PERSISTING &&
           process->stage <= KMR_PROCESS_PAUSED;
}

bool kmr_process_is_active(const struct kmr_process *process)
{
    return process->stage == KMR_PROCESS_ACTIVE && !process->killed;
}
