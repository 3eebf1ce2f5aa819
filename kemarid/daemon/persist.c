/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file maintains two files per VM, in the format of state/stateformat.h.
 *
 * /var/lib/kemari/VM.state holds the ownership record, this node's Paxos
 * promises, and the identity of the local QEMU. An unusable file is renamed.
 * The node then has no vote until a committed record admits it again (R3).
 * A record of another lineage is kept as VM.state.foreign (R11).
 *
 * /run/kemari/VM.pid describes the local QEMU. It remains writable when the
 * disk is full or has failed, and kemarictl reads it when kemarid is down.
 *
 * Writes are asynchronous. Each has a ticket, which is a growing sequence
 * number. Some stored keys have historical names: "alone" means non-promotable,
 * "torn" an inconsistent replica, and "lateN" an abandoned start of a QEMU.
 *
 * Safety rule R3 is defined in docs/design/ownership.md.
 */
#include "daemon/persist.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/clock.h"
#include "common/file.h"
#include "common/proc.h"
#include "core/consensus.h"
#include "core/postcopy.h"
#include "core/process.h"
#include "core/text.h"
#include "core/vm_state.h"
#include "core/vote_queue.h"
#include "daemon/broadcast.h"
#include "daemon/qemu_process.h"
#include "daemon/replica_mismatch.h"
#include "hypervisor/domxml.h"
#include "hypervisor/qmp_client.h"
#include "state/statefile.h"
#include "state/stateformat.h"

struct kmr_persist {
    bool loaded; /* Nothing is written before the old files were read. */

    char text[KMR_STATEFILE_MAX]; /* the last text submitted for VM.state */
    uint64_t ticket;              /* the ticket of that text */
    uint64_t written;             /* the last ticket that is on disk */
    char id[KMR_UUID_MAX];        /* this node's voter ID in that text */
    uint64_t id_ticket;           /* the first ticket with that ID */
    struct kmr_vote_queue votes;  /* messages that wait for a write */
    uint64_t writing_ms;          /* since when no write has ended, or 0 */
    unsigned set_aside; /* the value of kmr_consensus.set_aside last seen */
    int error;          /* of the last write: 0 or -errno */

    bool pid_written;                 /* `pid_text` is valid. */
    char pid_text[KMR_STATEFILE_MAX]; /* the last text submitted for VM.pid */
    enum kmr_vm_state since_state;    /* the owner's state since `since_us` */
    uint64_t since_us;
};

/* ---- writing ---- */

static void add_abandoned(char *text, const struct kmr_vm *vm)
{
    for (unsigned i = 0; i < KMR_ABANDONED_MAX && vm->lifecycle.abandoned[i][0];
         i++) {
        kmr_stateformat_add(text, "late%u=%s\n", i, vm->lifecycle.abandoned[i]);
    }
}

/*
 * Updates VM.pid if its text has changed. The file describes a running QEMU, or
 * a QEMU whose pid is not known yet, or only the role that Pacemaker wants.
 * While VM.state cannot be written (`unsaved`), it also has the data that shows
 * VM.state to be stale. With nothing to describe, the file is deleted.
 */
