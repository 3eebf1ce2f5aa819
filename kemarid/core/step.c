/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The building blocks of a step: effects, transitions, timeouts and commands.
 */
#include "core/step.h"

#include <string.h>

#include "core/text.h"

struct kmr_effect *kmr_step_effect(struct kmr_step *step,
                                   enum kmr_effect_type type)
{
    struct kmr_effects *effects = step->effects;
    struct kmr_effect *effect;

    /* If the list is full, its last effect becomes a BUG. */
    if (effects->count == KMR_EFFECTS_MAX) {
        effect = &effects->list[KMR_EFFECTS_MAX - 1];
        memset(effect, 0, sizeof(*effect));
        effect->type = KMR_EFFECT_BUG;
        kmr_text_set(effect->reason, sizeof(effect->reason),
                     "one event caused more actions than kemarid can queue");
        return effect;
    }
    effect = &effects->list[effects->count++];
    memset(effect, 0, sizeof(*effect));
    effect->type = type;
    return effect;
}

void kmr_step_transition(struct kmr_step *step, enum kmr_phase to,
                         const char *reason)
{
    struct kmr_pair *pair = step->pair;
    bool allowed = kmr_phase_allows_transition(pair->phase, to);
    struct kmr_effect *effect =
        kmr_step_effect(step, allowed ? KMR_EFFECT_TRANSITION : KMR_EFFECT_BUG);

    effect->from = pair->phase;
    effect->to = to;
    /* This is the ownership record's generation, not a command's. */
    effect->generation = pair->consensus.record.generation;
    kmr_text_set(effect->reason, sizeof(effect->reason), reason);
    kmr_step_set_reason(pair, KMR_REASON_OTHER, reason);
    /* A standby can act on a request only after its adoption. */
    pair->takeover_requested &= pair->phase == KMR_PHASE_ADOPTING;
    pair->phase = to;
    pair->since_ms = step->event->now_ms;
    pair->deadline_ms = 0;
    pair->loading = false;
    pair->handover_wanted = false; /* The request applied to the old standby. */
    pair->spare.is_dying = pair->spare.is_local && to == KMR_PHASE_KILLING;
    pair->spare.is_local &= to == KMR_PHASE_SPARE ||
                            to == KMR_PHASE_STANDBY_PREPARING ||
                            to == KMR_PHASE_STANDBY_READY;
    if (to != KMR_PHASE_HOLDING && to != KMR_PHASE_DEGRADED &&
        to != KMR_PHASE_INVITING) {
        pair->standby_to[0] = '\0';
    }
    if (!kmr_phase_has_qemu(to)) {
        pair->end = KMR_END_NONE;
        memset(&pair->network, 0, sizeof(pair->network));
        pair->spare = (struct kmr_spare){ .permanent = pair->spare.permanent };
    }
    pair->logged_blocker = KMR_BLOCKER_NONE;
}

void kmr_step_tag_transition(struct kmr_step *step, enum kmr_reason_code code)
{
    step->pair->reason_code = code;
    for (unsigned i = step->effects->count; i-- > 0;) {
        if (step->effects->list[i].type == KMR_EFFECT_TRANSITION) {
            step->effects->list[i].reason_code = code;
            return;
        }
    }
}

void kmr_step_set_reason(struct kmr_pair *pair, enum kmr_reason_code code,
                         const char *reason)
{
    pair->reason_code = code;
    pair->wait = (struct kmr_wait){ 0 };
    kmr_text_set(pair->reason, sizeof(pair->reason), reason);
}

void kmr_step_set_failure(struct kmr_pair *pair, enum kmr_reason_code code,
                          const char *reason)
{
    pair->failure_code = code;
    pair->failure_wait = kmr_text_equal(reason, pair->reason)
                             ? pair->wait
                             : (struct kmr_wait){ 0 };
    kmr_text_set(pair->failure, sizeof(pair->failure), reason);
}

void kmr_step_log(struct kmr_step *step, const char *reason)
{
    struct kmr_effect *effect = kmr_step_effect(step, KMR_EFFECT_LOG);

    kmr_text_set(effect->reason, sizeof(effect->reason), reason);
}

