/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * latency.py preloads this into QEMU. Each write to a file and each flush then
 * takes as many milliseconds longer as $KEMARI_LATENCY/PID has bytes.
 */
#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#define NEXT(call) ((__typeof__(&call))dlsym(RTLD_NEXT, #call))

static void delay(void)
{
    char path[PATH_MAX];
    struct stat status;

    snprintf(path, sizeof(path), "%s/%d", getenv("KEMARI_LATENCY"), getpid());
    if (stat(path, &status) == 0) {
        usleep((useconds_t)status.st_size * 1000);
    }
}

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t at)
{
    delay();
    return NEXT(pwrite64)(fd, data, size, at);
}

ssize_t pwritev64(int fd, const struct iovec *parts, int count, off64_t at)
{
    delay();
    return NEXT(pwritev64)(fd, parts, count, at);
}

int fdatasync(int fd)
{
    delay();
    return NEXT(fdatasync)(fd);
}
