/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads a <disk> into a value. See disk.h. */
#include "kemarictl/disk/disk.h"

#include "hypervisor/domxml_disks.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/scratch.h"

/* Returns an attribute exactly as it is, or NULL if it is missing or empty. */
static const char *attribute(const xmlNode *node, const char *name)
{
    char *value = node ? (char *)xmlGetNoNsProp(node, BAD_CAST name) : NULL;

    kmr_ctl_keep(value, xmlFree);
    return value && *value ? value : NULL;
}

static enum kmr_ctl_disk_kind read_kind(const xmlNode *source)
{
    const char *protocol = attribute(source, "protocol");

    if (attribute(source, "file")) {
        return KMR_CTL_DISK_FILE;
    }
    if (attribute(source, "dev")) {
        return KMR_CTL_DISK_BLOCK;
    }
    if (g_strcmp0(protocol, "nbd") == 0) {
        return KMR_CTL_DISK_NBD;
    }
    if (g_strcmp0(protocol, "rbd") == 0) {
        return KMR_CTL_DISK_RBD;
    }
    if (protocol) {
        return KMR_CTL_DISK_NETWORK;
    }
    return kmr_xml_find(source, "@volume | @dir | @path | @type")
               ? KMR_CTL_DISK_OTHER
               : KMR_CTL_DISK_EMPTY;
}

static void add_exports(GStrvBuilder *names, const xmlNode *source)
{
    const char *name = kmr_ctl_xml_str(source, "@name");
    const char *suffix = *name ? kmr_ctl_text("/%s", name) : "";

    /* Without a <host>, ceph.conf names the monitors. */
    if (!kmr_xml_child(source, "host")) {
        const char *config =
            kmr_ctl_xml_str(source,
                            "config/@file[.!='" KMR_CTL_DISK_CEPH_CONF "']");

        g_strv_builder_add(names,
                           kmr_ctl_text("the export %s%s%s%s",
                                        attribute(source, "protocol"), suffix,
                                        *config ? " of " : "", config));
    }
    KMR_XML_EACH(host, source, "host") {
        const char *port =
            kmr_ctl_xml_str(host, "@port[.!=" KMR_CTL_DISK_NBD_PORT "]");

        g_strv_builder_add(names,
                           kmr_ctl_text("the export %s%s%s%s",
                                        kmr_ctl_xml_str(host,
                                                        "@name | @socket"),
                                        *port ? ":" : "", port, suffix));
    }
}

static char **read_identity(const char *path, const xmlNode *source)
{
    g_autoptr(GStrvBuilder) names = g_strv_builder_new();

    if (path) {
        /* "/a//b" and "/a/./b" are one file. */
        g_autofree char *plain = g_canonicalize_filename(path, "/");

        g_strv_builder_add(names, kmr_ctl_text("the image %s", plain));
    } else if (attribute(source, "protocol")) {
        add_exports(names, source);
    } else if (attribute(source, "volume")) {
        g_strv_builder_add(names, kmr_ctl_text("the volume %s/%s",
                                               kmr_ctl_xml_str(source, "@pool"),
                                               attribute(source, "volume")));
    }
    return g_strv_builder_end(names);
}

/* Fills in all that describes the images of `disk`. */
static void read_images(struct kmr_ctl_disk *disk)
{
    KMR_CTL_SCRATCH_SCOPE;
    const xmlNode *source = kmr_xml_child(disk->element, "source");
    xmlNode *below = kmr_xml_child(disk->element, "backingStore");
    const char *format =
        kmr_ctl_xml_str(disk->element, "driver/@type | format/@type");

    disk->kind = read_kind(source);
    disk->path = g_strdup(
        attribute(source, disk->kind == KMR_CTL_DISK_FILE ? "file" : "dev"));
    disk->format = g_strdup(*format ? format : "raw");
    disk->identity = read_identity(disk->path, source);
    /* An empty <backingStore> ends the chain. */
    if (kmr_xml_child(below, "source")) {
        disk->backing = g_new0(struct kmr_ctl_disk, 1);
        disk->backing->target = g_strdup(disk->target);
        disk->backing->element = below;
        read_images(disk->backing);
    }
}

static void free_images(struct kmr_ctl_disk *disk)
{
    g_free(disk->path);
    g_free(disk->format);
    g_strfreev(disk->identity);
    kmr_ctl_disk_free(g_steal_pointer(&disk->backing));
}

struct kmr_ctl_disk *kmr_ctl_disk_new(xmlNode *element)
{
    KMR_CTL_SCRATCH_SCOPE;
    struct kmr_ctl_disk *disk = g_new0(struct kmr_ctl_disk, 1);

    disk->element = element;
    disk->target = g_strdup(kmr_ctl_xml_str(element, "target/@dev"));
    disk->writable = kmr_domxml_is_writable(element);
    disk->is_tpm = kmr_domxml_tpm_is_image(element);
    read_images(disk);
    return disk;
}

void kmr_ctl_disk_free(struct kmr_ctl_disk *disk)
{
    if (disk) {
        free_images(disk);
        g_free(disk->target);
        g_free(disk);
    }
}

struct kmr_ctl_disk *kmr_ctl_disk_read(xmlNode *element)
{
    return kmr_ctl_keep(kmr_ctl_disk_new(element),
                        (GDestroyNotify)kmr_ctl_disk_free);
}

const char *kmr_ctl_disk_uses(const struct kmr_ctl_disk *disk,
                              const struct kmr_ctl_disk *image)
{
    KMR_CTL_EACH_LAYER(layer, disk) {
        for (char **name = image->identity; *name; name++) {
            if (g_strv_contains((const char *const *)layer->identity, *name)) {
                return *name;
            }
        }
    }
    return NULL;
}

void kmr_ctl_disk_set_source(struct kmr_ctl_disk *disk,
                             enum kmr_ctl_disk_kind kind, const char *path,
                             const char *format)
{
    bool is_file = kind == KMR_CTL_DISK_FILE;
    xmlNode *source = kmr_xml_ensure_child(disk->element, "source");

    /* The old source's <seclabel> and <reservations> still apply. */
    kmr_xml_drop_all(disk->element,
                     "backingStore | auth | source/@*[name()!='startupPolicy'] "
                     "| source/*[not(self::seclabel or self::reservations)]");
    kmr_xml_set(disk->element, "type", is_file ? "file" : "block");
    kmr_xml_set(source, is_file ? "file" : "dev", path);
    if (format) {
        kmr_xml_set(kmr_xml_ensure_child(disk->element, "driver"), "type",
                    format);
    }
    free_images(disk);
    read_images(disk);
}
