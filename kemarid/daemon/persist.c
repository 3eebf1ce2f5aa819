/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <qb/qblog.h>

#include "core/text.h"
#include "core/vote_queue.h"
#include "state/stateformat.h"

/*
 * /var/lib/kemari/VM.state: what is agreed and what this node promised, and
 * what it knows of its QEMU. A file that can't be used is put aside. Then the
 * node has no vote until a decided record admits its new file (R3).
 */

static struct state {
    bool read;                    /* until then nothing may be written */
    char text[KMR_STATEFILE_MAX]; /* as handed to the writer last */
    uint64_t ticket;              /* of that text */
    uint64_t written;             /* the last ticket that is on disk */
    char id[KMR_UUID_MAX];        /* the voter's, in that text */
    uint64_t id_ticket;           /* the first one with that id */
    struct kmr_vote_queue outbox; /* messages that wait for a ticket */
    bool abstains;                /* a write has failed, and that was logged */
    bool pid_written;             /* VM.pid is ours, and has `pid_text` */
    char pid_text[KMR_STATEFILE_MAX];
    enum kmr_state since_state;
    uint64_t since_us;
} per_vm[KMR_VMS_MAX];

/* ---- writing ---- */

static void add_late(char *text, const struct kmr_vm *vm)
{
    for (unsigned i = 0; i < KMR_ABANDONED_MAX && vm->life.abandoned[i][0];
         i++) {
        kmr_stateformat_add(text, "late%u=%s\n", i, vm->life.abandoned[i]);
    }
}

static void write_pid(struct kmr_vm *vm)
{
    const struct kmr_pair *pair = &vm->pair;
    const char *want = kmr_want_text(pair->want);
    char text[KMR_STATEFILE_MAX] = "";
    char name[KMR_VM_MAX + 8];

    if (vm->proc.pid) {
        kmr_stateformat_add(text,
                            "pid=%d\nstart=%" PRIu64
                            "\ninstance=%s\nwant=%s\nalone=%d\n"
                            "since=%" PRIu64 " %d\n",
                            (int)vm->proc.pid, vm->proc.start, pair->instance,
                            want, pair->nonpromotable, OWN(vm).since_us,
                            (int)OWN(vm).since_state);
    } else if (kmr_phase_has_qemu(pair->phase)) {
        kmr_stateformat_add(text, "instance=%s\nwant=%s\nalone=%d\n",
                            pair->instance, want, pair->nonpromotable);
    } else if (vm->life.unsaved ||
               (pair->want == KMR_WANT_UNPROMOTED && !pair->nonpromotable)) {
        /* for a monitor without a kemarid (kmr_ctl_resource) */
        kmr_stateformat_add(text, "want=%s\n", want);
    }
    if (vm->life.unsaved) { /* for kmr_process_restore() */
        kmr_stateformat_add(text, "writes=%" PRIu64 "\n",
                            pair->consensus.writes);
        add_late(text, vm);
    }
    if (OWN(vm).pid_written && strcmp(text, OWN(vm).pid_text) == 0) {
        return;
    }
    OWN(vm).pid_written = true;
    strcpy(OWN(vm).pid_text, text);
    snprintf(name, sizeof(name), "%s.pid", pair->vm);
    kmr_statefile_write(vm->shell->pids, name, text[0] ? text : NULL);
}

/* Sends what waits for that ticket; or drops it: what was not written must
 * never be said. */
static void empty_outbox(struct kmr_vm *vm, uint64_t ticket, bool good)
{
    uintptr_t item;

    while (kmr_vote_queue_pop(&OWN(vm).outbox, ticket, &item)) {
        if (good) {
            kmr_broadcast_message(vm->shell, (struct kmr_msg *)item);
        }
        g_free((void *)item);
    }
}

void kmr_persist_send_when_saved(struct kmr_vm *vm, const struct kmr_msg *msg)
{
    struct kmr_msg *copy = g_memdup2(msg, sizeof(*msg));

    if (!kmr_vote_queue_push(&OWN(vm).outbox, (uintptr_t)copy)) {
        g_free(copy); /* as if it were lost on the way */
    }
}

