/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Everything in <devices> but the disks. */
#include "kemarictl/check/context.h"

#include <stdio.h>
#include <string.h>

#include "kemarictl/check/device_map.h"

/* Is there another one of the kind? `before`: among those that come first. */
static bool has_twin(const xmlNode *node, bool before)
{
    for (const xmlNode *n = node->parent->children; n; n = n->next) {
        if (n == node && before) {
            return false;
        }
        if (n != node && kmr_xml_is(n, (const char *)node->name)) {
            return true;
        }
    }
    return false;
}

/* What the device table says of the device that the element leads to. */
static void check_type(struct kmr_check *check, const xmlNode *node,
                       const char *name)
{
    char why[KMR_DEVICE_TEXT_MAX], instead[KMR_DEVICE_TEXT_MAX];
    struct kmr_device_map device;

    if (!kmr_device_map_find(node, &device) || !device.type[0] ||
        kmr_check_type(check, device.type, why, instead)) {
        return;
    }
    if (kmr_xml_is(node, "panic") && has_twin(node, false)) {
        snprintf(instead, sizeof(instead), "remove it"); /* one is enough */
    } else if (device.instead[0]) {
        snprintf(instead, sizeof(instead), "%s", device.instead);
    }
    if (!device.value[0]) {
        kmr_check_say(check, true, node, name,
                      "without %s= it becomes QEMU's %s, %s: %s", device.attr,
                      device.type, why, instead);
    } else if (strcmp(device.value, device.type) == 0) {
        kmr_check_say(check, true, node, name, "%s='%s': %s: %s", device.attr,
                      device.value, why, instead);
    } else {
        kmr_check_say(check, true, node, name, "%s='%s' is QEMU's %s: %s: %s",
                      device.attr, device.value, device.type, why, instead);
    }
}

/* ---- network cards ---- */

static void check_vhost(struct kmr_check *check, const xmlNode *nic,
                        const char *name)
{
    const xmlNode *driver = kmr_xml_child(nic, "driver");

    if (kmr_xml_prop_is(driver, "name", "qemu")) {
        return;
    }
    kmr_check_say(check, true, driver ? driver : nic, name,
                  "vhost sends from the kernel, so its packets can't be held: "
                  "%s",
                  driver ? "say name='qemu'" : "write <driver name='qemu'/>");
}

static void check_interface(struct kmr_check *check, const xmlNode *nic)
{
    static const char *const kinds[] = { "bridge",   "network", "direct",
                                         "ethernet", "user",    NULL };
    char name[KMR_CHECK_LABEL_MAX], type[KMR_CHECK_VALUE_MAX],
        model[KMR_CHECK_VALUE_MAX], network[KMR_CHECK_VALUE_MAX];

    kmr_check_label("interface", nic, "mac", "address", name);
    if (!kmr_xml_prop(nic, "type", type, sizeof(type))) {
        snprintf(type, sizeof(type), "user"); /* as libvirt takes it */
    }
    if (!g_strv_contains(kinds, type)) {
        kmr_check_say(check, true, nic, name,
                      "type='%s': its packets can't be held, or that was not "
                      "tried: say type='bridge', and write <source "
                      "bridge='br0'/> (your bridge), <model type='virtio'/> "
                      "and <driver name='qemu'/>",
                      type);
        return;
    }
    if (kmr_xml_child(nic, "teaming")) {
        kmr_check_say(check, true, nic, name,
                      "<teaming> is for a passed-through card: remove "
                      "<teaming>");
    }
    if (strcmp(type, "user") == 0) {
        kmr_check_say(check, false, nic, name,
                      "type='user': its connections end at a takeover: use a "
                      "bridge where the guest serves others");
    } else if (strcmp(type, "network") == 0) {
        kmr_xml_prop(kmr_xml_child(nic, "source"), "network", network,
                     sizeof(network));
        kmr_check_say(check, false, nic, name,
                      "if the network '%s' has NAT, as libvirt's own has, "
                      "connections through it end at a takeover: use a bridge "
                      "to the LAN",
                      network);
    } else if (strcmp(type, "direct") == 0) {
        kmr_check_say(check, false, nic, name,
                      "type='direct' was not tried with Kemari: use a bridge");
    }
    check_type(check, nic, name);
    if (kmr_xml_prop(kmr_xml_child(nic, "model"), "type", model,
                     sizeof(model)) &&
        strncmp(model, "virtio", strlen("virtio")) == 0 &&
        strcmp(type, "user") != 0) {
        check_vhost(check, nic, name);
    }
}

