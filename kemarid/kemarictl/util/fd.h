/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_FD_H
#define KMR_KEMARICTL_UTIL_FD_H

/* Helpers for variables that hold a descriptor, or else a negative number. */

#include <stdio.h>
#include <unistd.h>

#include <glib.h>

/* Closes a descriptor when its variable goes out of scope. */
#define KMR_CTL_FD_AUTO __attribute__((cleanup(kmr_ctl_fd_close)))

/* g_autoptr(FILE) does the same for a stream. */
G_DEFINE_AUTOPTR_CLEANUP_FUNC(FILE, fclose)

/* Yields a path of the open file, which lasts until the end of the block. */
#define KMR_CTL_FD_PATH(fd) kmr_ctl_fd_path(fd, (char[32]){ 0 })

/* Takes the descriptor out of its variable. */
static inline int kmr_ctl_fd_steal(int *variable)
{
    int fd = *variable;

    *variable = -1;
    return fd;
}

static inline void kmr_ctl_fd_close(int *variable)
{
    if (*variable >= 0) {
        close(kmr_ctl_fd_steal(variable));
    }
}

static inline const char *kmr_ctl_fd_path(int fd, char buffer[32])
{
    snprintf(buffer, 32, "/proc/self/fd/%d", fd);
    return buffer;
}

#endif
