/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Forwards the actions of the resource agent to kemarid.
 *
 * QEMU outlives kemarid, so `stop` and `monitor` have a fallback. The agent
 * has four further actions, which kemarictl itself answers: `verdict`, `off`,
 * `complete` and `explain`.
 */
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "common/ipc.h"
#include "core/ocf.h"
#include "kemarictl/disk/swtpm.h"
#include "kemarictl/doctor/root_cause.h"
#include "kemarictl/helper/ocf_fallback.h"
#include "kemarictl/helper/off_verdict.h"
#include "kemarictl/helper/verdict.h"
#include "kemarictl/util/command.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/vm_resource.h"

#define ACTION_TIMEOUT_MAX_MS 3600000
#define RECONNECT_INTERVAL_MS 100
#define KEMARID_RESTART_MS 2000 /* upper bound for a restart of kemarid */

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
        return kmr_ctl_ocf_fallback_stop(vm, argument(args, "verdict"),
                                         timeout_ms, ipc_error);
    }
    if (result == -ENOTCONN && strcmp(action, "monitor") == 0) {
        return kmr_ctl_ocf_fallback_monitor(vm, ipc_error);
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
        !kmr_ctl_ocf_fallback_finds_qemu(vm)) {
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
