/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps libvirt from opening files that a domain's XML does not name. */
#include "hypervisor/domfile_guard.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/domxml_disks.h"
#include "storage/image.h"
#include "common/safepath.h"
#include "hypervisor/xmltree.h"

/* libvirt keeps the UEFI variables here if the XML names no file. */
#define DEFAULT_NVRAM "/var/lib/libvirt/qemu/nvram/%s_VARS.fd"

struct walk {
    bool starting;
    kmr_domfile_guard_cb report;
    void *user;
    unsigned errors;
};

G_GNUC_PRINTF(3, 4)
static void refuse(struct walk *walk, const xmlNode *node, const char *format,
                   ...)
{
    g_autofree char *text = NULL;
    va_list args;

    va_start(args, format);
    text = g_strdup_vprintf(format, args);
    va_end(args);
    walk->errors++;
    walk->report(node, text, walk->user);
}

/* Refuses a path with an untrusted symbolic link. Other errors are left to
 * libvirt, which creates some of these files. */
static void check_path(struct walk *walk, const xmlNode *node, const char *path)
{
    int fd = path && path[0] == '/' ? kmr_safepath_open(path, O_PATH) : -ENOENT;

    if (fd >= 0) {
        close(fd);
    } else if (fd == -ELOOP) {
        refuse(walk, node, "%s " KMR_SAFEPATH_REFUSED, path);
    }
}

/* Checks every attribute and text below `node` that looks like an absolute
 * path. This also covers elements that libvirt may add in the future. */
static void check_paths(struct walk *walk, const xmlNode *node)
{
    bool leaf = true;

    if (!node) {
        return;
    }
    for (const xmlAttr *attr = node->properties; attr; attr = attr->next) {
        char path[PATH_MAX];

        kmr_xml_prop(node, (const char *)attr->name, path, sizeof(path));
        check_path(walk, node, path);
    }
    for (const xmlNode *child = node->children; child; child = child->next) {
        if (child->type == XML_ELEMENT_NODE) {
            leaf = false;
            check_paths(walk, child);
        }
    }
    if (leaf) {
        g_autofree char *text = kmr_xml_text(node);

        check_path(walk, node, text);
    }
}

/*
 * Compares an image's header with its <disk> or <backingStore> element.
 *
 * `below` is the next element of the chain; an empty <backingStore/> ends it.
 * `walk->starting` is true before a start, and false for `kemarictl check`.
 */
static void check_layer(struct walk *walk, xmlNode *layer)
{
    const xmlNode *source = kmr_xml_child(layer, "source");
    const xmlNode *below = kmr_xml_child(layer, "backingStore");
    bool top = kmr_xml_is(layer, "disk");
    char path[PATH_MAX], format[16];
    struct kmr_qcow2 header = { 0 };
    int err = -ENOTSUP;

    kmr_xml_prop(kmr_xml_child(layer, top ? "driver" : "format"), "type",
                 format, sizeof(format));
    /* A raw image, which is the default for a <disk>, has no header. */
    if (strcmp(format, "raw") == 0 || (top && !format[0])) {
        return;
    }
    /* Only qcow2 is parsed. Other formats and volumes keep -ENOTSUP. */
    if (kmr_xml_prop(source, "file", path, sizeof(path)) ||
        kmr_xml_prop(source, "dev", path, sizeof(path))) {
        if (strcmp(format, "qcow2") == 0) {
            err = kmr_image_qcow2_header(path, &header);
        } else if (access(path, F_OK) < 0) {
            err = -errno;
        }
    } else if (!kmr_xml_prop(source, "volume", path, sizeof(path))) {
        return; /* The drive is empty, or only QEMU opens it, as with NBD. */
    } else if (!walk->starting) {
        return; /* `kemarictl check` refuses all volumes itself. */
    }
    if (err == -ENOENT && !walk->starting) {
        return;
    }
    /*
     * Refuse an image that is missing, behind an untrusted link or in the wrong
     * format, or whose header names a file that the XML does not. An unread
     * header is acceptable only if the XML says what is below the image.
     */
    if (err == -ENOENT || err == -ELOOP || err == -EBADMSG) {
        refuse(walk, layer, "%s: %s", path,
               err == -EBADMSG ? "not in qcow2 format" : strerror(-err));
    } else if (err && !below) {
        refuse(walk, layer,
               "cannot tell whether %s has a backing image (%s): list its "
               "whole chain in the XML, and end it with <backingStore/>",
               path, strerror(-err));
    } else if (header.data_file) {
        refuse(walk, layer,
               "%s names an external data file, which is not supported: if "
               "you did not create the image that way, restore it from a "
               "backup",
               path);
    } else if (header.has_backing && !kmr_xml_child(below, "source")) {
        refuse(walk, layer,
               "%s names a backing image, but the XML does not: if "
               "you made this overlay, name its base in "
               "<backingStore>",
               path);
    } else if (walk->starting && !below) {
        xmlNewChild(layer, NULL, BAD_CAST "backingStore", NULL);
    }
}

/* Refuses a start with storage behind a Unix socket. `kemarictl check` has its
 * own message for this case. */
static void check_transport(struct walk *walk, const xmlNode *disk)
{
    const xmlNode *host = kmr_xml_child(kmr_xml_child(disk, "source"), "host");

    if (walk->starting && kmr_domxml_is_writable(disk) &&
        kmr_xml_prop_is(host, "transport", "unix")) {
        refuse(walk, host,
               "a storage server behind a unix socket is local to this host, "
               "and may still write after another node has taken over: use "
               "<host name='ADDRESS'/> with one server for all nodes");
    }
}

/*
 * Checks all paths and, only if they are safe to open, each image of each
 * disk's backing chain. Returns the number of errors.
 */
static unsigned walk_domain(struct walk *walk, const xmlNode *root)
{
    const xmlNode *os = kmr_xml_child(root, "os");
    const xmlNode *devices = kmr_xml_child(root, "devices");
    g_autofree char *name = kmr_xml_text(kmr_xml_child(root, "name"));
    g_autofree char *nvram = kmr_xml_text(kmr_xml_child(os, "nvram"));

    if (name && !nvram) {
        nvram = g_strdup_printf(DEFAULT_NVRAM, name);
        check_path(walk, root, nvram);
    }
    check_paths(walk, os);
    check_paths(walk, devices);
    if (walk->errors > 0 || !devices) {
        return walk->errors;
    }
    for (xmlNode *node = devices->children; node; node = node->next) {
        check_transport(walk, node);
        for (xmlNode *layer = kmr_xml_is(node, "disk") ? node : NULL; layer;
             layer = kmr_xml_child(layer, "backingStore")) {
            check_layer(walk, layer);
        }
    }
    return walk->errors;
}

unsigned kmr_domfile_guard_check(const xmlNode *root,
                                 kmr_domfile_guard_cb report, void *user)
{
    struct walk walk = { .report = report, .user = user };

    return walk_domain(&walk, root);
}

unsigned kmr_domfile_guard_prepare(xmlNode *root, kmr_domfile_guard_cb report,
                                   void *user)
{
    struct walk walk = { .starting = true, .report = report, .user = user };

    return walk_domain(&walk, root);
}
