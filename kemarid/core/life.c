/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The state machine of one QEMU process, from its start to its death. */
#include "core/life.h"

#include <string.h>

#include "core/text.h"

/* Remembers that libvirtd may still start this QEMU. */
static void add_late(struct kmr_life *life)
{
    kmr_life_late_ended(life, life->id);
    memmove(life->late[1], life->late[0],
            sizeof(life->late) - sizeof(life->late[0]));
    kmr_text_set(life->late[0], sizeof(life->late[0]), life->id);
}

/* Forgets the QEMU before, but not what libvirtd may still do. */
static void begin(struct kmr_life *life, const struct kmr_life_event *event)
{
    struct kmr_life anew = { .unsaved = life->unsaved,
                             .since_ms = event->now_ms };

    memcpy(anew.late, life->late, sizeof(anew.late));
    if (event->id) {
        kmr_text_set(anew.id, sizeof(anew.id), event->id);
    }
    *life = anew;
}

static enum kmr_life_act die(struct kmr_life *life,
                             const struct kmr_life_event *event)
{
    begin(life, event);
    return KMR_LIFE_DEAD;
}

static bool is_in_time(const struct kmr_life *life,
                       const struct kmr_life_event *event)
{
    return event->now_ms <= life->since_ms + event->start_ms;
}

/* A QEMU without a process is dead. The caller may be in the middle of a step,
 * so it learns that at the next DUE. */
static enum kmr_life_act kill_it(struct kmr_life *life,
                                 const struct kmr_life_event *event)
{
    if (event->process) {
        return KMR_LIFE_DO_KILL;
    }
    life->due_ms = event->now_ms + 1;
    return KMR_LIFE_NOTHING;
}

static enum kmr_life_act on_order(struct kmr_life *life,
                                  const struct kmr_life_event *event)
{
    begin(life, event);
    life->stage = event->durable ? KMR_LIFE_UNNAMED : KMR_LIFE_SOON;
    life->guest = event->guest;
    life->due_ms = event->now_ms + (event->durable ? event->start_ms : 0);
    return KMR_LIFE_NOTHING;
}

static enum kmr_life_act on_due(struct kmr_life *life,
                                const struct kmr_life_event *event,
                                const char **ret_reason)
{
    life->due_ms = 0;
    if (life->killed) {
        return event->process ? KMR_LIFE_DO_KILL : die(life, event);
    }
    if (life->stage == KMR_LIFE_SOON) {
        life->stage = KMR_LIFE_READYING;
        return KMR_LIFE_START;
    }
    if (life->stage == KMR_LIFE_UNNAMED) {
        life->stage = KMR_LIFE_THERE; /* until it is killed */
        *ret_reason = "its state file can't be written";
        return KMR_LIFE_FAILED;
    }
    return KMR_LIFE_NOTHING;
}

static enum kmr_life_act on_answer(struct kmr_life *life,
                                   const struct kmr_life_event *event,
                                   const char **ret_reason)
{
    bool well = event->answer == KMR_LIFE_WELL;

    if (life->stage == KMR_LIFE_PAUSED) {
        life->stage = KMR_LIFE_THERE;
        return life->killed ? KMR_LIFE_NOTHING : KMR_LIFE_STARTED;
    }
    if (life->stage != KMR_LIFE_READYING && life->stage != KMR_LIFE_CREATING) {
        return KMR_LIFE_NOTHING;
    }
    if (event->answer == KMR_LIFE_OCCUPIED && !life->killed &&
        event->now_ms < life->since_ms + event->start_ms / 2) {
        life->stage = KMR_LIFE_SOON;
        life->due_ms = event->now_ms + KMR_EXIST_MS;
        return KMR_LIFE_NOTHING;
    }
    life->stage = KMR_LIFE_THERE;
    if (event->answer == KMR_LIFE_MAYBE && !event->process) {
        add_late(life);
    }
    if (life->killed) {
        return kill_it(life, event);
    }
    if (well && !event->process) {
        *ret_reason = "no process of the domain found";
        return KMR_LIFE_FAILED;
    }
    if (well && life->guest) {
        life->stage = KMR_LIFE_PAUSED;
        return KMR_LIFE_RESUME;
    }
    return KMR_LIFE_STARTED;
}

