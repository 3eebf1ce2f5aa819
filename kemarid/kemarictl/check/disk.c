/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks the bus and the format of a <disk>; disk_source.c checks its storage.
 * kemarid sets the cache and I/O modes itself (hypervisor/domxml_backends.h).
 *
 * `kemarictl check` prints the `edits` of each error as its fix (edit.h).
 */
#include "kemarictl/check/parts.h"

#include <string.h>

#include "kemarictl/check/device_map.h"

#define DEFAULT_SCSI_CONTROLLER "lsi53c895a"
#define LETTERS 26

/* ---- The bus ---- */

static const char *bus_of(const xmlNode *disk)
{
    const xmlNode *target = kmr_xml_child(disk, "target");
    const char *name = kmr_check_attr(target, "dev", "");
    const char *inferred = "unknown"; /* by libvirt, from the name */

    if (kmr_xml_prop_is(disk, "device", "floppy")) {
        return "fdc";
    }
    if (g_str_has_prefix(name, "vd")) {
        inferred = "virtio";
    } else if (g_str_has_prefix(name, "hd")) {
        inferred = "ide";
    } else if (g_str_has_prefix(name, "sd")) {
        inferred = "scsi";
    }
    return kmr_check_attr(target, "bus", inferred);
}

/*
 * Adds edits that remove the children of `disk` that libvirt rejects on `bus`.
 * A disk that has `moved` to that bus always loses its address.
 */
static void remove_conflicts(json_t *edits, const xmlNode *disk,
                             const char *bus, bool moved)
{
    const xmlNode *address = kmr_xml_child(disk, "address");
    bool virtio = strcmp(bus, "virtio") == 0;

    /* IDE, SATA and SCSI disks need a 'drive' address; virtio rejects one. */
    if (address &&
        (moved || kmr_xml_prop_is(address, "type", "drive") == virtio)) {
        kmr_edit_remove_child(edits, "address");
    }
    if (strcmp(bus, "ide") != 0 && kmr_xml_find(disk, "geometry/@trans")) {
        kmr_edit_remove_child(edits, "geometry");
    }
    if (virtio && kmr_xml_child(disk, "wwn")) {
        kmr_edit_remove_child(edits, "wwn");
    }
    if (strcmp(bus, "scsi") != 0 && kmr_xml_child(disk, "vendor")) {
        kmr_edit_remove_child(edits, "vendor");
    }
    if (strcmp(bus, "scsi") != 0 && kmr_xml_child(disk, "product")) {
        kmr_edit_remove_child(edits, "product");
    }
}

/* Appends libvirt's letters for a disk's `index`: a to z, then aa, ab, ... */
static void append_letters(GString *name, unsigned index)
{
    if (index >= LETTERS) {
        append_letters(name, index / LETTERS - 1);
    }
    g_string_append_c(name, (char)('a' + index % LETTERS));
}

/*
 * Adds edits that move `disk` to `bus` (virtio, sata or ide), under a name that
 * is neither in use nor suggested for another disk.
 */
static void move_to_bus(struct kmr_check *check, json_t *edits,
                        const xmlNode *disk, const char *bus)
{
    const char *ata_prefix = strcmp(bus, "sata") == 0 ? "sd" : "hd";
    const char *prefix = strcmp(bus, "virtio") == 0 ? "vd" : ata_prefix;
    g_autoptr(GString) name = g_string_new(NULL);

    do {
        g_string_assign(name, prefix);
        append_letters(name, check->next_disk_letter++);
    } while (kmr_ctl_domain_disk(check->domain, name->str));
    kmr_edit_set_child(edits, "<target dev='%s' bus='%s'/>", name->str, bus);
    remove_conflicts(edits, disk, bus, true);
}

/* libvirt adds its default controller for a SCSI disk that has none. */
static void check_scsi_controller(struct kmr_check *check, const xmlNode *disk,
                                  const char *label)
{
    struct kmr_device_rejection rejection;
    const char *index =
        kmr_check_attr(kmr_xml_child(disk, "address"), "controller", "0");

    KMR_XML_EACH(controller, disk, "../controller[@type='scsi']") {
        if (strcmp(kmr_check_attr(controller, "index", index), index) == 0) {
            return;
        }
    }
    /* An unsupported controller type is reported only once. */
    if (g_hash_table_contains(check->rejected_types, DEFAULT_SCSI_CONTROLLER) ||
        kmr_check_type_supported(check, DEFAULT_SCSI_CONTROLLER, &rejection)) {
        return;
    }
    kmr_check_error(
        check, disk, label,
        "libvirt would add an unsupported SCSI controller for this disk");
    kmr_edit_add_device(
        check->fix, "<controller type='scsi' index='%s' model='virtio-scsi'/>",
        index);
}

static void check_bus_conflicts(struct kmr_check *check, const xmlNode *disk,
                                const char *label, const char *bus)
{
    json_auto_t *removals = json_array();

    remove_conflicts(removals, disk, bus, false);
    if (json_array_size(removals) > 0) {
        kmr_check_error(
            check, disk, label,
            "libvirt rejects some settings of this disk on bus='%s'", bus);
        json_array_extend(check->fix, removals);
    }
}

/*
 * Checks that Kemari supports the disk's QEMU device, and that libvirt accepts
 * the bus: virtio-blk has no CD-ROMs, and q35 has no IDE.
 */
