/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Inserts or ejects the medium of a running VM's CD drive. An ISO image is not
 * replicated, so every host must have it under the same path.
 */
#include "kemarictl/operate/cd.h"

#include "hypervisor/xmltree.h"
#include "kemarictl/operate/device_change.h"
#include "kemarictl/util/program.h"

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

static bool change_medium(struct kmr_ctl_device_change *change)
{
    const char *target = change->args->operands[1],
               *file = change->args->operands[2];
    g_autofree char *path = file ? g_canonicalize_filename(file, NULL) : NULL;
    xmlNode *live = kmr_ctl_device_change_find(change->live, target);
    xmlNode *defined = kmr_ctl_device_change_find(change->defined, target);
    const xmlNode *source = kmr_xml_child(live, "source");
    bool done = path ? kmr_xml_prop_is(source, "file", path) : !source;

    if (!kmr_xml_prop_is(live, "device", "cdrom") ||
        !kmr_xml_prop_is(defined, "device", "cdrom")) {
        return kmr_ctl_device_change_fail(
            "%s has no CD drive %s; see virsh domblklist --details %s",
            change->vm, target, change->vm);
    }
    if (path && !g_file_test(path, G_FILE_TEST_IS_REGULAR)) {
        return kmr_ctl_device_change_fail(
            "%s is missing, or is not a regular file", path);
    }
    set_medium(live, path);
    set_medium(defined, path);
    if (!kmr_ctl_device_change_store(change, true) ||
        (path && !kmr_ctl_device_change_provision(change, "", 0, false))) {
        return false;
    }
    if (!done) {
        if (!kmr_ctl_device_change_suspend(change)) {
            return false;
        }
        kmr_ctl_device_change_print("Changing the medium of %s", target);
        if (kmr_ctl_device_change_virsh(KMR_ARGV("update-device", "--live",
                                                 change->vm, "/dev/stdin"),
                                        live, NULL) != 0) {
            return false;
        }
    }
    return kmr_ctl_device_change_store(change, false);
}

int kmr_ctl_cd_run(const struct kmr_ctl_args *args)
{
    if (kmr_ctl_command_flag(args, "--eject") == (args->operands[2] != NULL)) {
        kmr_ctl_device_change_fail("cd needs either a file or --eject");
        return KMR_CTL_USAGE;
    }
    return kmr_ctl_device_change_run(args, change_medium);
}
