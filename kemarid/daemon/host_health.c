/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <qb/qbdefs.h>
#include <qb/qblog.h>

#include "core/move_history.h"
#include "core/text.h"
#include "daemon/host_health.h"
#include "cluster/attrwatch.h"
#include "common/file.h"

/* Guests leave a node that is about to fail. core/health.c decides which. */

#define SOON_MS 5u /* what there is to tell others is collected so long */
#define LEAST_MS 50u

static struct health {
    bool cleared; /* we have removed its attribute of health */
} per_vm[KMR_VMS_MAX];
static struct kmr_node_health *nodes[KMR_GROUP_MAX]; /* as group.members */
static struct kmr_attrwatch *attrd;
static bool looking; /* a look is under way */
static struct kmr_timer look_timer, send_timer;

/* ---- what everybody is told ---- */

void kmr_host_health_send(struct kmr_daemon *shell)
{
    struct kmr_msg msg = { .type = KMR_MSG_HEALTH };

    msg.health = &shell->health->own;
    kmr_text_set(msg.health->replication_address,
                 sizeof(msg.health->replication_address),
                 shell->config.replication_address);
    if (shell->group.joined) {
        kmr_broadcast_message(shell, &msg);
    }
}

static void send_now(void *shell)
{
    kmr_host_health_send(shell);
}

static void tell(struct kmr_vm *vm, const char *node, enum kmr_color colour)
{
    struct kmr_event event = { .type = KMR_EVENT_HEALTH,
                               .health.color = colour };

    kmr_text_set(event.health.node, sizeof(event.health.node), node);
    kmr_vm_step(vm, &event);
}

static void tell_all(struct kmr_daemon *shell, const char *node,
                     enum kmr_color colour)
{
    for (unsigned i = 0; i < shell->vm_count; i++) {
        tell(shell->vms[i], node, colour);
    }
    kmr_host_health_schedule(shell);
}

void kmr_host_health_replay(struct kmr_vm *vm)
{
    struct kmr_daemon *shell = vm->shell;

    tell(vm, shell->config.node_name, shell->health->core.color);
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        if (nodes[i] && shell->group.members[i].name[0]) {
            tell(vm, shell->group.members[i].name,
                 (enum kmr_color)nodes[i]->color);
        }
    }
}

void kmr_host_health_publish(struct kmr_daemon *shell)
{
    struct kmr_host_health *health = shell->health;
    const char *why = health->core.reason;
    enum kmr_color colour = health->core.color;
    struct kmr_node_health *own = &health->own;

    own->color = (uint8_t)colour;
    kmr_text_set(own->reason, sizeof(own->reason), why);
    if (!send_timer.due_ms) {
        kmr_timer_start(&send_timer, SOON_MS, send_now, shell);
    }
    if (colour == health->told) {
        /* each write is a write to the cluster's database: not what a green
         * node notes */
        if (kmr_color_rank(colour) >= kmr_color_rank(KMR_COLOR_YELLOW)) {
            kmr_node_attrs_set_later(shell, "kemari-health", own->reason);
        }
        return;
    }
    qb_log(colour == KMR_COLOR_GREEN ? LOG_NOTICE : LOG_WARNING,
           "health: %s -> %s (%s)", kmr_color_text(health->told),
           kmr_color_text(colour), why);
    kmr_broadcast_event(shell, "", kmr_color_text(health->told),
                        kmr_color_text(colour), why);
    health->told = colour;
    kmr_node_attrs_set_later(shell, "#health-kemari",
                             colour == KMR_COLOR_NONE ? NULL
                                                      : kmr_color_text(colour));
    kmr_node_attrs_set_later(shell, "kemari-health", own->reason);
    tell_all(shell, shell->config.node_name, colour);
}

/* ---- decisions ---- */

static unsigned rank_of(const struct kmr_daemon *shell, const char *vm)
{
    char list[KMR_CONFIG_LINE_MAX], *rest = NULL;
    unsigned rank = 0;

    kmr_text_set(list, sizeof(list), shell->config.priority);
    for (char *name = strtok_r(list, " ,", &rest); name;
         name = strtok_r(NULL, " ,", &rest), rank++) {
        if (strcmp(name, vm) == 0) {
            return rank;
        }
    }
    return UINT32_MAX;
}

static int by_priority(const void *a, const void *b)
{
    const struct kmr_vm *const *left = a, *const *right = b;
    unsigned l = rank_of((*left)->shell, (*left)->pair.vm);
    unsigned r = rank_of((*right)->shell, (*right)->pair.vm);

    return l < r ? -1 : l > r ? 1 : strcmp((*left)->pair.vm, (*right)->pair.vm);
}

