/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Forwards the actions of the resource agent to kemarid.
 *
 * QEMU outlives kemarid, so `stop` and `monitor` have a fallback that finds
 * QEMU through the VM's pid file. The fallback reports a VM as stopped only if
 * that is certain.
 *
 * A VM is normally a promotable clone: the promoted node's QEMU runs the guest,
 * and an unpromoted node may have a standby QEMU that receives its checkpoints.
 * A non-promotable VM has no standby. `instance` is the UUID of a QEMU process,
 * which names its QMP socket.
 */
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "common/ipc.h"
#include "common/loop.h"
#include "common/proc.h"
#include "core/ocf.h"
#include "core/text.h"
#include "hypervisor/qmp.h"
#include "hypervisor/qmp_client.h"
#include "kemarictl/disk/swtpm.h"
#include "kemarictl/doctor/root_cause.h"
#include "kemarictl/helper/off_verdict.h"
#include "kemarictl/helper/verdict.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/vm_resource.h"
#include "state/statefile.h"
#include "kemarictl/util/command.h"

#define ACTION_TIMEOUT_MAX_MS 3600000
#define RECONNECT_INTERVAL_MS 100
#define KEMARID_RESTART_MS 2000 /* upper bound for a restart of kemarid */
#define QUERY_TIMEOUT_MS 5000
#define POWERDOWN_INTERVAL_MS 5000

/* ---- The fallback without kemarid ---- */

/* The content of the pid file that kemarid writes for a VM. */
struct qemu_info {
    struct kmr_proc proc;
    char instance[KMR_UUID_MAX];
    char role[16]; /* role that Pacemaker last requested, or "" */
    bool nonpromotable;
};

/*
 * Returns 1 if the VM's QEMU is running, 0 if it certainly is not, or -errno if
 * that is unknown. Fills in `ret_info` in the first two cases.
 */
static int find_qemu(const char *vm, struct qemu_info *ret_info)
{
    char value[64], path[KMR_QMP_CLIENT_PATH_MAX], *text;
    struct qemu_info info = { 0 };
    int err;

    if (!kmr_text_is_name(vm) || strlen(vm) >= KMR_VM_MAX) {
        return -EINVAL;
    }
    err =
        kmr_statefile_read(KMR_CTL_RUN_DIR, kmr_ctl_text("%s.pid", vm), &text);
    if (err == 0) {
        /*
         * "want" and "alone" are the stored names of `role` and
         * `nonpromotable`. The start time guards against a reused pid.
         */
        kmr_statefile_get(text, "want", info.role, sizeof(info.role));
        kmr_statefile_get(text, "instance", info.instance,
                          sizeof(info.instance));
        info.nonpromotable =
            kmr_statefile_get(text, "alone", value, sizeof(value)) &&
            strcmp(value, "1") == 0;
        if (kmr_statefile_get(text, "pid", value, sizeof(value))) {
            info.proc.pid = (pid_t)strtol(value, NULL, 10);
        }
        if (kmr_statefile_get(text, "start", value, sizeof(value))) {
            info.proc.start = strtoull(value, NULL, 10);
        }
        free(text);
    } else if (err != -ENOENT) {
        return err;
    }
    if (info.proc.pid <= 1 || kmr_proc_alive(&info.proc) != 1) {
        /*
         * kemarid may have exited before it could record the pid. The QMP
         * socket identifies our QEMU, as opposed to an unmanaged domain of the
         * same name, or one that `virsh migrate` has brought here.
         */
        kmr_qmp_client_path(info.instance, path, sizeof(path));
        /* NULL selects libvirt's default directory for pid files. */
        err = info.instance[0] != '\0'
                  ? kmr_proc_of_domain(NULL, vm, path, &info.proc)
                  : -ENOENT;
        if (err < 0 && err != -ENOENT && err != -ESRCH) {
            return err;
        }
    }
    *ret_info = info;
    return err >= 0;
}

/* The state of a shutdown in progress. */
struct shutdown {
    struct kmr_qmp_client *qmp;
    const struct kmr_proc *proc;
    struct kmr_timer query_timer, powerdown_timer, kill_timer, timeout_timer;
    bool may_end; /* The stop has a reason to end the guest. */
    bool powerdown_sent, killed, dead, spared;
};

static void kill_qemu(void *data)
{
    struct shutdown *shutdown = data;

    shutdown->killed = true;
    kmr_proc_kill(shutdown->proc);
}

static void spare_qemu(void *data)
{
    struct shutdown *shutdown = data;

    shutdown->spared = true;
    kmr_loop_stop();
}

