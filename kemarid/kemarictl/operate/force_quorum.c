/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `force-quorum`. kemarid decides whether it is possible
 * (core/force_quorum.h), so it needs neither Pacemaker nor Corosync's quorum.
 */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/run/operation.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/task.h"

#define RESUME_TIMEOUT_MS 60000u

/* kemarid obeys only a request that repeats its present risks. */
#define PREVIEW(X, OPTIONAL) X(risks, TEXT)
KMR_INFO_TYPE(preview, PREVIEW);

/* An isolated node sees the same as one whose peers have died. */
static void warn_of_isolation(const struct kmr_ctl_vm *vm,
                              struct kmr_ctl_plan *plan)
{
    if (kmr_info_count(vm->pair->missing_voters) == 0) {
        return;
    }
    g_autofree char *nodes =
        g_strjoinv(" and ", (char **)vm->pair->missing_voters);

    kmr_ctl_plan_note(plan,
                      "WARNING: %s has lost contact with %s, and cannot know "
                      "why. If it is only isolated, %s may be running there, "
                      "and would run twice. Look there first, with: kemarictl "
                      "status %s",
                      vm->node, nodes, vm->name, vm->name);
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct kmr_info_preview *preview = op->state;
    const struct kmr_ctl_vm *vm = &op->vm;
    json_t *reply = NULL;

    TRY(kmr_ctl_client_call(KMR_ARGV("force-quorum", vm->name),
                            KMR_CTL_CLIENT_WAIT_MS, &reply));
    *preview = kmr_info_preview_read(NULL, kmr_ctl_keep_json(reply));
    kmr_ctl_plan_summarize(
        &op->plan, "%s goes on from its state on %s, without the lost voters.",
        vm->name, vm->node);
    warn_of_isolation(vm, &op->plan);
    g_autofree char *losses =
        g_strconcat("What the lost voters have decided is overridden.\n",
                    preview->risks, NULL);

    KMR_CTL_PLAN(&op->plan, KMR_CTL_GIVE_UP, .vm = vm->name,
                 .text = g_strchomp(losses));
    return 0;
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    const struct kmr_info_preview *preview = op->state;
    struct kmr_ctl_wait wait = { .timeout_ms = RESUME_TIMEOUT_MS };
    struct kmr_ctl_vm *vm = &op->vm;

    TRY(kmr_ctl_client_call(KMR_ARGV("force-quorum", vm->name, preview->risks),
                            KMR_CTL_CLIENT_WAIT_MS, NULL));
    while (kmr_ctl_wait_next(&wait)) {
        TRY(kmr_ctl_vm_refresh(vm));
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
    return kmr_ctl_fail(
        -ETIMEDOUT,
        "the vote is overridden, but the guest does not run yet; "
        "see: kemarictl status %s",
        vm->name);
}

KMR_CTL_COMMAND(force_quorum) = {
    .name = "force-quorum",
    .operands = "VM",
    .group = KMR_CTL_GROUP_RECOVERY,
    .summary = "Let a running guest go on after a majority is lost for good",
    .details = "Power the lost nodes off first, or the guest may run twice.",
    .lock = KMR_CTL_LOCK_NONE,
    .destructive = true,
    .state_size = sizeof(struct kmr_info_preview),
    .check = check,
    .run = run,
};
