/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The resource agent ocf:kemari:vm forwards each Pacemaker action to kemarid,
 * with key=value arguments. This file validates the action, and turns it into
 * an event for the VM's state machine, `vm->pair`, whose `want` is the state
 * that Pacemaker has requested. Monitor and notify are answered at once. The
 * other actions wait in pending_request.c until the VM has reached the
 * requested state.
 */
#include "daemon/resource_action.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/child.h"
#include "core/disks.h"
#include "core/ocf.h"
#include "core/text.h"
#include "core/verdict.h"
#include "daemon/demote_stop_intent.h"
#include "daemon/domain_config.h"
#include "daemon/pending_request.h"
#include "daemon/qemu_process.h"
#include "daemon/room.h"
#include "daemon/vm.h"

#define DEFAULT_TIMEOUT_MS 20000u
#define TIMEOUT_MAX_MS 3600000u
#define OCF_ERR_UNIMPLEMENTED 3

static void reply(struct kmr_ipc_client *client, int code, const char *err)
{
    kmr_ipc_reply(client, code, "", err);
}

/* Returns the length of a resource ID without the clone suffix (":0"). */
static size_t resource_len(const char *resource)
{
    return strcspn(resource, ":");
}

/*
 * Replies and returns true if the VM belongs to another resource. That happens
 * when an operator copies an XML file without changing its <name>. Actions on
 * the new resource must not affect the original's guest.
 */
static bool reject_other_resource(struct kmr_ipc_client *client,
                                  const struct kmr_vm *vm,
                                  enum kmr_action action, const char *resource)
{
    size_t len = resource_len(resource);
    char text[KMR_REASON_MAX];

    /*
     * There is no conflict if either resource ID is unknown, if the VM is
     * stopped on this node, or if the IDs are equal.
     */
    if (len == 0 || vm->resource[0] == '\0' ||
        (vm->pair.want == KMR_WANT_STOPPED &&
         !kmr_verdict_is_needed(&vm->pair)) ||
        (strlen(vm->resource) == len &&
         memcmp(vm->resource, resource, len) == 0)) {
        return false;
    }
    snprintf(text, sizeof(text),
             "VM %.64s belongs to resource %.64s; check the <name> in the "
             "XML of %.*s",
             vm->pair.vm, vm->resource, (int)(len < 64 ? len : 64), resource);
    /* The second resource appears as stopped, and cannot be started. */
    reply(client,
          action == KMR_ACTION_MONITOR ? KMR_OCF_NOT_RUNNING
          : action == KMR_ACTION_STOP || action == KMR_ACTION_DEMOTE ||
                  action == KMR_ACTION_NOTIFY
              ? KMR_OCF_SUCCESS
              : KMR_OCF_ERR_CONFIGURED,
          text);
    return true;
}

static void set_resource(struct kmr_vm *vm, const char *resource)
{
    size_t len = resource_len(resource);

    if (len > 0 && len < sizeof(vm->resource)) {
        memcpy(vm->resource, resource, len);
        vm->resource[len] = '\0';
    }
}

/* Stores the resource's parameters, which ocf_kemari_vm(7) describes. */
static void set_parameters(struct kmr_vm *vm, int argc, const char *const *argv)
{
    struct kmr_disks *disks = &vm->pair.disks;
    bool runs = vm->xml_path[0] != '\0' && kmr_pair_hosts_guest(&vm->pair);

    kmr_text_set(vm->xml_path, sizeof(vm->xml_path),
                 kmr_ipc_value(argc, argv, "config"));
    /* A guest can outlive a stop, and only a boot changes its disks' mode. */
    if (runs) {
        return;
    }
    disks->replicated =
        strcmp(kmr_ipc_value(argc, argv, "disks"), "replicated") == 0;
    disks->reserved =
        strcmp(kmr_ipc_value(argc, argv, "disks"), "reserved") == 0;
    kmr_text_set(disks->origin, sizeof(disks->origin),
                 kmr_ipc_value(argc, argv, "origin"));
}

static enum kmr_if_stuck parse_if_stuck(int argc, const char *const *argv)
{
    const char *value = kmr_ipc_value(argc, argv, "if-stuck");

    return strcmp(value, "report") == 0  ? KMR_STUCK_REPORT
           : strcmp(value, "retry") == 0 ? KMR_STUCK_RETRY
                                         : KMR_STUCK_SHUTDOWN;
}