static void on_dead(const struct kmr_proc *, void *user)
{
    struct shutdown *shutdown = user;

    shutdown->dead = true;
    kmr_loop_stop();
}

static void on_timeout(void *)
{
    kmr_loop_stop();
}

/* Presses the ACPI power button repeatedly, as a booting guest ignores it. */
static void send_powerdown(void *data)
{
    struct shutdown *shutdown = data;

    kmr_qmp_client_send(shutdown->qmp, KMR_QMP("system_powerdown"),
                        POWERDOWN_INTERVAL_MS, NULL, NULL);
    kmr_timer_start(&shutdown->powerdown_timer, POWERDOWN_INTERVAL_MS,
                    send_powerdown, shutdown);
}

static void send_query(void *data);

/*
 * Handles QEMU's replication state, KMR_ENGINE_*. Only a guest without a
 * synchronized standby is shut down. Any other QEMU is killed, because the
 * guest then continues on the peer without loss, whereas a shutdown would be
 * replicated. Without a reason to end the guest, the peer must be known to have
 * it.
 */
static void on_status(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct shutdown *shutdown = user;
    struct kmr_qmp_status status;
    bool known =
        reply->err == 0 && kmr_qmp_parse_query(reply->text, &status) == 0;

    if (known && status.state == KMR_ENGINE_HANDED_OVER &&
        kmr_postcopy_is_incomplete(status.postcopy)) {
        /* The guest runs elsewhere, and still needs this QEMU's pages. */
        kmr_timer_start(&shutdown->query_timer, RECONNECT_INTERVAL_MS,
                        send_query, shutdown);
    } else if (!shutdown->may_end &&
               !(known && (status.state == KMR_ENGINE_PROTECTED ||
                           status.state == KMR_ENGINE_SYNCHRONIZED))) {
        spare_qemu(shutdown);
    } else if (known && status.role != KMR_ENGINE_ROLE_STANDBY &&
               (status.state == KMR_ENGINE_NONE ||
                status.state == KMR_ENGINE_PREPARING ||
                status.state == KMR_ENGINE_SYNCING)) {
        shutdown->powerdown_sent = true;
        send_powerdown(shutdown);
    } else {
        kill_qemu(shutdown);
    }
}

static void send_query(void *data)
{
    struct shutdown *shutdown = data;

    kmr_qmp_client_send(shutdown->qmp, KMR_QMP("query-kemari"),
                        QUERY_TIMEOUT_MS, on_status, shutdown);
}

/*
 * Stops QEMU within `timeout_ms`, and sets `dead` on success. The guest gets
 * three quarters of that time to shut down before QEMU is killed.
 */
static void stop_qemu(struct shutdown *shutdown, const char *instance,
                      int timeout_ms)
{
    struct kmr_proc_watch *watch;

    if (kmr_proc_watch_start(shutdown->proc, on_dead, shutdown, &watch) != 0) {
        return;
    }
    shutdown->qmp =
        kmr_qmp_client_new(instance, shutdown->proc->pid, NULL, NULL);
    send_query(shutdown);
    kmr_timer_start(&shutdown->kill_timer, (uint64_t)timeout_ms / 4 * 3,
                    shutdown->may_end ? kill_qemu : spare_qemu, shutdown);
    kmr_timer_start(&shutdown->timeout_timer, (uint64_t)timeout_ms, on_timeout,
                    NULL);
    kmr_loop_run();
    kmr_qmp_client_free(shutdown->qmp);
}

/* Without the pid file, the next `monitor` reports "not running". */
static void remove_pid_file(const char *vm)
{
    unlink(kmr_ctl_text(KMR_CTL_RUN_DIR "/%s.pid", vm));
}

/* Tells the next kemarid that Pacemaker takes the instance for stopped. */
static void record_stop(const char *vm)
{
    const char *path = kmr_ctl_text(KMR_CTL_RUN_DIR "/%s.pid", vm);
    g_autofree char *text = NULL;
    g_autoptr(GString) changed = NULL;

    if (g_file_get_contents(path, &text, NULL, NULL)) {
        changed = g_string_new(text);
        g_string_replace(changed, "want=promoted", "want=stopped", 1);
        g_string_replace(changed, "want=unpromoted", "want=stopped", 1);
        g_file_set_contents(path, changed->str, -1, NULL);
    }
}