void kmr_persist_save(struct kmr_vm *vm)
{
    const struct kmr_pair *pair = &vm->pair;
    const struct kmr_consensus *agreed = &pair->consensus;
    char text[KMR_STATEFILE_MAX] = "";
    char name[KMR_VM_MAX + 8];

    if (!OWN(vm).read) {
        return; /* what the kemarid before knew would be overwritten */
    }
    kmr_stateformat_begin(text, pair->vm, agreed);
    kmr_stateformat_add(text, "boot=%016" PRIx64 "\nwant=%s\nalone=%d\n",
                        pair->boot, kmr_want_text(pair->want),
                        pair->nonpromotable);
    kmr_stateformat_add(text, "config=%s\nresource=%s\n", vm->config,
                        vm->resource);
    if (kmr_phase_has_qemu(pair->phase)) {
        kmr_stateformat_add(text, "instance=%s\n", pair->instance);
    }
    if (vm->proc.pid) {
        kmr_stateformat_add(text, "pid=%d\nstart=%" PRIu64 "\n",
                            (int)vm->proc.pid, vm->proc.start);
    }
    if (pair->down_id[0]) {
        kmr_stateformat_add(text, "down=%s\n", pair->down_id);
    }
    if (pair->disks.reserved) {
        kmr_stateformat_add(text, "reserved=1\n");
    }
    if (pair->disks.replicated) {
        kmr_stateformat_add(text, "origin=%s\ncopy=%s\n%s", pair->disks.origin,
                            vm->copy,
                            pair->disks.inconsistent ? "torn=1\n" : "");
    }
    if (pair->disks.seen_instance) {
        kmr_stateformat_add(text,
                            "seen_instance=%" PRIu64 "\nseen_epoch=%" PRIu64
                            "\n",
                            pair->disks.seen_instance, pair->disks.seen_epoch);
    }
    if (pair->disks.last_node[0]) {
        kmr_stateformat_add(text, "last_peer=%s\n", pair->disks.last_node);
    }
    add_late(text, vm);
    kmr_stateformat_end(text);
    if (strcmp(text, OWN(vm).text) != 0) {
        strcpy(OWN(vm).text, text);
        snprintf(name, sizeof(name), "%s.state", pair->vm);
        OWN(vm).ticket = kmr_statefile_write(vm->shell->states, name, text);
        if (strcmp(OWN(vm).id, agreed->id) != 0) {
            strcpy(OWN(vm).id, agreed->id);
            OWN(vm).id_ticket = OWN(vm).ticket;
        }
    }
    write_pid(vm);
    kmr_vote_queue_set_ticket(&OWN(vm).outbox, OWN(vm).ticket);
    kmr_process_write_submitted(&vm->life, OWN(vm).ticket);
    empty_outbox(vm, OWN(vm).written, true);
    kmr_qemu_on_state_saved(vm, OWN(vm).written);
}

/* The others make a voter of this id. If a crash took the file, that voter
 * would never vote: so nobody is told before it is on disk. */
const char *kmr_persist_voter_id(const struct kmr_vm *vm)
{
    return OWN(vm).written >= OWN(vm).id_ticket ? OWN(vm).id : "";
}

bool kmr_persist_on_written(struct kmr_daemon *shell, const char *name,
                            uint64_t ticket, int err)
{
    char vm_name[KMR_VM_MAX];
    struct kmr_vm *vm;
    bool votes;

    snprintf(vm_name, sizeof(vm_name), "%.*s",
             (int)(strlen(name) - strlen(".state")), name);
    vm = kmr_vm_lookup(shell, vm_name, false);
    if (!vm) {
        return false;
    }
    vm->life.unsaved = err != 0;
    write_pid(vm);
    if (!err) {
        votes =
            OWN(vm).written < OWN(vm).id_ticket && ticket >= OWN(vm).id_ticket;
        OWN(vm).written = ticket;
        if (OWN(vm).abstains) {
            OWN(vm).abstains = false;
            qb_log(LOG_NOTICE, "pair %s: its state file is written again",
                   vm_name);
        }
        empty_outbox(vm, OWN(vm).written, true);
        kmr_qemu_on_state_saved(vm, OWN(vm).written);
        return votes;
    }
    empty_outbox(vm, ticket, false);
    OWN(vm).text[0] = '\0';
    if (!OWN(vm).abstains) {
        OWN(vm).abstains = true;
        qb_log(LOG_ERR,
               "pair %s: this node does not vote: its state can't be "
               "written: %s",
               vm_name, strerror(-err));
    }
    return false;
}

void kmr_persist_on_transition(struct kmr_vm *vm, enum kmr_phase phase)
{
    enum kmr_state state = kmr_state_of_owner(phase, true);

    if (phase != KMR_PHASE_ADOPTING &&
        (state != OWN(vm).since_state || OWN(vm).since_us == 0)) {
        OWN(vm).since_state = state;
        OWN(vm).since_us = kmr_wall_us();
    }
}

