/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Takes a new definition to a protected VM. See create.h. */
#include "kemarictl/define/create.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "hypervisor/domxml_disks.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/convert.h"
#include "kemarictl/define/definition_conflict.h"
#include "kemarictl/define/provision.h"
#include "kemarictl/define/provision_node.h"
#include "kemarictl/disk/chain.h"
#include "kemarictl/doctor/precondition.h"
#include "kemarictl/util/size.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/records.h"
#include "storage/image.h"

#define SCAN_TIMEOUT_MS 2000u

bool kmr_ctl_create_is_new(const struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;

    return !vm->resource.enabled && !vm->resource.active && !vm->primary[0] &&
           (op->resuming || !vm->definition || vm->generation == 0);
}

static bool is_here(const struct kmr_ctl_operation *op,
                    const struct kmr_ctl_definition *new)
{
    return !new->origin || strcmp(new->origin, op->vm.node) == 0;
}

static bool is_local(const struct kmr_ctl_disk *disk)
{
    return disk->path && g_path_is_absolute(disk->path);
}

/* kemarid creates the TPM state image. */
static bool is_missing(const struct kmr_ctl_disk *disk)
{
    return !disk->is_tpm && is_local(disk) && access(disk->path, F_OK) != 0 &&
           errno == ENOENT;
}

/* ---- The devices ---- */

static bool is_empty(const struct kmr_ctl_disk *disk)
{
    char why[KMR_IMAGE_WHY_MAX];
    struct kmr_image image;

    return is_missing(disk) ||
           (is_local(disk) &&
            kmr_image_inspect(disk->path, disk->format, SCAN_TIMEOUT_MS, &image,
                              why) == 0 &&
            image.data == KMR_IMAGE_EMPTY && !image.has_backing);
}

static bool has_data(const struct kmr_ctl_domain *domain)
{
    KMR_CTL_EACH_WRITABLE(disk, domain) {
        if (!is_empty(disk)) {
            return true;
        }
    }
    return false;
}

kmr_err kmr_ctl_create_convert(const struct kmr_ctl_operation *op,
                               struct kmr_ctl_definition *new, bool installs)
{
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_domain_parse(new->xml, new->vm, &domain));
    bool allowed = installs ||
                   kmr_ctl_command_flag(op->args, "--allow-guest-changes") ||
                   (is_here(op, new) && !has_data(domain));
    struct kmr_ctl_conversion conversion =
        kmr_ctl_convert(domain->root->doc,
                        new->storage == KMR_CTL_STORAGE_REPLICATED, allowed);
    char *xml = kmr_ctl_convert_report(&conversion, allowed, op->args);

    kmr_ctl_convert_clear(&conversion);
    if (!xml) {
        return kmr_ctl_fail(-EINVAL,
                            "%s cannot be protected; fix the errors above",
                            new->vm);
    }
    g_free(new->xml);
    new->xml = xml;
    return 0;
}

/* ---- This node's images ---- */

static kmr_err refuse_missing(const struct kmr_ctl_operation *op,
                              const struct kmr_ctl_definition *new,
                              const char *path)
{
    return kmr_ctl_fail(
        -ENOENT, "%s lacks %s; %s", op->vm.node, path,
        new->origin && !g_str_has_prefix(path, "/dev/")
            ? "to create it, add --size, such as --size=20G. If another node "
              "has the data, add --origin=NODE"
            : "create it first");
}

/*
 * Adds the images that --size creates to `sizes`, and gets the domain without
 * them, to g_free().
 */
static kmr_err list_missing(const struct kmr_ctl_operation *op,
                            const struct kmr_ctl_definition *new, json_t *sizes,
                            char **ret_xml)
{
    const char *size = kmr_ctl_command_value(op->args, "--size");
    struct kmr_ctl_domain *rest = kmr_ctl_domain_copy(new->domain);

    KMR_CTL_EACH_WRITABLE(disk, rest) {
        if (!is_missing(disk)) {
            continue;
        }
        if (!size || !new->origin || g_str_has_prefix(disk->path, "/dev/")) {
            return refuse_missing(op, new, disk->path);
        }
        kmr_ctl_provision_add_size(sizes, disk->target,
                                   kmr_ctl_size_parse(size), 0);
        kmr_xml_drop(disk->element);
    }
    *ret_xml = kmr_xml_dump(rest->root->doc, "UTF-8");
    return 0;
}

kmr_err kmr_ctl_create_images(const struct kmr_ctl_operation *op,
                              const struct kmr_ctl_definition *new)
{
    json_auto_t *sizes = json_object();
    g_autofree char *rest = NULL;
    int err = kmr_ctl_create_is_new(op) && is_here(op, new)
                  ? list_missing(op, new, sizes, &rest)
                  : 0;

    return err ? err
               : kmr_ctl_provision_here(op->vm.node, new->xml, sizes, true);
}

/* ---- The plan ---- */

static struct kmr_ctl_provision provision_of(
    const struct kmr_ctl_definition *definition, const struct kmr_ctl_vm *vm)
{
    return (struct kmr_ctl_provision){
        .xml = definition->xml,
        .hosts = kmr_ctl_nodes_hosts(vm->cluster.config, vm->name),
        .source = definition->origin ? definition->origin : vm->node,
        .replicated = definition->storage == KMR_CTL_STORAGE_REPLICATED,
    };
}

