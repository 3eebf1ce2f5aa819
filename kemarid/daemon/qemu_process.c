/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file starts, watches and kills a VM's local QEMU. The state machine in
 * core/process.c decides, and step_process() executes its actions. Its state is
 * `vm->lifecycle`.
 *
 * libvirt creates every domain paused, and a second call resumes a primary. So
 * a start that completes after kemarid has abandoned it never runs a guest.
 * Kills and exit detection bypass libvirt, so they work while libvirtd hangs.
 */
#include "daemon/qemu_process.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/clock.h"
#include "common/loop.h"
#include "common/proc.h"
#include "core/process.h"
#include "core/text.h"
#include "daemon/bitmap_file.h"
#include "daemon/domain_prepare.h"
#include "daemon/frame_relay.h"
#include "daemon/local_replica.h"
#include "daemon/off_watch.h"
#include "daemon/qemu_monitor.h"
#include "daemon/replica_mismatch.h"
#include "daemon/replica_watch.h"
#include "daemon/storage_fence.h"
#include "hypervisor/live_domain.h"
#include "hypervisor/qmp.h"
#include "hypervisor/qmp_client.h"
#include "hypervisor/saved_state.h"
#include "state/recorder.h"

/* Before a killed QEMU is examined, it has this long to exit. */
#define EXIT_CHECK_MS 200u

struct kmr_qemu {
    struct kmr_virt_worker *worker; /* makes the blocking libvirt calls */
    struct kmr_proc_watch *watch;   /* reports the exit of the process */
    enum kmr_command command;       /* the command that started this QEMU */
    uint32_t tag;                   /* the tag of that command */
    struct kmr_timer deadline;      /* expires at vm->lifecycle.due_ms */
    struct kmr_timer exit_timer;    /* see queue_exit() */
    struct kmr_timer kill_timer;    /* see check_killed() */
    bool powered_off;               /* The guest has shut itself down. */
    char exit_reason[KMR_REASON_MAX];
};

void kmr_qemu_command_done(struct kmr_vm *vm, enum kmr_command command,
                           uint32_t tag, bool ok, bool maybe,
                           const char *reason)
{
    struct kmr_event event = { .type = KMR_EVENT_DONE };

    event.done.command = command;
    event.done.tag = tag;
    event.done.ok = ok;
    event.done.uncertain = maybe;
    if (!ok) {
        snprintf(event.reason, sizeof(event.reason), "%s: %s",
                 kmr_command_text(command), reason);
        qb_log(LOG_WARNING, "pair %s: %s", vm->pair.vm, event.reason);
    }
    kmr_vm_step(vm, &event);
}

int kmr_qemu_call_libvirt(struct kmr_vm *vm, enum kmr_virt_op op,
                          const char *text, uint32_t timeout_ms, kmr_virt_cb cb)
{
    struct kmr_virt_request request = {
        .op = op,
        .text = text,
        .timeout_ms = timeout_ms,
    };

    if (!vm->qemu->worker) {
        vm->qemu->worker = kmr_virt_worker_new(vm->pair.vm);
    }
    return kmr_virt_submit(vm->qemu->worker, &request, cb, vm);
}

/* ---- watching and killing the process ---- */

static void step_process(struct kmr_vm *vm, struct kmr_process_event *event,
                         const struct kmr_virt_reply *reply);

static enum kmr_process_action record_and_step(
    struct kmr_vm *vm, const struct kmr_process_event *event,
    const char **ret_reason)
{
    kmr_recorder_add_process(vm->daemon->recorder, vm->pair.vm, &vm->lifecycle,
                             event);
    return kmr_process_step(&vm->lifecycle, event, ret_reason);
}

void kmr_qemu_disconnect(struct kmr_vm *vm)
{
    struct kmr_qemu *qemu = vm->qemu;

    kmr_timer_stop(&qemu->kill_timer);
    kmr_proc_watch_stop(qemu->watch);
    qemu->watch = NULL;
    kmr_virt_worker_free(qemu->worker);
    qemu->worker = NULL;
    kmr_qemu_monitor_close(vm);
}

