/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl detach`, which removes a disk or a NIC from a running
 * VM. device_change.h has the common steps, and hotplug.h explains their order.
 */
#include <errno.h>
#include <stdio.h>

#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/operate/hotplug.h"

#define UNPLUG_TIMEOUT_MS 30000

/*
 * Refuses to detach the last writable disk of reserved or replicated storage. A
 * reservation needs a disk. A replica without one counts as empty, so its UEFI
 * variables could be overwritten.
 */
static kmr_err check_other_disk(const struct kmr_ctl_device_change *change,
                                const xmlNode *device)
{
    if (change->op->vm.definition->storage == KMR_CTL_STORAGE_SHARED) {
        return 0;
    }
    KMR_CTL_EACH_WRITABLE(disk, change->live) {
        if (disk->element != device && !disk->is_tpm) {
            return 0;
        }
    }
    return kmr_ctl_fail(
        -EINVAL,
        "%s is the only writable disk of %s; attach its successor first",
        change->name, change->vm);
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_device_change *change = op->state;
    const char *name = op->args->operands[1];

    TRY(kmr_ctl_device_change_begin(op));
    TRY(kmr_ctl_device_change_select(change, name));
    xmlNode *live = kmr_ctl_device_change_find(change->live, name);
    xmlNode *defined = kmr_ctl_device_change_find(change->defined, name);

    if (!live && !defined && !op->resuming) {
        return kmr_ctl_fail(
            -ENOENT, "%s has no disk or NIC %s; see: kemarictl dumpxml %s",
            change->vm, name, change->vm);
    }
    if (kmr_domxml_is_writable(live)) {
        TRY(check_other_disk(change, live));
    }
    TRY(kmr_ctl_hotplug_check_bus(change, live));
    kmr_ctl_plan_summarize(&op->plan,
                           "%s loses the device %s. No image is deleted.",
                           change->vm, name);
    if (change->provision.replicated && kmr_domxml_is_writable(live)) {
        kmr_ctl_plan_note(&op->plan,
                          "Only the image on %s will have all its data.",
                          op->vm.primary);
    }
    kmr_xml_drop(defined);
    const char *warning = kmr_ctl_hotplug_pin_addresses(change);

    if (warning) {
        kmr_ctl_plan_note(&op->plan, "%s", warning);
    }
    return kmr_ctl_device_change_plan(change);
}

/* Asks the guest to release the device, and waits until it is gone. */
static kmr_err unplug(struct kmr_ctl_device_change *change, xmlNode *device)
{
    struct kmr_ctl_wait wait = { .timeout_ms = UNPLUG_TIMEOUT_MS };

    if (kmr_domxml_is_writable(device)) {
        TRY(kmr_ctl_hotplug_allow_disks(change, true));
    }
    printf("Waiting for the guest to release %s\n", change->name);
    int err = kmr_ctl_device_change_apply(change, "detach-device", device);

    /*
     * A positive error is virsh's exit status, so libvirt has refused.
     * Otherwise the guest may release the device at any time, and a failure
     * must keep the operation's record.
     */
    change->op->unfinished |= err <= 0;
    TRY(err);
    while (kmr_ctl_wait_next(&wait)) {
        TRY(kmr_ctl_device_change_reload(change));
        if (!kmr_ctl_device_change_find(change->live, change->name)) {
            return 0;
        }
    }
    return kmr_ctl_fail(
        -ETIMEDOUT,
        "the guest has not released %s in %d s; stop using it there",
        change->name, UNPLUG_TIMEOUT_MS / 1000);
}

static kmr_err detach(struct kmr_ctl_device_change *change)
{
    xmlNode *live = kmr_ctl_device_change_find(change->live, change->name);

    /*
     * The protection is suspended even if the guest lacks the disk, because the
     * standby's replica may still list it.
     */
    TRY(kmr_ctl_device_change_suspend(change));
    int err = live ? unplug(change, live) : 0;

    /* A killed run may have left the hotplug allowed, too. */
    QUIETLY(kmr_ctl_hotplug_allow_disks(change, false));
    TRY(err);
    return kmr_ctl_device_change_store(change);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    return kmr_ctl_device_change_end(op->state, detach(op->state));
}

KMR_CTL_COMMAND(detach) = {
    .name = "detach",
    .operands = "VM DISK|MAC",
    .summary = "Remove a disk or a NIC",
    .details = "A disk's images are not deleted.",
    KMR_CTL_DEVICE_CHANGE(struct kmr_ctl_device_change),
    .check = check,
    .run = run,
};
