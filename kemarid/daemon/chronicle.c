/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Records changes of phase, hosts and commands. See chronicle.h. */
#include "daemon/chronicle.h"

#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/clock.h"
#include "core/guest_end.h"
#include "core/heartbeat.h"
#include "core/text.h"
#include "daemon/history.h"
#include "state/history_line.h"

/* A VM that runs undisturbed must not vanish with the oldest files. */
#define STATE_INTERVAL_MS (UINT64_C(7) * 24 * 3600 * 1000)
#define COMMANDS_MAX 64u

/* A command that is running on this node. */
struct command {
    struct kmr_daemon *daemon;
    int pid;
    struct kmr_watch exit;
    struct kmr_transition start;
};

struct kmr_chronicle {
    bool quorate;
    bool up[KMR_GROUP_MAX], lost[KMR_GROUP_MAX]; /* as in group.members */
    uint64_t last_heartbeat_ms[KMR_GROUP_MAX];   /* 0 while they arrive */
    struct kmr_timer timer;
    GQueue commands;
};

/* ---- The time that a detection takes ---- */

void kmr_chronicle_reachability(struct kmr_daemon *daemon,
                                const struct kmr_member *member,
                                enum kmr_reachability reachability)
{
    daemon->chronicle->last_heartbeat_ms[member - daemon->group.members] =
        reachability == KMR_REACH_LOST
            ? kmr_now_ms() - daemon->config.vm.timeouts.heartbeat_ms
            : 0;
}

/* Longer ago, only the member's kemarid can have ended. */
static uint32_t heartbeat_silence_ms(const struct kmr_daemon *daemon,
                                     const struct kmr_member *member)
{
    uint64_t last_ms =
        member ? daemon->chronicle
                     ->last_heartbeat_ms[member - daemon->group.members]
               : 0;
    uint64_t ms = last_ms ? kmr_now_ms() - last_ms : 0;

    return ms <= KMR_HEARTBEAT_FORGET_MS +
                       daemon->config.vm.timeouts.heartbeat_ms
               ? (uint32_t)ms
               : 0;
}

/* An engine that gives up tells only in its reason how long it has waited. */
static uint32_t engine_silence_ms(const char *reason)
{
    const char *words = g_strrstr(reason, " for ");
    char *unit = NULL;
    guint64 ms =
        words ? g_ascii_strtoull(words + strlen(" for "), &unit, 10) : 0;

    return unit && strcmp(unit, " ms") == 0 ? (uint32_t)MIN(ms, UINT32_MAX) : 0;
}

/* Returns how long the other side was silent before this one gave up on it. */
static uint32_t partner_silence_ms(const struct kmr_vm *vm,
                                   const struct kmr_effect *effect)
{
    const struct kmr_pair *pair = &vm->pair;
    const struct kmr_member *partner =
        kmr_group_by_name(&vm->daemon->group, vm->partner);
    /* The stream has not timed out, so it was not silent for longer. */
    uint32_t node_ms = MIN(heartbeat_silence_ms(vm->daemon, partner),
                           pair->timeouts.stream_ms);
    uint32_t engine_ms = engine_silence_ms(effect->reason);

    if (effect->from == KMR_PHASE_ADOPTING ||
        !(effect->to == KMR_PHASE_PRIMARY_LOST ||
          effect->to == KMR_PHASE_HOLDING ||
          (effect->from == KMR_PHASE_SYNCHRONIZED &&
           effect->to == KMR_PHASE_CLAIMED))) {
        return 0;
    }
    return engine_ms ? engine_ms : MAX(node_ms, pair->side.sample.peer_busy_ms);
}

/* ---- VMs ---- */

static void note_partner(struct kmr_vm *vm)
{
    const struct kmr_record *record = &vm->pair.consensus.record;
    const char *node = strcmp(record->owner.node, vm->pair.node) != 0
                           ? record->owner.node
                           : record->standby.node;

    /* A claim or a lost standby has already removed it from the record. */
    if (node[0]) {
        kmr_text_set(vm->partner, sizeof(vm->partner), node);
    }
}

static const char *object_of(const struct kmr_vm *vm,
                             const struct kmr_effect *effect, bool adopted)
{
    if (effect->to == KMR_PHASE_SHUTTING_DOWN ||
        (kmr_phase_is_owner(effect->from) && !kmr_phase_is_owner(effect->to))) {
        return kmr_end_word(vm->pair.end);
    }
    if (effect->from == KMR_PHASE_BOOTING) {
        return adopted ? "adopted" : "";
    }
    return effect->to == KMR_PHASE_PROTECTED ||
                   effect->to == KMR_PHASE_CLAIMED ||
                   effect->from == KMR_PHASE_PROTECTED ||
                   effect->from == KMR_PHASE_SYNCHRONIZED
               ? vm->partner
               : "";
}