/* Releases everything that belonged to a QEMU that is now dead. */
static void clean_up_process(struct kmr_vm *vm)
{
    char path[KMR_QMP_CLIENT_PATH_MAX];

    kmr_frame_relay_on_qemu_exit(vm);
    kmr_storage_fence_cancel(vm);
    vm->daemon->hooks->qemu_exited(vm);
    memset(&vm->proc, 0, sizeof(vm->proc));
    vm->qemu->powered_off = false;
    vm->qemu->exit_reason[0] = '\0';
    kmr_timer_stop(&vm->qemu->exit_timer);
    kmr_qemu_disconnect(vm);
    kmr_qmp_client_path(vm->pair.instance, path, sizeof(path));
    unlink(path); /* A killed QEMU leaves its socket behind. */
}

static void report_death(struct kmr_vm *vm)
{
    struct kmr_event event = { .type = KMR_EVENT_REAPED };

    snprintf(event.reason, sizeof(event.reason), "%s",
             vm->qemu->exit_reason[0] ? vm->qemu->exit_reason : "QEMU died");
    clean_up_process(vm);
    kmr_vm_step(vm, &event);
}

static void on_exit_timer(void *vm)
{
    struct kmr_process_event event = { .type = KMR_PROCESS_EVENT_EXITED };

    step_process(vm, &event, NULL);
}

/*
 * Queues the exit of the process behind its last QMP events. One of those may
 * show that the guest powered off, which is not a failure.
 */
static void queue_exit(struct kmr_vm *vm)
{
    if (!vm->qemu->exit_timer.due_ms) { /* The exit is not queued yet. */
        kmr_qemu_monitor_drain(vm);
        kmr_timer_start(&vm->qemu->exit_timer, 0, on_exit_timer, vm);
    }
}

static void on_process_exit(const struct kmr_proc *proc, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_qemu *qemu = vm->qemu;

    qemu->watch = NULL;
    if (!vm->lifecycle.killed && !qemu->powered_off) {
        snprintf(qemu->exit_reason, sizeof(qemu->exit_reason),
                 "QEMU (pid %d) died", (int)proc->pid);
    }
    queue_exit(vm);
}

/*
 * Attaches to the process once its pid is known: watches for its exit,
 * duplicates its TAP descriptors, and records it as the replica's only writer.
 */
static void watch_process(struct kmr_vm *vm)
{
    int err =
        kmr_proc_watch_start(&vm->proc, on_process_exit, vm, &vm->qemu->watch);

    if (err == -ESRCH) {
        queue_exit(vm);
    } else if (err) {
        qb_log(LOG_ERR, "pair %s: cannot watch QEMU (pid %d): %s", vm->pair.vm,
               (int)vm->proc.pid, strerror(-err));
    }
    kmr_frame_relay_open(vm);
    kmr_replica_watch_set_writer(vm);
    kmr_qemu_monitor_open(vm); /* Events arrive only while connected. */
}

/*
 * Sets `vm->proc` if it is unknown. The process is recognized by its QMP
 * socket, because an unmanaged domain may have the same name.
 */
static void find_process(struct kmr_vm *vm)
{
    char path[KMR_QMP_CLIENT_PATH_MAX];

    kmr_qmp_client_path(vm->pair.instance, path, sizeof(path));
    if (vm->proc.pid == 0 &&
        kmr_proc_of_domain(NULL, vm->pair.vm, path, &vm->proc) != 0) {
        memset(&vm->proc, 0, sizeof(vm->proc));
    }
}

static bool has_only_network_disks(const struct kmr_vm *vm)
{
    struct kmr_live_domain live = { 0 };
    bool result;

    kmr_live_domain_update(&live, vm->pair.vm);
    result = live.qemu == vm->proc.pid && live.network_disks;
    kmr_live_domain_clear(&live);
    return result;
}

