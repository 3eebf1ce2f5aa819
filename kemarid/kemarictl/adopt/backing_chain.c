/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads a linked clone's chain from its images. See backing_chain.h. */
#include "kemarictl/adopt/backing_chain.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/safepath.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/storage_mode.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/scratch.h"
#include "storage/image.h"

#define DEPTH_MAX 200 /* libvirt's limit */

/* A control character could hide a part of the report. */
static bool is_printable(const char *text)
{
    if (!g_utf8_validate(text, -1, NULL)) {
        return false;
    }
    for (const char *c = text; *c; c = g_utf8_next_char(c)) {
        if (!g_unichar_isprint(g_utf8_get_char(c))) {
            return false;
        }
    }
    return true;
}

/* Returns why the base that `header` names is unacceptable, or NULL. */
static const char *find_objection(const struct kmr_qcow2 *header)
{
    const char *name = header->backing, *format = header->backing_format;

    if (!name[0] || !is_printable(name)) {
        return "its name is not printable";
    }
    /* QEMU takes a colon before the first slash for a protocol, as in nbd:. */
    if (name[strcspn(name, ":/")] == ':') {
        return "it is not a local file";
    }
    /* A guest can make a raw image look like any other format. */
    if (strcmp(format, "raw") != 0 && strcmp(format, "qcow2") != 0) {
        return "the header does not record its format as raw or qcow2";
    }
    return NULL;
}

/* Appends the base that `header` names to `layer`, or returns why not. */
static const char *add_base(xmlNode *layer, const char *overlay,
                            const struct kmr_qcow2 *header, GString *report)
{
    g_autofree char *directory = g_path_get_dirname(overlay);
    g_autofree char *path =
        g_build_filename(header->backing[0] == '/' ? "" : directory,
                         header->backing, NULL);
    KMR_CTL_FD_AUTO int fd = kmr_safepath_open(path, O_PATH);
    struct stat status;

    if (fd < 0) {
        return fd == -ELOOP ? "it " KMR_SAFEPATH_REFUSED : strerror(-fd);
    }
    g_autofree char *real = realpath(path, NULL);

    if (!real || fstat(fd, &status) != 0) {
        return strerror(errno);
    }
    if (!S_ISREG(status.st_mode) && !S_ISBLK(status.st_mode)) {
        return "it is neither a file nor a block device";
    }
    bool is_device = S_ISBLK(status.st_mode);
    xmlNode *base = xmlNewChild(layer, NULL, BAD_CAST "backingStore", NULL);

    kmr_xml_set(base, "type", is_device ? "block" : "file");
    kmr_xml_set(kmr_xml_ensure_child(base, "format"), "type",
                header->backing_format);
    /* A device keeps its link, because only that is the same on all hosts. */
    kmr_xml_set(kmr_xml_ensure_child(base, "source"),
                is_device ? "dev" : "file", is_device ? path : real);
    g_string_append_printf(report, "%-8s %s is based on %s (%s)\n", "chain",
                           overlay, real, header->backing_format);
    return NULL;
}

/* Reads the header of `layer`. Returns true if only that names a base. */
static bool has_undeclared_base(const struct kmr_ctl_disk *layer,
                                const char *path, struct kmr_qcow2 *ret_header)
{
    if (kmr_xml_child(layer->element, "backingStore") || !path ||
        strcmp(layer->format, "qcow2") != 0) {
        return false;
    }
    return kmr_image_qcow2_header(path, ret_header) == 0 &&
           ret_header->has_backing;
}

/*
 * Walks down the chain of `disk`, and adds each undeclared base. It stops at an
 * objection, and the later check of the domain refuses the incomplete chain.
 */
static void complete_disk(const struct kmr_ctl_disk *disk, GString *report)
{
    g_autoptr(GHashTable) seen = g_hash_table_new(g_str_hash, g_str_equal);
    const struct kmr_ctl_disk *layer = disk;

    for (unsigned depth = 0; layer && depth < DEPTH_MAX; depth++) {
        const char *path = kmr_ctl_storage_mode_find_path(layer);
        bool repeats = path && !g_hash_table_add(seen, (char *)path);
        struct kmr_qcow2 header;

        if (!has_undeclared_base(layer, path, &header)) {
            layer = layer->backing;
            continue;
        }
        const char *objection =
            repeats ? "the chain is a loop" : find_objection(&header);

        if (!objection) {
            objection = add_base(layer->element, path, &header, report);
        }
        if (objection) {
            g_autofree char *name = g_strescape(header.backing, NULL);

            g_string_append_printf(report,
                                   "%-8s %s cannot be based on %s: %s\n",
                                   "ERROR", path, name, objection);
            return;
        }
        /* Only the XML has the new base yet, so the layer is parsed again. */
        layer = kmr_ctl_disk_read(layer->element)->backing;
    }
}

kmr_err kmr_ctl_backing_chain_complete(struct kmr_ctl_domain *domain,
                                       GString *report)
{
    KMR_CTL_EACH_DISK(disk, domain) {
        complete_disk(disk, report);
    }
    return kmr_ctl_domain_refresh(domain);
}

void kmr_ctl_backing_chain_plan(struct kmr_ctl_plan *plan, const char *vm)
{
    KMR_CTL_PLAN(plan, KMR_CTL_RISK, .option = KMR_CTL_BACKING_CHAIN_ALLOW,
                 .text = "Only the images' headers name the backing chain, and "
                         "a compromised guest can change those. The guest can "
                         "read each base, and each host gets a copy.",
                 .refusal =
                     kmr_ctl_text("%s was not adopted; if the chain is "
                                  "right, add " KMR_CTL_BACKING_CHAIN_ALLOW,
                                  vm));
}
