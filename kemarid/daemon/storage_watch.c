/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Polls the storage of the local QEMUs and of kemarid; see storage_watch.h. */
#include "daemon/storage_watch.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/clock.h"
#include "common/loop.h"
#include "common/proc.h"
#include "daemon/broadcast.h"
#include "daemon/persist.h"
#include "hypervisor/live_domain.h"
#include "storage/filepoll.h"
#include "storage/pathprobe.h"
#include "storage/shareddisk.h"

#define INTERVAL_MS 1000u
#define SWTPM_EXIT_MS 1000u /* A healthy swtpm exits with its QEMU. */

struct kmr_storage_watch {
    struct kmr_timer timer;
    struct kmr_live_domain live;
    GHashTable *probes; /* file or volume -> struct kmr_pathprobe */
    pid_t probed_qemu;  /* the QEMU for which those probes began */
    uint64_t slow_ms;   /* when a disk last had a request that took long */
    uint64_t since_us;  /* the time of the request that `passed` answers */
    void (*passed)(struct kmr_vm *vm);
    char fault[KMR_REASON_MAX];
    unsigned swtpm_stopped_ms;
    unsigned killed_hangs_ms;
    struct kmr_proc orphan; /* the swtpm of the last QEMU */
    struct kmr_timer orphan_timer;
    bool abstains;
};

static void on_test_done(void *data);

static struct kmr_pathprobe_listener listener = { .done = on_test_done };

static bool may_probe(const struct kmr_pair *pair, const char *volume)
{
    struct kmr_shareddisk device;
    bool is_writer =
        pair->phase == KMR_PHASE_KILLING
            ? kmr_record_was_owner(&pair->consensus.record, pair->instance)
            : kmr_pair_owns(pair) && pair->phase != KMR_PHASE_CLAIMED;

    /* A guest's I/O can go on while its server accepts no new connection. */
    if (!g_path_is_absolute(volume)) {
        return kmr_pair_hosts_standby(pair) || pair->phase == KMR_PHASE_SPARE ||
               pair->phase == KMR_PHASE_PRIMARY_LOST;
    }
    /* The kernel's RBD client takes the writer's lock even for a read. */
    return is_writer || kmr_shareddisk_find(volume, NULL, &device) != 0 ||
           strcmp(device.what, KMR_SHAREDDISK_RBD) != 0;
}

static gboolean is_unused(void *target, G_GNUC_UNUSED void *probe,
                          void *targets)
{
    return !g_ptr_array_find_with_equal_func(targets, target, g_str_equal,
                                             NULL);
}

static gboolean has_no_hung_thread(G_GNUC_UNUSED void *target, void *probe,
                                   G_GNUC_UNUSED void *unused)
{
    return kmr_pathprobe_state(probe) != KMR_PATHPROBE_HANGS;
}

/* Returns the files and volumes to probe. The strings belong to `live`. */
static GPtrArray *list_targets(const struct kmr_vm *vm)
{
    const struct kmr_live_domain *live = &vm->storage->live;
    GPtrArray *targets = g_ptr_array_new();

    for (char **file = live->files; file && *file; file++) {
        g_ptr_array_add(targets, *file);
    }
    for (char **volume = live->volumes; volume && *volume; volume++) {
        if (may_probe(&vm->pair, *volume)) {
            g_ptr_array_add(targets, *volume);
        }
    }
    return targets;
}

static bool is_unreachable(const struct kmr_storage_watch *watch,
                           const struct kmr_pathprobe *probe)
{
    /* Behind the guest's queue, only QEMU can tell a slow disk from a hang. */
    bool is_queued = watch->slow_ms != 0 &&
                     kmr_now_ms() < watch->slow_ms + KMR_FILEPOLL_TIMEOUT_MS;

    return kmr_pathprobe_state(probe) == KMR_PATHPROBE_FAILS ||
           (kmr_pathprobe_state(probe) == KMR_PATHPROBE_HANGS && !is_queued);
}

static void announce(struct kmr_vm *vm, bool is_fault, const char *text)
{
    qb_log(is_fault ? LOG_ERR : LOG_NOTICE, "pair %s: %s", vm->pair.vm, text);
    kmr_broadcast_event(vm->daemon, vm->pair.vm, "storage",
                        is_fault ? "unreachable" : "ok", text);
    vm->daemon->hooks->status_changed(vm->daemon);
}

