/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "core/pair.h"

#include "core/pair_priv.h"
#include "core/text.h"

/* One step: what the event changes, and then what is to be done. */

static void earliest(uint64_t *ret_when, uint64_t when)
{
    if (when != 0 && (*ret_when == 0 || when < *ret_when)) {
        *ret_when = when;
    }
}

/* Another event comes first; a deadline that has passed would spin. */
static bool waits(const struct kmr_pair *pair)
{
    if (pair->phase == KMR_PHASE_ADOPTING) {
        return !pair->synced || pair->command != KMR_COMMAND_NONE;
    }
    return pair->command != KMR_COMMAND_NONE &&
           (pair->phase == KMR_PHASE_BOOTING ||
            pair->phase == KMR_PHASE_TAKING_OVER ||
            pair->phase == KMR_PHASE_SHUTTING_DOWN ||
            pair->phase == KMR_PHASE_STANDBY_STARTING ||
            pair->phase == KMR_PHASE_STANDBY_PREPARING);
}

uint64_t kmr_pair_deadline(const struct kmr_pair *pair)
{
    /* No other standby is looked for, and this one is not looked after. */
    bool ends = pair->shutting_down && (pair->phase == KMR_PHASE_DEGRADED ||
                                        pair->phase == KMR_PHASE_PROTECTED);
    uint64_t when = 0;

    if (!waits(pair) && !ends) {
        earliest(&when, pair->deadline_ms);
    }
    if (pair->shutting_down) {
        earliest(&when, pair->shutdown_deadline_ms);
    }
    earliest(&when, pair->announce_ms);
    earliest(&when, pair->failure_ms);
    earliest(&when, pair->disks.due_ms);
    earliest(&when, pair->promote_next_ms);
    earliest(&when, kmr_consensus_deadline(&pair->consensus));
    earliest(&when, kmr_guest_fault_deadline(pair));
    if (ends) {
        return when;
    }
    if (pair->phase == KMR_PHASE_DEGRADED || pair->phase == KMR_PHASE_IN_SYNC ||
        pair->phase == KMR_PHASE_PROTECTED ||
        pair->phase == KMR_PHASE_HOLDING) {
        earliest(&when, pair->retry_ms);
    }
    if (pair->phase == KMR_PHASE_PROTECTED) {
        earliest(&when, pair->replace_ms);
    }
    if (pair->phase == KMR_PHASE_DEGRADED) {
        for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
            earliest(&when, pair->peers[i].avoid_until_ms);
        }
    }
    return when;
}

static void reaped(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    struct kmr_effect *effect;
    const char *reason = step->event->reason;
    bool keep = pair->down_id[0] != '\0' &&
                kmr_text_equal(pair->down_id, pair->instance);

    if (!kmr_phase_has_qemu(pair->phase)) {
        return;
    }
    if (!keep) {
        effect = kmr_step_effect(step, KMR_EFFECT_DEATH);
        kmr_text_set(effect->id, sizeof(effect->id), pair->instance);
        kmr_text_set(effect->reason, sizeof(effect->reason), reason);
        kmr_text_set(pair->announced, sizeof(pair->announced), pair->instance);
        pair->announce_ms = step->event->now_ms + KMR_ANNOUNCE_MS;
    }
    pair->instance[0] = '\0';
    pair->peer[0] = '\0';
    pair->peer_node[0] = '\0';
    pair->engine_generation = 0;
    pair->engine = KMR_ENGINE_NONE;
    pair->handover_wanted = false;
    pair->demoted = false;
    pair->shutting_down = false;
    pair->takeover_requested = false;
    kmr_owner_migration_failed(step, reason);
    kmr_guest_fault_reset(pair);
    pair->disks.inspect = true;
    pair->command = KMR_COMMAND_NONE;
    if (pair->claim != KMR_CLAIM_DOWN) {
        pair->claim = KMR_CLAIM_NONE;
    }
    kmr_step_effect(step, KMR_EFFECT_PERSIST);
    kmr_step_transition(step,
                        pair->want == KMR_WANT_STOPPED ? KMR_PHASE_STOPPED
                                                       : KMR_PHASE_IDLE,
                        reason);
}

