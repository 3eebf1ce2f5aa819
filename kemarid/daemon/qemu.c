/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <qb/qbdefs.h>
#include <qb/qblog.h>

#include "daemon/local_replica.h"
#include "core/text.h"

/* This node's QEMU of a VM: it is started by libvirt, watched and killed. */

static struct qemu {
    struct kmr_virt_worker *worker;
    struct kmr_proc_watch *watch;
    struct kmr_child *reading; /* reads or checks the XML for a start */
    char *domain;              /* for that start, while the storage is asked */
    enum kmr_command order;    /* that start */
    uint32_t tag;
    struct kmr_timer due; /* for `due_ms` of its life */
    struct kmr_timer gone;
    bool powered_off;
    char death[KMR_REASON_MAX]; /* why it ends */
} per_vm[KMR_VMS_MAX];

void kmr_qemu_command_done(struct kmr_vm *vm, enum kmr_command order,
                           uint32_t tag, bool ok, bool maybe,
                           const char *reason)
{
    struct kmr_event event = { .type = KMR_EVENT_DONE };

    event.done.command = order;
    event.done.tag = tag;
    event.done.ok = ok;
    event.done.uncertain = maybe;
    if (!ok) {
        snprintf(event.reason, sizeof(event.reason), "%s: %s",
                 kmr_command_text(order), reason);
        qb_log(LOG_WARNING, "pair %s: %s", vm->pair.vm, event.reason);
    }
    kmr_vm_step(vm, &event);
}

int kmr_qemu_call_libvirt(struct kmr_vm *vm, enum kmr_virt_op op,
                          const char *text, uint32_t timeout_ms, kmr_virt_cb cb)
{
    struct kmr_virt_request order = {
        .op = op,
        .text = text,
        .timeout_ms = timeout_ms,
    };

    if (!OWN(vm).worker) {
        OWN(vm).worker = kmr_virt_worker_new(vm->pair.vm);
    }
    return kmr_virt_submit(OWN(vm).worker, &order, cb, vm);
}

/* ---- its life, as core/process.c decides it ---- */

static void live(struct kmr_vm *vm, struct kmr_process_event *event,
                 const struct kmr_virt_reply *reply);

void kmr_qemu_disconnect(struct kmr_vm *vm)
{
    kmr_proc_watch_stop(OWN(vm).watch);
    OWN(vm).watch = NULL;
    kmr_virt_worker_free(OWN(vm).worker);
    OWN(vm).worker = NULL;
    kmr_qemu_monitor_close(vm);
}

static void forget(struct kmr_vm *vm)
{
    char path[KMR_QMP_CLIENT_PATH_MAX];

    kmr_frame_relay_on_qemu_exit(vm);
    kmr_storage_fence_cancel(vm);
    memset(&vm->proc, 0, sizeof(vm->proc));
    OWN(vm).powered_off = false;
    OWN(vm).death[0] = '\0';
    kmr_timer_stop(&OWN(vm).gone);
    kmr_qemu_disconnect(vm);
    kmr_qmp_client_path(vm->pair.instance, path, sizeof(path));
    unlink(path); /* a QEMU that is killed leaves it */
}

static void reaped(struct kmr_vm *vm)
{
    struct kmr_event event = { .type = KMR_EVENT_REAPED };

    snprintf(event.reason, sizeof(event.reason), "%s",
             OWN(vm).death[0] ? OWN(vm).death : "QEMU died");
    forget(vm);
    kmr_vm_step(vm, &event);
}

static void ended(void *vm)
{
    struct kmr_process_event event = { .type = KMR_PROCESS_EVENT_EXITED };

    live(vm, &event, NULL);
}

/* The process has ended. What it said last is in the inbox, and comes first. */
static void gone(struct kmr_vm *vm)
{
    if (!OWN(vm).gone.due_ms) {
        kmr_qemu_monitor_drain(vm); /* it may have been a power-off */
        kmr_timer_start(&OWN(vm).gone, 0, ended, vm);
    }
}

