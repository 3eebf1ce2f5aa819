/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Each node has a health color, as in Pacemaker's node health: green, yellow or
 * red. This file publishes the local color, and collects those of the other
 * nodes. It asks core/health.c which guests should leave this node, and starts
 * their handovers or takeovers.
 *
 * Both move a guest to its standby: a handover with its present state, a
 * takeover from the last checkpoint. A "verdict" is the action recommended for
 * a hardware error, and a "pair" is a VM's state machine (core/pair.h).
 */
#include "daemon/host_health.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "cluster/attr.h"
#include "cluster/attrwatch.h"
#include "common/clock.h"
#include "common/config.h"
#include "common/file.h"
#include "core/move_history.h"
#include "core/network.h"
#include "core/text.h"
#include "daemon/broadcast.h"
#include "daemon/node_attrs.h"
#include "state/statefile.h"

#define COALESCE_MS 5u      /* Changes within this time share a message. */
#define DEADLINE_MIN_MS 50u /* A past deadline must not cause a busy loop. */

/* ---- publishing ---- */

void kmr_host_health_send(struct kmr_daemon *daemon)
{
    struct kmr_msg msg = { .type = KMR_MSG_HEALTH };

    msg.health = &daemon->health->local;
    kmr_text_set(msg.health->replication_address,
                 sizeof(msg.health->replication_address),
                 daemon->config.replication_address);
    if (daemon->group.joined) {
        kmr_broadcast_message(daemon, &msg);
    }
}

static void send_now(void *daemon)
{
    kmr_host_health_send(daemon);
}

static void notify_vm(struct kmr_vm *vm, const char *node, enum kmr_color color)
{
    struct kmr_event event = { .type = KMR_EVENT_HEALTH,
                               .health.color = color };

    kmr_text_set(event.health.node, sizeof(event.health.node), node);
    kmr_vm_step(vm, &event);
}

static void notify_all_vms(struct kmr_daemon *daemon, const char *node,
                           enum kmr_color color)
{
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        notify_vm(daemon->vms[i], node, color);
    }
    kmr_host_health_schedule(daemon);
}

void kmr_host_health_replay(struct kmr_vm *vm)
{
    struct kmr_daemon *daemon = vm->daemon;

    notify_vm(vm, daemon->config.node_name, daemon->health->core.color);
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        if (daemon->health->members[i] && daemon->group.members[i].name[0]) {
            notify_vm(vm, daemon->group.members[i].name,
                      (enum kmr_color)daemon->health->members[i]->color);
        }
    }
}

void kmr_host_health_publish(struct kmr_daemon *daemon)
{
    struct kmr_host_health *health = daemon->health;
    const char *reason = health->core.reason;
    enum kmr_color color = health->core.color;
    struct kmr_node_health *local = &health->local;

    local->color = (uint8_t)color;
    kmr_text_set(local->reason, sizeof(local->reason), reason);
    /* Start the timer, unless it is armed already. */
    if (!health->send_timer.due_ms) {
        kmr_timer_start(&health->send_timer, COALESCE_MS, send_now, daemon);
    }
    if (color == health->published) {
        /* A green node's new reason is not worth a write to the CIB. */
        if (kmr_color_rank(color) >= kmr_color_rank(KMR_COLOR_YELLOW)) {
            kmr_node_attrs_set_later(daemon, "kemari-health", local->reason);
        }
        return;
    }
    qb_log(color == KMR_COLOR_GREEN ? LOG_NOTICE : LOG_WARNING,
           "health: %s -> %s (%s)", kmr_color_text(health->published),
           kmr_color_text(color), reason);
    kmr_broadcast_event(daemon, "", kmr_color_text(health->published),
                        kmr_color_text(color), reason);
    health->published = color;
    /* Pacemaker evaluates #health-*. The second attribute shows the reason. */
    kmr_node_attrs_set_later(daemon, "#health-kemari",
                             color == KMR_COLOR_NONE ? NULL
                                                     : kmr_color_text(color));
    kmr_node_attrs_set_later(daemon, "kemari-health", local->reason);
    notify_all_vms(daemon, daemon->config.node_name, color);
}

