/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Judges both sides of a pair by their progress. See side_health.h. */
#include "core/side_health.h"

#include <string.h>

#define X(name, text, clause) text,
KMR_TEXT_OF(kmr_side_fault_text, kmr_side_fault, KMR_SIDE_FAULTS(X))
#undef X
#define X(name, text, clause) clause,
KMR_TEXT_OF(kmr_side_fault_clause, kmr_side_fault, KMR_SIDE_FAULTS(X))
#undef X

static bool exceeds(const struct kmr_pair *pair, uint32_t ms, uint32_t limit_ms)
{
    return ms >= limit_ms && ms >= pair->timeouts.stream_ms;
}

static enum kmr_side_fault find_fault(const struct kmr_pair *pair)
{
    const struct kmr_side_sample *sample = &pair->side.sample;

    if (exceeds(pair, sample->silent_ms, KMR_MAIN_LOOP_STALL_MS)) {
        return KMR_SIDE_MAIN_LOOP;
    }
    if (exceeds(pair, sample->disk_ms, KMR_DISK_STALL_MS)) {
        return KMR_SIDE_DISK;
    }
    if (sample->unreachable) {
        return KMR_SIDE_STORAGE;
    }
    return sample->abstains ? KMR_SIDE_NO_VOTE : KMR_SIDE_NONE;
}

static enum kmr_side_fault standby_fault(const struct kmr_pair *pair)
{
    const struct kmr_peer *standby = kmr_pair_peer(pair, pair->peer_node);

    return standby ? standby->side.fault : KMR_SIDE_NONE;
}

static bool is_recent(const struct kmr_step *step, uint64_t passed_ms)
{
    return passed_ms != 0 &&
           step->event->now_ms < passed_ms + KMR_PROBE_VALID_MS;
}

static bool has_expired(const struct kmr_step *step)
{
    return step->event->now_ms >=
           step->pair->side.request_ms + KMR_PROBE_TIMEOUT_MS;
}

static void start_probe(struct kmr_step *step)
{
    struct kmr_side *side = &step->pair->side;

    side->probing = true;
    kmr_step_effect(step, KMR_EFFECT_PROBE)->tag = ++side->tag;
}

/* ---- Events ---- */

void kmr_side_health_on_sample(struct kmr_step *step)
{
    struct kmr_side *side = &step->pair->side;
    bool was_sick = side->fault != KMR_SIDE_NONE;

    side->sample = step->event->sample;
    kmr_text_set(side->storage_text, KMR_REASON_MAX, step->event->reason);
    side->fault = find_fault(step->pair);
    if (was_sick && side->fault == KMR_SIDE_NONE) {
        side->recovered_ms = step->event->now_ms;
    }
}

void kmr_side_health_on_probed(struct kmr_step *step)
{
    struct kmr_side *side = &step->pair->side;

    if (side->probing && step->event->probed.tag == side->tag) {
        side->probing = false;
        side->passed_ms = step->event->now_ms;
        side->answered = side->answering;
    }
}

void kmr_side_health_on_peer(struct kmr_step *step, struct kmr_peer *peer)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_side_report *report = &step->event->peer.side;

    /* An answer counts once, although each later status repeats it. */
    if (pair->side.request != 0 && report->answered == pair->side.request &&
        peer->answered != pair->side.request) {
        peer->answered = pair->side.request;
        peer->passed_ms = has_expired(step) ? 0 : step->event->now_ms;
    }
    peer->side = *report;
    if (report->request != 0 && report->request != pair->side.answering &&
        kmr_phase_has_qemu(pair->phase) &&
        kmr_inst_is(&pair->consensus.record.owner, peer->instance)) {
        pair->side.answering = report->request;
        start_probe(step);
    }
}

void kmr_side_health_reset(struct kmr_pair *pair)
{
    pair->side = (struct kmr_side){
        .sample.abstains = pair->side.sample.abstains,
        .tag = pair->side.tag,
    };
    pair->side.fault = find_fault(pair);
}

/* ---- The status ---- */

struct kmr_side_report kmr_side_health_report(const struct kmr_pair *pair)
{
    return (struct kmr_side_report){ .fault = (uint8_t)pair->side.fault,
                                     .probes = true,
                                     .request = pair->side.request,
                                     .answered = pair->side.answered };
}

