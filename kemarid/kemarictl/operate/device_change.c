/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The steps that `grow`, `attach`, `detach` and `cd` share. */
#include "kemarictl/operate/device_change.h"

#include <errno.h>
#include <stdio.h>

#include "hypervisor/domfile_guard.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/check/edit.h"
#include "kemarictl/define/definition_conflict.h"
#include "kemarictl/disk/chain.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/protection.h"
#include "kemarictl/vm/remote.h"
#include "storage/image.h"

/* If the command is killed, the protection resumes after this time. */
#define SUSPENSION_S 120
#define VIRSH_TIMEOUT_MS 60000u
#define SCAN_TIMEOUT_MS 5000u

/* ---- Devices in a domain XML ---- */

static kmr_err parse(const char *xml, struct kmr_domxml **ret_dom)
{
    struct kmr_domxml_error error = { 0 };
    int err = kmr_domxml_read_text(xml, strlen(xml), "the domain XML", ret_dom,
                                   &error);

    return err ? kmr_ctl_fail(err, "%s", error.text) : 0;
}

xmlNode *kmr_ctl_device_change_devices(const struct kmr_domxml *dom)
{
    return kmr_xml_ensure_child(xmlDocGetRootElement(kmr_domxml_doc(dom)),
                                "devices");
}

bool kmr_ctl_device_change_name(const xmlNode *device,
                                char ret_name[KMR_CTL_CHANGE_NAME_MAX])
{
    bool disk = kmr_xml_is(device, "disk");

    return kmr_xml_prop(kmr_xml_child(device, disk ? "target" : "mac"),
                        disk ? "dev" : "address", ret_name,
                        KMR_CTL_CHANGE_NAME_MAX);
}

xmlNode *kmr_ctl_device_change_find(const struct kmr_domxml *dom,
                                    const char *name)
{
    char other[KMR_CTL_CHANGE_NAME_MAX];

    for (xmlNode *n = kmr_ctl_device_change_devices(dom)->children; n;
         n = n->next) {
        if (kmr_ctl_device_change_name(n, other) &&
            g_ascii_strcasecmp(other, name) == 0) {
            return n;
        }
    }
    return NULL;
}

kmr_err kmr_ctl_device_change_select(struct kmr_ctl_device_change *change,
                                     const char *name)
{
    g_strlcpy(change->name, name, sizeof(change->name));
    KMR_CTL_OPERAND_SET(&change->op->record, device, name);
    if (g_ascii_strcasecmp(name, KMR_DOMXML_TPM_TARGET) == 0) {
        return kmr_ctl_fail(
            -EINVAL,
            "%s is the TPM state image, which cannot change while "
            "the VM runs",
            name);
    }
    return 0;
}

static void on_file_error(const xmlNode *node, const char *text, void *errors)
{
    (void)node;
    g_string_append_printf(errors, "\n%s", text);
}

kmr_err kmr_ctl_device_change_prepare(struct kmr_ctl_device_change *change)
{
    const struct kmr_ctl_vm *vm = &change->op->vm;
    struct kmr_domxml_pair plain = {
        .replicated = change->provision.replicated,
        .reserved = vm->definition->storage == KMR_CTL_STORAGE_RESERVED,
    };
    g_autoptr(GString) errors = g_string_new(NULL);
    g_autofree char *xml = NULL;
    struct kmr_domxml *dom;
    xmlNode *device;
    int err;

    g_strlcpy(plain.instance, vm->instance, sizeof(plain.instance));
    err = kmr_domxml_derive(change->defined, NULL, &plain, &xml);
    if (err) {
        return kmr_ctl_fail(err, "cannot generate the domain XML: %s",
                            strerror(-err));
    }
    TRY(parse(xml, &dom));
    device = kmr_ctl_device_change_find(dom, change->name);
    if (kmr_xml_is(device, "disk") &&
        kmr_domfile_guard_prepare(xmlDocGetRootElement(device->doc),
                                  on_file_error, errors) != 0) {
        err = kmr_ctl_fail(-EINVAL, "%s cannot get the disk %s:%s", change->vm,
                           change->name, errors->str);
    }
    change->device = xmlDocCopyNode(device, kmr_domxml_doc(change->defined), 1);
    kmr_domxml_free(dom);
    return err;
}