/* ---- decisions ---- */

static int by_priority(const void *a, const void *b)
{
    const struct kmr_vm *const *left = a, *const *right = b;
    unsigned l = kmr_config_rank(&(*left)->daemon->config, (*left)->pair.vm);
    unsigned r = kmr_config_rank(&(*right)->daemon->config, (*right)->pair.vm);

    return l < r ? -1 : l > r ? 1 : strcmp((*left)->pair.vm, (*right)->pair.vm);
}

/* Extracts what the health policy needs to know about a pair. */
static void summarize_pair(const struct kmr_vm *vm,
                           struct kmr_health_pair *ret_pair)
{
    const struct kmr_pair *pair = &vm->pair;
    const struct kmr_record *record = &pair->consensus.record;
    const struct kmr_peer *peer = kmr_pair_peer(pair, record->standby.node);
    /* The guest runs without a standby (DEGRADED), or with one (PAIRED). */
    bool runs =
        record->mode == KMR_MODE_DEGRADED || record->mode == KMR_MODE_PAIRED;
    bool paired = record->mode == KMR_MODE_PAIRED && !record->standby.dead;

    *ret_pair = (struct kmr_health_pair){
        .vm = pair->vm,
        .owner = runs && !record->owner.dead ? record->owner.node : "",
        .standby = paired && peer ? record->standby.node : "",
        .standby_color = paired && peer ? peer->color : KMR_COLOR_NONE,
        .owns = kmr_pair_hosts_guest(pair),
        .adopting = pair->phase == KMR_PHASE_ADOPTING,
        .follows =
            kmr_pair_hosts_standby(pair) || pair->phase == KMR_PHASE_SPARE,
        .nonpromotable = pair->nonpromotable,
        .no_network = pair->network.move == KMR_NETWORK_MOVE_REFUSED,
        .sick = paired && peer && peer->side.fault != KMR_SIDE_NONE,
        .mismatched = pair->demand.mismatched,
        /* A move can start if no vote is in progress. */
        .ready =
            pair->phase == KMR_PHASE_PROTECTED && pair->claim == KMR_CLAIM_NONE,
        .busy = pair->handover_wanted ||
                pair->phase == KMR_PHASE_HANDING_OVER ||
                pair->phase == KMR_PHASE_HANDED_OVER,
    };
}

void kmr_host_health_log(struct kmr_daemon *daemon, enum kmr_verdict verdict,
                         const char *scope, const char *reason)
{
    struct kmr_node_health *local = &daemon->health->local;
    struct kmr_health_log_entry *entry;

    if (verdict == KMR_VERDICT_NOTE && local->count != 0 &&
        local->log[local->count - 1].verdict == KMR_VERDICT_NOTE) {
        /* Informational reports must not push out the important entries. */
        local->count--;
    } else if (local->count == KMR_HEALTH_LOG_MAX) {
        memmove(&local->log[0], &local->log[1],
                (KMR_HEALTH_LOG_MAX - 1) * sizeof(local->log[0]));
        local->count--;
    }
    entry = &local->log[local->count++];
    memset(entry, 0, sizeof(*entry));
    entry->time_us = kmr_wall_us();
    entry->verdict = (uint8_t)verdict;
    entry->color = (uint8_t)daemon->health->core.color;
    kmr_text_set(entry->scope, sizeof(entry->scope), scope);
    kmr_text_set(entry->reason, sizeof(entry->reason), reason);
}

/* Sets the node attribute kemari-VM-health. NULL deletes it. */
static void set_vm_attr(struct kmr_vm *vm, const char *text)
{
    char name[KMR_ATTR_NAME_MAX];

    vm->health_attr_cleared = text == NULL;
    snprintf(name, sizeof(name), "kemari-%s-health", vm->pair.vm);
    kmr_node_attrs_set_later(vm->daemon, name, text);
}

