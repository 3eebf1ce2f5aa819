/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Gives up an interrupted operation that has left its VM safe to run. */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/disk/restore_image.h"
#include "kemarictl/operate/device_change.h"
#include "kemarictl/vm/operation.h"
#include "kemarictl/vm/protection.h"
#include "kemarictl/vm/virtual_domain.h"

static int check(struct kmr_ctl_operation *op, char **ret_error)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    int err;

    if (!op->resuming) {
        return kmr_ctl_error_set(ret_error, -ENOENT,
                                 "%s has no unfinished operation", vm->name);
    }
    if (vm->unfinished.enforced) {
        return kmr_ctl_operation_refuse(op, ret_error);
    }
    if ((err = kmr_ctl_virtual_domain_is_moving(vm->name, ret_error))) {
        return err < 0 ? err : kmr_ctl_operation_refuse(op, ret_error);
    }
    if ((err = kmr_ctl_device_change_check_cancel(op, ret_error))) {
        return err;
    }
    printf("Plan: the %s is given up, and %s stays as it is now.\n",
           vm->unfinished.command, vm->name);
    if (strcmp(vm->unfinished.command, "move-disk") == 0) {
        puts("Keep the old images: the new path may be a link to them.");
    } else if (vm->unfinished.kind == KMR_CTL_UNFINISHED_DEVICE) {
        printf(
            "Its devices may change at the next boot; see: kemarictl dumpxml "
            "%s\n",
            vm->name);
    }
    if (vm->has_resource && !vm->resource.enabled) {
        printf("It is stopped; to boot it, run: kemarictl start %s\n",
               vm->name);
    }
    return 0;
}

/* The runner deletes the record. */
static int cancel(struct kmr_ctl_operation *op, char **ret_error)
{
    int err = kmr_ctl_virtual_domain_end(op->vm.name, ret_error);

    if (err) {
        return err;
    }
    if (op->vm.definition) {
        kmr_ctl_restore_image_remove_unpacked(op->vm.definition->xml);
    }
    return op->vm.suspended_s ? kmr_ctl_protection_resume(&op->vm, ret_error)
                              : 0;
}

KMR_CTL_COMMAND(cancel) = {
    .name = "cancel",
    .operands = "VM",
    .group = KMR_CTL_GROUP_RECOVERY,
    .summary = "Give up an interrupted operation, if that is safe",
    .finishes = KMR_CTL_UNFINISHED_ANY,
    .check = check,
    .run = cancel,
};