/* A typo must not fail the action: Pacemaker would restart the guest. */
static enum kmr_migration_mode parse_migration(const struct kmr_vm *vm,
                                               int argc,
                                               const char *const *argv)
{
    const char *value = kmr_ipc_value(argc, argv, "migration");
    enum kmr_migration_mode mode = kmr_migration_mode_parse(value);

    if (mode != KMR_MIGRATION_INVALID) {
        return mode;
    }
    qb_log(LOG_ERR,
           "pair %s: kemari-migration=%.32s is invalid, so pre-copy is used; "
           "run: kemarictl doctor",
           vm->pair.vm, value);
    return KMR_MIGRATION_PRECOPY;
}

/*
 * Pacemaker sends no start for an instance that a probe has found running. So
 * a QEMU that has outlived its stop takes the role that the probe reports.
 */
static void accept_probed_role(struct kmr_vm *vm, int code, bool nonpromotable)
{
    struct kmr_event event = { .type = KMR_EVENT_START,
                               .start.nonpromotable = nonpromotable };

    if (vm->pair.want != KMR_WANT_STOPPED || vm->pair.shutting_down ||
        vm->pair.phase == KMR_PHASE_KILLING || code == KMR_OCF_NOT_RUNNING ||
        code == KMR_OCF_ERR_GENERIC) {
        return;
    }
    kmr_vm_step(vm, &event);
    if (code == KMR_OCF_RUNNING_PROMOTED || code == KMR_OCF_DEGRADED_PROMOTED) {
        event = (struct kmr_event){ .type = KMR_EVENT_PROMOTE };
        kmr_vm_step(vm, &event);
    }
}

/*
 * Replies to a monitor action. `vm->first_monitor` is true until the first
 * recurring monitor after an action that changes the role.
 */
static void monitor(struct kmr_ipc_client *client, struct kmr_vm *vm, int argc,
                    const char *const *argv)
{
    bool probe = strcmp(kmr_ipc_value(argc, argv, "interval-ms"), "0") == 0;
    char reason[KMR_REASON_MAX] = "";
    int code;

    code = kmr_ocf_monitor(&vm->pair, probe, reason);
    /* Only Pacemaker names the node. */
    if (probe && kmr_ipc_value(argc, argv, "node")[0] != '\0') {
        accept_probed_role(vm, code,
                           strcmp(kmr_ipc_value(argc, argv, "promotable"),
                                  "0") == 0);
    }
    if (!vm->daemon->config.degraded_monitor || (!probe && vm->first_monitor)) {
        /*
         * Degraded results are optional (`degraded_monitor`), because they
         * trigger two faults in Pacemaker 2.1.5. If the first result of a
         * recurring monitor is degraded, the monitor stays "pending" forever.
         * After a stop, Pacemaker then treats another node's instance as an
         * orphan, and stops it. And if the DC dies while the last result is
         * degraded, the next DC waits 80 s for that monitor, and then acts on
         * outdated roles.
         */
        code = code == KMR_OCF_DEGRADED            ? KMR_OCF_SUCCESS
               : code == KMR_OCF_DEGRADED_PROMOTED ? KMR_OCF_RUNNING_PROMOTED
                                                   : code;
    }
    if (!probe) {
        vm->first_monitor = false;
    }
    if (code != KMR_OCF_NOT_RUNNING && code != KMR_OCF_SUCCESS &&
        code != KMR_OCF_RUNNING_PROMOTED && !vm->daemon->group.joined) {
        kmr_text_add(reason, sizeof(reason), " (not connected to corosync)");
    }
    reply(client, code, reason);
}

/* An action that may start a QEMU is deferred until the XML is validated. */
struct deferred {
    struct kmr_daemon *daemon;
    struct kmr_ipc_client *client;
    enum kmr_action action;
    bool boots_replica; /* The boot would make all other replicas stale. */
    char name[KMR_VM_MAX];
    int argc;
    char *argv[KMR_IPC_ARGS_MAX];
};

static void deferred_free(struct deferred *deferred)
{
    for (int i = 0; i < deferred->argc; i++) {
        g_free(deferred->argv[i]);
    }
    g_free(deferred);
}

static void run_action(struct kmr_daemon *daemon, struct kmr_ipc_client *client,
                       enum kmr_action action, const char *name, int argc,
                       const char *const *argv, bool xml_checked);

/*
 * Resumes a deferred action, or fails it if the XML is unusable. A failed boot
 * from replicated disks is also reported to the state machine, which lowers
 * this node's promotion score.
 */