uint64_t kmr_persist_since_us(const struct kmr_vm *vm)
{
    return OWN(vm).since_us;
}

void kmr_persist_drop_votes(struct kmr_vm *vm)
{
    kmr_vote_queue_set_ticket(&OWN(vm).outbox, 1);
    empty_outbox(vm, UINT64_MAX, false);
}

bool kmr_persist_is_clean(struct kmr_vm *vm)
{
    if (OWN(vm).written < OWN(vm).ticket || vm->life.unsaved) {
        return false;
    }
    kmr_persist_drop_votes(vm);
    memset(&OWN(vm), 0, sizeof(OWN(vm)));
    return true;
}

/* ---- reading ---- */

/* What this boot of the node knew of its QEMU. */
static void read_local(struct kmr_vm *vm, const char *text)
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
        sscanf(value, "%" SCNu64 " %d", &OWN(vm).since_us, &state) == 2) {
        OWN(vm).since_state = (enum kmr_state)state; /* is compared, no more */
    }
    kmr_qmp_client_path(event.adopt.id, path, sizeof(path));
    if (kmr_stateformat_number(text, "", "pid", &pid)) {
        vm->proc.pid = (pid_t)pid;
        kmr_stateformat_number(text, "", "start", &vm->proc.start);
    } else if (kmr_proc_of_domain(NULL, pair->vm, path, &vm->proc) != 0) {
        memset(&vm->proc, 0, sizeof(vm->proc));
    }
    if (vm->proc.pid != 0 && kmr_proc_alive(&vm->proc) == 0) {
        memset(&vm->proc, 0, sizeof(vm->proc));
        return; /* the core will say that it is dead */
    }
    kmr_qemu_adopt(vm, &event);
}

static void read_late(char late[KMR_ABANDONED_MAX][KMR_UUID_MAX],
                      const char *text)
{
    char what[16], id[KMR_UUID_MAX];
    unsigned count = 0;

    memset(late, 0, KMR_ABANDONED_MAX * sizeof(late[0]));
    for (unsigned i = 0; i < KMR_ABANDONED_MAX; i++) {
        snprintf(what, sizeof(what), "late%u", i);
        if (kmr_statefile_get(text, what, id, sizeof(id)) &&
            kmr_text_is_uuid(id)) {
            kmr_text_set(late[count++], KMR_UUID_MAX, id);
        }
    }
}

/*
 * /run/kemari/VM.pid is gone after a reboot, so its QEMU is of this boot. It
 * counts even if the state file is lost or old: a QEMU that runs must not be
 * taken for dead. False: the state file may know more of it.
 */
static bool adopt(struct kmr_vm *vm, const char *named)
{
    char name[KMR_VM_MAX + 8];
    struct kmr_unsaved unsaved;
    char *text;

    snprintf(name, sizeof(name), "%s.pid", vm->pair.vm);
    OWN(vm).read = true;
    if (kmr_statefile_read(KMR_RUN_DIR, name, &text) == 0) {
        if (kmr_stateformat_number(text, "", "writes", &unsaved.writes)) {
            read_late(unsaved.abandoned, text);
            kmr_process_restore(&vm->life, &unsaved, vm->pair.consensus.writes,
                                named);
        }
        read_local(vm, text);
        free(text);
    }
    return vm->life.unsaved || kmr_phase_has_qemu(vm->pair.phase);
}

int kmr_persist_log_force_boot(const struct kmr_vm *vm)
{
    const struct kmr_record *record = &vm->pair.consensus.record;
    FILE *file = fopen(KMR_STATE_DIR "/forced.log", "ae");
    int err;

    if (!file) {
        return -errno;
    }
    fprintf(file,
            "%" PRIu64 " us: %s: generation %" PRIu64 " (%s, owner %s %s, "
            "standby %s %s) overruled on %s\n",
            kmr_wall_us(), vm->pair.vm, record->generation,
            kmr_mode_text(record->mode), record->owner.node, record->owner.id,
            record->standby.node, record->standby.id, vm->pair.node);
    err = fflush(file) == 0 && fsync(fileno(file)) == 0 ? 0 : -errno;
    fclose(file);
    return err;
}

