/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Enlarges a disk of a running VM. Only the primary's image is resized here.
 * Each other node grows its replica when it gets the standby (image_size.h), so
 * the change is atomic.
 *
 * A logical volume takes three steps: each host reserves the space, the primary
 * extends its volume, and QEMU takes over the size. Only the first is undone,
 * because a resize that seems to have failed may yet take effect.
 */
#include "kemarictl/operate/grow.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/operate/device_change.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/size.h"


/* The lines of `stats` have the form "block.0.name=vda", grouped by disk. */
static uint64_t statistic(const char *stats, const char *target,
                          const char *key)
{
    g_autofree char *name = g_strdup_printf(".name=%s\n", target);
    const char *disk = strstr(stats, name);
    const char *line = disk ? strstr(disk, key) : NULL;
    const char *next = disk ? strstr(disk + 1, ".name=") : NULL;

    return line && !(next && next < line)
               ? g_ascii_strtoull(line + strlen(key), NULL, 10)
               : 0;
}

/* Finds out how far the disk has grown. */
static kmr_err measure(struct kmr_ctl_device_change *change, const char *target)
{
    struct kmr_ctl_provision *plan = &change->provision;
    g_autofree char *stats = NULL;

    TRY(kmr_ctl_device_change_virsh(change,
                                    KMR_ARGV("domstats", "--block", change->vm),
                                    NULL, &stats));
    plan->disk = target;
    plan->old_bytes = statistic(stats, target, ".capacity=");
    if (plan->old_bytes == 0) {
        return kmr_ctl_fail(-EINVAL,
                            "libvirt reports no size for disk %s; try again",
                            target);
    }
    change->done = plan->grow_bytes == plan->old_bytes;
    change->is_device =
        plan->replicated &&
        kmr_xml_prop_is(kmr_ctl_device_change_find(change->live, target),
                        "type", "block");
    change->extended =
        change->is_device &&
        statistic(stats, target, ".physical=") >= plan->grow_bytes;
    return 0;
}

static kmr_err check_disk(const struct kmr_ctl_device_change *change,
                          const char *target)
{
    const xmlNode *disk = kmr_ctl_device_change_find(change->live, target);

    if (!kmr_domxml_is_writable(disk)) {
        return kmr_ctl_fail(
            -EINVAL, "%s has no writable disk %s; see: kemarictl dumpxml %s",
            change->vm, target, change->vm);
    }
    /* NBD and iSCSI have no command for this. */
    if (kmr_xml_find(disk, "source[@protocol!='rbd']")) {
        return kmr_ctl_fail(-EINVAL,
                            "disk %s is on a storage server; "
                            "enlarge it there while %s is stopped",
                            target, change->vm);
    }
    /* kemarid's sandbox may not write the header on another node's device. */
    if (change->provision.replicated &&
        kmr_xml_prop_is(disk, "type", "block") &&
        kmr_xml_prop_is(kmr_xml_child(disk, "driver"), "type", "qcow2")) {
        return kmr_ctl_fail(-EINVAL,
                            "disk %s is a qcow2 image on a block device; "
                            "resize it while %s is stopped",
                            target, change->vm);
    }
    return 0;
}

static kmr_err parse(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_device_change *change = op->state;
    const char *size = op->args->operands[2];

    change->provision.grow_bytes = kmr_ctl_size_parse(size);
    return change->provision.grow_bytes
               ? 0
               : kmr_ctl_fail(
                     -EINVAL,
                     "invalid size %s: give the new total with M, G or T, "
                     "such as 200G",
                     size);
}

