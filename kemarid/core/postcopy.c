/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Keeps the source of a post-copy migration alive for as long as the target
 * needs it, and ends a target whose source has died too early.
 *
 * Only the target knows whether it has all pages. The source may miss the last
 * acknowledgment, and its last pages may never arrive.
 */
#include "core/postcopy.h"

#include <string.h>

#include "core/text.h"

void kmr_postcopy_on_engine(struct kmr_step *step)
{
    const struct kmr_event_engine *engine = &step->event->engine;
    struct kmr_postcopy *postcopy = &step->pair->postcopy;
    bool is_source = engine->role == KMR_ENGINE_ROLE_PRIMARY;

    /* A former target may be the source of the next migration. */
    if (engine->postcopy == KMR_POSTCOPY_NONE ||
        (is_source && postcopy->source[0] != '\0')) {
        memset(postcopy, 0, sizeof(*postcopy));
    } else if (!is_source && postcopy->source[0] == '\0') {
        kmr_text_set(postcopy->source, sizeof(postcopy->source),
                     engine->unsolicited ? step->pair->peer : engine->peer);
    }
    postcopy->status = engine->postcopy;
    postcopy->starved = false;
}

/* Returns the earlier owner `id`, or NULL if it is confirmed dead. */
static const struct kmr_inst *find_alive(const struct kmr_record *record,
                                         const char *id)
{
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        if (kmr_inst_is(&record->earlier[i], id) && !record->earlier[i].dead) {
            return &record->earlier[i];
        }
    }
    return NULL;
}

/* Returns true if the local QEMU has handed a guest over that still runs. */
static bool has_handed_over(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;
    const struct kmr_inst *self = find_alive(record, pair->instance);

    return self && self->frozen && record->mode != KMR_MODE_DOWN &&
           !record->owner.dead;
}

bool kmr_postcopy_is_serving(const struct kmr_pair *pair)
{
    /* In HOLDING, the source has lost the vote to take the guest back. */
    return (pair->phase == KMR_PHASE_HANDED_OVER ||
            pair->phase == KMR_PHASE_HOLDING) &&
           pair->postcopy.status != KMR_POSTCOPY_NONE &&
           !pair->postcopy.dropped && has_handed_over(pair) &&
           kmr_inst_is(&pair->consensus.record.owner, pair->peer);
}

bool kmr_postcopy_may_be_serving(const struct kmr_pair *pair)
{
    return pair->phase == KMR_PHASE_ADOPTING &&
           pair->postcopy.status != KMR_POSTCOPY_NONE && has_handed_over(pair);
}

bool kmr_postcopy_lacks_pages(const struct kmr_pair *pair)
{
    return pair->postcopy.source[0] != '\0' &&
           kmr_postcopy_is_incomplete(pair->postcopy.status);
}

struct kmr_postcopy kmr_postcopy_persistent(const struct kmr_pair *pair)
{
    struct kmr_postcopy saved = { 0 };

    if (pair->postcopy.status != KMR_POSTCOPY_NONE) {
        saved.status = KMR_POSTCOPY_ACTIVE;
    }
    if (kmr_postcopy_lacks_pages(pair)) {
        kmr_text_set(saved.source, sizeof(saved.source), pair->postcopy.source);
    }
    return saved;
}

void kmr_postcopy_query(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_record *record = &pair->consensus.record;

    kmr_step_command(step, KMR_COMMAND_QUERY, 0);
    if (kmr_postcopy_lacks_pages(pair) &&
        kmr_inst_is(&record->owner, pair->instance) &&
        !find_alive(record, pair->postcopy.source)) {
        pair->postcopy.query_tag = pair->tag;
    }
}

static void show_status(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    bool paused = pair->postcopy.status == KMR_POSTCOPY_PAUSED;
    bool was_paused = pair->reason_code == KMR_REASON_POSTCOPY_PAUSED;

    kmr_step_set_reason(
        pair, paused ? KMR_REASON_POSTCOPY_PAUSED : KMR_REASON_POSTCOPY,
        paused ? "post-copy is paused: repair the replication link to "
               : "post-copy: the guest still needs memory from ");
    kmr_text_add(pair->reason, sizeof(pair->reason), pair->node);
    if (paused != was_paused) {
        kmr_step_log(step, paused ? pair->reason : "post-copy has recovered");
    }
}

bool kmr_postcopy_reconcile_source(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (!kmr_postcopy_is_serving(pair)) {
        return false;
    }
    /* A stop waits as long as it would for a shutdown. */
    if (pair->shutting_down &&
        (pair->postcopy.status == KMR_POSTCOPY_COMPLETED ||
         step->event->now_ms >= pair->shutdown_deadline_ms)) {
        return false;
    }
    if (pair->phase == KMR_PHASE_HOLDING) {
        kmr_step_transition(step, KMR_PHASE_HANDED_OVER,
                            "the target has taken over after all");
    }
    pair->deadline_ms = 0;
    show_status(step);
    return true;
}

void kmr_postcopy_reconcile_target(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_postcopy *postcopy = &pair->postcopy;
    bool source_alive = find_alive(&pair->consensus.record, postcopy->source);

    /* Nothing is to be done if the source lives exactly while it is needed. */
    if (source_alive == kmr_postcopy_lacks_pages(pair)) {
        postcopy->due_ms = 0;
        return;
    }
    if (step->event->now_ms < postcopy->due_ms) {
        return;
    }
    if (source_alive) {
        struct kmr_effect *effect = kmr_step_effect(step, KMR_EFFECT_DROP);

        kmr_text_set(effect->id, sizeof(effect->id), postcopy->source);
        kmr_text_set(effect->reason, sizeof(effect->reason),
                     "the target has all pages");
    } else if (pair->command == KMR_COMMAND_NONE) {
        /* The last page may have arrived since the engine's last report. */
        kmr_postcopy_query(step);
    } else {
        postcopy->due_ms = 0;
        return;
    }
    postcopy->due_ms = step->event->now_ms + KMR_DROP_MS;
}

bool kmr_postcopy_on_done(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event_done *done = &step->event->done;

    if (done->tag != pair->postcopy.query_tag ||
        !kmr_postcopy_lacks_pages(pair)) {
        return false;
    }
    /*
     * A timeout proves nothing, so a silent QEMU only fails the monitor. An
     * ACTIVE engine is still reading what the source has sent.
     */
    pair->postcopy.starved = !done->ok;
    if (!done->ok || pair->postcopy.status == KMR_POSTCOPY_ACTIVE) {
        return false;
    }
    kmr_step_end(step, KMR_END_MEMORY_LOST,
                 "the source of the post-copy migration died, and a "
                 "part of the guest's memory is lost");
    return true;
}
