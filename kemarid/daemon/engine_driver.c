/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <qb/qblog.h>

#include "core/text.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/streamkey.h"

/* The core's orders become QMP commands, and the engine's answers events. */

#define KMR_POLL_MS 5000u     /* between two questions to the engine */
#define KMR_POLL_SYNC_MS 500u /* ... while it synchronises, or is overloaded */
#define KMR_SEQUENCE_MAX 6
#define KMR_POLL_MOVED_MS 100u /* a new phase may change own disks' state */
#define BEATS_IN_SILENCE 4u    /* so one late beat moves no guest */

/* Commands to the engine, one after another, as one order. */
struct kmr_sequence {
    char text[KMR_SEQUENCE_MAX][KMR_QMP_COMMAND_MAX];
    unsigned count, at;
    unsigned may_fail; /* bit n: the engine may refuse number n */
    enum kmr_command order;
    uint32_t tag;
};

static struct engine {
    struct kmr_sequence sequence;
    char address[KMR_NODE_MAX]; /* where the standby listens; it may be ours */
    uint32_t staging_mib;       /* of that standby */
    struct kmr_timer poll;
    uint64_t polled_generation; /* the pair's, when the engine was asked */
    bool overloaded;            /* the engine asks to go on unprotected */
} per_vm[KMR_VMS_MAX];

static void run_sequence(struct kmr_vm *vm);
static void poll_engine(void *data);

static void keep_status(struct kmr_vm *vm, const struct kmr_qmp_status *status)
{
    OWN(vm).overloaded = status->unprotected;
    kmr_status_set_engine(vm, status);
}

void kmr_engine_driver_reset(struct kmr_vm *vm)
{
    keep_status(vm, &(struct kmr_qmp_status){ 0 });
    kmr_status_set_progress(vm, 0);
    kmr_timer_stop(&OWN(vm).poll);
    kmr_online_verify_reset(vm);
}

void kmr_engine_driver_fill_ready(const struct kmr_vm *vm, struct kmr_msg *msg)
{
    kmr_text_set(msg->address, sizeof(msg->address), OWN(vm).address);
    msg->staging_mib = OWN(vm).staging_mib;
}

void kmr_engine_driver_on_ready(struct kmr_vm *vm, const struct kmr_msg *msg)
{
    kmr_text_set(OWN(vm).address, sizeof(OWN(vm).address), msg->address);
    OWN(vm).staging_mib = msg->staging_mib;
}

bool kmr_engine_driver_is_local(const struct kmr_vm *vm, const char *instance)
{
    return instance[0] == '\0' || strcmp(instance, vm->pair.instance) == 0;
}

void kmr_engine_driver_on_status(struct kmr_vm *vm,
                                 const struct kmr_qmp_status *now, bool asked)
{
    struct kmr_event event = { .type = KMR_EVENT_ENGINE,
                               .engine.unsolicited = !asked };

    event.engine.state = now->state;
    event.engine.role = now->role;
    event.engine.overloaded = now->unprotected;
    event.engine.output_held = now->held_requests + now->held_packets > 0;
    event.engine.silent_ms = (uint32_t)MIN(now->silent_ms, UINT32_MAX);
    event.engine.generation = now->generation;
    event.engine.checkpoint = now->checkpoint;
    kmr_text_set(event.engine.id, sizeof(event.engine.id), now->instance);
    kmr_text_set(event.engine.peer, sizeof(event.engine.peer), now->peer);
    kmr_text_set(event.reason, sizeof(event.reason), now->reason);
    kmr_vm_step(vm, &event);
    kmr_frame_relay_on_engine_state(vm, event.engine.state);
    if (event.engine.state == KMR_ENGINE_RUNNING) {
        kmr_guest_watch_query(
            vm); /* what was taken over may have been stopped */
    }
}

static void on_queried(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_sequence *sequence = &OWN(vm).sequence;
    struct kmr_qmp_status status;
    uint32_t tag = sequence->tag;
    enum kmr_command order = sequence->order;

    if (vm->proc.pid == 0 && !kmr_qemu_search(vm)) {
        return; /* it was never there */
    }
    if (reply->err == 0 && kmr_qmp_parse_query(reply->text, &status) == 0) {
        keep_status(vm, &status);
        kmr_engine_driver_on_status(vm, &status, true);
        kmr_qemu_command_done(vm, order, tag, true, false, "");
    } else if (reply->err == -EREMOTEIO) {
        /* Unpatched: it runs all the same. */
        memset(&status, 0, sizeof(status));
        kmr_engine_driver_on_status(vm, &status, true);
        kmr_qemu_command_done(vm, order, tag, true, false, "");
    } else {
        kmr_qemu_command_done(vm, order, tag, false, true, reply->error);
    }
}

