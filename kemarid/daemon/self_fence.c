/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file fences the local node when another kemarid requests it. It inhibits
 * all further starts, kills every QEMU, confirms that to the requester, and
 * then reboots or powers off the node. The protocol and its state machine are
 * in core/nodefence.h.
 */
#include "daemon/self_fence.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/reboot.h>
#include <unistd.h>

#include <glib.h>
#include <qb/qblog.h>

#include "cluster/cpg.h"
#include "common/child.h"
#include "common/clock.h"
#include "common/file.h"
#include "common/log.h"
#include "common/loop.h"
#include "common/proc.h"
#include "core/nodefence.h"
#include "core/process.h"
#include "core/text.h"
#include "daemon/broadcast.h"
#include "daemon/qemu_process.h"
#include "daemon/vm.h"
#include "state/statefile.h"

#define MARKER_FILE "fenced" /* in KMR_RUN_DIR, which a reboot clears */
#define COMMAND_TIMEOUT_MS 60000u
/* The last messages explain the reset, but a hung log must not delay it. */
#define LOG_TIMEOUT_MS 100

struct kmr_self_fence {
    struct kmr_fenced state;
    char requester[KMR_NODE_MAX]; /* the sender of the last message */
    struct kmr_timer timer;       /* expires at the state machine's deadline */
    struct kmr_timer shutdown_timer; /* defers shut_down_node() */
};

static void step(struct kmr_daemon *daemon, struct kmr_fenced_event *event);

/* Forbids starting any QEMU. The marker file outlasts a restart of kemarid. */
static void inhibit_starts(struct kmr_daemon *daemon)
{
    struct kmr_fenced_event event = { .type = KMR_FENCED_EVENT_INHIBITED };
    g_autofree char *text =
        g_strdup_printf("boot=%016" PRIx64 "\naction=%s\n", daemon->boot,
                        kmr_fence_action_text(
                            daemon->self_fence->state.action));
    int err = kmr_file_replace(KMR_RUN_DIR, MARKER_FILE, text);

    if (err) {
        qb_log(LOG_ERR, "fence: cannot write %s/%s: %s", KMR_RUN_DIR,
               MARKER_FILE, strerror(-err));
    }
    daemon->starts_inhibited = err == 0;
    event.ok = err == 0;
    step(daemon, &event);
}

/*
 * Returns true if a QEMU of the VM exists or is starting on this node. If
 * kemarid did not start that QEMU, `ret_unmanaged` gets its process.
 */
static bool has_qemu(const struct kmr_vm *vm, struct kmr_proc *ret_unmanaged)
{
    memset(ret_unmanaged, 0, sizeof(*ret_unmanaged));
    if (vm->proc.pid != 0 || kmr_process_is_starting(&vm->lifecycle) ||
        kmr_phase_has_qemu(vm->pair.phase)) {
        return true;
    }
    /* Find any QEMU of this domain through libvirt's pid file. */
    if (kmr_proc_of_domain(NULL, vm->pair.vm, NULL, ret_unmanaged) == 0 &&
        kmr_proc_alive(ret_unmanaged) != 0) {
        return true;
    }
    return false;
}

static void kill_all(struct kmr_daemon *daemon)
{
    struct kmr_effect effect = { .type = KMR_EFFECT_KILL };

    kmr_text_set(effect.reason, sizeof(effect.reason),
                 "the node is being fenced");
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        struct kmr_vm *vm = daemon->vms[i];
        struct kmr_proc unmanaged;

        if (!has_qemu(vm, &unmanaged)) {
            continue;
        }
        qb_log(LOG_NOTICE, "fence: killing the QEMU of %s", vm->pair.vm);
        if (unmanaged.pid != 0) {
            kmr_proc_kill(&unmanaged);
        } else {
            kmr_qemu_kill(vm, &effect);
        }
    }
}

