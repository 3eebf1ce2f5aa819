/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file chooses the emulator for a new QEMU, and compares the binary of a
 * running one with the installed file. QEMU reports its version itself, so a
 * restarted kemarid needs no stored state for either.
 */
#include "daemon/qemu_binary.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

#include <glib.h>
#include <jansson.h>

#include "common/job.h"
#include "common/qemu_package.h"
#include "core/text.h"

struct kmr_qemu_binary {
    pid_t replaced_pid; /* the local QEMU if its binary was replaced, or 0 */

    /* The primary `upgrade_of` asks for `upgrade` in its next invitation. */
    char upgrade_of[KMR_UUID_MAX];
    uint16_t upgrade;
    bool upgrade_tried; /* That invitation has been sent. */

    /* The last invitation to this node has asked for this build. */
    uint16_t invited_release;
    bool invited_previous;
};

/* A job finds all this out, because the emulator's file system may hang. */
struct kmr_emulator_scan {
    int64_t began_us;
    char setting[KMR_CONFIG_TEXT_MAX];
    struct kmr_releases releases;
    struct {
        const char *current, *previous;
    } paths[KMR_RELEASES_MAX];
    unsigned count;
    struct process {
        pid_t pid;
        uint16_t release;
        bool replaced;
    } processes[KMR_VMS_MAX];
};

static const char *package_path(const struct kmr_emulator_scan *scan,
                                uint16_t release, bool previous)
{
    for (unsigned i = 0; scan && i < scan->releases.count; i++) {
        if (scan->releases.list[i] == release) {
            return previous ? scan->paths[i].previous : scan->paths[i].current;
        }
    }
    return "";
}

/* Returns the emulator of `release`, or "" for the domain's <emulator>. */
static const char *path_of(const struct kmr_daemon *daemon, uint16_t release,
                           bool previous)
{
    return daemon->config.emulator[0]
               ? daemon->config.emulator
               : package_path(daemon->emulators, release, previous);
}

struct kmr_binary kmr_qemu_binary_running(const struct kmr_vm *vm)
{
    struct kmr_binary binary = { 0 };

    if (vm->monitor && vm->proc.pid != 0) {
        kmr_qmp_client_version(vm->monitor, &binary.release, &binary.micro);
        binary.replaced = vm->binary->replaced_pid == vm->proc.pid;
    }
    return binary;
}

/* A package upgrade creates a new file, and the process keeps the old one. */
static bool is_replaced(const struct kmr_emulator_scan *scan,
                        const struct process *process)
{
    uint16_t release = kmr_release_at_least(&scan->releases, process->release);
    const char *path =
        scan->setting[0] ? scan->setting : package_path(scan, release, false);
    struct stat running, installed;
    char exe[32];

    snprintf(exe, sizeof(exe), "/proc/%d/exe", (int)process->pid);
    if (process->release == 0 || stat(exe, &running) != 0) {
        return false;
    }
    if (stat(path, &installed) != 0) {
        return running.st_nlink == 0;
    }
    return running.st_dev != installed.st_dev ||
           running.st_ino != installed.st_ino;
}

static void run_scan(void *data)
{
    struct kmr_emulator_scan *scan = data;

    kmr_qemu_package_list(&scan->releases);
    for (unsigned i = 0; i < scan->releases.count; i++) {
        uint16_t release = scan->releases.list[i];

        scan->paths[i].current = kmr_qemu_package_path(release, false);
        scan->paths[i].previous = kmr_qemu_package_path(release, true);
    }
    for (unsigned i = 0; i < scan->count; i++) {
        scan->processes[i].replaced = is_replaced(scan, &scan->processes[i]);
    }
}

/* Returns true if this changes the node's status. */
static bool apply_scan(struct kmr_daemon *daemon,
                       const struct kmr_emulator_scan *scan)
{
    struct kmr_emulator_scan *last = daemon->emulators;
    bool changed = !last || memcmp(last->releases.list, scan->releases.list,
                                   sizeof(scan->releases.list)) != 0;

    for (unsigned i = 0; i < MIN(scan->count, daemon->vm_count); i++) {
        pid_t pid = scan->processes[i].replaced ? scan->processes[i].pid : 0;

        changed |= daemon->vms[i]->binary->replaced_pid != pid;
        daemon->vms[i]->binary->replaced_pid = pid;
    }
    daemon->emulators = g_memdup2(scan, sizeof(*scan));
    g_free(last);
    return changed;
}

static void collect_scan(void *owner, G_GNUC_UNUSED void *unused)
{
    struct kmr_daemon *daemon = owner;
    const struct kmr_config *config = &daemon->config;
    const struct kmr_emulator_scan *scan = kmr_job_data(daemon->emulator_job);

    if (scan && scan->releases.known && apply_scan(daemon, scan)) {
        daemon->hooks->status_changed(daemon);
    }
    /* A vote-only node starts no QEMU, whatever it has installed. */
    daemon->releases = (struct kmr_releases){ .known = config->vote_only };
    if (!config->vote_only && !config->emulator[0] && daemon->emulators) {
        daemon->releases = daemon->emulators->releases;
    }
}

