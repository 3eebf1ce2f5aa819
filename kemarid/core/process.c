/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The state machine of one QEMU process, from its start to its death. */
#include "core/process.h"

#include <string.h>

#include "core/text.h"

/* Remembers that libvirtd may still start this QEMU. */
static void add_late(struct kmr_process *life)
{
    kmr_process_forget_abandoned(life, life->id);
    memmove(life->abandoned[1], life->abandoned[0],
            sizeof(life->abandoned) - sizeof(life->abandoned[0]));
    kmr_text_set(life->abandoned[0], sizeof(life->abandoned[0]), life->id);
}

/* Forgets the QEMU before, but not what libvirtd may still do. */
static void begin(struct kmr_process *life,
                  const struct kmr_process_event *event)
{
    struct kmr_process anew = { .unsaved = life->unsaved,
                                .since_ms = event->now_ms };

    memcpy(anew.abandoned, life->abandoned, sizeof(anew.abandoned));
    if (event->id) {
        kmr_text_set(anew.id, sizeof(anew.id), event->id);
    }
    *life = anew;
}

static enum kmr_process_action die(struct kmr_process *life,
                                   const struct kmr_process_event *event)
{
    begin(life, event);
    return KMR_PROCESS_REPORT_DEATH;
}

static bool is_in_time(const struct kmr_process *life,
                       const struct kmr_process_event *event)
{
    return event->now_ms <= life->since_ms + event->start_ms;
}

/* A QEMU without a process is dead. The caller may be in the middle of a step,
 * so it learns that at the next DUE. */
static enum kmr_process_action kill_it(struct kmr_process *life,
                                       const struct kmr_process_event *event)
{
    if (event->exists) {
        return KMR_PROCESS_DO_KILL;
    }
    life->due_ms = event->now_ms + 1;
    return KMR_PROCESS_DO_NOTHING;
}

static enum kmr_process_action on_order(struct kmr_process *life,
                                        const struct kmr_process_event *event)
{
    begin(life, event);
    life->stage =
        event->durable ? KMR_PROCESS_PERSISTING : KMR_PROCESS_SCHEDULED;
    life->guest = event->guest;
    life->due_ms = event->now_ms + (event->durable ? event->start_ms : 0);
    return KMR_PROCESS_DO_NOTHING;
}

static enum kmr_process_action on_due(struct kmr_process *life,
                                      const struct kmr_process_event *event,
                                      const char **ret_reason)
{
    life->due_ms = 0;
    if (life->killed) {
        return event->exists ? KMR_PROCESS_DO_KILL : die(life, event);
    }
    if (life->stage == KMR_PROCESS_SCHEDULED) {
        life->stage = KMR_PROCESS_PREPARING;
        return KMR_PROCESS_DO_START;
    }
    if (life->stage == KMR_PROCESS_PERSISTING) {
        life->stage = KMR_PROCESS_ACTIVE; /* until it is killed */
        *ret_reason = "its state file can't be written";
        return KMR_PROCESS_REPORT_FAILURE;
    }
    return KMR_PROCESS_DO_NOTHING;
}

static enum kmr_process_action on_answer(struct kmr_process *life,
                                         const struct kmr_process_event *event,
                                         const char **ret_reason)
{
    bool well = event->result == KMR_PROCESS_RESULT_OK;

    if (life->stage == KMR_PROCESS_PAUSED) {
        life->stage = KMR_PROCESS_ACTIVE;
        return life->killed ? KMR_PROCESS_DO_NOTHING
                            : KMR_PROCESS_REPORT_RESULT;
    }
    if (life->stage != KMR_PROCESS_PREPARING &&
        life->stage != KMR_PROCESS_CREATING) {
        return KMR_PROCESS_DO_NOTHING;
    }
    if (event->result == KMR_PROCESS_RESULT_BUSY && !life->killed &&
        event->now_ms < life->since_ms + event->start_ms / 2) {
        life->stage = KMR_PROCESS_SCHEDULED;
        life->due_ms = event->now_ms + KMR_PROCESS_BUSY_RETRY_MS;
        return KMR_PROCESS_DO_NOTHING;
    }
    life->stage = KMR_PROCESS_ACTIVE;
    if (event->result == KMR_PROCESS_RESULT_UNKNOWN && !event->exists) {
        add_late(life);
    }
    if (life->killed) {
        return kill_it(life, event);
    }
    if (well && !event->exists) {
        *ret_reason = "no process of the domain found";
        return KMR_PROCESS_REPORT_FAILURE;
    }
    if (well && life->guest) {
        life->stage = KMR_PROCESS_PAUSED;
        return KMR_PROCESS_DO_RESUME;
    }
    return KMR_PROCESS_REPORT_RESULT;
}

