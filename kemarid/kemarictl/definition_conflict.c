/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds a UUID or an image that the definition of another VM has, too. */
#include "kemarictl/definition_conflict.h"

#include <errno.h>
#include <string.h>

#include <glib.h>

#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/error.h"

/* Appends the text at `path` to `key`, after `label`, if there is one. */
static void append(GString *key, const char *label, const xmlNode *node,
                   const char *path)
{
    g_autofree char *text = kmr_xml_text(kmr_xml_find(node, path));

    if (text) {
        g_string_append_printf(key, "%s%s", label, text);
    }
}

/* Names each thing that the VM cannot share, for g_strfreev(). */
static GStrv list_exclusive(const struct kmr_ctl_definition *definition)
{
    g_autoptr(GString) text = g_string_new(NULL);
    const xmlNode *disk = NULL;
    struct kmr_domxml *dom;

    if (kmr_domxml_read_text(definition->xml, strlen(definition->xml), "", &dom,
                             NULL) == 0) {
        g_string_printf(text, "the UUID %s", kmr_domxml_uuid(dom));
        append(text, "\nthe image ", xmlDocGetRootElement(kmr_domxml_doc(dom)),
               "os/nvram");
        while ((disk = kmr_domxml_next_writable(dom, disk))) {
            append(text, "\nthe image ", disk, "source/@file | source/@dev");
            /* Without a <host>, ceph.conf names the monitors. */
            append(text, "\nthe export ", disk, "source[not(host)]/@protocol");
            append(text, "\nthe export ", disk,
                   "source/host/@name | source/host/@socket");
            append(text, ":", disk, "source/host/@port[.!=10809]");
            append(text, "/", disk, "source/@name");
        }
        kmr_domxml_free(dom);
    }
    return g_strsplit(text->str, "\n", -1);
}

static int compare(const char *const *ours, const char *vm, char **ret_error)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *other = NULL;
    g_autofree char *error = NULL;
    g_auto(GStrv) theirs = NULL;
    int err = kmr_ctl_definition_load(vm, &other, &error);

    if (err == -ENOENT || err == -EUCLEAN || err == -EINVAL) {
        return 0; /* Such a VM cannot boot. */
    }
    if (err) {
        return kmr_ctl_error_set(ret_error, err, "%s", error);
    }
    theirs = list_exclusive(other);
    for (char **each = theirs; *each; each++) {
        if (g_strv_contains(ours, *each)) {
            return kmr_ctl_error_set(ret_error, -EEXIST,
                                     "%s belongs to the VM %s; choose another",
                                     *each, vm);
        }
    }
    return 0;
}

int kmr_ctl_definition_conflict_check(
    const struct kmr_ctl_definition *definition, char **ret_error)
{
    g_auto(GStrv) ours = list_exclusive(definition), vms = NULL;
    int err = kmr_ctl_definition_list(&vms, ret_error);

    for (char **vm = vms; !err && *vm; vm++) {
        if (strcmp(*vm, definition->vm) != 0) {
            err = compare((const char *const *)ours, *vm, ret_error);
        }
    }
    return err;
}