static void on_dead(const struct kmr_proc *proc, void *user)
{
    struct kmr_vm *vm = user;

    OWN(vm).watch = NULL;
    if (!vm->life.killed && !OWN(vm).powered_off) {
        snprintf(OWN(vm).death, sizeof(OWN(vm).death), "QEMU (pid %d) died",
                 (int)proc->pid);
    }
    gone(vm);
}

static void watch(struct kmr_vm *vm)
{
    int err = kmr_proc_watch_start(&vm->proc, on_dead, vm, &OWN(vm).watch);

    if (err == -ESRCH) {
        gone(vm);
    } else if (err) {
        qb_log(LOG_ERR, "pair %s: can't watch pid %d: %s", vm->pair.vm,
               (int)vm->proc.pid, strerror(-err));
    }
    kmr_frame_relay_open(vm);
    kmr_local_replica_set_writer(vm);
    kmr_qemu_monitor_open(vm); /* for its events */
}

/* By the path of its monitor: another domain may have the same name. */
static void find_process(struct kmr_vm *vm)
{
    char path[KMR_QMP_CLIENT_PATH_MAX];

    kmr_qmp_client_path(vm->pair.instance, path, sizeof(path));
    if (vm->proc.pid == 0 &&
        kmr_proc_of_domain(NULL, vm->pair.vm, path, &vm->proc) != 0) {
        memset(&vm->proc, 0, sizeof(vm->proc));
    }
}

static void kill_process(struct kmr_vm *vm)
{
    int err = kmr_proc_kill(&vm->proc);

    if (err == -ESRCH) {
        gone(vm);
    } else if (err) {
        qb_log(LOG_CRIT, "pair %s: can't kill pid %d: %s", vm->pair.vm,
               (int)vm->proc.pid, strerror(-err));
    }
}

static void on_due(void *data)
{
    struct kmr_process_event event = { .type = KMR_PROCESS_EVENT_TIMER };
    struct kmr_vm *vm = data;

    if (vm->life.killed) {
        find_process(vm);
    }
    live(vm, &event, NULL);
}

static void set_due(struct kmr_vm *vm)
{
    kmr_timer_start_at(&OWN(vm).due, vm->life.due_ms, 0, on_due, vm);
}

void kmr_qemu_start(struct kmr_vm *vm, const struct kmr_effect *effect)
{
    struct kmr_process_event event = {
        .type = KMR_PROCESS_EVENT_START,
        .guest = effect->command == KMR_COMMAND_CREATE_PRIMARY,
        .durable = effect->durable,
        .id = effect->id,
    };

    OWN(vm).order = effect->command;
    OWN(vm).tag = effect->tag;
    OWN(vm).death[0] = '\0';
    live(vm, &event, NULL);
}

void kmr_qemu_on_state_saved(struct kmr_vm *vm, uint64_t ticket)
{
    kmr_process_write_done(&vm->life, ticket, kmr_now_ms());
    set_due(vm);
}

void kmr_qemu_kill(struct kmr_vm *vm, const struct kmr_effect *effect)
{
    struct kmr_process_event event = { .type = KMR_PROCESS_EVENT_KILL };

    kmr_text_set(OWN(vm).death, sizeof(OWN(vm).death), "killed");
    if (effect->reason[0]) {
        kmr_text_add(OWN(vm).death, sizeof(OWN(vm).death), ": ");
        kmr_text_add(OWN(vm).death, sizeof(OWN(vm).death), effect->reason);
    }
    if (vm->life.stage != KMR_PROCESS_CREATING) {
        find_process(vm);
    }
    live(vm, &event, NULL);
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

    kmr_process_step(&vm->life, &found, &reason);
    kmr_vm_step(vm, event);
    if (vm->proc.pid != 0 && !OWN(vm).watch) {
        watch(vm); /* the pair knows its name now */
    }
}

bool kmr_qemu_search(struct kmr_vm *vm)
{
    struct kmr_process_event event = { .type = KMR_PROCESS_EVENT_SEARCHED };

    find_process(vm);
    live(vm, &event, NULL);
    return vm->life.stage != KMR_PROCESS_NONE;
}

