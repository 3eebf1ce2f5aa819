/* SPDX-License-Identifier: GPL-2.0-or-later */
/* For LD_PRELOAD: a disk that needs two seconds for a write of 'S' bytes. */
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pwrite(int fd, const void *buf, size_t count, off_t offset)
{
    if (count > 0 && *(const char *)buf == 'S') {
        fputs("a slow write begins\n", stderr);
        sleep(2);
    }
    return syscall(SYS_pwrite64, fd, buf, count, offset);
}
