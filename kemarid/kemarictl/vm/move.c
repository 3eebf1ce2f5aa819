/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Requests a move, and follows it in the VM's status. See move.h. */
#include "kemarictl/vm/move.h"

#include <errno.h>

#include "common/clock.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/protection.h"
#include "kemarictl/util/effect.h"
#include "kemarictl/util/interrupt.h"

#define STATUS_DELAY_MS 1000u /* An earlier status may predate the request. */
#define NO_NODE_MS 10000u
#define STALL_MS 300000u

kmr_err kmr_ctl_move_request(const char *name,
                             const struct kmr_move_request *request)
{
    const char *from = kmr_ctl_text("from=%s", request->from);
    const char *id = kmr_ctl_text("id=%s", request->id);
    const char *to = kmr_ctl_text("to=%s", request->to);

    /* Without an ID, the request is for whichever QEMU is on that node. */
    if (!request->cancel && !request->id[0]) {
        TRY(kmr_ctl_effect_prepare(KMR_CTL_DRAIN, request->from));
    }
    return kmr_ctl_client_call(KMR_ARGV("move", name, from, id, to,
                                        request->cancel ? "cancel=1"
                                                        : "cancel="),
                               KMR_CTL_CLIENT_WAIT_MS, NULL);
}

char *kmr_ctl_move_progress(const struct kmr_info_pair *pair)
{
    const struct kmr_info_instance *spare = &pair->spare;
    const char *reason = pair->spare_plan.reason;
    GString *text = g_string_new(NULL);

    if (!kmr_ctl_pair_status_is_fresh(pair, "protected")) {
        g_string_append(text, kmr_ctl_pair_status_state(pair));
        reason = kmr_ctl_pair_status_reason(pair);
    } else if (spare->present) {
        g_string_printf(text, "protected; its spare on %s is %s", spare->node,
                        spare->state);
        reason = *reason ? reason : kmr_ctl_pair_status_reason(pair);
    } else {
        g_string_append(text, "protected; it has no spare yet");
    }
    if (*reason) {
        g_string_append_printf(text, " (%s)", reason);
    }
    return g_string_free(text, false);
}

bool kmr_ctl_move_show_copy(const struct kmr_info_pair *pair)
{
    bool syncs = kmr_ctl_pair_status_is(pair, "syncing");
    g_autofree char *label = g_strconcat("  copying ", pair->name, NULL);

    if (!syncs && !g_str_equal(pair->spare.state, "copying")) {
        return false;
    }
    kmr_ctl_progress_percent(label,
                             (uint64_t)(syncs ? pair->progress
                                              : pair->spare.progress),
                             syncs ? (uint64_t)pair->left_s : 0);
    return true;
}

/* A move needs a spare. Its copy may fail, or its node may refuse it. */
static bool has_failed(const struct kmr_info_spare_plan *plan,
                       const struct kmr_move_request *request, uint64_t age_ms)
{
    if (plan->failures != 0 && *plan->reason && age_ms >= STATUS_DELAY_MS) {
        return true;
    }
    return g_str_equal(plan->obstacle, "no-node") && request->to[0] &&
           age_ms >= NO_NODE_MS;
}

/* Waits until another QEMU, or none, has the `role`. */
static kmr_err pursue(struct kmr_ctl_vm *vm, enum kmr_ctl_role role,
                      const struct kmr_move_request *request)
{
    struct kmr_ctl_wait wait = { .timeout_ms = STALL_MS };
    uint64_t began_ms = kmr_now_ms(), renewed_ms = began_ms;

    TRY(kmr_ctl_move_request(vm->name, request));
    while (kmr_ctl_wait_next(&wait)) {
        KMR_CTL_SCRATCH_SCOPE;
        uint64_t now_ms = kmr_now_ms();
        g_autofree char *progress = NULL;

        if (kmr_ctl_interrupt_is_pending()) {
            return kmr_ctl_fail(-EINTR, "interrupted");
        }
        if (now_ms >= renewed_ms + KMR_CTL_MOVE_RENEW_MS) {
            renewed_ms = now_ms;
            QUIETLY(kmr_ctl_move_request(vm->name, request));
        }
        /* A kemarid that restarts hides its QEMU for a moment. */
        if (QUIETLY(kmr_ctl_vm_refresh(vm)) != 0 || vm->pair->stale) {
            continue;
        }
        if (!g_str_equal(kmr_ctl_pair_status_qemu(vm->pair, role)->instance,
                         request->id)) {
            return 0;
        }
        if (has_failed(&vm->pair->spare_plan, request, now_ms - began_ms)) {
            return kmr_ctl_fail(-EIO, "%s", vm->pair->spare_plan.reason);
        }
        progress = kmr_ctl_move_progress(vm->pair);
        if (kmr_ctl_wait_progress(&wait, "  %s", progress) ||
            kmr_ctl_pair_status_is_copying(vm->pair)) {
            kmr_ctl_wait_restart(&wait);
        }
        kmr_ctl_move_show_copy(vm->pair);
    }
    return kmr_ctl_fail(-ETIMEDOUT,
                        "its %s stays on %s; see: kemarictl status %s",
                        kmr_ctl_pair_status_role_text(role), request->from,
                        vm->name);
}

kmr_err kmr_ctl_move_replace(struct kmr_ctl_vm *vm, enum kmr_ctl_role role,
                             const char *to)
{
    const struct kmr_info_instance *qemu =
        kmr_ctl_pair_status_qemu(vm->pair, role);
    long long generation = role == KMR_CTL_SPARE ? 0 : vm->generation;
    struct kmr_move_request request = { 0 };
    int err;

    if (role == KMR_CTL_PRIMARY) {
        TRY(kmr_ctl_effect_begin(KMR_CTL_MOVE, vm->name));
    }
    g_strlcpy(request.from, qemu->node, KMR_NODE_MAX);
    g_strlcpy(request.id, qemu->instance, KMR_UUID_MAX);
    g_strlcpy(request.to, to, KMR_NODE_MAX);
    /* After Ctrl-C, the request would stay valid until it expires. */
    kmr_ctl_interrupt_hold(true);
    err = pursue(vm, role, &request);
    if (!err) {
        kmr_ctl_interrupt_hold(false);
        err = kmr_ctl_protection_wait_replaced(vm, generation);
    }
    request.cancel = true;
    QUIETLY(kmr_ctl_move_request(vm->name, &request));
    kmr_ctl_interrupt_hold(false);
    return err;
}
