/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * test_slow_io.py preloads this into QEMU.  An iothread then blocks in each
 * system call that writes to its storage, as io_submit() does if a device's
 * queue is full.  TAP devices are full while the file $SLOW_TAP exists.
 */
#include <dlfcn.h>
#include <errno.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

#define WAIT_US 50000

ssize_t sendmsg(int fd, const struct msghdr *message, int flags)
{
    static ssize_t (*next)(int, const struct msghdr *, int);
    char name[16];

    if (!next) {
        next = dlsym(RTLD_NEXT, "sendmsg");
    }
    if (prctl(PR_GET_NAME, name) == 0 && strncmp(name, "IO io", 5) == 0) {
        usleep(WAIT_US);
    }
    return next(fd, message, flags);
}

static int is_full_tap(int fd)
{
    const char *full = getenv("SLOW_TAP");
    struct ifreq device;

    return full && access(full, F_OK) == 0 &&
           ioctl(fd, TUNGETIFF, &device) == 0;
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
    static ssize_t (*next)(int, const struct iovec *, int);

    if (!next) {
        next = dlsym(RTLD_NEXT, "writev");
    }
    if (is_full_tap(fd)) {
        errno = EAGAIN;
        return -1;
    }
    return next(fd, parts, count);
}

/* A full TAP device must not poll as writable, or the main loop would spin. */
int ppoll(struct pollfd *fds, nfds_t count, const struct timespec *timeout,
          const sigset_t *mask)
{
    static int (*next)(struct pollfd *, nfds_t, const struct timespec *,
                       const sigset_t *);

    if (!next) {
        next = dlsym(RTLD_NEXT, "ppoll");
    }
    for (nfds_t i = 0; i < count; i++) {
        if ((fds[i].events & POLLOUT) && is_full_tap(fds[i].fd)) {
            fds[i].events &= ~POLLOUT;
        }
    }
    return next(fds, count, timeout, mask);
}
