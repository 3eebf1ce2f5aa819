/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Shows a backup's disks through qemu-nbd and nbdfuse; see backup_export.h. */
#include "kemarictl/backup/backup_export.h"

#include <errno.h>
#include <sched.h>
#include <signal.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include "kemarictl/disk/backup_store.h"
#include "kemarictl/disk/image_tool.h"
#include "kemarictl/disk/sandbox.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/task.h"

#define DIRECTORY "/tmp"
#define TMPFS_SIZE "size=1g" /* The running guests need the host's memory. */
#define SOCKET_FD 3
#define MOUNT_TIMEOUT_MS 60000u
#define POLL_MS 20u

struct disk {
    const char *target;
    struct kmr_ctl_chain *chain;
};

static void free_chain(void *data)
{
    struct kmr_ctl_chain *chain = data;

    kmr_ctl_chain_cleanup(&chain);
}

static kmr_err open_disks(const char *path, struct disk ***disks)
{
    g_auto(GStrv) files = kmr_ctl_root_dir_list(path);

    TRY(kmr_ctl_root_dir_check(path, NULL));
    KMR_INFO_EACH(file, files) {
        if (!g_str_has_suffix(file, KMR_CTL_BACKUP_IMAGE_SUFFIX)) {
            continue;
        }
        int length = (int)(strlen(file) - strlen(KMR_CTL_BACKUP_IMAGE_SUFFIX));
        struct disk disk = { .target = kmr_ctl_text("%.*s", length, file) };
        uint64_t bytes;

        TRY(kmr_ctl_backup_store_chain(path, disk.target, &disk.chain, &bytes));
        kmr_ctl_keep(disk.chain, free_chain);
        KMR_CTL_APPEND_COPY(*disks, disk);
    }
    return 0;
}

/* Without a controlling terminal, a child cannot type into root's shell. */
static void detach(G_GNUC_UNUSED void *data)
{
    setsid();
    prctl(PR_SET_PDEATHSIG, (long)SIGKILL);
}

/* Starts `argv` in DIRECTORY. Its SOCKET_FD is `socket`, unless that is -1. */
static kmr_err spawn(const char *const *argv, int socket, GPid *ret_pid)
{
    g_autoptr(GError) error = NULL;
    GSpawnFlags flags = G_SPAWN_SEARCH_PATH | G_SPAWN_DO_NOT_REAP_CHILD |
                        G_SPAWN_CHILD_INHERITS_STDIN;
    size_t fd_count = socket >= 0 ? 1 : 0;
    const int child_fd = SOCKET_FD;

    if (!g_spawn_async_with_pipes_and_fds(DIRECTORY, argv, NULL, flags, detach,
                                          NULL, -1, -1, -1, &socket, &child_fd,
                                          fd_count, ret_pid, NULL, NULL, NULL,
                                          &error)) {
        return kmr_ctl_fail(-EIO, "%s", error->message);
    }
    return 0;
}

/* A link leads into nbdfuse's mount. Both servers die with this process. */
static kmr_err show_disk(const struct disk *disk)
{
    struct kmr_ctl_wait wait = { .timeout_ms = MOUNT_TIMEOUT_MS,
                                 .interval_ms = POLL_MS };
    g_autofree char *link = g_build_filename(DIRECTORY, disk->target, NULL);
    g_autofree char *point = g_strconcat(DIRECTORY "/.", disk->target, NULL);
    g_autofree char *file = g_build_filename(point, disk->target, NULL);
    struct kmr_ctl_image_tool server = { 0 };
    KMR_CTL_FD_AUTO int socket = -1;
    GPid pid;

    if (mkdir(point, 0755) != 0 || symlink(file, link) != 0) {
        return kmr_ctl_error_file("create", link, -errno);
    }
    TRY(kmr_ctl_image_tool_serve(disk->chain, false, &server, &socket));
    TRY(spawn(KMR_ARGV("nbdfuse", "--readonly", "-o", "allow_other", file,
                       "--fd", G_STRINGIFY(SOCKET_FD)),
              socket, &pid));
    kmr_ctl_fd_close(&socket);
    while (kmr_ctl_wait_next(&wait) && waitpid(pid, NULL, WNOHANG) == 0) {
        if (access(file, F_OK) == 0) {
            return 0;
        }
    }
    return kmr_ctl_fail(-EIO, "nbdfuse cannot export %s", disk->chain->name);
}

static kmr_err run_confined(const char *command, int *ret_status)
{
    g_autofree char *id =
        g_strdup_printf("%d", KMR_CTL_SANDBOX_FIRST_ID + getpid());
    GPid pid;
    int status;

    TRY(spawn(KMR_ARGV("unshare", "--net", "--pid", "--kill-child",
                       "--mount-proc", "setpriv", "--reuid", id, "--regid", id,
                       "--clear-groups", "--no-new-privs", "--pdeathsig",
                       "KILL", "env", "-i",
                       "PATH=/usr/local/bin:/usr/bin:/usr/sbin", "HOME=/tmp",
                       "TMPDIR=/tmp", "LANG=C.UTF-8", "sh", "-c", command),
              -1, &pid));
    *ret_status =
        TEMP_FAILURE_RETRY(waitpid(pid, &status, 0)) == pid && WIFEXITED(status)
            ? WEXITSTATUS(status)
            : KMR_CTL_FAILED;
    return 0;
}

kmr_err kmr_ctl_backup_export(const char *store, const char *name,
                              const char *command, int *ret_status)
{
    g_autofree char *nbdfuse = g_find_program_in_path("nbdfuse");
    struct disk **disks = NULL;

    if (!nbdfuse) {
        return kmr_ctl_fail(-ENOENT, "--run needs nbdfuse; install the package "
                                     "libnbd-bin or nbdfuse");
    }
    /* The mount may hide the store, so its images are opened first. */
    TRY(open_disks(kmr_ctl_text("%s/%s", store, name), &disks));
    if (unshare(CLONE_NEWNS) != 0 ||
        mount(NULL, "/", NULL, MS_REC | MS_SLAVE, NULL) != 0 ||
        mount("tmpfs", DIRECTORY, "tmpfs", MS_NOSUID | MS_NODEV, TMPFS_SIZE) !=
            0) {
        return kmr_ctl_error_file("mount a private", DIRECTORY, -errno);
    }
    KMR_INFO_EACH(disk, disks) {
        TRY(show_disk(disk));
    }
    return run_confined(command, ret_status);
}