static void action_stop(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    pair->want = KMR_WANT_STOPPED;
    pair->stop_waits = step->event->stop.waits;
    pair->promote = false;
    pair->demoted = step->event->stop.hand_over && !pair->nonpromotable &&
                    !pair->shutting_down && kmr_pair_hosts_guest(pair);
    kmr_step_effect(step, KMR_EFFECT_PERSIST);
    if (pair->phase == KMR_PHASE_IDLE) {
        pair->instance[0] = '\0';
        if (pair->claim != KMR_CLAIM_DOWN) {
            pair->claim = KMR_CLAIM_NONE;
        }
        kmr_step_transition(step, KMR_PHASE_STOPPED, "stopped by Pacemaker");
    } else if (pair->demoted) {
        return; /* the guest is handed over, as for a demote */
    } else if (kmr_pair_hosts_guest(pair)) {
        kmr_owner_migration_failed(step, "stopped by Pacemaker");
        kmr_guest_shutdown_begin(step, "stopped by Pacemaker");
    } else if (kmr_phase_has_qemu(pair->phase) &&
               pair->phase != KMR_PHASE_KILLING) {
        kmr_step_kill(step, "stopped by Pacemaker");
    }
}

static void action_demote(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    pair->want = KMR_WANT_UNPROMOTED;
    pair->promote = false;
    pair->demoted = step->event->demote.hand_over &&
                    !step->event->demote.mistaken && !pair->shutting_down &&
                    (kmr_pair_owns(pair) || pair->phase == KMR_PHASE_ADOPTING);
    kmr_step_effect(step, KMR_EFFECT_PERSIST);
    if (!kmr_pair_owns(pair)) {
        if (pair->phase == KMR_PHASE_IDLE) {
            pair->instance[0] = '\0';
        }
        return;
    }
    if (!step->event->demote.hand_over && !step->event->demote.mistaken) {
        kmr_guest_shutdown_begin(step, "demoted by Pacemaker, nobody promoted");
    }
    /*
     * Otherwise the guest is handed over once it is protected, with retries. We
     * don't shut it down just because the target is lost or has failed. The
     * daemon sends CLOSE if the agent can't make Pacemaker wait.
     */
}

/*
 * Where a VM runs elsewhere, its next claims should not miss the vote of a
 * kemarid that has ended. The voters of one that is down stay: whoever of them
 * comes first may start it.
 */
static void leave(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    pair->leaving = !kmr_phase_has_qemu(pair->phase) &&
                    (pair->consensus.record.mode == KMR_MODE_DEGRADED ||
                     pair->consensus.record.mode == KMR_MODE_PAIRED);
    pair->promote = false;
}

static void adopt(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (kmr_phase_has_qemu(pair->phase)) {
        return;
    }
    kmr_text_set(pair->instance, sizeof(pair->instance), step->event->adopt.id);
    kmr_step_transition(step, KMR_PHASE_ADOPTING, "found running");
}

static void done(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (step->event->done.tag != pair->tag ||
        pair->command == KMR_COMMAND_NONE) {
        return; /* we no longer wait for this order */
    }
    pair->command = KMR_COMMAND_NONE;
    if (kmr_phase_is_owner(pair->phase)) {
        kmr_owner_on_done(step);
    } else if (pair->phase == KMR_PHASE_ADOPTING) {
        kmr_step_set_timeout(step, KMR_BACKOFF_MIN_MS);
    } else {
        kmr_standby_on_done(step);
    }
}

static void engine(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    if (!kmr_phase_has_qemu(pair->phase) || pair->phase == KMR_PHASE_KILLING) {
        return;
    }
    if (pair->phase == KMR_PHASE_ADOPTING && step->event->engine.unsolicited) {
        return; /* it does not name the peer; the answer to our query will */
    }
    pair->engine = step->event->engine.state;
    if (step->event->engine.generation > pair->engine_generation) {
        pair->engine_generation = step->event->engine.generation;
    }
    if (pair->phase == KMR_PHASE_ADOPTING) {
        kmr_adopt_on_engine(step);
    } else if (kmr_phase_is_owner(pair->phase)) {
        kmr_owner_on_engine(step);
    } else {
        kmr_standby_on_engine(step);
    }
}

static void progress(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;

    if (pair->phase == KMR_PHASE_STANDBY_READY) {
        /* Our engine says nothing until it has all of the memory. */
        kmr_step_set_timeout(step,
                             pair->timeouts.standby_ready_ms + KMR_PROGRESS_MS);
    } else if (pair->phase == KMR_PHASE_STANDBY_SYNCING) {
        /* The owner decides whether it is too slow. */
        kmr_step_set_timeout(step, pair->timeouts.sync_stall_ms);
    } else if (pair->phase == KMR_PHASE_SYNCING &&
               (event->progress.disks_advanced ||
                event->progress.percent > pair->percent)) {
        pair->percent = event->progress.percent;
        kmr_step_set_timeout(step, pair->timeouts.sync_stall_ms);
    }
}

