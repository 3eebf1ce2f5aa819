/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds a guest's RAM among the descriptors of its QEMU. */
#include "hypervisor/guest_ram.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include <glib.h>

#include "common/file.h"

#define RAM_LINK "/memfd:kemari-ram (deleted)"

static bool links_to_ram(const char *path)
{
    g_autofree char *target = g_file_read_link(path, NULL);

    return g_strcmp0(target, RAM_LINK) == 0;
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