static void write_pid_file(struct kmr_vm *vm)
{
    struct kmr_persist *persist = vm->persist;
    const struct kmr_pair *pair = &vm->pair;
    const char *want = kmr_want_text(pair->want);
    struct kmr_postcopy postcopy = kmr_postcopy_persistent(pair);
    char text[KMR_STATEFILE_MAX] = "";
    char name[KMR_VM_MAX + 8];

    if (vm->proc.pid) {
        kmr_stateformat_add(text,
                            "pid=%d\nstart=%" PRIu64
                            "\ninstance=%s\nwant=%s\nalone=%d\n"
                            "since=%" PRIu64 " %d\n",
                            (int)vm->proc.pid, vm->proc.start, pair->instance,
                            want, pair->nonpromotable, persist->since_us,
                            (int)persist->since_state);
    } else if (kmr_phase_has_qemu(pair->phase)) {
        kmr_stateformat_add(text, "instance=%s\nwant=%s\nalone=%d\n",
                            pair->instance, want, pair->nonpromotable);
    } else if (vm->lifecycle.unsaved ||
               (pair->want == KMR_WANT_UNPROMOTED && !pair->nonpromotable)) {
        /* kemarictl needs this for a monitor action while kemarid is down. */
        kmr_stateformat_add(text, "want=%s\n", want);
    }
    if (postcopy.status != KMR_POSTCOPY_NONE) {
        kmr_stateformat_add(text, "postcopy=1\n");
    }
    if (postcopy.source[0] != '\0') {
        kmr_stateformat_add(text, "postcopy_source=%s\n", postcopy.source);
    }
    if (pair->suspended_until_ms) {
        kmr_stateformat_add(text, "suspended=%" PRIu64 "\n",
                            pair->suspended_until_ms);
    }
    if (vm->proc.pid && vm->invited_settings) {
        kmr_stateformat_add(text, "settings=%" PRIu64 "\n",
                            vm->invited_settings);
    }
    if (vm->lifecycle.unsaved) { /* See kmr_process_restore(). */
        kmr_stateformat_add(text, "writes=%" PRIu64 "\n",
                            pair->consensus.writes);
        add_abandoned(text, vm);
    }
    if (persist->pid_written && strcmp(text, persist->pid_text) == 0) {
        return;
    }
    persist->pid_written = true;
    strcpy(persist->pid_text, text);
    snprintf(name, sizeof(name), "%s.pid", pair->vm);
    kmr_statefile_write(vm->daemon->run_writer, name, text[0] ? text : NULL);
}

/*
 * Sends the messages that wait for writes up to `ticket`. If the write failed,
 * they are dropped, because an unsaved vote must never be sent (R3).
 */
static void flush_votes(struct kmr_vm *vm, uint64_t ticket, bool saved)
{
    uintptr_t item;

    while (kmr_vote_queue_pop(&vm->persist->votes, ticket, &item)) {
        if (saved) {
            kmr_broadcast_message(vm->daemon, (struct kmr_msg *)item);
        }
        g_free((void *)item);
    }
}

void kmr_persist_send_when_saved(struct kmr_vm *vm, const struct kmr_msg *msg)
{
    struct kmr_msg *copy = g_memdup2(msg, sizeof(*msg));

    if (!kmr_vote_queue_push(&vm->persist->votes, (uintptr_t)copy)) {
        g_free(copy); /* Paxos tolerates a lost message. */
    }
}

/* Keeps the state file whose record the core has just given up. */
static void set_aside(struct kmr_vm *vm)
{
    g_autofree char *file = g_strconcat(vm->pair.vm, ".state", NULL);
    g_autofree char *copy = g_strconcat(file, ".foreign", NULL);
    g_autofree char *text = g_strdup_printf(
        "%s had an unrelated ownership record, as from another cluster; it is "
        "kept as " KMR_STATE_DIR "/%s",
        vm->pair.node, copy);

    vm->persist->set_aside = vm->pair.consensus.set_aside;
    kmr_statefile_write(vm->daemon->state_writer, copy,
                        g_datalist_get_data(&vm->daemon->file_texts, file));
    kmr_broadcast_event(vm->daemon, vm->pair.vm, "quorum", "set aside", text);
}