static void on_xml_read(const struct kmr_child_result *result, void *user)
{
    struct deferred *deferred = user;
    const char *const *argv = (const char *const *)deferred->argv;
    char reason[KMR_REASON_MAX] = "";
    int code =
        kmr_domain_config_check(deferred->name,
                                kmr_ipc_value(deferred->argc, argv, "config"),
                                result, reason);
    /* With false, the lookup does not add an unknown VM. */
    struct kmr_vm *vm = kmr_vm_lookup(deferred->daemon, deferred->name, false);

    /* The VM may have been stopped, or got a QEMU, during the read. */
    if (code && deferred->boots_replica && vm &&
        vm->pair.want != KMR_WANT_STOPPED &&
        !kmr_phase_has_qemu(vm->pair.phase)) {
        struct kmr_event event = { .type = KMR_EVENT_PROMOTE,
                                   .promote.disks_unusable = true };

        kmr_text_set(event.reason, sizeof(event.reason), reason);
        kmr_vm_step(vm, &event);
        code = KMR_OCF_ERR_GENERIC;
    }
    if (code) {
        reply(deferred->client, code, reason);
    } else {
        run_action(deferred->daemon, deferred->client, deferred->action,
                   deferred->name, deferred->argc, argv, true);
    }
    deferred_free(deferred);
}

/* Starts reading the domain XML. on_xml_read() then resumes the action. */
static void defer_until_xml_read(struct kmr_vm *vm,
                                 struct kmr_ipc_client *client,
                                 enum kmr_action action, int argc,
                                 const char *const *argv, uint64_t timeout_ms)
{
    struct deferred *deferred = g_new(struct deferred, 1);
    const char *path = kmr_ipc_value(argc, argv, "config");
    int err;

    *deferred = (struct deferred){
        .daemon = vm->daemon, .client = client, .action = action, .argc = argc
    };
    kmr_text_set(deferred->name, sizeof(deferred->name), vm->pair.vm);
    deferred->boots_replica =
        action == KMR_ACTION_PROMOTE && vm->pair.disks.replicated;
    for (int i = 0; i < argc; i++) {
        deferred->argv[i] = g_strdup(argv[i]);
    }
    err = kmr_domain_config_read(vm->pair.vm, path, (uint32_t)timeout_ms,
                                 on_xml_read, deferred, NULL);
    if (err) {
        reply(client,
              err == -EINVAL ? KMR_OCF_ERR_CONFIGURED : KMR_OCF_ERR_GENERIC,
              err == -EINVAL ? "config: not an absolute path" : strerror(-err));
        deferred_free(deferred);
    }
}

/*
 * Executes an action. `xml_checked` is true when a deferred action resumes. The
 * steps are:
 * 1. Find the VM. Only an action that may start a QEMU adds an unknown one; for
 *    the others, an unknown VM counts as stopped.
 * 2. Have the domain XML validated, if a QEMU may start from it.
 * 3. Store the resource's parameters.
 * 4. Answer a monitor, a notify or an invalid request at once.
 * 5. Turn any other action into an event. The pending request is added first,
 *    because the event may already complete it.
 */
