/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks the devices of a domain, except for the disks. A device can be
 * protected if a checkpoint contains all of its state, and if QEMU can buffer
 * its output until the standby has acknowledged that checkpoint.
 *
 * `kemarictl check` reports each problem with `edits`: the changes to the XML
 * that fix it, which `kemarictl import` can apply (edit.h).
 */
#include "kemarictl/check/parts.h"

#include <stdlib.h>
#include <string.h>

#include "hypervisor/domxml_backends.h"
#include "kemarictl/check/device_map.h"
#include "kemarictl/check/finding.h"
#include "kemarictl/check/libvirt.h"

#define XHCI_XML \
    "<controller type='usb' index='%s' model='qemu-xhci' ports='15'/>"

/* Returns true if no sibling of `node` has the same name. */
static bool is_only_of_kind(const xmlNode *node)
{
    return !kmr_xml_findf(node, "../%s[2]", node->name);
}

/* ---- Replacements for unsupported models ---- */

/* The device keeps its PCI address. Only the primary one can be a VGA. */
static void replace_video(json_t *edits, const xmlNode *video)
{
    const xmlNode *marked =
        kmr_xml_find(video, "../video[model/@primary='yes']");

    if (video != (marked ? marked : kmr_xml_child(video->parent, "video"))) {
        kmr_edit_set_child(edits, "<model type='virtio'/>");
    } else if (is_only_of_kind(video)) {
        kmr_edit_set_child(edits, "<model type='vga'/>");
    } else {
        kmr_edit_set_child(edits, "<model type='vga' primary='yes'/>");
    }
}

static void replace_controller(json_t *edits, const xmlNode *controller)
{
    const char *index = kmr_check_attr(controller, "index", "0");

    if (kmr_xml_prop_is(controller, "type", "usb")) {
        kmr_edit_replace(edits, XHCI_XML, index);
    } else if (kmr_xml_prop_is(controller, "type", "scsi")) {
        kmr_edit_replace(
            edits, "<controller type='scsi' index='%s' model='virtio-scsi'/>",
            index);
    } else if (kmr_xml_prop_is(controller, "type", "pci")) {
        /* libvirt then builds a new PCI topology. */
        kmr_edit_remove_all(edits, "controller", "pci");
        kmr_edit_remove_all(edits, "address", "pci");
    }
}

/*
 * Adds the edits that turn `node` into a supported model, if there is one. Most
 * replace the whole element, because libvirt would reject leftovers such as an
 * address on another bus.
 */
static void replace_model(json_t *edits, const xmlNode *node)
{
    if (kmr_xml_is(node, "interface")) {
        kmr_edit_set_child(edits, "<model type='virtio'/>");
    } else if (kmr_xml_is(node, "controller")) {
        replace_controller(edits, node);
    } else if (kmr_xml_is(node, "video")) {
        replace_video(edits, node);
    } else if (kmr_xml_is(node, "serial")) {
        kmr_edit_replace(edits, "<serial type='pty'/>");
    } else if (kmr_xml_is(node, "watchdog")) {
        kmr_edit_replace(edits, "<watchdog model='i6300esb' action='pause'/>");
    } else if (kmr_xml_is(node, "panic") && is_only_of_kind(node)) {
        kmr_edit_replace(edits, "<panic model='isa'/>");
    } else if (kmr_xml_is(node, "panic")) {
        kmr_edit_remove(edits);
    } else if (kmr_xml_is(node, "memory")) {
        kmr_edit_remove(edits);
        kmr_edit_manual(edits, "add its size to the domain's <memory>");
    }
}

/*
 * Reports `node` if Kemari does not support the QEMU device that libvirt
 * creates for it (`device.type`, or "" for none). `device.attr` is the XML
 * attribute that selects the model, and `label` names `node` in the message.
 */