void kmr_persist_save(struct kmr_vm *vm)
{
    struct kmr_persist *persist = vm->persist;
    const struct kmr_pair *pair = &vm->pair;
    const struct kmr_consensus *consensus = &pair->consensus;
    char text[KMR_STATEFILE_MAX] = "";
    char name[KMR_VM_MAX + 8];

    if (!persist->loaded) {
        return; /* The previous kemarid's state would be overwritten. */
    }
    if (persist->set_aside != consensus->set_aside) {
        set_aside(vm);
    }
    kmr_stateformat_begin(text, pair->vm, consensus);
    kmr_stateformat_add(text, "boot=%016" PRIx64 "\nwant=%s\nalone=%d\n",
                        pair->boot, kmr_want_text(pair->want),
                        pair->nonpromotable);
    kmr_stateformat_add(text, "config=%s\nresource=%s\n", vm->xml_path,
                        vm->resource);
    if (kmr_phase_has_qemu(pair->phase)) {
        kmr_stateformat_add(text, "instance=%s\n", pair->instance);
    }
    if (vm->proc.pid) {
        kmr_stateformat_add(text, "pid=%d\nstart=%" PRIu64 "\n",
                            (int)vm->proc.pid, vm->proc.start);
    }
    /* This owner has stopped, but the ownership record does not say so yet. */
    if (pair->down_id[0]) {
        kmr_stateformat_add(text, "down=%s\n", pair->down_id);
    }
    if (pair->disks.reserved) {
        kmr_stateformat_add(text, "reserved=1\n");
    }
    if (pair->disks.replicated) {
        kmr_stateformat_add(text, "origin=%s\ncopy=%s\n%s", pair->disks.origin,
                            vm->replica_uuid,
                            pair->disks.inconsistent ? "torn=1\n" : "");
    }
    /* This is the replica's last epoch in which the local QEMU was alive. */
    if (pair->disks.seen_instance) {
        kmr_stateformat_add(text,
                            "seen_instance=%" PRIu64 "\nseen_epoch=%" PRIu64
                            "\n",
                            pair->disks.seen_instance, pair->disks.seen_epoch);
    }
    /* QEMU has a write-intent bitmap for the replica on `last_node`. */
    if (pair->disks.last_node[0]) {
        kmr_stateformat_add(text, "last_peer=%s\n", pair->disks.last_node);
    }
    add_abandoned(text, vm);
    kmr_stateformat_end(text);
    if (strcmp(text, persist->text) != 0) {
        strcpy(persist->text, text);
        snprintf(name, sizeof(name), "%s.state", pair->vm);
        g_datalist_set_data_full(&vm->daemon->file_texts, name, g_strdup(text),
                                 g_free);
        persist->ticket =
            kmr_statefile_write(vm->daemon->state_writer, name, text);
        if (persist->writing_ms == 0) {
            persist->writing_ms = kmr_now_ms();
        }
        if (strcmp(persist->id, consensus->id) != 0) {
            strcpy(persist->id, consensus->id);
            persist->id_ticket = persist->ticket;
        }
    }
    write_pid_file(vm);
    /*
     * This step's votes and QEMU start wait for the latest write. If that write
     * is already on disk, they proceed now.
     */
    kmr_vote_queue_set_ticket(&persist->votes, persist->ticket);
    kmr_process_write_submitted(&vm->lifecycle, persist->ticket);
    flush_votes(vm, persist->written, true);
    kmr_qemu_on_state_saved(vm, persist->written);
}

/*
 * The other nodes admit this ID as a voter. If a crash lost the file, that
 * voter could never vote. So the ID is announced only once it is on disk.
 */
const char *kmr_persist_voter_id(const struct kmr_vm *vm)
{
    return vm->persist->written >= vm->persist->id_ticket ? vm->persist->id
                                                          : "";
}

int kmr_persist_write_error(const struct kmr_vm *vm, uint32_t timeout_ms)
{
    uint64_t since_ms = vm->persist->writing_ms;

    return since_ms != 0 && kmr_now_ms() - since_ms >= timeout_ms
               ? -ETIMEDOUT
               : vm->persist->error;
}

bool kmr_persist_on_written(struct kmr_daemon *daemon, const char *name,
                            uint64_t ticket, int err)
{
    char vm_name[KMR_VM_MAX];
    struct kmr_vm *vm;
    bool new_voter;

    if (!g_str_has_suffix(name, ".state")) {
        return false;
    }
    snprintf(vm_name, sizeof(vm_name), "%.*s",
             (int)(strlen(name) - strlen(".state")), name);
    /* Find the VM, without creating it. */
    vm = kmr_vm_lookup(daemon, vm_name, false);
    if (!vm) {
        return false;
    }
    vm->lifecycle.unsaved = err != 0;
    write_pid_file(vm);
    vm->persist->error = err;
    vm->persist->writing_ms = ticket < vm->persist->ticket ? kmr_now_ms() : 0;
    if (!err) {
        /* Check whether this write is the first to put the voter ID on disk. */
        new_voter = vm->persist->written < vm->persist->id_ticket &&
                    ticket >= vm->persist->id_ticket;
        vm->persist->written = ticket;
        flush_votes(vm, vm->persist->written, true);
        kmr_qemu_on_state_saved(vm, vm->persist->written);
        return new_voter;
    }
    flush_votes(vm, ticket, false);
    /* Make the next step write the file again, even if nothing changes. */
    vm->persist->text[0] = '\0';
    return false;
}

