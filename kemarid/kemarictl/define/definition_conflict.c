/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds a UUID or an image that the definition of another VM has, too. */
#include "kemarictl/define/definition_conflict.h"

#include <errno.h>
#include <string.h>

#include <glib.h>

#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"

/* Appends the text at `path` to `key`, after `label`, if there is one. */
static void append(GString *key, const char *label, const xmlNode *node,
                   const char *path)
{
    g_autofree char *text = kmr_xml_text(kmr_xml_find(node, path));

    if (text) {
        g_string_append_printf(key, "%s%s", label, text);
    }
}

/* Names each thing that a <domain> cannot share, for g_strfreev(). */
static GStrv list_exclusive(const xmlNode *root)
{
    g_autoptr(GString) text = g_string_new(NULL);

    append(text, "the name ", root, "name");
    append(text, "\nthe UUID ", root, "uuid");
    append(text, "\nthe image ", root, "os/nvram");
    for (const xmlNode *disk = kmr_xml_find(root, "devices/disk"); disk;
         disk = disk->next) {
        if (kmr_xml_is(disk, "disk") && kmr_domxml_is_writable(disk)) {
            append(text, "\nthe image ", disk, "source/@file | source/@dev");
            /* Without a <host>, ceph.conf names the monitors. */
            append(text, "\nthe export ", disk, "source[not(host)]/@protocol");
            append(text, "\nthe export ", disk,
                   "source/host/@name | source/host/@socket");
            append(text, ":", disk, "source/host/@port[.!=10809]");
            append(text, "/", disk, "source/@name");
        }
    }
    return g_strsplit(text->str, "\n", -1);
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
    }
    return dom;
}

char *kmr_ctl_definition_conflict_find(const xmlNode *one, const xmlNode *other)
{
    g_auto(GStrv) ours = list_exclusive(one), theirs = list_exclusive(other);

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

static int compare(const struct kmr_domxml *ours, const char *vm,
                   char **ret_error)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *other = NULL;
    g_autofree char *error = NULL, *what = NULL;
    struct kmr_domxml *theirs;
    int err = kmr_ctl_definition_load(vm, &other, &error);

    if (err == -ENOENT || err == -EUCLEAN || err == -EINVAL) {
        return 0; /* Such a VM cannot boot. */
    }
    if (err) {
        return kmr_ctl_error_set(ret_error, err, "%s", error);
    }
    theirs = kmr_ctl_definition_conflict_parse(other);
    what = kmr_ctl_definition_conflict_find(root_of(ours), root_of(theirs));
    kmr_domxml_free(theirs);
    return what ? kmr_ctl_error_set(ret_error, -EEXIST,
                                    "%s belongs to the VM %s; choose another",
                                    what, vm)
                : 0;
}

int kmr_ctl_definition_conflict_check(
    const struct kmr_ctl_definition *definition, char **ret_error)
{
    struct kmr_domxml *ours = kmr_ctl_definition_conflict_parse(definition);
    g_auto(GStrv) vms = NULL;
    int err = kmr_ctl_definition_list(&vms, ret_error);

    for (char **vm = vms; !err && *vm; vm++) {
        if (strcmp(*vm, definition->vm) != 0) {
            err = compare(ours, *vm, ret_error);
        }
    }
    kmr_domxml_free(ours);
    return err;
}