static void check_model(struct kmr_check *check, const xmlNode *node,
                        const char *label)
{
    struct kmr_device_rejection rejection;
    struct kmr_device_map device;

    if (!kmr_device_map_find(node, &device) || !device.type[0] ||
        kmr_check_type_supported(check, device.type, &rejection)) {
        return;
    }
    if (!device.value[0]) {
        kmr_check_error(check, node, label,
                        "the default %s (QEMU device %s) is %s", device.attr,
                        device.type, rejection.reason);
    } else if (strcmp(device.value, device.type) == 0) {
        kmr_check_error(check, node, label, "%s='%s' is %s", device.attr,
                        device.value, rejection.reason);
    } else {
        kmr_check_error(check, node, label, "%s='%s' (QEMU device %s) is %s",
                        device.attr, device.value, device.type,
                        rejection.reason);
    }
    replace_model(check->fix, node);
    if (json_array_size(check->fix) == 0) {
        kmr_check_add_advice(check->fix, &rejection);
    }
}

/* ---- NICs ---- */

/* Reports backends whose connections may not survive a takeover. */
static void check_nic_backend(struct kmr_check *check, const xmlNode *nic,
                              const char *label, const char *type)
{
    const char *setting = kmr_domxml_backends_unsupported_nic(nic);
    g_autoptr(xmlDoc) doc = NULL;
    const char *network =
        kmr_check_attr(kmr_xml_child(nic, "source"), "network", "");

    if (!setting && network[0]) {
        doc = kmr_check_libvirt_network(check, network);
        setting =
            kmr_domxml_backends_unsupported_nic(xmlDocGetRootElement(doc));
    }
    if (setting) {
        kmr_check_error(check, nic, label, "%s does not survive a takeover",
                        setting);
    } else if (strcmp(type, "user") == 0) {
        kmr_check_warning(check, nic, label,
                          "type='user' " KMR_FINDING_HOST_ONLY);
    } else if (kmr_xml_find(xmlDocGetRootElement(doc),
                            "self::*[bridge][not(forward/@mode='bridge')]")) {
        kmr_check_warning(check, nic, label,
                          "the network '%s' " KMR_FINDING_HOST_ONLY, network);
    } else if (!doc && strcmp(type, "network") == 0) {
        kmr_check_warning(check, nic, label,
                          "if the network '%s' uses NAT, a takeover "
                          "breaks the guest's connections",
                          network);
    } else {
        return;
    }
    kmr_edit_manual(check->fix, "use a bridge to the LAN");
}

static void check_interface(struct kmr_check *check, const xmlNode *nic)
{
    static const char *const supported[] = { "bridge",   "network", "direct",
                                             "ethernet", "user",    NULL };
    const char *label =
        kmr_check_label(nic, kmr_ctl_xml_str(nic, "mac/@address"));
    const char *type = kmr_check_attr(nic, "type", "user");

    if (!g_strv_contains(supported, type)) {
        kmr_check_error(check, nic, label, "with type='%s', %s", type,
                        strcmp(type, "hostdev") == 0
                            ? "a NIC of this host is passed through"
                            : "outgoing packets cannot be buffered");
        kmr_edit_set_attribute(check->fix, "type", "bridge");
        kmr_edit_set_child(check->fix, "<source bridge='br0'/>");
        kmr_edit_set_child(check->fix, "<model type='virtio'/>");
        kmr_edit_manual(check->fix, "replace br0 with the name of your bridge");
        return;
    }
    if (kmr_xml_child(nic, "teaming")) {
        kmr_check_error(check, nic, label,
                        "teaming with a passed-through NIC is not supported");
        kmr_edit_remove_child(check->fix, "teaming");
    }
    check_nic_backend(check, nic, label, type);
    check_model(check, nic, label);
}

/* ---- Graphics and audio ---- */

static void check_graphics(struct kmr_check *check, const xmlNode *graphics)
{
    const xmlNode *gl = kmr_xml_find(graphics, "gl[@enable='yes']");
    const char *type = kmr_check_attr(graphics, "type", "");

    if (strcmp(type, "vnc") != 0 && strcmp(type, "spice") != 0) {
        kmr_check_error(check, graphics, "graphics",
                        "type='%s' is not supported, only VNC and SPICE are",
                        type);
        /* Unless there is a supported display, the first one is converted. */
        if (kmr_xml_find(graphics,
                         "preceding-sibling::graphics | "
                         "../graphics[@type='vnc' or @type='spice']")) {
            kmr_edit_remove(check->fix);
        } else {
            kmr_edit_replace(check->fix,
                             "<graphics type='vnc' autoport='yes'/>");
        }
    } else if (gl) {
        kmr_check_error(check, gl, "graphics",
                        "OpenGL ties the display to this host's GPU");
        kmr_edit_remove(check->fix);
    }
}