void kmr_persist_on_transition(struct kmr_vm *vm, enum kmr_phase phase)
{
    struct kmr_persist *persist = vm->persist;
    /* Assume that another node could host a standby. */
    enum kmr_vm_state state = kmr_vm_state_of_owner(phase, true);

    /* Adopting a QEMU keeps the time that the previous kemarid recorded. */
    if (phase != KMR_PHASE_ADOPTING &&
        (state != persist->since_state || persist->since_us == 0)) {
        persist->since_state = state;
        persist->since_us = kmr_wall_us();
    }
}

uint64_t kmr_persist_since_us(const struct kmr_vm *vm)
{
    return vm->persist->since_us;
}

void kmr_persist_drop_votes(struct kmr_vm *vm)
{
    /* A vote can leave the queue only if it has a ticket; any will do. */
    kmr_vote_queue_set_ticket(&vm->persist->votes, 1);
    flush_votes(vm, UINT64_MAX, false);
}

bool kmr_persist_is_clean(struct kmr_vm *vm)
{
    return vm->persist->written >= vm->persist->ticket &&
           !vm->lifecycle.unsaved;
}

/* ---- reading ---- */

/*
 * Restores the requested role, and adopts the QEMU that `text` names. The text
 * must have been written during this boot of the node.
 */
static void adopt_from_text(struct kmr_vm *vm, const char *text)
{
    struct kmr_pair *pair = &vm->pair;
    struct kmr_event event = { .type = KMR_EVENT_ADOPT };
    char value[64], path[KMR_QMP_CLIENT_PATH_MAX];
    uint64_t pid = 0;
    int state;

    if (kmr_statefile_get(text, "want", value, sizeof(value))) {
        pair->want = strcmp(value, "promoted") == 0     ? KMR_WANT_PROMOTED
                     : strcmp(value, "unpromoted") == 0 ? KMR_WANT_UNPROMOTED
                                                        : KMR_WANT_STOPPED;
    }
    pair->nonpromotable =
        kmr_statefile_get(text, "alone", value, sizeof(value)) &&
        strcmp(value, "1") == 0;
    pair->phase =
        pair->want == KMR_WANT_STOPPED ? KMR_PHASE_STOPPED : KMR_PHASE_IDLE;
    if (!kmr_statefile_get(text, "instance", event.adopt.id,
                           sizeof(event.adopt.id)) ||
        !kmr_text_is_uuid(event.adopt.id)) {
        return;
    }
    if (kmr_statefile_get(text, "since", value, sizeof(value)) &&
        sscanf(value, "%" SCNu64 " %d", &vm->persist->since_us, &state) == 2) {
        /* The value is only compared, so it needs no range check. */
        vm->persist->since_state = (enum kmr_vm_state)state;
    }
    kmr_qmp_client_path(event.adopt.id, path, sizeof(path));
    /* A QEMU that was still starting has no saved pid, so search for it. */
    if (kmr_stateformat_number(text, "", "pid", &pid)) {
        vm->proc.pid = (pid_t)pid;
        kmr_stateformat_number(text, "", "start", &vm->proc.start);
    } else if (kmr_proc_of_domain(NULL, pair->vm, path, &vm->proc) != 0) {
        memset(&vm->proc, 0, sizeof(vm->proc));
    }
    if (vm->proc.pid != 0 && kmr_proc_alive(&vm->proc) == 0) {
        memset(&vm->proc, 0, sizeof(vm->proc));
        return; /* The state machine will announce the QEMU's death. */
    }
    kmr_stateformat_number(text, "", "suspended", &pair->suspended_until_ms);
    if (kmr_statefile_get(text, "postcopy", value, sizeof(value))) {
        pair->postcopy.status = KMR_POSTCOPY_ACTIVE;
    }
    if (kmr_statefile_get(text, "postcopy_source", value, sizeof(value)) &&
        kmr_text_is_uuid(value)) {
        kmr_text_set(pair->postcopy.source, sizeof(pair->postcopy.source),
                     value);
    }
    kmr_qemu_adopt(vm, &event);
}