/* ---- screens and sound ---- */

static void check_graphics(struct kmr_check *check, const xmlNode *graphics)
{
    const xmlNode *devices = graphics->parent;
    char type[KMR_CHECK_VALUE_MAX];
    bool other = false;

    kmr_xml_prop(graphics, "type", type, sizeof(type));
    if (strcmp(type, "vnc") == 0) {
        return;
    }
    for (const xmlNode *n = devices->children; n; n = n->next) {
        /* where none is VNC the first one is made that */
        other |= kmr_xml_is(n, "graphics") &&
                 (kmr_xml_prop_is(n, "type", "vnc") ||
                  (n != graphics && kmr_xml_line(n) < kmr_xml_line(graphics)));
    }
    kmr_check_say(check, true, graphics, "graphics",
                  "type='%s': Kemari's emulator has only VNC: %s", type,
                  other ? "remove it"
                        : "write <graphics type='vnc' autoport='yes'/> "
                          "instead");
}

static void check_video(struct kmr_check *check, const xmlNode *video)
{
    const xmlNode *model = kmr_xml_child(video, "model");
    /* libvirt takes them for other cards only */
    static const char *const others[] = { "ram", "vgamem", "vram64" };
    char value[KMR_CHECK_VALUE_MAX];

    if (has_twin(video, true)) {
        kmr_check_say(check, true, video, "video",
                      "a second screen was not tried with Kemari: remove it");
        return;
    }
    check_type(check, video, "video");
    if (!kmr_xml_prop_is(model, "type", "vga")) {
        return;
    }
    for (size_t i = 0; i < G_N_ELEMENTS(others); i++) {
        if (kmr_xml_prop(model, others[i], value, sizeof(value))) {
            kmr_check_say(check, true, video, "video",
                          "libvirt does not take %s= for type='vga': write "
                          "<video><model type='vga'/></video> instead",
                          others[i]);
            return;
        }
    }
    if (kmr_xml_prop(model, "heads", value, sizeof(value)) &&
        strcmp(value, "1") != 0) {
        kmr_check_say(check, true, video, "video",
                      "type='vga' has one screen only: write <video><model "
                      "type='vga'/></video> instead");
    }
}

/* Others may name it by its id, so that it stays. */
static void check_audio(struct kmr_check *check, const xmlNode *audio)
{
    char id[KMR_CHECK_VALUE_MAX];

    if (kmr_xml_prop_is(audio, "type", "none")) {
        return;
    }
    if (!kmr_xml_prop(audio, "id", id, sizeof(id))) {
        snprintf(id, sizeof(id), "1");
    }
    kmr_check_say(check, true, audio, "audio",
                  "sound can't be protected: write <audio id='%s' "
                  "type='none'/> instead",
                  id);
}

/* ---- controllers ---- */

static bool same_usb(const xmlNode *node, const char *index)
{
    char value[KMR_CHECK_VALUE_MAX];

    if (!kmr_xml_is(node, "controller") ||
        !kmr_xml_prop_is(node, "type", "usb")) {
        return false;
    }
    if (!kmr_xml_prop(node, "index", value, sizeof(value))) {
        snprintf(value, sizeof(value), "0");
    }
    return strcmp(value, index) == 0;
}

/* A USB 2 controller is written as up to four of one index, whose companions
 * are nothing by themselves: one finding for all. true: it was one of those. */
