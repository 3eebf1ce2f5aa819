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

#include "hypervisor/domxml.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/constraints.h"
#include "kemarictl/vm/placeholder.h"

#define RECORD_ID "kemari-former-%s"
#define RECORD "resources/template[@id='" RECORD_ID "']"
#define VIRTUAL_DOMAIN                              \
    "primitive[@type='VirtualDomain' or @template=" \
    "//template[@type='VirtualDomain']/@id]"
#define CONFIG_FILE "instance_attributes/nvpair[@name='config']/@value"
#define VM_PARAMETER "instance_attributes/nvpair[@name='vm']"
#define GUEST_DISK                                                            \
    "devices/disk[not(@device='cdrom' or target/@dev='" KMR_DOMXML_TPM_TARGET \
    "')]"
#define IMAGE "source/@file | source/@dev"
#define ONLINE "status/node_state[@crmd='online']"
#define HISTORY "lrm/*/lrm_resource[@id='%s']/lrm_rsc_op"
#define IN_MAINTENANCE                                      \
    "(crm_config//nvpair[@name='maintenance-mode'] | "      \
    "nodes/node[@uname='%s']//nvpair[@name='maintenance'])" \
    "[" KMR_CTL_CIB_TRUE "]"
#define REFRESH_TIMEOUT_MS 90000u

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

    kmr_ctl_cib_put(kmr_xml_child(config, "resources"),
                    "<template id='" RECORD_ID "' class='ocf' "
                    "provider='kemari' type='vm' description='%s'/>",
                    vm, encoded);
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

kmr_err kmr_ctl_virtual_domain_forget(const char *vm)
{
    g_autofree char *path = g_strdup_printf("/cib/configuration/" RECORD, vm);

    return kmr_ctl_cib_delete(path);
}

/* ---- Queries ---- */

static bool manages(const xmlNode *primitive, const char *vm)
{
    g_autofree char *path = kmr_xml_text(kmr_xml_find(primitive, CONFIG_FILE));
    struct kmr_domxml *dom = NULL;
    bool same = path && kmr_domxml_read_file(path, &dom, NULL) == 0 &&
                strcmp(kmr_domxml_name(dom), vm) == 0;

    kmr_domxml_free(dom);
    return same;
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
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };
    int err = kmr_ctl_cib_read(&cib);
    g_autoptr(xmlDoc) record = read_record(cib.config, vm->name);
    const xmlNode *present = find_next(cib.config, vm->name);
    g_autofree char *id = id_of(present ? present : former(record));
    g_autofree char *second = id_of(find_next(present, vm->name));

    if (second || (present && vm->has_resource)) {
        return kmr_ctl_fail(-EEXIST,
                            "both %s and %s manage %s; remove one of them", id,
                            second ? second : vm->resource.id, vm->name);
    }
    if (kmr_xml_findf(cib.config, IN_MAINTENANCE, vm->node)) {
        return kmr_ctl_fail(
            -EBUSY,
            "Pacemaker starts nothing on %s in maintenance mode; "
            "end that first",
            vm->node);
    }
    if (present) {
        err = kmr_ctl_constraints_check_promotable(cib.config, id);
    } else if (id) {
        err = check_return(cib.config, vm, id);
    }
    if (!err) {
        *ret_id = g_steal_pointer(&id);
    }
    return err;
}

kmr_err kmr_ctl_virtual_domain_is_moving(const char *vm)
{
    g_autofree char *condition =
        g_strdup_printf(ONLINE "/@uname=" KMR_CTL_PLACEHOLDER_NODE, vm);

    return kmr_ctl_cib_test(condition);
}

/* ---- The beginning of a transfer ---- */

/* Pacemaker forgets the resource's state, and probes it where it may. */
static kmr_err refresh(const char *id)
{
    return kmr_ctl_program_run(KMR_ARGV("crm_resource", "--refresh",
                                        "--resource", id),
                               NULL, REFRESH_TIMEOUT_MS, NULL);
}

/*
 * Pacemaker stops a deleted resource that it believes to be active, even an
 * unmanaged one. So it first has to forget the resource, and not probe it.
 */
