/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * test_bitmap_file.py preloads this into QEMU, as the storage of X.bitmap. A
 * flush copies that file to X.bitmap.durable. While X.bitmap.CALL exists, that
 * call fails, and while X.bitmap.hang exists, each flush hangs.
 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define NEXT(call) ((__typeof__(&call))dlsym(RTLD_NEXT, #call))

/* Returns false unless `fd` is a bitmap file. */
static bool sibling(int fd, const char *suffix, char ret_path[PATH_MAX])
{
    char link[32], path[PATH_MAX / 2] = "";
    const char *dot;

    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof(path) - 1) < 0) {
        return false;
    }
    snprintf(ret_path, PATH_MAX, "%s.%s", path, suffix);
    dot = strrchr(path, '.');
    return dot && strcmp(dot, ".bitmap") == 0;
}

static bool has_flag(int fd, const char *name)
{
    char path[PATH_MAX];

    return sibling(fd, name, path) && access(path, F_OK) == 0;
}

static int fail(void)
{
    errno = EIO;
    return -1;
}

static int flush(int fd, int (*next)(int))
{
    char durable[PATH_MAX], temporary[PATH_MAX], data[16384];
    ssize_t size;
    int copy;

    if (!sibling(fd, "durable", durable) || !sibling(fd, "new", temporary)) {
        return next(fd);
    }
    while (has_flag(fd, "hang")) {
        usleep(1000);
    }
    size = pread(fd, data, sizeof(data), 0);
    copy = open(temporary, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    if (size < 0 || write(copy, data, (size_t)size) != size) {
        return fail();
    }
    close(copy);
    return rename(temporary, durable);
}

int fsync(int fd)
{
    return flush(fd, NEXT(fsync));
}

int fdatasync(int fd)
{
    return flush(fd, NEXT(fdatasync));
}

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t offset)
{
    return has_flag(fd, "pwrite") ? fail()
                                  : NEXT(pwrite64)(fd, data, size, offset);
}

int ftruncate64(int fd, off64_t size)
{
    return has_flag(fd, "ftruncate") ? fail() : NEXT(ftruncate64)(fd, size);
}
