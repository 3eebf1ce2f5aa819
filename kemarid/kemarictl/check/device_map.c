/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Maps the elements of a domain's XML to QEMU's device types. */
#include "kemarictl/check/context.h"
#include "kemarictl/check/device_map.h"

#include <string.h>

#define ANY "*"    /* Any value matches. */
#define SAME "="   /* QEMU's type has the same name as libvirt's model. */
#define NOTHING "" /* libvirt adds no device, or the machine type has it. */

/* The first matching rule applies. */
static const struct {
    const char *element;            /* child of <devices> */
    const char *if_attr, *if_value; /* optional condition on its attributes */
    const char *child;              /* child that has `attr`; NULL for itself */
    const char *attr;               /* attribute that selects the model */
    const char *value;              /* its value; NULL matches if absent */
    const char *type;               /* resulting QEMU type */
} rules[] = {
    { "interface", 0, 0, "model", "type", "virtio", "virtio-net-pci" },
    { "interface", 0, 0, "model", "type", "virtio-transitional",
      "virtio-net-pci-transitional" },
    { "interface", 0, 0, "model", "type", "virtio-non-transitional",
      "virtio-net-pci-non-transitional" },
    { "interface", 0, 0, "model", "type", ANY, SAME },
    { "interface", 0, 0, "model", "type", NULL, "rtl8139" },

    { "video", 0, 0, "model", "type", "vga", "VGA" },
    { "video", 0, 0, "model", "type", "bochs", "bochs-display" },
    { "video", 0, 0, "model", "type", "cirrus", "cirrus-vga" },
    { "video", 0, 0, "model", "type", "vmvga", "vmware-svga" },
    { "video", 0, 0, "model", "type", "virtio", "virtio-vga" },
    { "video", 0, 0, "model", "type", "qxl", "qxl-vga" },
    { "video", 0, 0, "model", "type", "none", NOTHING },
    { "video", 0, 0, "model", "type", ANY, SAME },
    { "video", 0, 0, "model", "type", NULL, "cirrus-vga" },

    { "memballoon", 0, 0, NULL, "model", "none", NOTHING },
    { "memballoon", 0, 0, NULL, "model", "virtio-transitional",
      "virtio-balloon-pci-transitional" },
    { "memballoon", 0, 0, NULL, "model", "virtio-non-transitional",
      "virtio-balloon-pci-non-transitional" },
    { "memballoon", 0, 0, NULL, "model", ANY, "virtio-balloon-pci" },
    { "memballoon", 0, 0, NULL, "model", NULL, "virtio-balloon-pci" },

    { "input", "bus", "ps2", NULL, "type", ANY, NOTHING },
    { "input", "bus", "usb", NULL, "type", "tablet", "usb-tablet" },
    { "input", "bus", "usb", NULL, "type", "mouse", "usb-mouse" },
    { "input", "bus", "usb", NULL, "type", "keyboard", "usb-kbd" },
    { "input", "bus", "virtio", NULL, "type", "tablet", "virtio-tablet-pci" },
    { "input", "bus", "virtio", NULL, "type", "mouse", "virtio-mouse-pci" },
    { "input", "bus", "virtio", NULL, "type", "keyboard",
      "virtio-keyboard-pci" },
    { "input", 0, 0, NULL, "bus", NULL, NOTHING }, /* PS/2 or USB */

    { "serial", 0, 0, "target", "type", "isa-debug", "isa-debugcon" },
    { "serial", 0, 0, "target", "type", ANY, SAME },
    { "serial", 0, 0, "target", "type", NULL, "isa-serial" },
    { "parallel", 0, 0, NULL, "type", ANY, "isa-parallel" },
    { "parallel", 0, 0, NULL, "type", NULL, "isa-parallel" },
    { "console", 0, 0, "target", "type", "serial", NOTHING },
    { "console", 0, 0, "target", "type", "virtio", "virtconsole" },
    { "console", 0, 0, "target", "type", NULL, NOTHING },
    { "channel", 0, 0, "target", "type", "guestfwd", NOTHING },
    { "channel", 0, 0, "target", "type", "virtio", "virtserialport" },
    { "channel", 0, 0, "target", "type", NULL, "virtserialport" },

    { "panic", 0, 0, NULL, "model", "isa", "pvpanic" },
    { "panic", 0, 0, NULL, "model", "pvpanic", "pvpanic-pci" },
    { "panic", 0, 0, NULL, "model", "hyperv", NOTHING }, /* MSRs */
    { "panic", 0, 0, NULL, "model", NULL, "pvpanic" },
    { "rng", 0, 0, NULL, "model", ANY, "virtio-rng-pci" },
    { "rng", 0, 0, NULL, "model", NULL, "virtio-rng-pci" },
    /* The iTCO is part of q35. libvirt lists it since version 9.1. */
    { "watchdog", 0, 0, NULL, "model", "itco", NOTHING },
    { "watchdog", 0, 0, NULL, "model", NULL, "i6300esb" },
    { "watchdog", 0, 0, NULL, "model", ANY, SAME },
    { "sound", 0, 0, NULL, "model", "ac97", "AC97" },
    { "sound", 0, 0, NULL, "model", "es1370", "ES1370" },
    { "sound", 0, 0, NULL, "model", "ich6", "intel-hda" },
    { "sound", 0, 0, NULL, "model", "ich9", "ich9-intel-hda" },
    { "sound", 0, 0, NULL, "model", "usb", "usb-audio" },
    { "sound", 0, 0, NULL, "model", "virtio", "virtio-sound-pci" },
    { "sound", 0, 0, NULL, "model", ANY, SAME },
    { "sound", 0, 0, NULL, "model", NULL, "intel-hda" },
    { "crypto", 0, 0, NULL, "model", ANY, "virtio-crypto-pci" },
    { "crypto", 0, 0, NULL, "model", NULL, "virtio-crypto-pci" },
    { "iommu", 0, 0, NULL, "model", "virtio", "virtio-iommu-pci" },
    { "iommu", 0, 0, NULL, "model", ANY, "intel-iommu" },
    { "iommu", 0, 0, NULL, "model", NULL, "intel-iommu" },
    { "memory", 0, 0, NULL, "model", "nvdimm", "nvdimm" },
    { "memory", 0, 0, NULL, "model", "virtio-mem", "virtio-mem-pci" },
    { "memory", 0, 0, NULL, "model", "virtio-pmem", "virtio-pmem-pci" },
    { "memory", 0, 0, NULL, "model", "sgx-epc", "sgx-epc" },
    { "memory", 0, 0, NULL, "model", ANY, "pc-dimm" },
    { "memory", 0, 0, NULL, "model", NULL, "pc-dimm" },
    { "shmem", 0, 0, "model", "type", ANY, SAME },
    { "shmem", 0, 0, "model", "type", NULL, "ivshmem-plain" },
    { "redirdev", 0, 0, NULL, "type", ANY, "usb-redir" },
    { "hub", 0, 0, NULL, "type", ANY, "usb-hub" },
    { "hub", 0, 0, NULL, "type", NULL, "usb-hub" },

    { "controller", "type", "pci", "model", "name", ANY, SAME },
    { "controller", "type", "pci", NULL, "model", "pci-root", NOTHING },
    { "controller", "type", "pci", NULL, "model", "pcie-root", NOTHING },
    { "controller", "type", "pci", NULL, "model", NULL, NOTHING },
    { "controller", "type", "pci", NULL, "model", "dmi-to-pci-bridge",
      "i82801b11-bridge" },
    { "controller", "type", "pci", NULL, "model", "pcie-to-pci-bridge",
      "pcie-pci-bridge" },
    { "controller", "type", "pci", NULL, "model", "pcie-switch-upstream-port",
      "x3130-upstream" },
    { "controller", "type", "pci", NULL, "model", "pcie-switch-downstream-port",
      "xio3130-downstream" },
    { "controller", "type", "pci", NULL, "model", "pci-expander-bus", "pxb" },
    { "controller", "type", "pci", NULL, "model", "pcie-expander-bus",
      "pxb-pcie" },
    { "controller", "type", "pci", NULL, "model", ANY, SAME },
    { "controller", "type", "usb", NULL, "model", "none", NOTHING },
    { "controller", "type", "usb", NULL, "model", NULL, NOTHING },
    { "controller", "type", "usb", NULL, "model", "piix3-uhci",
      "piix3-usb-uhci" },
    { "controller", "type", "usb", NULL, "model", "piix4-uhci",
      "piix4-usb-uhci" },
    { "controller", "type", "usb", NULL, "model", "ehci", "usb-ehci" },
    { "controller", "type", "usb", NULL, "model", "ich9-ehci1",
      "ich9-usb-ehci1" },
    { "controller", "type", "usb", NULL, "model", "ich9-uhci1",
      "ich9-usb-uhci1" },
    { "controller", "type", "usb", NULL, "model", "ich9-uhci2",
      "ich9-usb-uhci2" },
    { "controller", "type", "usb", NULL, "model", "ich9-uhci3",
      "ich9-usb-uhci3" },
    { "controller", "type", "usb", NULL, "model", "nec-xhci", "nec-usb-xhci" },
    { "controller", "type", "usb", NULL, "model", ANY, SAME },
    { "controller", "type", "scsi", NULL, "model", "virtio-scsi",
      "virtio-scsi-pci" },
    { "controller", "type", "scsi", NULL, "model", "virtio-transitional",
      "virtio-scsi-pci-transitional" },
    { "controller", "type", "scsi", NULL, "model", "virtio-non-transitional",
      "virtio-scsi-pci-non-transitional" },
    { "controller", "type", "scsi", NULL, "model", "lsisas1068", "mptsas1068" },
    { "controller", "type", "scsi", NULL, "model", "lsisas1078", "megasas" },
    { "controller", "type", "scsi", NULL, "model", "vmpvscsi", "pvscsi" },
    { "controller", "type", "scsi", NULL, "model", "lsilogic", "lsi53c895a" },
    { "controller", "type", "scsi", NULL, "model", "auto", "lsi53c895a" },
    { "controller", "type", "scsi", NULL, "model", ANY, SAME },
    { "controller", "type", "scsi", NULL, "model", NULL, "lsi53c895a" },
    { "controller", "type", "virtio-serial", NULL, "type", ANY,
      "virtio-serial-pci" },
    { "controller", "type", "ccid", NULL, "type", ANY, "usb-ccid" },
    { "controller", "type", "sata", NULL, "type", ANY, "ich9-ahci" },
    { "controller", "type", "ide", NULL, "type", ANY, NOTHING },
    { "controller", "type", "fdc", NULL, "type", ANY, NOTHING },
    { "controller", "type", "isa", NULL, "type", ANY, NOTHING },
};