static void act(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_event *event = step->event;

    switch (event->type) {
    case KMR_EVENT_TICK:
        break;
    case KMR_EVENT_CLUSTER:
        pair->quorate = event->cluster.quorate;
        pair->synced = event->cluster.synced;
        if (event->cluster.online > pair->consensus.online) {
            kmr_consensus_retry_now(&pair->consensus, event->now_ms);
        }
        pair->consensus.nodes = event->cluster.nodes;
        pair->consensus.online = event->cluster.online;
        break;
    case KMR_EVENT_PEER:
        kmr_liveness_on_peer(step);
        break;
    case KMR_EVENT_UNMANAGED:
        pair->unmanaged = event->unmanaged.exists;
        break;
    case KMR_EVENT_HEALTH:
        kmr_liveness_on_health(step);
        break;
    case KMR_EVENT_NETWORK:
        kmr_owner_network_update(step);
        break;
    case KMR_EVENT_FENCED:
        kmr_liveness_on_fenced(step);
        break;
    case KMR_EVENT_START:
        if (event->start.nonpromotable) {
            pair->nonpromotable = true;
            kmr_nonpromotable_start(step);
        } else if (pair->want == KMR_WANT_STOPPED || pair->nonpromotable) {
            pair->nonpromotable =
                false; /* it may run, and gets a standby now */
            pair->want = KMR_WANT_UNPROMOTED;
            kmr_step_effect(step, KMR_EFFECT_PERSIST);
        }
        if (pair->phase == KMR_PHASE_STOPPED) {
            kmr_replica_forget(pair);
            kmr_step_transition(step, KMR_PHASE_IDLE, "started by Pacemaker");
        }
        break;
    case KMR_EVENT_PROMOTE:
        kmr_promote_begin(step);
        break;
    case KMR_EVENT_DEMOTE:
        action_demote(step);
        break;
    case KMR_EVENT_STOP:
        action_stop(step);
        break;
    case KMR_EVENT_HANDOVER_TIMEOUT:
        if (kmr_pair_handover_pending(pair) &&
            !kmr_owner_network_override(step)) {
            kmr_guest_shutdown_begin(step, "could not be handed over in time");
        }
        break;
    case KMR_EVENT_MIGRATE_TO:
        kmr_nonpromotable_migrate_to(step);
        break;
    case KMR_EVENT_MIGRATE_FROM:
        kmr_nonpromotable_migrate_from(step);
        break;
    case KMR_EVENT_HANDOVER:
        if (pair->phase == KMR_PHASE_PROTECTED) {
            kmr_owner_hand_over(step, event->reason);
        }
        break;
    case KMR_EVENT_TAKEOVER:
        pair->takeover_requested = true;
        break;
    case KMR_EVENT_RESYNC:
        pair->disks.rebuild_ms = event->now_ms;
        pair->failures = 0;
        pair->retry_ms = 0;
        for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
            pair->peers[i].avoid_until_ms = 0;
        }
        break;
    case KMR_EVENT_LEAVE:
        leave(step);
        break;
    case KMR_EVENT_FORCE_BOOT:
    case KMR_EVENT_DISCARD:
    case KMR_EVENT_INSPECT:
    case KMR_EVENT_REPLICA:
    case KMR_EVENT_DAMAGE:
    case KMR_EVENT_RESUMING:
    case KMR_EVENT_IN_SYNC:
        kmr_replica_on_event(step);
        break;
    case KMR_EVENT_ADOPT:
        adopt(step);
        break;
    case KMR_EVENT_PAXOS:
    case KMR_EVENT_RECORD:
        kmr_claim_on_message(step);
        break;
    case KMR_EVENT_DEAD:
        kmr_liveness_on_dead(step);
        break;
    case KMR_EVENT_FROZEN:
        kmr_liveness_on_frozen(step);
        break;
    case KMR_EVENT_INVITE:
        kmr_standby_on_invite(step);
        break;
    case KMR_EVENT_READY:
    case KMR_EVENT_REFUSED:
        kmr_owner_on_invite_reply(step);
        break;
    case KMR_EVENT_DROP:
        /* A takeover under way is settled by its claim, not by this. */
        if (kmr_text_equal(pair->instance, event->drop.id) &&
            kmr_phase_has_qemu(pair->phase) &&
            !kmr_phase_is_owner(pair->phase) &&
            pair->phase != KMR_PHASE_KILLING &&
            pair->claim != KMR_CLAIM_TAKEOVER) {
            kmr_step_kill(step, event->reason);
        }
        break;
    case KMR_EVENT_DONE:
        done(step);
        break;
    case KMR_EVENT_PROGRESS:
        progress(step);
        break;
    case KMR_EVENT_ENGINE:
        engine(step);
        break;
    case KMR_EVENT_POWEROFF:
        if (kmr_pair_owns(pair)) {
            kmr_owner_stop_vm(step, "the guest powered off");
        }
        break;
    case KMR_EVENT_GUEST:
        kmr_guest_fault_on_run_state(step);
        break;
    case KMR_EVENT_REAPED:
        reaped(step);
        break;
    }
}

