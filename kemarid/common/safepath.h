/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_SAFEPATH_H
#define KMR_COMMON_SAFEPATH_H

/*
 * Opens a path that may lead through directories which QEMU's user can write,
 * such as /var/lib/libvirt/qemu. A symbolic link is followed only if root or
 * the caller owns it, so /dev/disk/by-id works and a planted link does not.
 */

/* Messages print this text after a path that was refused with -ELOOP. */
#define KMR_SAFEPATH_REFUSED                                             \
    "leads through a symbolic link that root does not own; if you made " \
    "the link, use its target or `chown -h root` it"

/*
 * Like open(2) with O_CLOEXEC, for a file that exists. Returns a descriptor,
 * -ELOOP for another user's link or too many links, or another -errno.
 */
int kmr_safepath_open(const char *path, int flags);

/*
 * Opens the file of `fd` again, with O_CLOEXEC. If an NFS server refuses root
 * (root_squash), root opens it as its owner, as libvirt does. Returns a
 * descriptor, or -errno.
 */
int kmr_safepath_reopen(int fd, int flags);

#endif
