/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Answers the agent from the pid file. See ocf_fallback.h.
 *
 * A VM is normally a promotable clone: the promoted node's QEMU runs the guest,
 * and an unpromoted node may have a standby QEMU that receives its checkpoints.
 * A non-promotable VM has no standby.
 */
#include "kemarictl/helper/ocf_fallback.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "core/guest_end.h"
#include "core/ocf.h"
#include "core/text.h"
#include "hypervisor/qmp_client.h"
#include "kemarictl/helper/qemu_stop.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/scratch.h"
#include "state/statefile.h"

/* The content of the pid file that kemarid writes for a VM. */
struct qemu_info {
    struct kmr_proc proc;
    char instance[KMR_UUID_MAX]; /* the UUID that names its QMP socket */
    char role[16];               /* role that Pacemaker last requested, or "" */
    bool nonpromotable;
};

/* Leaves `info` empty if there is no pid file. Returns 0 or -errno. */
static int read_pid_file(const char *vm, struct qemu_info *info)
{
    char value[64], *text;
    int err =
        kmr_statefile_read(KMR_CTL_RUN_DIR, kmr_ctl_text("%s.pid", vm), &text);

    if (err != 0) {
        return err == -ENOENT ? 0 : err;
    }
    /*
     * "want" and "alone" are the stored names of `role` and `nonpromotable`.
     * The start time guards against a reused pid.
     */
    kmr_statefile_get(text, "want", info->role, sizeof(info->role));
    kmr_statefile_get(text, "instance", info->instance, sizeof(info->instance));
    info->nonpromotable =
        kmr_statefile_get(text, "alone", value, sizeof(value)) &&
        strcmp(value, "1") == 0;
    if (kmr_statefile_get(text, "pid", value, sizeof(value))) {
        info->proc.pid = (pid_t)strtol(value, NULL, 10);
    }
    if (kmr_statefile_get(text, "start", value, sizeof(value))) {
        info->proc.start = strtoull(value, NULL, 10);
    }
    free(text);
    return 0;
}

/*
 * Returns 1 if the VM's QEMU is running, 0 if it certainly is not, or -errno if
 * that is unknown. Fills in `info` in the first two cases.
 */
static int find_qemu(const char *vm, struct qemu_info *info)
{
    char socket[KMR_QMP_CLIENT_PATH_MAX];

    *info = (struct qemu_info){};
    if (!kmr_text_is_name(vm) || strlen(vm) >= KMR_VM_MAX) {
        return -EINVAL;
    }
    TRY(read_pid_file(vm, info));
    if (info->proc.pid > 1 && kmr_proc_alive(&info->proc) == 1) {
        return 1;
    }
    if (info->instance[0] == '\0') {
        return 0;
    }
    /*
     * kemarid may have exited before it could record the pid. The QMP socket
     * identifies our QEMU, as opposed to an unmanaged domain of the same name,
     * or one that `virsh migrate` has brought here.
     */
    kmr_qmp_client_path(info->instance, socket, sizeof(socket));
    /* NULL selects libvirt's default directory for pid files. */
    int err = kmr_proc_of_domain(NULL, vm, socket, &info->proc);

    if (err == -ENOENT || err == -ESRCH) {
        return 0;
    }
    return err < 0 ? err : 1;
}

bool kmr_ctl_ocf_fallback_finds_qemu(const char *vm)
{
    struct qemu_info info;

    return find_qemu(vm, &info) > 0;
}

/* Without the pid file, the next `monitor` reports "not running". */
static void remove_pid_file(const char *vm)
{
    unlink(kmr_ctl_text(KMR_CTL_RUN_DIR "/%s.pid", vm));
}

/*
 * Writes to the pid file that Pacemaker takes the instance for stopped,
 * although its QEMU runs on. The next kemarid reads that. The role is replaced
 * in place, which needs no free space; blank lines make up its length. Returns
 * 0 or -errno.
 */