/* Starts a handover, or asks the standby to take over. */
static void start_move(struct kmr_vm *vm,
                       const struct kmr_health_decision *decision)
{
    struct kmr_daemon *daemon = vm->daemon;
    struct kmr_msg msg = { .type = KMR_MSG_MOVING };
    struct kmr_event step = { .type = KMR_EVENT_HANDOVER };

    daemon->health->local.moves++;
    kmr_text_set(msg.vm, sizeof(msg.vm), vm->pair.vm);
    kmr_text_set(msg.reason, sizeof(msg.reason), decision->reason);
    /* The other nodes must learn the cause before they vote on the move. */
    kmr_broadcast_message(daemon, &msg);
    kmr_text_set(step.reason, sizeof(step.reason), "health: ");
    kmr_text_add(step.reason, sizeof(step.reason), decision->reason);
    if (decision->action == KMR_HEALTH_ACTION_HANDOVER) {
        kmr_vm_step(vm, &step);
        return;
    }
    msg.type = KMR_MSG_TAKEOVER;
    kmr_text_set(msg.reason, sizeof(msg.reason), step.reason);
    kmr_broadcast_message(daemon, &msg);
}

/* Logs and publishes a decision, and starts the move that it calls for. */
static void execute_decision(struct kmr_daemon *daemon,
                             const struct kmr_health_decision *decision)
{
    struct kmr_vm *vm = kmr_vm_lookup(daemon, decision->vm, false);
    const char *action = kmr_health_action_text(decision->action);
    char text[KMR_REASON_MAX + 32], scope[KMR_SCOPE_MAX];

    if (!vm) {
        return;
    }
    if (decision->action == KMR_HEALTH_ACTION_DROP) {
        struct kmr_event drop = { .type = KMR_EVENT_DROP };

        kmr_text_set(drop.drop.id, sizeof(drop.drop.id), vm->pair.instance);
        kmr_text_set(drop.reason, sizeof(drop.reason), decision->reason);
        kmr_vm_step(vm, &drop);
        return;
    }
    /*
     * A guest that only waits for its turn to move is no cause for a warning.
     */
    qb_log(decision->action == KMR_HEALTH_ACTION_STAY &&
                   decision->stay == KMR_STAY_QUEUED
               ? LOG_INFO
               : LOG_WARNING,
           "pair %s: health: %s (%s)", vm->pair.vm, action, decision->reason);
    if (decision->action == KMR_HEALTH_ACTION_MOVED) {
        return; /* The event log already has the pair's transitions. */
    }
    kmr_broadcast_event(daemon, vm->pair.vm, kmr_phase_text(vm->pair.phase),
                        action, decision->reason);
    snprintf(text, sizeof(text), "%s: %s", action, decision->reason);
    set_vm_attr(vm, text);
    snprintf(scope, sizeof(scope), "pair:%.50s", vm->pair.vm);
    kmr_host_health_log(daemon,
                        decision->action == KMR_HEALTH_ACTION_TAKEOVER
                            ? KMR_VERDICT_TAKEOVER
                            : KMR_VERDICT_MOVE_PAIR,
                        scope, text);
    if (decision->action != KMR_HEALTH_ACTION_STAY) {
        start_move(vm, decision);
    }
}

/* ---- move history: /run/kemari/VM.moves survives a restart ---- */

#define SUFFIX ".moves"

static void save_move_history(struct kmr_daemon *daemon)
{
    for (unsigned i = 0; i < KMR_HEALTH_VMS_MAX; i++) {
        struct kmr_health_vm *entry = &daemon->health->core.vms[i];
        char name[KMR_VM_MAX + sizeof(SUFFIX)], text[KMR_MOVE_HISTORY_TEXT_MAX];

        if (!entry->changed) {
            continue;
        }
        kmr_move_history_format(entry, daemon->boot, text, sizeof(text));
        snprintf(name, sizeof(name), "%s" SUFFIX, entry->vm);
        kmr_statefile_write(daemon->run_writer, name, text[0] ? text : NULL);
        entry->changed = false;
    }
}

