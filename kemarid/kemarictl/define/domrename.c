/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Renames a stopped VM. It keeps its UUID, its images and its ownership record.
 *
 * Under the new name, a boot without the records would take the origin's
 * replica for current. So the operation is recorded under both names, and the
 * renamed resource is banned until every node has followed. It can only be
 * finished, because some nodes may have given up the old name.
 */
#include <errno.h>
#include <stdio.h>

#include "common/vm_id.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/definition_conflict.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/new_name.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/constraints.h"
#include "kemarictl/vm/lock.h"
#include "kemarictl/vm/records.h"
#include "kemarictl/vm/virtual_domain.h"
#include "kemarictl/util/scratch.h"

#define BAN_ID "kemari-rename-%s"

struct renaming {
    char *id;             /* of the new name */
    struct kmr_ctl_vm to; /* the view of that name */
    struct kmr_ctl_lock *lock;
    struct kmr_ctl_definition *definition; /* NULL once the old one is gone */
    bool done; /* An interrupted command has left only its record. */
};

/* ---- The resource ---- */

struct names {
    const char *id, *new_id; /* of the primitive */
    const char *vm, *new_vm;
};

/* Returns the new ID of a part of the resource to g_free(), or NULL. */
static char *new_id_of(const char *id, const struct names *names)
{
    g_autofree char *prefix = g_strconcat(names->id, "-", NULL);
    g_autofree char *suffix = g_strconcat("-", names->vm, NULL);

    if (strcmp(id, names->id) == 0 || g_str_has_prefix(id, prefix)) {
        return g_strconcat(names->new_id, id + strlen(names->id), NULL);
    }
    if (g_str_has_prefix(id, "kemari-") && g_str_has_suffix(id, suffix)) {
        return g_strdup_printf("%.*s%s", (int)(strlen(id) - strlen(names->vm)),
                               id, names->new_vm);
    }
    return NULL;
}

/* A later VM of the old name needs these IDs for itself. */
static void rename_ids(xmlNode *config, xmlNode *element,
                       const struct names *names)
{
    g_autofree char *id = kmr_xml_text(kmr_xml_find(element, "@id"));
    g_autofree char *new_id = id ? new_id_of(id, names) : NULL;

    if (new_id && strcmp(id, new_id) != 0) {
        kmr_xml_set(element, "id", new_id);
        kmr_ctl_constraints_rename(config, id, new_id);
    }
    for (xmlNode *n = xmlFirstElementChild(element); n;
         n = xmlNextElementSibling(n)) {
        rename_ids(config, n, names);
    }
}

static void rename_resource(xmlNode *config, xmlNode *primitive,
                            const struct names *names)
{
    xmlNode *clone = kmr_xml_find(primitive, "parent::clone");
    xmlNode *allowance = kmr_xml_findf(config,
                                       "constraints/*[@id='%s-kemari-allow' or "
                                       "@id='%s-clone-kemari-allow']",
                                       names->id, names->id);
    g_autofree char *ban = g_strdup_printf(BAN_ID, names->new_vm);
    g_autofree char *top = NULL;

    rename_ids(config, clone ? clone : primitive, names);
    rename_ids(config, allowance, names);
    kmr_ctl_vm_resource_set_vm(primitive, names->new_vm);
    top = kmr_xml_text(kmr_xml_find(clone ? clone : primitive, "@id"));
    /* No node has an empty name. */
    kmr_ctl_constraints_pin(config, ban, top, "");
}

/* Gets the ID of the renamed primitive, to g_free(). */
static kmr_err move_resource(xmlNode *config, const struct kmr_ctl_vm *vm,
                             const char *to, char **ret_id)
{
    xmlNode *primitive = kmr_ctl_cib_primitive(config, vm->resource.id);

    if (!primitive) {
        return kmr_ctl_fail(-ENOENT, "the resource %s was deleted meanwhile",
                            vm->resource.id);
    }
    *ret_id = g_strdup(kmr_ctl_vm_resource_choose_id(config, to, NULL));
    rename_resource(config, primitive,
                    &(struct names){ vm->resource.id, *ret_id, vm->name, to });
    return 0;
}

/* ---- The plan ---- */

static kmr_err parse(struct kmr_ctl_operation *op)
{
    const char *name = op->args->operands[1];
    struct renaming *renaming = op->state;

    TRY(kmr_ctl_new_name_check(name));
    renaming->to.name = renaming->id = kmr_vm_id(name);
    return strcmp(renaming->id, op->vm.name) != 0
               ? 0
               : kmr_ctl_fail(-EINVAL, "%s already has that name", op->vm.name);
}

