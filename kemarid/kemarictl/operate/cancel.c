/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Undoes or gives up an interrupted operation whose VM is safe to run. */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/disk/restore_image.h"
#include "kemarictl/operate/grow.h"
#include "kemarictl/operate/hotplug.h"
#include "kemarictl/operate/move_disk.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/vm/protection.h"
#include "kemarictl/vm/virtual_domain.h"

static void note_what_stays(struct kmr_ctl_plan *plan,
                            const struct kmr_ctl_vm *vm)
{
    if (vm->unfinished.kind == KMR_CTL_UNFINISHED_REMOVE) {
        kmr_ctl_plan_note(plan, "What it has deleted stays deleted.");
    } else if (vm->unfinished.kind == KMR_CTL_UNFINISHED_CREATE &&
               vm->definition) {
        kmr_ctl_plan_note(plan,
                          "To remove it with its images, run: kemarictl "
                          "undefine %s --remove-all-storage",
                          vm->name);
    } else if (vm->has_resource && !vm->resource.enabled) {
        kmr_ctl_plan_note(plan,
                          "It is stopped; to boot it, run: kemarictl start %s",
                          vm->name);
    }
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_move_disk *move = op->state;
    const struct kmr_ctl_vm *vm = &op->vm;

    if (!op->resuming) {
        return kmr_ctl_fail(-ENOENT, "%s has no unfinished operation",
                            vm->name);
    }
    if (vm->unfinished.enforced || kmr_ctl_virtual_domain_is_moving(vm)) {
        return kmr_ctl_operation_refuse(op);
    }
    TRY(kmr_ctl_hotplug_check_cancel(op));
    TRY(kmr_ctl_grow_cancel(op, false));
    if (g_str_equal(vm->unfinished.command, "move-disk")) {
        kmr_ctl_move_disk_plan_undo(op);
    } else if (vm->unfinished.kind == KMR_CTL_UNFINISHED_DEVICE) {
        kmr_ctl_plan_note(&op->plan,
                          "Its devices may change at the next boot; see: "
                          "kemarictl dumpxml %s",
                          vm->name);
    }
    if (move->back) {
        return 0;
    }
    kmr_ctl_plan_summarize(&op->plan,
                           "the %s is given up, and %s stays as it is now.",
                           vm->unfinished.command, vm->name);
    /* A transfer's placeholder gives the constraints back. */
    KMR_CTL_PLAN(&op->plan, KMR_CTL_CONFIGURE, .vm = vm->name, .live = true);
    note_what_stays(&op->plan, vm);
    return 0;
}

/* The runner deletes the record. */
static kmr_err cancel(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_move_disk *move = op->state;
    struct kmr_ctl_vm *vm = &op->vm;

    if (move->back) {
        TRY(kmr_ctl_operation_watch_guests(op));
        return kmr_ctl_move_disk_undo(op);
    }
    TRY(kmr_ctl_grow_cancel(op, true));
    TRY(kmr_ctl_virtual_domain_end(vm));
    if (vm->definition) {
        kmr_ctl_restore_image_remove_unpacked(vm->definition->domain);
    }
    if (vm->suspended_s) {
        TRY(kmr_ctl_protection_resume(vm));
    }
    printf("The %s of %s is given up\n", vm->unfinished.command, vm->name);
    return 0;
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
};
