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
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/constraints.h"
#include "kemarictl/vm/inheritance.h"
#include "kemarictl/vm/placeholder.h"

#define RELEASED_PIN "kemari-released-%s"
#define RECORD_ID "kemari-former-%s"
#define RECORD "resources/template[@id='" RECORD_ID "']"
#define CONFIG_FILE "instance_attributes/nvpair[@name='config']/@value"
#define ONLINE "status/node_state[@crmd='online']"
#define HISTORY "lrm/*/lrm_resource[@id='%s']/lrm_rsc_op"
#define IN_MAINTENANCE                                      \
    "(crm_config//nvpair[@name='maintenance-mode'] | "      \
    "nodes/node[@uname='%s']//nvpair[@name='maintenance'])" \
    "[" KMR_CTL_CIB_TRUE "]"


/* ---- The record ---- */

static xmlNode *parse_record(const char *xml)
{
    return xmlDocGetRootElement(kmr_ctl_keep(kmr_xml_parse(xml, strlen(xml)),
                                             (GDestroyNotify)xmlFreeDoc));
}

/* Returns <former> as a scratch value, or NULL. */
static xmlNode *read_record(const xmlNode *config, const char *vm)
{
    g_autofree char *xml = g_uri_unescape_string(
        kmr_ctl_xml_str(config, RECORD "/@description", vm), NULL);

    return xml && *xml ? parse_record(xml) : NULL;
}

static void write_record(xmlNode *config, const char *vm, xmlNode *record)
{
    g_autofree char *xml = kmr_xml_dump(record->doc, "UTF-8");
    g_autofree char *encoded = g_uri_escape_string(xml, " /=:", FALSE);

    kmr_ctl_cib_put_record(config, kmr_ctl_text(RECORD_ID, vm), encoded);
}

static xmlNode *new_record(xmlNode *primitive)
{
    xmlNode *record = parse_record("<former/>");

    xmlAddChild(record, xmlDocCopyNode(primitive, record->doc, 1));
    return record;
}

static xmlNode *former(const xmlNode *record)
{
    return kmr_xml_child(record, "primitive");
}

/* Returns a scratch value, which outlasts the element, or NULL. */
static const char *id_of(const xmlNode *element)
{
    return element ? kmr_ctl_xml_str(element, "@id") : NULL;
}

