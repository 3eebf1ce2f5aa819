/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_MOVE_DISK_H
#define KMR_KEMARICTL_OPERATE_MOVE_DISK_H

/* The undo of `kemarictl move-disk`, which `cancel` shares. */

#include "kemarictl/operate/device_change.h"

/* This is the operation's state. */
struct kmr_ctl_move_disk {
    struct kmr_ctl_device_change change;
    struct kmr_ctl_disk *disk; /* of `change.defined` */
    const char *old, *new;     /* paths */
    const char *standby;       /* its node before the last suspension */
    bool back;                 /* The disk returns to its old path. */
};

/*
 * Plans to undo the VM's unfinished move, and sets `back`. If the move cannot
 * go back now, the plan only says why.
 */
void kmr_ctl_move_disk_plan_undo(struct kmr_ctl_operation *op);

/* Returns the disk to its old images, and waits for a standby. */
kmr_err kmr_ctl_move_disk_undo(struct kmr_ctl_operation *op);

#endif
