/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A <disk>: its bus, and how QEMU is to treat it. What it lies on is in
 * check_source.c. */
#include "kemarictl/check/context.h"

#include <stdio.h>
#include <string.h>

#include "kemarictl/check/device_map.h"
#include "hypervisor/domxml_disks.h"

#define INSTEAD_MAX 256

/* ---- the bus ---- */

static void find_bus(const xmlNode *disk, const char *device,
                     char ret_bus[KMR_CHECK_VALUE_MAX])
{
    const xmlNode *target = kmr_xml_child(disk, "target");
    char name[KMR_CHECK_VALUE_MAX];

    if (strcmp(device, "floppy") == 0) {
        snprintf(ret_bus, KMR_CHECK_VALUE_MAX, "fdc");
    } else if (!kmr_xml_prop(target, "bus", ret_bus, KMR_CHECK_VALUE_MAX)) {
        /* libvirt guesses from the name, as we do */
        kmr_xml_prop(target, "dev", name, sizeof(name));
        snprintf(ret_bus, KMR_CHECK_VALUE_MAX, "%s",
                 strncmp(name, "vd", 2) == 0   ? "virtio"
                 : strncmp(name, "hd", 2) == 0 ? "ide"
                 : strncmp(name, "sd", 2) == 0 ? "scsi"
                                               : "unknown");
    }
}

/* What the disk says that libvirt does not take on this bus, or that is of the
 * bus that it comes from. */
static void find_misfits(const xmlNode *disk, const char *bus, bool moved,
                         char ret_text[INSTEAD_MAX])
{
    const xmlNode *address = kmr_xml_child(disk, "address");
    bool virtio = strcmp(bus, "virtio") == 0;
    char trans[16];

    ret_text[0] = '\0';
    if (address &&
        (moved || kmr_xml_prop_is(address, "type", "drive") == virtio)) {
        kmr_check_add(ret_text, INSTEAD_MAX, "<address>");
    }
    if (strcmp(bus, "ide") != 0 &&
        kmr_xml_prop(kmr_xml_child(disk, "geometry"), "trans", trans,
                     sizeof(trans))) {
        kmr_check_add(ret_text, INSTEAD_MAX, "<geometry>");
    }
    if (virtio && kmr_xml_child(disk, "wwn")) {
        kmr_check_add(ret_text, INSTEAD_MAX, "<wwn>");
    }
    if (strcmp(bus, "scsi") != 0 && kmr_xml_child(disk, "vendor")) {
        kmr_check_add(ret_text, INSTEAD_MAX, "<vendor>");
    }
    if (strcmp(bus, "scsi") != 0 && kmr_xml_child(disk, "product")) {
        kmr_check_add(ret_text, INSTEAD_MAX, "<product>");
    }
}

static bool name_is_used(const xmlNode *devices, const char *name)
{
    for (const xmlNode *n = devices->children; n; n = n->next) {
        if (kmr_xml_is(n, "disk") &&
            kmr_xml_prop_is(kmr_xml_child(n, "target"), "dev", name)) {
            return true;
        }
    }
    return false;
}

/* The next name that no disk has, and none was told to take. */
static void find_name(struct kmr_check *check, const xmlNode *disk,
                      const char *prefix, char ret_name[8])
{
    do {
        snprintf(ret_name, 8, "%s%c", prefix,
                 (char)('a' + check->names_given % 26));
        check->names_given++;
    } while (name_is_used(disk->parent, ret_name) && check->names_given < 26);
}

static void say_bus(struct kmr_check *check, const xmlNode *disk,
                    const char *name, const char *why, const char *bus)
{
    static const struct {
        const char *bus, *prefix;
    } prefixes[] = { { "virtio", "vd" }, { "sata", "sd" }, { "ide", "hd" } };
    char misfits[INSTEAD_MAX], dev[8] = "";

    for (size_t i = 0; i < G_N_ELEMENTS(prefixes); i++) {
        if (strcmp(prefixes[i].bus, bus) == 0) {
            find_name(check, disk, prefixes[i].prefix, dev);
        }
    }
    find_misfits(disk, bus, true, misfits);
    kmr_check_say(check, true, disk, name,
                  "%s: write <target dev='%s' bus='%s'/>%s%s", why, dev, bus,
                  misfits[0] ? ", remove " : "", misfits);
}

