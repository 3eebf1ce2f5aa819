/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Adapts the settings of devices that a guest cannot see. */
#include "hypervisor/domxml_backends.h"

#include <errno.h>
#include <netdb.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"

static void set(xmlNode *node, const char *attr, const char *value)
{
    xmlSetProp(node, BAD_CAST attr, BAD_CAST value);
}

/* ---- Disks ---- */

/*
 * A completed write to a shared disk must not stay in the host's page cache. A
 * replica only has to honor flushes.
 *
 * The mode also tells the guest whether its disk has a write cache. Only
 * 'writethrough' and 'directsync' have none, and each change preserves that.
 */
static void derive_cache(xmlNode *driver, bool replicated)
{
    if (!replicated) {
        bool write_through = kmr_xml_prop_is(driver, "cache", "writethrough") ||
                             kmr_xml_prop_is(driver, "cache", "directsync");

        set(driver, "cache", write_through ? "directsync" : "none");
    } else if (kmr_xml_prop_is(driver, "cache", "unsafe")) {
        set(driver, "cache", "writeback");
    } else if (!kmr_xml_find(driver, "@cache[.!='default']")) {
        set(driver, "cache", "none");
    }
}

/*
 * The exit of a process waits for its native AIO. With io_uring, or with
 * threads on NFS, a killed QEMU's write may follow those of the new primary.
 * Any file may be on NFS. Native AIO needs a local path and O_DIRECT.
 */
static void derive_io(const xmlNode *disk, xmlNode *driver)
{
    if (kmr_xml_prop_is(disk, "type", "block") &&
        kmr_xml_prop_is(driver, "io", "threads")) {
        return;
    }
    if (!kmr_xml_prop_is(disk, "type", "network") &&
        kmr_xml_find(driver, "@cache[.='none' or .='directsync']")) {
        set(driver, "io", "native");
    } else {
        kmr_xml_drop_all(driver, "@io");
    }
}

static void derive_disk(xmlNode *disk, bool replicated)
{
    xmlNode *driver = kmr_xml_child(disk, "driver");
    char id[16];

    /* A checkpoint can park one IOThread for each disk. */
    if (kmr_xml_prop(kmr_xml_find(driver, "iothreads/iothread"), "id", id,
                     sizeof(id))) {
        set(driver, "iothread", id);
    }
    /* With copy-on-read, a read would cause a write that is not held. */
    kmr_xml_drop_all(driver, "iothreads | @copy_on_read");
    if (!kmr_domxml_is_writable(disk)) {
        return;
    }
    if (!driver) {
        driver = kmr_xml_ensure_child(disk, "driver");
        set(driver, "name", "qemu");
        set(driver, "type", "raw");
    }
    set(driver, "error_policy", "stop");
    set(driver, "rerror_policy", "stop");
    derive_cache(driver, replicated);
    derive_io(disk, driver);
}

/* ---- Other devices ---- */

/* libvirt defaults to vhost-net, which bypasses QEMU's output buffer. */
static void derive_nic(xmlNode *nic)
{
    if (kmr_xml_find(nic, "model[starts-with(@type, 'virtio')]") &&
        !kmr_xml_prop_is(nic, "type", "user")) {
        set(kmr_xml_ensure_child(nic, "driver"), "name", "qemu");
    }
}

/* A sound server belongs to a login session on one host. */
static void derive_audio(xmlNode *audio)
{
    if (kmr_xml_find(audio, "@type[.!='none' and .!='spice']")) {
        kmr_xml_drop_all(audio, "* | @*[name()!='id']");
        set(audio, "type",
            kmr_xml_find(audio, "../graphics[@type='spice']") ? "spice"
                                                              : "none");
    }
}

