/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Resolves a path one component at a time, and checks each symbolic link. */
#include "common/safepath.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include <glib.h>

#define LINKS_MAX 40u /* The kernel has the same limit. */

static int resolve(int from, const char *path, unsigned *links);

static int open_at(int dir, const char *name, int flags)
{
    int fd = openat(dir, name, flags | O_CLOEXEC);

    return fd < 0 ? -errno : fd;
}

/* Opens one path component. A link is checked and read through the same
 * descriptor, so that it cannot be swapped in between. */
static int open_component(int dir, const char *name, unsigned *links)
{
    /* Without O_DIRECTORY, O_PATH would not trigger an automount. */
    int fd = open_at(dir, name, O_PATH | O_NOFOLLOW | O_DIRECTORY), result;
    char target[PATH_MAX] = "";
    struct stat status;

    if (fd == -ENOTDIR) {
        fd = open_at(dir, name, O_PATH | O_NOFOLLOW);
    }
    if (fd < 0) {
        return fd;
    }
    /* A link is followed only if root or the current user owns it. */
    if (fstat(fd, &status) < 0) {
        result = -errno;
    } else if (!S_ISLNK(status.st_mode)) {
        return fd;
    } else if ((status.st_uid != 0 && status.st_uid != geteuid()) ||
               ++*links > LINKS_MAX) {
        result = -ELOOP;
    } else {
        result = readlinkat(fd, "", target, sizeof(target) - 1) < 0
                     ? -errno
                     : resolve(dir, target, links);
    }
    close(fd);
    return result;
}

/* Returns an O_PATH descriptor, or -errno. */
static int resolve(int from, const char *path, unsigned *links)
{
    g_auto(GStrv) names = g_strsplit(path, "/", -1);
    int fd = open_at(from, path[0] == '/' ? "/" : ".", O_PATH);

    for (char **name = names; *name && fd >= 0; name++) {
        if (**name) {
            int next = open_component(fd, *name, links);

            close(fd);
            fd = next;
        }
    }
    return fd;
}

int kmr_safepath_open(const char *path, int flags)
{
    unsigned links = 0;
    int found = resolve(AT_FDCWD, path, &links), fd;
    char fd_path[32];

    if (found < 0 || flags == O_PATH) {
        return found;
    }
    /* Reopen the same file with `flags`, without resolving `path` again. */
    snprintf(fd_path, sizeof(fd_path), "/proc/self/fd/%d", found);
    fd = open_at(AT_FDCWD, fd_path, flags);
    close(found);
    return fd;
}
