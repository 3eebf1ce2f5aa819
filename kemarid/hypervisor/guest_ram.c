/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds a guest's RAM among the descriptors of its QEMU. */
#include "hypervisor/guest_ram.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include <glib.h>

#include "common/file.h"
#include "common/loop.h"

#define RAM_LINK "/memfd:kemari-ram (deleted)"

static bool links_to_ram(const char *path)
{
    g_autofree char *target = g_file_read_link(path, NULL);

    return g_strcmp0(target, RAM_LINK) == 0;
}

int kmr_guest_ram_reopen(int fd)
{
    g_autofree char *path = g_strdup_printf("/proc/self/fd/%d", fd);
    int copy;

    if (!links_to_ram(path)) {
        return -ENOENT;
    }
    /* Without O_NONBLOCK, a lease could stall the main loop. */
    copy = open(path, O_RDWR | O_NONBLOCK | O_CLOEXEC);
    return copy < 0 ? -errno : copy;
}

/* QEMU could replace its descriptor, so pin the file and check it again. */
static int open_link(const char *path)
{
    int pinned = open(path, O_PATH | O_CLOEXEC), fd;

    if (pinned < 0) {
        return -errno;
    }
    fd = kmr_guest_ram_reopen(pinned);
    close(pinned);
    return fd;
}

int kmr_guest_ram_open(const struct kmr_proc *proc)
{
    g_auto(GStrv) names = kmr_file_list("/proc/%d/fd", (int)proc->pid);

    for (char **name = names; *name; name++) {
        g_autofree char *path =
            g_strdup_printf("/proc/%d/fd/%s", (int)proc->pid, *name);
        int fd;

        if (!links_to_ram(path)) {
            continue;
        }
        fd = open_link(path);
        /* A reused pid could belong to the QEMU of another guest. */
        if (fd >= 0 && kmr_proc_alive(proc) != 1) {
            kmr_guest_ram_close(fd);
            return -ESRCH;
        }
        return fd;
    }
    return kmr_proc_alive(proc) == 1 ? -ENOENT : -ESRCH;
}

static void *close_fd(void *fd)
{
    close(GPOINTER_TO_INT(fd));
    return NULL;
}

void kmr_guest_ram_close(int fd)
{
    if (kmr_loop_thread(close_fd, GINT_TO_POINTER(fd)) != 0) {
        close(fd);
    }
}
