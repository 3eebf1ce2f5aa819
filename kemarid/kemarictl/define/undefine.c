/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Removes a stopped VM. Whatever an interruption leaves must not boot from the
 * wrong data. So the images go while the ownership record still says which are
 * stale, and the definition goes last, because it names them.
 */
#include <errno.h>
#include <stdio.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/define/obstacles.h"
#include "kemarictl/define/storage_removal.h"
#include "kemarictl/disk/reservation.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/records.h"
#include "kemarictl/vm/virtual_domain.h"
#include "kemarictl/util/scratch.h"

#define REMOVE_STORAGE "--remove-all-storage"

struct removal {
    bool only_definition; /* The resource stays, with its `config` file. */
    char *obstacle;       /* why the nodes keep their records, or NULL */
    struct kmr_info_host_storage **storage; /* what is deleted, or NULL */
};

/* ---- The storage ---- */

static kmr_err survey_storage(struct kmr_ctl_operation *op)
{
    struct removal *removal = op->state;

    if (removal->obstacle) {
        return kmr_ctl_fail(-EBUSY,
                            "the images of %s cannot be deleted, because "
                            "%s",
                            op->vm.name, removal->obstacle);
    }
    /* An interrupted command has deleted the images before the definition. */
    if (op->resuming && !op->vm.definition) {
        return 0;
    }
    TRY(kmr_ctl_vm_require(&op->vm, KMR_CTL_NEEDS_DEFINITION));
    return kmr_ctl_storage_removal_survey(
        kmr_ctl_nodes_hosts(op->vm.cluster.config, op->vm.name), op->vm.name,
        &removal->storage);
}

static void preview_storage(struct kmr_ctl_operation *op)
{
    const struct removal *removal = op->state;
    const char **kept = NULL;

    KMR_INFO_EACH(host, removal->storage) {
        KMR_INFO_EACH(path, host->existing) {
            kmr_ctl_operation_loses(op, "  %s: %s is deleted", host->node,
                                    path);
        }
        KMR_INFO_EACH(line, host->kept) {
            kmr_ctl_obstacles_add(&kept, "%s", line);
        }
    }
    KMR_INFO_EACH(line, kept) {
        printf("  %s\n", line);
    }
    puts("Its backups, base images and other read-only files are kept.");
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

static void print_constraints(const struct kmr_ctl_vm *vm)
{
    const struct kmr_ctl_vm_resource *resource = &vm->resource;

    printf("  the resource %s is removed\n",
           resource->clone[0] ? resource->clone : resource->id);
    KMR_XML_EACH(
        each, vm->cluster.config,
        "constraints/*[(@rsc|@with-rsc|@first|@then)[.='%s' or .='%s']]",
        resource->id, resource->clone) {
        printf("  the constraint %s is removed\n",
               kmr_ctl_xml_str(each, "@id"));
    }
}

static void print_kept_replicas(const struct kmr_ctl_vm *vm)
{
    puts("Its images, UEFI variables and TPM state are kept.");
    for (unsigned i = 0; vm->generation > 0 && i < vm->replica_count; i++) {
        printf("  the images on %s are %s\n", vm->replicas[i].node,
               vm->replicas[i].current ? "current" : "stale");
    }
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *stored = NULL;
    bool storage = kmr_ctl_command_flag(op->args, REMOVE_STORAGE);
    struct removal *removal = op->state;
    struct kmr_ctl_vm *vm = &op->vm;
    bool defined = QUIETLY(kmr_ctl_definition_load(vm->cluster.config, vm->name,
                                                   &stored)) != -ENOENT;

    if (!defined && !vm->has_resource && !vm->pair->present && !op->resuming &&
        !kmr_ctl_records_has_history(vm->name)) {
        return kmr_ctl_fail(-ENOENT, "%s is not defined", vm->name);
    }
    removal->only_definition = defined && vm->resource.config[0] && !storage;
    if (removal->only_definition) {
        printf("Plan: the definition of %s is removed. Its resource stays, "
               "because that uses %s.\n",
               vm->name, vm->resource.config);
        return 0;
    }
    if (vm->has_site) {
        removal->obstacle = g_strdup("it has the record of a second site, "
                                     "which applies to a new definition");
    } else {
        CATCH(&removal->obstacle, kmr_ctl_records_check_nodes(vm));
    }
    TRY(check_stopped(vm));
    if (storage) {
        TRY(survey_storage(op));
    }
    printf("Plan: %s is removed from the cluster.\n", vm->name);
    if (vm->has_resource) {
        print_constraints(vm);
    }
    if (removal->obstacle) {
        printf("The nodes keep its records, because %s.\n", removal->obstacle);
    }
    if (storage) {
        preview_storage(op);
    } else {
        print_kept_replicas(vm);
    }
    return 0;
}

/* ---- The removal ---- */

/* The storage would refuse the lower generations of a new ownership record. */
static kmr_err release_disks(const struct kmr_ctl_vm *vm)
{
    return vm->definition && vm->generation > 0 &&
                   vm->definition->storage == KMR_CTL_STORAGE_RESERVED
               ? kmr_ctl_reservation_run("release", vm->definition->xml)
               : 0;
}

static kmr_err remove_vm(struct kmr_ctl_operation *op)
{
    struct removal *removal = op->state;
    struct kmr_ctl_vm *vm = &op->vm;

    TRY(kmr_ctl_storage_removal_delete(removal->storage));
    TRY(kmr_ctl_vm_delete_resource(vm));
    if (removal->obstacle ||
        CATCH(&removal->obstacle, release_disks(vm)) != 0) {
        return 0;
    }
    /* Until it forgets the VM, kemarid replaces a missing TPM state image. */
    TRY(kmr_ctl_records_forget(vm));
    return kmr_ctl_storage_removal_delete(removal->storage);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    const struct removal *removal = op->state;
    const char *vm = op->vm.name;

    op->unfinished = true;
    if (!removal->only_definition) {
        TRY(remove_vm(op));
    }
    TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_virtual_domain_forget,
                               vm));
    TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_definition_remove, vm));
    printf("%s is no longer defined. %s\n", vm,
           kmr_ctl_command_flag(op->args, REMOVE_STORAGE)
               ? "Its images are deleted."
               : "Its disks are kept.");
    if (removal->obstacle) {
        printf("Its records stay on the nodes: %s. To remove them later, run: "
               "kemarictl undefine %s\n",
               removal->obstacle, vm);
    }
    return 0;
}

static void clear(void *state)
{
    struct removal *removal = state;

    g_free(removal->obstacle);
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
    .clear = clear,
};