static bool check_companions(struct kmr_check *check, const xmlNode *node)
{
    char index[KMR_CHECK_VALUE_MAX];
    unsigned all = 0;

    if (!kmr_xml_prop(node, "index", index, sizeof(index))) {
        snprintf(index, sizeof(index), "0");
    }
    if (!same_usb(node, index)) {
        return false;
    }
    for (const xmlNode *n = node->parent->children; n; n = n->next) {
        if (same_usb(n, index)) {
            if (all++ == 0 && n != node) {
                return true; /* told with the first */
            }
        }
    }
    if (all == 1) {
        return false;
    }
    kmr_check_say(check, true, node, "controller",
                  "%u USB controllers share index='%s', and one alone can be "
                  "protected: write <controller type='usb' index='%s' "
                  "model='qemu-xhci' ports='15'/> instead of all %u",
                  all, index, index, all);
    return true;
}

static void check_controller(struct kmr_check *check, const xmlNode *node)
{
    const xmlNode *driver = kmr_xml_child(node, "driver");
    char value[KMR_CHECK_VALUE_MAX];

    if (check_companions(check, node)) {
        return;
    }
    if (kmr_xml_prop(driver, "iothread", value, sizeof(value))) {
        kmr_check_say(check, true, driver, "controller",
                      "an iothread of a controller can't be protected yet: "
                      "remove iothread=");
    }
    check_type(check, node, "controller");
}

/* ---- serial lines and others that QEMU connects with something ---- */

static void check_backend(struct kmr_check *check, const xmlNode *node,
                          const char *name)
{
    static const char *const kinds[] = { "dev", "file", "null", "pipe", "pty",
                                         "tcp", "udp",  "unix", NULL };
    char type[KMR_CHECK_VALUE_MAX];

    if (kmr_xml_prop(node, "type", type, sizeof(type)) &&
        !g_strv_contains(kinds, type)) {
        kmr_check_say(check, true, node, name,
                      "type='%s' is for SPICE, or was not tried: remove it",
                      type);
        return;
    }
    check_type(check, node, name);
}

/* ---- all of them ---- */

/* Elements whose mere presence is an error, and why: what they lead to depends
 * on the host, or is in no emulator that qemu-patches/build makes. */
static const struct {
    const char *element;
    const char *why;
} refused[] = {
    { "hostdev", "a host device's state can't be copied: remove it" },
    { "redirdev", "a redirected USB device's state can't be copied: "
                  "remove it" },
    { "filesystem", "a shared directory is changed without being held, so put "
                    "the data on a virtio disk: remove it" },
    { "tpm", "a TPM's state can't be held: remove it" },
    { "vsock", "vhost-vsock talks to this host only and bypasses QEMU: "
               "remove it" },
    { "smartcard", "a smart card's state can't be copied: remove it" },
    { "nvram", "that is another architecture's: remove it" },
    { "lease", "one node at a time can have it, and the standby starts while "
               "the primary runs: remove it" },
    { "pstore", "the guest's error records go into a file of this host at "
                "once: remove it" },
};

/* Those that are no device of the guest's. */
static const char *const plain[] = { "emulator", "redirfilter", NULL };

static bool check_refused(struct kmr_check *check, const xmlNode *node)
{
    for (size_t i = 0; i < G_N_ELEMENTS(refused); i++) {
        if (kmr_xml_is(node, refused[i].element)) {
            kmr_check_say(check, true, node, refused[i].element, "%s",
                          refused[i].why);
            return true;
        }
    }
    return false;
}

void kmr_check_device(struct kmr_check *check, const xmlNode *node)
{
    const char *name = (const char *)node->name;
    struct kmr_device_map device;

    if (g_strv_contains(plain, name) || check_refused(check, node)) {
        return;
    }
    kmr_check_driver(check, node, name);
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
    } else if (kmr_xml_is(node, "serial") || kmr_xml_is(node, "parallel") ||
               kmr_xml_is(node, "console") || kmr_xml_is(node, "channel")) {
        check_backend(check, node, name);
    } else if (kmr_device_map_find(node, &device)) {
        check_type(check, node, name);
    } else {
        kmr_check_say(check, true, node, name,
                      "this version of Kemari does not know <%s>: remove it",
                      name);
    }
}
