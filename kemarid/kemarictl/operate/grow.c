/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Enlarges a disk of a running VM. Only the primary's image is resized here.
 * Each other node grows its replica when it gets the standby (image_size.h), so
 * the change is atomic.
 */
#include "kemarictl/operate/grow.h"

#include <inttypes.h>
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
static bool get_capacity(const char *vm, const char *target,
                         uint64_t *ret_bytes)
{
    g_autofree char *stats = NULL;
    g_autofree char *name = g_strdup_printf(".name=%s\n", target);
    const char *disk, *capacity, *next;

    if (kmr_ctl_device_change_virsh(KMR_ARGV("domstats", "--block", vm), NULL,
                                    &stats) != 0) {
        return false;
    }
    /* The lines have the form "block.0.name=vda", grouped by disk. */
    disk = strstr(stats, name);
    capacity = disk ? strstr(disk, ".capacity=") : NULL;
    next = disk ? strstr(disk + 1, ".name=") : NULL;
    if (!capacity || (next && next < capacity)) {
        return kmr_ctl_device_change_fail(
            "libvirt reports no size for disk %s; try again", target);
    }
    *ret_bytes = g_ascii_strtoull(capacity + strlen(".capacity="), NULL, 10);
    return true;
}

static bool check_disk(const struct kmr_ctl_device_change *change,
                       const char *target)
{
    const xmlNode *disk = kmr_ctl_device_change_find(change->live, target);

    if (!kmr_ctl_device_change_check_name(target)) {
        return false;
    }
    if (!kmr_domxml_is_writable(disk)) {
        return kmr_ctl_device_change_fail(
            "%s has no writable disk %s; see virsh domblklist %s", change->vm,
            target, change->vm);
    }
    if (kmr_xml_prop_is(disk, "type", "network")) {
        return kmr_ctl_device_change_fail(
            "disk %s is on a storage server; "
            "enlarge it there while %s is stopped",
            target, change->vm);
    }
    /* kemarid's sandbox may not write the header on another node's device. */
    if (change->definition->storage == KMR_CTL_STORAGE_REPLICATED &&
        kmr_xml_prop_is(disk, "type", "block") &&
        kmr_xml_prop_is(kmr_xml_child(disk, "driver"), "type", "qcow2")) {
        return kmr_ctl_device_change_fail(
            "disk %s is a qcow2 image on a block device; "
            "resize it while %s is stopped",
            target, change->vm);
    }
    return true;
}

static bool grow(struct kmr_ctl_device_change *change)
{
    const char *target = change->args->operands[1],
               *size = change->args->operands[2];
    uint64_t bytes = parse_size(size), capacity = 0;
    g_autofree char *exact = g_strdup_printf("%" PRIu64 "B", bytes);

    if (!check_disk(change, target) ||
        !get_capacity(change->vm, target, &capacity)) {
        return false;
    }
    if (bytes < capacity) {
        return kmr_ctl_device_change_fail("disk %s has %" PRIu64
                                          " MiB, and cannot shrink to %s",
                                          target, capacity >> 20, size);
    }
    if (bytes > capacity) {
        if (!kmr_ctl_device_change_provision(change, target, bytes, false) ||
            !kmr_ctl_device_change_suspend(change)) {
            return false;
        }
        kmr_ctl_device_change_print("Growing disk %s", target);
        if (kmr_ctl_device_change_virsh(KMR_ARGV("blockresize", change->vm,
                                                 target, exact),
                                        NULL, NULL) != 0) {
            return false;
        }
    }
    kmr_ctl_device_change_print(
        "Disk %s has %s; enlarge its partition and file system in the guest",
        target, size);
    return true;
}

int kmr_ctl_grow_run(const struct kmr_ctl_args *args)
{
    if (parse_size(args->operands[2]) == 0) {
        kmr_ctl_device_change_fail(
            "invalid size %s: give the new total with M, G or T, such as 200G",
            args->operands[2]);
        return KMR_CTL_USAGE;
    }
    return kmr_ctl_device_change_run(args, grow);
}