/* ---- starting a domain ---- */

/* Finds a QEMU that libvirtd started after we gave up. Its id, or NULL. */
static const char *find_late(struct kmr_vm *vm, struct kmr_proc *ret_proc)
{
    char path[KMR_QMP_CLIENT_PATH_MAX];

    for (unsigned i = 0; i < KMR_ABANDONED_MAX && vm->life.abandoned[i][0];
         i++) {
        kmr_qmp_client_path(vm->life.abandoned[i], path, sizeof(path));
        if (kmr_proc_of_domain(NULL, vm->pair.vm, path, ret_proc) == 0) {
            return vm->life.abandoned[i];
        }
    }
    return NULL;
}

/* Its guest is paused, and nobody would have it run. */
static void end_late(struct kmr_vm *vm)
{
    struct kmr_proc proc;
    const char *id = find_late(vm, &proc);

    if (id && !kmr_text_equal(id, vm->life.id) && kmr_proc_kill(&proc) == 0) {
        kmr_process_forget_abandoned(&vm->life, id);
        qb_log(LOG_NOTICE, "pair %s: QEMU (pid %d) killed: it came too late",
               vm->pair.vm, (int)proc.pid);
    }
}

static enum kmr_process_result answer_of(const struct kmr_virt_reply *reply)
{
    if (reply->err == 0) {
        return KMR_PROCESS_RESULT_OK;
    }
    /* libvirtd has not noticed yet that the one before is dead, or is at it. */
    if (reply->err == -EEXIST ||
        (reply->error && (strstr(reply->error, "already active") ||
                          strstr(reply->error, "already being removed")))) {
        return KMR_PROCESS_RESULT_BUSY;
    }
    return reply->maybe ? KMR_PROCESS_RESULT_UNKNOWN
                        : KMR_PROCESS_RESULT_FAILED;
}

static void on_answered(const struct kmr_virt_reply *reply, void *user)
{
    struct kmr_process_event event = {
        .type = KMR_PROCESS_EVENT_REPLY,
        .result = answer_of(reply),
    };
    struct kmr_vm *vm = user;

    if (event.result == KMR_PROCESS_RESULT_BUSY) {
        end_late(vm);
    } else {
        find_process(vm);
    }
    live(vm, &event, reply);
}

static void refused(struct kmr_vm *vm, const char *reason)
{
    const struct kmr_virt_reply reply = { .err = -ECANCELED, .error = reason };

    on_answered(&reply, vm);
}

/* QEMU is still paused. If somebody has replaced an image since its inspection,
 * the pair kills that QEMU now. */
static void on_created(const struct kmr_virt_reply *reply, void *user)
{
    struct kmr_vm *vm = user;

    if (reply->err == 0) {
        find_process(vm);
        kmr_local_replica_check(vm);
    }
    on_answered(reply, vm);
}

/* `error`: why the domain can't start; NULL: it can. */
static void give_domain(struct kmr_vm *vm, const char *error)
{
    struct kmr_process_event event = { .type = KMR_PROCESS_EVENT_SUBMITTED };
    char *text = g_steal_pointer(&OWN(vm).domain);

    if (!error) {
        int err =
            kmr_qemu_call_libvirt(vm, KMR_VIRT_OP_CREATE, text,
                                  vm->pair.timeouts.qemu_start_ms, on_created);

        error = err ? strerror(-err) : NULL;
    }
    free(text);
    if (error) {
        refused(vm, error);
    } else {
        live(vm, &event, NULL);
    }
}