static void on_sequence(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_sequence *sequence = &OWN(vm).sequence;
    char text[KMR_REASON_MAX];

    bool passed = reply->err == 0 || (reply->err == -EREMOTEIO &&
                                      sequence->may_fail >> sequence->at & 1);

    if (passed && ++sequence->at < sequence->count) {
        run_sequence(vm);
        return;
    }
    kmr_guest_watch_on_command_done(vm, sequence->order);
    if (reply->err == -EREMOTEIO && strstr(reply->error, "CommandNotFound")) {
        snprintf(text, sizeof(text), "%.200s is not the patched emulator",
                 vm->shell->emulator[0] ? vm->shell->emulator
                                        : "the domain's <emulator>");
    } else {
        kmr_text_set(text, sizeof(text), reply->error);
    }
    kmr_qemu_command_done(vm, sequence->order, sequence->tag, reply->err == 0,
                          reply->err != 0 && reply->err != -EREMOTEIO, text);
}

static void run_sequence(struct kmr_vm *vm)
{
    struct kmr_sequence *sequence = &OWN(vm).sequence;
    int err;

    err = kmr_qemu_monitor_send(vm, sequence->text[sequence->at], on_sequence);
    if (err) {
        kmr_qemu_command_done(vm, sequence->order, sequence->tag, false, false,
                              strerror(-err));
    }
}

/* A port of ours that nobody listens on. The engine binds it soon; so the next
 * search begins behind it. */
static int free_port(struct kmr_daemon *shell)
{
    static unsigned last;
    const struct kmr_config *config = &shell->config;
    unsigned count = config->port_last - config->port_first + 1;

    for (unsigned i = 0; i < count; i++) {
        struct sockaddr_in address = { .sin_family = AF_INET };
        unsigned port = config->port_first + (last + 1 + i) % count;
        int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        int one = 1;
        int err;

        if (fd < 0) {
            return -errno;
        }
        address.sin_port = htons((uint16_t)port);
        setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
        err = bind(fd, (struct sockaddr *)&address, sizeof(address));
        close(fd);
        if (err == 0) {
            last = port - config->port_first;
            return (int)port;
        }
    }
    return -EADDRINUSE;
}

static void prepare(struct kmr_vm *vm, const struct kmr_effect *effect,
                    char *ret_text)
{
    const struct kmr_config *config = &vm->shell->config;
    /* With a name that nobody knows, all of the disks is compared. */
    const char *copy = vm->copy[0] ? vm->copy : effect->id;
    const struct kmr_qmp_settings settings = {
        .copy = vm->pair.consensus.record.replicated ? copy : NULL,
        .heartbeat_interval_ms =
            kmr_record_needs_no_fencing(&vm->pair.consensus.record)
                ? config->timeouts.heartbeat_ms / BEATS_IN_SILENCE
                : 0,
        .timeout_ms = config->timeouts.stream_ms,
        .interval_ms = config->checkpoint_interval_ms,
        .max_in_flight = config->max_in_flight,
        /* A copy that gives up would keep a busy guest here for ever. */
        .overload =
            kmr_pair_must_move(&vm->pair) ? "throttle" : config->overload,
        /* The engines agree on the smaller one, but only after the first copy;
         * and that ends when what is left fits. */
        .staging_mib = QB_MIN(config->staging_mib, OWN(vm).staging_mib),
    };

    kmr_qmp_prepare(effect->id, effect->peer, effect->generation, &settings,
                    ret_text, KMR_QMP_COMMAND_MAX);
}

/* How the stream to the standby `instance` is kept from others: "psk", "x509"
 * or NULL, and the folder with the keys. */
static int find_keys(struct kmr_vm *vm, const char *instance,
                     const char **ret_kind, char *ret_dir, size_t size)
{
    const struct kmr_config *config = &vm->shell->config;
    uint8_t key[KMR_STREAMKEY_BYTES];
    int err;

    *ret_kind = NULL;
    if (config->tls == KMR_TLS_NO) {
        return 0;
    }
    if (config->tls != KMR_TLS_AUTO) {
        *ret_kind = kmr_tls_text(config->tls);
        kmr_text_set(ret_dir, size, config->tls_dir);
        return 0;
    }
    if (!kmr_cpg_stream_key(vm->shell->cpg, instance, key)) {
        return 0; /* said when it was looked for */
    }
    *ret_kind = kmr_tls_text(KMR_TLS_PSK);
    err = kmr_streamkey_write(NULL, vm->pair.vm, key, ret_dir, size);
    explicit_bzero(key, sizeof(key));
    if (err) {
        qb_log(LOG_ERR,
               "pair %s: no place for the key of its stream in libvirt's "
               "folder of the domain: %s; [replication] tls = no does without",
               vm->pair.vm, strerror(-err));
    }
    return err;
}