static void run_action(struct kmr_daemon *daemon, struct kmr_ipc_client *client,
                       enum kmr_action action, const char *name, int argc,
                       const char *const *argv, bool xml_checked)
{
    static const enum kmr_event_type events[] = {
        [KMR_ACTION_START] = KMR_EVENT_START,
        [KMR_ACTION_STOP] = KMR_EVENT_STOP,
        [KMR_ACTION_PROMOTE] = KMR_EVENT_PROMOTE,
        [KMR_ACTION_DEMOTE] = KMR_EVENT_DEMOTE,
        [KMR_ACTION_MIGRATE_TO] = KMR_EVENT_MIGRATE_TO,
        [KMR_ACTION_MIGRATE_FROM] = KMR_EVENT_MIGRATE_FROM,
    };
    const char *target = kmr_ipc_value(argc, argv, "migrate-target");
    uint64_t timeout_ms =
        strtoull(kmr_ipc_value(argc, argv, "timeout-ms"), NULL, 10);
    struct kmr_event event = { .type = KMR_EVENT_TICK };
    bool may_start = action == KMR_ACTION_START ||
                     action == KMR_ACTION_PROMOTE ||
                     action == KMR_ACTION_MIGRATE_FROM;
    struct kmr_vm *vm;
    int code;

    if (timeout_ms == 0 || timeout_ms > TIMEOUT_MAX_MS) {
        timeout_ms = DEFAULT_TIMEOUT_MS;
    }
    if (action == KMR_ACTION_START && daemon->config.vote_only) {
        reply(client, KMR_OCF_ERR_INSTALLED,
              "this node only votes; run: kemarictl doctor");
        return;
    }
    vm = kmr_vm_lookup(daemon, name, may_start);
    if (!vm) {
        code = action == KMR_ACTION_MONITOR ? KMR_OCF_NOT_RUNNING
               : action == KMR_ACTION_STOP || action == KMR_ACTION_NOTIFY ||
                       action == KMR_ACTION_DEMOTE
                   ? KMR_OCF_SUCCESS
                   : KMR_OCF_ERR_GENERIC;
        reply(client, code,
              may_start && daemon->vm_count == KMR_VMS_MAX
                  ? "too many VMs are started in this cluster: disable one"
                  : "no such VM on this node");
        return;
    }
    if (reject_other_resource(client, vm, action,
                              kmr_ipc_value(argc, argv, "resource"))) {
        return;
    }
    /* A running QEMU needs no XML, and the file may be gone by now. */
    if (may_start && !xml_checked && !kmr_phase_has_qemu(vm->pair.phase)) {
        defer_until_xml_read(vm, client, action, argc, argv, timeout_ms / 2);
        return;
    }
    kmr_room_refresh(daemon);
    /* A monitor restores the parameters if the state file was lost. */
    if (may_start ||
        (action == KMR_ACTION_MONITOR && vm->xml_path[0] == '\0')) {
        set_parameters(vm, argc, argv);
    }
    if (action != KMR_ACTION_NOTIFY) {
        /*
         * A domain of this name that Kemari did not start may have stopped
         * while libvirtd was down.
         */
        kmr_qemu_check_unmanaged(vm);
        set_resource(vm, kmr_ipc_value(argc, argv, "resource"));
    }
    if (vm->pair.nonpromotable && vm->pair.want != KMR_WANT_STOPPED &&
        (action == KMR_ACTION_MONITOR || action == KMR_ACTION_NOTIFY) &&
        strcmp(kmr_ipc_value(argc, argv, "promotable"), "1") == 0) {
        /*
         * Pacemaker sends no start when a running resource becomes promotable.
         */
        event.type = KMR_EVENT_START;
        kmr_vm_step(vm, &event);
    }
    switch (action) {
    case KMR_ACTION_MONITOR:
        monitor(client, vm, argc, argv);
        return;
    case KMR_ACTION_NOTIFY:
        event.type = KMR_EVENT_DRAIN;
        event.drain.planned = kmr_action_intent_is_drain(daemon, argc, argv);
        kmr_vm_step(vm, &event);
        reply(client, KMR_OCF_SUCCESS, "");
        return;
    case KMR_ACTION_MIGRATE_TO:
        if (!kmr_text_is_name(target) || strlen(target) >= KMR_NODE_MAX) {
            reply(client, KMR_OCF_ERR_GENERIC,
                  "migrate_to: missing or invalid target node");
            return;
        }
        break;
    default:
        break;
    }
    if (action == KMR_ACTION_PROMOTE && vm->pair.want == KMR_WANT_STOPPED) {
        reply(client, KMR_OCF_NOT_RUNNING,
              "cannot promote: the resource is not started here");
        return;
    }
    vm->first_monitor = true;
    event.type = events[action];
    if (action == KMR_ACTION_START) {
        event.start.nonpromotable =
            strcmp(kmr_ipc_value(argc, argv, "promotable"), "0") == 0;
    } else if (action == KMR_ACTION_PROMOTE) {
        event.promote.timeout_ms = (uint32_t)timeout_ms;
    } else if (action == KMR_ACTION_DEMOTE) {
        event.demote.shutdown_ms = kmr_pending_request_shutdown_ms(timeout_ms);
        kmr_action_intent_to_event(vm, argc, argv, &event);
    } else if (action == KMR_ACTION_STOP) {
        event.stop.shutdown_ms = kmr_pending_request_shutdown_ms(timeout_ms);
        kmr_action_intent_to_event(vm, argc, argv, &event);
    } else if (action == KMR_ACTION_MIGRATE_TO) {
        kmr_text_set(event.migrate_to.node, sizeof(event.migrate_to.node),
                     target);
        event.migrate_to.mode = parse_migration(vm, argc, argv);
    }
    if (kmr_pending_request_add(client, vm, action, timeout_ms,
                                vm->pair.instance, target,
                                parse_if_stuck(argc, argv))) {
        kmr_vm_step(vm, &event);
    }
}

void kmr_resource_action_request(struct kmr_daemon *daemon,
                                 struct kmr_ipc_client *client,
                                 const char *action_name, const char *vm_name,
                                 int argc, const char *const *argv)
{
    static const char *const names[] = {
#define X(name, text) text,
        KMR_ACTIONS(X)
#undef X
    };

    for (unsigned i = 0; i < KMR_ACTION_COUNT; i++) {
        if (strcmp(names[i], action_name) == 0) {
            run_action(daemon, client, (enum kmr_action)i, vm_name, argc, argv,
                       false);
            return;
        }
    }
    reply(client, OCF_ERR_UNIMPLEMENTED, "unknown action");
}