void kmr_chronicle_transition(struct kmr_vm *vm,
                              const struct kmr_effect *effect, bool adopted)
{
    struct kmr_transition entry = { .reason_code = effect->reason_code };

    if (effect->from != KMR_PHASE_PROTECTED) {
        note_partner(vm);
    }
    kmr_text_set(entry.vm, sizeof(entry.vm), vm->pair.vm);
    kmr_text_set(entry.from, sizeof(entry.from), kmr_phase_text(effect->from));
    kmr_text_set(entry.to, sizeof(entry.to), kmr_phase_text(effect->to));
    kmr_text_set(entry.reason, sizeof(entry.reason), effect->reason);
    kmr_text_set(entry.object, sizeof(entry.object),
                 object_of(vm, effect, adopted));
    entry.silent_ms = partner_silence_ms(vm, effect);
    kmr_history_add_entry(vm->daemon, &entry);
}

void kmr_chronicle_progress(struct kmr_vm *vm, const char *state,
                            const char *text)
{
    const struct kmr_side *side = &vm->pair.side;
    struct kmr_transition entry = { 0 };

    if (side->fault >= KMR_SIDE_DISK) {
        entry.silent_ms = MAX(side->sample.silent_ms, side->sample.disk_ms);
    }
    kmr_history_fill(&entry, vm->pair.vm, "progress", state, "", text);
    kmr_history_add_entry(vm->daemon, &entry);
}

void kmr_chronicle_run_state(struct kmr_vm *vm, enum kmr_run_state before)
{
    enum kmr_run_state now = vm->pair.fault.run;
    g_autofree char *text = NULL;

    if (now == before || !kmr_pair_owns(&vm->pair)) {
        return;
    }
    if (now >= KMR_RUN_IO_ERROR) {
        text =
            g_strconcat("QEMU has stopped it: ", kmr_run_state_text(now), NULL);
        kmr_history_add(vm->daemon, vm->pair.vm, "fault",
                        kmr_run_state_text(now), "", text);
    } else if (now == KMR_RUN_RUNNING && vm->has_fault) {
        kmr_history_add(vm->daemon, vm->pair.vm, "fault", "ok", "",
                        "the guest runs again");
    } else {
        return;
    }
    vm->has_fault = text != NULL;
}

/* Others may have taken this node for dead, although its guests have run on. */
static void record_states(void *data)
{
    struct kmr_daemon *daemon = data;

    kmr_timer_start(&daemon->chronicle->timer, STATE_INTERVAL_MS, record_states,
                    daemon);
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        const struct kmr_vm *vm = daemon->vms[i];
        enum kmr_phase phase = vm->pair.phase;

        if (vm->has_fault || vm->pair.side.fault >= KMR_SIDE_DISK) {
            continue;
        }
        if (phase == KMR_PHASE_PROTECTED) {
            kmr_history_add(daemon, vm->pair.vm, "state", "protected",
                            vm->partner, "the guest runs");
        } else if (phase == KMR_PHASE_DEGRADED || phase == KMR_PHASE_INVITING ||
                   phase == KMR_PHASE_SYNCING) {
            kmr_history_add(daemon, vm->pair.vm, "state", "unprotected", "",
                            "the guest runs");
        }
    }
}

/* ---- Hosts ---- */

/* Without quorum, it may be this node that is isolated. */
static void record_departure(struct kmr_daemon *daemon,
                             const struct kmr_member *member)
{
    struct kmr_transition entry = { .silent_ms =
                                        heartbeat_silence_ms(daemon, member) };
    bool quorate = daemon->group.quorate;

    kmr_history_fill(&entry, "", "host", quorate ? "lost" : "unreachable",
                     member->name, "left the cluster");
    kmr_history_add_entry(daemon, &entry);
    if (quorate) {
        kmr_history_execute_will(daemon, member);
    }
}

void kmr_chronicle_membership(struct kmr_daemon *daemon)
{
    struct kmr_chronicle *state = daemon->chronicle;
    const struct kmr_group *group = &daemon->group;

    if (group->quorate != state->quorate) {
        kmr_history_add(daemon, "", "quorate",
                        group->quorate ? "acquired" : "lost", "",
                        group->quorate ? "has quorum" : "lost quorum");
    }
    if (group->quorate && !state->quorate) {
        record_states(daemon);
    }
    state->quorate = group->quorate;
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *member = &group->members[i];

        /* Without its own corosync, this node knows nothing about others. */
        if (state->up[i] && !member->up && member->name[0] &&
            group->up_count > 0 &&
            strcmp(member->name, daemon->config.node_name) != 0) {
            state->lost[i] = true;
            record_departure(daemon, member);
        }
        state->up[i] = member->up;
    }
}

