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
#include "kemarictl/util/program.h"
#include "kemarictl/vm/nodes.h"

/* Makes the <disk> `drive` name the ISO image `path`, or none for NULL. */
static void set_medium(xmlNode *drive, const char *path)
{
    xmlNode *old;

    while ((old = kmr_xml_find(drive, "source | backingStore"))) {
        kmr_xml_drop(old);
    }
    xmlSetProp(drive, BAD_CAST "type", BAD_CAST "file");
    xmlSetProp(kmr_xml_ensure_child(drive, "driver"), BAD_CAST "type",
               BAD_CAST "raw");
    xmlUnsetProp(kmr_xml_child(drive, "target"), BAD_CAST "tray");
    if (path) {
        xmlSetProp(kmr_xml_ensure_child(drive, "source"), BAD_CAST "file",
                   BAD_CAST path);
    }
}

static kmr_err parse(struct kmr_ctl_operation *op)
{
    return kmr_ctl_command_flag(op->args, "--eject") == !op->args->operands[2]
               ? 0
               : kmr_ctl_fail(-EINVAL, "cd needs either a file or --eject");
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    const char *target = op->args->operands[1], *file = op->args->operands[2];
    g_autofree char *path = file ? g_canonicalize_filename(file, NULL) : NULL;
    struct kmr_ctl_device_change *change = op->state;
    int err = kmr_ctl_device_change_begin(op);
    xmlNode *live, *defined, *source;

    if (err) {
        return err;
    }
    live = kmr_ctl_device_change_find(change->live, target);
    defined = kmr_ctl_device_change_find(change->defined, target);
    if (!kmr_xml_prop_is(live, "device", "cdrom") ||
        !kmr_xml_prop_is(defined, "device", "cdrom")) {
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
    printf("Plan: drive %s of %s gets %s.\n", target, change->vm,
           path ? path : "no medium");
    source = kmr_xml_child(live, "source");
    change->done = path ? kmr_xml_prop_is(source, "file", path) : !source;
    set_medium(live, path);
    set_medium(defined, path);
    if ((err = kmr_ctl_device_change_store(change, false)) || !path ||
        (err = kmr_ctl_device_change_provision(change, false))) {
        return err;
    }
    return kmr_ctl_checksum_compare_disk(
        kmr_ctl_nodes_hosts(op->vm.cluster.config, op->vm.name),
        op->vm.definition, defined);
}

static kmr_err change_medium(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_device_change *change = op->state;
    const char *target = op->args->operands[1];
    int err = op->args->operands[2]
                  ? kmr_ctl_device_change_provision(change, true)
                  : 0;

    if (!err && !change->done &&
        !(err = kmr_ctl_device_change_suspend(change))) {
        printf("Changing the medium of %s\n", target);
        err = kmr_ctl_device_change_virsh(
            change,
            KMR_ARGV("update-device", "--live", change->vm, "/dev/stdin"),
            kmr_ctl_device_change_find(change->live, target), NULL);
    }
    err = err ? err : kmr_ctl_device_change_store(change, true);
    return kmr_ctl_device_change_end(change, err);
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
    KMR_CTL_DEVICE_CHANGE,
    .parse = parse,
    .check = check,
    .run = change_medium,
};
