/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl protect`, `unprotect` and `drill`. Pacemaker and
 * kemarid protect a VM by themselves, unless that is suspended. These commands
 * poll its status and explain any delay.
 *
 * A VM is protected when a standby QEMU on another node can take over its
 * guest. A drill tests that with a handover, a planned move to the standby. A
 * `pair` is the VM's entry in kemarid's status (pair_status.h).
 */
#include "kemarictl/operate/protect.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "common/clock.h"
#include "common/ipc.h"
#include "core/suspension.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/lock.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/monitor/summary.h"
#include "kemarictl/util/timestamp.h"

#define POLL_MS 300
#define SUSPEND_TIMEOUT_MS 30000
/* A longer downtime indicates that the clocks of the nodes differ. */
#define PLAUSIBLE_DOWNTIME_S 60

/*
 * Sends `command VM` to kemarid, and returns its exit status or -errno.
 * Replaces `*error` with the error text, which may be NULL or empty.
 * `ret_reply` is optional, and receives the JSON output or NULL.
 */
static int call(const char *command, const char *vm, char **error,
                json_t **ret_reply)
{
    const char *argv[] = { command, vm };
    g_autofree char *out = NULL, *err = NULL;
    int code = kmr_ipc_call(2, argv, KMR_CTL_CLIENT_WAIT_MS, &out, &err);
    json_auto_t *reply = code == 0 && out ? json_loads(out, 0, NULL) : NULL;

    g_free(*error);
    *error =
        reply ? NULL : g_strdup(code < 0 ? kmr_ctl_client_strerror(code) : err);
    if (ret_reply) {
        *ret_reply = json_incref(reply);
    }
    return code;
}

/*
 * Prints the command that creates a resource for the VM.
 *
 * The command keeps the VM's storage mode. For replicated disks, `origin` is a
 * node with an up-to-date copy, from which the VM will boot.
 */
static void advise_resource(const char *vm, const json_t *pair)
{
    const json_t *current =
        json_object_get(kmr_ctl_pair_status_disks(pair), "current");
    const char *origin = json_string_value(json_array_get(current, 0));
    const char *disks = origin ? " disks=replicated origin="
                        : json_is_true(json_object_get(pair, "reserved"))
                            ? " disks=reserved"
                            : "";
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;

    if (kmr_ctl_definition_load(vm, &definition, NULL) == 0) {
        printf("%s has no resource; run: pcs resource create %s ocf:kemari:vm "
               "promotable\n",
               vm, vm);
        return;
    }
    printf("%s has no resource; run: pcs resource create %s ocf:kemari:vm "
           "config=/etc/kemari/%s.xml%s%s promotable %s\n",
           vm, vm, vm, disks, origin ? origin : "",
           disks[0] ? KMR_CTL_CLONE_ALL_NODES : KMR_CTL_CLONE);
}

/*
 * Returns true if the cluster configuration rules out protection, and then
 * prints the command that changes it.
 */
static bool report_misconfiguration(const char *vm, const json_t *pair)
{
    switch (kmr_ctl_pacemaker_target(pair)) {
    case KMR_CTL_TARGET_NONE:
        advise_resource(vm, pair);
        return true;
    case KMR_CTL_TARGET_STOPPED:
        printf("%s is disabled; run: pcs resource enable %s\n", vm, vm);
        return true;
    case KMR_CTL_TARGET_NONPROMOTABLE:
        printf("%s is not a promotable resource; run: pcs resource promotable "
               "%s " KMR_CTL_CLONE "\n",
               vm, vm);
        return true;
    case KMR_CTL_TARGET_UNKNOWN:
    case KMR_CTL_TARGET_PROMOTABLE:
        break;
    }
    return false;
}

void kmr_ctl_protect_print_progress(const json_t *pair, char *last, size_t size)
{
    const char *state = kmr_ctl_summary_state(pair);
    const char *reason = kmr_ctl_summary_reason(pair);
    char line[512];

    if (strcmp(state, "syncing") == 0 &&
        kmr_ctl_json_int(pair, "progress") > 0) {
        snprintf(line, sizeof(line), "syncing %lld%%",
                 kmr_ctl_json_int(pair, "progress") / 10 * 10);
    } else if (strcmp(state, "protected") == 0) {
        reason = kmr_ctl_pair_status_network_fault(pair);
        snprintf(line, sizeof(line), "in sync; %s",
                 *reason ? reason : "probing the guest's network");
    } else {
        snprintf(line, sizeof(line), "%s%s%s", state, *reason ? ": " : "",
                 reason);
    }
    if (strcmp(line, last) != 0) {
        printf("  %s\n", line);
        fflush(stdout);
        snprintf(last, size, "%s", line);
    }
}

bool kmr_ctl_protect_check_network(const char *vm, const json_t *pair)
{
    const char *fault = kmr_ctl_pair_status_network_fault(pair);

    if (*fault) {
        fprintf(stderr, "%s is in sync, but %s\n", vm, fault);
    }
    return !*fault;
}

bool kmr_ctl_protect_check_memory(const json_t *pair, const char *role)
{
    json_auto_t *plan =
        kmr_ctl_client_query("rebalance", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const char *node = kmr_ctl_pair_status_node(pair, role);
    const json_t *load;
    size_t i;

    json_array_foreach(json_object_get(plan, "nodes"), i, load) {
        long long limit_mib = kmr_ctl_json_int(load, "memory_mib");
        long long lacks_mib = kmr_ctl_json_int(load, "used_mib") - limit_mib;

        if (kmr_ctl_json_is(load, "node", node) && limit_mib != 0 &&
            lacks_mib > 0) {
            fprintf(stderr,
                    "%s lacks %lld MiB of memory for a new standby of %s; "
                    "raise vm_memory_mib there, or move a VM away\n",
                    node, lacks_mib, kmr_ctl_json_str(pair, "name"));
            return false;
        }
    }
    return true;
}

/*
 * Returns the reply to `status VM`, or NULL. kemarid fails that request for a
 * VM that it does not know, which includes a new resource that Pacemaker has
 * not started yet. Such a VM is reported as stopped.
 */
static json_t *query_status(const char *vm, char **error)
{
    json_t *root, *unknown;

    if (call("status", vm, error, &root) != KMR_CTL_FAILED) {
        return root;
    }
    unknown = json_pack("{s:s,s:s,s:s}", "name", vm, "state", "stopped",
                        "reason", "Pacemaker has not started it yet");
    /* Give up if the VM's configuration in Pacemaker is unknown, too. */
    if (kmr_ctl_pacemaker_target(unknown) == KMR_CTL_TARGET_UNKNOWN) {
        json_decref(unknown);
        return NULL;
    }
    return json_pack("{s:[o]}", "pairs", unknown);
}

/*
 * Polls without a timeout, and returns the exit status. It succeeds when the VM
 * is protected and its network probes have settled. It fails if:
 * - the probes have found a fault in the guest's network;
 * - kemarid reports no status for the VM;
 * - the resource is missing, disabled or not promotable.
 *
 * With `hurry`, kemarid does not wait for a retry or for the last standby's
 * node.
 */
static int wait_until_protected(const char *vm, bool hurry)
{
    g_autofree char *error = NULL;
    char last[512] = "";

    while (true) {
        json_auto_t *root = query_status(vm, &error);
        const json_t *pair = kmr_ctl_pair_status_find(root, vm);
        bool is_protected = kmr_ctl_pair_status_is_fresh(pair, "protected");

        if (is_protected && kmr_ctl_pair_status_network_is_pending(pair)) {
            kmr_ctl_protect_print_progress(pair, last, sizeof(last));
            poll(NULL, 0, POLL_MS);
            continue;
        }
        if (is_protected && !kmr_ctl_protect_check_network(vm, pair)) {
            return KMR_CTL_FAILED;
        }
        if (!pair) {
            fprintf(stderr, "%s\n",
                    error ? error : "invalid reply from kemarid");
        } else if (is_protected) {
            printf("%s is protected: it runs on %s, its standby is on %s\n", vm,
                   kmr_ctl_pair_status_node(pair, "primary"),
                   kmr_ctl_pair_status_node(pair, "standby"));
        }
        if (!pair || is_protected || report_misconfiguration(vm, pair)) {
            return is_protected ? KMR_CTL_SUCCESS : KMR_CTL_FAILED;
        }
        kmr_ctl_protect_print_progress(pair, last, sizeof(last));
        /* Ask once for a new standby now, instead of at the next retry. */
        if (hurry && kmr_ctl_pair_status_is(pair, "degraded")) {
            call("resync", vm, &error, NULL);
            hurry = false;
        }
        poll(NULL, 0, POLL_MS);
    }
}

int kmr_ctl_protect_wait(const char *vm)
{
    return wait_until_protected(vm, false);
}

/* Returns true if `pair` shows the effect of a suspension for `seconds`. */
static bool shows_suspension(const json_t *pair, unsigned seconds)
{
    bool suspended = kmr_ctl_json_int(pair, "suspended_s") != 0;

    return seconds == 0
               ? !suspended
               : suspended && kmr_ctl_pair_status_is(pair, "unprotected") &&
                     !*kmr_ctl_pair_status_node(pair, "standby");
}

/*
 * Asks for a suspension of `seconds`, or for its end with 0, and waits for the
 * effect. The request is repeated, because the guest may be moving.
 */
static int set_suspension(const char *vm, unsigned seconds)
{
    uint64_t deadline_ms = kmr_now_ms() + SUSPEND_TIMEOUT_MS;
    g_autofree char *duration = g_strdup_printf("%u", seconds);
    const char *argv[] = { "suspend", vm, duration };

    while (true) {
        g_autofree char *out = NULL, *error = NULL;
        int code = kmr_ipc_call(3, argv, KMR_CTL_CLIENT_WAIT_MS, &out, &error);
        json_auto_t *root = NULL;
        const json_t *pair;

        if (code > 0) {
            fprintf(stderr, "kemarictl: %s\n", error);
        }
        if (code != 0) {
            return kmr_ctl_client_exit_status(code);
        }
        poll(NULL, 0, POLL_MS);
        call("status", vm, &error, &root);
        pair = kmr_ctl_pair_status_find(root, vm);
        if (pair && shows_suspension(pair, seconds)) {
            return KMR_CTL_SUCCESS;
        }
        if (kmr_ctl_pair_status_is(pair, "stopped")) {
            fprintf(stderr, "kemarictl: %s is not running\n", vm);
            return KMR_CTL_FAILED;
        }
        if (kmr_now_ms() >= deadline_ms) {
            fprintf(stderr,
                    "kemarictl: %s stays %s; its node may be failing, draining "
                    "or without a majority; see kemarictl status %s\n",
                    vm, kmr_ctl_json_str(pair, "state"), vm);
            return KMR_CTL_FAILED;
        }
    }
}

int kmr_ctl_protect_resume(const char *vm)
{
    return set_suspension(vm, 0);
}

bool kmr_ctl_protect_is_suspended(const char *vm)
{
    g_autofree char *error = NULL;
    json_auto_t *root = NULL;

    call("status", vm, &error, &root);
    return kmr_ctl_json_int(kmr_ctl_pair_status_find(root, vm),
                            "suspended_s") != 0;
}

int kmr_ctl_protect_suspend(const char *vm, unsigned seconds)
{
    int code;

    printf("Suspending the protection of %s\n", vm);
    fflush(stdout);
    code = set_suspension(vm, seconds);
    /* A request that has failed must not take effect later. */
    if (code != KMR_CTL_SUCCESS && kmr_ctl_protect_is_suspended(vm)) {
        kmr_ctl_protect_resume(vm);
    }
    return code;
}

/* Returns the seconds of a text such as "30m", or 0 if it is invalid. */
static unsigned parse_duration(const char *text)
{
    char *unit;
    guint64 count = g_ascii_strtoull(text, &unit, 10);
    unsigned unit_s = strcmp(unit, "s") == 0   ? 1
                      : strcmp(unit, "m") == 0 ? 60
                      : strcmp(unit, "h") == 0 ? 3600
                                               : 0;

    return unit_s && count <= KMR_SUSPENSION_MAX_S / unit_s
               ? (unsigned)count * unit_s
               : 0;
}

int kmr_ctl_protect_unprotect(const struct kmr_ctl_args *args)
{
    const char *vm = args->operands[0];
    const char *duration = kmr_ctl_command_value(args, "--for");
    unsigned seconds = duration ? parse_duration(duration) : 0;
    struct kmr_ctl_lock *lock;
    int code;

    if (seconds == 0) {
        fputs("kemarictl: unprotect needs a duration from 1s to 24h, such as "
              "--for=30m\n",
              stderr);
        return KMR_CTL_USAGE;
    }
    lock = kmr_ctl_lock_acquire(vm, args->command->name);
    code = lock ? kmr_ctl_protect_suspend(vm, seconds) : KMR_CTL_FAILED;
    kmr_ctl_lock_release(lock);
    if (code == KMR_CTL_SUCCESS) {
        printf("%s is unprotected for %s, or until: kemarictl protect %s\n", vm,
               duration, vm);
    }
    return code;
}

int kmr_ctl_protect_run(const struct kmr_ctl_args *args)
{
    const char *vm = args->operands[0];
    struct kmr_ctl_lock *lock;
    int code;

    if (!kmr_ctl_protect_is_suspended(vm)) {
        return wait_until_protected(vm, true);
    }
    /* The suspension may belong to a command that is changing the VM. */
    lock = kmr_ctl_lock_acquire(vm, args->command->name);
    code = lock ? kmr_ctl_protect_resume(vm) : KMR_CTL_FAILED;
    kmr_ctl_lock_release(lock);
    return code == KMR_CTL_SUCCESS ? kmr_ctl_protect_wait(vm) : code;
}

/*
 * Returns the seconds from the start of the last handover until the guest
 * resumed, or a negative value if unknown. The two timestamps are from
 * different nodes, so the result includes their clock offset.
 */
static double handover_downtime_s(const char *vm)
{
    g_autofree char *error = NULL;
    json_auto_t *root = NULL;
    json_t *event;
    double start_s = 0, seconds = -1;
    size_t i;

    call("events", vm, &error, &root);
    json_array_foreach(root, i, event) {
        double when = kmr_ctl_timestamp_parse(kmr_ctl_json_str(event, "time"));

        if (kmr_ctl_json_is(event, "to", "HANDING_OVER")) {
            start_s = when;
            seconds = -1;
        } else if (kmr_ctl_json_is(event, "from", "TAKING_OVER") &&
                   start_s != 0 && seconds < 0) {
            seconds = when - start_s;
        }
    }
    return seconds;
}

int kmr_ctl_protect_drill(const struct kmr_ctl_args *args)
{
    const char *vm = args->operands[0];
    g_autofree char *error = NULL;
    double seconds;
    int code = wait_until_protected(vm, true);

    if (code != KMR_CTL_SUCCESS) {
        return code;
    }
    if (call("handover", vm, &error, NULL) != KMR_CTL_SUCCESS) {
        fprintf(stderr, "the handover of %s failed: %s\n", vm,
                error && *error ? error : "see `kemarictl events`");
        return KMR_CTL_FAILED;
    }
    poll(NULL, 0, POLL_MS); /* The new primary has to publish its status. */
    /* A hurry would pass over the old primary's node while its QEMU exits. */
    code = kmr_ctl_protect_wait(vm);
    seconds = handover_downtime_s(vm);
    if (seconds >= 0 && seconds < PLAUSIBLE_DOWNTIME_S) {
        printf("The guest was paused for %.0f ms.\n", seconds * 1e3);
    }
    return code;
}
