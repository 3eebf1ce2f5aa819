/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_SANDBOX_H
#define KMR_KEMARICTL_DISK_SANDBOX_H

/*
 * Runs one of QEMU's tools without privileges, on images that root has opened.
 *
 * The tool gets a user and a group of its own, so that no other process can
 * signal it, trace it or reach its descriptors. It has no terminal and none of
 * root's environment, and it dies with the calling thread.
 *
 * QEMU's tools have no -add-fd, and the kernel checks a file's permissions
 * again for /proc/self/fd/N. So a supervisor answers the tool's open() of that
 * name with the descriptor itself; see seccomp_unotify(2). Once the tool has
 * touched an image, it gets no other file or socket. That stops the name of a
 * qcow2 data file, which no option overrides. A tool that runs an attacker's
 * code could use other system calls, and is confined only by its user.
 */

#include <stdint.h>
#include <sys/types.h>

/*
 * A tool's user and group are this number plus a process ID. The range is above
 * those of systemd's containers, of /etc/subuid and of SSSD.
 */
#define KMR_CTL_SANDBOX_FIRST_ID 0x7f000000

/* These are the tool's descriptors after the standard ones. */
#define KMR_CTL_SANDBOX_LISTENER 3 /* as for systemd's socket activation */
#define KMR_CTL_SANDBOX_IMAGES 4   /* the first image: a file or a socket */

/*
 * Starts `argv` with copies of `fds` as its descriptors 0 to `count` - 1. Only
 * root can do this. Returns the supervisor's process ID, or -errno.
 */
pid_t kmr_ctl_sandbox_start(const char *const *argv, const int *fds, int count);

/* Returns the exit status, or kills the tool and returns -ETIMEDOUT. */
int kmr_ctl_sandbox_wait(pid_t pid, uint32_t timeout_ms);

#endif
