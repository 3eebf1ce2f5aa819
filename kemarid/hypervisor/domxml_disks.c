/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Matches a domain's disks between the primary's and the standby's node. */
#include "hypervisor/domxml_disks.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <glib.h>

#include "hypervisor/xmltree.h"

#define PATH_MAX_XML 512

/*
 * Returns <kemari:disks>, in which the primary's node has described its disks,
 * or NULL.
 */
static xmlNode *find_annotations(const struct kmr_domxml *dom)
{
    xmlNode *meta =
        kmr_xml_child(xmlDocGetRootElement(kmr_domxml_doc(dom)), "metadata");

    for (xmlNode *n = meta ? meta->children : NULL; n; n = n->next) {
        if (kmr_xml_is_ns(n, KMR_DOMXML_NS, "disks")) {
            return n;
        }
    }
    return NULL;
}

/* Adds all block devices below `node` to `list`, including backing images. */
static void annotate_block_devices(const xmlNode *node, const char *target,
                                   xmlNode *list, kmr_disk_find_fn find)
{
    struct kmr_shareddisk disk;
    char path[PATH_MAX_XML], sectors[32];

    for (const xmlNode *n = node->children; n; n = n->next) {
        if (kmr_xml_is(n, "source") &&
            kmr_xml_prop(n, "dev", path, sizeof(path)) &&
            find(path, NULL, &disk) == 0) {
            xmlNode *item = xmlNewChild(list, list->ns, BAD_CAST "disk", NULL);

            snprintf(sectors, sizeof(sectors), "%" PRIu64, disk.sectors);
            xmlSetProp(item, BAD_CAST "target", BAD_CAST target);
            xmlSetProp(item, BAD_CAST "path", BAD_CAST path);
            xmlSetProp(item, BAD_CAST "id", BAD_CAST disk.id);
            xmlSetProp(item, BAD_CAST "media", BAD_CAST disk.media);
            xmlSetProp(item, BAD_CAST "sectors", BAD_CAST sectors);
        }
        annotate_block_devices(n, target, list, find);
    }
}

/*
 * Adds an image's allocated size. The element's name is part of the protocol.
 */
static void annotate_allocation(const char *target, uint64_t allocated,
                                xmlNode *list)
{
    char bytes[32];
    xmlNode *item;

    snprintf(bytes, sizeof(bytes), "%" PRIu64, allocated);
    item = xmlNewChild(list, list->ns, BAD_CAST "room", NULL);
    xmlSetProp(item, BAD_CAST "target", BAD_CAST target);
    xmlSetProp(item, BAD_CAST "bytes", BAD_CAST bytes);
}

char *kmr_domxml_allocations(const struct kmr_domxml *dom)
{
    const xmlNode *list = find_annotations(dom);
    GString *text = g_string_new("");
    xmlChar *sizes = xmlGetProp(list, BAD_CAST "sizes");
    char target[64], bytes[32];

    for (const xmlNode *n = list ? list->children : NULL; n; n = n->next) {
        if (kmr_xml_is_ns(n, KMR_DOMXML_NS, "room") &&
            kmr_xml_prop(n, "target", target, sizeof(target)) &&
            kmr_xml_prop(n, "bytes", bytes, sizeof(bytes))) {
            g_string_append_printf(text, ",%s=%s", target, bytes);
        }
    }
    g_string_append(text, sizes ? (char *)sizes : "");
    xmlFree(sizes);
    return g_string_free(text, false);
}

int kmr_domxml_annotate_disks(const char *xml, kmr_disk_find_fn find,
                              const char *sizes,
                              kmr_disk_allocation_fn allocation,
                              const void *user, char **ret_text)
{
    struct kmr_domxml *dom;
    xmlNode *root, *meta, *devices, *list;
    char target[64];
    xmlChar *mem = NULL;
    int len = 0, err;

    err = kmr_domxml_read_text(xml, strlen(xml), "libvirt's XML", &dom, NULL);
    if (err) {
        return err;
    }
    root = xmlDocGetRootElement(kmr_domxml_doc(dom));
    list = find_annotations(dom);
    if (list) { /* Drop the list that the previous primary's node wrote. */
        kmr_xml_drop(list);
    }
    meta = kmr_xml_child(root, "metadata");
    if (!meta) {
        meta = xmlNewChild(root, NULL, BAD_CAST "metadata", NULL);
    }
    list = xmlNewChild(meta, NULL, BAD_CAST "disks", NULL);
    xmlSetNs(list, xmlNewNs(list, BAD_CAST KMR_DOMXML_NS, BAD_CAST "kemari"));
    if (sizes) {
        xmlSetProp(list, BAD_CAST "sizes", BAD_CAST sizes);
    }
    devices = kmr_xml_child(root, "devices");
    for (xmlNode *n = devices ? devices->children : NULL; n; n = n->next) {
        if (kmr_xml_is(n, "disk")) {
            kmr_xml_prop(kmr_xml_child(n, "target"), "dev", target,
                         sizeof(target));
            annotate_block_devices(n, target, list, find);
            if (sizes && kmr_domxml_is_writable(n)) {
                annotate_allocation(target, allocation(target, user), list);
            }
        }
    }
    xmlDocDumpMemoryEnc(kmr_domxml_doc(dom), &mem, &len, "UTF-8");
    *ret_text = mem ? strdup((char *)mem) : NULL;
    xmlFree(mem);
    kmr_domxml_free(dom);
    return *ret_text ? 0 : -ENOMEM;
}