/* The parser spells out the UUID and the UEFI file that follow from a name. */
static kmr_err build_definition(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_definition *old = op->vm.definition;
    struct renaming *renaming = op->state;
    struct kmr_ctl_definition *new;
    struct kmr_domxml *dom;
    xmlNode *name;

    TRY(kmr_ctl_definition_validate(old));
    dom = kmr_ctl_definition_conflict_parse(old);
    name = kmr_xml_child(xmlDocGetRootElement(kmr_domxml_doc(dom)), "name");
    xmlNodeSetContent(name, NULL);
    xmlNodeAddContent(name, BAD_CAST op->args->operands[1]);
    new = renaming->definition = g_new0(struct kmr_ctl_definition, 1);
    new->vm = g_strdup(renaming->id);
    new->xml = kmr_xml_dump(name->doc, "UTF-8");
    new->storage = old->storage;
    new->origin = g_strdup(old->origin);
    kmr_domxml_free(dom);
    return kmr_ctl_definition_validate(new);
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

static kmr_err check_names(struct kmr_ctl_vm *vm, const struct kmr_ctl_vm *to)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *other = NULL;

    TRY(kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_DEFINITION));
    if (vm->has_site) {
        return kmr_ctl_fail(-EBUSY,
                            "%s has a second site; first see \"Removing "
                            "the second site\" in the manual",
                            vm->name);
    }
    TRY(check_settings(vm, to->name));
    /* The view does not show a damaged definition. */
    if (to->has_resource || to->has_site || to->unfinished.kind ||
        QUIETLY(kmr_ctl_definition_load(vm->cluster.config, to->name,
                                        &other)) != -ENOENT) {
        return kmr_ctl_fail(-EEXIST, "the cluster already has a VM named %s",
                            to->name);
    }

    return kmr_ctl_records_check_unused(to);
}

static kmr_err load_target(struct kmr_ctl_operation *op)
{
    struct renaming *renaming = op->state;
    int err = op->dry_run
                  ? 0
                  : kmr_ctl_lock_acquire(renaming->id, op->args->command->name,
                                         NULL, &renaming->lock);

    return err ? err : kmr_ctl_vm_load(&renaming->to);
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct renaming *renaming = op->state;
    struct kmr_ctl_vm *vm = &op->vm, *to = &renaming->to;
    bool begun;
    int err;

    if (op->resuming && strcmp(vm->unfinished.finish, op->record.finish) != 0) {
        return kmr_ctl_operation_refuse(op);
    }
    TRY(load_target(op));
    begun =
        op->resuming && strcmp(to->unfinished.finish, op->record.finish) == 0;
    renaming->done = op->resuming && !begun && !vm->definition;
    if (!renaming->done && ((err = kmr_ctl_vm_require_stopped(vm)) ||
                            (err = kmr_ctl_records_check_nodes(vm)) ||
                            (!begun && (err = check_names(vm, to))) ||
                            (vm->definition && (err = build_definition(op))))) {
        return err;
    }
    printf("Plan: %s gets the name %s. It keeps its UUID, its images with "
           "their paths, and its constraints.\n",
           vm->name, op->args->operands[1]);
    return 0;
}

/* ---- The change ---- */

static kmr_err rename_in_cib(xmlNode *config,
                             const struct kmr_ctl_operation *op,
                             char **ret_resource)
{
    const struct renaming *renaming = op->state;
    struct kmr_ctl_unfinished record = op->record;
    const struct kmr_ctl_vm *vm = &op->vm;

    g_strlcpy(record.vm, renaming->id, sizeof(record.vm));
    TRY(kmr_ctl_unfinished_record(config, &record));
    if (renaming->definition) {
        TRY(kmr_ctl_definition_set(config, renaming->definition));
    }
    if (vm->has_resource) {
        TRY(move_resource(config, vm, renaming->id, ret_resource));
    } else {
        *ret_resource = g_strdup(renaming->to.resource.id);
    }
    /* The file of a former VirtualDomain resource has the old name. */
    TRY(kmr_ctl_virtual_domain_forget(config, vm->name));
    return kmr_ctl_definition_remove(config, vm->name);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    const struct renaming *renaming = op->state;
    const char *vm = op->vm.name, *to = renaming->id;
    g_autofree char *resource = NULL;

    op->unfinished = true;
    if (!renaming->done) {
        TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, rename_in_cib, op,
                                   &resource));
        TRY(kmr_ctl_records_rename(&op->vm, to, resource));
        TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_cib_remove,
                                   kmr_ctl_text(BAN_ID, to)));
        TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_unfinished_forget,
                                   to));
    }
    printf("%s is now %s.\nIts backups stay in DIRECTORY/%s. To continue them, "
           "rename that to DIRECTORY/%s.\n",
           vm, op->args->operands[1], vm, to);
    return 0;
}

static void clear(void *state)
{
    struct renaming *renaming = state;

    kmr_ctl_lock_release(renaming->lock);
    kmr_ctl_vm_clear(&renaming->to);
    kmr_ctl_definition_free(renaming->definition);
    g_free(renaming->id);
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
    .clear = clear,
};
