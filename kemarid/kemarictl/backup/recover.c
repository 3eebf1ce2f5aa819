/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Makes a new VM from a backup alone: for a lost cluster, or as a trial or a
 * clone beside the original. No existing image is written. The definition is
 * stored last, so an incomplete VM cannot boot.
 */
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "common/vm_id.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/backup/restore.h"
#include "kemarictl/define/definition_conflict.h"
#include "kemarictl/define/definition_pin.h"
#include "kemarictl/define/provision.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/disk/image_tool.h"
#include "kemarictl/disk/restore_image.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/new_name.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/records.h"
#include "kemarictl/util/interrupt.h"

#define IMAGES_DEFAULT "/var/lib/libvirt/images"
#define CHARDEVS                                                    \
    "devices/*[self::serial or self::console or self::parallel or " \
    "self::channel]"
#define NIC_IDENTITY                                    \
    "devices/interface/*[self::mac or self::target] | " \
    "devices/interface/source/@portid | "               \
    "devices/interface/virtualport/parameters/@interfaceid"

struct recovery {
    char *vm;     /* the ID of the name in --as, or NULL */
    char *backup; /* its directory */
    struct kmr_ctl_definition *definition;
    struct kmr_ctl_provision provision;
    GPtrArray *images; /* of struct kmr_ctl_restore_image */
};

/* ---- The new domain ---- */

/* A backup has the whole disk, so the new image needs no base. */
static void relocate(struct kmr_ctl_disk *disk, const char *vm,
                     const char *directory)
{
    const char *format = disk->is_tpm ? "raw" : "qcow2";
    const char *name = kmr_ctl_text("%s-%s.%s", vm, disk->target, format);
    g_autofree char *path = g_canonicalize_filename(name, directory);

    kmr_xml_drop_all(disk->element, "source | shareable");
    kmr_ctl_disk_set_source(disk, KMR_CTL_DISK_FILE, path, format);
}

static void eject_if_missing(const struct kmr_ctl_disk *disk)
{
    if (kmr_xml_prop_is(disk->element, "device", "cdrom") && disk->path &&
        g_path_is_absolute(disk->path) && access(disk->path, F_OK) != 0) {
        printf("  %s is missing, so its drive is empty\n", disk->path);
        kmr_xml_drop_all(disk->element, "source | backingStore");
    }
}

/* A copy must share no address, socket or file with the original. */
static void make_copy(xmlNode *root, bool keeps_nics)
{
    g_autofree char *uuid = g_uuid_string_random();
    g_autofree char *generation = g_uuid_string_random();
    xmlNode *chardev;

    puts(keeps_nics ? "  the copy has a new UUID and new MAC addresses; its "
                      "guest keeps its host name and any static IP address"
                    : "  the copy has a new UUID, and no NIC");
    xmlNodeSetContent(kmr_xml_ensure_child(root, "uuid"), BAD_CAST uuid);
    xmlNodeSetContent(kmr_xml_child(root, "genid"), BAD_CAST generation);
    kmr_xml_drop_all(root, keeps_nics ? NIC_IDENTITY : "devices/interface");
    kmr_xml_drop_all(root, "os/nvram/node() | "
                           "os/nvram/@type | sysinfo//entry[@name='uuid'] | "
                           "devices/graphics//@socket | devices/*/log | "
                           "devices/channel[@type='unix']/source");
    while ((chardev = kmr_xml_find(root, CHARDEVS "[source[not(@channel)]]"))) {
        kmr_xml_drop_all(chardev, "source | protocol");
        kmr_xml_set(chardev, "type", "pty");
    }
}

static kmr_err build_definition(struct kmr_ctl_operation *op)
{
    const char *images = kmr_ctl_command_value(op->args, "--images");
    g_autofree char *directory =
        g_canonicalize_filename(images ? images : IMAGES_DEFAULT, NULL);
    struct recovery *recovery = op->state;
    struct kmr_ctl_definition *new;
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_backup_store_domain(recovery->backup, &domain));
    xmlNode *root = domain->root;

    /* The backups of a renamed VM have its former name. */
    if (strcmp(domain->vm, op->vm.name) != 0) {
        g_autofree char *name = kmr_vm_id_name(op->vm.name);

        xmlNodeSetContent(kmr_xml_child(root, "name"), NULL);
        xmlNodeAddContent(kmr_xml_child(root, "name"), BAD_CAST name);
    }
    if (recovery->vm) {
        make_copy(root, kmr_ctl_command_flag(op->args, "--new-macs"));
    }
    KMR_CTL_EACH_DISK(disk, domain) {
        if (disk->writable) {
            relocate(disk, op->vm.name, directory);
        } else {
            eject_if_missing(disk);
        }
    }
    new = recovery->definition = g_new0(struct kmr_ctl_definition, 1);
    new->vm = g_strdup(op->vm.name);
    new->xml = kmr_xml_dump(root->doc, "UTF-8");
    new->storage = KMR_CTL_STORAGE_REPLICATED;
    new->origin = g_strdup(op->vm.node);
    TRY(kmr_ctl_definition_pin(new, NULL));
    TRY(kmr_ctl_definition_validate(new));
    return kmr_ctl_definition_conflict_check(op->vm.cluster.config, new);
}

/* ---- The images ---- */

/* Takes over `image`. */
static kmr_err add_image(struct recovery *recovery,
                         struct kmr_ctl_restore_image *image)
{
    const char *path = kmr_ctl_restore_image_path(image);

    g_ptr_array_add(recovery->images, image);
    if (access(path, F_OK) == 0) {
        return kmr_ctl_fail(
            -EEXIST, "%s exists on %s, and is not overwritten; move it aside",
            path, recovery->definition->origin);
    }
    printf("  %s is created\n", path);
    return 0;
}

