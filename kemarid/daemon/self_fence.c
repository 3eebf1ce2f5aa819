/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/reboot.h>
#include <unistd.h>

#include <qb/qblog.h>

#include "core/text.h"
#include "common/child.h"
#include "common/file.h"

/* Another node fences this one: we end all QEMUs, say so, and go down.
 * core/nodefence.c decides. */

#define BAR "fenced" /* in KMR_RUN_DIR: a reboot clears it */
#define COMMAND_MS 60000u

static struct kmr_fenced fenced;
static struct kmr_timer timer, down_timer;

static void fenced_step(struct kmr_daemon *shell,
                        struct kmr_fenced_event *event);

static void bar(struct kmr_daemon *shell)
{
    struct kmr_fenced_event event = { .type = KMR_FENCED_EVENT_INHIBITED };
    g_autofree char *text =
        g_strdup_printf("boot=%016" PRIx64 "\naction=%s\n", shell->boot,
                        kmr_fence_action_text(fenced.action));
    int err = kmr_file_replace(KMR_RUN_DIR, BAR, text);

    if (err) {
        qb_log(LOG_ERR, "fence: can't write %s/%s: %s", KMR_RUN_DIR, BAR,
               strerror(-err));
    }
    shell->barred = err == 0;
    event.ok = err == 0;
    fenced_step(shell, &event);
}

/* Also one that we don't know of, but libvirt does. */
static bool lives(const struct kmr_vm *vm, struct kmr_proc *ret_stray)
{
    memset(ret_stray, 0, sizeof(*ret_stray));
    if (vm->proc.pid != 0 || kmr_process_is_starting(&vm->life) ||
        kmr_phase_has_qemu(vm->pair.phase)) {
        return true;
    }
    if (kmr_proc_of_domain(NULL, vm->pair.vm, NULL, ret_stray) == 0 &&
        kmr_proc_alive(ret_stray) != 0) {
        return true;
    }
    return false;
}

static void kill_all(struct kmr_daemon *shell)
{
    struct kmr_effect effect = { .type = KMR_EFFECT_KILL };

    kmr_text_set(effect.reason, sizeof(effect.reason), "its node is fenced");
    for (unsigned i = 0; i < shell->vm_count; i++) {
        struct kmr_vm *vm = shell->vms[i];
        struct kmr_proc stray;

        if (!lives(vm, &stray)) {
            continue;
        }
        qb_log(LOG_NOTICE, "fence: kills the QEMU of %s", vm->pair.vm);
        if (stray.pid != 0) {
            kmr_proc_kill(&stray);
        } else {
            kmr_qemu_kill(vm, &effect);
        }
    }
}

void kmr_self_fence_check(struct kmr_daemon *shell)
{
    struct kmr_fenced_event event = { .type = KMR_FENCED_EVENT_ALL_DEAD };
    struct kmr_proc stray;

    if (fenced.phase != KMR_FENCED_KILLING) {
        return;
    }
    for (unsigned i = 0; i < shell->vm_count; i++) {
        if (lives(shell->vms[i], &stray)) {
            return;
        }
    }
    fenced_step(shell, &event);
}

/* At once: nothing is synchronised or asked, as in a power cut. */
static void kernel_down(void)
{
    enum kmr_fence_action action = fenced.action;

    qb_log(LOG_CRIT, "fence: this node goes down (%s)",
           kmr_fence_action_text(action));
    if (reboot(action == KMR_FENCE_ACTION_OFF ? RB_POWER_OFF : RB_AUTOBOOT) !=
        0) {
        qb_log(LOG_CRIT, "fence: the kernel refuses: %s", strerror(errno));
    }
}

static void on_command(const struct kmr_child_result *result, void *user)
{
    (void)user;
    if (result->end == KMR_CHILD_EXITED && result->code == 0) {
        qb_log(LOG_CRIT, "fence: self_fence_command has ended well; this node "
                         "should go down now");
        return;
    }
    qb_log(LOG_CRIT, "fence: self_fence_command failed (%d): %s", result->code,
           result->err);
    kernel_down();
}

