/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `force-quorum`. kemarid decides whether it is possible
 * (core/force_quorum.h), so it needs neither Pacemaker nor Corosync's quorum.
 */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/run/operation.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/pair_status.h"

#define RESUME_TIMEOUT_MS 60000u

static kmr_err check(struct kmr_ctl_operation *op)
{
    json_t **preview = op->state;
    g_auto(GStrv) risks = NULL;

    TRY(kmr_ctl_client_call(KMR_ARGV("force-quorum", op->vm.name),
                            KMR_CTL_CLIENT_WAIT_MS, preview));
    printf("%s goes on from its state on %s, without the lost voters.\n",
           op->vm.name, op->vm.node);
    risks = g_strsplit(kmr_ctl_json_str(*preview, "risks"), "\n", -1);
    for (char **risk = risks; *risk && **risk; risk++) {
        kmr_ctl_operation_loses(op, "%s", *risk);
    }
    return 0;
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_wait wait = { .timeout_ms = RESUME_TIMEOUT_MS };
    struct kmr_ctl_vm *vm = &op->vm;
    json_t **preview = op->state;
    int err = kmr_ctl_client_call(KMR_ARGV("force-quorum", vm->name,
                                           kmr_ctl_json_str(*preview, "risks")),
                                  KMR_CTL_CLIENT_WAIT_MS, NULL);

    while (!err && kmr_ctl_wait_next(&wait) &&
           !(err = kmr_ctl_vm_refresh(vm))) {
        const char *node = vm->pair->primary.node;

        if (*node && !kmr_ctl_pair_status_is(vm->pair, "holding")) {
            printf("%s runs on %s\n", vm->name, node);
            return 0;
        }
        if (g_str_equal(vm->pair->reason_code, "blocked")) {
            kmr_ctl_wait_progress(&wait, "%s %s", vm->name,
                                  kmr_ctl_pair_status_reason(vm->pair));
        }
    }
    if (err) {
        return err;
    }
    return kmr_ctl_fail(
        -ETIMEDOUT,
        "the vote is overridden, but the guest does not run yet; "
        "see: kemarictl status %s",
        vm->name);
}

static void clear(void *state)
{
    json_decref(*(json_t **)state);
}

KMR_CTL_COMMAND(force_quorum) = {
    .name = "force-quorum",
    .operands = "VM",
    .group = KMR_CTL_GROUP_RECOVERY,
    .summary = "Let a running guest go on after a majority is lost for good",
    .details = "Power the lost nodes off first, or the guest may run twice.",
    .lock = KMR_CTL_LOCK_NONE,
    .destructive = true,
    .state_size = sizeof(json_t *),
    .check = check,
    .run = run,
    .clear = clear,
};
