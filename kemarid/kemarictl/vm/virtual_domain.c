/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Exchanges a VirtualDomain resource for Kemari's; see virtual_domain.h.
 *
 * The record of the former resource is a template, as a definition is. Its
 * description is this XML, percent-encoded:
 *
 *   <former checksum="..." pin="node1"><primitive type="VirtualDomain" ...>
 *
 * `checksum` is that of the definition at the adoption. `pin` names the only
 * node on which the resource may run when it returns.
 */
#include "kemarictl/vm/virtual_domain.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/constraints.h"
#include "kemarictl/vm/placeholder.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib_rule.h"

#define RECORD_ID "kemari-former-%s"
#define RECORD "resources/template[@id='" RECORD_ID "']"
#define VIRTUAL_DOMAIN                              \
    "primitive[@type='VirtualDomain' or @template=" \
    "//template[@type='VirtualDomain']/@id]"
#define CONFIG_FILE "instance_attributes/nvpair[@name='config']/@value"
#define ONLINE "status/node_state[@crmd='online']"
#define HISTORY "lrm/*/lrm_resource[@id='%s']/lrm_rsc_op"
#define IN_MAINTENANCE                                      \
    "(crm_config//nvpair[@name='maintenance-mode'] | "      \
    "nodes/node[@uname='%s']//nvpair[@name='maintenance'])" \
    "[" KMR_CTL_CIB_TRUE "]"


/* ---- The record ---- */

static xmlDoc *read_record(const xmlNode *config, const char *vm)
{
    g_autofree char *encoded =
        kmr_xml_text(kmr_xml_findf(config, RECORD "/@description", vm));
    g_autofree char *xml = g_uri_unescape_string(encoded, NULL);

    return xml ? kmr_xml_parse(xml, strlen(xml)) : NULL;
}

static void write_record(xmlNode *config, const char *vm, xmlDoc *record)
{
    g_autofree char *xml = kmr_xml_dump(record, "UTF-8");
    g_autofree char *encoded = g_uri_escape_string(xml, " /=:", FALSE);

    kmr_ctl_cib_put_record(config, kmr_ctl_text(RECORD_ID, vm), encoded);
}

static xmlNode *former(xmlDoc *record)
{
    return kmr_xml_child(xmlDocGetRootElement(record), "primitive");
}

static char *id_of(const xmlNode *element)
{
    return kmr_xml_text(kmr_xml_find(element, "@id"));
}

static char *checksum(const char *xml)
{
    return g_compute_checksum_for_string(G_CHECKSUM_SHA256, xml, -1);
}

kmr_err kmr_ctl_virtual_domain_forget(xmlNode *config, const char *vm)
{
    return kmr_ctl_cib_remove(config, kmr_ctl_text(RECORD_ID, vm));
}

/* ---- Queries ---- */

/* Returns the domain in the resource's file, or NULL. */
static struct kmr_ctl_domain *read_domain(const xmlNode *primitive)
{
    struct kmr_ctl_domain *domain = NULL;

    QUIETLY(kmr_ctl_domain_read_file(kmr_ctl_xml_str(primitive, CONFIG_FILE),
                                     &domain));
    return domain;
}

static bool manages(const xmlNode *primitive, const char *vm)
{
    const struct kmr_ctl_domain *domain = read_domain(primitive);

    return domain && strcmp(domain->vm, vm) == 0;
}

/* Returns the VM's next VirtualDomain resource after the element `after`. */
static xmlNode *find_next(const xmlNode *after, const char *vm)
{
    xmlNode *next = kmr_xml_find(after, "descendant::" VIRTUAL_DOMAIN
                                        " | following::" VIRTUAL_DOMAIN);

    return !next || manages(next, vm) ? next : find_next(next, vm);
}

static kmr_err check_return(const xmlNode *config, const struct kmr_ctl_vm *vm,
                            const char *id)
{
    if (strcmp(id, vm->resource.id) != 0 &&
        kmr_xml_findf(config, "resources//*[@id='%s']", id)) {
        return kmr_ctl_fail(
            -EEXIST,
            "%s cannot return to VirtualDomain, because another resource has "
            "the ID %s now; delete that one",
            vm->name, id);
    }
    return kmr_ctl_constraints_check_movable(config, vm->resource.clone);
}

kmr_err kmr_ctl_virtual_domain_check(const struct kmr_ctl_vm *vm, char **ret_id)
{
    const xmlNode *config = vm->cluster.config;
    g_autoptr(xmlDoc) record = read_record(config, vm->name);
    const xmlNode *present = find_next(config, vm->name);
    g_autofree char *id = id_of(present ? present : former(record));
    g_autofree char *second = id_of(find_next(present, vm->name));

    if (second || (present && vm->has_resource)) {
        return kmr_ctl_fail(-EEXIST,
                            "both %s and %s manage %s; remove one of them", id,
                            second ? second : vm->resource.id, vm->name);
    }
    if (kmr_xml_findf(config, IN_MAINTENANCE, vm->node)) {
        return kmr_ctl_fail(
            -EBUSY,
            "Pacemaker starts nothing on %s in maintenance mode; "
            "end that first",
            vm->node);
    }
    if (present) {
        TRY(kmr_ctl_constraints_check_promotable(config, id));
    } else if (id) {
        TRY(check_return(config, vm, id));
    }
    *ret_id = g_steal_pointer(&id);
    return 0;
}

