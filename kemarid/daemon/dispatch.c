/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/dispatch.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <qb/qbdefs.h>
#include <qb/qblog.h>

#include "daemon/local_replica.h"
#include "core/message.h"
#include "core/text.h"

/*
 * Takes one event at a time, lets core/ decide, and carries out the effects.
 * The other files of daemon/ call this one only through `hooks`.
 */

#define KMR_LEAVE_MS 2000u /* for the votes to be given up */
#define TICK_LEAST_MS 5u

static struct turns {
    struct kmr_timer tick;
    enum kmr_claim claim; /* under way since claim_us */
    uint64_t claim_us;
    bool wrong; /* kmr_phase_check_invariant() has been logged */
} per_vm[KMR_VMS_MAX];

static int level_of(const struct kmr_effect *effect)
{
    switch (effect->to) {
    case KMR_PHASE_HOLDING:
    case KMR_PHASE_PRIMARY_LOST:
    case KMR_PHASE_TAKING_OVER:
        return LOG_WARNING;
    default:
        if (effect->from == KMR_PHASE_PROTECTED &&
            effect->to == KMR_PHASE_IDLE) {
            return LOG_ERR;
        }
        return LOG_NOTICE;
    }
}

static void moved(struct kmr_vm *vm, const struct kmr_effect *effect)
{
    qb_log(level_of(effect), "pair %s: %s -> %s (%s)", vm->pair.vm,
           kmr_phase_text(effect->from), kmr_phase_text(effect->to),
           effect->reason);
    kmr_persist_on_transition(vm, effect->to);
    kmr_engine_driver_on_transition(vm);
    kmr_online_verify_on_transition(vm);
    kmr_network_watch_on_transition(vm, effect->to);
    kmr_broadcast_transition(vm->shell, vm->pair.vm, effect);
}

/* An effect that is a message to the group. */
static void say(struct kmr_vm *vm, const struct kmr_effect *effect)
{
    struct kmr_msg msg;

    if (!kmr_message_from_effect(&vm->pair, effect, &msg)) {
        return;
    }
    if (effect->type == KMR_EFFECT_READY) {
        kmr_engine_driver_fill_ready(vm, &msg);
    } else if (effect->type == KMR_EFFECT_DEATH) {
        qb_log(LOG_NOTICE, "pair %s: instance %s is dead (%s)", vm->pair.vm,
               effect->id, effect->reason);
    }
    if (effect->durable) {
        /* R3: an answer leaves when what it says is on disk. */
        kmr_persist_send_when_saved(vm, &msg);
    } else {
        kmr_broadcast_message(vm->shell, &msg);
    }
}

static void act(struct kmr_vm *vm, const struct kmr_effect *effect)
{
    switch (effect->type) {
    case KMR_EFFECT_COMMAND:
        kmr_engine_driver_execute(vm, effect);
        break;
    case KMR_EFFECT_KILL:
        kmr_qemu_kill(vm, effect);
        break;
    case KMR_EFFECT_STORE:
        kmr_local_replica_submit(vm);
        break;
    case KMR_EFFECT_INVITE:
        kmr_standby_invite_send(vm, effect);
        break;
    case KMR_EFFECT_PAXOS:
    case KMR_EFFECT_DEATH:
    case KMR_EFFECT_FROZEN:
    case KMR_EFFECT_READY:
    case KMR_EFFECT_REFUSE:
    case KMR_EFFECT_DROP:
    case KMR_EFFECT_HANDOVER:
    case KMR_EFFECT_TAKEOVER:
        say(vm, effect);
        break;
    case KMR_EFFECT_TRANSITION:
        moved(vm, effect);
        break;
    case KMR_EFFECT_LOG:
        qb_log(LOG_WARNING, "pair %s: %s: %s", vm->pair.vm,
               kmr_phase_text(vm->pair.phase), effect->reason);
        break;
    case KMR_EFFECT_PERSIST:
        break; /* after the step, with the pair as it is then */
    case KMR_EFFECT_BUG:
        qb_log(LOG_CRIT, "pair %s: BUG: %s -> %s: %s", vm->pair.vm,
               kmr_phase_text(effect->from), kmr_phase_text(effect->to),
               effect->reason);
        abort();
    }
}

static void on_tick(void *data)
{
    struct kmr_vm *vm = data;
    struct kmr_event event = { .type = KMR_EVENT_TICK };

    kmr_vm_step(vm, &event);
}

static void end_if_left(struct kmr_daemon *shell)
{
    for (unsigned i = 0; i < shell->vm_count; i++) {
        if (!kmr_pair_has_left(&shell->vms[i]->pair)) {
            return;
        }
    }
    kmr_loop_stop();
}

static void stay_no_longer(void *data)
{
    (void)data;
    qb_log(LOG_WARNING, "ends, but keeps its votes: the others did not agree "
                        "in time to remove them");
    kmr_loop_stop();
}

/* How long agreement took, fsyncs included. */
static void time_claim(struct kmr_vm *vm, uint64_t begun_us)
{
    const struct kmr_record *record = &vm->pair.consensus.record;
    enum kmr_claim now = vm->pair.claim;

    if (now == OWN(vm).claim) {
        return;
    }
    if (OWN(vm).claim != KMR_CLAIM_NONE) {
        qb_log(LOG_INFO,
               "pair %s: claim to %s settled in %" PRIu64
               " us: generation %" PRIu64 ", %s, %u voters",
               vm->pair.vm, kmr_claim_text(OWN(vm).claim),
               kmr_now_us() - OWN(vm).claim_us, record->generation,
               kmr_mode_text(record->mode), kmr_record_voters(record));
    }
    OWN(vm).claim = now;
    OWN(vm).claim_us = begun_us;
}

