/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Pacemaker actions and handovers take many steps of a VM's state machine. This
 * file keeps their clients waiting, asks core/ocf.c for the result after each
 * step, and enforces the timeouts. A demote or stop has two halves: the first
 * is for a handover, and the second for shutting the guest down.
 */
#include "daemon/pending_request.h"

#include <stdlib.h>

#include <glib.h>

#include "common/clock.h"
#include "common/loop.h"
#include "core/ocf.h"
#include "core/text.h"
#include "daemon/node_attrs.h"
#include "daemon/status.h"

#define REQUESTS_MAX 64
#define STUCK_POLL_MS 500u
#define SCORE_POLL_MS 50u
#define SCORE_TIMEOUT_MS 10000u

struct kmr_pending_request {
    struct kmr_pending_request *next;
    struct kmr_ipc_client *client;
    struct kmr_vm *vm;
    enum kmr_action action;
    struct kmr_timer timer;
    uint64_t left_ms;          /* the rest of the timeout after `timer` */
    uint64_t answer_ms;        /* after a success: the reply's deadline */
    char owner[KMR_UUID_MAX];  /* the instance that gives up the guest */
    char target[KMR_NODE_MAX]; /* the destination of migrate_to */
    enum kmr_if_stuck if_stuck;
};

/* Sends the reply, and frees the request. */
static void finish(struct kmr_pending_request *request, int code,
                   const char *reason)
{
    struct kmr_pending_request **link = &request->vm->daemon->pending;

    while (*link != request) {
        link = &(*link)->next;
    }
    *link = request->next;
    kmr_timer_stop(&request->timer);
    kmr_ipc_reply(request->client, code, "", reason);
    free(request);
}

/*
 * Explains why an operator's move has not completed. If the standby is waiting
 * to take over, its reason is more useful than the owner's (`best`). Returns
 * KMR_OCF_PENDING, unless the core has given the move up.
 */
static int why_not_moved(struct kmr_vm *vm, char *ret_reason)
{
    struct kmr_status_view view;
    const char *reason;

    kmr_status_get_view(vm, &view);
    if (vm->pair.consensus.record.mode == KMR_MODE_PAIRED &&
        view.state == KMR_VM_STATE_PROTECTED &&
        kmr_status_refuses_move(&view, ret_reason, KMR_REASON_MAX)) {
        return KMR_OCF_ERR_GENERIC;
    }
    reason = view.standby && view.standby->reason_code == KMR_REASON_BLOCKED
                 ? view.standby->reason
                 : view.best->reason;
    kmr_text_set(ret_reason, KMR_REASON_MAX, "not moved in time: ");
    kmr_text_add(ret_reason, KMR_REASON_MAX,
                 *reason ? reason : "see kemarictl events --verbose");
    return KMR_OCF_PENDING;
}

/* Returns the request's OCF exit code, or KMR_OCF_PENDING. */
static int get_result(const struct kmr_pending_request *request,
                      char *ret_reason)
{
    const struct kmr_pair *pair = &request->vm->pair;

    switch (request->action) {
    case KMR_ACTION_START:
        return kmr_ocf_start(pair, ret_reason);
    case KMR_ACTION_STOP:
        return kmr_ocf_stop(pair, ret_reason);
    case KMR_ACTION_PROMOTE:
        return kmr_ocf_promote(pair, ret_reason);
    case KMR_ACTION_DEMOTE:
        return kmr_ocf_demote(pair, ret_reason);
    case KMR_ACTION_MIGRATE_TO:
        return kmr_ocf_migrate_to(pair, request->owner, request->target,
                                  ret_reason);
    case KMR_ACTION_MIGRATE_FROM:
        return kmr_ocf_migrate_from(pair, ret_reason);
    case KMR_ACTION_HANDOVER:
        /* The move is complete once the ownership record has another owner. */
        if (pair->consensus.record.mode != KMR_MODE_NONE &&
            !kmr_inst_is(&pair->consensus.record.owner, request->owner)) {
            return KMR_OCF_SUCCESS;
        }
        return why_not_moved(request->vm, ret_reason);
    case KMR_ACTION_RESET:
        if (pair->fault.reset_done) {
            return KMR_OCF_SUCCESS;
        }
        kmr_text_set(ret_reason, KMR_REASON_MAX,
                     "QEMU has not confirmed the reset; see kemarid's log");
        return pair->command == KMR_COMMAND_RESTART ? KMR_OCF_PENDING
                                                    : KMR_OCF_ERR_GENERIC;
    default:
        return KMR_OCF_SUCCESS;
    }
}

/*
 * Delays a successful reply until Pacemaker has the new promotion score. The
 * scheduler runs as soon as a promote or demote ends. With the scores from
 * before a handover, it would move the guest back, again and again.
 */
static void answer_after_score(void *data)
{
    struct kmr_pending_request *request = data;

    if (kmr_now_ms() + SCORE_POLL_MS < request->answer_ms &&
        kmr_node_attrs_score_is_pending(request->vm)) {
        kmr_timer_start(&request->timer, SCORE_POLL_MS, answer_after_score,
                        request);
    } else {
        finish(request, KMR_OCF_SUCCESS, "");
    }
}