/*
 * A killed QEMU cannot exit while a system call hangs, on whatever file system.
 * A takeover need not wait for that, if QEMU can be disconnected from its
 * disks.
 */
static void check_killed(void *data)
{
    struct kmr_vm *vm = data;

    kmr_timer_start(&vm->qemu->kill_timer, EXIT_CHECK_MS, check_killed, vm);
    if (kmr_record_was_owner(&vm->pair.consensus.record, vm->pair.instance) &&
        kmr_proc_hangs(&vm->proc) && has_only_network_disks(vm) &&
        kmr_proc_disconnect(&vm->proc) == 0) {
        kmr_frame_relay_on_qemu_exit(vm);
        kmr_vm_step(vm, &(struct kmr_event){ .type = KMR_EVENT_DISCONNECTED });
    }
}

static void kill_process(struct kmr_vm *vm)
{
    int err = kmr_proc_kill(&vm->proc);

    if (err == -ESRCH) {
        queue_exit(vm);
    } else if (err) {
        qb_log(LOG_CRIT, "pair %s: cannot kill QEMU (pid %d): %s", vm->pair.vm,
               (int)vm->proc.pid, strerror(-err));
    } else {
        kmr_timer_start(&vm->qemu->kill_timer, EXIT_CHECK_MS, check_killed, vm);
    }
}

static void on_deadline(void *data)
{
    struct kmr_process_event event = { .type = KMR_PROCESS_EVENT_TIMER };
    struct kmr_vm *vm = data;

    if (vm->lifecycle.killed) {
        find_process(vm);
    }
    step_process(vm, &event, NULL);
}

static void arm_deadline(struct kmr_vm *vm)
{
    kmr_timer_start_at(&vm->qemu->deadline, vm->lifecycle.due_ms, 0,
                       on_deadline, vm);
}

void kmr_qemu_start(struct kmr_vm *vm, const struct kmr_effect *effect)
{
    /* A `durable` start waits until the state file is on disk. */
    struct kmr_process_event event = {
        .type = KMR_PROCESS_EVENT_START,
        .guest = effect->command == KMR_COMMAND_CREATE_PRIMARY,
        .durable = effect->durable,
        .id = effect->id,
    };

    vm->qemu->command = effect->command;
    vm->qemu->tag = effect->tag;
    vm->qemu->exit_reason[0] = '\0';
    step_process(vm, &event, NULL);
}

void kmr_qemu_on_state_saved(struct kmr_vm *vm, uint64_t ticket)
{
    kmr_process_write_done(&vm->lifecycle, ticket, kmr_now_ms());
    arm_deadline(vm);
}

void kmr_qemu_kill(struct kmr_vm *vm, const struct kmr_effect *effect)
{
    struct kmr_qemu *qemu = vm->qemu;
    struct kmr_process_event event = {
        .type =
            effect->retire ? KMR_PROCESS_EVENT_RETIRE : KMR_PROCESS_EVENT_KILL,
    };

    kmr_text_set(qemu->exit_reason, sizeof(qemu->exit_reason), "killed");
    if (effect->reason[0]) {
        kmr_text_add(qemu->exit_reason, sizeof(qemu->exit_reason), ": ");
        kmr_text_add(qemu->exit_reason, sizeof(qemu->exit_reason),
                     effect->reason);
    }
    if (vm->lifecycle.stage != KMR_PROCESS_CREATING) {
        find_process(vm);
    }
    step_process(vm, &event, NULL);
}

void kmr_qemu_adopt(struct kmr_vm *vm, struct kmr_event *event)
{
    struct kmr_process_event found = {
        .type = KMR_PROCESS_EVENT_ADOPT,
        .now_ms = kmr_now_ms(),
        .exists = vm->proc.pid != 0,
        .id = event->adopt.id,
    };
    const char *reason;

    record_and_step(vm, &found, &reason);
    kmr_vm_step(vm, event);
    if (vm->proc.pid != 0 && !vm->qemu->watch) {
        /* This needs the instance ID, which the step has set. */
        watch_process(vm);
    }
}

