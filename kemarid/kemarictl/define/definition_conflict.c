/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds a UUID, an image or a MAC address that another VM has, too. */
#include "kemarictl/define/definition_conflict.h"

#include <errno.h>
#include <netinet/ether.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/vm_resource.h"
#include "kemarictl/util/scratch.h"

#define MAC "(devices/interface/mac/@address)[%d]"

/* The definition that is being checked. */
struct candidate {
    struct kmr_domxml *dom;
    struct kmr_domxml *known; /* Its MAC addresses are not compared. */
};

/* Appends the text at `path` to `key`, after `label`, if there is one. */
static void append(GString *key, const char *label, const xmlNode *node,
                   const char *path)
{
    g_autofree char *text = kmr_xml_text(kmr_xml_find(node, path));

    if (text) {
        g_string_append_printf(key, "%s%s", label, text);
    }
}

/* `image` is a <disk> or a <backingStore>. */
static void append_image(GString *text, const xmlNode *image)
{
    const xmlNode *host = kmr_xml_find(image, "source/host");

    append(text, "\nthe image ", image, "source/@file | source/@dev");
    /* Without a <host>, ceph.conf names the monitors. */
    append(text, "\nthe export ", image, "source[not(host)]/@protocol");
    do {
        append(text, "\nthe export ", host, "@name | @socket");
        append(text, ":", host, "@port[.!=10809]");
        append(text, "/", image, "source/@name");
    } while ((host = kmr_xml_find(host, "following-sibling::host")));
}

char *kmr_ctl_definition_conflict_images(const xmlNode *disk)
{
    GString *text = g_string_new(NULL);

    for (; disk; disk = kmr_xml_child(disk, "backingStore")) {
        append_image(text, disk);
    }
    return g_string_free(text, FALSE);
}

/*
 * Names what a <domain> uses, or only what it cannot share, for g_strfreev().
 */
static GStrv list_used(const xmlNode *root, bool exclusive)
{
    g_autoptr(GString) text = g_string_new(NULL);

    append(text, "the name ", root, "name");
    append(text, "\nthe UUID ", root, "uuid");
    append(text, "\nthe image ", root, "os/nvram");
    for (const xmlNode *disk = kmr_xml_find(root, "devices/disk"); disk;
         disk = kmr_xml_find(disk, "following-sibling::disk")) {
        if (!exclusive) {
            g_autofree char *images = kmr_ctl_definition_conflict_images(disk);

            g_string_append(text, images);
        } else if (kmr_domxml_is_writable(disk)) {
            append_image(text, disk);
        }
    }
    return g_strsplit(text->str, "\n", -1);
}

/* A renamed VM keeps the file that libvirt derives from its former name. */
static void spell_out_nvram(const struct kmr_domxml *dom)
{
    g_autofree char *path = kmr_ctl_replica_images_nvram(dom);
    xmlNode *os = kmr_xml_find(xmlDocGetRootElement(kmr_domxml_doc(dom)),
                               "os[not(nvram[source or normalize-space()] or "
                               "loader/@stateless='yes')]");

    if (path && os) {
        xmlNodeAddContent(kmr_xml_ensure_child(os, "nvram"), BAD_CAST path);
    }
}

struct kmr_domxml *kmr_ctl_definition_conflict_parse(
    const struct kmr_ctl_definition *definition)
{
    struct kmr_domxml *dom = NULL;

    if (kmr_domxml_read_text(definition->xml, strlen(definition->xml), "", &dom,
                             NULL) == 0) {
        xmlNode *root = xmlDocGetRootElement(kmr_domxml_doc(dom));

        xmlNodeSetContent(kmr_xml_ensure_child(root, "uuid"),
                          BAD_CAST kmr_domxml_uuid(dom));
        spell_out_nvram(dom);
    }
    return dom;
}

char *kmr_ctl_definition_conflict_find(const xmlNode *one, const xmlNode *other)
{
    g_auto(GStrv) ours = list_used(one, true), theirs = list_used(other, false);

    for (char **each = theirs; *each; each++) {
        if (g_strv_contains((const char *const *)ours, *each)) {
            return g_strdup(*each);
        }
    }
    return NULL;
}

static const xmlNode *root_of(const struct kmr_domxml *dom)
{
    return dom ? xmlDocGetRootElement(kmr_domxml_doc(dom)) : NULL;
}