static void load_move_history(struct kmr_daemon *daemon)
{
    g_auto(GStrv) files = kmr_file_list(KMR_RUN_DIR);

    for (char **file = files; *file; file++) {
        size_t len = strlen(*file), end = strlen(SUFFIX);
        char vm[KMR_VM_MAX], *text = NULL;
        const char *reason = "cannot read the file";

        if (len <= end || len - end >= KMR_VM_MAX ||
            strcmp(*file + len - end, SUFFIX) != 0) {
            continue;
        }
        snprintf(vm, sizeof(vm), "%.*s", (int)(len - end), *file);
        if (kmr_statefile_read(KMR_RUN_DIR, *file, &text) == 0) {
            reason = kmr_move_history_parse(&daemon->health->core, vm,
                                            daemon->boot, text, kmr_now_ms());
        }
        free(text);
        if (reason) {
            qb_log(LOG_WARNING,
                   KMR_RUN_DIR "/%s: %s; ignoring the move history", *file,
                   reason);
        }
    }
}

/* ---- evaluation ---- */

static void on_timer(void *daemon)
{
    kmr_host_health_evaluate(daemon);
}

/* Returns true if kemari-VM-health should be deleted, whoever has set it. */
static bool vm_attr_is_obsolete(const struct kmr_vm *vm)
{
    struct kmr_health *core = &vm->daemon->health->core;
    const struct kmr_health_vm *entry = kmr_health_vm(core, vm->pair.vm);

    if (!kmr_pair_hosts_guest(&vm->pair)) {
        return true;
    }
    /*
     * With the guest still here, the attribute is obsolete once the guest is
     * protected, the node is not yellow or red, and no move is held back
     * (`stay`) or requested (`command`).
     */
    return vm->pair.phase == KMR_PHASE_PROTECTED &&
           (core->color == KMR_COLOR_GREEN || core->color == KMR_COLOR_NONE) &&
           (!entry || (entry->stay == KMR_STAY_NONE &&
                       entry->command == KMR_VERDICT_NOTE));
}

void kmr_host_health_evaluate(struct kmr_daemon *daemon)
{
    struct kmr_host_health *health = daemon->health;
    static struct kmr_health_pair pairs[KMR_VMS_MAX];
    static struct kmr_health_out out;
    struct kmr_vm *vms[KMR_VMS_MAX];
    bool more;

    if (health->evaluating) {
        return; /* A decision caused this call. Another evaluation follows. */
    }
    health->evaluating = true;
    memcpy(vms, daemon->vms, daemon->vm_count * sizeof(vms[0]));
    qsort(vms, daemon->vm_count, sizeof(vms[0]), by_priority);
    /* Decisions come in batches. Each batch may change the pairs' states. */
    do {
        for (unsigned i = 0; i < daemon->vm_count; i++) {
            summarize_pair(vms[i], &pairs[i]);
        }
        more = kmr_health_evaluate(&health->core, pairs, daemon->vm_count,
                                   kmr_now_ms(), &out);
        health->decided_us = kmr_now_us();
        save_move_history(daemon); /* A move is recorded before it starts. */
        for (unsigned i = 0; i < out.count; i++) {
            execute_decision(daemon, &out.list[i]);
        }
    } while (more);
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        if (!vms[i]->health_attr_cleared && vm_attr_is_obsolete(vms[i])) {
            set_vm_attr(vms[i], NULL);
        }
    }
    health->evaluating = false;
    kmr_host_health_publish(daemon);
    kmr_timer_start_at(&health->deadline_timer,
                       kmr_health_deadline(&health->core), DEADLINE_MIN_MS,
                       on_timer, daemon);
}

void kmr_host_health_schedule(struct kmr_daemon *daemon)
{
    if (daemon->health && !daemon->health->evaluate_timer.due_ms) {
        kmr_timer_start(&daemon->health->evaluate_timer, 0, on_timer, daemon);
    }
}

/* ---- QEMU's events ---- */

/*
 * Under KVM the engine itself reports a lost guest page, and this function only
 * repeats its request. But the engine does not see failures in QEMU's own
 * memory, or injected ones.
 */