static void view(const struct kmr_vm *vm, struct kmr_health_pair *ret_pair)
{
    const struct kmr_pair *pair = &vm->pair;
    const struct kmr_record *record = &pair->consensus.record;
    const struct kmr_peer *peer = kmr_pair_peer(pair, record->standby.node);
    bool runs =
        record->mode == KMR_MODE_DEGRADED || record->mode == KMR_MODE_PAIRED;
    bool paired = record->mode == KMR_MODE_PAIRED && !record->standby.dead;

    *ret_pair = (struct kmr_health_pair){
        .vm = pair->vm,
        .owner = runs && !record->owner.dead ? record->owner.node : "",
        .standby = paired && peer ? record->standby.node : "",
        .standby_color = paired && peer ? peer->color : KMR_COLOR_NONE,
        .owns = kmr_pair_hosts_guest(pair),
        .nonpromotable = pair->nonpromotable,
        .no_network = pair->network.move == KMR_NET_MOVE_REFUSED,
        .ready = pair->phase == KMR_PHASE_PROTECTED && !pair->replacing &&
                 pair->claim == KMR_CLAIM_NONE,
        .busy = pair->phase == KMR_PHASE_HANDING_OVER ||
                pair->phase == KMR_PHASE_HANDED_OVER,
    };
}

void kmr_host_health_log(struct kmr_daemon *shell, enum kmr_verdict verdict,
                         const char *scope, const char *reason)
{
    struct kmr_node_health *own = &shell->health->own;
    struct kmr_health_log_entry *said;

    if (verdict == KMR_VERDICT_NOTE && own->count != 0 &&
        own->log[own->count - 1].verdict == KMR_VERDICT_NOTE) {
        own->count--; /* many of these push out nothing of weight */
    } else if (own->count == KMR_HEALTH_LOG_MAX) {
        memmove(&own->log[0], &own->log[1],
                (KMR_HEALTH_LOG_MAX - 1) * sizeof(own->log[0]));
        own->count--;
    }
    said = &own->log[own->count++];
    memset(said, 0, sizeof(*said));
    said->time_us = kmr_wall_us();
    said->verdict = (uint8_t)verdict;
    said->color = (uint8_t)shell->health->core.color;
    kmr_text_set(said->scope, sizeof(said->scope), scope);
    kmr_text_set(said->reason, sizeof(said->reason), reason);
}

static void set_said(struct kmr_vm *vm, const char *text)
{
    char name[KMR_ATTR_NAME_MAX];

    OWN(vm).cleared = text == NULL;
    snprintf(name, sizeof(name), "kemari-%s-health", vm->pair.vm);
    kmr_node_attrs_set_later(vm->shell, name, text);
}

static void order(struct kmr_vm *vm, const struct kmr_health_decision *decision)
{
    struct kmr_daemon *shell = vm->shell;
    struct kmr_msg msg = { .type = KMR_MSG_MOVING };
    struct kmr_event step = { .type = KMR_EVENT_HANDOVER };

    shell->health->own.moves++;
    kmr_text_set(msg.vm, sizeof(msg.vm), vm->pair.vm);
    kmr_text_set(msg.reason, sizeof(msg.reason), decision->reason);
    kmr_broadcast_message(shell, &msg); /* before the claim that it leads to */
    kmr_text_set(step.reason, sizeof(step.reason), "health: ");
    kmr_text_add(step.reason, sizeof(step.reason), decision->reason);
    if (decision->action == KMR_HEALTH_ACTION_HANDOVER) {
        kmr_vm_step(vm, &step);
        return;
    }
    msg.type = KMR_MSG_TAKEOVER;
    kmr_text_set(msg.reason, sizeof(msg.reason), step.reason);
    kmr_broadcast_message(shell, &msg);
}

