/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Appends to forced.log in a thread. See audit_log.h. */
#include "daemon/audit_log.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "common/clock.h"

#define TIMEOUT_MS 8000u /* kemarictl waits for 10 s. */
#define THREADS_MAX 32u

struct entry {
    struct kmr_daemon *daemon;
    char vm[KMR_VM_MAX];           /* The VM may be evicted meanwhile. */
    struct kmr_ipc_client *client; /* NULL once it was refused */
    kmr_audit_log_cb cb;
    char *argument, *line;
    struct kmr_timer timeout;
    int err;
};

static void refuse(struct entry *entry, const char *reason)
{
    g_autofree char *text =
        g_strconcat("cannot write the audit log forced.log: ", reason, NULL);

    kmr_ipc_reply(g_steal_pointer(&entry->client), 1, "", text);
}

static void on_timeout(void *entry)
{
    refuse(entry, "the file system of " KMR_STATE_DIR " does not respond");
}

static void on_written(void *owner, void *payload)
{
    struct kmr_daemon *daemon = owner;
    struct entry *entry = payload;
    struct kmr_vm *vm = kmr_vm_lookup(daemon, entry->vm, false);

    daemon->audit_threads--;
    kmr_timer_stop(&entry->timeout);
    if (entry->client && vm && !entry->err) {
        entry->cb(vm, entry->client, entry->argument);
    } else if (entry->client) {
        refuse(entry, strerror(vm ? -entry->err : EAGAIN));
    }
    g_free(entry->argument);
    g_free(entry->line);
}

static void *write_entry(void *data)
{
    struct entry *entry = data;
    size_t len = strlen(entry->line);
    int fd = open(KMR_STATE_DIR "/forced.log",
                  O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0644);

    if (fd < 0) {
        entry->err = -errno;
    } else {
        errno = ENOSPC; /* A short write sets none. */
        if (write(fd, entry->line, len) != (ssize_t)len || fsync(fd) != 0) {
            entry->err = -errno;
        }
        close(fd);
    }
    kmr_loop_post(entry->daemon, on_written, entry);
    return NULL;
}

void kmr_audit_log_append(struct kmr_vm *vm, struct kmr_ipc_client *client,
                          const char *command, kmr_audit_log_cb cb,
                          const char *argument)
{
    const struct kmr_record *record = &vm->pair.consensus.record;
    struct entry *entry = g_new(struct entry, 1);

    *entry = (struct entry){ .daemon = vm->daemon,
                             .client = client,
                             .cb = cb,
                             .argument = g_strdup(argument) };
    strcpy(entry->vm, vm->pair.vm);
    entry->line =
        g_strdup_printf("%" PRIu64 " us: %s: generation %" PRIu64
                        " (%s, owner %s %s, "
                        "standby %s %s) overruled on %s by %s\n",
                        kmr_wall_us(), vm->pair.vm, record->generation,
                        kmr_mode_text(record->mode), record->owner.node,
                        record->owner.id, record->standby.node,
                        record->standby.id, vm->pair.node, command);
    kmr_timer_start(&entry->timeout, TIMEOUT_MS, on_timeout, entry);
    if (++vm->daemon->audit_threads > THREADS_MAX ||
        kmr_loop_thread(write_entry, entry) != 0) {
        entry->err = -EAGAIN;
        kmr_loop_post(vm->daemon, on_written, entry);
    }
}

struct kmr_override kmr_audit_log_override(const struct kmr_vm *vm)
{
    return (struct kmr_override){
        .wall_s = (uint32_t)(kmr_wall_us() / G_USEC_PER_SEC),
        .nodeid = vm->daemon->group.nodeid,
    };
}