static void check_bus(struct kmr_check *check, const xmlNode *disk,
                      const char *label, const char *device)
{
    bool cdrom = strcmp(device, "cdrom") == 0, q35 = kmr_check_is_q35(check);
    const char *ata_bus = q35 ? "sata" : "ide";
    struct kmr_device_rejection rejection;
    const char *bus = bus_of(disk);
    const char *type = kmr_device_map_disk(bus, cdrom ? device : "");

    if (!kmr_check_type_supported(check, type, &rejection)) {
        kmr_check_error(check, disk, label, "bus='%s' (QEMU device %s) is %s",
                        bus, type, rejection.reason);
        if (strcmp(device, "floppy") == 0) {
            kmr_edit_remove(check->fix);
        } else {
            move_to_bus(check, check->fix, disk, cdrom ? ata_bus : "virtio");
        }
    } else if ((cdrom && strcmp(bus, "virtio") == 0) ||
               (q35 && strcmp(bus, "ide") == 0)) {
        kmr_check_error(
            check, disk, label,
            "libvirt rejects bus='%s' for a %s on this machine type", bus,
            cdrom ? "CD-ROM" : "disk");
        move_to_bus(check, check->fix, disk, ata_bus);
    } else {
        check_bus_conflicts(check, disk, label, bus);
        if (strcmp(bus, "scsi") == 0) {
            check_scsi_controller(check, disk, label);
        }
    }
}

/* ---- The <disk> element ---- */

static void check_format(struct kmr_check *check, const xmlNode *driver,
                         const char *label)
{
    const char *format = kmr_check_attr(driver, "type", "raw");

    if (strcmp(format, "raw") != 0 && strcmp(format, "qcow2") != 0) {
        kmr_check_error(
            check, driver, label,
            "the image format %s is not supported, only raw and qcow2 are",
            format);
        kmr_edit_manual(check->fix,
                        "convert the image with `qemu-img convert -O raw`");
        kmr_edit_set_attribute(check->fix, "type", "raw");
    }
}

static void check_children(struct kmr_check *check, const xmlNode *disk,
                           const char *label)
{
    static const char *const supported[] = {
        "acpi",        "address", "alias",    "auth",     "backingStore",
        "blockio",     "boot",    "driver",   "geometry", "iotune",
        "privateData", "product", "readonly", "serial",   "shareable",
        "source",      "target",  "vendor",   "wwn",      NULL,
    };

    KMR_XML_EACH(n, disk, "*") {
        const char *problem = "is not tested with Kemari";

        if (kmr_check_is_one_of(n, supported)) {
            continue;
        }
        if (kmr_xml_is(n, "encryption")) {
            kmr_check_disk_source_encrypted(check, n, label);
            continue;
        }
        if (kmr_xml_is(n, "mirror")) {
            problem = "describes a block job, which a protected VM cannot run";
        } else if (kmr_xml_is(n, "transient")) {
            problem = "redirects writes to an overlay on this host";
        }
        kmr_check_error(check, n, label, "<%s> %s", (const char *)n->name,
                        problem);
        kmr_edit_remove(check->fix);
    }
}

static void reject_lun(struct kmr_check *check, const xmlNode *disk,
                       const char *label)
{
    static const char *const lun_attrs[] = { "rawio", "sgio" };

    kmr_check_error(check, disk, label,
                    "device='lun' passes SCSI commands through, which "
                    "cannot be replayed after a takeover");
    kmr_edit_set_attribute(check->fix, "device", "disk");
    for (size_t i = 0; i < G_N_ELEMENTS(lun_attrs); i++) {
        if (xmlHasProp(disk, BAD_CAST lun_attrs[i])) {
            kmr_edit_remove_attribute(check->fix, lun_attrs[i]);
        }
    }
}

static void check_floppy(struct kmr_check *check, const xmlNode *disk,
                         const char *label)
{
    if (kmr_xml_find(disk, "source/@*[name()!='startupPolicy'][.!='']") &&
        !kmr_xml_child(disk, "readonly")) {
        kmr_check_error(check, disk, label,
                        "writes to a floppy disk cannot be buffered");
        kmr_edit_set_child(check->fix, "<readonly/>");
    }
}

static void check_read_only(struct kmr_check *check, const xmlNode *disk,
                            const char *label)
{
    const char *bus = bus_of(disk);

    if (strcmp(kmr_device_map_disk(bus, ""), "ide-hd") == 0) {
        kmr_check_error(check, disk, label,
                        "QEMU has no read-only disks on bus='%s'", bus);
        move_to_bus(check, check->fix, disk, "virtio");
    }
}

void kmr_check_disk(struct kmr_check *check, const struct kmr_ctl_disk *disk)
{
    const xmlNode *element = disk->element;
    const char *label = kmr_check_label(element, disk->target);
    const char *device = kmr_check_attr(element, "device", "");

    if (strcmp(device, "lun") == 0) {
        reject_lun(check, element, label);
    } else if (strcmp(device, "floppy") == 0) {
        check_floppy(check, element, label);
    } else if (strcmp(device, "cdrom") != 0 && !disk->writable) {
        check_read_only(check, element, label);
    }
    check_bus(check, element, label, device);
    check_children(check, element, label);
    if (disk->writable) {
        check_format(check, kmr_xml_child(element, "driver"), label);
    }
    kmr_check_driver_attrs(check, element, label);
    kmr_check_disk_source(check, element, label, disk->writable);
}