/* Nothing locks a disk between hosts. A warning may still save the disk. */
static void look_for_copies(struct kmr_pair *pair)
{
    const char *node =
        kmr_phase_has_qemu(pair->phase) ? kmr_pair_unmanaged_node(pair) : NULL;

    pair->duplicate_warning[0] = '\0';
    if (node) {
        kmr_text_set(pair->duplicate_warning, sizeof(pair->duplicate_warning),
                     "DANGER: somebody started it a second time; at once, on ");
        kmr_text_add(pair->duplicate_warning, sizeof(pair->duplicate_warning),
                     node);
        kmr_text_add(pair->duplicate_warning, sizeof(pair->duplicate_warning),
                     ": virsh destroy ");
        kmr_text_add(pair->duplicate_warning, sizeof(pair->duplicate_warning),
                     pair->vm);
    }
}

/*
 * A VM that is down has no owner, so its first present voter updates the
 * voters. A node that loses its state file loses its vote. After a second such
 * loss, the VM might never start.
 */
static bool keeps_voters(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;

    if (record->mode != KMR_MODE_DOWN || kmr_phase_has_qemu(pair->phase) ||
        pair->promote || !pair->synced) {
        return false;
    }
    for (unsigned i = 0; i < kmr_record_voters(record); i++) {
        const struct kmr_voter *voter = &record->voters[i];
        const struct kmr_peer *peer = kmr_pair_peer(pair, voter->node);
        bool ours = kmr_text_equal(voter->node, pair->node);

        if ((ours || (peer && peer->present)) &&
            kmr_text_equal(kmr_consensus_id_of(&pair->consensus, voter->node),
                           voter->id)) {
            return ours;
        }
    }
    return false;
}

static void consider_always(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    look_for_copies(pair);
    kmr_disks_reconcile(pair);
    kmr_replica_reconcile(step);
    if (pair->down_id[0] != '\0') {
        if (!kmr_inst_is(&pair->consensus.record.owner, pair->down_id) ||
            pair->consensus.record.mode == KMR_MODE_DOWN) {
            pair->down_id[0] = '\0';
            kmr_step_effect(step, KMR_EFFECT_PERSIST);
        } else if (pair->claim != KMR_CLAIM_DOWN &&
                   kmr_claim_blocker(pair, KMR_CLAIM_DOWN) ==
                       KMR_BLOCKER_NONE) {
            kmr_claim_propose(step, KMR_CLAIM_DOWN);
        }
    }
    if (pair->failure_ms != 0 && step->event->now_ms >= pair->failure_ms) {
        pair->failure_ms = 0;
        pair->failure[0] = '\0';
    }
    kmr_liveness_announce_deaths(step);
    kmr_claim_probe(step);
    if ((pair->leaving || keeps_voters(pair)) &&
        pair->claim == KMR_CLAIM_NONE && kmr_claim_voters_wanted(pair) &&
        kmr_claim_blocker(pair, KMR_CLAIM_VOTERS) == KMR_BLOCKER_NONE) {
        kmr_claim_propose(step, KMR_CLAIM_VOTERS);
    }
}

