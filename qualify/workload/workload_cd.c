/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This background load reads a CD in a loop with O_DIRECT, and verifies the
 * data. Each 64-bit word holds its own offset in big-endian order, as nbdkit's
 * "pattern" plugin serves it.
 */
#include "workload.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define CD_PATH "/dev/sr0"
#define CD_WAIT_MS 10000
#define CD_SECTOR 2048
#define CD_SIZE (16 * 1024 * 1024)
/*
 * The drive splits a read of this size, so a checkpoint can find the command
 * partly complete.
 */
#define CD_READ_MAX (256 * 1024)

static bool verify_pattern(const uint64_t *data, size_t size, off_t offset)
{
    for (size_t i = 0; i < size / sizeof(*data); i++) {
        uint64_t expected = (uint64_t)offset + i * sizeof(*data);
        if (be64toh(data[i]) != expected) {
            workload_log("FAILED: CD: offset %lx has %lx", expected,
                         be64toh(data[i]));
            return false;
        }
    }
    return true;
}

static void *cd_main(void *arg)
{
    int fd = (int)(intptr_t)arg;
    uint64_t *data = aligned_alloc(4096, CD_READ_MAX);
    uint64_t logged_ns = 0;
    off_t offset = 0;

    for (size_t size = CD_SECTOR; data; size *= 2) {
        if (size > CD_READ_MAX) {
            size = CD_SECTOR;
        }
        offset = (offset + (off_t)size) % (CD_SIZE - CD_READ_MAX);
        ssize_t got = pread(fd, data, size, offset);
        if (got != (ssize_t)size) {
            workload_log("FAILED: CD: %zd bytes of %zu at %lx: %s", got, size,
                         (unsigned long)offset, strerror(errno));
        } else if (verify_pattern(data, size, offset)) {
            workload_log_alive("cd", &logged_ns);
        }
    }
    return NULL;
}

int workload_cd_start(void)
{
    int ret = workload_boot_await(CD_PATH, CD_WAIT_MS);
    int fd = ret ? -1 : open(CD_PATH, O_RDONLY | O_DIRECT | O_CLOEXEC);
    pthread_t thread;

    if (fd < 0) {
        return ret ? ret : -errno;
    }
    ret = -pthread_create(&thread, NULL, cd_main, (void *)(intptr_t)fd);
    if (ret == 0) {
        pthread_detach(thread);
    }
    return ret;
}