bool kmr_qemu_search(struct kmr_vm *vm)
{
    struct kmr_process_event event = { .type = KMR_PROCESS_EVENT_SEARCHED };

    find_process(vm);
    step_process(vm, &event, NULL);
    return vm->lifecycle.stage != KMR_PROCESS_NONE;
}

/* ---- starting a domain ---- */

/*
 * Finds a QEMU that libvirtd started after kemarid had abandoned the start.
 * Returns its instance ID, or NULL.
 */
static const char *find_abandoned(struct kmr_vm *vm, struct kmr_proc *ret_proc)
{
    char path[KMR_QMP_CLIENT_PATH_MAX];

    for (unsigned i = 0; i < KMR_ABANDONED_MAX && vm->lifecycle.abandoned[i][0];
         i++) {
        kmr_qmp_client_path(vm->lifecycle.abandoned[i], path, sizeof(path));
        if (kmr_proc_of_domain(NULL, vm->pair.vm, path, ret_proc) == 0) {
            return vm->lifecycle.abandoned[i];
        }
    }
    return NULL;
}

/* Kills the QEMU of an abandoned start, which would stay paused forever. */
static void kill_abandoned(struct kmr_vm *vm)
{
    struct kmr_proc proc;
    const char *id = find_abandoned(vm, &proc);

    if (id && !kmr_text_equal(id, vm->lifecycle.id) &&
        kmr_proc_kill(&proc) == 0) {
        kmr_process_forget_abandoned(&vm->lifecycle, id);
        qb_log(LOG_NOTICE,
               "pair %s: killed QEMU (pid %d) of an abandoned start",
               vm->pair.vm, (int)proc.pid);
    }
}

static enum kmr_process_result result_of(const struct kmr_virt_reply *reply)
{
    if (reply->err == 0) {
        return KMR_PROCESS_RESULT_OK;
    }
    /* libvirtd has not finished cleaning up after the previous QEMU. */
    if (reply->err == -EEXIST ||
        (reply->error && (strstr(reply->error, "already active") ||
                          strstr(reply->error, "already being removed")))) {
        return KMR_PROCESS_RESULT_BUSY;
    }
    return reply->maybe ? KMR_PROCESS_RESULT_UNKNOWN
                        : KMR_PROCESS_RESULT_FAILED;
}

static void on_libvirt_reply(const struct kmr_virt_reply *reply, void *user)
{
    struct kmr_process_event event = {
        .type = KMR_PROCESS_EVENT_REPLY,
        .result = result_of(reply),
    };
    struct kmr_vm *vm = user;

    if (event.result == KMR_PROCESS_RESULT_BUSY ||
        kmr_process_abandoned_is_full(&vm->lifecycle)) {
        kill_abandoned(vm);
    }
    if (event.result != KMR_PROCESS_RESULT_BUSY) {
        find_process(vm);
    }
    step_process(vm, &event, reply);
}

/* Fails the start as if libvirt had refused it. */
static void fail_start(struct kmr_vm *vm, const char *reason)
{
    const struct kmr_virt_reply reply = { .err = -ECANCELED, .error = reason };

    on_libvirt_reply(&reply, vm);
}

/*
 * QEMU is still paused here. If an image was replaced after its inspection, the
 * check makes the pair kill QEMU before the guest runs.
 */
static void on_created(const struct kmr_virt_reply *reply, void *user)
{
    struct kmr_vm *vm = user;

    if (reply->err == 0) {
        find_process(vm);
        kmr_replica_watch_check(vm);
    }
    on_libvirt_reply(reply, vm);
}

static uint32_t start_timeout_ms(const struct kmr_vm *vm)
{
    return vm->pair.timeouts.qemu_start_ms +
           (kmr_domain_prepare_restores(vm)
                ? kmr_saved_state_load_ms(vm->guest_mib)
                : 0);
}