/* All commands that start the stream; the last one is `migrate` (primary) or
 * `migrate-incoming` (standby). */
static int make_stream(struct kmr_vm *vm, const struct kmr_effect *effect,
                       bool standby)
{
    const struct kmr_config *config = &vm->shell->config;
    struct kmr_sequence *sequence = &OWN(vm).sequence;
    char dir[KMR_CONFIG_TEXT_MAX];
    const char *kind;
    unsigned n = 0;
    int err = find_keys(vm, standby ? effect->id : effect->peer, &kind, dir,
                        sizeof(dir));

    if (err || (err = kmr_mismatch_restore(vm))) {
        return err;
    }
    prepare(vm, effect, sequence->text[n++]);
    kmr_qmp_set_capability(sequence->text[n++], KMR_QMP_COMMAND_MAX);
    if (kind) {
        sequence->may_fail = 1u << n;
        kmr_qmp_remove_tls_creds(standby, sequence->text[n++],
                                 KMR_QMP_COMMAND_MAX);
        err = kmr_qmp_add_tls_creds(kind, dir, standby, sequence->text[n++],
                                    KMR_QMP_COMMAND_MAX);
    }
    kmr_qmp_set_parameters(kind, standby, config->sync_rate_mib_s,
                           sequence->text[n++], KMR_QMP_COMMAND_MAX);
    if (err == 0) {
        err = kmr_qmp_migrate(OWN(vm).address, standby, sequence->text[n++],
                              KMR_QMP_COMMAND_MAX);
    }
    sequence->count = n;
    return err;
}

static int order_prepare(struct kmr_vm *vm, const struct kmr_effect *effect)
{
    const char *host = vm->shell->config.replication_address;
    int port = free_port(vm->shell);

    if (port < 0) {
        return port;
    }
    if (snprintf(OWN(vm).address, sizeof(OWN(vm).address), "tcp:%s:%d", host,
                 port) >= (int)sizeof(OWN(vm).address)) {
        return -ENAMETOOLONG;
    }
    OWN(vm).staging_mib = vm->shell->config.staging_mib;
    return make_stream(vm, effect, true);
}

static void on_reserved(struct kmr_vm *vm, const char *error)
{
    const struct kmr_sequence *sequence = &OWN(vm).sequence;

    kmr_qemu_command_done(vm, sequence->order, sequence->tag, !error, false,
                          error);
}

void kmr_engine_driver_execute(struct kmr_vm *vm,
                               const struct kmr_effect *effect)
{
    struct kmr_sequence *sequence = &OWN(vm).sequence;
    int err = 0;

    sequence->order = effect->command;
    sequence->tag = effect->tag;
    sequence->at = 0;
    sequence->count = 1;
    sequence->may_fail = 0;
    switch (effect->command) {
    case KMR_COMMAND_CREATE_PRIMARY:
    case KMR_COMMAND_CREATE_STANDBY:
        kmr_qemu_start(vm, effect);
        return;
    case KMR_COMMAND_PREPARE:
        err = order_prepare(vm, effect);
        break;
    case KMR_COMMAND_SYNC:
        err = make_stream(vm, effect, false);
        kmr_timer_start(&OWN(vm).poll, KMR_POLL_SYNC_MS, poll_engine, vm);
        break;
    case KMR_COMMAND_CONFIRM:
    case KMR_COMMAND_RELEASE:
    case KMR_COMMAND_TAKEOVER:
    case KMR_COMMAND_HANDOVER:
    case KMR_COMMAND_RETRY_IO:
    case KMR_COMMAND_REPORT_IO:
    case KMR_COMMAND_RESTART:
        if (effect->command == KMR_COMMAND_TAKEOVER) {
            kmr_frame_relay_prepare_takeover(vm);
        }
        err = kmr_qmp_engine_command(effect->command, effect->id,
                                     effect->generation, sequence->text[0],
                                     KMR_QMP_COMMAND_MAX);
        break;
    case KMR_COMMAND_DUMP:
        err = kmr_guest_watch_dump(vm, effect->tag);
        if (!err) {
            return;
        }
        break;
    case KMR_COMMAND_SHUTDOWN:
        strcpy(sequence->text[0], KMR_QMP("system_powerdown"));
        break;
    case KMR_COMMAND_QUERY:
        err = kmr_qemu_monitor_send(vm, KMR_QMP("query-kemari"), on_queried);
        if (!err) {
            return;
        }
        break;
    case KMR_COMMAND_RESERVE:
    case KMR_COMMAND_PREEMPT:
        kmr_frame_relay_prepare_takeover(vm);
        err = kmr_storage_fence_run(vm,
                                    effect->command == KMR_COMMAND_PREEMPT
                                        ? "preempt"
                                        : "take",
                                    on_reserved);
        if (!err) {
            return;
        }
        break;
    case KMR_COMMAND_NONE:
        return;
    }
    if (err) {
        qb_log(LOG_ERR, "pair %s: %s: %s", vm->pair.vm,
               kmr_command_text(effect->command), strerror(-err));
        kmr_qemu_command_done(vm, effect->command, effect->tag, false, false,
                              strerror(-err));
        return;
    }
    run_sequence(vm);
}