void kmr_self_fence_check(struct kmr_daemon *daemon)
{
    struct kmr_fenced_event event = { .type = KMR_FENCED_EVENT_ALL_DEAD };
    struct kmr_proc unmanaged;

    if (daemon->self_fence->state.phase != KMR_FENCED_KILLING) {
        return;
    }
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        if (has_qemu(daemon->vms[i], &unmanaged)) {
            return;
        }
    }
    step(daemon, &event);
}

/* Reboots or powers off at once, without a sync, as a power switch would. */
static void reset_node(const struct kmr_daemon *daemon)
{
    enum kmr_fence_action action = daemon->self_fence->state.action;

    qb_log(LOG_CRIT, "fence: self-fencing this node now (%s)",
           kmr_fence_action_text(action));
    kmr_log_flush_within(LOG_TIMEOUT_MS);
    if (reboot(action == KMR_FENCE_ACTION_OFF ? RB_POWER_OFF : RB_AUTOBOOT) !=
        0) {
        qb_log(LOG_CRIT, "fence: reboot(2) failed: %s", strerror(errno));
    }
}

static void on_command_done(const struct kmr_child_result *result, void *user)
{
    struct kmr_daemon *daemon = user;

    if (result->end == KMR_CHILD_EXITED && result->code == 0) {
        qb_log(LOG_CRIT,
               "fence: self_fence_command succeeded; this node should go "
               "down now");
        return;
    }
    qb_log(LOG_CRIT, "fence: self_fence_command failed (%d): %s", result->code,
           result->err);
    reset_node(daemon);
}

/*
 * Leaves kemarid's corosync process group, and runs self_fence_command or
 * resets the node.
 */
static void shut_down_node(void *data)
{
    struct kmr_daemon *daemon = data;
    const char *argv[] = { "sh", "-c", daemon->config.self_fence_command,
                           NULL };
    const char *env[] = {
        "KEMARI_FENCE_ACTION",
        kmr_fence_action_text(daemon->self_fence->state.action), NULL
    };
    struct kmr_child_spec spec = { .argv = argv,
                                   .env = env,
                                   .timeout_ms = COMMAND_TIMEOUT_MS,
                                   .out_max = 512 };
    int err;

    /* The other nodes consider this one dead, so it must not send or vote. */
    kmr_cpg_stop(daemon->cpg);
    daemon->cpg = NULL;
    daemon->group.nodeid = 0;
    daemon->hooks->left_group(daemon);
    if (!daemon->config.self_fence_command[0]) {
        reset_node(daemon);
        return;
    }
    kmr_log_flush_within(LOG_TIMEOUT_MS);
    err = kmr_child_start(&spec, on_command_done, daemon, NULL);
    if (err) {
        qb_log(LOG_CRIT, "fence: cannot run self_fence_command: %s",
               strerror(-err));
        reset_node(daemon);
    }
}

static void on_timer(void *data)
{
    struct kmr_daemon *daemon = data;
    struct kmr_fenced_event event = { .type = KMR_FENCED_EVENT_TICK };

    step(daemon, &event);
    kmr_self_fence_check(daemon);
}

/* Answers each request in `ids`: all QEMUs on this node are dead. */
static void confirm_kills(struct kmr_daemon *daemon)
{
    struct kmr_self_fence *fence = daemon->self_fence;

    for (unsigned i = 0; i < fence->state.count; i++) {
        kmr_broadcast_fence(daemon, KMR_FENCE_DONE, daemon->config.node_name,
                            fence->state.boot, fence->state.ids[i],
                            fence->state.action, "");
    }
}