static kmr_err plan_disk(struct recovery *recovery,
                         const struct kmr_ctl_disk *disk)
{
    const char *target = disk->target;
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *saved = NULL;
    struct kmr_ctl_restore_image *image;
    uint64_t bytes, room;

    TRY(kmr_ctl_backup_store_chain(recovery->backup, target, &saved, &bytes));
    TRY(kmr_ctl_image_tool_measure(saved, &room));
    TRY(kmr_ctl_restore_image_disk(disk, true, recovery->backup, &image));
    kmr_ctl_provision_add_size(recovery->provision.sizes, target, bytes, room);
    return add_image(recovery, image);
}

static kmr_err plan_images(struct recovery *recovery)
{
    const struct kmr_ctl_domain *domain = recovery->definition->domain;
    g_autofree char *saved =
        g_build_filename(recovery->backup, KMR_CTL_BACKUP_NVRAM, NULL);

    KMR_CTL_EACH_WRITABLE(disk, domain) {
        TRY(plan_disk(recovery, disk));
    }
    if (domain->nvram && access(saved, F_OK) == 0) {
        return add_image(recovery,
                         kmr_ctl_restore_image_nvram(domain->nvram, saved));
    }
    return 0;
}

/* ---- The phases ---- */

static kmr_err parse(struct kmr_ctl_operation *op)
{
    const char *name = kmr_ctl_command_value(op->args, "--as");
    struct recovery *recovery = op->state;

    if (!name) {
        return kmr_ctl_command_flag(op->args, "--new-macs")
                   ? kmr_ctl_fail(-EINVAL, "--new-macs needs --as")
                   : 0;
    }
    TRY(kmr_ctl_new_name_check(name));
    op->vm.name = recovery->vm = kmr_vm_id(name);
    return 0;
}

static kmr_err check_name(const struct kmr_ctl_vm *vm)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *old = NULL;
    struct kmr_ctl_local_domain domain;
    int err = kmr_ctl_local_domain_get(vm->name, &domain);

    /* The view does not show a damaged definition. */
    if (!err && (vm->has_resource || vm->has_site || vm->primary[0] ||
                 domain.persistent || domain.state != KMR_CTL_RUN_OFF ||
                 QUIETLY(kmr_ctl_definition_load(vm->cluster.config, vm->name,
                                                 &old)) != -ENOENT)) {
        return kmr_ctl_fail(-EEXIST,
                            "%s exists; choose a new name with --as, or "
                            "see: kemarictl restore --help",
                            vm->name);
    }
    return err;
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct recovery *recovery = op->state;
    g_autofree char *store =
        kmr_ctl_backup_store_path(op->args->operands[1], op->args->operands[0]);
    g_autofree char *name = NULL;

    TRY(check_name(&op->vm));
    TRY(kmr_ctl_restore_choose(op->args, store, &name));
    TRY(kmr_ctl_restore_verify(store, name));
    recovery->backup = g_build_filename(store, name, NULL);
    recovery->images =
        g_ptr_array_new_with_free_func(kmr_ctl_restore_image_free);
    printf("Plan: %s is made from %s, with replicated disks.\n", op->vm.name,
           recovery->backup);
    TRY(build_definition(op));
    recovery->provision = (struct kmr_ctl_provision){
        .xml = recovery->definition->xml,
        .hosts = kmr_ctl_nodes_hosts(op->vm.cluster.config, op->vm.name),
        .source = op->vm.node,
        .replicated = true,
        .sizes = json_object(),
    };
    TRY(plan_images(recovery));
    return kmr_ctl_provision(&recovery->provision);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    struct recovery *recovery = op->state;
    const struct kmr_ctl_vm *vm = &op->vm;
    void **images = recovery->images->pdata;
    int err = 0;

    for (unsigned i = 0; !err && i < recovery->images->len; i++) {
        err = kmr_ctl_restore_image_unpack(images[i]);
    }
    recovery->provision.apply = true;
    err = err ? err : kmr_ctl_provision(&recovery->provision);
    kmr_ctl_interrupt_hold(true);
    for (unsigned i = 0; !err && i < recovery->images->len; i++) {
        err = kmr_ctl_restore_image_replace(images[i]);
    }
    if (err) {
        return err;
    }
    TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_definition_set,
                               recovery->definition));
    TRY(kmr_ctl_records_accept_images(vm, recovery->definition->xml));
    printf("%s is defined. To boot it, run: kemarictl start %s\n", vm->name,
           vm->name);
    return 0;
}

static void clear(void *state)
{
    struct recovery *recovery = state;

    g_clear_pointer(&recovery->images, g_ptr_array_unref);
    json_decref(recovery->provision.sizes);
    kmr_ctl_definition_free(recovery->definition);
    g_free(recovery->backup);
    g_free(recovery->vm);
}

static const struct kmr_ctl_option options[] = {
    KMR_CTL_RESTORE_FROM_OPTION,
    { "--as", "NAME", "Make a copy with this name, and without NICs", false },
    { "--new-macs", NULL, "Give that copy the NICs, with new addresses",
      false },
    { "--images", "DIR", "Create the images in DIR on each host", false },
    { 0 },
};

KMR_CTL_COMMAND(recover) = {
    .name = "recover",
    .operands = "VM DIRECTORY",
    .options = options,
    .group = KMR_CTL_GROUP_BACKUP,
    .summary = "Make a new VM from a backup",
    .state_size = sizeof(struct recovery),
    .parse = parse,
    .check = check,
    .run = run,
    .clear = clear,
};