static void check_video(struct kmr_check *check, const xmlNode *video)
{
    const xmlNode *model = kmr_xml_child(video, "model");
    const xmlNode *accel = kmr_xml_find(model, "acceleration[@accel3d='yes']");
    const xmlNode *vhost = kmr_xml_find(video, "driver[@name='vhostuser']");

    check_model(check, video, "video");
    if (accel) {
        kmr_check_error(check, accel, "video",
                        "with 3D acceleration, state is in the host's GPU, "
                        "and cannot be replicated");
        kmr_edit_remove(check->fix);
    }
    if (vhost) {
        kmr_check_error(
            check, vhost, "video",
            "the state of a vhost-user process cannot be replicated");
        kmr_edit_remove(check->fix);
    }
    if (kmr_xml_prop_is(model, "blob", "on")) {
        kmr_check_error(check, model, "video",
                        "blob resources are not supported");
        kmr_edit_remove_attribute(check->fix, "blob");
    }
    if (kmr_xml_prop_is(model, "type", "vga") &&
        kmr_xml_find(model, "@ram | @vgamem | @vram64 | @heads[.!=1]")) {
        kmr_check_error(
            check, video, "video",
            "type='vga' has one head, and no ram, vgamem or vram64 attribute");
        replace_video(check->fix, video);
    }
}

static void check_audio(struct kmr_check *check, const xmlNode *audio)
{
    const char *type = kmr_check_attr(audio, "type", "none");

    if (strcmp(type, "none") != 0 && strcmp(type, "spice") != 0) {
        kmr_check_warning(check, audio, "audio",
                          "type='%s' is local to this host, so only a SPICE "
                          "client will play the guest's sound",
                          type);
    }
}

/* ---- Controllers ---- */

static void check_controller(struct kmr_check *check, const xmlNode *node)
{
    /* libvirt would accept this, and QEMU would then fail to start. */
    if (kmr_xml_find(node, "self::*[master][@index = "
                           "../controller[contains(@model, 'xhci')]/@index]")) {
        kmr_check_error(check, node, "controller",
                        "an xHCI controller cannot have a companion");
        kmr_edit_remove(check->fix);
    } else {
        check_model(check, node, "controller");
    }
}

/* ---- Other devices ---- */

static void check_chardev(struct kmr_check *check, const xmlNode *node,
                          const char *label)
{
    static const char *const supported[] = { "file", "null",      "pipe",
                                             "pty",  "tcp",       "udp",
                                             "unix", "spiceport", "spicevmc",
                                             NULL };
    const char *type = kmr_check_attr(node, "type", "pty");

    if (!g_strv_contains(supported, type)) {
        kmr_check_error(
            check, node, label,
            "the character device backend type='%s' is not supported", type);
        /* The guest keeps its port. */
        kmr_edit_set_attribute(check->fix, "type", "pty");
        if (kmr_xml_child(node, "source")) {
            kmr_edit_remove_child(check->fix, "source");
        }
    }
    check_model(check, node, label);
}

/* SPICE redirects a device only on request. Other backends do so at once. */
static void check_redirdev(struct kmr_check *check, const xmlNode *node)
{
    if (kmr_xml_prop_is(node, "type", "spicevmc")) {
        check_model(check, node, "redirdev");
        return;
    }
    kmr_check_error(
        check, node, "redirdev",
        "the state of a redirected USB device cannot be replicated");
    kmr_edit_remove(check->fix);
}

/*
 * These elements are errors whatever their model is. They depend on the host,
 * or Kemari's emulator is built without them.
 */
