/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads the domains of the cluster and of libvirt. See neighbors.h. */
#include "kemarictl/vm/neighbors.h"

#include <unistd.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/definition_file.h"
#include "kemarictl/vm/task.h"
#include "kemarictl/vm/vm_resource.h"

#define VIRSH_TIMEOUT_MS 20000u

/* Without a domain, `cause` says why. */
static void add(struct kmr_ctl_neighbor neighbor, const char *cause,
                struct kmr_ctl_neighbor ***list)
{
    if (!neighbor.domain) {
        neighbor.doubt = kmr_ctl_text("cannot tell which images %s uses: %s",
                                      neighbor.title, cause);
    }
    KMR_CTL_APPEND_COPY(*list, neighbor);
}

/* ---- The cluster ---- */

static void add_file(struct kmr_ctl_neighbor neighbor, const char *path,
                     struct kmr_ctl_neighbor ***list)
{
    g_autofree char *xml = NULL;

    if (!kmr_ctl_definition_file_responds(path)) {
        add(neighbor, kmr_ctl_text("%s does not respond", path), list);
        return;
    }
    if (access(path, F_OK) != 0) {
        return;
    }
    if (g_file_test(path, G_FILE_TEST_IS_REGULAR)) {
        g_file_get_contents(path, &xml, NULL, NULL);
    }
    neighbor.domain = kmr_ctl_domain_try_foreign(xml);
    add(neighbor, kmr_ctl_text("%s is no valid domain", path), list);
}

static struct kmr_ctl_neighbor neighbor_of_vm(const char *vm)
{
    return (struct kmr_ctl_neighbor){ .title = kmr_ctl_text("the VM %s", vm),
                                      .vm = kmr_ctl_text("%s", vm) };
}

static void add_definition(const xmlNode *config, const char *vm,
                           struct kmr_ctl_neighbor ***list)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    struct kmr_ctl_neighbor neighbor = neighbor_of_vm(vm);
    g_autofree char *error = NULL;

    if (CATCH(&error, kmr_ctl_definition_load(config, vm, &definition)) == 0) {
        neighbor.domain = kmr_ctl_domain_copy(definition->domain);
    }
    add(neighbor, error, list);
}

void kmr_ctl_neighbors_of_cluster(const xmlNode *config,
                                  struct kmr_ctl_neighbor ***list)
{
    g_auto(GStrv) vms = kmr_ctl_definition_list(config);

    KMR_INFO_EACH(vm, vms) {
        add_definition(config, vm, list);
    }
    KMR_XML_EACH(primitive, config, "resources//" KMR_CTL_CIB_VM) {
        struct kmr_ctl_vm_resource resource =
            kmr_ctl_vm_resource_parse(primitive);
        g_autofree char *vm = kmr_ctl_vm_resource_vm(&resource);

        if (resource.config[0]) {
            add_file(neighbor_of_vm(vm), resource.config, list);
        }
    }
    KMR_XML_EACH(primitive, config, "resources//" KMR_CTL_CIB_VIRTUAL_DOMAIN) {
        struct kmr_ctl_neighbor neighbor = {
            .title = kmr_ctl_text("the VirtualDomain resource %s",
                                  kmr_ctl_cib_prop(primitive, "id")),
        };

        add_file(neighbor, kmr_ctl_cib_parameter(primitive, "config"), list);
    }
}

/* ---- libvirt ---- */

static kmr_err virsh(const char *const *args, char **ret_out)
{
    return kmr_ctl_program_virsh(args, NULL, VIRSH_TIMEOUT_MS, ret_out);
}

static bool has_ended(const char *uuid)
{
    return QUIETLY(
               kmr_ctl_program_virsh_lists(KMR_ARGV("list", "--all", "--uuid"),
                                           uuid)) == 0;
}

static void add_domain(const char *uuid, const char *option,
                       struct kmr_ctl_neighbor ***list)
{
    /* kmr_ctl_program_virsh() would take a bare operand for a VM's ID. */
    const char *word = kmr_ctl_text("--domain=%s", uuid);
    struct kmr_ctl_neighbor neighbor = {};
    g_autofree char *xml = NULL, *error = NULL;

    /* A transient domain may have ended meanwhile. */
    if (CATCH(&error, virsh(KMR_ARGV("dumpxml", word, option), &xml)) != 0 &&
        has_ended(uuid)) {
        return;
    }
    neighbor.domain = error ? NULL : kmr_ctl_domain_try_foreign(xml);
    neighbor.title =
        kmr_ctl_text("the libvirt domain %s",
                     neighbor.domain ? neighbor.domain->name : uuid);
    add(neighbor, error ? error : "its XML is invalid", list);
}

void kmr_ctl_neighbors_of_libvirt(bool next_boot,
                                  struct kmr_ctl_neighbor ***list)
{
    const char *filter = next_boot ? "--all" : NULL;
    g_autofree char *out = NULL, *error = NULL;

    if (CATCH(&error, virsh(KMR_ARGV("list", "--uuid", filter), &out)) != 0) {
        add((struct kmr_ctl_neighbor){ .title = "libvirt" }, error, list);
        return;
    }
    g_auto(GStrv) uuids = g_strsplit_set(out, " \n", -1);

    KMR_INFO_EACH(uuid, uuids) {
        if (*uuid) {
            add_domain(uuid, next_boot ? "--inactive" : NULL, list);
        }
    }
}