/* No standby can start now, so no other host may prevent the last step. */
static bool must_finish(const struct kmr_ctl_device_change *change)
{
    return change->op->resuming && change->extended && !change->done;
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    const char *target = op->args->operands[1], *size = op->args->operands[2];
    struct kmr_ctl_device_change *change = op->state;
    struct kmr_ctl_provision *plan = &change->provision;

    TRY(kmr_ctl_device_change_begin(op));
    TRY(kmr_ctl_device_change_select(change, target));
    KMR_CTL_OPERAND_SET(&op->record, size, size);
    TRY(check_disk(change, target));
    TRY(measure(change, target));
    if (plan->grow_bytes < plan->old_bytes) {
        return kmr_ctl_fail(-EINVAL,
                            "disk %s of %s has %" PRIu64
                            " MiB, and cannot shrink to %s",
                            target, change->vm, plan->old_bytes >> 20, size);
    }
    printf("Plan: disk %s of %s grows from %" PRIu64 " MiB to %s.\n", target,
           change->vm, plan->old_bytes >> 20, size);
    /* An offline host grows its file, too, when it gets the standby. */
    plan->only_online =
        kmr_xml_prop_is(kmr_ctl_device_change_find(change->live, target),
                        "type", "file");
    return change->done || must_finish(change)
               ? 0
               : kmr_ctl_device_change_provision(change, false);
}

/* Has each host hold the space for a volume of `bytes`, and no more. */
static kmr_err reserve(const struct kmr_ctl_device_change *change,
                       uint64_t bytes)
{
    struct kmr_ctl_device_change each = *change;

    each.provision.source = ""; /* A source would extend its volume. */
    each.provision.grow_bytes = bytes;
    each.provision.only_online = bytes == each.provision.old_bytes;
    return kmr_ctl_device_change_provision(&each, true);
}

static kmr_err undo(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_device_change *change = op->state;

    return reserve(change, change->provision.old_bytes);
}

/* QEMU cannot resize a logical volume. It only takes over the new size. */
static kmr_err prepare(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_device_change *change = op->state;
    int err;

    if (!change->is_device || must_finish(change)) {
        return kmr_ctl_device_change_suspend(change);
    }
    if ((err = reserve(change, change->provision.grow_bytes)) ||
        (err = kmr_ctl_device_change_suspend(change))) {
        op->wants_undo = !change->extended;
        return err;
    }
    /* No standby can start while the volume is larger than the disk. */
    op->unfinished = true;
    return kmr_ctl_device_change_provision(change, true);
}

static kmr_err grow(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_device_change *change = op->state;
    g_autofree char *size =
        g_strdup_printf("%" PRIu64 "B", change->provision.grow_bytes);
    int err = 0;

    if (!change->done && !(err = prepare(op))) {
        printf("Growing disk %s\n", change->name);
        err = kmr_ctl_device_change_virsh(change,
                                          KMR_ARGV("blockresize", change->vm,
                                                   change->name, size),
                                          NULL, NULL);
    }
    if (!err) {
        printf("Disk %s has %s; enlarge its partition and file system in the "
               "guest\n",
               change->name, op->args->operands[2]);
    }
    return kmr_ctl_device_change_end(change, err);
}

kmr_err kmr_ctl_grow_cancel(struct kmr_ctl_operation *op, bool apply)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    const struct kmr_ctl_operands *operands = &vm->unfinished.operands;
    g_autofree char *error = NULL;
    struct kmr_ctl_device_change change = { 0 };
    int err;

    /* A boot takes the size of the volume. */
    if (strcmp(vm->unfinished.command, "grow") != 0 || !vm->primary[0]) {
        return 0;
    }
    TRY(kmr_ctl_vm_require(&op->vm, KMR_CTL_NEEDS_DEFINITION));
    change.provision.grow_bytes = kmr_ctl_size_parse(operands->size);
    err = kmr_ctl_device_change_load(op, &change);
    err = err ? err : measure(&change, operands->device);
    if (!err && must_finish(&change)) {
        err = kmr_ctl_fail(
            -EBUSY,
            "the device of disk %s on %s is already extended, so %s gets no "
            "standby until you run: %s",
            operands->device, vm->primary, vm->name, vm->unfinished.finish);
    } else if (!err && apply && change.is_device &&
               CATCH(&error, reserve(&change, change.provision.old_bytes)) !=
                   0) {
        printf("warning: the space may still be reserved, because %s\n", error);
    }
    kmr_ctl_device_change_clear(&change);
    return err;
}

KMR_CTL_COMMAND(grow) = {
    .name = "grow",
    .operands = "VM DISK SIZE",
    .summary = "Enlarge a disk",
    .details = "DISK is a target such as vda, and SIZE a total such as 200G.",
    KMR_CTL_DEVICE_CHANGE,
    .parse = parse,
    .check = check,
    .run = grow,
    .undo = undo,
};