/* ---- libvirt and the cluster ---- */

kmr_err kmr_ctl_device_change_virsh(const struct kmr_ctl_device_change *change,
                                    const char *const *args, xmlNode *device,
                                    char **ret_out)
{
    const struct kmr_ctl_vm *vm = &change->op->vm;
    xmlBuffer *buffer = xmlBufferCreate();
    g_autofree char *input = NULL;

    if (device) {
        xmlNodeDump(buffer, device->doc, device, 0, 0);
    }
    input = g_strdup((const char *)xmlBufferContent(buffer));
    xmlBufferFree(buffer);
    if (vm->runs_here) {
        return kmr_ctl_program_virsh(args, input, VIRSH_TIMEOUT_MS, ret_out);
    }
    return kmr_ctl_remote_virsh(vm->primary, args, input, ret_out);
}

kmr_err kmr_ctl_device_change_reload(struct kmr_ctl_device_change *change)
{
    g_autofree char *xml = NULL;
    struct kmr_domxml *live;
    int err = kmr_ctl_device_change_virsh(
        change, KMR_ARGV("dumpxml", "--migratable", change->vm), NULL, &xml);

    if (!err && !(err = parse(xml, &live))) {
        kmr_domxml_free(change->live);
        change->live = live;
    }
    return err;
}

kmr_err kmr_ctl_device_change_provision(
    const struct kmr_ctl_device_change *change, bool apply)
{
    g_autofree char *xml = kmr_edit_serialize(kmr_domxml_doc(change->defined));
    struct kmr_ctl_provision provision = change->provision;

    provision.hosts =
        kmr_ctl_nodes_hosts(change->op->vm.cluster.config, change->vm);
    if (!apply) {
        puts("Checking all hosts");
    }
    provision.xml = xml;
    provision.apply = apply;
    return kmr_ctl_provision(&provision);
}

kmr_err kmr_ctl_device_change_store(const struct kmr_ctl_device_change *change,
                                    bool apply)
{
    g_autofree char *xml = kmr_edit_serialize(kmr_domxml_doc(change->defined));
    struct kmr_ctl_definition definition = *change->op->vm.definition;

    definition.xml = xml;
    if (apply) {
        puts("Updating the definition");
        change->op->unfinished = true;
        return KMR_CTL_CLUSTER_CHANGE(&change->op->vm.cluster,
                                      kmr_ctl_definition_set, &definition);
    }
    TRY(kmr_ctl_definition_validate(&definition));
    return kmr_ctl_definition_conflict_check(change->op->vm.cluster.config,
                                             &definition);
}

kmr_err kmr_ctl_device_change_suspend(struct kmr_ctl_device_change *change)
{
    struct kmr_ctl_vm *vm = &change->op->vm;
    g_autofree char *instance = g_strdup(vm->instance);
    int err = kmr_ctl_protection_suspend(vm, SUSPENSION_S);

    change->suspended = !err;
    if (!err && strcmp(vm->instance, instance) != 0) {
        return kmr_ctl_fail(
            -EAGAIN,
            "%s has moved or was restarted meanwhile; run this command again",
            vm->name);
    }
    return err;
}

/* ---- The frame ---- */

kmr_err kmr_ctl_device_change_load(struct kmr_ctl_operation *op,
                                   struct kmr_ctl_device_change *change)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    int err = parse(vm->definition->xml, &change->defined);

    change->op = op;
    change->vm = vm->name;
    change->provision.source = vm->primary;
    change->provision.replicated =
        vm->definition->storage == KMR_CTL_STORAGE_REPLICATED;
    change->provision.disk = "";
    if (err) {
        return err;
    }
    return kmr_ctl_device_change_reload(change);
}

kmr_err kmr_ctl_device_change_begin(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;

    /* The change of another device would hide the unfinished one. */
    if (op->resuming && strcmp(op->record.finish, vm->unfinished.finish) != 0 &&
        strcmp(op->record.finish, vm->unfinished.undo) != 0) {
        return kmr_ctl_operation_refuse(op);
    }
    op->unfinished = op->resuming;
    TRY(kmr_ctl_protection_check_memory(vm, vm->standby));
    return kmr_ctl_device_change_load(op, op->state);
}