/* libvirt accepts capitals, and groups of one digit. */
static bool parse_mac(const xmlNode *address, struct ether_addr *ret_mac)
{
    g_autofree char *text = kmr_xml_text(address);

    return text && ether_aton_r(text, ret_mac);
}

static bool has_mac(const struct kmr_domxml *dom, const struct ether_addr *mac)
{
    struct ether_addr each;
    const xmlNode *n;

    for (int i = 1; (n = kmr_xml_findf(root_of(dom), MAC, i)); i++) {
        if (parse_mac(n, &each) && memcmp(&each, mac, sizeof(each)) == 0) {
            return true;
        }
    }
    return false;
}

static char *find_mac(const struct candidate *ours,
                      const struct kmr_domxml *theirs)
{
    struct ether_addr mac;
    const xmlNode *n;

    for (int i = 1; (n = kmr_xml_findf(root_of(ours->dom), MAC, i)); i++) {
        if (parse_mac(n, &mac) && has_mac(theirs, &mac) &&
            !has_mac(ours->known, &mac)) {
            g_autofree char *text = kmr_xml_text(n);

            return g_strconcat("the MAC address ", text, NULL);
        }
    }
    return NULL;
}

static kmr_err compare(const struct candidate *ours,
                       const struct kmr_ctl_definition *other)
{
    struct kmr_domxml *theirs = kmr_ctl_definition_conflict_parse(other);
    const xmlNode *root = root_of(ours->dom);
    g_autofree char *what =
        kmr_ctl_definition_conflict_find(root, root_of(theirs));

    if (!what) {
        what = kmr_ctl_definition_conflict_find(root_of(theirs), root);
    }
    if (!what) {
        what = find_mac(ours, theirs);
    }
    kmr_domxml_free(theirs);
    return what ? kmr_ctl_fail(-EEXIST,
                               "%s belongs to the VM %s; choose another", what,
                               other->vm)
                : 0;
}

static kmr_err compare_defined(const xmlNode *config,
                               const struct candidate *ours, const char *vm)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *other = NULL;
    g_autofree char *error = NULL;
    int err = CATCH(&error, kmr_ctl_definition_load(config, vm, &other));

    if (err == -ENOENT || err == -EUCLEAN || err == -EINVAL) {
        return 0; /* Such a VM cannot boot. */
    }
    return err ? kmr_ctl_fail(err, "%s", error) : compare(ours, other);
}

/*
 * Compares this node's file of each resource that has the parameter `config`.
 */
static kmr_err compare_files(const xmlNode *config,
                             const struct candidate *ours, const char *vm)
{
    KMR_XML_EACH(n, config,
                 "resources//" KMR_CTL_CIB_VM
                 "[*/nvpair[@name='config']/@value!='']") {
        KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *other =
            kmr_ctl_definition_of_primitive(n);
        struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(n);
        g_autofree char *name = kmr_ctl_vm_resource_vm(&resource);

        if (!other) {
            printf("warning: cannot read %s; check that %s has other disks\n",
                   resource.config, name);
        } else if (strcmp(name, vm) != 0) {
            TRY(compare(ours, other));
        }
    }
    return 0;
}

kmr_err kmr_ctl_definition_conflict_check_edit(
    const xmlNode *config, const struct kmr_ctl_definition *definition,
    const struct kmr_ctl_definition *old)
{
    struct candidate ours = {
        .dom = kmr_ctl_definition_conflict_parse(definition),
        .known = old ? kmr_ctl_definition_conflict_parse(old) : NULL,
    };
    g_auto(GStrv) vms = kmr_ctl_definition_list(config);
    int err = kmr_ctl_cib_require(config);

    for (char **vm = vms; !err && *vm; vm++) {
        if (strcmp(*vm, definition->vm) != 0) {
            err = compare_defined(config, &ours, *vm);
        }
    }
    err = err ? err : compare_files(config, &ours, definition->vm);
    kmr_domxml_free(ours.dom);
    kmr_domxml_free(ours.known);
    return err;
}

kmr_err kmr_ctl_definition_conflict_check(
    const xmlNode *config, const struct kmr_ctl_definition *definition)
{
    return kmr_ctl_definition_conflict_check_edit(config, definition,
                                                  definition);
}