/* libvirt adds a SCSI controller for a disk that has none, of a kind that can't
 * be protected. */
static void check_scsi_controller(struct kmr_check *check, const xmlNode *disk,
                                  const char *name)
{
    char index[KMR_CHECK_VALUE_MAX], other[KMR_CHECK_VALUE_MAX];
    char why[KMR_DEVICE_TEXT_MAX], instead[KMR_DEVICE_TEXT_MAX];

    if (!kmr_xml_prop(kmr_xml_child(disk, "address"), "controller", index,
                      sizeof(index))) {
        snprintf(index, sizeof(index), "0");
    }
    for (const xmlNode *n = disk->parent->children; n; n = n->next) {
        if (kmr_xml_is(n, "controller") && kmr_xml_prop_is(n, "type", "scsi") &&
            (!kmr_xml_prop(n, "index", other, sizeof(other)) ||
             strcmp(index, other) == 0)) {
            return;
        }
    }
    if (kmr_check_was_named(check, "lsi53c895a") ||
        kmr_check_type(check, "lsi53c895a", why, instead)) {
        return;
    }
    kmr_check_say(check, true, disk, name,
                  "libvirt would add a SCSI controller for it that can't be "
                  "protected: add <controller type='scsi' index='%s' "
                  "model='virtio-scsi'/> to <devices>",
                  index);
}

static void check_bus(struct kmr_check *check, const xmlNode *disk,
                      const char *name, const char *device)
{
    bool cdrom = strcmp(device, "cdrom") == 0, q35 = kmr_check_is_q35(check);
    char why[KMR_DEVICE_TEXT_MAX], instead[KMR_DEVICE_TEXT_MAX];
    char bus[KMR_CHECK_VALUE_MAX], text[2 * KMR_DEVICE_TEXT_MAX];
    const char *type;

    find_bus(disk, device, bus);
    type = kmr_device_map_disk(bus, cdrom ? device : "");
    if (strcmp(device, "floppy") == 0) {
        kmr_check_type(check, type, why, instead);
        kmr_check_say(check, true, disk, name, "a %s %s: remove it", type, why);
    } else if (!kmr_check_type(check, type, why, instead)) {
        snprintf(text, sizeof(text), "bus='%s' is QEMU's %s: %s", bus, type,
                 why);
        say_bus(check, disk, name, text,
                !cdrom ? "virtio"
                : q35  ? "sata"
                       : "ide");
    } else if (cdrom && (strcmp(bus, "virtio") == 0 ||
                         (strcmp(bus, "ide") == 0 && q35))) {
        snprintf(text, sizeof(text),
                 "libvirt does not take bus='%s' for a CD-ROM here", bus);
        say_bus(check, disk, name, text, q35 ? "sata" : "ide");
    } else {
        find_misfits(disk, bus, false, instead);
        if (instead[0]) {
            kmr_check_say(check, true, disk, name,
                          "libvirt does not take all of it on bus='%s': remove "
                          "%s",
                          bus, instead);
        }
        if (strcmp(bus, "scsi") == 0) {
            check_scsi_controller(check, disk, name);
        }
    }
}

/* ---- how it is treated ---- */

static void check_cache(struct kmr_check *check, const xmlNode *driver,
                        const char *name)
{
    bool qcow2 = kmr_xml_prop_is(driver, "type", "qcow2");
    char cache[KMR_CHECK_VALUE_MAX];

    if (!kmr_xml_prop(driver, "cache", cache, sizeof(cache)) ||
        strcmp(cache, "directsync") == 0) {
        return;
    }
    if (check->own_disks) {
        if (strcmp(cache, "unsafe") == 0) {
            kmr_check_say(check, true, driver, name,
                          "cache='unsafe' ignores flushes, so a power cut may "
                          "change the disk anywhere: say cache='none'");
        }
    } else if (qcow2) {
        kmr_check_say(check, true, driver, name,
                      "with cache='%s' the tables of a qcow2 image are in this "
                      "host's memory when a write is completed, and die with "
                      "it: say cache='directsync'",
                      cache);
    } else if (strcmp(cache, "none") != 0) {
        kmr_check_say(check, true, driver, name,
                      "cache='%s' keeps completed writes in this host's "
                      "memory, which dies with it: say cache='none'",
                      cache);
    }
}

