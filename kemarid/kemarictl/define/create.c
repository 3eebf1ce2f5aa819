/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Takes a new definition to a protected VM. See create.h.
 *
 * The origin is the node that has the initial data. A VM that starts afresh is
 * recorded as an unfinished CREATE (unfinished.h) until it boots. One whose
 * replicas are left from an earlier life gets no such record.
 */
#include "kemarictl/define/create.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/define/convert.h"
#include "kemarictl/define/provision.h"
#include "kemarictl/define/provision_node.h"
#include "kemarictl/doctor/precondition.h"
#include "kemarictl/util/size.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/records.h"
#include "storage/image.h"

#define SCAN_TIMEOUT_MS 2000u
#define NOT_RECORDED 0 /* as the kind of the operation's record */

bool kmr_ctl_create_is_new(const struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;

    return !vm->resource.enabled && !vm->resource.active && !vm->primary[0] &&
           (op->resuming || !vm->definition || vm->generation == 0);
}

/* A VM with shared disks has no origin, and any node can inspect them. */
static bool is_origin_here(const struct kmr_ctl_operation *op,
                           const struct kmr_ctl_definition *new)
{
    return !new->origin || strcmp(new->origin, op->vm.node) == 0;
}

static bool has_local_path(const struct kmr_ctl_disk *disk)
{
    return disk->path && g_path_is_absolute(disk->path);
}

/* The TPM state image never counts as missing, because kemarid creates it. */
static bool is_missing(const struct kmr_ctl_disk *disk)
{
    return !disk->is_tpm && has_local_path(disk) &&
           access(disk->path, F_OK) != 0 && errno == ENOENT;
}

/* ---- The devices ---- */

static bool is_empty(const struct kmr_ctl_disk *disk)
{
    char why[KMR_IMAGE_WHY_MAX];
    struct kmr_image image;

    return is_missing(disk) ||
           (has_local_path(disk) &&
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

kmr_err kmr_ctl_create_convert(struct kmr_ctl_operation *op,
                               struct kmr_ctl_definition *new, bool installs)
{
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_domain_parse(new->xml, new->vm, &domain));
    bool allowed = installs ||
                   kmr_ctl_command_flag(op->args, "--allow-guest-changes") ||
                   (is_origin_here(op, new) && !has_data(domain));
    KMR_CTL_CONVERSION_AUTO struct kmr_ctl_conversion conversion =
        kmr_ctl_convert(domain->root->doc,
                        new->storage == KMR_CTL_STORAGE_REPLICATED, allowed);
    char *xml = NULL;

    TRY(kmr_ctl_convert_accept(
        op, &conversion,
        kmr_ctl_text("%s cannot be protected; fix the errors above", new->vm),
        &xml));
    g_free(new->xml);
    new->xml = xml;
    return 0;
}

/* ---- This node's images ---- */

/* Moves the disks whose images --size creates from `domain` to `sizes`. */
static kmr_err list_missing(const struct kmr_ctl_operation *op,
                            struct kmr_ctl_domain *domain, json_t *sizes)
{
    const char *size = kmr_ctl_command_value(op->args, "--size");

    KMR_CTL_EACH_WRITABLE(disk, domain) {
        if (!is_missing(disk)) {
            continue;
        }
        if (!disk->replicated || g_str_has_prefix(disk->path, "/dev/")) {
            return kmr_ctl_fail(-ENOENT, "%s lacks %s; create it first",
                                op->vm.node, disk->path);
        }
        if (!size) {
            return kmr_ctl_fail(-ENOENT,
                                "%s lacks %s; to create it, add --size, such "
                                "as --size=20G. If another node has the data, "
                                "add --origin=NODE",
                                op->vm.node, disk->path);
        }
        kmr_ctl_provision_add_size(sizes, disk->target,
                                   kmr_ctl_size_parse(size), 0);
        kmr_xml_drop(disk->element);
    }
    return 0;
}

kmr_err kmr_ctl_create_images(const struct kmr_ctl_operation *op,
                              const struct kmr_ctl_definition *new)
{
    if (!kmr_ctl_create_is_new(op) || !is_origin_here(op, new)) {
        return 0;
    }
    json_auto_t *sizes = json_object();

    TRY(list_missing(op, kmr_ctl_domain_copy(new->domain), sizes));
    return kmr_ctl_provision_here(op->vm.node, new->xml, sizes, NULL);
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
        .defines = true,
    };
}

/* Sets the sizes of the images for the hosts, and plans those of --size. */
static kmr_err measure(struct kmr_ctl_operation *op,
                       const struct kmr_ctl_definition *new,
                       struct kmr_ctl_provision *provision)
{
    if (!is_origin_here(op, new)) {
        return kmr_ctl_provision_ask_sizes(provision);
    }
    struct kmr_ctl_domain *existing = kmr_ctl_domain_copy(new->domain);
    json_t *sizes = kmr_ctl_keep_json(json_object());

    TRY(list_missing(op, existing, sizes));
    TRY(kmr_ctl_provision_here(op->vm.node, new->xml, sizes, &op->plan));
    provision->sizes = sizes;
    return provision->replicated
               ? kmr_ctl_provision_measure(kmr_ctl_domain_dump(existing), sizes)
               : 0;
}

