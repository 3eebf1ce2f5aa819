/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Enlarges a disk of a running VM. Only the primary's image is resized here.
 * Each other node grows its replica when it gets the standby (image_size.h), so
 * the change is atomic.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/operate/device_change.h"
#include "kemarictl/util/program.h"

#define SIZE_MAX_BYTES (UINT64_C(1) << 50)

/*
 * Returns the bytes of a text such as "200G" or "200GiB", or 0 if invalid.
 * A relative size is invalid, because the command must be repeatable.
 */
static uint64_t parse_size(const char *text)
{
    static const char units[] = "MGT";
    char *end;
    uint64_t count = g_ascii_strtoull(text, &end, 10);
    const char *unit = *end ? strchr(units, g_ascii_toupper(*end)) : NULL;
    unsigned shift;

    if (!g_ascii_isdigit(text[0]) || !unit ||
        (end[1] && strcmp(end + 1, "iB") != 0)) {
        return 0;
    }
    shift = 20 + 10 * (unsigned)(unit - units);
    return count <= SIZE_MAX_BYTES >> shift ? count << shift : 0;
}

/* Gets the size that the guest sees. A block device may be larger already. */
static int get_capacity(const struct kmr_ctl_device_change *change,
                        const char *target, uint64_t *ret_bytes,
                        char **ret_error)
{
    g_autofree char *stats = NULL;
    g_autofree char *name = g_strdup_printf(".name=%s\n", target);
    const char *disk, *capacity, *next;
    int err =
        kmr_ctl_device_change_virsh(change,
                                    KMR_ARGV("domstats", "--block", change->vm),
                                    NULL, &stats, ret_error);

    if (err) {
        return err;
    }
    /* The lines have the form "block.0.name=vda", grouped by disk. */
    disk = strstr(stats, name);
    capacity = disk ? strstr(disk, ".capacity=") : NULL;
    next = disk ? strstr(disk + 1, ".name=") : NULL;
    if (!capacity || (next && next < capacity)) {
        return kmr_ctl_error_set(
            ret_error, -EINVAL,
            "libvirt reports no size for disk %s; try again", target);
    }
    *ret_bytes = g_ascii_strtoull(capacity + strlen(".capacity="), NULL, 10);
    return 0;
}

static int check_disk(const struct kmr_ctl_device_change *change,
                      const char *target, char **ret_error)
{
    const xmlNode *disk = kmr_ctl_device_change_find(change->live, target);

    if (!kmr_domxml_is_writable(disk)) {
        return kmr_ctl_error_set(
            ret_error, -EINVAL,
            "%s has no writable disk %s; see: kemarictl dumpxml %s", change->vm,
            target, change->vm);
    }
    /* NBD and iSCSI have no command for this. */
    if (kmr_xml_find(disk, "source[@protocol!='rbd']")) {
        return kmr_ctl_error_set(ret_error, -EINVAL,
                                 "disk %s is on a storage server; "
                                 "enlarge it there while %s is stopped",
                                 target, change->vm);
    }
    /* kemarid's sandbox may not write the header on another node's device. */
    if (change->provision.replicated &&
        kmr_xml_prop_is(disk, "type", "block") &&
        kmr_xml_prop_is(kmr_xml_child(disk, "driver"), "type", "qcow2")) {
        return kmr_ctl_error_set(ret_error, -EINVAL,
                                 "disk %s is a qcow2 image on a block device; "
                                 "resize it while %s is stopped",
                                 target, change->vm);
    }
    return 0;
}

static int parse(struct kmr_ctl_operation *op, char **ret_error)
{
    struct kmr_ctl_device_change *change = op->state;
    const char *size = op->args->operands[2];

    change->provision.grow_bytes = parse_size(size);
    return change->provision.grow_bytes
               ? 0
               : kmr_ctl_error_set(
                     ret_error, -EINVAL,
                     "invalid size %s: give the new total with M, G or T, "
                     "such as 200G",
                     size);
}

static int check(struct kmr_ctl_operation *op, char **ret_error)
{
    const char *target = op->args->operands[1], *size = op->args->operands[2];
    struct kmr_ctl_device_change *change = op->state;
    struct kmr_ctl_provision *plan = &change->provision;
    int err;

    if ((err = kmr_ctl_device_change_begin(op, ret_error)) ||
        (err = kmr_ctl_device_change_select(change, target, ret_error)) ||
        (err = check_disk(change, target, ret_error)) ||
        (err = get_capacity(change, target, &plan->old_bytes, ret_error))) {
        return err;
    }
    if (plan->grow_bytes < plan->old_bytes) {
        return kmr_ctl_error_set(ret_error, -EINVAL,
                                 "disk %s of %s has %" PRIu64
                                 " MiB, and cannot shrink to %s",
                                 target, change->vm, plan->old_bytes >> 20,
                                 size);
    }
    printf("Plan: disk %s of %s grows from %" PRIu64 " MiB to %s.\n", target,
           change->vm, plan->old_bytes >> 20, size);
    plan->disk = target;
    /* An offline host grows its file, too, when it gets the standby. */
    plan->only_online =
        kmr_xml_prop_is(kmr_ctl_device_change_find(change->live, target),
                        "type", "file");
    change->done = plan->grow_bytes == plan->old_bytes;
    return change->done
               ? 0
               : kmr_ctl_device_change_provision(change, false, ret_error);
}

/* QEMU cannot resize a logical volume. It only takes over the new size. */
static int extend_volume(struct kmr_ctl_device_change *change, char **ret_error)
{
    if (!change->provision.replicated ||
        !kmr_xml_prop_is(kmr_ctl_device_change_find(change->live, change->name),
                         "type", "block")) {
        return 0;
    }
    /* No standby can start while the volume is larger than the disk. */
    change->op->unfinished = true;
    return kmr_ctl_device_change_provision(change, true, ret_error);
}

static int grow(struct kmr_ctl_operation *op, char **ret_error)
{
    struct kmr_ctl_device_change *change = op->state;
    g_autofree char *size =
        g_strdup_printf("%" PRIu64 "B", change->provision.grow_bytes);
    int err = 0;

    if (!change->done &&
        !(err = kmr_ctl_device_change_suspend(change, ret_error)) &&
        !(err = extend_volume(change, ret_error))) {
        printf("Growing disk %s\n", change->name);
        err = kmr_ctl_device_change_virsh(change,
                                          KMR_ARGV("blockresize", change->vm,
                                                   change->name, size),
                                          NULL, NULL, ret_error);
    }
    if (!err) {
        printf("Disk %s has %s; enlarge its partition and file system in the "
               "guest\n",
               change->name, op->args->operands[2]);
    }
    return kmr_ctl_device_change_end(change, err, ret_error);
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
};