static void act(struct kmr_daemon *shell,
                const struct kmr_health_decision *decision)
{
    struct kmr_vm *vm = kmr_vm_lookup(shell, decision->vm, false);
    const char *what = kmr_health_action_text(decision->action);
    char text[KMR_REASON_MAX + 32], scope[KMR_SCOPE_MAX];

    if (!vm) {
        return;
    }
    qb_log(decision->action == KMR_HEALTH_ACTION_STAY &&
                   decision->stay == KMR_STAY_QUEUED
               ? LOG_INFO
               : LOG_WARNING,
           "pair %s: health: %s (%s)", vm->pair.vm, what, decision->reason);
    if (decision->action == KMR_HEALTH_ACTION_MOVED) {
        return; /* the transitions say so */
    }
    kmr_broadcast_event(shell, vm->pair.vm, kmr_phase_text(vm->pair.phase),
                        what, decision->reason);
    snprintf(text, sizeof(text), "%s: %s", what, decision->reason);
    set_said(vm, text);
    snprintf(scope, sizeof(scope), "pair:%.50s", vm->pair.vm);
    kmr_host_health_log(shell,
                        decision->action == KMR_HEALTH_ACTION_TAKEOVER
                            ? KMR_VERDICT_TAKEOVER
                            : KMR_VERDICT_MOVE_PAIR,
                        scope, text);
    if (decision->action != KMR_HEALTH_ACTION_STAY) {
        order(vm, decision);
    }
}

/* ---- what a restart must not forget: /run/kemari/VM.moves ---- */

#define SUFFIX ".moves"

static void keep_moves(struct kmr_daemon *shell)
{
    for (unsigned i = 0; i < KMR_HEALTH_VMS_MAX; i++) {
        struct kmr_health_vm *entry = &shell->health->core.vms[i];
        char name[KMR_VM_MAX + sizeof(SUFFIX)], text[KMR_MOVE_HISTORY_TEXT_MAX];

        if (!entry->changed) {
            continue;
        }
        kmr_move_history_format(entry, shell->boot, text, sizeof(text));
        snprintf(name, sizeof(name), "%s" SUFFIX, entry->vm);
        kmr_statefile_write(shell->pids, name, text[0] ? text : NULL);
        entry->changed = false;
    }
}

static void read_moves(struct kmr_daemon *shell)
{
    g_auto(GStrv) files = kmr_file_list(KMR_RUN_DIR);

    for (char **file = files; *file; file++) {
        size_t len = strlen(*file), end = strlen(SUFFIX);
        char vm[KMR_VM_MAX], *text = NULL;
        const char *why = "can't be read";

        if (len <= end || len - end >= KMR_VM_MAX ||
            strcmp(*file + len - end, SUFFIX) != 0) {
            continue;
        }
        snprintf(vm, sizeof(vm), "%.*s", (int)(len - end), *file);
        if (kmr_statefile_read(KMR_RUN_DIR, *file, &text) == 0) {
            why = kmr_move_history_parse(&shell->health->core, vm, shell->boot,
                                         text, kmr_now_ms());
        }
        free(text);
        if (why) {
            qb_log(LOG_WARNING, KMR_RUN_DIR "/%s: %s: moves are not counted",
                   *file, why);
        }
    }
}

/* ---- looking ---- */

static void on_timer(void *shell)
{
    kmr_host_health_evaluate(shell);
}

/* Of its attribute, whoever wrote it. */
static bool nothing_to_say(const struct kmr_vm *vm)
{
    struct kmr_health *core = &vm->shell->health->core;
    const struct kmr_health_vm *entry = kmr_health_vm(core, vm->pair.vm);

    if (!kmr_pair_hosts_guest(&vm->pair)) {
        return true;
    }
    return vm->pair.phase == KMR_PHASE_PROTECTED &&
           (core->color == KMR_COLOR_GREEN || core->color == KMR_COLOR_NONE) &&
           (!entry || (entry->stay == KMR_STAY_NONE &&
                       entry->command == KMR_VERDICT_NOTE));
}

void kmr_host_health_evaluate(struct kmr_daemon *shell)
{
    struct kmr_host_health *health = shell->health;
    static struct kmr_health_pair pairs[KMR_VMS_MAX];
    static struct kmr_health_out out;
    struct kmr_vm *vms[KMR_VMS_MAX];
    bool more;

    if (looking) {
        return; /* a step that a decision has led to: it is looked again */
    }
    looking = true;
    memcpy(vms, shell->vms, shell->vm_count * sizeof(vms[0]));
    qsort(vms, shell->vm_count, sizeof(vms[0]), by_priority);
    do {
        for (unsigned i = 0; i < shell->vm_count; i++) {
            view(vms[i], &pairs[i]);
        }
        more = kmr_health_evaluate(&health->core, pairs, shell->vm_count,
                                   kmr_now_ms(), &out);
        health->decided_us = kmr_now_us();
        keep_moves(shell); /* before what was decided is begun */
        for (unsigned i = 0; i < out.count; i++) {
            act(shell, &out.list[i]);
        }
    } while (more);
    for (unsigned i = 0; i < shell->vm_count; i++) {
        if (!OWN(vms[i]).cleared && nothing_to_say(vms[i])) {
            set_said(vms[i], NULL);
        }
    }
    looking = false;
    kmr_host_health_publish(shell);
    kmr_timer_start_at(&look_timer, kmr_health_deadline(&health->core),
                       LEAST_MS, on_timer, shell);
}