/* ---- the engine is asked now and then ---- */

static void on_progress(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    unsigned percent;

    if (reply->err == 0 && kmr_qmp_parse_migrate(reply->text, &percent) == 0) {
        struct kmr_event event = { .type = KMR_EVENT_PROGRESS,
                                   .progress.disks_advanced =
                                       kmr_status_resync_advanced(vm),
                                   .progress.percent =
                                       kmr_status_set_progress(vm, percent) };

        kmr_vm_step(vm, &event);
        kmr_node_attrs_schedule(vm, false);
    }
}

static void on_poll(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_qmp_status status;

    if (reply->err != 0 || kmr_qmp_parse_query(reply->text, &status) != 0 ||
        !kmr_engine_driver_is_local(vm, status.instance)) {
        return;
    }
    keep_status(vm, &status);
    /*
     * This is news only if an event was lost, and old if it was given an order
     * since. By our own count: the engine may never have got that order.
     */
    if (vm->pair.command == KMR_COMMAND_NONE &&
        vm->pair.phase != KMR_PHASE_ADOPTING &&
        vm->pair.engine_generation == OWN(vm).polled_generation) {
        kmr_engine_driver_on_status(vm, &status, true);
    }
    kmr_node_attrs_schedule(vm, false);
}

static void poll_engine(void *data)
{
    struct kmr_vm *vm = data;
    bool syncing = vm->pair.phase == KMR_PHASE_SYNCING;
    /* the guest waits for what is decided about it */
    bool often = syncing || OWN(vm).overloaded;

    if (!kmr_phase_has_qemu(vm->pair.phase)) {
        return;
    }
    kmr_timer_start(&OWN(vm).poll, often ? KMR_POLL_SYNC_MS : KMR_POLL_MS,
                    poll_engine, vm);
    if (vm->pair.command != KMR_COMMAND_NONE ||
        !kmr_process_is_active(&vm->life)) {
        return;
    }
    OWN(vm).polled_generation = vm->pair.engine_generation;
    kmr_qemu_monitor_send(vm, KMR_QMP("query-kemari"), on_poll);
    kmr_guest_watch_query(vm);
    if (syncing) {
        kmr_qemu_monitor_send(vm, KMR_QMP("query-migrate"), on_progress);
    }
}

void kmr_engine_driver_ensure_polling(struct kmr_vm *vm)
{
    if (!OWN(vm).poll.due_ms && vm->proc.pid != 0 &&
        kmr_phase_has_qemu(vm->pair.phase)) {
        kmr_timer_start(&OWN(vm).poll, KMR_POLL_SYNC_MS, poll_engine, vm);
    }
}

void kmr_engine_driver_on_transition(struct kmr_vm *vm)
{
    if (vm->pair.consensus.record.replicated && OWN(vm).poll.due_ms) {
        kmr_timer_start(&OWN(vm).poll, KMR_POLL_MOVED_MS, poll_engine, vm);
    }
}

void kmr_engine_driver_on_connected(void *user)
{
    struct kmr_vm *vm = user;

    if (OWN(vm).poll.due_ms) {
        poll_engine(vm); /* events may have been lost */
    }
    kmr_online_verify_query(vm);
}

void kmr_engine_driver_on_overload(struct kmr_vm *vm, bool unprotected)
{
    OWN(vm).overloaded = unprotected;
    poll_engine(vm); /* the answer says what is to be done */
}