static void on_files_checked(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = user;
    bool reserved = vm->pair.consensus.record.reserved;
    char error[KMR_REASON_MAX];
    int err = 0;

    OWN(vm).reading = NULL;
    if (result->end != KMR_CHILD_EXITED || result->code != 0) {
        snprintf(error, sizeof(error), "%.*s", (int)strcspn(result->err, "\n"),
                 result->err);
        refused(vm, error[0] ? error
                             : "the domain's files were not checked in time: "
                               "does their storage answer?");
        return;
    }
    OWN(vm).domain = g_strdup(result->out);
    if (reserved) {
        err = kmr_storage_fence_save_disks(vm, OWN(vm).domain, error);
    }
    if (!err && reserved) {
        /* A standby only asks: a takeover is a bad time to find a fault. */
        err = kmr_storage_fence_run(vm, vm->life.guest ? "take" : "show",
                                    give_domain);
        if (!err) {
            return;
        }
        snprintf(error, sizeof(error), "kemari-reserve: %s", strerror(-err));
    }
    give_domain(vm, err ? error : NULL);
}

/* `config`: what this node's file says, as it was read. */
static void create(struct kmr_vm *vm, const struct kmr_child_result *config)
{
    const char *argv[] = { "kemarictl", "check-files", "/dev/stdin", NULL };
    struct kmr_child_spec spec = {
        .argv = argv,
        .timeout_ms = QB_MIN(vm->pair.timeouts.qemu_start_ms / 2,
                             KMR_CHILD_DEADLINE_MAX_MS),
        .out_max = KMR_CHILD_OUTPUT_MAX,
    };
    g_autofree char *domain = NULL;
    char error[KMR_REASON_MAX];
    int err = kmr_domain_config_derive(vm, config, &domain, error);

    if (!err) {
        spec.input = domain;
        err = kmr_child_start(&spec, on_files_checked, vm, &OWN(vm).reading);
        snprintf(error, sizeof(error), "kemarictl: %s", strerror(-err));
    }
    if (err) {
        refused(vm, error);
    }
}

static void on_config(const struct kmr_child_result *config, void *user)
{
    struct kmr_vm *vm = user;

    OWN(vm).reading = NULL;
    create(vm, config);
}

static void start(struct kmr_vm *vm)
{
    bool own_disks = vm->pair.consensus.record.replicated;
    int err;

    if (vm->shell->barred) {
        refused(vm, "this node was fenced, nothing starts until it reboots");
    } else if (!kmr_frame_relay_release_names(vm) ||
               (own_disks && !kmr_pair_replica_is_open(&vm->pair))) {
        struct kmr_process_event event = { .type = KMR_PROCESS_EVENT_BUSY };

        live(vm, &event, NULL);
    } else if (own_disks) {
        const char *xml = kmr_local_replica_xml(vm);

        create(vm, &(struct kmr_child_result){ .end = KMR_CHILD_EXITED,
                                               .out = xml,
                                               .out_len = strlen(xml) });
    } else if (!vm->life.guest) {
        create(vm, NULL);
    } else {
        err = kmr_domain_config_read(vm->config,
                                     vm->pair.timeouts.qemu_start_ms / 2,
                                     on_config, vm, &OWN(vm).reading);
        if (err) {
            refused(vm, strerror(-err));
        }
    }
}

/* If the engine has refused, the first copy only compares more. */
static void run_guest(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    int err = -ECANCELED;

    (void)reply;
    if (!vm->life.killed) {
        kmr_vm_step(vm, &(struct kmr_event){ .type = KMR_EVENT_RESUMING });
        err = kmr_qemu_call_libvirt(vm, KMR_VIRT_OP_RESUME, NULL,
                                    KMR_COMMAND_TIMEOUT_MS, on_answered);
    }
    if (err) {
        refused(vm, strerror(-err));
    }
}

static void resume(struct kmr_vm *vm)
{
    char command[KMR_QMP_COMMAND_MAX] = KMR_QMP("query-status"),
         copy[KMR_UUID_MAX];

    kmr_mismatch_restore(vm); /* If it fails, the first stream repeats it. */
    vm->assumed_in_sync = vm->pair.disks.boot.equal_copy != 0;
    if (vm->assumed_in_sync) {
        kmr_local_replica_uuid(vm->pair.disks.boot.equal_copy, copy);
        snprintf(command, sizeof(command),
                 "{\"execute\":\"x-kemari-assume-in-sync\","
                 "\"arguments\":{\"copy\":\"%s\"}}",
                 copy);
    }
    /* The engine has to know about the replicas before the guest writes. */
    if (!vm->pair.consensus.record.replicated ||
        kmr_qemu_monitor_send(vm, command, run_guest) != 0) {
        run_guest(NULL, vm);
    }
}

