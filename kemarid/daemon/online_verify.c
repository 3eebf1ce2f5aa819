/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file controls the online verify, in which the primary's engine compares
 * or repairs the replicas of a running VM. Any node accepts the operator's
 * request and broadcasts it. The primary's node passes it to the engine, polls
 * the progress, and logs the result. replica_mismatch.c stores the differences.
 */
#include "daemon/online_verify.h"

#include <errno.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>
#include <qb/qblog.h>

#include "common/loop.h"
#include "core/group.h"
#include "core/process.h"
#include "core/text.h"
#include "core/verify.h"
#include "daemon/broadcast.h"
#include "daemon/qemu_monitor.h"
#include "daemon/replica_mismatch.h"
#include "daemon/status.h"
#include "hypervisor/qmp.h"
#include "hypervisor/qmp_client.h"

#define POLL_MS 1000u /* the poll interval during a verify */

struct kmr_online_verify {
    struct kmr_timer timer;
    bool querying;    /* A query is in flight. */
    bool query_again; /* Its reply will be out of date. */
    bool answered;    /* The engine answered a request since the last query. */
    bool started;     /* A run has started that no query has seen yet. */
    bool
        start_wanted; /* The next reply starts a comparison, unless one runs. */
};

static void execute_request(struct kmr_vm *vm,
                            struct kmr_verify_request request);

/* Logs `text` as an event. Only the owner does so, to avoid duplicates. */
static void report(struct kmr_vm *vm, uint8_t priority, const char *event,
                   const char *text)
{
    if (kmr_pair_owns(&vm->pair)) {
        qb_log(priority, "pair %s: %s", vm->pair.vm, text);
        kmr_broadcast_event(vm->daemon, vm->pair.vm, "disk", event, text);
    }
}

/* ---- progress and results ---- */

static uint64_t get_number(const json_t *info, const char *key)
{
    return (uint64_t)json_integer_value(json_object_get(info, key));
}

/*
 * Updates `vm->verify`. Returns true if a run has ended since the last query.
 */
static bool update_run(struct kmr_vm *vm, const json_t *info)
{
    const char *state = json_string_value(json_object_get(info, "state"));
    struct kmr_verify_run *run = &vm->verify;
    bool was_running =
        run->state == KMR_VERIFY_RUNNING || vm->verifier->started;

    for (uint8_t i = 0; i < KMR_VERIFY_STATE_COUNT; i++) {
        if (g_strcmp0(state, kmr_verify_state_text(i)) == 0) {
            run->state = i;
        }
    }
    run->repair = json_is_true(json_object_get(info, "repair"));
    run->total = get_number(info, "total");
    run->done = get_number(info, "done");
    run->skipped = get_number(info, "skipped");
    /* This counter shows a client that the status reflects its request. */
    run->requests += vm->verifier->answered;
    vm->verifier->answered = vm->verifier->started = false;
    return was_running && run->state != KMR_VERIFY_RUNNING;
}

/* Stores the reply to query-kemari-verify, and logs what has changed. */
static void handle_info(struct kmr_vm *vm, const json_t *info)
{
    struct kmr_verify_status before, now;
    bool ended = update_run(vm, info);
    bool done = ended && vm->verify.state == KMR_VERIFY_DONE;

    kmr_mismatch_status(vm, &before);
    kmr_mismatch_store(vm, json_object_get(info, "mismatches"));
    kmr_mismatch_status(vm, &now);
    /* A complete comparison makes up for one that the VM's boot skipped. */
    if (done && !now.run.repair) {
        kmr_mismatch_set_verified(vm);
        kmr_mismatch_set_verify_due(vm, false);
    }
    if (ended && !done) {
        report(vm, LOG_NOTICE, "aborted", "the verification was aborted");
    }
    /*
     * Mismatches are logged when the first one appears, after each completed
     * run, and when the last one is gone. Otherwise a completed comparison is
     * logged as a success.
     */
    if (now.mismatch_bytes && (done || !before.mismatch_bytes)) {
        g_autofree char *text = kmr_mismatch_text(vm->pair.vm, &now);

        report(vm, LOG_ERR, "mismatch", text);
    } else if (!now.mismatch_bytes && before.mismatch_bytes) {
        report(vm, LOG_NOTICE, "resolved",
               "all mismatches between the disk replicas are resolved");
    } else if (done && !now.run.repair) {
        report(vm, LOG_NOTICE, "verified", "the replicas were verified");
    }
    kmr_status_schedule(vm->daemon);
}

static void on_timer(void *vm)
{
    kmr_online_verify_query(vm);
}

static void on_info(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    json_auto_t *root = json_loads(reply->text, 0, NULL);
    /* -EREMOTEIO is QEMU's refusal. Other errors mean that no reply came. */
    bool lost = reply->err != 0 && reply->err != -EREMOTEIO;

    vm->verifier->querying = false;
    if (!lost) {
        handle_info(vm, json_object_get(root, "return"));
    }
    if (!lost && !vm->verifier->query_again && vm->verifier->start_wanted) {
        vm->verifier->start_wanted = false;
        if (vm->verify.state != KMR_VERIFY_RUNNING &&
            kmr_mismatch_verify_is_due(vm)) {
            execute_request(vm, (struct kmr_verify_request){ KMR_VERIFY_COMPARE,
                                                             0 });
        }
    }
    if (vm->verifier->query_again) {
        kmr_online_verify_query(vm);
    } else if (lost || vm->verify.state == KMR_VERIFY_RUNNING) {
        kmr_timer_start(&vm->verifier->timer, POLL_MS, on_timer, vm);
    }
}

