/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps the space for a state file's next version. See reserve.h. */
#include "state/reserve.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#define RESERVE_BYTES 4096 /* One block holds the state of any usual cluster. */

static char *path_of(const char *directory, const char *name)
{
    return g_strdup_printf("%s/.%s.reserve", directory, name);
}

void kmr_reserve_create(const char *directory, const char *name)
{
    g_autofree char *path = path_of(directory, name);
    /* A copy of the directory would turn zeros into a hole. */
    g_autofree char *filler = g_strnfill(RESERVE_BYTES, '\n');
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644);

    if (fd < 0) {
        return;
    }
    if (write(fd, filler, RESERVE_BYTES) != RESERVE_BYTES) {
        unlink(path);
    }
    close(fd);
}

void kmr_reserve_delete(const char *directory, const char *name)
{
    g_autofree char *path = path_of(directory, name);

    unlink(path);
}

int kmr_reserve_replace(const char *directory, const char *name,
                        const char *text)
{
    g_autofree char *path = path_of(directory, name);
    int dir = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int fd = dir < 0 ? -1 : open(path, O_WRONLY | O_CLOEXEC), err = 0;

    /*
     * The first flush completes any earlier exchange. Otherwise the reserve
     * could still be the state file on the disk.
     */
    if (fd < 0 || fsync(dir) != 0 || dprintf(fd, "%s", text) < 0 ||
        ftruncate(fd, (off_t)strlen(text)) != 0 || fsync(fd) != 0 ||
        renameat2(AT_FDCWD, path, dir, name, RENAME_EXCHANGE) != 0 ||
        fsync(dir) != 0) {
        err = -errno;
    }
    if (fd >= 0) {
        close(fd);
    }
    if (dir >= 0) {
        close(dir);
    }
    return err;
}