bool kmr_ctl_virtual_domain_is_moving(const struct kmr_ctl_vm *vm)
{
    return kmr_xml_findf(vm->cluster.cib,
                         ONLINE "[@uname=" KMR_CTL_PLACEHOLDER_NODE "]",
                         vm->name);
}

/* ---- The beginning of a transfer ---- */


/*
 * Pacemaker stops a deleted resource that it believes to be active, even an
 * unmanaged one. So it first has to forget the resource, and not probe it.
 */
static kmr_err delete_running(struct kmr_ctl_cluster *cluster, xmlNode *config,
                              xmlNode *primitive, const char *placeholder)
{
    g_autofree char *id = id_of(primitive);
    xmlNode *ban =
        kmr_ctl_constraints_pin(config, kmr_ctl_text("%s-ban", placeholder), id,
                                "#none");

    kmr_xml_set(ban, "resource-discovery", "never");
    kmr_ctl_constraints_move(config, id, placeholder);
    TRY(kmr_ctl_cluster_await(
        cluster, "finish an action of", id,
        kmr_ctl_text("not(" ONLINE "/" HISTORY "[@op-status=-1])", id)));
    TRY(kmr_ctl_cluster_commit(cluster, config));
    TRY(kmr_ctl_cluster_reprobe(id, NULL));
    TRY(kmr_ctl_cluster_await(cluster, "forget", id,
                              kmr_ctl_text("not(" ONLINE "/" HISTORY ")", id)));
    kmr_xml_drop(ban);
    kmr_xml_drop(primitive);
    return kmr_ctl_cluster_commit(cluster, config);
}

/*
 * Returns true if the resource's file lacks a disk of the domain `xml`, or has
 * another image for it. A snapshot or a hotplug does not update that file.
 */
static bool has_stale_disks(const xmlNode *primitive, const char *xml)
{
    const struct kmr_ctl_domain *stored = read_domain(primitive);
    const struct kmr_ctl_domain *live = kmr_ctl_domain_try(xml);

    if (!stored || !live) {
        return true;
    }
    KMR_CTL_EACH_DISK(disk, live) {
        const struct kmr_ctl_disk *old =
            kmr_ctl_domain_disk(stored, disk->target);

        if (disk->is_tpm || kmr_xml_prop_is(disk->element, "device", "cdrom")) {
            continue;
        }
        if (!old || (old->path && g_strcmp0(old->path, disk->path) != 0)) {
            return true;
        }
    }
    return false;
}

kmr_err kmr_ctl_virtual_domain_begin(struct kmr_ctl_vm *vm,
                                     const struct kmr_ctl_transfer *transfer,
                                     const char *xml)
{
    const char *placeholder = kmr_ctl_text(KMR_CTL_PLACEHOLDER_ID, vm->name);
    g_autofree char *sum = checksum(xml);
    xmlNode *config;

    TRY(kmr_ctl_cluster_begin(&vm->cluster, &config));
    g_autoptr(xmlDoc) record = read_record(config, vm->name);
    xmlNode *present = find_next(config, vm->name), *root;

    if (!present && !record) {
        return 0;
    }
    if (present && !kmr_xml_findf(config, KMR_CTL_PLACEHOLDER_NODE, vm->name)) {
        xmlFreeDoc(record);
        record = kmr_xml_parse("<former/>", strlen("<former/>"));
        root = xmlDocGetRootElement(record);
        xmlAddChild(root, xmlDocCopyNode(present, record, 1));
        kmr_xml_set(root, "checksum",
                    has_stale_disks(present, xml) ? NULL : sum);
        kmr_xml_set(root, "pin", transfer->replicated ? vm->node : NULL);
        write_record(config, vm->name, record);
        kmr_ctl_cib_set_meta(present, "is-managed", "false");
    }
    TRY(kmr_ctl_placeholder_start(&vm->cluster, config, vm->name, vm->node,
                                  transfer->running));
    if (present) {
        puts("Removing the VirtualDomain resource");
        return delete_running(&vm->cluster, config, present, placeholder);
    }
    kmr_ctl_constraints_move(config, vm->resource.clone, placeholder);
    if (vm->resource.clone[0]) {
        kmr_ctl_constraints_opt_in(config, vm->resource.clone, vm->node);
    }
    return kmr_ctl_cluster_commit(&vm->cluster, config);
}

/* ---- Its end ---- */

