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
#include "kemarictl/backup/backup_label.h"
#include "kemarictl/define/definition_pin.h"
#include "kemarictl/define/provision.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/disk/image_tool.h"
#include "kemarictl/disk/restore_image.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/interrupt.h"
#include "kemarictl/vm/genid.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/records.h"
#include "kemarictl/vm/task.h"

#define IMAGES_DEFAULT "/var/lib/libvirt/images"
#define CHARDEVS                                                    \
    "devices/*[self::serial or self::console or self::parallel or " \
    "self::channel]"
#define NIC_IDENTITY                                    \
    "devices/interface/*[self::mac or self::target] | " \
    "devices/interface/source/@portid | "               \
    "devices/interface/virtualport/parameters/@interfaceid"

struct recovery {
    const char *backup; /* its directory */
    struct kmr_ctl_definition *definition;
    struct kmr_ctl_provision provision;
    struct kmr_ctl_restore_image **images;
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

static void eject_if_missing(struct kmr_ctl_plan *plan,
                             const struct kmr_ctl_disk *disk)
{
    if (kmr_xml_prop_is(disk->element, "device", "cdrom") && disk->path &&
        g_path_is_absolute(disk->path) && access(disk->path, F_OK) != 0) {
        kmr_ctl_plan_note(plan, "  %s is missing, so its drive is empty",
                          disk->path);
        kmr_xml_drop_all(disk->element, "source | backingStore");
    }
}

/* A copy must share no address, socket or file with the original. */
static void make_copy(struct kmr_ctl_plan *plan, xmlNode *root, bool keeps_nics)
{
    g_autofree char *uuid = g_uuid_string_random();

    kmr_ctl_plan_note(
        plan, "%s",
        keeps_nics ? "  the copy has a new UUID and new MAC addresses; its "
                     "guest keeps its host name and any static IP address"
                   : "  the copy has a new UUID, and no NIC");
    xmlNodeSetContent(kmr_xml_ensure_child(root, "uuid"), BAD_CAST uuid);
    kmr_xml_drop_all(root, keeps_nics ? NIC_IDENTITY : "devices/interface");
    kmr_xml_drop_all(root, "os/nvram/node() | "
                           "os/nvram/@type | sysinfo//entry[@name='uuid'] | "
                           "devices/graphics//@socket | devices/*/log | "
                           "devices/channel[@type='unix']/source");
    KMR_XML_EACH(chardev, root, CHARDEVS "[source[not(@channel)]]") {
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
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_backup_store_domain(recovery->backup, &domain));
    xmlNode *root = domain->root;

    /* The backups of a renamed VM have its former name. */
    if (strcmp(domain->vm, op->vm.name) != 0) {
        g_autofree char *name = kmr_vm_id_name(op->vm.name);

        xmlNodeSetContent(kmr_xml_child(root, "name"), NULL);
        xmlNodeAddContent(kmr_xml_child(root, "name"), BAD_CAST name);
    }
    kmr_ctl_genid_replace(domain);
    if (kmr_ctl_command_value(op->args, "--as")) {
        make_copy(&op->plan, root,
                  kmr_ctl_command_flag(op->args, "--new-macs"));
    }
    KMR_CTL_EACH_DISK(disk, domain) {
        if (disk->writable) {
            relocate(disk, op->vm.name, directory);
        } else {
            eject_if_missing(&op->plan, disk);
        }
    }
    struct kmr_ctl_definition *new = g_new0(struct kmr_ctl_definition, 1);

    recovery->definition = new;
    new->vm = g_strdup(op->vm.name);
    new->xml = kmr_xml_dump(root->doc, "UTF-8");
    new->storage = KMR_CTL_STORAGE_REPLICATED;
    new->origin = g_strdup(op->vm.node);
    TRY(kmr_ctl_definition_pin(new, NULL));
    TRY(kmr_ctl_definition_validate(new));
    KMR_CTL_PLAN(&op->plan, KMR_CTL_DEFINE, .vm = new->vm, .xml = new->xml);
    return 0;
}

/* ---- The images ---- */

/* Takes over `image`. */
static kmr_err add_image(struct kmr_ctl_operation *op,
                         struct kmr_ctl_restore_image *image)
{
    const char *path = kmr_ctl_restore_image_path(image);
    struct recovery *recovery = op->state;