/* Runs the self-fence state machine on `event`, and executes its actions. */
static void step(struct kmr_daemon *daemon, struct kmr_fenced_event *event)
{
    struct kmr_self_fence *fence = daemon->self_fence;
    enum kmr_fenced_phase before = fence->state.phase;
    unsigned actions;

    event->now_ms = kmr_now_ms();
    actions = kmr_fenced_step(&fence->state, event);
    if (fence->state.phase != before) {
        qb_log(LOG_CRIT, "fence: this node: %s -> %s",
               kmr_fenced_phase_text(before),
               kmr_fenced_phase_text(fence->state.phase));
    }
    if (actions & KMR_FENCED_DO_REFUSE) {
        qb_log(LOG_ERR, "fence: refused the request from %s: %s",
               fence->requester, fence->state.refusal);
        for (unsigned i = 0; i < fence->state.refused_count; i++) {
            kmr_broadcast_fence(daemon, KMR_FENCE_REFUSE,
                                daemon->config.node_name, fence->state.boot,
                                fence->state.refused[i], fence->state.action,
                                fence->state.refusal);
        }
    }
    if (actions & KMR_FENCED_DO_DONE) {
        confirm_kills(daemon);
    }
    if ((actions & KMR_FENCED_DO_DOWN) && !fence->shutdown_timer.due_ms) {
        /*
         * Defer it, once: a VM's state machine may be running, and the group
         * must not be left meanwhile.
         */
        kmr_timer_start(&fence->shutdown_timer, 1, shut_down_node, daemon);
    }
    kmr_timer_start_at(&fence->timer, kmr_fenced_deadline(&fence->state), 1,
                       on_timer, daemon);
    /* The last two actions may call this function again. */
    if (actions & KMR_FENCED_DO_INHIBIT) {
        inhibit_starts(daemon);
    }
    if (actions & KMR_FENCED_DO_KILL) {
        kill_all(daemon);
        kmr_self_fence_check(daemon);
    }
}

void kmr_self_fence_on_message(struct kmr_daemon *daemon,
                               const struct kmr_msg *msg)
{
    struct kmr_fenced_event event = { .id = msg->id,
                                      .boot = msg->target_boot,
                                      .action = msg->action };

    event.type = msg->step == KMR_FENCE_REQUEST ? KMR_FENCED_EVENT_REQUEST
                                                : KMR_FENCED_EVENT_GO;
    qb_log(LOG_CRIT, "fence: received %s (%s) for this node from %s",
           kmr_fence_step_text(msg->step), kmr_fence_action_text(msg->action),
           msg->node);
    kmr_text_set(daemon->self_fence->requester,
                 sizeof(daemon->self_fence->requester), msg->node);
    step(daemon, &event);
}

/* ---- startup and shutdown ---- */

int kmr_self_fence_resume(struct kmr_daemon *daemon)
{
    struct kmr_fenced_event event = { .type = KMR_FENCED_EVENT_RESUME };
    char *text = NULL;
    char value[64];
    int err;

    kmr_fenced_init(&daemon->self_fence->state, daemon->boot);
    err = kmr_statefile_read(KMR_RUN_DIR, MARKER_FILE, &text);
    if (err == -ENOENT) {
        return 0;
    }
    if (err) {
        return err; /* The node may have been fenced, so nothing may start. */
    }
    if (kmr_statefile_get(text, "boot", value, sizeof(value)) &&
        strtoull(value, NULL, 16) == daemon->boot) {
        daemon->starts_inhibited = true;
        if (kmr_statefile_get(text, "action", value, sizeof(value))) {
            kmr_fence_action_parse(value, &event.action);
        }
        qb_log(LOG_CRIT, "fence: this node was fenced and has not rebooted; "
                         "resuming the self-fence");
        step(daemon, &event);
    }
    free(text);
    return 0;
}

void kmr_self_fence_start(struct kmr_daemon *daemon)
{
    daemon->self_fence = g_new0(struct kmr_self_fence, 1);
}

void kmr_self_fence_stop(struct kmr_daemon *daemon)
{
    kmr_timer_stop(&daemon->self_fence->timer);
    kmr_timer_stop(&daemon->self_fence->shutdown_timer);
    g_clear_pointer(&daemon->self_fence, g_free);
}
