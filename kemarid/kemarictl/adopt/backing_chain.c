/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads a linked clone's chain from its images. See backing_chain.h. */
#include "kemarictl/adopt/backing_chain.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/safepath.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/storage_mode.h"
#include "kemarictl/util/fd.h"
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

static const char *find_objection(const struct kmr_qcow2 *header)
{
    const char *name = header->backing, *format = header->backing_format;

    if (!name[0] || !is_printable(name)) {
        return "its name is not printable";
    }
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
    g_autofree char *directory = g_path_get_dirname(overlay), *real = NULL;
    g_autofree char *path =
        g_build_filename(header->backing[0] == '/' ? "" : directory,
                         header->backing, NULL);
    KMR_CTL_FD_AUTO int fd = kmr_safepath_open(path, O_PATH);
    struct stat status;
    xmlNode *base;

    if (fd == -ELOOP) {
        return "it " KMR_SAFEPATH_REFUSED;
    }
    if (fd < 0 || fstat(fd, &status) != 0 || !(real = realpath(path, NULL))) {
        return strerror(fd < 0 ? -fd : errno);
    }
    if (!S_ISREG(status.st_mode) && !S_ISBLK(status.st_mode)) {
        return "it is neither a file nor a block device";
    }
    base = xmlNewChild(layer, NULL, BAD_CAST "backingStore", NULL);
    kmr_xml_set(base, "type", S_ISBLK(status.st_mode) ? "block" : "file");
    kmr_xml_set(kmr_xml_ensure_child(base, "format"), "type",
                header->backing_format);
    /* Only a link to a device is the same on all hosts. */
    kmr_xml_set(kmr_xml_ensure_child(base, "source"),
                S_ISBLK(status.st_mode) ? "dev" : "file",
                S_ISBLK(status.st_mode) ? path : real);
    g_string_append_printf(report, "%-8s %s is based on %s (%s)\n", "chain",
                           overlay, real, header->backing_format);
    return NULL;
}

/* Returns true if a layer from `layer` upward, except itself, has `path`. */
static bool repeats(const xmlNode *layer, const char *path)
{
    char other[PATH_MAX];

    while (kmr_xml_is(layer, "backingStore")) {
        layer = layer->parent;
        if (kmr_ctl_storage_mode_find_path(layer, other) &&
            strcmp(other, path) == 0) {
            return true;
        }
    }
    return false;
}

/* What stays incomplete is refused later, by the check of the domain. */
static void complete_disk(xmlNode *disk, GString *report)
{
    unsigned depth = 0;

    for (xmlNode *layer = disk; layer && depth++ < DEPTH_MAX;
         layer = kmr_xml_child(layer, "backingStore")) {
        struct kmr_qcow2 header;
        char path[PATH_MAX];
        const char *objection;

        if (kmr_xml_child(layer, "backingStore") ||
            !kmr_xml_find(layer, "(driver|format)[@type='qcow2']") ||
            !kmr_ctl_storage_mode_find_path(layer, path) ||
            kmr_image_qcow2_header(path, &header) != 0 || !header.has_backing) {
            continue;
        }
        objection = repeats(layer, path) ? "the chain is a loop"
                                         : find_objection(&header);
        if (objection || (objection = add_base(layer, path, &header, report))) {
            g_autofree char *name = g_strescape(header.backing, NULL);

            g_string_append_printf(report,
                                   "%-8s %s cannot be based on %s: %s\n",
                                   "ERROR", path, name, objection);
        }
    }
}

void kmr_ctl_backing_chain_complete(xmlDoc *domain, GString *report)
{
    for (xmlNode *n =
             kmr_xml_find(xmlDocGetRootElement(domain), "devices/disk");
         n; n = kmr_xml_find(n, "following-sibling::disk")) {
        complete_disk(n, report);
    }
}

kmr_err kmr_ctl_backing_chain_confirm(const struct kmr_ctl_operation *op)
{
    if (kmr_ctl_command_flag(op->args, KMR_CTL_BACKING_CHAIN_ALLOW)) {
        return 0;
    }
    puts("Only the images' headers name this chain, and a compromised guest "
         "can change those. The guest can read each base, and each host gets "
         "a copy.");
    kmr_ctl_operation_asks_for(op->args, KMR_CTL_BACKING_CHAIN_ALLOW);
    return op->dry_run ||
                   kmr_ctl_command_confirm("Trust this chain of", op->vm.name)
               ? 0
               : kmr_ctl_fail(-ECANCELED,
                              "%s was not adopted; if the chain is right, "
                              "add " KMR_CTL_BACKING_CHAIN_ALLOW,
                              op->vm.name);
}