static void read_abandoned(char abandoned[KMR_ABANDONED_MAX][KMR_UUID_MAX],
                           const char *text)
{
    char key[16], id[KMR_UUID_MAX];
    unsigned count = 0;

    memset(abandoned, 0, KMR_ABANDONED_MAX * sizeof(abandoned[0]));
    for (unsigned i = 0; i < KMR_ABANDONED_MAX; i++) {
        snprintf(key, sizeof(key), "late%u", i);
        if (kmr_statefile_get(text, key, id, sizeof(id)) &&
            kmr_text_is_uuid(id)) {
            kmr_text_set(abandoned[count++], KMR_UUID_MAX, id);
        }
    }
}

/*
 * Adopts the QEMU in /run/kemari/VM.pid. A reboot clears /run, so the file is
 * from this boot. It counts even if the state file is lost or stale, because a
 * running QEMU must not be declared dead. Returns false if the caller should
 * try the QEMU in the state file, which is `saved_instance`.
 */
static bool adopt_from_pid_file(struct kmr_vm *vm, const char *saved_instance)
{
    char name[KMR_VM_MAX + 8];
    struct kmr_unsaved unsaved;
    char *text;

    snprintf(name, sizeof(name), "%s.pid", vm->pair.vm);
    vm->persist->loaded = true;
    if (kmr_statefile_read(KMR_RUN_DIR, name, &text) == 0) {
        /* This key exists only if the last write of VM.state had failed. */
        if (kmr_stateformat_number(text, "", "writes", &unsaved.writes)) {
            read_abandoned(unsaved.abandoned, text);
            kmr_process_restore(&vm->lifecycle, &unsaved,
                                vm->pair.consensus.writes, saved_instance);
        }
        kmr_stateformat_number(text, "", "settings", &vm->invited_settings);
        adopt_from_text(vm, text);
        free(text);
    }
    return vm->lifecycle.unsaved || kmr_phase_has_qemu(vm->pair.phase);
}

/* Renames an unusable state file, and marks this node's votes as lost. */
static void quarantine(struct kmr_vm *vm, const char *file, const char *reason)
{
    char from[512], to[520];

    snprintf(from, sizeof(from), KMR_STATE_DIR "/%s", file);
    snprintf(to, sizeof(to), "%s.bad", from);
    if (rename(from, to) != 0) {
        qb_log(LOG_ERR, "cannot rename %s: %s", from, strerror(errno));
    }
    qb_log(LOG_ERR,
           "cannot use %s: %s. The file is kept as %s; this node does "
           "not vote for %s until the other nodes admit it again",
           from, reason, to, vm->pair.vm);
    vm->pair.consensus.lost = true;
}