/* This trial check adds nothing to the operation's plan. */
static bool accepts_new_vm(struct kmr_ctl_provision provision)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan unused = {};

    provision.plan = &unused;
    return QUIETLY(kmr_ctl_provision(&provision)) == 0;
}

static kmr_err check_hosts(struct kmr_ctl_operation *op,
                           const struct kmr_ctl_definition *new)
{
    struct kmr_ctl_provision provision = provision_of(new, &op->vm);
    struct kmr_ctl_local_domain domain;

    TRY(kmr_ctl_local_domain_get(new->vm, &domain));
    if (domain.persistent || domain.state != KMR_CTL_RUN_OFF) {
        return kmr_ctl_fail(-EEXIST,
                            "libvirt already has a domain %s; choose "
                            "another name, or run: kemarictl adopt %s",
                            new->vm, new->vm);
    }
    TRY(measure(op, new, &provision));
    /*
     * `undefine` may have left replicas of this UUID, even under another name.
     * If a trial check then fails, the hosts keep their data, and the replicas
     * keep their histories, which decide which one boots.
     */
    bool has_history =
        kmr_ctl_records_is_history_of(new->vm, new->domain->uuid);
    bool has_run = has_history || op->vm.generation > 0;
    bool starts_afresh = !has_history || accepts_new_vm(provision);

    /* Only the origin can choose its images over what the records say. */
    if (has_run && starts_afresh && provision.replicated &&
        !is_origin_here(op, new)) {
        return kmr_ctl_fail(-EREMOTE,
                            "%s has run in this cluster before; to boot the "
                            "images on %s, run this command on %s",
                            new->vm, new->origin, new->origin);
    }
    op->record.kind = starts_afresh ? KMR_CTL_UNFINISHED_CREATE : NOT_RECORDED;
    KMR_CTL_OPERAND_SET(&op->record, all_hosts, "true");
    provision.keep_data = !starts_afresh;
    provision.plan = &op->plan;
    return kmr_ctl_provision(&provision);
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
    TRY(kmr_ctl_vm_require(vm, vm->has_resource ? KMR_CTL_NEEDS_RESOURCE : 0));
    op->occasion |= vm->has_resource ? KMR_CTL_OCCASION_START
                                     : KMR_CTL_OCCASION_FIRST_START;
    if (kmr_ctl_create_is_new(op)) {
        TRY(check_hosts(op, new));
    }
    KMR_CTL_PLAN(&op->plan, KMR_CTL_BOOT, .vm = vm->name,
                 .node = op->record.kind != NOT_RECORDED ? new->origin : NULL,
                 .origin = is_origin_here(op, new) ? NULL : new->origin,
                 .text = vm->primary[0] ? NULL : "The guest then boots.");
    return 0;
}

/* ---- The start ---- */

enum old_data { REFUSE_OLD_DATA, KEEP_OLD_DATA };

/* Creates the images that the hosts lack. */
static kmr_err provide(const struct kmr_ctl_vm *vm, enum old_data old_data)
{
    struct kmr_ctl_provision provision = provision_of(vm->definition, vm);

    if (provision.replicated) {
        TRY(kmr_ctl_provision_ask_sizes(&provision));
    }
    provision.apply = true;
    provision.keep_data = old_data == KEEP_OLD_DATA;
    return kmr_ctl_provision(&provision);
}

/*
 * The resource is created after the replicas. If pcs has booted the guest, they
 * have its data, and the ownership record says which are current.
 */
bool kmr_ctl_create_lacks_replicas(const struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;

    return op->resuming && !vm->resource.enabled &&
           !(vm->has_resource && vm->generation > 0);
}

kmr_err kmr_ctl_create_replicas(const struct kmr_ctl_vm *vm)
{
    /* The guest may have booted by now, and its hosts are complete. */
    if (vm->resource.enabled) {
        return 0;
    }
    TRY(provide(vm, REFUSE_OLD_DATA));
    if (g_strcmp0(vm->definition->origin, vm->node) != 0) {
        return 0;
    }
    return kmr_ctl_records_accept_images(vm, vm->definition->xml);
}

kmr_err kmr_ctl_create_start(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;

    op->unfinished = op->await_protection = true;
    TRY(kmr_ctl_vm_load(vm));
    TRY(kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_DEFINITION));
    if (op->record.kind != NOT_RECORDED) {
        /* Once the definition is stored, the XML is no longer needed. */
        g_snprintf(op->record.finish, sizeof(op->record.finish),
                   "kemarictl start %s", vm->name);
        TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_unfinished_record,
                                   &op->record));
        TRY(kmr_ctl_create_replicas(vm));
    } else if (!vm->has_resource && vm->generation == 0) {
        /* The VM returns to the replicas that an earlier one has left. */
        TRY(provide(vm, KEEP_OLD_DATA));
    }
    TRY(kmr_ctl_precondition_provide(&vm->cluster));
    TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_vm_resource_create,
                               vm->name));
    TRY(kmr_ctl_vm_clear_failures(vm));
    TRY(kmr_ctl_operation_boot(op));
    printf("%s runs on %s\n", vm->name, vm->primary);
    return kmr_ctl_vm_load(vm);
}