/* Passes the prepared XML to libvirt; see kmr_domain_prepare_cb. */
static void create_domain(struct kmr_vm *vm, const char *xml, const char *error)
{
    struct kmr_process_event event = { .type = KMR_PROCESS_EVENT_SUBMITTED };

    if (!error) {
        enum kmr_virt_op op = kmr_domain_prepare_restores(vm)
                                  ? KMR_VIRT_OP_RESTORE
                                  : KMR_VIRT_OP_CREATE;
        int err = kmr_qemu_call_libvirt(vm, op, xml, start_timeout_ms(vm),
                                        on_created);

        error = err ? strerror(-err) : NULL;
    }
    if (error) {
        fail_start(vm, error);
    } else {
        step_process(vm, &event, NULL);
    }
}

/*
 * Prepares the domain, or retries later if the previous QEMU's TAP devices are
 * in the way or the metadata of the replicated disks is not marked open yet.
 */
static void start(struct kmr_vm *vm)
{
    bool replicated = vm->pair.consensus.record.replicated;

    if (vm->daemon->starts_inhibited) {
        fail_start(vm, "this node was fenced and must reboot first");
    } else if (!kmr_frame_relay_release_names(vm) ||
               (replicated && !kmr_pair_replica_is_open(&vm->pair))) {
        struct kmr_process_event event = { .type = KMR_PROCESS_EVENT_BUSY };

        step_process(vm, &event, NULL);
    } else {
        kmr_domain_prepare_start(vm, create_domain);
    }
}

/*
 * Resumes the new primary. A QMP error in `reply` is harmless: the first resync
 * then compares more blocks.
 */
static void run_guest(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    int err = -ECANCELED;

    (void)reply;
    if (!vm->lifecycle.killed) {
        kmr_vm_step(vm, &(struct kmr_event){ .type = KMR_EVENT_RESUMING });
        err = kmr_qemu_call_libvirt(vm, KMR_VIRT_OP_RESUME, NULL,
                                    KMR_COMMAND_TIMEOUT_MS, on_libvirt_reply);
    }
    if (err) {
        fail_start(vm, strerror(-err));
    }
}

/* Tells a new primary QEMU about the replicas, then runs the guest. */
static void resume(struct kmr_vm *vm)
{
    g_autofree char *command = kmr_local_replica_in_sync_command(vm);

    kmr_bitmap_file_pass(vm);
    /* If this fails, it is repeated when replication starts. */
    kmr_mismatch_restore(vm);
    /*
     * QEMU has to know about the replicas before the guest writes. query-status
     * only serves to wait until it has handled the commands above.
     */
    if (!vm->pair.consensus.record.replicated ||
        kmr_qemu_monitor_send(vm, command ? command : KMR_QMP("query-status"),
                              run_guest) != 0) {
        run_guest(NULL, vm);
    }
}

/*
 * Runs the process state machine on `event`, and executes its action. `reply`
 * is libvirt's reply for KMR_PROCESS_EVENT_REPLY, and NULL otherwise.
 */
