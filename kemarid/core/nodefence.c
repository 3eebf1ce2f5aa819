/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The two state machines behind fence_kemari: the requester and the target. */
#include "core/nodefence.h"

#include <string.h>

#include "core/text.h"

#define X(name, text) text,
KMR_TEXT_OF(kmr_fence_step_text, kmr_fence_step, KMR_FENCE_STEPS(X))
KMR_TEXT_OF(kmr_fence_action_text, kmr_fence_action, KMR_FENCE_ACTIONS(X))
KMR_TEXT_OF(kmr_fencer_phase_text, kmr_fencer_phase, KMR_FENCER_PHASES(X))
KMR_TEXT_OF(kmr_fenced_phase_text, kmr_fenced_phase, KMR_FENCED_PHASES(X))
#undef X

bool kmr_fence_action_parse(const char *text, enum kmr_fence_action *ret_action)
{
    for (int i = 0; i < KMR_FENCE_ACTION_COUNT; i++) {
        if (strcmp(text, kmr_fence_action_text((enum kmr_fence_action)i)) ==
            0) {
            *ret_action = (enum kmr_fence_action)i;
            return true;
        }
    }
    return false;
}

/* ---- The requester ---- */

void kmr_fencer_start(struct kmr_fencer *fencer, const char *id, uint64_t boot,
                      uint32_t confirm_ms, uint32_t leave_ms,
                      uint32_t settle_ms, uint64_t now_ms)
{
    memset(fencer, 0, sizeof(*fencer));
    fencer->phase = KMR_FENCER_REQUESTED;
    kmr_text_set(fencer->id, sizeof(fencer->id), id);
    fencer->boot = boot;
    fencer->leave_ms = leave_ms;
    fencer->settle_ms = settle_ms;
    fencer->present = true;
    fencer->deadline_ms = now_ms + confirm_ms;
    kmr_text_set(fencer->reason, sizeof(fencer->reason),
                 "request sent to the target's kemarid");
}

bool kmr_fencer_is_finished(const struct kmr_fencer *fencer)
{
    return fencer->phase == KMR_FENCER_VERIFIED ||
           fencer->phase == KMR_FENCER_FAILED;
}

static void transition(struct kmr_fencer *fencer, enum kmr_fencer_phase phase,
                       uint64_t deadline_ms, const char *reason)
{
    fencer->phase = phase;
    fencer->deadline_ms = deadline_ms;
    kmr_text_set(fencer->reason, sizeof(fencer->reason), reason);
}

static void fail(struct kmr_fencer *fencer, const char *reason)
{
    transition(fencer, KMR_FENCER_FAILED, 0, reason);
}

/* Handles the target's reply. Returns true if GO must be sent. */
static bool on_message(struct kmr_fencer *fencer,
                       const struct kmr_fencer_event *event)
{
    if (fencer->phase != KMR_FENCER_REQUESTED || event->boot != fencer->boot ||
        strcmp(event->id, fencer->id) != 0) {
        return false; /* The reply belongs to another request or boot. */
    }
    switch (event->step) {
    case KMR_FENCE_DONE:
        /* The target may ask for a longer wait, to cover its watchdog. */
        if (event->settle_ms > fencer->settle_ms) {
            fencer->settle_ms = event->settle_ms;
        }
        transition(fencer, KMR_FENCER_CONFIRMED,
                   event->now_ms + fencer->leave_ms,
                   "the target confirmed that its QEMUs have exited");
        return true;
    case KMR_FENCE_REFUSE:
        fail(fencer, "the target refused: ");
        kmr_text_add(fencer->reason, sizeof(fencer->reason), event->reason);
        return false;
    case KMR_FENCE_REQUEST:
    case KMR_FENCE_GO:
    case KMR_FENCE_STEP_COUNT:
        break;
    }
    return false;
}

/* Checks the boot ID in a message from the target for a reboot. */
static void on_seen(struct kmr_fencer *fencer, uint64_t boot)
{
    bool same = boot == fencer->boot;

    switch (fencer->phase) {
    case KMR_FENCER_REQUESTED:
        if (!same) {
            fail(fencer, "the target rebooted before it confirmed");
        }
        break;
    case KMR_FENCER_CONFIRMED:
    case KMR_FENCER_SETTLING:
    case KMR_FENCER_RETURNED:
        if (!same) {
            /* A new boot ID is proof, because no process survives a reboot. */
            transition(fencer, KMR_FENCER_VERIFIED, 0,
                       "the target has rebooted");
        } else if (fencer->phase != KMR_FENCER_CONFIRMED) {
            fail(fencer, "the target rejoined without a reboot");
        }
        break;
    case KMR_FENCER_VERIFIED:
    case KMR_FENCER_FAILED:
    case KMR_FENCER_PHASE_COUNT:
        break;
    }
}

