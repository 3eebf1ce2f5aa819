/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_MOVE_DISK_NODE_H
#define KMR_KEMARICTL_OPERATE_MOVE_DISK_NODE_H

#include "kemarictl/vm/task.h"

/* The empty image waits under the new path with this suffix. */
#define KMR_CTL_MOVE_DISK_EMPTY ".kemari-move"

/*
 * This task is one host's `step` of `kemarictl move-disk`, for the `vm` whose
 * image moves from `old` to `new`. At first, `new` is a symbolic link to `old`.
 * An empty image then replaces that link, and a resync fills it. Some steps get
 * a path in `out`.
 *
 *   check    The new path is unused, or has the link of an interrupted run.
 *   unlink   Likewise, and deletes that link unless a QEMU needs it.
 *   link     Creates the link. Of two hosts that share the path, one fails.
 *   query    Gets the link's target, if it has yet to be replaced.
 *   replace  Replaces the link with the empty image.
 *   finish   Gives up the way back.
 *
 * These steps go back:
 *
 *   origin   Gets the old path, and fails if the host cannot return to it.
 *   moved    Gets the new path, unless that is a link.
 *   revert   Replaces the new image with the link. The host that has the
 *            `standby` keeps the image under another name.
 *   clean    Deletes the move's files, but that image only if the VM is
 *            `protected`. Gets the new path if a QEMU still needs its link.
 */
#define KMR_CTL_MOVE_DISK_REQUEST(X, OPTIONAL) \
    X(step, TEXT)                              \
    X(vm, TEXT)                                \
    X(old, TEXT)                               \
    X(new, TEXT)                               \
    X(standby, TEXT)                           \
    X(protected, BOOL)
#define KMR_CTL_MOVE_DISK_REPLY(X, OPTIONAL) X(out, TEXT)
KMR_CTL_TASK_DECLARE(move_disk, KMR_CTL_MOVE_DISK_REQUEST,
                     KMR_CTL_MOVE_DISK_REPLY);

#endif