static void step_process(struct kmr_vm *vm, struct kmr_process_event *event,
                         const struct kmr_virt_reply *reply)
{
    struct kmr_qemu *qemu = vm->qemu;
    const char *reason = "";
    enum kmr_process_action action;

    event->now_ms = kmr_now_ms();
    event->start_ms = start_timeout_ms(vm);
    event->exists = vm->proc.pid != 0;
    action = record_and_step(vm, event, &reason);
    arm_deadline(vm);
    if (vm->lifecycle.stage != KMR_PROCESS_PREPARING) {
        kmr_domain_prepare_cancel(vm);
    }
    if (action == KMR_PROCESS_DO_KILL) {
        kill_process(vm); /* A takeover may be waiting, so this goes first. */
    }
    if (vm->proc.pid != 0 && !qemu->watch &&
        action != KMR_PROCESS_REPORT_DEATH) {
        watch_process(vm);
    }
    switch (action) {
    case KMR_PROCESS_DO_NOTHING:
    case KMR_PROCESS_DO_KILL:
        break;
    case KMR_PROCESS_DO_RETIRE:
        kmr_qemu_monitor_send(vm, KMR_QMP("x-kemari-retire"), NULL);
        break;
    case KMR_PROCESS_DO_START:
        start(vm);
        break;
    case KMR_PROCESS_DO_RESUME:
        resume(vm);
        break;
    case KMR_PROCESS_REPORT_RESULT:
        kmr_qemu_command_done(vm, qemu->command, qemu->tag, reply->err == 0,
                              reply->maybe, reply->error ? reply->error : "");
        break;
    case KMR_PROCESS_REPORT_FAILURE:
        /* The start has failed, and has certainly had no effect. */
        kmr_qemu_command_done(vm, qemu->command, qemu->tag, false, false,
                              reason);
        break;
    case KMR_PROCESS_REPORT_DEATH:
        report_death(vm);
        break;
    }
}

/* ---- libvirt's events ---- */

void kmr_qemu_check_unmanaged(struct kmr_vm *vm)
{
    struct kmr_event event = { .type = KMR_EVENT_UNMANAGED };
    struct kmr_proc proc;
    /*
     * Kemari's command line arguments identify a managed QEMU only if one is
     * expected here, because `virsh migrate` copies them to another node.
     */
    bool expected =
        kmr_phase_has_qemu(vm->pair.phase) || find_abandoned(vm, &proc) != NULL;

    /* The domain runs, and is either unexpected or lacks our QMP socket. */
    event.unmanaged.exists =
        kmr_proc_of_domain(NULL, vm->pair.vm, NULL, &proc) == 0 &&
        (!expected ||
         kmr_proc_of_domain(NULL, vm->pair.vm, KMR_QMP_CLIENT_DIR, &proc) != 0);
    if (event.unmanaged.exists != vm->pair.unmanaged) {
        kmr_vm_step(vm, &event);
    }
}

void kmr_qemu_on_libvirt_connected(bool up, const char *reason, void *user)
{
    struct kmr_daemon *daemon = user;

    if (!up && daemon->config.vote_only) {
        return;
    }
    qb_log(up ? LOG_NOTICE : LOG_WARNING, "libvirt: %s%s",
           up ? "connected" : "not connected: ", up ? "" : reason);
    for (unsigned i = 0; up && i < daemon->vm_count; i++) {
        struct kmr_vm *vm = daemon->vms[i];

        kill_abandoned(vm);
        kmr_qemu_check_unmanaged(vm);
    }
}

void kmr_qemu_on_domain_event(const char *name, void *user)
{
    /* With false, an unknown domain is not added as a VM. */
    struct kmr_vm *vm = kmr_vm_lookup(user, name, false);

    if (vm) {
        kill_abandoned(vm);
        kmr_qemu_check_unmanaged(vm);
    }
}

void kmr_qemu_on_power_off(struct kmr_vm *vm)
{
    struct kmr_qemu *qemu = vm->qemu;
    struct kmr_event event = { .type = KMR_EVENT_POWEROFF };

    if (vm->lifecycle.killed || qemu->powered_off) {
        return;
    }
    qemu->powered_off = true;
    kmr_text_set(qemu->exit_reason, sizeof(qemu->exit_reason),
                 "the guest powered off");
    kmr_off_watch_on_power_off(vm);
    kmr_vm_step(vm, &event);
}

void kmr_qemu_attach(struct kmr_vm *vm)
{
    vm->qemu = g_new0(struct kmr_qemu, 1);
}

void kmr_qemu_detach(struct kmr_vm *vm)
{
    kmr_qemu_disconnect(vm);
    kmr_timer_stop(&vm->qemu->deadline);
    kmr_timer_stop(&vm->qemu->exit_timer);
    g_clear_pointer(&vm->qemu, g_free);
}
