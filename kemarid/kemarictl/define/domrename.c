/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl domrename`. The stopped VM keeps its UUID, its images
 * and its ownership record.
 *
 * The CIB changes first, and then each node renames its records (records.h).
 * Without those, a boot would take the origin's replica for current. So the
 * renamed resource is banned until every node has followed, and the operation
 * is recorded as unfinished under both names. It cannot be undone, because some
 * nodes may have given up the old name.
 */
#include <errno.h>
#include <stdio.h>

#include "common/vm_id.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/redefinition.h"
#include "kemarictl/util/new_name.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/constraints.h"
#include "kemarictl/vm/records.h"
#include "kemarictl/vm/virtual_domain.h"

#define BAN_ID "kemari-rename-%s"

struct renaming {
    char *to;                             /* the ID of the new name */
    struct kmr_ctl_definition definition; /* empty once the old one is gone */
    bool done; /* An interrupted command has left only its record. */
};

/* ---- The resource ---- */

struct names {
    const char *id, *new_id; /* of the primitive */
    const char *vm, *new_vm;
};

/*
 * Returns the new form of "PRIMITIVE", "PRIMITIVE-..." or "kemari-...-VM". Any
 * other ID stays as it is.
 */
static const char *new_id_of(const char *id, const struct names *names)
{
    if (g_str_equal(id, names->id) ||
        g_str_has_prefix(id, kmr_ctl_text("%s-", names->id))) {
        return kmr_ctl_text("%s%s", names->new_id, id + strlen(names->id));
    }
    if (g_str_has_prefix(id, "kemari-") &&
        g_str_has_suffix(id, kmr_ctl_text("-%s", names->vm))) {
        return kmr_ctl_text("%.*s%s", (int)(strlen(id) - strlen(names->vm)), id,
                            names->new_vm);
    }
    return id;
}

/*
 * Renames the IDs within `top`, and the constraints' references to them. A
 * later VM of the old name needs these IDs for itself.
 */
static void rename_ids(xmlNode *config, xmlNode *top, const struct names *names)
{
    KMR_XML_EACH(element, top, "descendant-or-self::*[@id]") {
        const char *id = kmr_ctl_xml_str(element, "@id");
        const char *new_id = new_id_of(id, names);

        if (!g_str_equal(id, new_id)) {
            kmr_xml_set(element, "id", new_id);
            kmr_ctl_constraints_rename(config, id, new_id);
        }
    }
}

static kmr_err rename_resource(xmlNode *config, const char *vm, const char *to)
{
    xmlNode *primitive = kmr_ctl_vm_resource_primitive(config, vm);

    if (!primitive) {
        return 0;
    }
    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(primitive);
    struct names names = { resource.id,
                           kmr_ctl_vm_resource_choose_id(config, to, NULL), vm,
                           to };
    xmlNode *top = resource.clone[0] ? primitive->parent : primitive;
    /* Kemari's own constraint for an opt-in cluster is renamed, too. */
    xmlNode *allowance = kmr_xml_findf(config,
                                       "constraints/*[@id='%s-kemari-allow' or "
                                       "@id='%s-clone-kemari-allow']",
                                       resource.id, resource.id);

    /* The lock does not keep pcs from enabling the resource. */
    if (resource.enabled) {
        return kmr_ctl_fail(-EBUSY,
                            "%s is not stopped; first run: kemarictl stop %s",
                            vm, vm);
    }
    rename_ids(config, top, &names);
    rename_ids(config, allowance, &names);
    kmr_ctl_vm_resource_set_vm(primitive, to);
    /* No node has an empty name, so this pin bans the resource everywhere. */
    kmr_ctl_constraints_pin(config, kmr_ctl_text(BAN_ID, to),
                            kmr_ctl_xml_str(top, "@id"), "");
    return 0;
}

/* ---- The plan ---- */

static kmr_err parse(struct kmr_ctl_operation *op)
{
    struct renaming *renaming = op->state;

    renaming->to = kmr_ctl_keep(kmr_vm_id(op->args->operands[1]), g_free);
    if (g_str_equal(renaming->to, op->vm.name)) {
        return kmr_ctl_fail(-EINVAL, "%s already has that name", op->vm.name);
    }
    return 0;
}

/*
 * Returns the XML with the new name. It spells out the UUID and the file of the
 * UEFI variables, which would otherwise be derived from that name.
 */
static char *rename_domain(const struct kmr_ctl_domain *old, const char *name)
{
    xmlNode *root = kmr_ctl_domain_copy(old)->root;
    xmlNode *element = kmr_xml_child(root, "name");
    xmlNode *os = kmr_xml_find(root, "os[not(nvram[source or normalize-space()]"
                                     " or loader/@stateless='yes')]");

    xmlNodeSetContent(element, NULL);
    xmlNodeAddContent(element, BAD_CAST name);
    xmlNodeSetContent(kmr_xml_ensure_child(root, "uuid"), BAD_CAST old->uuid);
    if (old->nvram && os) {
        xmlNodeAddContent(kmr_xml_ensure_child(os, "nvram"),
                          BAD_CAST old->nvram);
    }
    return kmr_ctl_keep(kmr_xml_dump(root->doc, "UTF-8"), g_free);
}

static kmr_err plan_definition(struct kmr_ctl_operation *op)
{
    struct renaming *renaming = op->state;
    struct kmr_ctl_vm *vm = &op->vm;

    /* Otherwise the parser would blame an XML that the user has not written. */
    if (!op->resuming) {
        TRY(kmr_ctl_new_name_check(op->args->operands[1]));
    }
    TRY(kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_DEFINITION));
    TRY(kmr_ctl_definition_validate(vm->definition));
    renaming->definition = (struct kmr_ctl_definition){
        .vm = renaming->to,
        .xml = rename_domain(vm->definition->domain, op->args->operands[1]),
        .storage = vm->definition->storage,
        .origin = vm->definition->origin,
    };
    return kmr_ctl_redefinition_plan(op, &renaming->definition, vm->name);
}

/* Each node has its own kemari.conf, which knows a VM only by its name. */
static kmr_err check_settings(const struct kmr_ctl_vm *vm, const char *to)
{
    KMR_INFO_EACH(member, vm->status->members) {
        const json_t *vms = json_object_get(member->survey, "configured");

        if (json_object_get(vms, vm->name) && !json_object_get(vms, to)) {
            return kmr_ctl_fail(
                -EBUSY,
                "%s would lose its settings; in kemari.conf on %s, give its "
                "sections and its move_priority the new name, and run there: "
                "systemctl reload kemarid",
                vm->name, member->name);
        }
    }
    return 0;
}

static kmr_err check_names(const struct kmr_ctl_vm *vm,
                           const struct kmr_ctl_vm *to)
{
    if (vm->has_site) {
        return kmr_ctl_fail(-EBUSY,
                            "%s has a second site; first see \"Removing "
                            "the second site\" in the manual",
                            vm->name);
    }
    TRY(check_settings(vm, to->name));
    if (to->has_site || to->unfinished.kind) {
        return kmr_ctl_fail(-EEXIST, "the cluster already has a VM named %s",
                            to->name);
    }
    return kmr_ctl_records_check_unused(to);
}

/*
 * An interrupted run has got to one of three points. Before its change of the
 * CIB, the old definition exists. After that, the new name has the record, too.
 * At the end, only the old name's record is left.
 */
static kmr_err check(struct kmr_ctl_operation *op)
{
    struct renaming *renaming = op->state;
    struct kmr_ctl_vm *vm = &op->vm;
    KMR_CTL_VM_AUTO struct kmr_ctl_vm to = { .name = renaming->to };
    const char *line = op->record.finish;

    if (op->resuming && !g_str_equal(vm->unfinished.finish, line)) {
        return kmr_ctl_operation_refuse(op);
    }
    TRY(kmr_ctl_vm_view(&to, &vm->cluster));
    bool has_begun = op->resuming && g_str_equal(to.unfinished.finish, line);

    kmr_ctl_plan_summarize(&op->plan,
                           "%s gets the name %s. It keeps its UUID, its images "
                           "with their paths, and its constraints.",
                           vm->name, op->args->operands[1]);
    renaming->done = op->resuming && !has_begun && !vm->definition;
    if (renaming->done) {
        return 0;
    }
    KMR_CTL_PLAN(&op->plan, KMR_CTL_NEED);
    KMR_CTL_PLAN(&op->plan, KMR_CTL_CONFIGURE, .vm = to.name);
    if (!has_begun || vm->definition) {
        TRY(plan_definition(op));
    }
    TRY(kmr_ctl_vm_require_stopped(vm));
    return has_begun ? 0 : check_names(vm, &to);
}

/* ---- The change ---- */

static kmr_err rename_in_cib(xmlNode *config,
                             const struct kmr_ctl_operation *op)
{
    const struct renaming *renaming = op->state;
    struct kmr_ctl_unfinished record = op->record;

    g_strlcpy(record.vm, renaming->to, sizeof(record.vm));
    TRY(kmr_ctl_unfinished_record(config, &record));
    if (renaming->definition.xml) {
        TRY(kmr_ctl_definition_set(config, &renaming->definition));
    }
    TRY(rename_resource(config, op->vm.name, renaming->to));
    /* The file of a former VirtualDomain resource has the old name. */
    TRY(kmr_ctl_virtual_domain_forget(config, op->vm.name));
    return kmr_ctl_definition_remove(config, op->vm.name);
}

static kmr_err allow_boot(xmlNode *config, const char *vm)
{
    TRY(kmr_ctl_cib_remove(config, kmr_ctl_text(BAN_ID, vm)));
    return kmr_ctl_unfinished_forget(config, vm);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    const struct renaming *renaming = op->state;
    struct kmr_ctl_vm *vm = &op->vm;
    const char *to = renaming->to;

    op->unfinished = op->resuming;
    if (!renaming->done) {
        xmlNode *config;

        TRY(kmr_ctl_cluster_begin(&vm->cluster, &config));
        TRY(rename_in_cib(config, op));
        TRY(kmr_ctl_effect_prepare(KMR_CTL_CONFIGURE, to));
        op->unfinished = true;
        TRY(kmr_ctl_cluster_commit(&vm->cluster, config));
        TRY(kmr_ctl_records_rename(
            vm, to, kmr_ctl_vm_resource_of(&vm->cluster, to).id));
        TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, allow_boot, to));
    }
    printf("%s is now %s.\nIts backups stay in DIRECTORY/%s. To continue them, "
           "rename that to DIRECTORY/%s.\n",
           vm->name, op->args->operands[1], vm->name, to);
    return 0;
}

KMR_CTL_COMMAND(domrename) = {
    .name = "domrename",
    .operands = "VM NAME",
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Rename a stopped VM",
    .leaves = KMR_CTL_UNFINISHED_RENAME,
    .finishes = KMR_CTL_UNFINISHED_RENAME,
    .state_size = sizeof(struct renaming),
    .parse = parse,
    .check = check,
    .run = run,
};