static enum kmr_process_action on_kill(struct kmr_process *life,
                                       const struct kmr_process_event *event)
{
    life->killed = true;
    if (life->stage == KMR_PROCESS_CREATING && !event->exists) {
        return KMR_PROCESS_DO_NOTHING; /* QEMU is killed when it appears */
    }
    if (life->stage == KMR_PROCESS_SEARCHING && !event->exists &&
        is_in_time(life, event)) {
        return KMR_PROCESS_DO_NOTHING; /* the pair kills again */
    }
    if (life->stage != KMR_PROCESS_CREATING &&
        life->stage != KMR_PROCESS_PAUSED) {
        life->stage = KMR_PROCESS_ACTIVE;
    }
    return kill_it(life, event);
}

enum kmr_process_action kmr_process_step(struct kmr_process *life,
                                         const struct kmr_process_event *event,
                                         const char **ret_reason)
{
    switch (event->type) {
    case KMR_PROCESS_EVENT_START:
        return on_order(life, event);
    case KMR_PROCESS_EVENT_TIMER:
        return on_due(life, event, ret_reason);
    case KMR_PROCESS_EVENT_BUSY:
        life->stage = KMR_PROCESS_SCHEDULED;
        life->due_ms = event->now_ms + KMR_PROCESS_BUSY_RETRY_MS;
        return KMR_PROCESS_DO_NOTHING;
    case KMR_PROCESS_EVENT_SUBMITTED:
        life->stage = KMR_PROCESS_CREATING;
        return KMR_PROCESS_DO_NOTHING;
    case KMR_PROCESS_EVENT_REPLY:
        return on_answer(life, event, ret_reason);
    case KMR_PROCESS_EVENT_KILL:
        return on_kill(life, event);
    case KMR_PROCESS_EVENT_EXITED:
        return die(life, event);
    case KMR_PROCESS_EVENT_ADOPT:
        begin(life, event);
        life->stage =
            event->exists ? KMR_PROCESS_ACTIVE : KMR_PROCESS_SEARCHING;
        if (!event->exists) {
            add_late(life); /* libvirtd may still be starting it */
        }
        return KMR_PROCESS_DO_NOTHING;
    case KMR_PROCESS_EVENT_SEARCHED:
        if (event->exists) {
            life->stage = KMR_PROCESS_ACTIVE;
            kmr_process_forget_abandoned(life, life->id); /* it is ours */
        } else if (!is_in_time(life, event)) {
            return die(life, event);
        }
        return KMR_PROCESS_DO_NOTHING;
    }
    return KMR_PROCESS_DO_NOTHING;
}

void kmr_process_write_submitted(struct kmr_process *life, uint64_t ticket)
{
    if (life->stage == KMR_PROCESS_PERSISTING && life->ticket == 0) {
        life->ticket = ticket;
    }
}

void kmr_process_write_done(struct kmr_process *life, uint64_t ticket,
                            uint64_t now_ms)
{
    if (life->stage == KMR_PROCESS_PERSISTING && life->ticket != 0 &&
        ticket >= life->ticket) {
        life->stage = KMR_PROCESS_SCHEDULED;
        life->due_ms = now_ms;
    }
}

void kmr_process_forget_abandoned(struct kmr_process *life, const char *id)
{
    unsigned kept = 0;

    for (unsigned i = 0; i < KMR_ABANDONED_MAX; i++) {
        if (!kmr_text_equal(life->abandoned[i], id)) {
            memmove(life->abandoned[kept++], life->abandoned[i],
                    sizeof(life->abandoned[0]));
        }
    }
    for (; kept < KMR_ABANDONED_MAX; kept++) {
        life->abandoned[kept][0] = '\0';
    }
}

void kmr_process_restore(struct kmr_process *life,
                         const struct kmr_unsaved *unsaved, uint64_t writes,
                         const char *named)
{
    life->unsaved = unsaved->writes > writes;
    for (unsigned i = 0; i < KMR_ABANDONED_MAX && unsaved->abandoned[i][0];
         i++) {
        life->unsaved |= kmr_text_equal(unsaved->abandoned[i], named);
    }
    if (life->unsaved) {
        memcpy(life->abandoned, unsaved->abandoned, sizeof(life->abandoned));
    }
}

bool kmr_process_is_starting(const struct kmr_process *life)
{
    return life->stage >= KMR_PROCESS_PERSISTING &&
           life->stage <= KMR_PROCESS_PAUSED;
}

bool kmr_process_is_active(const struct kmr_process *life)
{
    return life->stage == KMR_PROCESS_ACTIVE && !life->killed;
}