static void put_aside(struct kmr_vm *vm, const char *file, const char *reason)
{
    char from[512], to[520];

    snprintf(from, sizeof(from), KMR_STATE_DIR "/%s", file);
    snprintf(to, sizeof(to), "%s.bad", from);
    if (rename(from, to) != 0) {
        qb_log(LOG_ERR, "%s: %s", from, strerror(errno));
    }
    qb_log(LOG_ERR,
           "%s can't be used: %s. It is kept as %s; this node does not vote "
           "for %s until the others admit it",
           from, reason, to, vm->pair.vm);
    vm->pair.consensus.lost = true;
}

static void load_file(struct kmr_daemon *shell, const char *file)
{
    char name[KMR_VM_MAX], named[KMR_UUID_MAX] = "";
    const char *reason;
    struct kmr_vm *vm;
    char *text = NULL;
    char value[32];
    int err;

    snprintf(name, sizeof(name), "%.*s", (int)(strlen(file) - strlen(".state")),
             file);
    vm = kmr_vm_lookup(shell, name, true);
    if (!vm) {
        qb_log(LOG_ERR, KMR_STATE_DIR "/%s: not a VM's name, or too many VMs",
               file);
        return;
    }
    err = kmr_statefile_read(KMR_STATE_DIR, file, &text);
    if (err) {
        reason = strerror(-err);
    } else {
        struct kmr_consensus agreed;

        kmr_consensus_init(&agreed, vm->pair.node);
        reason = kmr_stateformat_read(text, &agreed, name);
        if (!reason) {
            agreed.nodes = vm->pair.consensus.nodes;
            agreed.online = MAX(agreed.online, vm->pair.consensus.online);
            vm->pair.consensus = agreed;
            kmr_text_set(OWN(vm).id, sizeof(OWN(vm).id), agreed.id);
        }
    }
    if (reason) {
        put_aside(vm, file, reason);
        adopt(vm, "");
        kmr_persist_save(vm);
        free(text);
        return;
    }
    kmr_statefile_get(text, "config", vm->config, sizeof(vm->config));
    kmr_statefile_get(text, "resource", vm->resource, sizeof(vm->resource));
    kmr_statefile_get(text, "copy", vm->copy, sizeof(vm->copy));
    vm->pair.disks.replicated =
        kmr_statefile_get(text, "origin", vm->pair.disks.origin, KMR_NODE_MAX);
    kmr_stateformat_number(text, "", "seen_instance",
                           &vm->pair.disks.seen_instance);
    kmr_stateformat_number(text, "", "seen_epoch", &vm->pair.disks.seen_epoch);
    vm->pair.disks.reserved =
        kmr_statefile_get(text, "reserved", value, sizeof(value));
    vm->pair.disks.inconsistent =
        kmr_statefile_get(text, "torn", value, sizeof(value));
    if (kmr_statefile_get(text, "boot", value, sizeof(value)) &&
        strtoull(value, NULL, 16) == shell->boot) {
        kmr_statefile_get(text, "down", vm->pair.down_id,
                          sizeof(vm->pair.down_id));
        kmr_statefile_get(text, "last_peer", vm->pair.disks.last_node,
                          sizeof(vm->pair.disks.last_node));
        read_late(vm->life.abandoned, text);
        kmr_statefile_get(text, "instance", named, sizeof(named));
        if (!adopt(vm, named)) {
            read_local(vm, text);
        }
    }
    OWN(vm).read = true;
    free(text);
}

void kmr_persist_load(struct kmr_vm *vm)
{
    g_autofree char *file = g_strconcat(vm->pair.vm, ".state", NULL);
    g_autofree char *path = g_build_filename(KMR_STATE_DIR, file, NULL);

    if (access(path, F_OK) != 0 && errno == ENOENT) {
        adopt(vm, ""); /* its state file is lost, or there was none */
    } else {
        load_file(vm->shell, file);
    }
}

int kmr_persist_load_all(struct kmr_daemon *shell)
{
    DIR *folder = opendir(KMR_STATE_DIR);
    struct dirent *entry;

    if (!folder) {
        return -errno;
    }
    while ((entry = readdir(folder))) {
        size_t len = strlen(entry->d_name);
        size_t end = strlen(".state");

        if (entry->d_name[0] != '.' && len > end && len - end < KMR_VM_MAX &&
            strcmp(entry->d_name + len - end, ".state") == 0) {
            load_file(shell, entry->d_name);
        }
    }
    closedir(folder);
    shell->loaded = true;
    return 0;
}
