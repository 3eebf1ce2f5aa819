/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Resolves a path one component at a time, and checks each symbolic link. */
#include "common/safepath.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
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

/* The descriptor keeps these credentials for all of its I/O. */
static int open_as(uid_t user, gid_t group, const char *path, int flags)
{
    int dumpable = prctl(PR_GET_DUMPABLE), death_signal = 0, fd;

    prctl(PR_GET_PDEATHSIG, &death_signal);
    setfsgid(group);
    setfsuid(user);
    fd = open_at(AT_FDCWD, path, flags);
    setfsuid(geteuid());
    setfsgid(getegid());
    /* Each change of credentials resets these two. */
    prctl(PR_SET_PDEATHSIG, (long)death_signal);
    prctl(PR_SET_DUMPABLE, (long)dumpable);
    return fd;
}

int kmr_safepath_reopen(int fd, int flags)
{
    struct stat file;
    char path[32];
    int copy;

    snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    copy = open_at(AT_FDCWD, path, flags);
    return copy == -EACCES && geteuid() == 0 && fstat(fd, &file) == 0
               ? open_as(file.st_uid, file.st_gid, path, flags)
               : copy;
}

int kmr_safepath_open(const char *path, int flags)
{
    unsigned links = 0;
    int found = resolve(AT_FDCWD, path, &links), fd;

    if (found < 0 || flags == O_PATH) {
        return found;
    }
    /* Reopen the same file with `flags`, without resolving `path` again. */
    fd = kmr_safepath_reopen(found, flags);
    close(found);
    return fd;
}