uint64_t kmr_side_health_digest(const struct kmr_pair *pair)
{
    const struct kmr_side *side = &pair->side;
    const uint64_t parts[] = { side->fault, side->sample.unreachable,
                               side->request, side->answered,
                               standby_fault(pair) };

    return kmr_fnv1a(KMR_FNV1A_INIT, parts, sizeof(parts));
}

static void append(char *text, const char *a, const char *b)
{
    kmr_text_add(text, KMR_REASON_MAX, a);
    kmr_text_add(text, KMR_REASON_MAX, b);
}

/* Any other phase has a reason of its own why the status is not OK. */
static void explain_pause(const struct kmr_pair *pair, char *reason,
                          enum kmr_reason_code *code)
{
    bool sleeps = pair->fault.run == KMR_RUN_SUSPENDED;

    if ((!sleeps && pair->fault.run != KMR_RUN_PAUSED) ||
        (pair->phase != KMR_PHASE_PROTECTED &&
         !(pair->phase == KMR_PHASE_DEGRADED && pair->nonpromotable)) ||
        *code != KMR_REASON_OTHER || pair->duplicate_warning[0] != '\0' ||
        pair->disks.damage != KMR_DAMAGE_NONE) {
        return;
    }
    kmr_text_set(reason, KMR_REASON_MAX,
                 sleeps ? "the guest sleeps (suspend to RAM)"
                        : "the guest is paused");
    *code = KMR_REASON_GUEST_PAUSED;
}

void kmr_side_health_explain(const struct kmr_pair *pair, char *reason,
                             enum kmr_reason_code *code)
{
    const struct kmr_side *side = &pair->side;
    bool owns = kmr_pair_owns(pair);
    bool stops_guest =
        *code == KMR_REASON_BLOCKED || *code == KMR_REASON_GUEST_FAULT ||
        *code == KMR_REASON_POSTCOPY || *code == KMR_REASON_POSTCOPY_PAUSED;

    /* overdue_fencing.c has to learn why a killed QEMU does not exit. */
    if (side->sample.unreachable &&
        (!stops_guest || pair->phase == KMR_PHASE_KILLING)) {
        kmr_text_set(reason, KMR_REASON_MAX, side->storage_text);
        *code = owns ? KMR_REASON_STORAGE : KMR_REASON_STANDBY_STORAGE;
    } else if (stops_guest || (!owns && !kmr_pair_hosts_standby(pair) &&
                               pair->phase != KMR_PHASE_PRIMARY_LOST)) {
        return;
    } else if (side->fault == KMR_SIDE_MAIN_LOOP) {
        kmr_text_set(reason, KMR_REASON_MAX, "QEMU does not answer on ");
        append(reason, pair->node, "");
        *code = owns ? KMR_REASON_GUEST_FAULT : KMR_REASON_STANDBY_STORAGE;
    } else if (side->fault == KMR_SIDE_DISK) {
        kmr_text_set(reason, KMR_REASON_MAX, pair->node);
        append(reason, " completes no request to ", side->sample.disk);
        append(reason, "; check the storage and its path", "");
        *code = owns ? KMR_REASON_STORAGE : KMR_REASON_STANDBY_STORAGE;
    } else {
        explain_pause(pair, reason, code);
    }
}

/* ---- On the owner ---- */

bool kmr_side_health_peer_is_fit(struct kmr_step *step, const char *node)
{
    const struct kmr_peer *peer = kmr_pair_peer(step->pair, node);
    struct kmr_side *side = &step->pair->side;

    if (!peer || peer->side.fault != KMR_SIDE_NONE) {
        return false;
    }
    if ((peer->reported && !peer->side.probes) ||
        is_recent(step, peer->passed_ms)) {
        return true;
    }
    if (side->request == 0 || side->request == peer->answered ||
        has_expired(step)) {
        /* An answer to a previous kemarid or owner must not match. */
        side->request = kmr_fnv1a(KMR_FNV1A_INIT, step->event->fresh,
                                  strlen(step->event->fresh));
        side->request_ms = step->event->now_ms;
    }
    return false;
}

