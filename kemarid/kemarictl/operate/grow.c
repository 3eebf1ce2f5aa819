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

#include "kemarictl/operate/device_change.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/size.h"

struct growth {
    struct kmr_ctl_device_change change;
    bool is_device; /* The disk is a replicated block device. */
    bool extended;  /* The primary's device has the new size already. */
};

/* The lines of `stats` have the form "block.0.name=vda", grouped by disk. */
static uint64_t statistic(const char *stats, const char *target,
                          const char *key)
{
    const char *disk = strstr(stats, kmr_ctl_text(".name=%s\n", target));
    const char *line = disk ? strstr(disk, key) : NULL;
    const char *next = disk ? strstr(disk + 1, ".name=") : NULL;

    if (!line || (next && next < line)) {
        return 0;
    }
    return g_ascii_strtoull(line + strlen(key), NULL, 10);
}

static kmr_err check_disk(const char *vm, const char *target,
                          const struct kmr_ctl_disk *disk)
{
    if (!disk || !disk->writable) {
        return kmr_ctl_fail(
            -EINVAL, "%s has no writable disk %s; see: kemarictl dumpxml %s",
            vm, target, vm);
    }
    /* NBD and iSCSI have no command for this. */
    if (disk->kind == KMR_CTL_DISK_NBD || disk->kind == KMR_CTL_DISK_NETWORK) {
        return kmr_ctl_fail(-EINVAL,
                            "disk %s is on a storage server; "
                            "enlarge it there while %s is stopped",
                            target, vm);
    }
    /* kemarid's sandbox may not write the header on another node's device. */
    if (disk->replicated && disk->kind == KMR_CTL_DISK_BLOCK &&
        g_str_equal(disk->format, "qcow2")) {
        return kmr_ctl_fail(-EINVAL,
                            "disk %s is a qcow2 image on a block device; "
                            "resize it while %s is stopped",
                            target, vm);
    }
    return 0;
}

/* Finds out how far the disk has grown. */
static kmr_err measure(struct growth *growth, const struct kmr_ctl_disk *disk)
{
    struct kmr_ctl_device_change *change = &growth->change;
    struct kmr_ctl_provision *sizes = &change->provision;
    g_autofree char *stats = NULL;

    TRY(kmr_ctl_device_change_virsh(change,
                                    KMR_ARGV("domstats", "--block", change->vm),
                                    NULL, &stats));
    sizes->disk = disk->target;
    sizes->old_bytes = statistic(stats, disk->target, ".capacity=");
    if (sizes->old_bytes == 0) {
        return kmr_ctl_fail(-EINVAL,
                            "libvirt reports no size for disk %s; try again",
                            disk->target);
    }
    change->done = sizes->grow_bytes == sizes->old_bytes;
    growth->is_device = disk->replicated && disk->kind == KMR_CTL_DISK_BLOCK;
    growth->extended =
        growth->is_device &&
        statistic(stats, disk->target, ".physical=") >= sizes->grow_bytes;
    return 0;
}

static kmr_err parse(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_device_change *change = op->state;
    const char *size = op->args->operands[2];

    change->provision.grow_bytes = kmr_ctl_size_parse(size);
    if (change->provision.grow_bytes == 0) {
        return kmr_ctl_fail(
            -EINVAL,
            "invalid size %s: give the new total with M, G or T, such as 200G",
            size);
    }
    KMR_CTL_OPERAND_SET(&op->record, size, size);
    return 0;
}