static int fallback_stop(const char *vm, const char *verdict, int timeout_ms,
                         const char *ipc_error)
{
    struct shutdown shutdown = {
        .may_end = verdict[0] == '\0' || kmr_end_parse(verdict) != KMR_END_NONE,
    };
    struct qemu_info info;
    int running = find_qemu(vm, &info);

    if (running == 0) {
        remove_pid_file(vm);
        return KMR_OCF_SUCCESS;
    }
    if (running < 0) {
        fprintf(stderr, "%s; cannot determine whether %s is running: %s\n",
                ipc_error, vm, strerror(-running));
        return KMR_OCF_ERR_GENERIC;
    }
    shutdown.proc = &info.proc;
    shutdown.spared = !shutdown.may_end && strcmp(verdict, "leave") != 0;
    if (!shutdown.spared) {
        stop_qemu(&shutdown, info.instance, timeout_ms);
    }
    if (shutdown.spared) {
        fprintf(stderr, "%s: %s (pid %d) keeps running\n", ipc_error, vm,
                (int)info.proc.pid);
        record_stop(vm);
        return KMR_OCF_SUCCESS;
    }
    if (!shutdown.dead) {
        fprintf(stderr, "%s; cannot kill the QEMU of %s (pid %d)\n", ipc_error,
                vm, (int)info.proc.pid);
        return KMR_OCF_ERR_GENERIC;
    }
    const char *kill = shutdown.powerdown_sent
                           ? "did not power off and was killed"
                           : "was killed";

    fprintf(stderr, "%s: %s (pid %d) %s\n", ipc_error, vm, (int)info.proc.pid,
            shutdown.killed ? kill : "has powered off");
    remove_pid_file(vm);
    return KMR_OCF_SUCCESS;
}

/*
 * Returns the OCF code for `monitor` while kemarid is down. A running QEMU is
 * reported in the role that Pacemaker last requested.
 */
static int fallback_monitor(const char *vm, const char *ipc_error)
{
    struct qemu_info info;
    int running = find_qemu(vm, &info);

    if (running < 0) {
        fprintf(stderr, "%s\n", ipc_error);
        return KMR_OCF_ERR_GENERIC;
    }
    if (!running && !info.nonpromotable &&
        strcmp(info.role, "unpromoted") == 0) {
        /*
         * kemarid will start another standby. A failure would stay in
         * Pacemaker's history, and could cause the guest to be stopped later.
         */
        fprintf(stderr, "%s; %s has no standby here now\n", ipc_error, vm);
        return KMR_OCF_SUCCESS;
    }
    if (!running) {
        fprintf(stderr, "%s; %s is not running\n", ipc_error, vm);
        return KMR_OCF_NOT_RUNNING;
    }
    fprintf(stderr, "%s; the QEMU of %s (pid %d) is running\n", ipc_error, vm,
            (int)info.proc.pid);
    /* Replication continues without kemarid; a failure would stop it. */
    if (strcmp(info.role, "promoted") == 0) {
        return info.nonpromotable ? KMR_OCF_SUCCESS : KMR_OCF_RUNNING_PROMOTED;
    }
    return strcmp(info.role, "unpromoted") == 0 ? KMR_OCF_SUCCESS
                                                : KMR_OCF_ERR_GENERIC;
}

/* ---- The command ---- */

/*
 * Sends the action, and retries until its timeout while kemarid is busy or not
 * running. The actions that can do without kemarid wait for it only as long as
 * a restart takes. Returns the OCF code or -errno.
 */
static int request_with_retry(const struct kmr_ctl_args *args, int timeout_ms)
{
    const char *action = args->operands[0];
    bool optional = strcmp(action, "monitor") == 0 ||
                    strcmp(action, "stop") == 0 ||
                    strcmp(action, "notify") == 0;
    int connect_ms = optional && timeout_ms > KEMARID_RESTART_MS
                         ? KEMARID_RESTART_MS
                         : timeout_ms;

    for (int waited_ms = 0;; waited_ms += RECONNECT_INTERVAL_MS) {
        int result = kmr_ctl_client_request(args, timeout_ms, NULL);
        bool retry = (result == -ENOTCONN && waited_ms < connect_ms) ||
                     (result == -EBUSY && waited_ms < timeout_ms);

        if (!retry) {
            return result;
        }
        poll(NULL, 0, RECONNECT_INTERVAL_MS);
    }
}

static const char *argument(const struct kmr_ctl_args *args, const char *name)
{
    return kmr_ipc_value(args->request_count, args->request, name);
}