void kmr_domxml_backends_derive(xmlNode *device, bool replicated)
{
    if (kmr_xml_is(device, "disk")) {
        derive_disk(device, replicated);
    } else if (kmr_xml_is(device, "interface")) {
        derive_nic(device);
    } else if (kmr_xml_is(device, "audio")) {
        derive_audio(device);
    } else if (kmr_xml_is(device, "controller")) {
        /* A checkpoint cannot park the IOThreads of virtio-scsi. */
        kmr_xml_drop_all(device, "driver/@iothread | driver/iothreads");
    } else if (kmr_xml_is(device, "channel")) {
        /*
         * A live XML names a socket in the directory of one QEMU process.
         * libvirt recognizes only the paths that its own version generates.
         */
        kmr_xml_drop_all(
            device, "source[contains(@path, '/run/libvirt/qemu/channel/') or "
                    "contains(@path, '/qemu/channel/target/domain-')]");
    }
}

/* ---- Displays ---- */

/* Returns the result of binding to a numeric address and port: 0 or -errno. */
static int try_bind(const char *address, const char *port)
{
    const struct addrinfo hints = { .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV,
                                    .ai_socktype = SOCK_STREAM };
    struct addrinfo *info;
    int fd, on = 1, err = 0;

    if (getaddrinfo(address, port, &hints, &info) != 0) {
        return -EINVAL;
    }
    fd = socket(info->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0 ||
        setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) < 0 ||
        bind(fd, info->ai_addr, info->ai_addrlen) < 0) {
        err = -errno;
    }
    if (fd >= 0) {
        close(fd);
    }
    freeaddrinfo(info);
    return err;
}

/* libvirt gives a port to one domain only, whatever their addresses are. */
static bool port_in_use(const xmlNode *graphics, const char *attr)
{
    char port[16];

    return kmr_xml_prop(graphics, attr, port, sizeof(port)) && atoi(port) > 0 &&
           (try_bind("0.0.0.0", port) == -EADDRINUSE ||
            try_bind("::", port) == -EADDRINUSE);
}

static void fit_display(xmlNode *graphics)
{
    static const char *const ports[] = { "port", "tlsPort", "websocket" };
    static const char addresses[] = "@listen | listen/@address";
    g_autofree char *address = kmr_xml_text(kmr_xml_find(graphics, addresses));

    if (address && try_bind(address, "0") == -EADDRNOTAVAIL) {
        kmr_xml_drop_all(graphics, addresses);
    }
    for (size_t i = 0; i < G_N_ELEMENTS(ports); i++) {
        if (port_in_use(graphics, ports[i])) {
            /* autoport='no' would overrule the -1, which means "choose". */
            kmr_xml_drop_all(graphics, "@autoport[.='no']");
            set(graphics, ports[i], "-1");
        }
    }
}

void kmr_domxml_backends_fit_displays(xmlNode *root)
{
    for (xmlNode *n = xmlFirstElementChild(kmr_xml_child(root, "devices")); n;
         n = xmlNextElementSibling(n)) {
        if (kmr_xml_is(n, "graphics")) {
            fit_display(n);
        }
    }
}

/* ---- NIC settings that a takeover would lose ---- */

const char *kmr_domxml_backends_unsupported_nic(const xmlNode *node)
{
    static const struct {
        const char *name, *condition;
    } settings[] = {
        { "an 802.1Qbg or 802.1Qbh <virtualport>",
          ".//virtualport[starts-with(@type, '802.1Qb')]" },
        { "macvtap in passthrough mode",
          "(source | forward)/@mode='passthrough'" },
        { "macvtap with trustGuestRxFilters",
          "(. | portgroup)/@trustGuestRxFilters='yes' and "
          "(@type='direct' or (forward and not(bridge)))" },
        { "a network of passed-through NICs", "forward/@mode='hostdev'" },
        { "an <ip> or <route> in <source>", "source/ip or source/route" },
        { "macTableManager='libvirt'", "bridge/@macTableManager='libvirt'" },
    };

    for (size_t i = 0; i < G_N_ELEMENTS(settings); i++) {
        g_autofree char *path =
            g_strdup_printf("(. | interface)[%s]", settings[i].condition);

        if (kmr_xml_find(node, path)) {
            return settings[i].name;
        }
    }
    return NULL;
}
