/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * For LD_PRELOAD: keeps the number of bytes that the process has allocated in
 * the file $HEAP_USAGE.PID, as a size_t. It acts only in programs whose name
 * matches the extended glob pattern $HEAP_USAGE_OF.
 */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <malloc.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

static void *report(void *bytes)
{
    for (;;) {
        struct mallinfo2 info = mallinfo2();

        *(volatile size_t *)bytes = info.uordblks + info.hblkhd;
        sleep(1);
    }
    return NULL;
}

__attribute__((constructor)) static void start(void)
{
    const char *names = getenv("HEAP_USAGE_OF");
    char path[PATH_MAX];
    sigset_t all, saved;
    pthread_t thread;
    void *bytes;
    int fd;

    if (!names || fnmatch(names, program_invocation_short_name, FNM_EXTMATCH)) {
        return;
    }
    snprintf(path, sizeof(path), "%s.%d", getenv("HEAP_USAGE"), getpid());
    fd = open(path, O_RDWR | O_CREAT, 0600);
    bytes = mmap(NULL, sizeof(size_t), PROT_WRITE, MAP_SHARED, fd, 0);
    /* The thread must not take the program's signals. */
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &saved);
    if (bytes == MAP_FAILED || ftruncate(fd, sizeof(size_t)) != 0 ||
        pthread_create(&thread, NULL, report, bytes) != 0) {
        errx(1, "cannot report the heap's usage in %s", path);
    }
    pthread_sigmask(SIG_SETMASK, &saved, NULL);
    close(fd);
}
