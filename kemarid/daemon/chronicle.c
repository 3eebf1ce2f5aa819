/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Records changes of phase, hosts and commands. See chronicle.h. */
#include "daemon/chronicle.h"

#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "core/guest_end.h"
#include "core/text.h"
#include "daemon/history.h"

/* A VM that runs undisturbed must not vanish with the oldest files. */
#define STATE_INTERVAL_MS (UINT64_C(7) * 24 * 3600 * 1000)
#define COMMANDS_MAX 64u

/* A command that is running on this node. */
struct command {
    struct kmr_daemon *daemon;
    int pid;
    struct kmr_watch exit;
    char *vm, *name, *text;
};

struct kmr_chronicle {
    bool quorate;
    bool up[KMR_GROUP_MAX], lost[KMR_GROUP_MAX]; /* as in group.members */
    struct kmr_timer timer;
    GQueue commands;
};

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
            kmr_history_add(daemon, "", "host",
                            group->quorate ? "lost" : "unreachable",
                            member->name, "left the cluster");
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

static void end_command(struct command *command)
{
    g_queue_remove(&command->daemon->chronicle->commands, command);
    kmr_watch_stop(&command->exit);
    close(command->exit.fd);
    g_free(command->vm);
    g_free(command->name);
    g_free(command->text);
    g_free(command);
}

static void on_command_exit(void *data)
{
    struct command *command = data;
    g_autofree char *text =
        g_strconcat("it was interrupted; ", command->text, NULL);

    kmr_history_add(command->daemon, command->vm, "command", "failed",
                    command->name, text);
    end_command(command);
}

static void watch_command(struct kmr_daemon *daemon, int pid,
                          const char *const *argv, const char *text)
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
    if (strcmp(argv[1], "done") == 0 || strcmp(argv[1], "failed") == 0 ||
        commands->length >= COMMANDS_MAX ||
        (fd = (int)syscall(SYS_pidfd_open, pid, 0u)) < 0) {
        return;
    }
    command = g_new(struct command, 1);
    *command = (struct command){ .daemon = daemon,
                                 .pid = pid,
                                 .vm = g_strndup(argv[2], KMR_VM_MAX),
                                 .name = g_strndup(argv[3], KMR_NODE_MAX),
                                 .text = g_strndup(text, KMR_REASON_MAX) };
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

    /* The client names its user, and only root's word is taken for that. */
    if (kmr_ipc_is_root(client)) {
        text = g_strdup(argv[4]);
    } else {
        stat(process, &status);
        text = g_strdup_printf("(uid %d) %s", (int)status.st_uid, argv[4]);
    }
    if (strcmp(argv[0], "command") == 0) {
        watch_command(daemon, kmr_ipc_pid(client), argv, text);
    }
    if (strcmp(argv[1], "done") != 0) {
        kmr_history_add(daemon, argv[2], argv[0], argv[1], argv[3], text);
    }
    kmr_ipc_reply(client, 0, "", "");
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
    while (state->commands.length > 0) {
        end_command(g_queue_peek_head(&state->commands));
    }
    g_clear_pointer(&daemon->chronicle, g_free);
}