static kmr_err delete_running(struct kmr_ctl_cib *cib, xmlNode *primitive,
                              const char *placeholder)
{
    g_autofree char *id = id_of(primitive);
    g_autofree char *ban_id = g_strconcat(placeholder, "-ban", NULL);
    xmlNode *ban = kmr_ctl_constraints_pin(cib->config, ban_id, id, "#none");

    kmr_xml_set(ban, "resource-discovery", "never");
    kmr_ctl_constraints_move(cib->config, id, placeholder);
    TRY(kmr_ctl_cib_wait("finish an action of", id,
                         "not(" ONLINE "/" HISTORY "[@op-status=-1])", id));
    TRY(kmr_ctl_cib_commit(cib));
    TRY(refresh(id));
    TRY(kmr_ctl_cib_wait("forget", id, "not(" ONLINE "/" HISTORY ")", id));
    kmr_xml_drop(ban);
    kmr_xml_drop(primitive);
    return kmr_ctl_cib_commit(cib);
}

/*
 * Returns true if the resource's file lacks a disk of the domain `xml`, or has
 * another image for it. A snapshot or a hotplug does not update that file.
 */
static bool has_stale_disks(const xmlNode *primitive, const char *xml)
{
    g_autofree char *path = kmr_xml_text(kmr_xml_find(primitive, CONFIG_FILE));
    g_autoptr(xmlDoc) live = kmr_xml_parse(xml, strlen(xml));
    struct kmr_domxml *dom = NULL;
    bool stale = kmr_domxml_read_file(path, &dom, NULL) != 0;
    const xmlNode *disk;

    for (int i = 1; !stale && (disk = kmr_xml_findf(xmlDocGetRootElement(live),
                                                    GUEST_DISK "[%d]", i));
         i++) {
        g_autofree char *target =
            kmr_xml_text(kmr_xml_find(disk, "target/@dev"));
        const xmlNode *old =
            kmr_xml_findf(xmlDocGetRootElement(kmr_domxml_doc(dom)),
                          GUEST_DISK "[target/@dev='%s']", target);
        g_autofree char *then = kmr_xml_text(kmr_xml_find(old, IMAGE));
        g_autofree char *now = kmr_xml_text(kmr_xml_find(disk, IMAGE));

        stale = !old || (then && g_strcmp0(then, now) != 0);
    }
    kmr_domxml_free(dom);
    return stale;
}

kmr_err kmr_ctl_virtual_domain_begin(const struct kmr_ctl_vm *vm,
                                     const struct kmr_ctl_transfer *transfer,
                                     const char *xml)
{
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };
    g_autofree char *placeholder =
        g_strdup_printf(KMR_CTL_PLACEHOLDER_ID, vm->name);
    g_autofree char *sum = checksum(xml);
    int err = kmr_ctl_cib_read(&cib);
    g_autoptr(xmlDoc) record = read_record(cib.config, vm->name);
    xmlNode *present = find_next(cib.config, vm->name), *root;

    if (!present && !record) {
        return err;
    }
    if (present &&
        !kmr_xml_findf(cib.config, KMR_CTL_PLACEHOLDER_NODE, vm->name)) {
        xmlFreeDoc(record);
        record = kmr_xml_parse("<former/>", strlen("<former/>"));
        root = xmlDocGetRootElement(record);
        xmlAddChild(root, xmlDocCopyNode(present, record, 1));
        kmr_xml_set(root, "checksum",
                    has_stale_disks(present, xml) ? NULL : sum);
        kmr_xml_set(root, "pin", transfer->replicated ? vm->node : NULL);
        write_record(cib.config, vm->name, record);
        kmr_ctl_cib_set_meta(present, "is-managed", "false");
    }
    TRY(kmr_ctl_placeholder_start(&cib, vm->name, vm->node, transfer->running));
    if (present) {
        puts("Removing the VirtualDomain resource");
        return delete_running(&cib, present, placeholder);
    }
    kmr_ctl_constraints_move(cib.config, vm->resource.clone, placeholder);
    if (vm->resource.clone[0]) {
        kmr_ctl_constraints_opt_in(cib.config, vm->resource.clone, vm->node);
    }
    return kmr_ctl_cib_commit(&cib);
}

/* ---- Its end ---- */