void kmr_online_verify_query(struct kmr_vm *vm)
{
    if (!vm->pair.consensus.record.replicated ||
        !kmr_phase_has_qemu(vm->pair.phase) || vm->lifecycle.killed) {
        return;
    }
    vm->verifier->query_again = vm->verifier->querying;
    if (vm->verifier->querying) {
        return;
    }
    if (kmr_qemu_monitor_send(vm, KMR_QMP("query-kemari-verify"), on_info) ==
        0) {
        vm->verifier->querying = true;
    } else {
        kmr_timer_start(&vm->verifier->timer, POLL_MS, on_timer, vm);
    }
}

void kmr_online_verify_reset(struct kmr_vm *vm)
{
    kmr_timer_stop(&vm->verifier->timer);
    *vm->verifier = (struct kmr_online_verify){ 0 };
    vm->verify = (struct kmr_verify_run){ 0 };
}

/* ---- requests ---- */

/* Records the result of a request. `error` is "" if the engine accepted it. */
static void finish_request(struct kmr_vm *vm, const char *error)
{
    if (error[0]) {
        qb_log(LOG_WARNING, "pair %s: cannot verify the replicas: %s",
               vm->pair.vm, error);
    }
    kmr_text_set(vm->verify.error, sizeof(vm->verify.error), error);
    vm->verifier->answered = true;
    kmr_online_verify_query(vm);
}

static void on_cancelled(const struct kmr_qmp_client_reply *reply, void *vm)
{
    finish_request(vm, reply->error);
}

static void on_started(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;

    vm->verifier->started |= reply->err == 0;
    finish_request(vm, reply->error);
}

static void execute_request(struct kmr_vm *vm,
                            struct kmr_verify_request request)
{
    long long mib_s =
        request.mib_s ? request.mib_s : vm->daemon->config.verify_rate_mib_s;
    g_autofree char *command =
        g_strdup_printf("{\"execute\":\"x-kemari-verify\","
                        "\"arguments\":{\"action\":\"%s\",\"bandwidth\":%lld}}",
                        kmr_verify_action_text(request.action), mib_s << 20);
    int err =
        kmr_qemu_monitor_send(vm, command,
                              request.action == KMR_VERIFY_CANCEL ? on_cancelled
                                                                  : on_started);

    if (err) {
        finish_request(vm, strerror(-err));
    }
}

static bool is_primary(const struct kmr_vm *vm)
{
    return vm->pair.consensus.record.replicated && kmr_pair_owns(&vm->pair) &&
           kmr_process_is_active(&vm->lifecycle);
}

void kmr_online_verify_on_transition(struct kmr_vm *vm)
{
    vm->verifier->start_wanted = vm->pair.phase == KMR_PHASE_PROTECTED &&
                                 is_primary(vm) &&
                                 kmr_mismatch_verify_is_due(vm);
    if (vm->verifier->start_wanted) {
        kmr_online_verify_query(vm);
    }
}

void kmr_online_verify_on_status(struct kmr_vm *vm,
                                 const struct kmr_pair_status *status)
{
    if (vm->pair.consensus.record.replicated &&
        kmr_pair_hosts_standby(&vm->pair) &&
        kmr_text_equal(status->instance, vm->pair.peer)) {
        kmr_mismatch_set_verify_due(vm, status->verify.due);
    }
}

void kmr_online_verify_on_message(struct kmr_vm *vm, const struct kmr_msg *msg)
{
    if (!is_primary(vm) || strcmp(msg->id, vm->pair.instance) != 0) {
        return;
    }
    if (msg->verify.action == KMR_VERIFY_REPAIR) {
        g_autofree char *text = g_strdup_printf(
            "repair requested on %s: the blocks of %s overwrite those "
            "that differ",
            msg->node, vm->pair.node);

        report(vm, LOG_WARNING, "repair", text);
    } else if (msg->verify.action == KMR_VERIFY_CANCEL) {
        kmr_mismatch_set_verify_due(vm, false);
    }
    execute_request(vm, msg->verify);
}

void kmr_online_verify_request(struct kmr_ipc_client *client, struct kmr_vm *vm,
                               int argc, const char *const *argv)
{
    struct kmr_msg msg = { .type = KMR_MSG_VERIFY };
    struct kmr_daemon *daemon = vm->daemon;
    uint8_t action = 0;
    guint64 mib_s;

    while (argc > 0 && action < KMR_VERIFY_ACTION_COUNT &&
           strcmp(argv[0], kmr_verify_action_text(action)) != 0) {
        action++;
    }
    if (argc != 3 || action == KMR_VERIFY_ACTION_COUNT ||
        !kmr_text_is_uuid(argv[1]) ||
        !g_ascii_string_to_unsigned(argv[2], 10, 0, KMR_VERIFY_MAX_MIB_S,
                                    &mib_s, NULL)) {
        kmr_ipc_reply(client, 2, "", "usage: verify VM ACTION INSTANCE MIB_S");
    } else if (!daemon->group.joined) {
        kmr_ipc_reply(client, 1, "", KMR_TEXT_NO_CLUSTER);
    } else {
        msg.verify = (struct kmr_verify_request){ action, (uint32_t)mib_s };
        kmr_text_set(msg.vm, sizeof(msg.vm), vm->pair.vm);
        kmr_text_set(msg.id, sizeof(msg.id), argv[1]);
        kmr_broadcast_message(daemon, &msg);
        kmr_ipc_reply(client, 0, "", "");
    }
}

void kmr_online_verify_attach(struct kmr_vm *vm)
{
    vm->verifier = g_new0(struct kmr_online_verify, 1);
}

void kmr_online_verify_detach(struct kmr_vm *vm)
{
    kmr_online_verify_reset(vm);
    g_clear_pointer(&vm->verifier, g_free);
}