/* `reply`: what libvirtd answered, if that is the event. */
static void live(struct kmr_vm *vm, struct kmr_process_event *event,
                 const struct kmr_virt_reply *reply)
{
    const char *reason = "";
    enum kmr_process_action act;

    event->now_ms = kmr_now_ms();
    event->start_ms = vm->pair.timeouts.qemu_start_ms;
    event->exists = vm->proc.pid != 0;
    act = kmr_process_step(&vm->life, event, &reason);
    set_due(vm);
    if (OWN(vm).reading && vm->life.stage != KMR_PROCESS_PREPARING) {
        kmr_child_cancel(OWN(vm).reading);
        OWN(vm).reading = NULL;
    }
    if (OWN(vm).domain && vm->life.stage != KMR_PROCESS_PREPARING) {
        kmr_storage_fence_cancel(vm);
        free(g_steal_pointer(&OWN(vm).domain));
    }
    if (act == KMR_PROCESS_DO_KILL) {
        kill_process(vm); /* before anything that takes time */
    }
    if (vm->proc.pid != 0 && !OWN(vm).watch &&
        act != KMR_PROCESS_REPORT_DEATH) {
        watch(vm);
    }
    switch (act) {
    case KMR_PROCESS_DO_NOTHING:
    case KMR_PROCESS_DO_KILL:
        break;
    case KMR_PROCESS_DO_START:
        start(vm);
        break;
    case KMR_PROCESS_DO_RESUME:
        resume(vm);
        break;
    case KMR_PROCESS_REPORT_RESULT:
        kmr_qemu_command_done(vm, OWN(vm).order, OWN(vm).tag, reply->err == 0,
                              reply->maybe, reply->error ? reply->error : "");
        break;
    case KMR_PROCESS_REPORT_FAILURE:
        kmr_qemu_command_done(vm, OWN(vm).order, OWN(vm).tag, false, false,
                              reason);
        break;
    case KMR_PROCESS_REPORT_DEATH:
        reaped(vm);
        break;
    }
}

/* ---- libvirt's events ---- */

void kmr_qemu_check_unmanaged(struct kmr_vm *vm)
{
    struct kmr_event event = { .type = KMR_EVENT_UNMANAGED };
    struct kmr_proc proc;
    /* Where none of ours is known or on its way, our arguments don't make it
     * ours: `virsh migrate` copies them to another node. */
    bool expected =
        kmr_phase_has_qemu(vm->pair.phase) || find_late(vm, &proc) != NULL;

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
    struct kmr_daemon *shell = user;

    qb_log(up ? LOG_NOTICE : LOG_WARNING, "libvirt: %s%s",
           up ? "connected" : "not connected: ", up ? "" : reason);
    for (unsigned i = 0; up && i < shell->vm_count; i++) {
        struct kmr_vm *vm = shell->vms[i];

        end_late(vm);
        kmr_qemu_check_unmanaged(vm);
    }
}

void kmr_qemu_on_domain_event(const char *name, void *user)
{
    struct kmr_vm *vm = kmr_vm_lookup(user, name, false);

    if (vm) {
        end_late(vm);
        kmr_qemu_check_unmanaged(vm);
    }
}

void kmr_qemu_on_power_off(struct kmr_vm *vm)
{
    struct kmr_event event = { .type = KMR_EVENT_POWEROFF };

    if (vm->life.killed || OWN(vm).powered_off) {
        return;
    }
    OWN(vm).powered_off = true;
    kmr_text_set(OWN(vm).death, sizeof(OWN(vm).death), "the guest powered off");
    kmr_vm_step(vm, &event);
}