void kmr_host_health_on_memory_failure(struct kmr_vm *vm, bool guest,
                                       const char *action,
                                       const char *description)
{
    struct kmr_daemon *daemon = vm->daemon;
    char text[KMR_REASON_MAX] = "memory failure: ";
    enum kmr_verdict verdict = kmr_health_memory_verdict(guest, action);

    kmr_text_add(text, sizeof(text), description);
    daemon->health->local.memory_failures++;
    qb_log(LOG_ERR, "pair %s: %s", vm->pair.vm, text);
    kmr_broadcast_event(daemon, vm->pair.vm, kmr_phase_text(vm->pair.phase),
                        kmr_verdict_text(verdict), text);
    kmr_health_memory_failed(&daemon->health->core, vm->pair.vm, verdict, text);
    kmr_host_health_evaluate(daemon);
}

/* ---- other nodes ---- */

void kmr_host_health_on_message(struct kmr_daemon *daemon,
                                struct kmr_member *node,
                                const struct kmr_msg *msg)
{
    unsigned index = (unsigned)(node - daemon->group.members);
    struct kmr_node_health **slot = &daemon->health->members[index];
    bool changed;

    if (node->nodeid == daemon->group.nodeid) {
        return;
    }
    if (msg->type == KMR_MSG_MOVING) {
        qb_log(LOG_NOTICE, "pair %s: %s is moving the guest away (health: %s)",
               msg->vm, msg->node, msg->reason);
        kmr_health_moving(&daemon->health->core, msg->vm, msg->node,
                          kmr_now_ms());
        kmr_host_health_schedule(daemon);
        return;
    }
    changed = !*slot || (*slot)->color != msg->health->color;
    if (!*slot) {
        *slot = malloc(sizeof(**slot));
    }
    if (*slot) {
        **slot = *msg->health;
    }
    if (changed) {
        qb_log(LOG_NOTICE, "health of %s: %s (%s)", msg->node,
               kmr_color_text((enum kmr_color)msg->health->color),
               msg->health->reason);
        notify_all_vms(daemon, msg->node, (enum kmr_color)msg->health->color);
    }
}

void kmr_host_health_on_member_left(struct kmr_daemon *daemon,
                                    struct kmr_member *node)
{
    unsigned index = (unsigned)(node - daemon->group.members);

    if (daemon->health->members[index]) {
        free(daemon->health->members[index]);
        daemon->health->members[index] = NULL;
        notify_all_vms(daemon, node->name, KMR_COLOR_NONE);
    }
}

const struct kmr_node_health *kmr_host_health_get(
    const struct kmr_daemon *daemon, int index)
{
    return index < 0 ? &daemon->health->local : daemon->health->members[index];
}

/* ---- startup and shutdown ---- */

static void attrd_restarted(void *user)
{
    struct kmr_daemon *daemon = user;

    qb_log(LOG_NOTICE,
           "pacemaker-attrd has restarted; rewriting all node attributes");
    kmr_attr_rewrite(daemon->attr);
}

void kmr_host_health_start(struct kmr_daemon *daemon)
{
    struct kmr_host_health *health = g_new0(struct kmr_host_health, 1);

    kmr_health_init(&health->core, daemon->config.node_name);
    health->core.limits = daemon->config.moves;
    strcpy(health->local.sources, "{}"); /* No error source is known yet. */
    daemon->health = health;
    load_move_history(daemon);
    health->attrd = kmr_attrwatch_start(NULL, attrd_restarted, daemon);
}

void kmr_host_health_stop(struct kmr_daemon *daemon)
{
    struct kmr_host_health *health = daemon->health;

    kmr_timer_stop(&health->deadline_timer);
    kmr_timer_stop(&health->evaluate_timer);
    kmr_timer_stop(&health->send_timer);
    kmr_attrwatch_stop(health->attrd);
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        free(daemon->health->members[i]);
    }
    g_free(health);
    daemon->health = NULL;
}
