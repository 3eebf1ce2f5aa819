/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl protect` and `drill`. Pacemaker and kemarid protect a
 * VM by themselves; these commands poll its status and explain any delay.
 *
 * A VM is protected when a standby QEMU on another node can take over its
 * guest. A drill tests that with a handover, a planned move to the standby. A
 * `pair` is the VM's entry in kemarid's status (pair.h).
 */
#include "kemarictl/protect.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "common/ipc.h"
#include "kemarictl/client.h"
#include "kemarictl/json.h"
#include "kemarictl/pacemaker.h"
#include "kemarictl/pair.h"
#include "kemarictl/timestamp.h"

#define POLL_MS 300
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
        json_object_get(kmr_ctl_pair_disks(pair), "current");
    const char *origin = json_string_value(json_array_get(current, 0));
    const char *disks = origin ? " disks=replicated origin="
                        : json_is_true(json_object_get(pair, "reserved"))
                            ? " disks=reserved"
                            : "";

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

/* Prints the VM's state if it differs from `last`, which is then updated. */
static void print_progress(const json_t *pair, char *last, size_t size)
{
    const char *state = kmr_ctl_json_str(pair, "state");
    const char *reason = kmr_ctl_json_str(pair, "reason");
    char line[512];

    if (strcmp(state, "syncing") == 0 &&
        kmr_ctl_json_int(pair, "progress") > 0) {
        snprintf(line, sizeof(line), "syncing %lld%%",
                 kmr_ctl_json_int(pair, "progress") / 10 * 10);
    } else if (strcmp(state, "protected") == 0) {
        reason = kmr_ctl_pair_network_fault(pair);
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
 */
static int wait_until_protected(const char *vm)
{
    g_autofree char *error = NULL;
    char last[512] = "";
    bool resync_requested = false;

    while (true) {
        json_auto_t *root = query_status(vm, &error);
        const json_t *pair = kmr_ctl_pair_find(root, vm);
        bool is_protected = kmr_ctl_json_is(pair, "state", "protected");

        /* Wait for the first probes, or for a bridge port to forward. */
        if (is_protected && (kmr_ctl_pair_network_is(pair, "probing") ||
                             kmr_ctl_pair_network_is(pair, "blocked"))) {
            print_progress(pair, last, sizeof(last));
            poll(NULL, 0, POLL_MS);
            continue;
        }
        if (is_protected && *kmr_ctl_pair_network_fault(pair)) {
            fprintf(stderr, "%s is in sync, but %s\n", vm,
                    kmr_ctl_pair_network_fault(pair));
            return KMR_CTL_FAILED;
        }
        if (!pair) {
            fprintf(stderr, "%s\n",
                    error ? error : "invalid reply from kemarid");
        } else if (is_protected) {
            printf("%s is protected: it runs on %s, its standby is on %s\n", vm,
                   kmr_ctl_pair_node(pair, "primary"),
                   kmr_ctl_pair_node(pair, "standby"));
        }
        if (!pair || is_protected || report_misconfiguration(vm, pair)) {
            return is_protected ? KMR_CTL_SUCCESS : KMR_CTL_FAILED;
        }
        print_progress(pair, last, sizeof(last));
        /* Ask once for a new standby now, instead of at the next retry. */
        if (!resync_requested && kmr_ctl_pair_is(pair, "degraded")) {
            call("resync", vm, &error, NULL);
            resync_requested = true;
        }
        poll(NULL, 0, POLL_MS);
    }
}

int kmr_ctl_protect_run(const struct kmr_ctl_args *args)
{
    return wait_until_protected(args->operands[0]);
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
    int code = wait_until_protected(vm);

    if (code != KMR_CTL_SUCCESS) {
        return code;
    }
    call("handover", vm, &error, NULL);
    if (error && *error) {
        fprintf(stderr, "%s\n", error);
        return KMR_CTL_FAILED;
    }
    poll(NULL, 0, POLL_MS); /* The new primary has to publish its status. */
    code = wait_until_protected(vm);
    seconds = handover_downtime_s(vm);
    if (seconds >= 0 && seconds < PLAUSIBLE_DOWNTIME_S) {
        printf("The guest was paused for %.0f ms.\n", seconds * 1e3);
    }
    return code;
}