/* Handles the target's exit from corosync, which counts only after its DONE. */
static void on_left(struct kmr_fencer *fencer,
                    const struct kmr_fencer_event *event)
{
    fencer->present = event->present;
    if (fencer->phase == KMR_FENCER_REQUESTED) {
        fail(fencer, "the target left the cluster before it confirmed");
    } else if (fencer->phase == KMR_FENCER_CONFIRMED) {
        transition(fencer, KMR_FENCER_SETTLING,
                   event->now_ms + fencer->settle_ms,
                   "the target left the cluster");
    }
}

/*
 * Handles the timeout of a phase. Only SETTLING, the wait for the target's
 * watchdog, ends well that way. A target that is back in corosync by then must
 * still prove its reboot with a new boot ID.
 */
static void on_deadline(struct kmr_fencer *fencer, uint64_t now_ms)
{
    switch (fencer->phase) {
    case KMR_FENCER_REQUESTED:
        fail(fencer, "the target did not confirm in time");
        break;
    case KMR_FENCER_CONFIRMED:
        fail(fencer,
             "the target killed its QEMUs, but is still in the cluster");
        break;
    case KMR_FENCER_SETTLING:
        if (fencer->present) {
            transition(fencer, KMR_FENCER_RETURNED, now_ms + fencer->leave_ms,
                       "the target has rejoined the cluster");
        } else {
            transition(fencer, KMR_FENCER_VERIFIED, 0,
                       "the target left the cluster");
        }
        break;
    case KMR_FENCER_RETURNED:
        fail(fencer, "the target rejoined, but has not reported a reboot");
        break;
    case KMR_FENCER_VERIFIED:
    case KMR_FENCER_FAILED:
    case KMR_FENCER_PHASE_COUNT:
        break;
    }
}

bool kmr_fencer_step(struct kmr_fencer *fencer,
                     const struct kmr_fencer_event *event)
{
    bool go = false;

    if (kmr_fencer_is_finished(fencer)) {
        return false;
    }
    switch (event->type) {
    case KMR_FENCER_EVENT_MESSAGE:
        go = on_message(fencer, event);
        break;
    case KMR_FENCER_EVENT_SEEN:
        on_seen(fencer, event->boot);
        break;
    case KMR_FENCER_EVENT_QUIT:
        if (fencer->phase == KMR_FENCER_REQUESTED) {
            fail(fencer, "the target's kemarid left before it confirmed");
        }
        break;
    case KMR_FENCER_EVENT_LEFT:
        on_left(fencer, event);
        break;
    case KMR_FENCER_EVENT_REJOINED:
        fencer->present = true;
        break;
    case KMR_FENCER_EVENT_LOST:
        fail(fencer, "this node lost corosync");
        break;
    case KMR_FENCER_EVENT_TICK:
    case KMR_FENCER_EVENT_COUNT:
        break;
    }
    if (fencer->deadline_ms != 0 && event->now_ms >= fencer->deadline_ms) {
        on_deadline(fencer, event->now_ms);
    }
    return go;
}

/* ---- The target ---- */

void kmr_fenced_init(struct kmr_fenced *fenced, uint64_t boot)
{
    memset(fenced, 0, sizeof(*fenced));
    fenced->boot = boot;
}

uint64_t kmr_fenced_deadline(const struct kmr_fenced *fenced)
{
    return fenced->phase == KMR_FENCED_KILLING     ? fenced->again_ms
           : fenced->phase == KMR_FENCED_CONFIRMED ? fenced->deadline_ms
                                                   : 0;
}

static bool has_request(const struct kmr_fenced *fenced, const char *id)
{
    for (unsigned i = 0; i < fenced->count; i++) {
        if (strcmp(fenced->ids[i], id) == 0) {
            return true;
        }
    }
    return false;
}

static unsigned refuse(struct kmr_fenced *fenced, const char *id,
                       const char *reason)
{
    kmr_text_set(fenced->refused[0], KMR_UUID_MAX, id);
    fenced->refused_count = 1;
    fenced->refusal = reason;
    return KMR_FENCED_DO_REFUSE;
}