static void consider_idle(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    enum kmr_blocker gate;

    if (kmr_inst_is(&pair->consensus.record.owner, pair->instance) &&
        !pair->consensus.record.owner.dead) {
        kmr_step_transition(step, KMR_PHASE_BOOTING,
                            pair->nonpromotable ? "started by Pacemaker"
                                                : "promoted by Pacemaker");
        if (pair->nonpromotable) {
            kmr_step_tag_transition(step, KMR_REASON_NONPROMOTABLE_START);
        }
        kmr_step_set_timeout(step, pair->timeouts.qemu_start_ms);
        kmr_step_command(step, KMR_COMMAND_CREATE_PRIMARY, 0);
        return;
    }
    if (!pair->promote) {
        pair->deadline_ms = 0;
        gate = kmr_pair_unmanaged_node(pair) ? KMR_BLOCKER_UNMANAGED
                                             : kmr_disks_boot_blocker(pair);
        if (gate != KMR_BLOCKER_NONE) {
            kmr_claim_report_blocker(step, KMR_CLAIM_BOOT, gate);
        } else if (pair->logged_blocker == KMR_BLOCKER_UNMANAGED ||
                   kmr_disks_is_blocker(pair, pair->logged_blocker)) {
            pair->logged_blocker = KMR_BLOCKER_NONE;
            kmr_step_set_reason(pair, KMR_REASON_OTHER, "started by Pacemaker");
        }
        return;
    }
    if (pair->claim != KMR_CLAIM_NONE) {
        if (kmr_step_expired(step)) {
            kmr_step_set_timeout(step,
                                 KMR_ELSEWHERE_MS); /* it is looked at then */
        }
        return;
    }
    gate = kmr_claim_blocker(pair, KMR_CLAIM_BOOT);
    if (gate != KMR_BLOCKER_NONE) {
        kmr_claim_report_blocker(step, KMR_CLAIM_BOOT, gate);
        if (pair->nonpromotable) {
            kmr_nonpromotable_check_start(step, gate);
        }
        return;
    }
    kmr_claim_propose(step, KMR_CLAIM_BOOT);
}

/*
 * A QEMU that hangs never says what it is, and whoever took over from it
 * waits for its end.
 */
static void consider_adopting(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;
    const struct kmr_record *record = &pair->consensus.record;

    if (pair->shutting_down &&
        step->event->now_ms >= pair->shutdown_deadline_ms) {
        kmr_owner_stop_vm(step, "it was to power off, and does not answer");
        return;
    }
    /* The others may know a newer record than our disk; or the only one, if
     * our file is lost: then nobody but they can say whose guest this is. */
    if (!pair->synced || (pair->consensus.lost && record->generation == 0)) {
        return;
    }
    if (kmr_record_was_owner(record, pair->instance)) {
        kmr_step_kill(step, "another instance is the owner");
        kmr_step_tag_transition(step, KMR_REASON_SUPERSEDED);
    } else if (pair->quorate && record->generation != 0 &&
               !record->owner.dead &&
               !kmr_inst_is(&record->owner, pair->instance) &&
               !kmr_inst_is(&record->standby, pair->instance) &&
               step->event->now_ms >= pair->since_ms + KMR_ADOPT_MS) {
        kmr_step_kill(step, "no record names it, and it does not answer");
    } else if (pair->command == KMR_COMMAND_NONE &&
               (pair->deadline_ms == 0 || kmr_step_expired(step))) {
        kmr_step_command(step, KMR_COMMAND_QUERY, 0);
        pair->deadline_ms = 0;
    }
}

static void consider(struct kmr_step *step)
{
    struct kmr_pair *pair = step->pair;

    consider_always(step);
    if (!kmr_pair_owns(pair) && pair->phase != KMR_PHASE_ADOPTING &&
        pair->phase != KMR_PHASE_HANDED_OVER) {
        pair->demoted = false;
    }
    if (pair->phase == KMR_PHASE_STOPPED) {
        return;
    }
    if (pair->phase == KMR_PHASE_IDLE) {
        consider_idle(step);
    } else if (pair->phase == KMR_PHASE_KILLING) {
        if (kmr_step_expired(step)) {
            kmr_step_effect(step, KMR_EFFECT_KILL);
            kmr_step_set_timeout(step, KMR_KILL_MS);
        }
    } else if (pair->phase == KMR_PHASE_ADOPTING) {
        consider_adopting(step);
    } else if (kmr_phase_is_owner(pair->phase)) {
        kmr_owner_reconcile(step);
    } else {
        kmr_standby_reconcile(step);
    }
    if (pair->promote && kmr_pair_owns(pair) &&
        pair->phase != KMR_PHASE_BOOTING && pair->phase != KMR_PHASE_CLAIMED &&
        pair->phase != KMR_PHASE_TAKING_OVER) {
        pair->promote = false;
    }
}

void kmr_pair_step(struct kmr_pair *pair, const struct kmr_event *event,
                   struct kmr_effects *effects)
{
    struct kmr_step step = { pair, event, effects };
    enum kmr_phase before;

    effects->count = 0;
    act(&step);
    kmr_claim_tick(&step);
    do {
        before = pair->phase;
        consider(&step);
    } while (pair->phase != before && effects->count < 8);
    kmr_promote_reconcile(&step);
}