static bool is_written(const struct kmr_domxml *dom, const char *device)
{
    const xmlNode *disk = kmr_domxml_next_writable(dom, NULL);

    while (disk &&
           !kmr_xml_prop_is(kmr_xml_child(disk, "source"), "dev", device)) {
        disk = kmr_domxml_next_writable(dom, disk);
    }
    return disk != NULL;
}

/*
 * Returns true if the path in the primary's annotation `remote` leads to a
 * device with the same identifier and size on this node.
 */
static bool is_same_device(const struct kmr_domxml *dom, const xmlNode *remote,
                           kmr_disk_find_fn find, char *ret_why, size_t size)
{
    struct kmr_shareddisk here;
    char target[64], path[PATH_MAX_XML], id[KMR_SHAREDDISK_ID], sectors[32];
    int err;

    kmr_xml_prop(remote, "target", target, sizeof(target));
    kmr_xml_prop(remote, "path", path, sizeof(path));
    kmr_xml_prop(remote, "id", id, sizeof(id));
    kmr_xml_prop(remote, "sectors", sectors, sizeof(sectors));
    err = find(path, NULL, &here);
    if (err) {
        snprintf(ret_why, size,
                 "disk %s: cannot find block device %s on this node: %s",
                 target, path, strerror(-err));
        return false;
    }
    if (strcmp(id, here.id) != 0) {
        snprintf(ret_why, size,
                 "disk %s: %s is a different disk on this node: its "
                 "identifier is '%s', but '%s' on the primary's node; use a "
                 "path under /dev/disk/by-id",
                 target, path, here.id, id);
        return false;
    }
    if (is_written(dom, path) && !kmr_shareddisk_is_identifiable(&here)) {
        snprintf(ret_why, size,
                 "disk %s: %s has no WWID or serial number, so it may be this "
                 "node's own disk; %s",
                 target, path, kmr_shareddisk_id_advice(&here));
        return false;
    }
    if (xmlHasProp(remote, BAD_CAST "media") && is_written(dom, path) &&
        !kmr_xml_prop_is(remote, "media", here.media)) {
        snprintf(ret_why, size,
                 "disk %s: %s is on other disks than on the primary's node, so "
                 "it is a copy; %s",
                 target, path,
                 strcmp(here.what, "DRBD") == 0
                     ? "wait until DRBD is connected and UpToDate"
                     : "attach the right one, or use disks=replicated");
        return false;
    }
    if (strtoull(sectors, NULL, 10) != here.sectors) {
        snprintf(ret_why, size,
                 "disk %s: %s has %" PRIu64 " sectors here, and %s on the "
                 "primary's node: check that it is the same disk, "
                 "and rescan it if it was resized",
                 target, path, here.sectors, sectors);
        return false;
    }
    return true;
}

int kmr_domxml_compare_disks(const struct kmr_domxml *dom,
                             kmr_disk_find_fn find, char *ret_why, size_t size)
{
    const xmlNode *list = find_annotations(dom);

    for (const xmlNode *n = list ? list->children : NULL; n; n = n->next) {
        if (kmr_xml_is_ns(n, KMR_DOMXML_NS, "disk") &&
            !is_same_device(dom, n, find, ret_why, size)) {
            return -ESTALE;
        }
    }
    return 0;
}

bool kmr_domxml_is_writable(const xmlNode *disk)
{
    return kmr_xml_is(disk, "disk") && !kmr_xml_child(disk, "readonly") &&
           !kmr_xml_prop_is(disk, "device", "cdrom") &&
           !kmr_xml_prop_is(disk, "device", "floppy");
}

xmlNode *kmr_domxml_next_writable(const struct kmr_domxml *dom,
                                  const xmlNode *after)
{
    xmlNode *devices =
        kmr_xml_child(xmlDocGetRootElement(kmr_domxml_doc(dom)), "devices");
    xmlNode *node = after ? after->next : devices ? devices->children : NULL;

    while (node && !kmr_domxml_is_writable(node)) {
        node = node->next;
    }
    return node;
}

static void copy_type(xmlNode *to, const xmlNode *from, const char *fallback)
{
    char type[16];

    xmlSetProp(to, BAD_CAST "type",
               BAD_CAST(kmr_xml_prop(from, "type", type, sizeof(type))
                            ? type
                            : fallback));
}

static void copy_child(xmlNode *to, const xmlNode *from, const char *name)
{
    xmlNode *old = kmr_xml_child(to, name), *new = kmr_xml_child(from, name);

    if (old) {
        kmr_xml_drop(old);
    }
    if (new) {
        xmlAddChild(to, xmlDocCopyNode(new, to->doc, 1));
    }
}

