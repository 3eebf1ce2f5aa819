/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The steps that the changes of a running VM's devices share. */
#include "kemarictl/operate/device_change.h"

#include <errno.h>
#include <stdio.h>

#include "hypervisor/domxml_tpm.h"
#include "kemarictl/check/edit.h"
#include "kemarictl/define/redefinition.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/protection.h"
#include "kemarictl/vm/remote.h"

/* If the command is killed, the protection resumes after this time. */
#define SUSPENSION_S 120
#define VIRSH_TIMEOUT_MS 60000u

/* ---- The device ---- */

const char *kmr_ctl_device_change_name(const xmlNode *device)
{
    return kmr_ctl_xml_str(device, "self::disk/target/@dev | "
                                   "self::interface/mac/@address");
}

xmlNode *kmr_ctl_device_change_find(const struct kmr_ctl_domain *domain,
                                    const char *name)
{
    KMR_XML_EACH(device, domain->root, "devices/disk | devices/interface") {
        if (*name &&
            g_ascii_strcasecmp(kmr_ctl_device_change_name(device), name) == 0) {
            return device;
        }
    }
    return NULL;
}

kmr_err kmr_ctl_device_change_select(struct kmr_ctl_device_change *change,
                                     const char *name)
{
    change->name = name;
    KMR_CTL_OPERAND_SET(&change->op->record, device, name);
    if (g_ascii_strcasecmp(name, KMR_DOMXML_TPM_TARGET) == 0) {
        return kmr_ctl_fail(
            -EINVAL,
            "%s is the TPM state image, which cannot change while the VM runs",
            name);
    }
    return 0;
}

/* ---- libvirt ---- */

kmr_err kmr_ctl_device_change_virsh(const struct kmr_ctl_device_change *change,
                                    const char *const *args, const char *input,
                                    char **ret_out)
{
    const struct kmr_ctl_vm *vm = &change->op->vm;

    if (vm->runs_here) {
        return kmr_ctl_program_virsh(args, input, VIRSH_TIMEOUT_MS, ret_out);
    }
    return kmr_ctl_remote_virsh(vm->primary, args, input, ret_out);
}

kmr_err kmr_ctl_device_change_apply(const struct kmr_ctl_device_change *change,
                                    const char *verb, xmlNode *device)
{
    xmlBuffer *xml =
        kmr_ctl_keep(xmlBufferCreate(), (GDestroyNotify)xmlBufferFree);

    xmlNodeDump(xml, device->doc, device, 0, 0);
    return kmr_ctl_device_change_virsh(
        change, KMR_ARGV(verb, "--live", change->vm, "/dev/stdin"),
        (const char *)xmlBufferContent(xml), NULL);
}

kmr_err kmr_ctl_device_change_reload(struct kmr_ctl_device_change *change)
{
    g_autofree char *xml = NULL;

    TRY(kmr_ctl_device_change_virsh(
        change, KMR_ARGV("dumpxml", "--migratable", change->vm), NULL, &xml));
    TRY(kmr_ctl_domain_parse(xml, "the domain XML", &change->live));
    kmr_ctl_domain_set_replicated(change->live, change->provision.replicated);
    return 0;
}

/* ---- The cluster ---- */

struct kmr_ctl_definition kmr_ctl_device_change_definition(
    const struct kmr_ctl_device_change *change)
{
    struct kmr_ctl_definition definition = *change->op->vm.definition;

    definition.domain = kmr_ctl_domain_copy(change->defined);
    definition.xml =
        kmr_ctl_keep(kmr_edit_serialize(definition.domain->root->doc), g_free);
    return definition;
}

kmr_err kmr_ctl_device_change_plan(const struct kmr_ctl_device_change *change)
{
    auto definition = kmr_ctl_device_change_definition(change);

    return kmr_ctl_redefinition_plan(change->op, &definition, NULL);
}

kmr_err kmr_ctl_device_change_store(const struct kmr_ctl_device_change *change)
{
    auto definition = kmr_ctl_device_change_definition(change);

    TRY(kmr_ctl_effect_prepare(KMR_CTL_DEFINE, change->vm));
    puts("Updating the definition");
    change->op->unfinished = true;
    return KMR_CTL_CLUSTER_CHANGE(&change->op->vm.cluster,
                                  kmr_ctl_definition_set, &definition);
}

kmr_err kmr_ctl_device_change_provision(
    const struct kmr_ctl_device_change *change, bool apply)
{
    struct kmr_ctl_provision provision = change->provision;

    if (!apply) {
        puts("Checking all hosts");
        KMR_CTL_OPERAND_SET(&change->op->record, all_hosts,
                            provision.only_online ? NULL : "true");
    }
    provision.xml = kmr_ctl_device_change_definition(change).xml;
    provision.apply = apply;
    return kmr_ctl_provision(&provision);
}

kmr_err kmr_ctl_device_change_copy(const struct kmr_ctl_device_change *change)
{
    TRY(kmr_ctl_device_change_provision(change, true));
    return kmr_ctl_effect_prepare(KMR_CTL_DEFINE, change->vm);
}

kmr_err kmr_ctl_device_change_suspend(struct kmr_ctl_device_change *change)
{
    struct kmr_ctl_vm *vm = &change->op->vm;
    const char *instance = kmr_ctl_text("%s", vm->instance);

    TRY(kmr_ctl_protection_suspend(vm, SUSPENSION_S));
    change->suspended = true;
    if (!g_str_equal(vm->instance, instance)) {
        return kmr_ctl_fail(
            -EAGAIN,
            "%s has moved or was restarted meanwhile; run this command again",
            vm->name);
    }
    return 0;
}

/* ---- The frame ---- */

kmr_err kmr_ctl_device_change_load(struct kmr_ctl_operation *op,
                                   struct kmr_ctl_device_change *change)
{
    const struct kmr_ctl_vm *vm = &op->vm;

    change->op = op;
    change->vm = vm->name;
    change->defined = kmr_ctl_domain_copy(vm->definition->domain);
    change->provision.hosts = kmr_ctl_nodes_hosts(vm->cluster.config, vm->name);
    change->provision.source = vm->primary;
    change->provision.replicated = change->defined->replicated;
    change->provision.disk = "";
    change->provision.plan = &op->plan;
    return kmr_ctl_device_change_reload(change);
}

kmr_err kmr_ctl_device_change_begin(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_vm *vm = &op->vm;

    /* The change of another device would hide the unfinished one. */
    if (op->resuming &&
        !g_str_equal(op->record.finish, vm->unfinished.finish) &&
        !g_str_equal(op->record.finish, vm->unfinished.undo)) {
        return kmr_ctl_operation_refuse(op);
    }
    op->unfinished = op->resuming;
    TRY(kmr_ctl_protection_check_memory(vm, vm->standby));
    return kmr_ctl_device_change_load(op, op->state);
}

kmr_err kmr_ctl_device_change_end(struct kmr_ctl_device_change *change, int err)
{
    struct kmr_ctl_vm *vm = &change->op->vm;

    change->op->await_protection = vm->resource.clone[0];
    /* A success also ends the suspension that a killed run has left. */
    if (err && !change->suspended) {
        return err;
    }
    printf("Resuming the protection of %s\n", vm->name);
    if (err) {
        QUIETLY(kmr_ctl_protection_resume(vm));
        return err;
    }
    return kmr_ctl_protection_resume(vm);
}
