/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * QEMU believes VM.bitmap only if the replica's previous QEMU has written it.
 * VM.replica names each QEMU durably before it starts. So a QEMU that does not
 * get the file, for whatever reason, invalidates it without touching it.
 */
#include "daemon/bitmap_file.h"

#include <errno.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>
#include <qb/qblog.h>

#include "core/replica.h"
#include "daemon/broadcast.h"
#include "daemon/local_replica.h"
#include "daemon/qemu_monitor.h"
#include "daemon/replica_mismatch.h"

#define FD_NAME "kemari-bitmap"
#define FD_COMMAND(name) \
    "{\"execute\":\"" name "\",\"arguments\":{\"fdname\":\"" FD_NAME "\"}}"

static void report(struct kmr_vm *vm, int priority, const char *status,
                   const char *reason)
{
    g_autofree char *text =
        priority == LOG_NOTICE
            ? g_strdup(reason)
            : g_strdup_printf("on %s, %s", vm->pair.node, reason);

    qb_log((uint8_t)priority, "pair %s: %s", vm->pair.vm, text);
    kmr_broadcast_event(vm->daemon, vm->pair.vm, "bitmap", status, text);
}

static void report_unavailable(struct kmr_vm *vm, const char *error)
{
    g_autofree char *text = g_strconcat(
        "QEMU has no bitmap file, so a crash may cause a full resync: ", error,
        NULL);

    report(vm, LOG_WARNING, "unavailable", text);
}

static void on_reply(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;

    if (reply->err == -EREMOTEIO) {
        /* An engine that lacks the command still has the descriptor. */
        kmr_qemu_monitor_send(vm, FD_COMMAND("closefd"), NULL);
        report_unavailable(vm, reply->error);
    }
}

static void set_uuid(json_t *args, const char *key, uint64_t id)
{
    char uuid[KMR_UUID_MAX];

    kmr_local_replica_uuid(id, uuid);
    json_object_set_new(args, key, json_string(uuid));
}

static int send_open(struct kmr_vm *vm, uint64_t previous)
{
    json_t *args =
        json_pack("{s:s, s:s}", "fdname", FD_NAME, "data-id", vm->replica_uuid);
    json_auto_t *command = json_pack("{s:s, s:o}", "execute",
                                     "x-kemari-open-bitmap", "arguments", args);
    g_autofree char *text = NULL;

    set_uuid(args, "writer", kmr_replica_id(vm->pair.instance));
    if (previous != 0) {
        set_uuid(args, "previous", previous);
    }
    text = json_dumps(command, JSON_COMPACT);
    return kmr_qemu_monitor_send(vm, text, on_reply);
}

void kmr_bitmap_file_pass(struct kmr_vm *vm)
{
    uint64_t previous;
    int fd, err;

    if (!kmr_local_replica_take_bitmap(vm, &fd, &previous)) {
        return;
    }
    err = fd < 0 ? fd : kmr_qemu_monitor_send_fd(vm, FD_COMMAND("getfd"), fd);
    if (err || (err = send_open(vm, previous))) {
        report_unavailable(vm, strerror(-err));
    }
}

void kmr_bitmap_file_on_event(struct kmr_vm *vm, const char *data)
{
    json_auto_t *json = json_loads(data, 0, NULL);
    const char *status, *reason;

    if (json_unpack(json, "{s:s, s:s}", "status", &status, "reason", &reason)) {
        return;
    }
    if (strcmp(status, "used") == 0) {
        /* A crash leaves no stamp that would show a foreign write. */
        kmr_mismatch_set_verify_due(vm, true);
        report(vm, LOG_NOTICE, "used", reason);
    } else if (strcmp(status, "unused") == 0) {
        report(vm, LOG_NOTICE, "unused", reason);
    } else {
        report(vm, LOG_ERR, "failed", reason);
    }
}