static xmlNode *find_os(const struct kmr_domxml *dom)
{
    return kmr_xml_child(xmlDocGetRootElement(kmr_domxml_doc(dom)), "os");
}

/* Makes the standby write the UEFI variables to the file that this node would
 * boot from. If `local` names none, libvirt uses its default in both cases. */
static void copy_nvram(xmlNode *os, const xmlNode *local)
{
    xmlNode *nvram = kmr_xml_child(os, "nvram");
    char template[PATH_MAX_XML];
    bool has_template;

    if (!nvram) {
        return;
    }
    has_template = kmr_xml_prop(nvram, "template", template, sizeof(template));
    copy_child(os, local, "nvram");
    nvram = kmr_xml_child(os, "nvram");
    /* With firmware='efi', only the primary's XML names the template. */
    if (has_template && !xmlHasProp(nvram, BAD_CAST "template")) {
        xmlSetProp(nvram ? nvram
                         : xmlNewChild(os, NULL, BAD_CAST "nvram", NULL),
                   BAD_CAST "template", BAD_CAST template);
    }
}

int kmr_domxml_use_local_disks(struct kmr_domxml *dom,
                               const struct kmr_domxml *local, char *ret_why,
                               size_t size)
{
    for (xmlNode *disk = kmr_domxml_next_writable(dom, NULL); disk;
         disk = kmr_domxml_next_writable(dom, disk)) {
        const xmlNode *local_disk = kmr_domxml_next_writable(local, NULL);
        char target[64];

        kmr_xml_prop(kmr_xml_child(disk, "target"), "dev", target,
                     sizeof(target));
        while (local_disk &&
               !kmr_xml_prop_is(kmr_xml_child(local_disk, "target"), "dev",
                                target)) {
            local_disk = kmr_domxml_next_writable(local, local_disk);
        }
        if (!local_disk) {
            snprintf(ret_why, size,
                     "disk %s is missing in this node's XML of the domain",
                     target);
            return -ENOENT;
        }
        copy_type(disk, local_disk, "file");
        copy_type(kmr_xml_child(disk, "driver"),
                  kmr_xml_child(local_disk, "driver"), "raw");
        copy_child(disk, local_disk, "source");
        copy_child(disk, local_disk, "backingStore");
    }
    copy_nvram(find_os(dom), find_os(local));
    return 0;
}

char *kmr_domxml_reservable_disk(const xmlNode *disk)
{
    const xmlNode *source = kmr_xml_child(disk, "source");
    const xmlNode *host = kmr_xml_child(source, "host");
    char path[PATH_MAX_XML], server[256], port[8];
    g_autofree char *name = NULL;

    if (kmr_xml_child(disk, "shareable")) {
        return NULL;
    }
    if (kmr_xml_prop(source, "dev", path, sizeof(path))) {
        return g_strdup(path);
    }
    if (kmr_xml_prop_is(source, "protocol", "rbd") &&
        kmr_xml_prop(source, "name", path, sizeof(path))) {
        name = g_uri_escape_string(path, "/", false);
        return g_strdup_printf("rbd:%s", name);
    }
    if (!kmr_xml_prop_is(source, "protocol", "nbd") ||
        !kmr_xml_prop(source, "name", path, sizeof(path)) ||
        !kmr_xml_prop(host, "name", server, sizeof(server))) {
        return NULL;
    }
    name = g_uri_escape_string(path, "@", false);
    return g_strdup_printf(
        strchr(server, ':') ? "nbd://[%s]:%s/%s" : "nbd://%s:%s/%s", server,
        kmr_xml_prop(host, "port", port, sizeof(port)) ? port : "10809", name);
}

int kmr_domxml_reservable(const char *xml, char **ret_list, char *ret_why,
                          size_t size)
{
    g_autoptr(GString) list = g_string_new("");
    struct kmr_domxml *dom;
    const xmlNode *disk;
    char target[64], *name;
    int err = kmr_domxml_read_text(xml, strlen(xml), "XML", &dom, NULL);

    if (err) {
        snprintf(ret_why, size, "cannot parse the domain XML: %s",
                 strerror(-err));
        return err;
    }
    disk = kmr_domxml_next_writable(dom, NULL);
    while (disk && (name = kmr_domxml_reservable_disk(disk))) {
        g_string_append_printf(list, "%s\n", name);
        g_free(name);
        disk = kmr_domxml_next_writable(dom, disk);
    }
    if (disk) {
        kmr_xml_prop(kmr_xml_child(disk, "target"), "dev", target,
                     sizeof(target));
        snprintf(ret_why, size,
                 "disk %s: disks=reserved needs a SCSI disk, an RBD image or "
                 "a named NBD export that no other VM uses",
                 target);
        err = -ENOTSUP;
    } else if (list->len == 0) {
        snprintf(ret_why, size,
                 "there is no disk to reserve, which disks=reserved needs: set "
                 "disks=replicated");
        err = -ENOENT;
    } else {
        *ret_list = g_strdup(list->str);
    }
    kmr_domxml_free(dom);
    return err;
}
