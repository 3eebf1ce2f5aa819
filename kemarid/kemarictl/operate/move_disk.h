/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_MOVE_DISK_H
#define KMR_KEMARICTL_OPERATE_MOVE_DISK_H

/* The undo of `kemarictl move-disk`, which `cancel` shares. */

#include "kemarictl/operate/device_change.h"
#include "kemarictl/operate/move_disk_node.h"
#include "kemarictl/util/error.h"

/* This is the operation's state. */
struct kmr_ctl_move_disk {
    struct kmr_ctl_device_change change; /* This comes first, as the state. */
    xmlNode *source;                     /* of the defined disk */
    const char **hosts;
    struct move_disk_request request;
    bool back; /* The disk returns to its old path. */
};

/*
 * Prints the plan to undo the VM's unfinished move, and sets `back`. If the
 * move cannot go back now, this prints why.
 */
void kmr_ctl_move_disk_plan_undo(struct kmr_ctl_operation *op);

/* Returns the disk to its old images, and waits for a standby (error.h). */
kmr_err kmr_ctl_move_disk_undo(struct kmr_ctl_operation *op);

void kmr_ctl_move_disk_clear(void *state);

#endif