static enum kmr_life_act on_kill(struct kmr_life *life,
                                 const struct kmr_life_event *event)
{
    life->killed = true;
    if (life->stage == KMR_LIFE_CREATING && !event->process) {
        return KMR_LIFE_NOTHING; /* QEMU is killed when it appears */
    }
    if (life->stage == KMR_LIFE_SOUGHT && !event->process &&
        is_in_time(life, event)) {
        return KMR_LIFE_NOTHING; /* the pair kills again */
    }
    if (life->stage != KMR_LIFE_CREATING && life->stage != KMR_LIFE_PAUSED) {
        life->stage = KMR_LIFE_THERE;
    }
    return kill_it(life, event);
}

enum kmr_life_act kmr_life_step(struct kmr_life *life,
                                const struct kmr_life_event *event,
                                const char **ret_reason)
{
    switch (event->type) {
    case KMR_LIFE_ORDER:
        return on_order(life, event);
    case KMR_LIFE_DUE:
        return on_due(life, event, ret_reason);
    case KMR_LIFE_IN_WAY:
        life->stage = KMR_LIFE_SOON;
        life->due_ms = event->now_ms + KMR_EXIST_MS;
        return KMR_LIFE_NOTHING;
    case KMR_LIFE_GIVEN:
        life->stage = KMR_LIFE_CREATING;
        return KMR_LIFE_NOTHING;
    case KMR_LIFE_ANSWERED:
        return on_answer(life, event, ret_reason);
    case KMR_LIFE_KILL:
        return on_kill(life, event);
    case KMR_LIFE_ENDED:
        return die(life, event);
    case KMR_LIFE_ADOPT:
        begin(life, event);
        life->stage = event->process ? KMR_LIFE_THERE : KMR_LIFE_SOUGHT;
        if (!event->process) {
            add_late(life); /* libvirtd may still be starting it */
        }
        return KMR_LIFE_NOTHING;
    case KMR_LIFE_LOOKED:
        if (event->process) {
            life->stage = KMR_LIFE_THERE;
            kmr_life_late_ended(life, life->id); /* it is ours */
        } else if (!is_in_time(life, event)) {
            return die(life, event);
        }
        return KMR_LIFE_NOTHING;
    }
    return KMR_LIFE_NOTHING;
}

void kmr_life_handed(struct kmr_life *life, uint64_t ticket)
{
    if (life->stage == KMR_LIFE_UNNAMED && life->ticket == 0) {
        life->ticket = ticket;
    }
}

void kmr_life_written(struct kmr_life *life, uint64_t ticket, uint64_t now_ms)
{
    if (life->stage == KMR_LIFE_UNNAMED && life->ticket != 0 &&
        ticket >= life->ticket) {
        life->stage = KMR_LIFE_SOON;
        life->due_ms = now_ms;
    }
}

void kmr_life_late_ended(struct kmr_life *life, const char *id)
{
    unsigned kept = 0;

    for (unsigned i = 0; i < KMR_LATE_MAX; i++) {
        if (!kmr_text_same(life->late[i], id)) {
            memmove(life->late[kept++], life->late[i], sizeof(life->late[0]));
        }
    }
    for (; kept < KMR_LATE_MAX; kept++) {
        life->late[kept][0] = '\0';
    }
}

void kmr_life_recall(struct kmr_life *life, const struct kmr_unsaved *unsaved,
                     uint64_t writes, const char *named)
{
    life->unsaved = unsaved->writes > writes;
    for (unsigned i = 0; i < KMR_LATE_MAX && unsaved->late[i][0]; i++) {
        life->unsaved |= kmr_text_same(unsaved->late[i], named);
    }
    if (life->unsaved) {
        memcpy(life->late, unsaved->late, sizeof(life->late));
    }
}

bool kmr_life_begins(const struct kmr_life *life)
{
    return life->stage >= KMR_LIFE_UNNAMED && life->stage <= KMR_LIFE_PAUSED;
}

bool kmr_life_goes_on(const struct kmr_life *life)
{
    return life->stage == KMR_LIFE_THERE && !life->killed;
}