static const struct {
    const char *step; /* an XPath step that matches the element */
    const char *problem;
} forbidden[] = {
    { "hostdev", "the state of a host device cannot be replicated" },
    { "input[@type='evdev' or @type='passthrough']",
      "an input device of this host is passed through" },
    { "*[@type='dev']", "a port of this host is passed through" },
    { "filesystem", "writes to a shared directory cannot be buffered, so the "
                    "data belongs on a virtio disk" },
    { "vsock", "vhost-vsock connects to this host only, and bypasses QEMU" },
    { "smartcard", "the state of a smart card cannot be replicated" },
    { "nvram", "the NVRAM device does not exist on x86_64" },
    { "lease",
      "the standby cannot acquire a lease while the primary holds it" },
    { "pstore", "writes to the pstore file cannot be buffered" },
};

static unsigned long number_at(const xmlNode *node, const char *path)
{
    return strtoul(kmr_ctl_xml_str(node, "%s", path), NULL, 0);
}

/* Names a host's device as lspci or lsusb does, or its path. */
static const char *host_resource_label(const xmlNode *node)
{
    const xmlNode *source = kmr_xml_child(node, "source");
    const xmlNode *pci = kmr_xml_find(source, "address[@slot]");
    const char *tag = (const char *)node->name;

    if (pci) {
        return kmr_ctl_text("%s PCI %04lx:%02lx:%02lx.%lx", tag,
                            number_at(pci, "@domain"), number_at(pci, "@bus"),
                            number_at(pci, "@slot"),
                            number_at(pci, "@function"));
    }
    if (kmr_xml_child(source, "vendor")) {
        return kmr_ctl_text("%s USB %04lx:%04lx", tag,
                            number_at(source, "vendor/@id"),
                            number_at(source, "product/@id"));
    }
    if (kmr_xml_find(source, "address/@device")) {
        return kmr_ctl_text("%s USB bus %lu device %lu", tag,
                            number_at(source, "address/@bus"),
                            number_at(source, "address/@device"));
    }
    return kmr_check_label(
        node,
        kmr_ctl_xml_str(
            source,
            "@dir | @dev | @evdev | @name | @path | @wwpn | address/@uuid | "
            "adapter/@name"));
}

/* Returns true if `node` is forbidden, and then reports it. */
static bool check_forbidden(struct kmr_check *check, const xmlNode *node)
{
    for (size_t i = 0; i < G_N_ELEMENTS(forbidden); i++) {
        if (kmr_xml_findf(node, "self::%s", forbidden[i].step)) {
            kmr_check_error(check, node, host_resource_label(node), "%s",
                            forbidden[i].problem);
            kmr_edit_remove(check->fix);
            return true;
        }
    }
    return false;
}

void kmr_check_device(struct kmr_check *check, const xmlNode *node)
{
    static const char *const non_devices[] = { "emulator", "redirfilter",
                                               NULL };
    static const char *const chardevs[] = { "serial", "parallel", "console",
                                            "channel", NULL };
    const char *tag = (const char *)node->name;
    struct kmr_device_map device;

    if (g_strv_contains(non_devices, tag) || check_forbidden(check, node)) {
        return;
    }
    /* An IOMMU is refused whatever its options are. */
    if (!kmr_xml_is(node, "iommu")) {
        kmr_check_driver_attrs(check, node, tag);
    }
    if (kmr_xml_is(node, "interface")) {
        check_interface(check, node);
    } else if (kmr_xml_is(node, "controller")) {
        check_controller(check, node);
    } else if (kmr_xml_is(node, "graphics")) {
        check_graphics(check, node);
    } else if (kmr_xml_is(node, "video")) {
        check_video(check, node);
    } else if (kmr_xml_is(node, "audio")) {
        check_audio(check, node);
    } else if (kmr_xml_is(node, "redirdev")) {
        check_redirdev(check, node);
    } else if (kmr_check_is_one_of(node, chardevs)) {
        check_chardev(check, node, tag);
    } else if (kmr_device_map_find(node, &device)) {
        check_model(check, node, tag);
    } else {
        kmr_check_error(check, node, tag,
                        "<%s> is unknown to this version of Kemari", tag);
        kmr_edit_remove(check->fix);
    }
}