static int record_stop(const char *vm)
{
    const char *name = kmr_ctl_text("%s.pid", vm);
    g_autofree char *text = NULL;

    TRY(kmr_statefile_read(KMR_CTL_RUN_DIR, name, &text));
    g_autoptr(GString) changed = g_string_new(text);

    g_string_replace(changed, "want=promoted", "want=stopped\n", 1);
    g_string_replace(changed, "want=unpromoted", "want=stopped\n\n\n", 1);

    KMR_CTL_FD_AUTO int fd =
        open(kmr_ctl_text(KMR_CTL_RUN_DIR "/%s", name), O_WRONLY | O_CLOEXEC);
    ssize_t bytes = fd < 0 ? -1 : write(fd, changed->str, changed->len);

    if (bytes < 0) {
        return -errno;
    }
    return (size_t)bytes == changed->len ? 0 : -EIO;
}

int kmr_ctl_ocf_fallback_stop(const char *vm, const char *verdict,
                              int timeout_ms, const char *ipc_error)
{
    static const char *const endings[] = {
        [KMR_CTL_QEMU_POWERED_OFF] = "has powered off",
        [KMR_CTL_QEMU_FORCED_OFF] = "did not power off and was killed",
        [KMR_CTL_QEMU_KILLED] = "was killed",
    };
    /* Without a verdict, a person runs the agent, and so asks for the stop. */
    bool may_end = verdict[0] == '\0' || kmr_end_parse(verdict) != KMR_END_NONE;
    enum kmr_ctl_qemu_fate fate = KMR_CTL_QEMU_SPARED;
    struct qemu_info info;
    int running = find_qemu(vm, &info);

    if (running == 0) {
        remove_pid_file(vm);
        return KMR_OCF_SUCCESS;
    }
    if (running < 0) {
        fprintf(stderr, "%s; cannot determine whether %s is running: %s\n",
                ipc_error, vm, strerror(-running));
        return KMR_OCF_ERR_GENERIC;
    }
    if (may_end || strcmp(verdict, "leave") == 0) {
        fate =
            kmr_ctl_qemu_stop(&info.proc, info.instance, may_end, timeout_ms);
    }
    if (fate == KMR_CTL_QEMU_SPARED) {
        int err = record_stop(vm);

        fprintf(stderr, "%s: %s (pid %d) keeps running%s%s\n", ipc_error, vm,
                (int)info.proc.pid, err ? "; cannot record the stop: " : "",
                err ? strerror(-err) : "");
        /* A failure would get the node fenced, with all of its guests. */
        return KMR_OCF_SUCCESS;
    }
    if (fate == KMR_CTL_QEMU_SURVIVED) {
        fprintf(stderr, "%s; cannot kill the QEMU of %s (pid %d)\n", ipc_error,
                vm, (int)info.proc.pid);
        return KMR_OCF_ERR_GENERIC;
    }
    fprintf(stderr, "%s: %s (pid %d) %s\n", ipc_error, vm, (int)info.proc.pid,
            endings[fate]);
    remove_pid_file(vm);
    return KMR_OCF_SUCCESS;
}

int kmr_ctl_ocf_fallback_monitor(const char *vm, const char *ipc_error)
{
    struct qemu_info info;
    int running = find_qemu(vm, &info);

    if (running < 0) {
        fprintf(stderr, "%s\n", ipc_error);
        return KMR_OCF_ERR_GENERIC;
    }
    bool is_unpromoted = strcmp(info.role, "unpromoted") == 0;

    if (!running && is_unpromoted && !info.nonpromotable) {
        /*
         * kemarid will start another standby. A failure would stay in
         * Pacemaker's history, and could cause the guest to be stopped later.
         */
        fprintf(stderr, "%s; %s has no standby here now\n", ipc_error, vm);
        return KMR_OCF_SUCCESS;
    }
    if (!running) {
        fprintf(stderr, "%s; %s is not running\n", ipc_error, vm);
        return KMR_OCF_NOT_RUNNING;
    }
    fprintf(stderr, "%s; the QEMU of %s (pid %d) is running\n", ipc_error, vm,
            (int)info.proc.pid);
    /* Replication continues without kemarid; a failure would stop it. */
    if (strcmp(info.role, "promoted") == 0) {
        return info.nonpromotable ? KMR_OCF_SUCCESS : KMR_OCF_RUNNING_PROMOTED;
    }
    return is_unpromoted ? KMR_OCF_SUCCESS : KMR_OCF_ERR_GENERIC;
}