/* Handles a REQUEST. The first one starts the fencing; later ones join it. */
static unsigned on_request(struct kmr_fenced *fenced,
                           const struct kmr_fenced_event *event)
{
    if (event->boot != fenced->boot) {
        return refuse(fenced, event->id,
                      "the fencing request is for another boot of this node");
    }
    if (fenced->phase == KMR_FENCED_DOWN || has_request(fenced, event->id)) {
        return 0;
    }
    if (fenced->count == KMR_FENCE_IDS_MAX) {
        return refuse(fenced, event->id, "too many concurrent requests");
    }
    kmr_text_set(fenced->ids[fenced->count++], KMR_UUID_MAX, event->id);
    if (fenced->phase == KMR_FENCED_CONFIRMED) {
        return KMR_FENCED_DO_DONE;
    }
    if (fenced->phase != KMR_FENCED_IDLE) {
        return 0;
    }
    fenced->action = event->action;
    fenced->phase = KMR_FENCED_INHIBITING;
    return KMR_FENCED_DO_INHIBIT;
}

static unsigned kill_all(struct kmr_fenced *fenced, uint64_t now_ms)
{
    fenced->phase = KMR_FENCED_KILLING;
    fenced->deadline_ms = now_ms + KMR_FENCE_KILL_TIMEOUT_MS;
    fenced->again_ms = now_ms + KMR_FENCE_KILL_RETRY_MS;
    return KMR_FENCED_DO_KILL;
}

/* Kills the QEMUs, once a marker file keeps new ones from starting. */
static unsigned on_inhibited(struct kmr_fenced *fenced,
                             const struct kmr_fenced_event *event)
{
    if (fenced->phase != KMR_FENCED_INHIBITING) {
        return 0;
    }
    if (event->ok) {
        return kill_all(fenced, event->now_ms);
    }
    /* Nothing is killed, and Pacemaker tries its next level. */
    fenced->phase = KMR_FENCED_IDLE;
    memcpy(fenced->refused, fenced->ids, sizeof(fenced->refused));
    fenced->refused_count = fenced->count;
    fenced->refusal = "cannot inhibit VM starts";
    fenced->count = 0;
    return KMR_FENCED_DO_REFUSE;
}

static unsigned self_fence(struct kmr_fenced *fenced)
{
    fenced->phase = KMR_FENCED_DOWN;
    return KMR_FENCED_DO_DOWN;
}

/* Confirms the kills with DONE, and waits briefly for the requester's GO. */
static unsigned on_all_dead(struct kmr_fenced *fenced, uint64_t now_ms)
{
    if (fenced->phase != KMR_FENCED_KILLING) {
        return 0;
    }
    if (fenced->count == 0) {
        /* After a RESUME, no requester is waiting. */
        return self_fence(fenced);
    }
    fenced->phase = KMR_FENCED_CONFIRMED;
    fenced->deadline_ms = now_ms + KMR_FENCE_GO_MS;
    return KMR_FENCED_DO_DONE;
}

/*
 * Repeats the kill at `again_ms`. Self-fences at `deadline_ms`, if GO has not
 * arrived or a QEMU has not exited by then.
 */
static unsigned on_tick(struct kmr_fenced *fenced, uint64_t now_ms)
{
    bool expired = now_ms >= fenced->deadline_ms;

    if (fenced->phase == KMR_FENCED_CONFIRMED && expired) {
        return self_fence(fenced);
    }
    if (fenced->phase != KMR_FENCED_KILLING || now_ms < fenced->again_ms) {
        return 0;
    }
    if (expired) {
        /* DONE is not sent, as a QEMU may be left. */
        return self_fence(fenced);
    }
    fenced->again_ms = now_ms + KMR_FENCE_KILL_RETRY_MS;
    return KMR_FENCED_DO_KILL;
}

unsigned kmr_fenced_step(struct kmr_fenced *fenced,
                         const struct kmr_fenced_event *event)
{
    switch (event->type) {
    case KMR_FENCED_EVENT_REQUEST:
        return on_request(fenced, event);
    case KMR_FENCED_EVENT_INHIBITED:
        return on_inhibited(fenced, event);
    case KMR_FENCED_EVENT_ALL_DEAD:
        return on_all_dead(fenced, event->now_ms);
    case KMR_FENCED_EVENT_GO:
        if (fenced->phase == KMR_FENCED_CONFIRMED &&
            has_request(fenced, event->id)) {
            return self_fence(fenced);
        }
        return 0;
    case KMR_FENCED_EVENT_RESUME:
        /* kemarid was restarted during a fencing, and now completes it. */
        if (fenced->phase != KMR_FENCED_IDLE) {
            return 0;
        }
        fenced->action = event->action;
        return kill_all(fenced, event->now_ms);
    case KMR_FENCED_EVENT_TICK:
        return on_tick(fenced, event->now_ms);
    case KMR_FENCED_EVENT_COUNT:
        break;
    }
    return 0;
}
