/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds a guest's RAM among the descriptors of its QEMU. */
#include "hypervisor/guest_ram.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <glib.h>

#include "common/file.h"

#define DIRECTORY "/run/kemari/ram"
#define NAME "kemari-ram"
#define DELETED " (deleted)"

/* Anybody can give a file that name, also on a file system that hangs. */
static bool is_in_directory(const char *path)
{
    struct stat directory;
    struct statx file;

    return stat(DIRECTORY, &directory) == 0 &&
           statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_TYPE, &file) == 0 &&
           S_ISREG(file.stx_mode) &&
           makedev(file.stx_dev_major, file.stx_dev_minor) == directory.st_dev;
}

/* The link has no directory if the first QEMU's mount namespace is gone. */
static bool links_to_ram(const char *path)
{
    g_autofree char *target = g_file_read_link(path, NULL);

    if (!target || !g_str_has_suffix(target, DELETED)) {
        return false;
    }
    return strcmp(target, "/memfd:" NAME DELETED) == 0 ||
           (strstr(target, "/" NAME "-") && is_in_directory(path));
}

/* QEMU could replace its descriptor, so pin the file and check it again. */
static int open_link(const char *path)
{
    g_autofree char *pinned = NULL;
    int fd = open(path, O_PATH | O_CLOEXEC);

    if (fd < 0) {
        return -errno;
    }
    pinned = g_strdup_printf("/proc/self/fd/%d", fd);
    if (!links_to_ram(pinned)) {
        close(fd);
        return -ENOENT;
    }
    return fd;
}

static int find_ram(pid_t pid)
{
    g_auto(GStrv) names = kmr_file_list("/proc/%d/fd", (int)pid);

    for (char **name = names; *name; name++) {
        g_autofree char *path =
            g_strdup_printf("/proc/%d/fd/%s", (int)pid, *name);

        if (links_to_ram(path)) {
            return open_link(path);
        }
    }
    return -ENOENT;
}

int kmr_guest_ram_open(const struct kmr_proc *proc)
{
    int fd = find_ram(proc->pid);

    /* A reused pid could belong to the QEMU of another guest. */
    if (kmr_proc_alive(proc) == 1) {
        return fd;
    }
    if (fd >= 0) {
        close(fd);
    }
    return -ESRCH;
}

int kmr_guest_ram_stat(pid_t pid, struct stat *ret_status)
{
    int fd = find_ram(pid), err;

    if (fd < 0) {
        return fd;
    }
    err = fstat(fd, ret_status) == 0 ? 0 : -errno;
    close(fd);
    return err;
}

static int create_in_tmpfs(void)
{
    g_autofree char *uuid = g_uuid_string_random();
    g_autofree char *path = g_strconcat(DIRECTORY "/" NAME "-", uuid, NULL);
    struct statfs fs;
    int fd;

    if (statfs(DIRECTORY, &fs) != 0 || fs.f_type != TMPFS_MAGIC ||
        fs.f_blocks != 0) {
        return -1;
    }
    fd = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    /*
     * Without a name, the file may be writable for all, like a memfd. QEMU is
     * not its owner, and mincore() would otherwise hide the holes from it.
     */
    if (fd >= 0 && (unlink(path) != 0 || fchmod(fd, 0666) != 0)) {
        close(fd);
        return -1;
    }
    return fd;
}

int kmr_guest_ram_create(bool in_tmpfs)
{
    int fd = in_tmpfs ? create_in_tmpfs() : -1;

    return fd >= 0 ? fd : memfd_create(NAME, MFD_CLOEXEC | MFD_ALLOW_SEALING);
}
