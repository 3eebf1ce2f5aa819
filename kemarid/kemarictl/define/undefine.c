/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl undefine`, which removes a stopped VM in this order:
 * its images if asked to, its resource, the records that the nodes keep
 * (records.h), and its definition.
 *
 * Whatever an interruption leaves must not boot from the wrong data. So the
 * images go while the ownership record still says which are stale, and the
 * definition goes last, because it names them.
 */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/define/storage_removal.h"
#include "kemarictl/disk/replica_history.h"
#include "kemarictl/disk/reservation.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/obstacles.h"
#include "kemarictl/vm/records.h"
#include "kemarictl/vm/virtual_domain.h"

#define REMOVE_STORAGE "--remove-all-storage"

struct removal {
    bool only_definition; /* The resource stays, with its `config` file. */
    const char *why_records_stay; /* NULL if the nodes can forget the VM */
    struct kmr_info_host_storage **storage; /* what is deleted, or NULL */
};

/* ---- The storage ---- */

/*
 * Refuses to delete the images of a VM without a definition. After `kemarictl
 * release`, one node's images belong to a domain of plain libvirt.
 */
static kmr_err refuse_undefined(const struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_replica_history history = {};
    const char *lines = "";

    QUIETLY(kmr_ctl_replica_history_read(vm->name, &history));
    for (unsigned i = 0; vm->generation > 0 && i < vm->replica_count; i++) {
        lines = kmr_ctl_text("%s\n  the images on %s are %s", lines,
                             vm->replicas[i].node,
                             vm->replicas[i].current ? "current" : "stale");
    }
    KMR_CTL_EACH_IMAGE(image, history.images) {
        if (image->kind == KMR_CTL_IMAGE_DISK) {
            lines = kmr_ctl_text("%s\n  disk %s was in %s", lines, image->name,
                                 image->path);
        }
    }
    return kmr_ctl_fail(-ENOENT,
                        "%s has no definition, as after a release, so its "
                        "images may be in use; delete the stale ones "
                        "yourself, and run: kemarictl undefine %s%s",
                        vm->name, vm->name, lines);
}

static kmr_err survey_storage(struct kmr_ctl_operation *op, bool is_in_cib)
{
    struct removal *removal = op->state;
    struct kmr_ctl_vm *vm = &op->vm;

    if (removal->why_records_stay) {
        return kmr_ctl_fail(-EBUSY,
                            "the images of %s cannot be deleted, because %s",
                            vm->name, removal->why_records_stay);
    }
    /* An interrupted command has deleted the images before the definition. */
    if (op->resuming && !vm->definition) {
        return 0;
    }
    if (!is_in_cib && !vm->definition) {
        return refuse_undefined(vm);
    }
    TRY(kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_DEFINITION));
    return kmr_ctl_storage_removal_survey(
        kmr_ctl_nodes_hosts(vm->cluster.config, vm->name), vm->name,
        &removal->storage);
}

static void plan_deletion(struct kmr_ctl_plan *plan, const char *vm,
                          struct kmr_info_host_storage **storage)
{
    const char **kept = NULL;

    KMR_INFO_EACH(host, storage) {
        KMR_INFO_EACH(path, host->existing) {
            KMR_CTL_PLAN(plan, KMR_CTL_DELETE, .vm = vm, .node = host->node,
                         .path = path);
        }
        KMR_INFO_EACH(line, host->kept) {
            kmr_ctl_obstacles_add(&kept, "%s", line);
        }
    }
    /* The plan must have each deletion. `outdated` spares the question. */
    if (storage && !kmr_ctl_plan_find(plan, KMR_CTL_DELETE, vm)) {
        KMR_CTL_PLAN(plan, KMR_CTL_DELETE, .vm = vm, .outdated = true,
                     .text = "  only files without data are left to delete");
    }
    KMR_INFO_EACH(line, kept) {
        kmr_ctl_plan_note(plan, "  %s", line);
    }
    kmr_ctl_plan_note(
        plan, "Its backups, base images and other read-only files are kept.");
}

static void plan_keeping(struct kmr_ctl_plan *plan, const struct kmr_ctl_vm *vm)
{
    kmr_ctl_plan_note(plan,
                      "Its images, UEFI variables and TPM state are kept.");
    for (unsigned i = 0; vm->generation > 0 && i < vm->replica_count; i++) {
        kmr_ctl_plan_note(plan, "  the images on %s are %s",
                          vm->replicas[i].node,
                          vm->replicas[i].current ? "current" : "stale");
    }
}

/* ---- The plan ---- */

static kmr_err check_stopped(struct kmr_ctl_vm *vm)
{
    if (vm->has_resource && vm->has_site) {
        return kmr_ctl_fail(-EBUSY,
                            "%s has a second site; first see \"Removing "
                            "the second site\" in the manual",
                            vm->name);
    }
    /* The definition keeps other VMs from the guest's disks. */
    if (!vm->has_resource && vm->primary[0]) {
        return kmr_ctl_fail(-EBUSY,
                            "%s still runs on %s; see: kemarictl status %s",
                            vm->name, vm->primary, vm->name);
    }
    return vm->has_resource ? kmr_ctl_vm_require_stopped(vm) : 0;
}

static kmr_err drop_resource(xmlNode *config, const void *vm)
{
    return kmr_ctl_vm_resource_delete(config, vm);
}

static void plan_resource(struct kmr_ctl_plan *plan,
                          const struct kmr_ctl_vm *vm)
{
    const struct kmr_ctl_vm_resource *resource = &vm->resource;
    const char *top = resource->clone[0] ? resource->clone : resource->id;

    KMR_CTL_PLAN(plan, KMR_CTL_CONFIGURE, .vm = vm->name, .edit = drop_resource,
                 .data = vm->name, .replaces = resource->id,
                 .text = kmr_ctl_text("  the resource %s is removed", top));
    KMR_XML_EACH(
        id, vm->cluster.config,
        "constraints/*[(@rsc|@with-rsc|@first|@then)[.='%s' or .='%s']]/@id",
        resource->id, top) {
        kmr_ctl_plan_note(plan, "  the constraint %s is removed",
                          kmr_ctl_xml_str(id, "."));
    }
}

/* Returns why the nodes must keep the VM's records for now, or NULL. */
static const char *find_obstacle(const struct kmr_ctl_vm *vm)
{
    char *obstacle = NULL;

    if (vm->has_site) {
        return "it has the record of a second site, which applies to a new "
               "definition";
    }
    CATCH(&obstacle, kmr_ctl_records_check_nodes(vm));
    return kmr_ctl_keep(obstacle, g_free);
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    bool deletes = kmr_ctl_command_flag(op->args, REMOVE_STORAGE);
    struct removal *removal = op->state;
    struct kmr_ctl_plan *plan = &op->plan;
    struct kmr_ctl_vm *vm = &op->vm;
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *stored = NULL;
    /* Unlike `vm->definition`, this also counts a damaged definition. */
    bool is_in_cib = kmr_ctl_definition_load(vm->cluster.config, vm->name,
                                             &stored) != -ENOENT;
    bool is_known = is_in_cib || vm->has_resource || vm->pair->present ||
                    op->resuming || kmr_ctl_records_has_history(vm->name);

    if (!is_known) {
        return kmr_ctl_fail(-ENOENT, "%s is not defined", vm->name);
    }
    removal->only_definition = is_in_cib && vm->resource.config[0] && !deletes;
    if (removal->only_definition) {
        kmr_ctl_plan_summarize(plan,
                               "the definition of %s is removed. Its resource "
                               "stays, because that uses %s.",
                               vm->name, vm->resource.config);
        return 0;
    }
    TRY(check_stopped(vm));
    kmr_ctl_plan_summarize(plan, "%s is removed from the cluster.", vm->name);
    if (vm->has_resource) {
        plan_resource(plan, vm);
    }
    removal->why_records_stay = find_obstacle(vm);
    if (removal->why_records_stay) {
        kmr_ctl_plan_note(plan, "The nodes keep its records, because %s.",
                          removal->why_records_stay);
    } else {
        /* All nodes must be online to forget the VM. */
        KMR_CTL_PLAN(plan, KMR_CTL_NEED);
    }
    if (!deletes) {
        plan_keeping(plan, vm);
        return 0;
    }
    TRY(survey_storage(op, is_in_cib));
    plan_deletion(plan, vm->name, removal->storage);
    return 0;
}

/* ---- The removal ---- */

/*
 * Releases the reservations of the disks. The storage would otherwise refuse a
 * new VM, whose ownership record starts again at a lower generation.
 */
static kmr_err release_disks(const struct kmr_ctl_vm *vm)
{
    if (!vm->definition || vm->generation == 0 ||
        vm->definition->storage != KMR_CTL_STORAGE_RESERVED) {
        return 0;
    }
    return kmr_ctl_reservation_run("release", vm->definition->xml);
}

static kmr_err remove_vm(struct kmr_ctl_operation *op)
{
    struct removal *removal = op->state;
    struct kmr_ctl_vm *vm = &op->vm;

    if (removal->storage) {
        TRY(kmr_ctl_effect_begin(KMR_CTL_DELETE, vm->name));
        op->unfinished = true;
        TRY(kmr_ctl_storage_removal_delete(removal->storage));
    }
    /* The lock does not keep pcs from enabling the resource. */
    TRY(kmr_ctl_vm_load(vm));
    TRY(check_stopped(vm));
    op->unfinished = true;
    TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, drop_resource, vm->name));
    if (removal->why_records_stay) {
        return 0;
    }
    if (release_disks(vm) != 0) {
        removal->why_records_stay = kmr_ctl_text("%s", kmr_ctl_last_error());
        return 0;
    }
    /*
     * The files are deleted a second time, because kemarid replaces a missing
     * TPM state image until it forgets the VM.
     */
    TRY(kmr_ctl_records_forget(vm));
    return kmr_ctl_storage_removal_delete(removal->storage);
}

static kmr_err drop_definition(xmlNode *config, const char *vm)
{
    TRY(kmr_ctl_virtual_domain_forget(config, vm));
    return kmr_ctl_definition_remove(config, vm);
}

static const char *describe_disks(const struct kmr_ctl_operation *op)
{
    const struct removal *removal = op->state;

    if (!kmr_ctl_command_flag(op->args, REMOVE_STORAGE)) {
        return "Its disks are kept.";
    }
    KMR_INFO_EACH(host, removal->storage) {
        if (kmr_info_count(host->kept) > 0) {
            return "Some of its disks are kept, and its other images deleted.";
        }
    }
    return "Its images are deleted.";
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    const struct removal *removal = op->state;
    const char *vm = op->vm.name;

    op->unfinished = op->resuming;
    if (!removal->only_definition) {
        TRY(remove_vm(op));
    }
    TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, drop_definition, vm));
    printf("%s is no longer defined. %s\n", vm, describe_disks(op));
    if (removal->why_records_stay) {
        printf("Its records stay on the nodes: %s. To remove them later, run: "
               "kemarictl undefine %s\n",
               removal->why_records_stay, vm);
    }
    return 0;
}

static const struct kmr_ctl_option options[] = {
    { REMOVE_STORAGE, NULL, "Also delete its images on all hosts", false },
    { 0 },
};

KMR_CTL_COMMAND(undefine) = {
    .name = "undefine",
    .operands = "VM",
    .options = options,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Remove a stopped VM, with its resource and its records",
    .unprivileged = true,
    .destructive = true,
    .leaves = KMR_CTL_UNFINISHED_REMOVE,
    .finishes = KMR_CTL_UNFINISHED_REMOVE | KMR_CTL_UNFINISHED_CREATE,
    .state_size = sizeof(struct removal),
    .check = check,
    .run = run,
};