/* Returns true if rule `i` matches `node`, and then fills in `ret`. */
static bool apply_rule(size_t i, const xmlNode *node,
                       struct kmr_device_map *ret)
{
    const xmlNode *holder =
        rules[i].child ? kmr_xml_child(node, rules[i].child) : node;
    const char *value = kmr_check_attr(holder, rules[i].attr, NULL);
    bool takes_any = value && g_strcmp0(rules[i].value, ANY) == 0;

    if (rules[i].if_attr &&
        !kmr_xml_prop_is(node, rules[i].if_attr, rules[i].if_value)) {
        return false;
    }
    if (!takes_any && g_strcmp0(rules[i].value, value) != 0) {
        return false;
    }
    ret->attr = rules[i].attr;
    ret->value = value ? value : "";
    ret->type = strcmp(rules[i].type, SAME) == 0 ? ret->value : rules[i].type;
    return true;
}

bool kmr_device_map_find(const xmlNode *node, struct kmr_device_map *ret_device)
{
    const char *attr = NULL;

    for (size_t i = 0; i < G_N_ELEMENTS(rules); i++) {
        if (!kmr_xml_is(node, rules[i].element)) {
            continue;
        }
        if (apply_rule(i, node, ret_device)) {
            return true;
        }
        attr = rules[i].if_attr ? rules[i].if_attr : rules[i].attr;
    }
    /* `attr` is still NULL if the table has no rule for this element. */
    if (!attr) {
        return false;
    }
    /* The name of a model that no rule matches is used as the type. */
    const char *value = kmr_check_attr(node, attr, "");

    *ret_device =
        (struct kmr_device_map){ attr, value, *value ? value : "(none)" };
    return true;
}

const char *kmr_device_map_disk(const char *bus, const char *device)
{
    static const struct {
        const char *bus, *device, *type;
    } disks[] = {
        { "virtio", "", "virtio-blk-pci" },
        { "ide", "cdrom", "ide-cd" },
        { "sata", "cdrom", "ide-cd" },
        { "scsi", "cdrom", "scsi-cd" },
        { "scsi", "lun", "scsi-block" },
        { "ide", "", "ide-hd" },
        { "sata", "", "ide-hd" },
        { "scsi", "", "scsi-hd" },
        { "fdc", "", "floppy" },
        { "usb", "", "usb-storage" },
        { "sd", "", "sd-card" },
    };

    for (size_t i = 0; i < sizeof(disks) / sizeof(disks[0]); i++) {
        if (strcmp(disks[i].bus, bus) == 0 &&
            (!disks[i].device[0] || strcmp(disks[i].device, device) == 0)) {
            return disks[i].type;
        }
    }
    return bus;
}