static void go_down(void *data)
{
    struct kmr_daemon *shell = data;
    const char *argv[] = { "sh", "-c", shell->config.self_fence_command, NULL };
    const char *env[] = { "KEMARI_FENCE_ACTION",
                          kmr_fence_action_text(fenced.action), NULL };
    struct kmr_child_spec spec = {
        .argv = argv, .env = env, .timeout_ms = COMMAND_MS, .out_max = 512
    };
    int err;

    /* What it says or votes from now on would be a dead node's word. */
    kmr_cpg_stop(shell->cpg);
    shell->cpg = NULL;
    shell->group.nodeid = 0;
    shell->hooks->left(shell);
    if (!shell->config.self_fence_command[0]) {
        kernel_down();
        return;
    }
    err = kmr_child_start(&spec, on_command, NULL, NULL);
    if (err) {
        qb_log(LOG_CRIT, "fence: can't run self_fence_command: %s",
               strerror(-err));
        kernel_down();
    }
}

static void on_fenced_timer(void *data)
{
    struct kmr_daemon *shell = data;
    struct kmr_fenced_event event = { .type = KMR_FENCED_EVENT_TICK };

    fenced_step(shell, &event);
    kmr_self_fence_check(shell);
}

static void tell_done(struct kmr_daemon *shell)
{
    for (unsigned i = 0; i < fenced.count; i++) {
        kmr_broadcast_fence(shell, KMR_FENCE_DONE, shell->config.node_name,
                            fenced.boot, fenced.ids[i], fenced.action, "");
    }
}

static void fenced_step(struct kmr_daemon *shell,
                        struct kmr_fenced_event *event)
{
    enum kmr_fenced_phase before = fenced.phase;
    unsigned todo;

    event->now_ms = kmr_now_ms();
    todo = kmr_fenced_step(&fenced, event);
    if (fenced.phase != before) {
        qb_log(LOG_CRIT, "fence: this node: %s -> %s",
               kmr_fenced_phase_text(before),
               kmr_fenced_phase_text(fenced.phase));
    }
    if (todo & KMR_FENCED_DO_REFUSE) {
        qb_log(LOG_ERR, "fence: refused: %s", fenced.refusal);
        kmr_broadcast_fence(shell, KMR_FENCE_REFUSE, shell->config.node_name,
                            fenced.boot, fenced.refused, fenced.action,
                            fenced.refusal);
    }
    if (todo & KMR_FENCED_DO_DONE) {
        tell_done(shell);
    }
    if ((todo & KMR_FENCED_DO_DOWN) && !down_timer.due_ms) {
        /* Not from within the step of a pair. */
        kmr_timer_start(&down_timer, 1, go_down, shell);
    }
    kmr_timer_start_at(&timer, kmr_fenced_deadline(&fenced), 1, on_fenced_timer,
                       shell);
    if (todo & KMR_FENCED_DO_INHIBIT) {
        bar(shell);
    }
    if (todo & KMR_FENCED_DO_KILL) {
        kill_all(shell);
        kmr_self_fence_check(shell);
    }
}

void kmr_self_fence_on_message(struct kmr_daemon *shell,
                               const struct kmr_msg *msg)
{
    struct kmr_fenced_event event = { .id = msg->id,
                                      .boot = msg->target_boot,
                                      .action = msg->action };

    event.type = msg->step == KMR_FENCE_REQUEST ? KMR_FENCED_EVENT_REQUEST
                                                : KMR_FENCED_EVENT_GO;
    qb_log(LOG_CRIT, "fence: %s (%s) for this node by %s",
           kmr_fence_step_text(msg->step), kmr_fence_action_text(msg->action),
           msg->node);
    fenced_step(shell, &event);
}

/* ---- start and end ---- */

int kmr_self_fence_resume(struct kmr_daemon *shell)
{
    struct kmr_fenced_event event = { .type = KMR_FENCED_EVENT_RESUME };
    char *text = NULL;
    char value[64];
    int err;

    kmr_fenced_init(&fenced, shell->boot);
    err = kmr_statefile_read(KMR_RUN_DIR, BAR, &text);
    if (err == -ENOENT) {
        return 0;
    }
    if (err) {
        return err; /* not knowing is no reason to start anything */
    }
    if (kmr_statefile_get(text, "boot", value, sizeof(value)) &&
        strtoull(value, NULL, 16) == shell->boot) {
        shell->barred = true;
        if (kmr_statefile_get(text, "action", value, sizeof(value))) {
            kmr_fence_action_parse(value, &event.action);
        }
        qb_log(LOG_CRIT, "fence: this boot of the node was fenced: nothing "
                         "starts, it goes down");
        fenced_step(shell, &event);
    }
    free(text);
    return 0;
}