static void check_driver(struct kmr_check *check, const xmlNode *driver,
                         const char *name)
{
    char type[KMR_CHECK_VALUE_MAX];

    if (!driver) {
        return;
    }
    if (kmr_xml_prop(driver, "type", type, sizeof(type)) &&
        strcmp(type, "raw") != 0 && strcmp(type, "qcow2") != 0) {
        kmr_check_say(check, true, driver, name,
                      "format %s can't be protected, only raw and qcow2: "
                      "convert the image with `qemu-img convert -O raw` and "
                      "say type='raw'",
                      type);
    }
    check_cache(check, driver, name);
    if (kmr_xml_prop_is(driver, "io", "io_uring")) {
        kmr_check_say(check, true, driver, name,
                      "io='io_uring' can finish requests after QEMU has ended: "
                      "say io='native'");
    }
    if (kmr_xml_child(driver, "iothreads")) {
        kmr_check_say(check, true, driver, name,
                      "several iothreads for a disk can't be protected yet: "
                      "say iothread='1', remove <iothreads>");
    }
}

/* What a <disk> may have in it, and why not the rest. */
static const struct {
    const char *element;
    const char *why; /* NULL: it may */
} parts[] = {
    { "acpi", NULL },
    { "address", NULL },
    { "alias", NULL },
    { "auth", NULL },
    { "backingStore", NULL },
    { "blockio", NULL },
    { "boot", NULL },
    { "driver", NULL },
    { "geometry", NULL },
    { "iotune", NULL },
    { "privateData", NULL },
    { "product", NULL },
    { "readonly", NULL },
    { "serial", NULL },
    { "shareable", NULL },
    { "source", NULL },
    { "target", NULL },
    { "vendor", NULL },
    { "wwn", NULL },
    { "mirror",
      "is a job of a VM that ran, and none may run under protection" },
    { "transient", "puts the writes into an overlay of this host" },
};

static void check_parts(struct kmr_check *check, const xmlNode *disk,
                        const char *name)
{
    for (const xmlNode *n = disk->children; n; n = n->next) {
        const char *why = "was not tried with Kemari";

        if (n->type != XML_ELEMENT_NODE) {
            continue;
        }
        for (size_t i = 0; i < G_N_ELEMENTS(parts); i++) {
            if (kmr_xml_is(n, parts[i].element)) {
                why = parts[i].why;
            }
        }
        if (kmr_xml_is(n, "encryption")) {
            kmr_check_encryption(check, n, name);
        } else if (why) {
            kmr_check_say(check, true, n, name, "<%s> %s: remove it",
                          (const char *)n->name, why);
        }
    }
}

static void say_lun(struct kmr_check *check, const xmlNode *disk,
                    const char *name)
{
    static const char *const others[] = { "rawio", "sgio" }; /* for it only */
    char value[KMR_CHECK_VALUE_MAX], gone[32] = "";

    for (size_t i = 0; i < G_N_ELEMENTS(others); i++) {
        if (kmr_xml_prop(disk, others[i], value, sizeof(value))) {
            snprintf(value, sizeof(value), "%s=", others[i]);
            kmr_check_add(gone, sizeof(gone), value);
        }
    }
    kmr_check_say(check, true, disk, name,
                  "device='lun' passes SCSI commands through, which can't be "
                  "repeated: say device='disk'%s%s",
                  gone[0] ? ", remove " : "", gone);
}

void kmr_check_disk(struct kmr_check *check, const xmlNode *disk)
{
    char name[KMR_CHECK_LABEL_MAX], device[KMR_CHECK_VALUE_MAX];
    bool writable = kmr_domxml_is_writable(disk);

    kmr_check_label("disk", disk, "target", "dev", name);
    kmr_xml_prop(disk, "device", device, sizeof(device));
    if (strcmp(device, "lun") == 0) {
        say_lun(check, disk, name);
    }
    check_bus(check, disk, name, device);
    check_parts(check, disk, name);
    if (writable) { /* else there is nothing to hold */
        check_driver(check, kmr_xml_child(disk, "driver"), name);
    }
    kmr_check_driver(check, disk, name);
    kmr_check_source(check, disk, name, writable);
}
