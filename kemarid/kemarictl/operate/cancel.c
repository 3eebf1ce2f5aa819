/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Undoes or gives up an interrupted operation whose VM is safe to run. */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/disk/restore_image.h"
#include "kemarictl/operate/grow.h"
#include "kemarictl/operate/move_disk.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/vm/protection.h"
#include "kemarictl/vm/virtual_domain.h"

static kmr_err check(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_move_disk *move = op->state;
    const struct kmr_ctl_vm *vm = &op->vm;
    bool moves = strcmp(vm->unfinished.command, "move-disk") == 0;

    if (!op->resuming) {
        return kmr_ctl_fail(-ENOENT, "%s has no unfinished operation",
                            vm->name);
    }
    if (vm->unfinished.enforced || kmr_ctl_virtual_domain_is_moving(vm)) {
        return kmr_ctl_operation_refuse(op);
    }
    TRY(kmr_ctl_device_change_check_cancel(op));
    TRY(kmr_ctl_grow_cancel(op, false));
    if (moves) {
        kmr_ctl_move_disk_plan_undo(op);
    }
    if (move->back) {
        return 0;
    }
    printf("Plan: the %s is given up, and %s stays as it is now.\n",
           vm->unfinished.command, vm->name);
    if (!moves && vm->unfinished.kind == KMR_CTL_UNFINISHED_DEVICE) {
        printf(
            "Its devices may change at the next boot; see: kemarictl dumpxml "
            "%s\n",
            vm->name);
    }
    if (vm->unfinished.kind == KMR_CTL_UNFINISHED_REMOVE) {
        puts("What it has deleted stays deleted.");
    } else if (vm->unfinished.kind == KMR_CTL_UNFINISHED_CREATE &&
               vm->definition) {
        printf("To remove it with its images, run: kemarictl undefine %s "
               "--remove-all-storage\n",
               vm->name);
    } else if (vm->has_resource && !vm->resource.enabled) {
        printf("It is stopped; to boot it, run: kemarictl start %s\n",
               vm->name);
    }
    return 0;
}

/* The runner deletes the record. */
static kmr_err cancel(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_move_disk *move = op->state;
    int err;

    if (move->back) {
        TRY(kmr_ctl_operation_watch_guests(op));
        return kmr_ctl_move_disk_undo(op);
    }
    TRY(kmr_ctl_grow_cancel(op, true));
    TRY(kmr_ctl_virtual_domain_end(&op->vm));
    if (op->vm.definition) {
        kmr_ctl_restore_image_remove_unpacked(op->vm.definition->domain);
    }
    err = op->vm.suspended_s ? kmr_ctl_protection_resume(&op->vm) : 0;
    if (!err) {
        printf("The %s of %s is given up\n", op->vm.unfinished.command,
               op->vm.name);
    }
    return err;
}

KMR_CTL_COMMAND(cancel) = {
    .name = "cancel",
    .operands = "VM",
    .group = KMR_CTL_GROUP_RECOVERY,
    .summary = "Give up an interrupted operation, if that is safe",
    .finishes = KMR_CTL_UNFINISHED_ANY,
    .state_size = sizeof(struct kmr_ctl_move_disk),
    .check = check,
    .run = cancel,
    .clear = kmr_ctl_move_disk_clear,
};
