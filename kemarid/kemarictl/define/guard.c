/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds the VM of the cluster that a libvirt domain would collide with. */
#include "kemarictl/define/guard.h"

#include <stdio.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/guard/unique.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/transfer.h"
#include "kemarictl/vm/vm_resource.h"

/* libvirt autostarts its domains before Pacemaker answers. */
#define CIB_FILE "/var/lib/pacemaker/cib/cib.xml"


/* Stands in for an unreadable definition. Most resources have the VM's name. */
static struct kmr_ctl_domain *name_only(const xmlNode *primitive)
{
    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(primitive);
    g_autofree char *xml = g_markup_printf_escaped(
        "<domain type='kvm'><name>%s</name><memory>1</memory></domain>",
        resource.vm);

    return kmr_ctl_domain_try(xml);
}

GPtrArray *kmr_ctl_guard_list_vms(bool *ret_shared)
{
    GPtrArray *vms =
        g_ptr_array_new_with_free_func((GDestroyNotify)kmr_ctl_domain_unref);
    g_autoptr(xmlDoc) cib = kmr_xml_read_file(CIB_FILE);

    KMR_XML_EACH(primitive, xmlDocGetRootElement(cib), "//" KMR_CTL_CIB_VM) {
        KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition =
            kmr_ctl_definition_of_primitive(primitive);
        struct kmr_ctl_domain *domain =
            definition ? definition->domain : name_only(primitive);

        if (domain) {
            g_ptr_array_add(vms, kmr_ctl_domain_ref(domain));
        }
        if (ret_shared && definition &&
            definition->storage != KMR_CTL_STORAGE_REPLICATED) {
            *ret_shared = true;
        }
    }
    return vms;
}

struct kmr_ctl_domain *kmr_ctl_guard_read_foreign(const char *path)
{
    g_autofree char *xml = NULL;

    g_file_get_contents(path, &xml, NULL, NULL);
    return kmr_ctl_domain_try_foreign(xml);
}

/* Only the VM can declare that another domain may share its disk. */
static const char *find_conflict(const struct kmr_ctl_domain *foreign,
                                 const struct kmr_ctl_domain *vm)
{
    struct kmr_ctl_domain *exclusive = kmr_ctl_domain_copy(vm);

    kmr_xml_drop_all(exclusive->root, "devices/disk[shareable]");
    return kmr_ctl_unique_find(foreign,
                               QUIETLY(kmr_ctl_domain_refresh(exclusive)) == 0
                                   ? exclusive
                                   : vm);
}

const char *kmr_ctl_guard_find_owner(const GPtrArray *vms,
                                     const struct kmr_ctl_domain *foreign,
                                     const char **ret_what)
{
    for (unsigned i = 0; foreign && i < vms->len; i++) {
        const struct kmr_ctl_domain *vm = vms->pdata[i];
        const char *what = find_conflict(foreign, vm);

        if (what) {
            if (ret_what) {
                *ret_what = what;
            }
            return vm->vm;
        }
    }
    return NULL;
}

static int guard_start_main(const struct kmr_ctl_args *)
{
    g_autoptr(GPtrArray) vms = kmr_ctl_guard_list_vms(NULL);
    const char *what = NULL;
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};
    const struct kmr_ctl_domain *foreign =
        kmr_ctl_guard_read_foreign("/dev/stdin");
    const char *vm = kmr_ctl_guard_find_owner(vms, foreign, &what);

    /*
     * A release starts the domain before it deletes the resource. And CIB_FILE
     * lags behind a deletion.
     */
    if (!vm || kmr_ctl_transfer_is_active(foreign->vm) ||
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