/* The simulator has never seen one: whoever gets this has found a fault. */
static void check_phase(struct kmr_vm *vm)
{
    const char *wrong = kmr_phase_check_invariant(&vm->pair);

    if (wrong && !OWN(vm).wrong) {
        kmr_recorder_write(vm->shell->recorder, KMR_RECORDING);
        qb_log(LOG_ERR,
               "pair %s: a fault of kemarid: it is %s, and %s. Please report "
               "it, with " KMR_RECORDING,
               vm->pair.vm, kmr_phase_text(vm->pair.phase), wrong);
    }
    OWN(vm).wrong = wrong != NULL;
}

static void turn(struct kmr_vm *vm, struct kmr_event *event)
{
    static struct kmr_effects effects; /* too large for the stack */
    static bool turning;
    enum kmr_phase phase = vm->pair.phase;
    enum kmr_want want = vm->pair.want;
    enum kmr_run_state run = vm->pair.fault.run;
    bool stranger = vm->pair.unmanaged;
    uint64_t generation = vm->pair.consensus.record.generation;
    uint64_t begun_us = kmr_now_us();

    assert(!turning && !kmr_loop_in_source_callback());
    turning = true;
    if (event->type == KMR_EVENT_REAPED) {
        kmr_engine_driver_reset(vm);
        kmr_guest_watch_reset(vm);
        kmr_standby_invite_cancel(vm);
    }
    event->now_ms = kmr_now_ms();
    kmr_new_uuid(event->fresh);
    kmr_recorder_begin(vm->shell->recorder, &vm->pair, event);
    kmr_pair_step(&vm->pair, event, &effects);
    kmr_recorder_end(vm->shell->recorder, &vm->pair, effects.count > 0);
    time_claim(vm, begun_us);
    if (!kmr_pair_is_dormant(&vm->pair)) {
        vm->active_ms = event->now_ms;
    }
    for (unsigned i = 0; i < effects.count; i++) {
        act(vm, &effects.list[i]);
    }
    kmr_persist_save(vm);
    kmr_timer_start_at(&OWN(vm).tick, kmr_pair_deadline(&vm->pair),
                       TICK_LEAST_MS, on_tick, vm);
    kmr_engine_driver_ensure_polling(vm);
    check_phase(vm);
    if (vm->pair.phase != phase || vm->pair.want != want ||
        vm->pair.fault.run != run || vm->pair.unmanaged != stranger) {
        kmr_status_schedule(vm->shell);
    }
    if (event->type == KMR_EVENT_REPLICA || event->type == KMR_EVENT_DAMAGE) {
        kmr_status_schedule(vm->shell);
    }
    kmr_node_attrs_schedule(vm, vm->pair.phase != phase);
    if (vm->pair.phase != phase ||
        vm->pair.consensus.record.generation != generation) {
        kmr_host_health_schedule(vm->shell);
    }
    kmr_pending_request_check(vm);
    kmr_self_fence_check(vm->shell);
    if (vm->shell->ending) {
        end_if_left(vm->shell);
    }
    turning = false;
}

void kmr_dispatch_shutdown(struct kmr_daemon *shell)
{
    struct kmr_event event = { .type = KMR_EVENT_LEAVE };
    static struct kmr_timer timer;

    if (shell->ending || !shell->group.joined || !shell->group.quorate) {
        kmr_loop_stop();
        return;
    }
    kmr_timer_start(&timer, KMR_LEAVE_MS, stay_no_longer, NULL);
    kmr_vm_step_all(shell, &event);
    shell->ending = true;
    kmr_status_schedule(shell); /* it votes no more */
    end_if_left(shell);
}

/* ---- what is below calls up ---- */

/* Somebody spoke of a VM that was not known here. */
static void met(struct kmr_vm *vm)
{
    kmr_persist_load(vm);
    kmr_membership_replay(vm);
    kmr_qemu_check_unmanaged(vm);
    kmr_status_schedule(vm->shell); /* others wait for us to have looked */
}

/*
 * The VM's files stay, and met() reads them if its name returns. So for the
 * consensus this is a restart of kemarid: no promise is lost (R3).
 */
static bool forget(struct kmr_vm *vm)
{
    /* libvirt may still carry out a start that was given up. */
    if (vm->life.abandoned[0][0] != '\0' || !kmr_persist_is_clean(vm)) {
        return false;
    }
    qb_log(LOG_INFO, "pair %s: forgotten, to make room", vm->pair.vm);
    kmr_qemu_disconnect(vm);
    kmr_frame_relay_close(vm);
    kmr_local_replica_detach(vm);
    kmr_status_detach(vm);
    kmr_timer_stop(&OWN(vm).tick);
    memset(&OWN(vm), 0, sizeof(OWN(vm)));
    return true;
}

static void left(struct kmr_daemon *shell)
{
    kmr_membership_on_cpg_members(NULL, 0, shell);
}

const struct kmr_hooks kmr_dispatch_hooks = {
    .turn = turn,
    .met = met,
    .forget = forget,
    .left = left,
    .monitor = &kmr_qemu_events_ops,
};

void kmr_dispatch_on_state_written(const char *name, uint64_t ticket, int err,
                                   void *user)
{
    struct kmr_daemon *shell = user;

    if (kmr_persist_on_written(shell, name, ticket, err)) {
        kmr_status_schedule(shell); /* now it may have a vote */
    }
}

int kmr_dispatch_load(struct kmr_daemon *shell)
{
    int err = kmr_persist_load_all(shell);

    for (unsigned i = 0; !err && i < shell->vm_count; i++) {
        kmr_membership_replay(shell->vms[i]);
        kmr_qemu_check_unmanaged(shell->vms[i]);
    }
    return err;
}