static void refresh(struct kmr_daemon *daemon, bool wait)
{
    static const struct kmr_job_ops ops = { .run = run_scan,
                                            .done = collect_scan };
    struct kmr_emulator_scan *scan;

    if (!daemon->emulator_job) {
        daemon->emulator_job = kmr_job_new(&ops, sizeof(*scan), daemon);
    }
    scan = kmr_job_data(daemon->emulator_job);
    collect_scan(daemon, NULL);
    if (scan) {
        *scan = (struct kmr_emulator_scan){ .count = daemon->vm_count };
        scan->began_us = g_get_monotonic_time();
        strcpy(scan->setting, daemon->config.emulator);
        for (unsigned i = 0; i < scan->count; i++) {
            const struct kmr_vm *vm = daemon->vms[i];

            scan->processes[i].pid = vm->proc.pid;
            scan->processes[i].release = kmr_qemu_binary_running(vm).release;
        }
        kmr_job_start(daemon->emulator_job);
    }
    if (wait && kmr_job_wait(daemon->emulator_job, KMR_JOB_WAIT_MS)) {
        collect_scan(daemon, NULL);
    }
}

void kmr_qemu_binary_refresh(struct kmr_daemon *daemon)
{
    refresh(daemon, !daemon->emulators);
}

int64_t kmr_qemu_binary_scanned_us(const struct kmr_daemon *daemon)
{
    return daemon->emulators ? daemon->emulators->began_us : 0;
}

char *kmr_qemu_binary_list(const struct kmr_daemon *daemon)
{
    json_auto_t *paths = json_object();

    if (!daemon->releases.known) {
        json_object_set_new(paths, "", json_string(path_of(daemon, 0, false)));
    }
    for (unsigned i = 0; i < daemon->releases.count; i++) {
        uint16_t release = daemon->releases.list[i];
        g_autofree char *name =
            g_strdup_printf(KMR_RELEASE_FORMAT, KMR_RELEASE_ARGS(release));

        json_object_set_new(paths, name,
                            json_string(path_of(daemon, release, false)));
    }
    return json_dumps(paths, JSON_COMPACT);
}

void kmr_qemu_binary_upgrade(struct kmr_vm *vm, uint16_t release)
{
    if (kmr_pair_owns(&vm->pair)) {
        kmr_text_set(vm->binary->upgrade_of, KMR_UUID_MAX, vm->pair.instance);
        vm->binary->upgrade = release;
        vm->binary->upgrade_tried = false;
    }
}

void kmr_qemu_binary_invite(struct kmr_vm *vm, struct kmr_msg *msg)
{
    struct kmr_binary primary = kmr_qemu_binary_running(vm);

    if (vm->binary->upgrade_tried) {
        vm->binary->upgrade_of[0] = '\0';
    }
    if (kmr_text_equal(vm->binary->upgrade_of, vm->pair.instance)) {
        msg->release = MAX(primary.release, vm->binary->upgrade);
    } else {
        msg->release = primary.release;
        msg->previous_build =
            kmr_release_falls_back(&primary, msg->spare
                                                 ? vm->pair.spare.failures
                                                 : vm->pair.failures);
    }
    vm->binary->upgrade_tried = true;
}

void kmr_qemu_binary_on_busy(struct kmr_vm *vm)
{
    vm->binary->upgrade_tried = false;
}

void kmr_qemu_binary_on_invite(struct kmr_vm *vm, const struct kmr_msg *msg)
{
    vm->binary->invited_release = msg->release;
    vm->binary->invited_previous = msg->previous_build;
}

int kmr_qemu_binary_choose(struct kmr_vm *vm, const char **ret_path,
                           char *ret_error)
{
    struct kmr_daemon *daemon = vm->daemon;
    bool standby = !vm->lifecycle.guest;
    uint16_t wanted = standby ? vm->binary->invited_release
                              : kmr_group_newest_release(&daemon->group);
    const char *path;
    uint16_t release;

    refresh(daemon, true);
    if (!daemon->emulators && !daemon->config.emulator[0]) {
        snprintf(ret_error, KMR_REASON_MAX,
                 "the emulator's file system does not respond on %.64s",
                 vm->pair.node);
        return -ETIMEDOUT;
    }
    release = kmr_release_at_least(&daemon->releases, wanted);
    if (release == 0 && daemon->releases.count != 0) {
        snprintf(ret_error, KMR_REASON_MAX,
                 "the guest needs a newer QEMU; install "
                 "kemari-qemu-" KMR_RELEASE_FORMAT " on %.64s",
                 KMR_RELEASE_ARGS(wanted), vm->pair.node);
        return -ENOENT;
    }
    path = path_of(daemon, release, standby && vm->binary->invited_previous);
    *ret_path = path[0] ? path : NULL;
    return 0;
}

void kmr_qemu_binary_attach(struct kmr_vm *vm)
{
    vm->binary = g_new0(struct kmr_qemu_binary, 1);
}

void kmr_qemu_binary_detach(struct kmr_vm *vm)
{
    g_clear_pointer(&vm->binary, g_free);
}