void kmr_pending_request_check(struct kmr_vm *vm)
{
    struct kmr_pending_request *request = vm->daemon->pending;

    while (request) {
        struct kmr_pending_request *next = request->next;
        char reason[KMR_REASON_MAX] = "";
        int code;

        /* A request with `answer_ms` has succeeded, and waits for the score. */
        if (request->vm == vm && request->answer_ms == 0) {
            code = get_result(request, reason);
            if (code == KMR_OCF_SUCCESS &&
                (request->action == KMR_ACTION_PROMOTE ||
                 request->action == KMR_ACTION_DEMOTE)) {
                request->answer_ms =
                    MIN(kmr_now_ms() + SCORE_TIMEOUT_MS, request->timer.due_ms);
                answer_after_score(request);
            } else if (code != KMR_OCF_PENDING) {
                finish(request, code, reason);
            }
        }
        request = next;
    }
}

/*
 * Handles a request's timer. For a demote or stop, the first expiry ends the
 * wait for a handover, and `if_stuck` says what follows. The cases are, in this
 * order:
 * 1. Unless that is KMR_STUCK_SHUTDOWN, a guest that still waits for a handover
 *    keeps running, and the client is told so.
 * 2. Otherwise those modes poll for case 1 during the second half (`left_ms`).
 * 3. KMR_STUCK_SHUTDOWN uses the second half to shut the guest down.
 * 4. No time is left, so the request ends. Other actions have only this case.
 */
static void on_timeout(void *data)
{
    struct kmr_pending_request *request = data;
    struct kmr_event event = { .type = KMR_EVENT_HANDOVER_TIMEOUT };
    char reason[KMR_REASON_MAX] = "";
    struct kmr_vm *vm;
    bool migrates;
    int code;

    if (request->if_stuck != KMR_STUCK_SHUTDOWN &&
        kmr_pair_handover_pending(&request->vm->pair)) {
        const struct kmr_pair *pair = &request->vm->pair;

        kmr_text_set(reason, sizeof(reason),
                     "the guest keeps running until it can be handed over: ");
        /* Add the current problem, or else the cause of the last transition. */
        kmr_text_add(reason, sizeof(reason),
                     kmr_pair_reason(pair)[0] ? kmr_pair_reason(pair)
                                              : pair->reason);
        finish(request, KMR_OCF_STILL_HERE, reason);
        return;
    }
    if (request->if_stuck != KMR_STUCK_SHUTDOWN && request->left_ms != 0) {
        /* A handover that has begun can still fail. */
        uint64_t poll_ms = MIN(request->left_ms, STUCK_POLL_MS);

        request->left_ms -= poll_ms;
        kmr_timer_start(&request->timer, poll_ms, on_timeout, request);
        return;
    }
    if (request->left_ms != 0) {
        event.handover_timeout.shutdown_ms =
            kmr_pending_request_shutdown_ms(request->left_ms);
        /* The time for a handover is over, so the guest must shut down. */
        kmr_timer_start(&request->timer, request->left_ms, on_timeout, request);
        request->left_ms = 0;
        kmr_vm_step(request->vm, &event);
        return;
    }
    code = get_result(request, reason);
    if (code == KMR_OCF_PENDING) {
        code = request->action == KMR_ACTION_PROMOTE
                   ? kmr_ocf_promote_timed_out(&request->vm->pair)
                   : KMR_OCF_ERR_GENERIC;
    }
    vm = request->vm;
    migrates = request->action == KMR_ACTION_MIGRATE_TO;
    finish(request, code, reason);
    if (migrates && code != KMR_OCF_SUCCESS) {
        /* An empty target cancels the migration. */
        event = (struct kmr_event){ .type = KMR_EVENT_MIGRATE_TO };
        kmr_vm_step(vm, &event);
    }
}

bool kmr_pending_request_add(struct kmr_ipc_client *client, struct kmr_vm *vm,
                             enum kmr_action action, uint64_t timeout_ms,
                             const char *owner, const char *target,
                             enum kmr_if_stuck if_stuck)
{
    struct kmr_pending_request *request;
    unsigned count = 0;

    for (request = vm->daemon->pending; request; request = request->next) {
        count++;
    }
    request = count < REQUESTS_MAX ? calloc(1, sizeof(*request)) : NULL;
    if (!request) {
        kmr_ipc_reply(client, KMR_OCF_ERR_GENERIC, "",
                      "too many pending requests; try again later");
        return false;
    }
    request->client = client;
    request->vm = vm;
    request->action = action;
    kmr_text_set(request->owner, sizeof(request->owner), owner);
    kmr_text_set(request->target, sizeof(request->target), target);
    if (action == KMR_ACTION_DEMOTE || action == KMR_ACTION_STOP) {
        request->if_stuck = if_stuck;
        /* Reserve half of the time for a shutdown. */
        request->left_ms = timeout_ms - timeout_ms / 2;
        timeout_ms -= request->left_ms;
    }
    request->next = vm->daemon->pending;
    vm->daemon->pending = request;
    kmr_timer_start(&request->timer, timeout_ms, on_timeout, request);
    return true;
}

uint32_t kmr_pending_request_shutdown_ms(uint64_t timeout_ms)
{
    return (uint32_t)(timeout_ms - timeout_ms / 4);
}

uint64_t kmr_pending_request_left_ms(const struct kmr_vm *vm)
{
    uint64_t now_ms = kmr_now_ms();

    for (const struct kmr_pending_request *request = vm->daemon->pending;
         request; request = request->next) {
        if (request->vm == vm && request->if_stuck == KMR_STUCK_REPORT) {
            return MAX(request->timer.due_ms, now_ms + 1) - now_ms +
                   request->left_ms;
        }
    }
    return 0;
}

bool kmr_pending_request_exists(const struct kmr_vm *vm)
{
    const struct kmr_pending_request *request = vm->daemon->pending;

    while (request && request->vm != vm) {
        request = request->next;
    }
    return request != NULL;
}