static int run_action(const struct kmr_ctl_args *args)
{
    const char *action = args->operands[0], *vm = args->operands[1], *ipc_error;
    int timeout_ms = kmr_ctl_command_timeout_ms(args, "--timeout-ms",
                                                KMR_CTL_CLIENT_TIMEOUT_MS,
                                                ACTION_TIMEOUT_MAX_MS);
    int result;

    if (timeout_ms < 0) {
        return KMR_CTL_USAGE;
    }
    result = request_with_retry(args, timeout_ms);
    if (result >= 0) {
        return result;
    }
    ipc_error = kmr_ctl_client_strerror(result);
    /* A slow kemarid knows more than the pid file, so it is not bypassed. */
    if (result == -ENOTCONN && strcmp(action, "stop") == 0) {
        return fallback_stop(vm, argument(args, "verdict"), timeout_ms,
                             ipc_error);
    }
    if (result == -ENOTCONN && strcmp(action, "monitor") == 0) {
        return fallback_monitor(vm, ipc_error);
    }
    fprintf(stderr, "%s\n", ipc_error);
    return KMR_OCF_ERR_GENERIC;
}

static int print_verdict(const char *verdict)
{
    if (!verdict) {
        fprintf(stderr, "%s\n", kmr_ctl_last_error());
        return KMR_OCF_ERR_GENERIC;
    }
    puts(verdict);
    return KMR_OCF_SUCCESS;
}

static int complete(const struct kmr_ctl_args *args)
{
    const char *instance = argument(args, "resource");
    g_autofree char *id = g_strndup(instance, strcspn(instance, ":"));
    g_autoptr(GString) changes = g_string_new(NULL);
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    if (KMR_CTL_CLUSTER_CHANGE(&cluster, kmr_ctl_vm_resource_complete,
                               args->operands[1], id, changes) != 0) {
        fprintf(stderr, "%s\n", kmr_ctl_last_error());
        return KMR_OCF_ERR_GENERIC;
    }
    fputs(changes->str, stdout);
    return KMR_OCF_SUCCESS;
}

/*
 * Prints the root cause of the VM's plight. Without one, kemarid's own reason
 * is the diagnosis. A failed boot would only repeat an earlier exit reason.
 */
static int explain(const char *vm)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {
        .timeout_ms = KMR_CTL_CLIENT_TIMEOUT_MS
    };

    QUIETLY(kmr_ctl_cluster_load(&cluster, KMR_CTL_FACTS_PARTS));

    struct kmr_ctl_facts *facts = kmr_ctl_facts_gather(&cluster);
    auto pair = KMR_INFO_FIND(facts->status->pairs, name, vm);

    facts->focus = vm;
    kmr_ctl_root_cause_diagnose(facts);

    auto cause = pair ? kmr_ctl_root_cause_of(pair) : NULL;

    if (!cause || g_str_equal(cause->id, "boot-failed") ||
        g_str_equal(cause->id, "operation-running")) {
        return KMR_OCF_ERR_GENERIC;
    }
    puts(cause->text);
    return KMR_OCF_SUCCESS;
}

static int resource_main(const struct kmr_ctl_args *args)
{
    const char *action = args->operands[0], *vm = args->operands[1];
    struct qemu_info info;
    int result;

    if (strcmp(action, "verdict") == 0) {
        return print_verdict(
            kmr_ctl_verdict(args->request_count, args->request));
    }
    if (strcmp(action, "off") == 0) {
        return print_verdict(kmr_ctl_off_verdict(vm, argument(args, "node"),
                                                 argument(args, "cause")));
    }
    if (strcmp(action, "complete") == 0) {
        return complete(args);
    }
    if (strcmp(action, "explain") == 0) {
        return explain(vm);
    }
    result = run_action(args);
    /* A QEMU that has outlived the stop still needs its swtpm. */
    if (result == KMR_OCF_SUCCESS && strcmp(action, "stop") == 0 &&
        find_qemu(vm, &info) <= 0) {
        kmr_ctl_swtpm_end_cache(vm);
    }
    return result;
}

static const struct kmr_ctl_option resource_options[] = {
    { "--config", "FILE", "Domain XML of the VM", true },
    { "--timeout-ms", "MS", "Timeout of the action", true },
    { 0 },
};

KMR_CTL_COMMAND(resource) = {
    .name = "resource",
    .operands = "ACTION VM [NAME=VALUE...]",
    .options = resource_options,
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Run an action of the resource agent ocf:kemari:vm",
    .details = "The exit status is an OCF return code.",
    .unprivileged = true,
    .main = resource_main,
    .exempt = true,
};