void kmr_host_health_schedule(struct kmr_daemon *shell)
{
    static struct kmr_timer timer;

    if (shell->health && !timer.due_ms) {
        kmr_timer_start(&timer, 0, on_timer, shell);
    }
}

/* ---- QEMU's events ---- */

/*
 * The engine says by itself that a page of the guest's is lost, where it knows
 * (KVM): then this asks for the same once more. What it does not know of is
 * QEMU's own memory, and what was injected.
 */
void kmr_host_health_on_memory_failure(struct kmr_vm *vm, bool guest,
                                       const char *action, const char *what)
{
    struct kmr_daemon *shell = vm->shell;
    char text[KMR_REASON_MAX] = "memory failure: ";
    enum kmr_verdict verdict = kmr_health_memory_verdict(guest, action);

    kmr_text_add(text, sizeof(text), what);
    shell->health->own.memory_failures++;
    qb_log(LOG_ERR, "pair %s: %s", vm->pair.vm, text);
    kmr_broadcast_event(shell, vm->pair.vm, kmr_phase_text(vm->pair.phase),
                        kmr_verdict_text(verdict), text);
    kmr_host_health_publish(shell);
    if (kmr_pair_hosts_guest(&vm->pair)) {
        kmr_health_request_move(&shell->health->core, vm->pair.vm, verdict,
                                text);
        kmr_host_health_evaluate(shell);
    } else if (kmr_pair_hosts_standby(&vm->pair) &&
               verdict != KMR_VERDICT_NOTE) {
        /* a copy with a hole in it: another one is made */
        struct kmr_event drop = { .type = KMR_EVENT_DROP };

        kmr_text_set(drop.drop.id, sizeof(drop.drop.id), vm->pair.instance);
        kmr_text_set(drop.reason, sizeof(drop.reason), text);
        kmr_vm_step(vm, &drop);
    }
}

/* ---- other nodes ---- */

void kmr_host_health_on_message(struct kmr_daemon *shell,
                                struct kmr_member *node,
                                const struct kmr_msg *msg)
{
    unsigned index = (unsigned)(node - shell->group.members);
    struct kmr_node_health **slot = &nodes[index];
    bool changed;

    if (node->nodeid == shell->group.nodeid) {
        return; /* ours */
    }
    if (msg->type == KMR_MSG_MOVING) {
        qb_log(LOG_NOTICE, "pair %s: %s moves it away (health: %s)", msg->vm,
               msg->node, msg->reason);
        kmr_health_moving(&shell->health->core, msg->vm, msg->node,
                          kmr_now_ms());
        kmr_host_health_schedule(shell);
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
        tell_all(shell, msg->node, (enum kmr_color)msg->health->color);
    }
}

void kmr_host_health_on_member_left(struct kmr_daemon *shell,
                                    struct kmr_member *node)
{
    unsigned index = (unsigned)(node - shell->group.members);

    if (nodes[index]) {
        free(nodes[index]);
        nodes[index] = NULL;
        tell_all(shell, node->name, KMR_COLOR_NONE);
    }
}

const struct kmr_node_health *kmr_host_health_get(
    const struct kmr_daemon *shell, int index)
{
    return index < 0 ? &shell->health->own : nodes[index];
}

/* ---- start ---- */

static void attrd_restarted(void *user)
{
    struct kmr_daemon *shell = user;

    qb_log(LOG_NOTICE, "the attribute manager was restarted: all again");
    kmr_attr_rewrite(shell->attr);
}

void kmr_host_health_start(struct kmr_daemon *shell)
{
    struct kmr_host_health *health = g_new0(struct kmr_host_health, 1);

    kmr_health_init(&health->core, shell->config.node_name);
    health->core.limits = shell->config.moves;
    strcpy(health->own.sources, "{}");
    shell->health = health;
    read_moves(shell);
    attrd = kmr_attrwatch_start(NULL, attrd_restarted, shell);
}

void kmr_host_health_stop(struct kmr_daemon *shell)
{
    struct kmr_host_health *health = shell->health;

    kmr_attrwatch_stop(attrd);
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        free(nodes[i]);
    }
    g_free(health);
    shell->health = NULL;
}