const char *kmr_persist_restore(struct kmr_vm *vm, const char *text)
{
    char saved_instance[KMR_UUID_MAX] = "", value[32];
    struct kmr_consensus consensus;
    const char *error;

    kmr_consensus_init(&consensus, vm->pair.node);
    error = kmr_stateformat_read(text, &consensus, vm->pair.vm);
    if (error) {
        return error;
    }
    /* The node counts come from corosync, and not from the file. */
    consensus.nodes = vm->pair.consensus.nodes;
    consensus.online = MAX(consensus.online, vm->pair.consensus.online);
    vm->pair.consensus = consensus;
    kmr_text_set(vm->persist->id, sizeof(vm->persist->id), consensus.id);
    kmr_statefile_get(text, "config", vm->xml_path, sizeof(vm->xml_path));
    kmr_statefile_get(text, "resource", vm->resource, sizeof(vm->resource));
    kmr_statefile_get(text, "copy", vm->replica_uuid, sizeof(vm->replica_uuid));
    /* The keys "origin", "reserved" and "torn" set a flag by their presence. */
    vm->pair.disks.replicated =
        kmr_statefile_get(text, "origin", vm->pair.disks.origin, KMR_NODE_MAX);
    kmr_stateformat_number(text, "", "seen_instance",
                           &vm->pair.disks.seen_instance);
    kmr_stateformat_number(text, "", "seen_epoch", &vm->pair.disks.seen_epoch);
    vm->pair.disks.reserved =
        kmr_statefile_get(text, "reserved", value, sizeof(value));
    vm->pair.disks.inconsistent =
        kmr_statefile_get(text, "torn", value, sizeof(value));
    /* The remaining keys are valid only if the node has not rebooted. */
    if (kmr_statefile_get(text, "boot", value, sizeof(value)) &&
        strtoull(value, NULL, 16) == vm->daemon->boot) {
        kmr_statefile_get(text, "down", vm->pair.down_id,
                          sizeof(vm->pair.down_id));
        kmr_statefile_get(text, "last_peer", vm->pair.disks.last_node,
                          sizeof(vm->pair.disks.last_node));
        read_abandoned(vm->lifecycle.abandoned, text);
        kmr_statefile_get(text, "instance", saved_instance,
                          sizeof(saved_instance));
        if (!adopt_from_pid_file(vm, saved_instance)) {
            adopt_from_text(vm, text);
        }
    }
    vm->persist->loaded = true;
    return NULL;
}

/* `err` is the result of reading the file. */
static void load_text(struct kmr_vm *vm, const char *file, int err)
{
    g_autofree char *text =
        g_strdup(g_datalist_get_data(&vm->daemon->file_texts, file));
    const char *error;

    if (!text) {
        /* The VM is new, or its state file was lost. */
        adopt_from_pid_file(vm, "");
    } else if ((error = err ? strerror(-err) : kmr_persist_restore(vm, text))) {
        quarantine(vm, file, error);
        adopt_from_pid_file(vm, "");
        kmr_persist_save(vm);
    }
}

static void load_file(struct kmr_daemon *daemon, const char *file)
{
    g_autofree char *name = g_strndup(file, strlen(file) - strlen(".state"));
    struct kmr_vm *vm = kmr_vm_lookup(daemon, name, true);
    char *text = NULL;
    int err = kmr_statefile_read(KMR_STATE_DIR, file, &text);

    g_datalist_set_data_full(&daemon->file_texts, file,
                             err ? g_strdup("") : text, g_free);
    if (vm) {
        load_text(vm, file, err);
    } else {
        qb_log(LOG_ERR, "ignoring %s/%s: invalid VM name, or too many VMs",
               KMR_STATE_DIR, file);
    }
}

void kmr_persist_load(struct kmr_vm *vm)
{
    g_autofree char *file = g_strconcat(vm->pair.vm, ".state", NULL);

    load_text(vm, file, 0);
}

static void read_disk_files(struct kmr_daemon *daemon, DIR *directory)
{
    g_autofree char *text = g_malloc(KMR_MISMATCH_FILE_MAX);
    struct dirent *entry;

    while ((entry = readdir(directory))) {
        if (g_str_has_suffix(entry->d_name, ".mismatches") ||
            g_str_has_suffix(entry->d_name, KMR_READ_ONLY_SUFFIX)) {
            kmr_file_read(text, KMR_MISMATCH_FILE_MAX, KMR_STATE_DIR "/%s",
                          entry->d_name);
            g_datalist_set_data_full(&daemon->file_texts, entry->d_name,
                                     g_strdup(text), g_free);
        }
    }
    rewinddir(directory);
}