void kmr_step_set_timeout(struct kmr_step *step, uint32_t ms)
{
    step->pair->deadline_ms = ms == 0 ? 0 : step->event->now_ms + ms;
}

bool kmr_step_has_reached(struct kmr_step *step, uint64_t when_ms)
{
    uint64_t *due_ms = &step->pair->spare.due_ms;

    if (step->event->now_ms >= when_ms) {
        return true;
    }
    if (*due_ms == 0 || when_ms < *due_ms) {
        *due_ms = when_ms;
    }
    return false;
}

void kmr_step_begin_sync(struct kmr_step *step)
{
    step->pair->percent = 0;
    kmr_step_set_timeout(step, step->pair->timeouts.sync_stall_ms);
}

bool kmr_step_expired(const struct kmr_step *step)
{
    return step->pair->deadline_ms != 0 &&
           step->event->now_ms >= step->pair->deadline_ms;
}

uint64_t kmr_step_next_generation(const struct kmr_step *step)
{
    uint64_t last = step->pair->engine_generation;
    /*
     * The clock keeps the number growing across restarts of kemarid. The factor
     * leaves room for several commands in one millisecond.
     */
    uint64_t now = step->event->now_ms * 1000;

    return now > last ? now : last + 1;
}

void kmr_step_command(struct kmr_step *step, enum kmr_command command,
                      uint64_t generation)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_effect *effect = kmr_step_effect(step, KMR_EFFECT_COMMAND);

    pair->command = command;
    /* The result carries this tag, so that of an older command is ignored. */
    pair->tag++;
    if (generation > pair->engine_generation) {
        pair->engine_generation = generation;
    }
    effect->command = command;
    effect->tag = pair->tag;
    effect->generation = generation;
    /* Save the state first, so that a restarted kemarid knows this QEMU. */
    effect->durable = command == KMR_COMMAND_CREATE_PRIMARY ||
                      command == KMR_COMMAND_CREATE_STANDBY;
    kmr_text_set(effect->id, sizeof(effect->id), pair->instance);
    kmr_text_set(effect->peer, sizeof(effect->peer), pair->peer);
}

static struct kmr_effect *kill_qemu(struct kmr_step *step, const char *reason)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_effect *effect;

    kmr_step_transition(step, KMR_PHASE_KILLING, reason);
    kmr_step_set_timeout(step, KMR_KILL_MS);
    pair->command = KMR_COMMAND_NONE;
    pair->shutting_down = false;
    /* Drop our pending proposal, unless it records that the VM has stopped. */
    if (pair->claim != KMR_CLAIM_DOWN) {
        pair->claim = KMR_CLAIM_NONE;
    }
    effect = kmr_step_effect(step, KMR_EFFECT_KILL);
    kmr_text_set(effect->id, sizeof(effect->id), pair->instance);
    kmr_text_set(effect->reason, sizeof(effect->reason), reason);
    return effect;
}

void kmr_step_kill(struct kmr_step *step, const char *reason)
{
    kill_qemu(step, reason);
}

void kmr_step_end(struct kmr_step *step, enum kmr_end end, const char *reason)
{
    step->pair->end = end;
    kill_qemu(step, reason);
}

void kmr_step_retire(struct kmr_step *step, const char *reason)
{
    struct kmr_pair *pair = step->pair;

    pair->end = KMR_END_SUPERSEDED;
    kill_qemu(step, reason)->retire =
        pair->demand.keeps_memory &&
        pair->consensus.record.mode != KMR_MODE_DOWN;
}

struct kmr_peer *kmr_step_peer(struct kmr_step *step, const char *node)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_peer *unused = NULL;

    if (node[0] == '\0' || kmr_text_equal(node, pair->node)) {
        return NULL;
    }
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        if (kmr_text_equal(pair->peers[i].node, node)) {
            return &pair->peers[i];
        }
        if (!unused && pair->peers[i].node[0] == '\0') {
            unused = &pair->peers[i];
        }
    }
    if (unused) {
        kmr_text_set(unused->node, sizeof(unused->node), node);
    }
    return unused;
}
