/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Inserts or ejects the medium of a running VM's CD drive. An ISO image is not
 * replicated, so every host gets a copy under the same path.
 */
#include <errno.h>
#include <stdio.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/define/checksum.h"
#include "kemarictl/operate/device_change.h"

static struct kmr_ctl_disk *find_drive(const struct kmr_ctl_domain *domain,
                                       const char *target)
{
    auto disk = kmr_ctl_domain_disk(domain, target);

    return disk && kmr_xml_prop_is(disk->element, "device", "cdrom") ? disk
                                                                     : NULL;
}

/* Makes the <disk> `drive` name the ISO image `path`, or none for NULL. */
static void set_medium(xmlNode *drive, const char *path)
{
    kmr_xml_drop_all(drive, "source | backingStore | target/@tray");
    kmr_xml_set(drive, "type", "file");
    kmr_xml_set(kmr_xml_ensure_child(drive, "driver"), "type", "raw");
    if (path) {
        kmr_xml_set(kmr_xml_ensure_child(drive, "source"), "file", path);
    }
}

static kmr_err parse(struct kmr_ctl_operation *op)
{
    if (kmr_ctl_command_flag(op->args, "--eject") != !op->args->operands[2]) {
        return kmr_ctl_fail(-EINVAL, "cd needs either a file or --eject");
    }
    return 0;
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    const char *target = op->args->operands[1], *file = op->args->operands[2];
    g_autofree char *path = file ? g_canonicalize_filename(file, NULL) : NULL;
    struct kmr_ctl_device_change *change = op->state;

    TRY(kmr_ctl_device_change_begin(op));
    auto live = find_drive(change->live, target);
    auto defined = find_drive(change->defined, target);

    if (!live || !defined) {
        return kmr_ctl_fail(-ENOENT,
                            "%s has no CD drive %s; see: kemarictl dumpxml %s",
                            change->vm, target, change->vm);
    }
    if (path && g_file_test(path, G_FILE_TEST_EXISTS) &&
        !g_file_test(path, G_FILE_TEST_IS_REGULAR)) {
        return kmr_ctl_fail(-EINVAL,
                            "%s is not a regular file; make an ISO image of it",
                            path);
    }
    kmr_ctl_plan_summarize(&op->plan, "drive %s of %s gets %s.", target,
                           change->vm, path ? path : "no medium");
    change->done = path ? g_strcmp0(live->path, path) == 0
                        : live->kind == KMR_CTL_DISK_EMPTY;
    set_medium(live->element, path);
    set_medium(defined->element, path);
    TRY(kmr_ctl_device_change_plan(change));
    if (!path) {
        return 0;
    }
    op->defines_late = true;
    TRY(kmr_ctl_device_change_provision(change, false));
    return kmr_ctl_checksum_compare_disk(change->provision.hosts,
                                         op->vm.definition, defined->element);
}

static kmr_err change_medium(struct kmr_ctl_device_change *change)
{
    const struct kmr_ctl_args *args = change->op->args;
    auto drive = find_drive(change->live, args->operands[1]);

    if (args->operands[2]) {
        TRY(kmr_ctl_device_change_copy(change));
    }
    if (!change->done) {
        TRY(kmr_ctl_device_change_suspend(change));
        printf("Changing the medium of %s\n", drive->target);
        TRY(kmr_ctl_device_change_apply(change, "update-device",
                                        drive->element));
        change->op->unfinished = true; /* The definition has the old medium. */
    }
    return kmr_ctl_device_change_store(change);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    return kmr_ctl_device_change_end(op->state, change_medium(op->state));
}

static const struct kmr_ctl_option options[] = {
    { "--eject", NULL, "Leave the drive empty", false },
    { 0 },
};

KMR_CTL_COMMAND(cd) = {
    .name = "cd",
    .operands = "VM DRIVE FILE|--eject",
    .options = options,
    .summary = "Change the medium in a CD drive",
    .details = "The ISO image is copied to each host that lacks it.",
    KMR_CTL_DEVICE_CHANGE(struct kmr_ctl_device_change),
    .parse = parse,
    .check = check,
    .run = run,
};