/* No standby can start now, so no other host may prevent the last step. */
static bool must_finish(const struct growth *growth)
{
    return growth->change.op->resuming && growth->extended &&
           !growth->change.done;
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    const char *target = op->args->operands[1], *size = op->args->operands[2];
    struct growth *growth = op->state;
    struct kmr_ctl_device_change *change = &growth->change;

    TRY(kmr_ctl_device_change_begin(op));
    TRY(kmr_ctl_device_change_select(change, target));
    auto disk = kmr_ctl_domain_disk(change->live, target);

    TRY(check_disk(change->vm, target, disk));
    TRY(measure(growth, disk));
    uint64_t old_mib = change->provision.old_bytes >> 20;

    if (change->provision.grow_bytes < change->provision.old_bytes) {
        return kmr_ctl_fail(-EINVAL,
                            "disk %s of %s has %" PRIu64
                            " MiB, and cannot shrink to %s",
                            target, change->vm, old_mib, size);
    }
    kmr_ctl_plan_summarize(&op->plan,
                           "disk %s of %s grows from %" PRIu64 " MiB to %s.",
                           target, change->vm, old_mib, size);
    if (change->done || must_finish(growth)) {
        return 0;
    }
    /* An offline host grows its file, too, when it gets the standby. */
    change->provision.only_online = disk->kind == KMR_CTL_DISK_FILE;
    TRY(kmr_ctl_device_change_provision(change, false));
    if (growth->extended) {
        KMR_CTL_OPERAND_SET(&op->record, all_hosts, NULL);
    }
    return 0;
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
static kmr_err prepare(struct growth *growth)
{
    struct kmr_ctl_device_change *change = &growth->change;
    struct kmr_ctl_operation *op = change->op;

    if (!growth->is_device || must_finish(growth)) {
        return kmr_ctl_device_change_suspend(change);
    }
    op->wants_undo = !growth->extended;
    TRY(reserve(change, change->provision.grow_bytes));
    TRY(kmr_ctl_device_change_suspend(change));
    /* The status must never hold back the command that must_finish() allows. */
    KMR_CTL_OPERAND_SET(&op->record, all_hosts, NULL);
    TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_unfinished_record,
                               &op->record));
    /* No standby can start while the volume is larger than the disk. */
    op->wants_undo = false;
    op->unfinished = true;
    return kmr_ctl_device_change_provision(change, true);
}

static kmr_err resize(struct growth *growth)
{
    const struct kmr_ctl_device_change *change = &growth->change;
    auto size = kmr_ctl_text("%" PRIu64 "B", change->provision.grow_bytes);

    if (!change->done) {
        TRY(prepare(growth));
        printf("Growing disk %s\n", change->name);
        TRY(kmr_ctl_device_change_virsh(change,
                                        KMR_ARGV("blockresize", change->vm,
                                                 change->name, size),
                                        NULL, NULL));
    }
    printf("Disk %s has %s; enlarge its partition and file system in the "
           "guest\n",
           change->name, change->op->args->operands[2]);
    return 0;
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    return kmr_ctl_device_change_end(op->state, resize(op->state));
}

kmr_err kmr_ctl_grow_cancel(struct kmr_ctl_operation *op, bool apply)
{
    struct kmr_ctl_vm *vm = &op->vm;
    const struct kmr_ctl_operands *operands = &vm->unfinished.operands;
    struct growth growth = {};
    struct kmr_ctl_device_change *change = &growth.change;

    /* A boot takes the size of the volume. */
    if (!g_str_equal(vm->unfinished.command, "grow") || !vm->primary[0]) {
        return 0;
    }
    TRY(kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_DEFINITION));
    TRY(kmr_ctl_device_change_load(op, change));
    auto disk = kmr_ctl_domain_disk(change->live, operands->device);

    if (!disk) {
        return 0;
    }
    change->provision.grow_bytes = kmr_ctl_size_parse(operands->size);
    TRY(measure(&growth, disk));
    if (must_finish(&growth)) {
        return kmr_ctl_fail(
            -EBUSY,
            "the device of disk %s on %s is already extended, so %s gets no "
            "standby until you run: %s",
            disk->target, vm->primary, vm->name, vm->unfinished.finish);
    }
    if (apply && growth.is_device &&
        reserve(change, change->provision.old_bytes) != 0) {
        printf("warning: the space may still be reserved, because %s\n",
               kmr_ctl_last_error());
    }
    return 0;
}

KMR_CTL_COMMAND(grow) = {
    .name = "grow",
    .operands = "VM DISK SIZE",
    .summary = "Enlarge a disk",
    .details = "DISK is a target such as vda, and SIZE a total such as 200G.",
    KMR_CTL_DEVICE_CHANGE(struct growth),
    .parse = parse,
    .check = check,
    .run = run,
    .undo = undo,
};