    kmr_ctl_keep(image, kmr_ctl_restore_image_free);
    KMR_CTL_APPEND(recovery->images, image);
    if (access(path, F_OK) == 0) {
        return kmr_ctl_fail(
            -EEXIST, "%s exists on %s, and is not overwritten; move it aside",
            path, recovery->definition->origin);
    }
    kmr_ctl_plan_note(&op->plan, "  %s is created", path);
    return 0;
}

static kmr_err plan_disk(struct kmr_ctl_operation *op,
                         const struct kmr_ctl_disk *disk)
{
    struct recovery *recovery = op->state;
    const char *target = disk->target;
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *saved = NULL;
    struct kmr_ctl_restore_image *image;
    uint64_t bytes, room;

    TRY(kmr_ctl_backup_store_chain(recovery->backup, target, &saved, &bytes));
    TRY(kmr_ctl_image_tool_measure(saved, &room));
    TRY(kmr_ctl_restore_image_disk(disk, true, recovery->backup, &image));
    kmr_ctl_provision_add_size(recovery->provision.sizes, target, bytes, room);
    return add_image(op, image);
}

static kmr_err plan_images(struct kmr_ctl_operation *op)
{
    const struct recovery *recovery = op->state;
    const struct kmr_ctl_domain *domain = recovery->definition->domain;
    const char *saved =
        kmr_ctl_text("%s/" KMR_CTL_BACKUP_NVRAM, recovery->backup);

    KMR_CTL_EACH_WRITABLE(disk, domain) {
        TRY(plan_disk(op, disk));
    }
    if (domain->nvram && access(saved, F_OK) == 0) {
        return add_image(op, kmr_ctl_restore_image_nvram(domain->nvram, saved));
    }
    return 0;
}

/* ---- The phases ---- */

static kmr_err parse(struct kmr_ctl_operation *op)
{
    const char *name = kmr_ctl_command_value(op->args, "--as");

    if (name) {
        op->vm.name = kmr_ctl_keep(kmr_vm_id(name), g_free);
    } else if (kmr_ctl_command_flag(op->args, "--new-macs")) {
        return kmr_ctl_fail(-EINVAL, "--new-macs needs --as");
    }
    return 0;
}

static kmr_err check_name(const struct kmr_ctl_vm *vm)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *old = NULL;
    struct kmr_ctl_local_domain domain;

    TRY(kmr_ctl_local_domain_get(vm->name, &domain));
    /* The view does not show a damaged definition. */
    if (vm->has_resource || vm->has_site || vm->primary[0] ||
        domain.persistent || domain.state != KMR_CTL_RUN_OFF ||
        kmr_ctl_definition_load(vm->cluster.config, vm->name, &old) !=
            -ENOENT) {
        return kmr_ctl_fail(-EEXIST,
                            "%s exists; choose a new name with --as, or "
                            "see: kemarictl restore --help",
                            vm->name);
    }
    return 0;
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct recovery *recovery = op->state;
    g_autofree char *store =
        kmr_ctl_backup_store_path(op->args->operands[1], op->args->operands[0]);
    const char *name = NULL;

    TRY(check_name(&op->vm));
    TRY(kmr_ctl_backup_label_choose(op->args, store, &name));
    TRY(kmr_ctl_backup_label_verify(store, name, false));
    recovery->backup = kmr_ctl_text("%s/%s", store, name);
    kmr_ctl_plan_summarize(&op->plan,
                           "%s is made from %s, with replicated disks.",
                           op->vm.name, recovery->backup);
    TRY(build_definition(op));
    op->defines_late = true;
    recovery->provision = (struct kmr_ctl_provision){
        .xml = recovery->definition->xml,
        .hosts = kmr_ctl_nodes_hosts(op->vm.cluster.config, op->vm.name),
        .source = op->vm.node,
        .replicated = true,
        .sizes = json_object(),
        .plan = &op->plan,
    };
    TRY(plan_images(op));
    return kmr_ctl_provision(&recovery->provision);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    struct recovery *recovery = op->state;
    const struct kmr_ctl_vm *vm = &op->vm;

    KMR_INFO_EACH(image, recovery->images) {
        TRY(kmr_ctl_restore_image_unpack(image));
    }
    /* That may have taken hours, in which another VM could claim an image. */
    TRY(kmr_ctl_effect_prepare(KMR_CTL_DEFINE, vm->name));
    recovery->provision.apply = true;
    TRY(kmr_ctl_provision(&recovery->provision));
    kmr_ctl_interrupt_hold(true);
    KMR_INFO_EACH(image, recovery->images) {
        TRY(kmr_ctl_restore_image_create(image));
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

    json_decref(recovery->provision.sizes);
    kmr_ctl_definition_free(recovery->definition);
}

static const struct kmr_ctl_option options[] = {
    KMR_CTL_BACKUP_FROM_OPTION,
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