/*
 * Pacemaker restarts a non-promotable VM whose migration fails. A guest on an
 * overwritten image would corrupt the good replica. A demoted guest whose time
 * is up would be shut down.
 */
static bool must_leave(const struct kmr_pair *pair)
{
    return pair->nonpromotable || pair->disks.damage == KMR_DAMAGE_WRITTEN ||
           (pair->demoted && pair->network.overruled);
}

bool kmr_side_health_blocks_handover(const struct kmr_pair *pair)
{
    return standby_fault(pair) != KMR_SIDE_NONE && !must_leave(pair);
}

bool kmr_side_health_defers_handover(struct kmr_step *step)
{
    return !must_leave(step->pair) &&
           !kmr_side_health_peer_is_fit(step, step->pair->peer_node);
}

void kmr_side_health_expire_handover(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_peer *standby = kmr_pair_peer(pair, pair->peer_node);
    char text[KMR_REASON_MAX] = "no handover: ";

    /* A deferred request must not move the guest hours later. */
    if (!pair->handover_wanted || !standby) {
        return;
    }
    if (kmr_side_health_blocks_handover(pair)) {
        append(text, standby->node, kmr_side_fault_clause(standby->side.fault));
    } else if (pair->side.request != 0 &&
               pair->side.request != standby->answered &&
               kmr_step_has_reached(step, pair->side.request_ms +
                                              KMR_PROBE_TIMEOUT_MS)) {
        append(text, standby->node, " has not passed its probe in time");
        pair->side.request = 0;
    } else {
        return;
    }
    pair->handover_wanted = false;
    kmr_step_log(step, text);
}

bool kmr_side_health_standby_stalls(const struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;
    /* Until then, the standby's engine may name a disk that is too slow. */
    uint32_t limit_ms = 2 * pair->timeouts.stream_ms;

    /* An older sample was about the previous standby. */
    return pair->side.sample.peer_busy_ms > limit_ms &&
           step->event->now_ms > pair->since_ms + limit_ms &&
           !pair->nonpromotable;
}

bool kmr_side_health_is_stuck(const struct kmr_pair *pair)
{
    return pair->side.sample.silent_ms != 0 || pair->side.sample.disk_ms != 0;
}

/* ---- On the standby ---- */

bool kmr_side_health_is_fit(struct kmr_step *step)
{
    const struct kmr_side *side = &step->pair->side;

    if (side->fault != KMR_SIDE_NONE) {
        return false;
    }
    if (is_recent(step, side->passed_ms)) {
        return true;
    }
    if (!side->probing) {
        start_probe(step);
    }
    return false;
}

bool kmr_side_health_has_been_fit(struct kmr_step *step)
{
    uint64_t recovered_ms = step->pair->side.recovered_ms;

    return (recovered_ms == 0 ||
            kmr_step_has_reached(step, recovered_ms + KMR_RECOVERY_GRACE_MS)) &&
           kmr_side_health_is_fit(step);
}

const char *kmr_side_health_primary_stalls(struct kmr_step *step)
{
    const struct kmr_pair *pair = step->pair;
    const struct kmr_record *record = &pair->consensus.record;
    const struct kmr_peer *owner = kmr_pair_peer(pair, record->owner.node);
    const char *reason;

    if (pair->nonpromotable || pair->phase != KMR_PHASE_SYNCHRONIZED) {
        return NULL;
    }
    /*
     * The stream shows a blocked main loop even without the owner's kemarid,
     * and not a monitor that is merely busy. With plain shared disks, a write
     * that hangs keeps the old QEMU alive, and would block the takeover (R6).
     */
    if (exceeds(pair, pair->side.sample.peer_busy_ms, KMR_MAIN_LOOP_STALL_MS)) {
        reason = "the primary's main loop is blocked";
    } else if (owner && owner->side.fault == KMR_SIDE_DISK &&
               kmr_record_needs_no_fencing(record)) {
        reason = "the primary's disk completes no request";
    } else {
        return NULL;
    }
    /* Storage that has just answered here may have done so there, too. */
    return kmr_side_health_has_been_fit(step) &&
                   kmr_step_has_reached(step, pair->side.passed_ms +
                                                  KMR_STALL_CONFIRM_MS)
               ? reason
               : NULL;
}