kmr_err kmr_ctl_virtual_domain_prepare(const struct kmr_ctl_vm *vm,
                                       const struct kmr_ctl_transfer *transfer,
                                       bool enabled)
{
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };
    int err = kmr_ctl_cib_read(&cib);
    g_autoptr(xmlDoc) record = read_record(cib.config, vm->name);
    xmlNode *root = xmlDocGetRootElement(record);
    g_autofree char *file =
        kmr_xml_text(kmr_xml_find(former(record), CONFIG_FILE));
    g_autofree char *sum =
        vm->definition ? checksum(vm->definition->xml) : NULL;
    g_autoptr(GError) error = NULL;
    bool outdated;

    if (!file) {
        return err;
    }
    outdated = access(file, F_OK) != 0 ||
               (sum && !kmr_xml_prop_is(root, "checksum", sum));
    if (outdated || transfer->replicated || kmr_xml_find(root, "@pin")) {
        kmr_xml_set(root, "pin", vm->node);
    }
    kmr_ctl_cib_set_meta(former(record), "target-role",
                         enabled ? NULL : "Stopped");
    write_record(cib.config, vm->name, record);
    if ((err = kmr_ctl_cib_commit(&cib)) || !outdated) {
        return err;
    }
    printf("Writing the present definition to %s\n", file);
    return g_file_set_contents_full(file, transfer->libvirt_xml, -1,
                                    G_FILE_SET_CONTENTS_CONSISTENT |
                                        G_FILE_SET_CONTENTS_DURABLE,
                                    0600, &error)
               ? 0
               : kmr_ctl_fail(-EIO, "%s", error->message);
}

/* A needless refresh would restart the dependents that it may still have. */
static kmr_err refresh_if_stale(const char *id)
{
    g_autofree char *condition =
        g_strdup_printf(ONLINE "/" HISTORY "[../@type!='VirtualDomain']", id);
    int stale = kmr_ctl_cib_test(condition);

    return stale > 0 ? refresh(id) : stale;
}

/*
 * The resource is unmanaged until its probe has found the guest. With the old
 * history of its ID, Pacemaker could otherwise start a second one.
 */
static kmr_err restore(struct kmr_ctl_cib *cib, const char *vm, xmlDoc *record)
{
    xmlNode *resources = kmr_xml_child(cib->config, "resources");
    g_autofree char *id = id_of(former(record));
    g_autofree char *pin = g_strconcat("kemari-released-", vm, NULL);
    g_autofree char *ban =
        g_strdup_printf("*/*[@id='" KMR_CTL_PLACEHOLDER_ID "-ban']", vm);
    g_autofree char *node =
        kmr_xml_text(kmr_xml_find(xmlDocGetRootElement(record), "@pin"));

    printf("Restoring the VirtualDomain resource %s\n", id);
    kmr_ctl_cib_set_meta(kmr_ctl_cib_put_copy(resources, former(record)),
                         "is-managed", "false");
    kmr_xml_drop_all(cib->config, ban);
    TRY(kmr_ctl_cib_commit(cib));
    TRY(refresh_if_stale(id));
    TRY(kmr_ctl_cib_wait("probe", id,
                         "not(" ONLINE "[@uname=" KMR_CTL_PLACEHOLDER_NODE
                         "][not(" HISTORY "[@op-status!=-1]"
                         "[../@type='VirtualDomain'])])",
                         vm, id));
    kmr_ctl_cib_put_copy(resources, former(record));
    kmr_xml_drop(kmr_xml_findf(cib->config, RECORD, vm));
    if (node) {
        kmr_ctl_constraints_pin(cib->config, pin, id, node);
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

kmr_err kmr_ctl_virtual_domain_end(const char *vm)
{
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };
    int err = kmr_ctl_cib_read(&cib);
    g_autoptr(xmlDoc) record = read_record(cib.config, vm);
    xmlNode *clone = kmr_xml_findf(cib.config,
                                   "resources/clone[" KMR_CTL_CIB_VM
                                   "[(@id[not(../" VM_PARAMETER
                                   ")] | " VM_PARAMETER "/@value)='%s']]",
                                   vm);
    g_autofree char *heir = id_of(clone ? clone : former(record));

    if (!heir || !kmr_xml_findf(cib.config, KMR_CTL_PLACEHOLDER_NODE, vm)) {
        return err;
    }
    if (clone) {
        inherit(clone, former(record), vm);
    } else if ((err = restore(&cib, vm, record))) {
        return err;
    }
    kmr_ctl_placeholder_end(cib.config, vm, heir);
    return kmr_ctl_cib_commit(&cib);
}
