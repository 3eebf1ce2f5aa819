/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds the VM of the cluster that a libvirt domain would collide with. */
#include "kemarictl/define/guard.h"

#include <errno.h>
#include <stdio.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/define/definition_conflict.h"
#include "kemarictl/util/command.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/transfer.h"
#include "kemarictl/vm/vm_resource.h"

/* libvirt autostarts its domains before Pacemaker answers. */
#define CIB_FILE "/var/lib/pacemaker/cib/cib.xml"
#define POOL_FILE "/run/libvirt/storage/%s.xml"

static void free_domain(void *dom)
{
    kmr_domxml_free(dom);
}

/* Stands in for an unreadable definition. Most resources have the VM's name. */
static struct kmr_domxml *name_only(const xmlNode *primitive)
{
    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(primitive);
    g_autofree char *xml = g_markup_printf_escaped(
        "<domain type='kvm'><name>%s</name><memory>1</memory></domain>",
        resource.vm);

    return kmr_ctl_definition_conflict_parse(
        &(struct kmr_ctl_definition){ .xml = xml });
}

GPtrArray *kmr_ctl_guard_list_vms(bool *ret_shared)
{
    GPtrArray *vms = g_ptr_array_new_with_free_func(free_domain);
    xmlDoc *cib = kmr_xml_read_file(CIB_FILE);

    for (const xmlNode *n =
             kmr_xml_find(xmlDocGetRootElement(cib), "//" KMR_CTL_CIB_VM);
         n; n = kmr_xml_find(n, "following::" KMR_CTL_CIB_VM "[1]")) {
        KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition =
            kmr_ctl_definition_of_primitive(n);
        struct kmr_domxml *dom =
            definition ? kmr_ctl_definition_conflict_parse(definition)
                       : name_only(n);

        if (dom) {
            g_ptr_array_add(vms, dom);
            if (ret_shared && definition &&
                definition->storage != KMR_CTL_STORAGE_REPLICATED) {
                *ret_shared = true;
            }
        }
    }
    xmlFreeDoc(cib);
    return vms;
}

/* Adds the path to a <source> that names a volume of a storage pool. */
static void resolve_volume(xmlNode *source)
{
    g_autofree char *name = kmr_xml_text(kmr_xml_find(source, "@pool"));
    g_autofree char *volume = kmr_xml_text(kmr_xml_find(source, "@volume"));
    g_autofree char *file = g_strdup_printf(POOL_FILE, name ? name : "");
    xmlDoc *pool = kmr_xml_read_file(file);
    g_autofree char *directory = kmr_xml_text(
        kmr_xml_find(xmlDocGetRootElement(pool), "pool/target/path"));

    if (directory) {
        g_autofree char *path = g_build_filename(directory, volume, NULL);

        xmlSetProp(source, BAD_CAST "file", BAD_CAST path);
    }
    xmlFreeDoc(pool);
}

void kmr_ctl_guard_resolve_volumes(xmlNode *root)
{
    for (xmlNode *n = kmr_xml_find(root, "//source[@volume]"); n;
         n = kmr_xml_find(n, "following::source[@volume][1]")) {
        resolve_volume(n);
    }
}

/* Only the VM can declare that another domain may share its disk. */
static char *find_conflict(const xmlNode *root, const struct kmr_domxml *vm)
{
    xmlDoc *copy = xmlCopyDoc(kmr_domxml_doc(vm), 1);
    char *what;

    kmr_xml_drop_all(xmlDocGetRootElement(copy), "devices/disk[shareable]");
    what = kmr_ctl_definition_conflict_find(root, xmlDocGetRootElement(copy));
    xmlFreeDoc(copy);
    return what;
}

const char *kmr_ctl_guard_find_owner(const GPtrArray *vms, xmlNode *root,
                                     char **ret_what)
{
    kmr_ctl_guard_resolve_volumes(root);
    for (unsigned i = 0; i < vms->len; i++) {
        g_autofree char *what = find_conflict(root, vms->pdata[i]);

        if (what) {
            if (ret_what) {
                *ret_what = g_steal_pointer(&what);
            }
            return kmr_domxml_name(vms->pdata[i]);
        }
    }
    return NULL;
}

static int guard_start_main(const struct kmr_ctl_args *args)
{
    g_autoptr(GPtrArray) vms = kmr_ctl_guard_list_vms(NULL);
    g_autofree char *what = NULL;
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};
    xmlDoc *doc = kmr_xml_read_file("/dev/stdin");
    g_autofree char *name = kmr_domxml_read_vm(xmlDocGetRootElement(doc));
    const char *vm =
        kmr_ctl_guard_find_owner(vms, xmlDocGetRootElement(doc), &what);

    (void)args;
    xmlFreeDoc(doc);
    /*
     * A release starts the domain before it deletes the resource. And CIB_FILE
     * lags behind a deletion.
     */
    if (!vm || (name && kmr_ctl_transfer_is_active(name)) ||
        (QUIETLY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG)) == 0 &&
         !kmr_ctl_vm_resource_primitive(cluster.config, vm))) {
        return KMR_CTL_SUCCESS;
    }
    fprintf(stderr,
            "%s belongs to the VM %s, which only Pacemaker may start; to give "
            "it back to libvirt, run: kemarictl release %s\n",
            what, vm, vm);
    return KMR_CTL_FAILED;
}

KMR_CTL_COMMAND(guard_start) = {
    .name = "guard-start",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Check that libvirt may start the domain on stdin",
    .unprivileged = true,
    .main = guard_start_main,
};