/* `path` is the unreachable file or volume, or NULL. */
static void report(struct kmr_vm *vm, const char *path)
{
    char fault[KMR_REASON_MAX] = "";

    if (path) {
        snprintf(fault, sizeof(fault),
                 "%.63s cannot reach %.120s; check the storage and its path",
                 vm->pair.node, path);
    } else if (vm->storage->swtpm_stopped_ms != 0) {
        snprintf(fault, sizeof(fault),
                 "swtpm on %.63s is stopped; there, run: kill -CONT %d",
                 vm->pair.node, (int)vm->storage->live.swtpm.pid);
    } else if (vm->storage->killed_hangs_ms >= KMR_FILEPOLL_TIMEOUT_MS) {
        snprintf(fault, sizeof(fault),
                 "the killed QEMU on %.63s hangs in the kernel; there, run: "
                 "cat /proc/%d/task/*/stack",
                 vm->pair.node, (int)vm->proc.pid);
    }
    if (strcmp(vm->storage->fault, fault) != 0) {
        strcpy(vm->storage->fault, fault);
        announce(vm, *fault, *fault ? fault : "the storage answers again");
    }
}

static void report_abstention(struct kmr_vm *vm)
{
    int err = kmr_filepoll_is_unreachable(vm->daemon->state_poll)
                  ? -ETIMEDOUT
                  : kmr_persist_write_error(vm, KMR_FILEPOLL_TIMEOUT_MS);
    g_autofree char *text = NULL;

    if (vm->storage->abstains == (err != 0)) {
        return;
    }
    vm->storage->abstains = err != 0;
    text = err ? g_strdup_printf("%s cannot write to " KMR_STATE_DIR
                                 ", and so does not vote: %s",
                                 vm->pair.node,
                                 err == -ETIMEDOUT
                                     ? "the file system does not answer"
                                     : strerror(-err))
               : g_strdup_printf("%s can vote again", vm->pair.node);
    announce(vm, err != 0, text);
}

/* A healthy pair writes nothing, so a hang would show only in a failover. */
static void on_state_timer(void *data)
{
    struct kmr_daemon *daemon = data;

    kmr_timer_start(&daemon->state_timer, INTERVAL_MS, on_state_timer, daemon);
    kmr_filepoll_next(daemon->state_poll);
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        report_abstention(daemon->vms[i]);
    }
}

void kmr_storage_watch_start(struct kmr_daemon *daemon)
{
    daemon->state_poll =
        kmr_filepoll_new(KMR_STATE_DIR, (struct kmr_imagestat){ 0 });
    on_state_timer(daemon);
}

void kmr_storage_watch_stop(struct kmr_daemon *daemon)
{
    kmr_timer_stop(&daemon->state_timer);
    g_clear_pointer(&daemon->state_poll, kmr_filepoll_free);
}

bool kmr_storage_watch_abstains(const struct kmr_vm *vm)
{
    return vm->storage->abstains;
}

static void kill_swtpm(const struct kmr_vm *vm, const struct kmr_proc *swtpm)
{
    if (swtpm->pid != 0 && kmr_proc_kill(swtpm) == 0) {
        qb_log(LOG_WARNING, "pair %s: killed swtpm (pid %d), which hangs",
               vm->pair.vm, (int)swtpm->pid);
    }
}

/*
 * A standby with a stopped swtpm cannot take over, and its next trial load
 * would hold the guest's output. One that has lost its swtpm is replaced.
 */
static void poll_swtpm(struct kmr_vm *vm)
{
    struct kmr_storage_watch *watch = vm->storage;

    watch->swtpm_stopped_ms = kmr_proc_is_stopped(watch->live.swtpm.pid)
                                  ? watch->swtpm_stopped_ms + INTERVAL_MS
                                  : 0;
    if (watch->swtpm_stopped_ms > KMR_FILEPOLL_TIMEOUT_MS &&
        kmr_pair_hosts_standby(&vm->pair)) {
        kill_swtpm(vm, &watch->live.swtpm);
    }
}

static void on_orphan_timer(void *data)
{
    struct kmr_vm *vm = data;

    kill_swtpm(vm, &vm->storage->orphan);
}

void kmr_storage_watch_on_qemu_exit(struct kmr_vm *vm)
{
    struct kmr_storage_watch *watch = vm->storage;

    kmr_live_domain_update(&watch->live, vm->pair.vm);
    /* An unmanaged domain can have the same name. */
    if (vm->proc.pid != 0 && vm->proc.pid == watch->live.qemu) {
        watch->orphan = watch->live.swtpm;
        kmr_timer_start(&watch->orphan_timer, SWTPM_EXIT_MS, on_orphan_timer,
                        vm);
    }
    /* The next QEMU is another process, and gets another swtpm. */
    if (watch->swtpm_stopped_ms != 0 || watch->killed_hangs_ms != 0) {
        watch->swtpm_stopped_ms = watch->killed_hangs_ms = 0;
        watch->fault[0] = '\0';
    }
}