kmr_err kmr_ctl_device_change_end(struct kmr_ctl_device_change *change, int err)
{
    struct kmr_ctl_operation *op = change->op;
    int resumed = 0;

    /* A success also ends the suspension that a killed run has left. */
    if (!err || change->suspended) {
        printf("Resuming the protection of %s\n", change->vm);
        resumed = err ? QUIETLY(kmr_ctl_protection_resume(&op->vm))
                      : kmr_ctl_protection_resume(&op->vm);
    }
    op->await_protection = op->vm.resource.clone[0];
    if (err) {
        return err;
    }
    return resumed;
}

/* Returns the device of an unfinished hotplug whose data `node` may lack. */
static const char *doubtful_device(const struct kmr_ctl_unfinished *unfinished,
                                   const char *node)
{
    bool moved = strcmp(unfinished->node, node) != 0;

    return g_str_equal(unfinished->command, "detach") ||
                   (g_str_equal(unfinished->command, "attach") && moved)
               ? unfinished->operands.device
               : NULL;
}

char *kmr_ctl_device_change_unfilled(const xmlNode *config, const char *vm,
                                     const char *node)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    struct kmr_ctl_unfinished unfinished = kmr_ctl_unfinished_of(config, vm);
    char why[KMR_IMAGE_WHY_MAX], *target = NULL;
    struct kmr_image image;
    const char *name;

    if (!(name = doubtful_device(&unfinished, node)) ||
        QUIETLY(kmr_ctl_definition_load(config, vm, &definition)) != 0 ||
        definition->storage != KMR_CTL_STORAGE_REPLICATED) {
        return NULL;
    }
    const struct kmr_ctl_disk *disk = kmr_ctl_disk_read(
        (xmlNode *)kmr_ctl_device_change_find(definition->domain->dom, name));
    const char *path = kmr_ctl_chain_location(disk);

    if (disk->writable && path &&
        kmr_image_inspect(path, disk->format, SCAN_TIMEOUT_MS, &image, why) ==
            0 &&
        image.data != KMR_IMAGE_DATA) {
        target = g_strdup(disk->target);
    }
    return target;
}

/* Without the record, a boot would not leave out an unfilled disk. */
static kmr_err check_cancel_stopped(const struct kmr_ctl_vm *vm)
{
    const char *node = kmr_ctl_vm_data_node(vm);
    const char *name = node ? doubtful_device(&vm->unfinished, node) : NULL;

    /* A VM that fails to boot may need `kemarictl edit`. */
    return !name || vm->resource.enabled
               ? 0
               : kmr_ctl_fail(-EBUSY,
                              "only a boot shows whether %s has %s; first "
                              "run: kemarictl start %s",
                              vm->name, name, vm->name);
}

kmr_err kmr_ctl_device_change_check_cancel(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    struct kmr_ctl_device_change change = { 0 };
    const xmlNode *disk = NULL;
    int err;

    if (!vm->primary[0]) {
        return check_cancel_stopped(vm);
    }
    if (!vm->definition || !g_strv_contains(KMR_ARGV("attach", "detach"),
                                            vm->unfinished.command)) {
        return 0;
    }
    err = kmr_ctl_device_change_load(op, &change);
    while (!err && (disk = kmr_domxml_next_writable(change.defined, disk))) {
        if (kmr_ctl_device_change_name(disk, change.name) &&
            !kmr_ctl_device_change_find(change.live, change.name)) {
            err = kmr_ctl_fail(
                -EBUSY,
                "%s lacks the disk %s of its definition, and could boot with "
                "an empty or stale image of it; "
                "run: kemarictl detach %s %s",
                vm->name, change.name, vm->name, change.name);
        }
    }
    kmr_ctl_device_change_clear(&change);
    return err;
}

void kmr_ctl_device_change_clear(void *state)
{
    struct kmr_ctl_device_change *change = state;

    xmlFreeNode(change->device);
    kmr_domxml_free(change->defined);
    kmr_domxml_free(change->live);
}