int kmr_persist_load_all(struct kmr_daemon *daemon)
{
    DIR *directory = opendir(KMR_STATE_DIR);
    struct dirent *entry;

    if (!directory) {
        return -errno;
    }
    read_disk_files(daemon, directory);
    while ((entry = readdir(directory))) {
        size_t len = strlen(entry->d_name);
        size_t end = strlen(".state");

        if (entry->d_name[0] != '.' && len > end && len - end < KMR_VM_MAX &&
            strcmp(entry->d_name + len - end, ".state") == 0) {
            load_file(daemon, entry->d_name);
        }
    }
    closedir(directory);
    daemon->loaded = true;
    return 0;
}

/* ---- renaming ---- */

/* Returns the text of a state file for another VM, to g_free(). */
static char *renamed_text(const char *text, const char *vm,
                          const char *resource)
{
    g_auto(GStrv) lines = g_strsplit(text, "\n", -1);
    char *copy = g_malloc0(KMR_STATEFILE_MAX);

    for (char **line = lines; *line && !g_str_has_prefix(*line, "sum=");
         line++) {
        if (g_str_has_prefix(*line, "vm=")) {
            kmr_stateformat_add(copy, "vm=%s\n", vm);
        } else if (g_str_has_prefix(*line, "config=" KMR_DOMXML_CACHE_DIR)) {
            kmr_stateformat_add(copy, "config=" KMR_DOMXML_CACHE_DIR "%s.xml\n",
                                vm);
        } else if (g_str_has_prefix(*line, "resource=")) {
            kmr_stateformat_add(copy, "resource=%s\n", resource);
        } else {
            kmr_stateformat_add(copy, "%s\n", *line);
        }
    }
    kmr_stateformat_end(copy);
    return copy;
}

static const char *file_text(struct kmr_daemon *daemon, const char *vm,
                             const char *suffix)
{
    g_autofree char *file = g_strconcat(vm, suffix, NULL);

    return g_datalist_get_data(&daemon->file_texts, file);
}

/* Takes over `text`. */
static void set_file_text(struct kmr_daemon *daemon, const char *vm,
                          const char *suffix, char *text)
{
    g_autofree char *file = g_strconcat(vm, suffix, NULL);

    g_datalist_set_data_full(&daemon->file_texts, file, text,
                             text ? g_free : NULL);
}

/*
 * A second copy would take back the votes since the first (R3). But a VM that
 * is known only from a faster peer's status has cast none.
 */
static bool has_copy(const struct kmr_vm *vm, const struct kmr_consensus *old)
{
    const struct kmr_consensus *consensus = &vm->pair.consensus;

    return strcmp(consensus->id, old->id) == 0 ||
           (consensus->record.generation > 0 &&
            kmr_consensus_is_voter(consensus));
}

int kmr_persist_copy(struct kmr_daemon *daemon, const char *from,
                     const char *to, const char *resource)
{
    const char *text = file_text(daemon, from, ".state");
    struct kmr_vm *vm = kmr_vm_lookup(daemon, to, false);
    struct kmr_consensus old;

    kmr_consensus_init(&old, daemon->config.node_name);
    if (text && !kmr_stateformat_read(text, &old, from) &&
        !(vm && has_copy(vm, &old))) {
        if (kmr_vm_forget(daemon, to) != 0) {
            return -EBUSY;
        }
        set_file_text(daemon, to, ".state", renamed_text(text, to, resource));
        set_file_text(daemon, to, ".mismatches",
                      g_strdup(file_text(daemon, from, ".mismatches")));
        set_file_text(daemon, to, KMR_READ_ONLY_SUFFIX,
                      g_strdup(file_text(daemon, from, KMR_READ_ONLY_SUFFIX)));
        if (!(vm = kmr_vm_lookup(daemon, to, true))) {
            return -EBUSY;
        }
    }
    if (vm) {
        kmr_persist_save(vm);
    }
    return !vm || kmr_persist_is_clean(vm) ? 0 : -EBUSY;
}

void kmr_persist_attach(struct kmr_vm *vm)
{
    vm->persist = g_new0(struct kmr_persist, 1);
}

void kmr_persist_detach(struct kmr_vm *vm)
{
    kmr_persist_drop_votes(vm);
    g_clear_pointer(&vm->persist, g_free);
}