void kmr_chronicle_member_seen(struct kmr_daemon *daemon,
                               const struct kmr_member *member)
{
    struct kmr_chronicle *state = daemon->chronicle;
    size_t i = (size_t)(member - daemon->group.members);

    state->up[i] = member->up;
    if (state->lost[i] && member->up) {
        state->lost[i] = false;
        kmr_history_add(daemon, "", "host", "returned", member->name,
                        "joined the cluster");
    }
}

/* ---- Commands ---- */

static void describe_failure(const struct command *command, const char *cause,
                             struct kmr_transition *ret_entry)
{
    const struct kmr_transition *start = &command->start;
    g_autofree char *text = g_strconcat(cause, "; ", start->reason, NULL);

    *ret_entry = *start;
    kmr_history_fill(ret_entry, start->vm, "command", "failed", start->object,
                     text);
}

/* The time of the loss is not known yet, so the failure follows the start. */
static void update_will(struct kmr_daemon *daemon)
{
    GString *will = g_string_new(NULL);
    struct kmr_transition entry;

    for (const GList *link = daemon->chronicle->commands.head; link;
         link = link->next) {
        /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): it misses the unlink. */
        describe_failure(link->data, "its host was lost", &entry);
        entry.time_us++;
        kmr_history_line_append(will, &entry);
    }
    kmr_history_set_will(daemon, g_string_free(will, false));
}

static void end_command(struct command *command)
{
    g_queue_remove(&command->daemon->chronicle->commands, command);
    kmr_watch_stop(&command->exit);
    close(command->exit.fd);
    g_free(command);
}

static void on_command_exit(void *data)
{
    struct command *command = data;
    struct kmr_daemon *daemon = command->daemon;
    struct kmr_transition entry;

    describe_failure(command, "it was interrupted", &entry);
    kmr_history_add_entry(daemon, &entry);
    end_command(command);
    update_will(daemon);
}

static void watch_command(struct kmr_daemon *daemon, int pid,
                          const struct kmr_transition *entry)
{
    GQueue *commands = &daemon->chronicle->commands;
    struct command *command;
    int fd;

    for (const GList *link = commands->head; link; link = link->next) {
        command = link->data;
        if (command->pid == pid) {
            end_command(command);
            break;
        }
    }
    if (strcmp(entry->to, "done") == 0 || strcmp(entry->to, "failed") == 0 ||
        commands->length >= COMMANDS_MAX ||
        (fd = (int)syscall(SYS_pidfd_open, pid, 0u)) < 0) {
        return;
    }
    command = g_new(struct command, 1);
    *command =
        (struct command){ .daemon = daemon, .pid = pid, .start = *entry };
    kmr_watch_once(&command->exit, fd, on_command_exit, command);
    g_queue_push_tail(commands, command);
}

void kmr_chronicle_request(struct kmr_daemon *daemon,
                           struct kmr_ipc_client *client,
                           const char *const *argv)
{
    g_autofree char *process = g_strdup_printf("/proc/%d", kmr_ipc_pid(client));
    g_autofree char *text = NULL;
    struct stat status = { .st_uid = (uid_t)-1 };
    struct kmr_transition entry = { 0 };

    /* The client names its user, and only root's word is taken for that. */
    if (kmr_ipc_is_root(client)) {
        text = g_strdup(argv[4]);
    } else {
        stat(process, &status);
        text = g_strdup_printf("(uid %d) %s", (int)status.st_uid, argv[4]);
    }
    kmr_history_fill(&entry, argv[2], argv[0], argv[1], argv[3], text);
    if (strcmp(argv[1], "done") != 0) {
        kmr_history_add_entry(daemon, &entry);
    }
    if (strcmp(argv[0], "command") == 0) {
        watch_command(daemon, kmr_ipc_pid(client), &entry);
        update_will(daemon);
    }
    kmr_ipc_reply(client, 0, "", "");
}

bool kmr_chronicle_command_runs(const struct kmr_vm *vm, const char *name)
{
    for (const GList *link = vm->daemon->chronicle->commands.head; link;
         link = link->next) {
        const struct command *command = link->data;

        if (strcmp(command->start.vm, vm->pair.vm) == 0 &&
            strcmp(command->start.object, name) == 0) {
            return true;
        }
    }
    return false;
}

void kmr_chronicle_start(struct kmr_daemon *daemon)
{
    daemon->chronicle = g_new0(struct kmr_chronicle, 1);
}

void kmr_chronicle_stop(struct kmr_daemon *daemon)
{
    struct kmr_chronicle *state = daemon->chronicle;

    kmr_history_add(daemon, "", "host", "stopped", "", "stopped its kemarid");
    kmr_timer_stop(&state->timer);
    /* The will stays, because the host may be shutting down. */
    while (state->commands.length > 0) {
        end_command(g_queue_peek_head(&state->commands));
    }
    g_clear_pointer(&daemon->chronicle, g_free);
}