kmr_err kmr_ctl_virtual_domain_prepare(struct kmr_ctl_vm *vm,
                                       const struct kmr_ctl_transfer *transfer,
                                       bool enabled)
{
    xmlNode *config;

    TRY(kmr_ctl_cluster_begin(&vm->cluster, &config));
    g_autoptr(xmlDoc) record = read_record(config, vm->name);
    xmlNode *root = xmlDocGetRootElement(record);
    g_autofree char *file =
        kmr_xml_text(kmr_xml_find(former(record), CONFIG_FILE));
    g_autofree char *sum =
        vm->definition ? checksum(vm->definition->xml) : NULL;
    g_autoptr(GError) error = NULL;
    bool outdated;

    if (!file) {
        return 0;
    }
    outdated = access(file, F_OK) != 0 ||
               (sum && !kmr_xml_prop_is(root, "checksum", sum));
    if (outdated || transfer->replicated || kmr_xml_find(root, "@pin")) {
        kmr_xml_set(root, "pin", vm->node);
    }
    kmr_ctl_cib_set_meta(former(record), "target-role",
                         enabled ? NULL : "Stopped");
    write_record(config, vm->name, record);
    TRY(kmr_ctl_cluster_commit(&vm->cluster, config));
    if (!outdated) {
        return 0;
    }
    printf("Writing the present definition to %s\n", file);
    return g_file_set_contents_full(file, transfer->libvirt_xml, -1,
                                    G_FILE_SET_CONTENTS_CONSISTENT |
                                        G_FILE_SET_CONTENTS_DURABLE,
                                    0600, &error)
               ? 0
               : kmr_ctl_fail(-EIO, "%s", error->message);
}


/*
 * The resource is unmanaged until its probe has found the guest. With the old
 * history of its ID, Pacemaker could otherwise start a second one.
 */
static kmr_err restore(struct kmr_ctl_cluster *cluster, xmlNode *config,
                       const char *vm, xmlDoc *record)
{
    xmlNode *resources = kmr_xml_child(config, "resources");
    g_autofree char *id = id_of(former(record));
    g_autofree char *pin = g_strconcat("kemari-released-", vm, NULL);
    g_autofree char *ban =
        g_strdup_printf("*/*[@id='" KMR_CTL_PLACEHOLDER_ID "-ban']", vm);
    g_autofree char *node =
        kmr_xml_text(kmr_xml_find(xmlDocGetRootElement(record), "@pin"));

    printf("Restoring the VirtualDomain resource %s\n", id);
    kmr_ctl_cib_set_meta(kmr_ctl_cib_put_copy(resources, former(record)),
                         "is-managed", "false");
    kmr_xml_drop_all(config, ban);
    TRY(kmr_ctl_cluster_commit(cluster, config));
    TRY(kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_CIB));
    /* A needless refresh would restart the dependents that it may still have. */
    if (kmr_xml_findf(cluster->cib,
                      ONLINE "/" HISTORY "[../@type!='VirtualDomain']", id)) {
        TRY(kmr_ctl_cluster_reprobe(id, NULL));
    }
    TRY(kmr_ctl_cluster_await(cluster, "probe", id,
                              kmr_ctl_text("not(" ONLINE
                                           "[@uname=" KMR_CTL_PLACEHOLDER_NODE
                                           "][not(" HISTORY "[@op-status!=-1]"
                                           "[../@type='VirtualDomain'])])",
                                           vm, id)));
    kmr_ctl_cib_put_copy(resources, former(record));
    kmr_xml_drop(kmr_xml_findf(config, RECORD, vm));
    if (node) {
        kmr_ctl_constraints_pin(config, pin, id, node);
        printf("%s may run only on %s. When the other hosts have its present "
               "disks and XML file, run: pcs constraint delete %s\n",
               id, node, pin);
    }
    return 0;
}

static void inherit(xmlNode *clone, const xmlNode *former, const char *vm)
{
    const xmlNode *utilization = kmr_xml_child(former, "utilization");
    g_autofree char *priority = kmr_xml_text(
        kmr_xml_find(former,
                     "meta_attributes/nvpair[@name='priority']/@value"));
    g_autofree char *pin =
        g_strdup_printf("//rsc_location[@id='kemari-released-%s']", vm);

    if (utilization && !kmr_xml_find(clone, "primitive/utilization")) {
        kmr_ctl_cib_put_copy(kmr_xml_child(clone, "primitive"), utilization);
    }
    if (priority && !kmr_xml_find(clone, ".//nvpair[@name='priority']")) {
        kmr_ctl_cib_set_meta(clone, "priority", priority);
    }
    kmr_xml_drop_all(clone, pin);
}

kmr_err kmr_ctl_virtual_domain_end(struct kmr_ctl_vm *vm)
{
    xmlNode *config;

    TRY(kmr_ctl_cluster_begin(&vm->cluster, &config));
    g_autoptr(xmlDoc) record = read_record(config, vm->name);
    xmlNode *clone =
        kmr_xml_find(kmr_ctl_vm_resource_primitive(config, vm->name),
                     "parent::clone");
    g_autofree char *heir = id_of(clone ? clone : former(record));

    if (!heir || !kmr_xml_findf(config, KMR_CTL_PLACEHOLDER_NODE, vm->name)) {
        return 0;
    }
    if (clone) {
        inherit(clone, former(record), vm->name);
    } else {
        TRY(restore(&vm->cluster, config, vm->name, record));
    }
    kmr_ctl_placeholder_end(config, vm->name, heir);
    return kmr_ctl_cluster_commit(&vm->cluster, config);
}