static const char *checksum(const char *xml)
{
    return kmr_ctl_keep(g_compute_checksum_for_string(G_CHECKSUM_SHA256, xml,
                                                      -1),
                        g_free);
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

static xmlNode *find_clone(const xmlNode *config, const char *vm)
{
    return kmr_xml_find(kmr_ctl_vm_resource_primitive(config, vm),
                        "parent::clone");
}

/* Returns the VM's next VirtualDomain resource after the element `after`. */
static xmlNode *find_next(const xmlNode *after, const char *vm)
{
    xmlNode *next =
        kmr_xml_find(after, "descendant::" KMR_CTL_CIB_VIRTUAL_DOMAIN
                            " | following::" KMR_CTL_CIB_VIRTUAL_DOMAIN);

    return !next || manages(next, vm) ? next : find_next(next, vm);
}

static kmr_err check_return(const xmlNode *config, const struct kmr_ctl_vm *vm,
                            const xmlNode *primitive)
{
    const char *id = id_of(primitive);

    /* Pacemaker would reject the resource after the guest has left Kemari. */
    KMR_XML_EACH(reference, primitive, "@template | .//@id-ref") {
        const char *target = kmr_ctl_xml_str(reference, ".");

        if (!kmr_xml_findf(config, ".//*[@id='%s']", target) &&
            !kmr_xml_findf(primitive, ".//*[@id='%s']", target)) {
            return kmr_ctl_fail(-ENOENT,
                                "%s cannot return to VirtualDomain, because "
                                "its resource refers to %s, which was deleted; "
                                "create that again",
                                vm->name, target);
        }
    }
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

kmr_err kmr_ctl_virtual_domain_check(const struct kmr_ctl_vm *vm,
                                     const char **ret_id)
{
    const xmlNode *config = vm->cluster.config;
    const xmlNode *record = read_record(config, vm->name);
    const xmlNode *present = find_next(config, vm->name);
    const char *id = id_of(present ? present : former(record));
    const char *second = id_of(find_next(present, vm->name));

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
        TRY(check_return(config, vm, former(record)));
    }
    *ret_id = id;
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
    const char *id = id_of(primitive);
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
    xmlNode *config;

    TRY(kmr_ctl_cluster_begin(&vm->cluster, &config));
    xmlNode *present = find_next(config, vm->name);

    if (!present && !read_record(config, vm->name)) {
        return 0;
    }
    if (present && !kmr_xml_findf(config, KMR_CTL_PLACEHOLDER_NODE, vm->name)) {
        xmlNode *record = new_record(present);

        kmr_xml_set(record, "checksum",
                    has_stale_disks(present, xml) ? NULL : checksum(xml));
        kmr_xml_set(record, "pin", transfer->replicated ? vm->node : NULL);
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

kmr_err kmr_ctl_virtual_domain_create_heir(xmlNode *config, const char *vm,
                                           const char ***ret_losses)
{
    const xmlNode *primitive = former(read_record(config, vm));

    TRY(kmr_ctl_vm_resource_create(config, vm));
    if (!primitive) {
        return 0;
    }
    return kmr_ctl_inheritance_pass(primitive, find_clone(config, vm), vm,
                                    ret_losses);
}

/* ---- Its end ---- */

kmr_err kmr_ctl_virtual_domain_prepare(struct kmr_ctl_vm *vm,
                                       const struct kmr_ctl_transfer *transfer,
                                       bool enabled)
{
    xmlNode *config;

    TRY(kmr_ctl_cluster_begin(&vm->cluster, &config));
    xmlNode *record = read_record(config, vm->name);
    const char *file = kmr_ctl_xml_str(former(record), CONFIG_FILE);

    if (!*file) {
        return 0;
    }
    bool is_redefined =
        vm->definition &&
        !kmr_xml_prop_is(record, "checksum", checksum(vm->definition->xml));
    bool outdated = is_redefined || access(file, F_OK) != 0;

    if (outdated || transfer->replicated || kmr_xml_find(record, "@pin")) {
        kmr_xml_set(record, "pin", vm->node);
    }
    kmr_ctl_cib_set_meta(former(record), "target-role",
                         enabled ? NULL : "Stopped");
    write_record(config, vm->name, record);
    TRY(kmr_ctl_cluster_commit(&vm->cluster, config));
    if (!outdated) {
        return 0;
    }
    printf("Writing the present definition to %s\n", file);
    g_autoptr(GError) error = NULL;

    if (!g_file_set_contents_full(file, transfer->libvirt_xml, -1,
                                  G_FILE_SET_CONTENTS_CONSISTENT |
                                      G_FILE_SET_CONTENTS_DURABLE,
                                  0600, &error)) {
        return kmr_ctl_fail(-EIO, "%s", error->message);
    }
    return 0;
}

/*
 * The resource is unmanaged until its probe has found the guest. With the old
 * history of its ID, Pacemaker could otherwise start a second one.
 */
static kmr_err restore(struct kmr_ctl_cluster *cluster, xmlNode *config,
                       const char *vm, const xmlNode *record)
{
    xmlNode *resources = kmr_xml_child(config, "resources");
    const char *id = id_of(former(record));
    const char *pin = kmr_ctl_text(RELEASED_PIN, vm);
    const char *node = kmr_ctl_xml_str(record, "@pin");

    printf("Restoring the VirtualDomain resource %s\n", id);
    kmr_ctl_cib_set_meta(kmr_ctl_cib_put_copy(resources, former(record)),
                         "is-managed", "false");
    TRY(kmr_ctl_cib_remove(config,
                           kmr_ctl_text(KMR_CTL_PLACEHOLDER_ID "-ban", vm)));
    TRY(kmr_ctl_cluster_commit(cluster, config));
    TRY(kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_CIB));
    /* A needless refresh would restart any dependents that it still has. */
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
    if (*node) {
        kmr_ctl_constraints_pin(config, pin, id, node);
        printf("%s may run only on %s. When the other hosts have its present "
               "disks and XML file, run: pcs constraint delete %s\n",
               id, node, pin);
    }
    return 0;
}

/* Gives the clone all constraints but the pin of an earlier release. */
static kmr_err hand_to_clone(xmlNode *config, const char *vm)
{
    TRY(kmr_ctl_cib_remove(config, kmr_ctl_text(RELEASED_PIN, vm)));
    kmr_ctl_placeholder_end(config, vm, id_of(find_clone(config, vm)));
    return 0;
}

kmr_err kmr_ctl_virtual_domain_end(struct kmr_ctl_vm *vm)
{
    xmlNode *config;

    TRY(kmr_ctl_cluster_begin(&vm->cluster, &config));
    const xmlNode *record = read_record(config, vm->name);

    if (!kmr_xml_findf(config, KMR_CTL_PLACEHOLDER_NODE, vm->name)) {
        return 0;
    }
    if (find_clone(config, vm->name)) {
        TRY(hand_to_clone(config, vm->name));
    } else if (former(record)) {
        TRY(restore(&vm->cluster, config, vm->name, record));
        kmr_ctl_placeholder_end(config, vm->name, id_of(former(record)));
    }
    return kmr_ctl_cluster_commit(&vm->cluster, config);
}

/* ---- The same steps without Pacemaker ---- */

static void stand_in(xmlNode *config, const struct kmr_ctl_vm *vm,
                     const char *id)
{
    kmr_ctl_placeholder_add(config, vm->name, vm->node, true);
    kmr_ctl_constraints_move(config, id,
                             kmr_ctl_text(KMR_CTL_PLACEHOLDER_ID, vm->name));
}

kmr_err kmr_ctl_virtual_domain_try_adoption(xmlNode *config,
                                            const struct kmr_ctl_vm *vm,
                                            const char ***ret_losses)
{
    xmlNode *present = find_next(config, vm->name);

    if (present) {
        write_record(config, vm->name, new_record(present));
        stand_in(config, vm, id_of(present));
        kmr_xml_drop(present);
    }
    TRY(kmr_ctl_virtual_domain_create_heir(config, vm->name, ret_losses));
    return hand_to_clone(config, vm->name);
}

kmr_err kmr_ctl_virtual_domain_try_release(xmlNode *config,
                                           const struct kmr_ctl_vm *vm)
{
    xmlNode *primitive = former(read_record(config, vm->name));

    if (!primitive) {
        return 0;
    }
    stand_in(config, vm, vm->resource.clone);
    TRY(kmr_ctl_vm_resource_delete(config, vm->name));
    kmr_ctl_cib_set_meta(primitive, "target-role",
                         vm->resource.enabled ? NULL : "Stopped");
    kmr_ctl_cib_put_copy(kmr_xml_child(config, "resources"), primitive);
    kmr_ctl_placeholder_end(config, vm->name, id_of(primitive));
    /* The scheduler cannot know that a probe will find the guest here. */
    kmr_ctl_constraints_pin(config, kmr_ctl_text(RELEASED_PIN, vm->name),
                            id_of(primitive), vm->node);
    return 0;
}