static kmr_err measure_here(const struct kmr_ctl_operation *op,
                            const struct kmr_ctl_definition *new,
                            struct kmr_ctl_provision *provision)
{
    g_autofree char *rest = NULL;
    int err;

    provision->sizes = json_object();
    if ((err = list_missing(op, new, provision->sizes, &rest)) ||
        (err = kmr_ctl_provision_here(op->vm.node, new->xml, provision->sizes,
                                      false)) ||
        !provision->replicated ||
        (err = kmr_ctl_provision_measure(rest, provision->sizes))) {
        return err;
    }
    return 0;
}

static bool has_run_before(const struct kmr_ctl_definition *new)
{
    struct kmr_domxml *dom = kmr_ctl_definition_conflict_parse(new);
    bool found = kmr_ctl_records_is_history_of(new->vm, kmr_domxml_uuid(dom));

    kmr_domxml_free(dom);
    return found;
}

static kmr_err check_hosts(struct kmr_ctl_operation *op,
                           const struct kmr_ctl_definition *new)
{
    struct kmr_ctl_provision provision = provision_of(new, &op->vm);
    struct kmr_ctl_local_domain domain;
    int err = kmr_ctl_local_domain_get(new->vm, &domain);

    if (!err && (domain.persistent || domain.state != KMR_CTL_RUN_OFF)) {
        return kmr_ctl_fail(-EEXIST,
                            "libvirt already has a domain %s; choose "
                            "another name, or run: kemarictl adopt %s",
                            new->vm, new->vm);
    }
    if (!err) {
        err = is_here(op, new) ? measure_here(op, new, &provision)
                               : kmr_ctl_provision_ask_sizes(&provision);
    }
    /*
     * A VM that `undefine` has left its replicas is not new. Their histories
     * must stay, because they decide which one boots.
     */
    if (!err && (err = kmr_ctl_provision(&provision)) == -EINVAL &&
        has_run_before(new)) {
        op->record.kind = 0;
        provision.keep_data = true;
        err = kmr_ctl_provision(&provision);
    }
    json_decref(provision.sizes);
    return err;
}

kmr_err kmr_ctl_create_check(struct kmr_ctl_operation *op,
                             const struct kmr_ctl_definition *new)
{
    struct kmr_ctl_vm *vm = &op->vm;

    if (vm->unfinished.kind && !op->resuming) {
        return kmr_ctl_operation_refuse(op);
    }
    if (vm->has_site || vm->resource.config[0]) {
        return kmr_ctl_fail(-EINVAL, "%s has %s; define it without --start",
                            vm->name,
                            vm->has_site ? "a second site"
                                         : "a resource with a file");
    }
    if (vm->has_resource) {
        TRY(kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_RESOURCE));
    }
    TRY(kmr_ctl_precondition_require(vm->has_resource
                                         ? KMR_CTL_OCCASION_START
                                         : KMR_CTL_OCCASION_FIRST_START,
                                     vm->name,
                                     new->storage == KMR_CTL_STORAGE_SHARED));
    if (!kmr_ctl_create_is_new(op)) {
        return 0;
    }
    op->record.kind = KMR_CTL_UNFINISHED_CREATE;
    return check_hosts(op, new);
}

/* ---- The start ---- */

static kmr_err provide(const struct kmr_ctl_vm *vm, bool keep_data)
{
    struct kmr_ctl_provision provision = provision_of(vm->definition, vm);
    int err =
        provision.replicated ? kmr_ctl_provision_ask_sizes(&provision) : 0;

    provision.apply = true;
    provision.keep_data = keep_data;
    err = err ? err : kmr_ctl_provision(&provision);
    json_decref(provision.sizes);
    return err;
}

kmr_err kmr_ctl_create_replicas(const struct kmr_ctl_vm *vm)
{
    int err;

    /* The guest may have booted by now, and its hosts are complete. */
    if (vm->resource.enabled) {
        return 0;
    }
    err = provide(vm, false);
    return err || g_strcmp0(vm->definition->origin, vm->node) != 0
               ? err
               : kmr_ctl_records_accept_images(vm, vm->definition->xml);
}

/* Once the definition is stored, the XML is no longer needed. */
static kmr_err record_definition(struct kmr_ctl_operation *op)
{
    g_snprintf(op->record.finish, sizeof(op->record.finish),
               "kemarictl start %s", op->vm.name);
    return KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_unfinished_record,
                                  &op->record);
}

kmr_err kmr_ctl_create_start(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;
    int err;

    op->unfinished = op->await_protection = true;
    if ((err = kmr_ctl_vm_load(vm)) ||
        (err = kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_DEFINITION)) ||
        (op->record.kind && ((err = record_definition(op)) ||
                             (err = kmr_ctl_create_replicas(vm)))) ||
        (!op->record.kind && !vm->has_resource && vm->generation == 0 &&
         (err = provide(vm, true))) ||
        (err = kmr_ctl_precondition_establish()) ||
        (err = KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_vm_resource_create,
                                      vm->name)) ||
        (err = kmr_ctl_vm_clear_failures(vm)) ||
        (err = kmr_ctl_operation_boot(op))) {
        return err;
    }
    printf("%s runs on %s\n", vm->name, vm->primary);
    return kmr_ctl_vm_load(vm);
}