static void poll_targets(struct kmr_vm *vm)
{
    struct kmr_storage_watch *watch = vm->storage;
    g_autoptr(GPtrArray) targets = list_targets(vm);
    const char *unreachable = NULL;
    bool passed = true;

    g_hash_table_foreach_remove(watch->probes, is_unused, targets);
    for (unsigned i = 0; i < targets->len; i++) {
        const char *target = targets->pdata[i];
        struct kmr_pathprobe *probe =
            g_hash_table_lookup(watch->probes, target);

        if (!probe) {
            /* Only a reserved disk's server surely serves another client. */
            probe =
                kmr_pathprobe_new(target, vm->pair.consensus.record.reserved,
                                  &listener);
            g_hash_table_insert(watch->probes, g_strdup(target), probe);
        }
        passed &= kmr_pathprobe_poll(probe, watch->since_us);
        if (!unreachable && is_unreachable(watch, probe)) {
            unreachable = target;
        }
    }
    report(vm, unreachable);
    if (passed && watch->since_us != 0) {
        watch->since_us = 0;
        watch->passed(vm);
    }
}

static void update(struct kmr_vm *vm)
{
    struct kmr_storage_watch *watch = vm->storage;

    kmr_live_domain_update(&watch->live, vm->pair.vm);
    /*
     * libvirt has reached the files of a new QEMU, so a probe that still hangs
     * is on a detached mount. A failed start keeps such probes, or each attempt
     * would add hung threads.
     */
    if (watch->probed_qemu != watch->live.qemu) {
        watch->probed_qemu = watch->live.qemu;
        g_hash_table_remove_all(watch->probes);
    }
    poll_targets(vm);
}

static void on_test_done(void *data)
{
    struct kmr_daemon *daemon = data;

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        struct kmr_vm *vm = daemon->vms[i];

        if (vm->storage->since_us != 0 && kmr_phase_has_qemu(vm->pair.phase)) {
            poll_targets(vm);
        }
    }
}

static void on_timer(void *data)
{
    struct kmr_vm *vm = data;
    struct kmr_storage_watch *watch = vm->storage;

    kmr_timer_start(&watch->timer, INTERVAL_MS, on_timer, vm);
    if (kmr_phase_has_qemu(vm->pair.phase)) {
        watch->killed_hangs_ms =
            vm->lifecycle.killed && kmr_proc_hangs(&vm->proc)
                ? watch->killed_hangs_ms + INTERVAL_MS
                : 0;
        update(vm);
        poll_swtpm(vm);
    } else {
        watch->since_us = watch->slow_ms = 0;
        g_hash_table_foreach_remove(watch->probes, has_no_hung_thread, NULL);
    }
}

void kmr_storage_watch_probe(struct kmr_vm *vm,
                             void (*passed)(struct kmr_vm *vm))
{
    vm->storage->since_us = kmr_now_us();
    vm->storage->passed = passed;
    update(vm);
}

uint32_t kmr_storage_watch_on_slow_disk(struct kmr_vm *vm, const char *disk,
                                        uint32_t stalled_ms)
{
    g_autofree char *path = kmr_live_domain_disk_source(vm->pair.vm, disk);
    struct kmr_pathprobe *probe =
        path ? g_hash_table_lookup(vm->storage->probes, path) : NULL;
    uint64_t progress_ms = probe ? kmr_pathprobe_progress_ms(probe) : 0;
    uint64_t now_ms = kmr_now_ms();

    vm->storage->slow_ms = now_ms;
    return progress_ms != 0 ? (uint32_t)MIN(now_ms - progress_ms, stalled_ms)
                            : stalled_ms;
}

const char *kmr_storage_watch_fault(const struct kmr_vm *vm)
{
    return kmr_phase_has_qemu(vm->pair.phase) ? vm->storage->fault : "";
}

static void free_probe(void *probe)
{
    kmr_pathprobe_free(probe);
}

void kmr_storage_watch_attach(struct kmr_vm *vm)
{
    listener.user = vm->daemon;
    vm->storage = g_new0(struct kmr_storage_watch, 1);
    vm->storage->probes =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, free_probe);
    kmr_timer_start(&vm->storage->timer, INTERVAL_MS, on_timer, vm);
}

void kmr_storage_watch_detach(struct kmr_vm *vm)
{
    kmr_timer_stop(&vm->storage->timer);
    kmr_timer_stop(&vm->storage->orphan_timer);
    g_hash_table_destroy(vm->storage->probes);
    kmr_live_domain_clear(&vm->storage->live);
    g_clear_pointer(&vm->storage, g_free);
}
