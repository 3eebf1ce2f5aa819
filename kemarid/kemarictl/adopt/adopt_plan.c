/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Plans `kemarictl adopt`. A running guest can continue in Kemari's QEMU if it
 * sees the same machine there, so its live XML is converted first. If that
 * changes a device, the XML of the domain's next boot is converted instead.
 */
#include "kemarictl/adopt/adopt_plan.h"

#include <errno.h>
#include <stdio.h>

#include <glib.h>

#include "hypervisor/domxml_tpm.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/adopt/backing_chain.h"
#include "kemarictl/adopt/pending_changes.h"
#include "kemarictl/adopt/release.h"
#include "kemarictl/adopt/transfer_save.h"
#include "kemarictl/define/checksum.h"
#include "kemarictl/define/convert.h"
#include "kemarictl/define/definition_pin.h"
#include "kemarictl/define/storage_mode.h"
#include "kemarictl/disk/reservation.h"
#include "kemarictl/estimate/estimate.h"
#include "kemarictl/guard/judge.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/virtual_domain.h"

/* The steps of one planning share this. */
struct planning {
    const struct kmr_ctl_vm *vm;
    const struct kmr_ctl_args *args;
    struct kmr_ctl_transfer *transfer;
    struct kmr_ctl_adopt_plan *plan;
    struct kmr_ctl_plan *effects;

    const char *former;          /* the VirtualDomain resource, or NULL */
    struct kmr_ctl_domain *next; /* the domain of the next boot */
    struct kmr_ctl_domain *live; /* NULL if the guest boots anyway */
    const char *reason; /* why the method is worse than the one asked for */
    bool has_new_chain; /* Only the headers name some backing images. */
};

/* ---- What rules an adoption out ---- */

/* Each of these belongs to libvirt's definition, and would be lost with it. */
static const struct {
    const char *filter, *problem;
} attachments[] = {
    { "--with-managed-save", "a managed save; resume it with `virsh start`, or "
                             "drop it with `virsh managedsave-remove`" },
    { "--with-snapshot",
      "snapshots; `virsh snapshot-delete --metadata` removes them from "
      "libvirt, and keeps their data in this node's images only" },
    { "--with-checkpoint",
      "backup checkpoints; remove them with `virsh checkpoint-delete`" },
};

static kmr_err inspect_domain(struct kmr_ctl_transfer *transfer,
                              const char *node)
{
    const char *vm = transfer->vm;
    struct kmr_ctl_local_domain domain;

    TRY(kmr_ctl_local_domain_get(vm, &domain));
    if (domain.state == KMR_CTL_RUN_OFF && !domain.persistent) {
        return kmr_ctl_fail(
            -ENOENT,
            "libvirt on %s has no domain %s; run this command on its node, "
            "with the name that `virsh list` shows",
            node, kmr_ctl_domain_name(vm));
    }
    if (domain.state != KMR_CTL_RUN_OFF &&
        domain.state != KMR_CTL_RUN_RUNNING) {
        return kmr_ctl_fail(
            -EBUSY, "%s is paused or suspended; resume it, or shut it down",
            vm);
    }
    for (size_t i = 0; i < G_N_ELEMENTS(attachments); i++) {
        int found = kmr_ctl_local_domain_is(vm, attachments[i].filter);

        if (found > 0) {
            return kmr_ctl_fail(-EBUSY, "%s has %s", vm,
                                attachments[i].problem);
        }
        TRY(found);
    }
    int autostart = kmr_ctl_local_domain_is(vm, "--autostart");

    transfer->autostart = autostart > 0;
    transfer->transient = !domain.persistent;
    transfer->running = domain.state == KMR_CTL_RUN_RUNNING;
    return MIN(autostart, 0);
}

static kmr_err check_cluster(const struct kmr_ctl_vm *vm,
                             const char **ret_former)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;

    /* The view does not show a damaged definition. */
    if (vm->has_resource ||
        QUIETLY(kmr_ctl_definition_load(vm->cluster.config, vm->name,
                                        &definition)) != -ENOENT) {
        return kmr_ctl_fail(-EEXIST,
                            "the cluster already has a VM named %s; rename "
                            "the domain, or run: kemarictl undefine %s",
                            vm->name, vm->name);
    }
    TRY(kmr_ctl_release_check_site(vm));
    return kmr_ctl_virtual_domain_check(vm, ret_former);
}

/* ---- The new definition ---- */

/* Returns why the guest has to boot, or NULL. */
static const char *reason_to_reboot(const struct kmr_ctl_domain *live,
                                    bool saves,
                                    const struct kmr_ctl_conversion *conversion)
{
    char *reason = NULL;

    if (conversion->hardware->len > 0) {
        return kmr_ctl_text("its hardware changes (%s)",
                            conversion->hardware->str);
    }
    if (saves && live->memory_bytes > (uint64_t)KMR_SAVED_STATE_MAX_GIB << 30) {
        return kmr_ctl_text("more than %u GiB of memory cannot be restored "
                            "in time",
                            KMR_SAVED_STATE_MAX_GIB);
    }
    /* Undoing a live migration needs the space of a save, too. */
    CATCH(&reason, kmr_ctl_transfer_save_check_domain(live));
    return kmr_ctl_keep(reason, g_free);
}

static enum kmr_ctl_adopt_method choose_method(
    struct planning *planning, const struct kmr_ctl_conversion *conversion)
{
    bool wants_save = kmr_ctl_command_flag(planning->args, "--save");
    const char *obstacle =
        wants_save ? NULL : kmr_ctl_transfer_live_obstacle(planning->live);
    bool saves = wants_save || obstacle;

    planning->reason = reason_to_reboot(planning->live, saves, conversion);
    if (planning->reason) {
        return KMR_CTL_ADOPT_BOOT;
    }
    planning->reason = obstacle;
    return saves ? KMR_CTL_ADOPT_SAVE : KMR_CTL_ADOPT_MIGRATE;
}

/* Chooses the method, and converts the XML that fits it. */
static struct kmr_ctl_conversion convert(struct planning *planning)
{
    bool replicated = planning->transfer->replicated;
    bool allowed =
        kmr_ctl_command_flag(planning->args, "--allow-guest-changes");

    if (planning->live) {
        struct kmr_ctl_conversion conversion =
            kmr_ctl_convert(planning->live->root->doc, replicated, allowed);

        planning->plan->method = choose_method(planning, &conversion);
        if (planning->plan->method != KMR_CTL_ADOPT_BOOT) {
            return conversion;
        }
        kmr_ctl_convert_clear(&conversion);
    }
    planning->plan->method = KMR_CTL_ADOPT_BOOT;
    return kmr_ctl_convert(planning->next->root->doc, replicated, allowed);
}

/* Gets the disks and NICs of the running domain. */
static kmr_err read_backends(const char *vm, const char **ret_text)
{
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_local_domain_read(vm, KMR_CTL_VIEW_FULL, &domain));
    kmr_xml_drop_all(domain->root,
                     "*[not(self::devices)] | "
                     "devices/*[not(self::disk or self::interface)]");
    *ret_text = kmr_ctl_domain_dump(domain);
    return 0;
}

static kmr_err read_domains(struct planning *planning)
{
    const char *vm = planning->vm->name;

    TRY(kmr_ctl_local_domain_read(vm, KMR_CTL_VIEW_NEXT_BOOT, &planning->next));
    planning->transfer->libvirt_xml =
        kmr_xml_dump(planning->next->root->doc, "UTF-8");
    if (!planning->transfer->running ||
        kmr_ctl_command_flag(planning->args, "--reboot")) {
        return 0;
    }
    TRY(read_backends(vm, &planning->plan->backends));
    TRY(kmr_ctl_local_domain_read(vm, KMR_CTL_VIEW_MIGRATABLE,
                                  &planning->live));
    if (!planning->next->tpm_image) {
        return 0;
    }
    /* `virsh edit` can name a volume for the TPM's state without a reboot. */
    kmr_domxml_tpm_add_image(planning->live->root, planning->next->root, false);
    return kmr_ctl_domain_refresh(planning->live);
}

static enum kmr_ctl_storage choose_storage(const struct kmr_ctl_args *args,
                                           const struct kmr_ctl_domain *domain)
{
    if (kmr_ctl_command_flag(args, "--disks=replicated")) {
        return KMR_CTL_STORAGE_REPLICATED;
    }
    if (kmr_ctl_command_flag(args, "--disks=reserved")) {
        return KMR_CTL_STORAGE_RESERVED;
    }
    return kmr_ctl_command_flag(args, "--disks=shared")
               ? KMR_CTL_STORAGE_SHARED
               : kmr_ctl_storage_mode_choose(domain);
}

static kmr_err build_definition(struct kmr_ctl_operation *op,
                                struct planning *planning)
{
    struct kmr_ctl_transfer *transfer = planning->transfer;
    struct kmr_ctl_definition *definition =
        g_new0(struct kmr_ctl_definition, 1);
    g_autoptr(GString) chain = g_string_new(NULL);

    planning->plan->definition = definition;
    TRY(kmr_ctl_backing_chain_complete(planning->next, chain));
    definition->vm = g_strdup(transfer->vm);
    definition->storage =
        choose_storage(planning->args,
                       planning->live ? planning->live : planning->next);
    transfer->replicated = definition->storage == KMR_CTL_STORAGE_REPLICATED;
    transfer->reserved = definition->storage == KMR_CTL_STORAGE_RESERVED;
    if (transfer->replicated) {
        definition->origin = g_strdup(planning->vm->node);
    }
    KMR_CTL_CONVERSION_AUTO struct kmr_ctl_conversion conversion =
        convert(planning);

    /* A guest that keeps running has the chain that its QEMU has open. */
    if (planning->plan->method == KMR_CTL_ADOPT_BOOT && chain->len > 0) {
        planning->has_new_chain = true;
        fputs(chain->str, stdout);
    }
    TRY(kmr_ctl_convert_accept(
        op, &conversion,
        kmr_ctl_text(
            "%s cannot be adopted; fix the errors above, and try again",
            transfer->vm),
        &definition->xml));
    if (transfer->reserved) {
        TRY(kmr_ctl_reservation_run("show", definition->xml));
    }
    TRY(kmr_ctl_definition_pin(definition, NULL));
    return kmr_ctl_definition_pin_check_tpm(definition->domain);
}

static kmr_err check_hosts(const struct planning *planning)
{
    const struct kmr_ctl_vm *vm = planning->vm;
    struct kmr_ctl_adopt_plan *plan = planning->plan;

    plan->provision = (struct kmr_ctl_provision){
        .xml = plan->definition->xml,
        .hosts = kmr_ctl_nodes_hosts(vm->cluster.config, vm->name),
        .source = vm->node,
        .plan = planning->effects,
        .replicated = planning->transfer->replicated,
        .adopts = vm->generation == 0,
        /* A release that is undone has left its replicas on the hosts. */
        .keep_data = vm->unfinished.kind && vm->generation > 0,
    };
    TRY(kmr_ctl_provision(&plan->provision));
    return kmr_ctl_checksum_compare(plan->provision.hosts, plan->definition,
                                    NULL);
}

/* ---- The effects ---- */

static void summarize(const struct planning *planning)
{
    const char *vm = planning->vm->name, *name = kmr_ctl_domain_name(vm);

    kmr_ctl_plan_summarize(
        planning->effects, "%s becomes the resource %s-clone, with %s disks.",
        name,
        kmr_ctl_vm_resource_choose_id(planning->vm->cluster.config, vm,
                                      planning->former),
        kmr_ctl_definition_storage_name(planning->plan->definition->storage));
    kmr_ctl_plan_note(
        planning->effects, "libvirt's definition is removed.%s",
        planning->transfer->autostart
            ? " The cluster starts the VM in place of libvirt's autostart."
            : "");
    if (!g_str_equal(name, vm)) {
        kmr_ctl_plan_note(
            planning->effects,
            "Files and messages call it %s. Commands take either name.", vm);
    }
}

static kmr_err try_adoption(xmlNode *config, const void *vm)
{
    const char **losses = NULL;

    return kmr_ctl_virtual_domain_try_adoption(config, vm, &losses);
}

/* The placeholder keeps the dependents running, even if the guest reboots. */
static kmr_err plan_resource(const struct planning *planning)
{
    const struct kmr_ctl_vm *vm = planning->vm;
    const char **losses = NULL;
    xmlNode *config;

    KMR_CTL_PLAN(planning->effects, KMR_CTL_CONFIGURE, .vm = vm->name,
                 .live = true, .edit = try_adoption, .data = vm,
                 .replaces = planning->former);
    KMR_CTL_PLAN(planning->effects, KMR_CTL_BOOT, .vm = vm->name, .live = true,
                 .node = vm->node);
    if (!planning->former) {
        return 0;
    }
    TRY(kmr_ctl_cluster_edit(&vm->cluster, &config));
    TRY(kmr_ctl_virtual_domain_try_adoption(config, vm, &losses));
    kmr_ctl_plan_note(planning->effects,
                      "The clone replaces the VirtualDomain resource %s, and "
                      "gets its constraints and settings.",
                      planning->former);
    KMR_INFO_EACH(loss, losses) {
        kmr_ctl_plan_note(planning->effects, "%s", loss);
    }
    return 0;
}

static void plan_boot(const struct planning *planning)
{
    const char *vm = planning->vm->name;

    if (planning->has_new_chain) {
        kmr_ctl_backing_chain_plan(planning->effects, vm);
    }
    if (!planning->reason) {
        kmr_ctl_plan_note(planning->effects,
                          planning->transfer->running
                              ? "The guest is shut down, and boots again."
                              : "The guest boots.");
        return;
    }
    KMR_CTL_PLAN(planning->effects, KMR_CTL_RISK, .option = "--reboot",
                 .text = kmr_ctl_text("The guest has to reboot, because %s.",
                                      planning->reason),
                 .refusal = kmr_ctl_text(
                     "%s was not adopted; to allow the reboot, add --reboot",
                     vm));
}

static kmr_err plan_pause(const struct planning *planning)
{
    const char *vm = planning->vm->name;
    const struct kmr_ctl_adopt_plan *plan = planning->plan;

    /* An adoption that undoes a release has no other way back. */
    if (!planning->transfer->transient) {
        TRY(kmr_ctl_pending_changes_plan(planning->effects, vm,
                                         !plan->provision.keep_data));
    }
    if (planning->reason) {
        KMR_CTL_PLAN(
            planning->effects, KMR_CTL_RISK, .option = "--save",
            .text =
                kmr_ctl_text("The guest cannot be migrated live, because %s.",
                             planning->reason),
            .refusal = kmr_ctl_text(
                "%s was not adopted; to allow the pause, add --save", vm));
    }
    kmr_ctl_plan_note(planning->effects, "%s",
                      kmr_ctl_transfer_save_describe_pause(
                          planning->live,
                          plan->method == KMR_CTL_ADOPT_MIGRATE));
    return 0;
}

kmr_err kmr_ctl_adopt_plan(struct kmr_ctl_operation *op,
                           struct kmr_ctl_transfer *transfer,
                           struct kmr_ctl_adopt_plan *plan,
                           struct kmr_ctl_plan *effects)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    struct planning planning = { .vm = vm,
                                 .args = op->args,
                                 .transfer = transfer,
                                 .plan = plan,
                                 .effects = effects };

    puts("Checking the domain");
    TRY(inspect_domain(transfer, vm->node));
    TRY(check_cluster(vm, &planning.former));
    transfer->virtual_domain = planning.former;
    TRY(kmr_ctl_transfer_save_check(transfer));
    TRY(read_domains(&planning));
    TRY(build_definition(op, &planning));
    KMR_CTL_PLAN(effects, KMR_CTL_DEFINE, .vm = vm->name,
                 .xml = plan->definition->xml);
    /* The hosts' checks would advise deleting an image of another VM. */
    TRY(kmr_ctl_judge_plan(&vm->cluster, effects, false, NULL));
    TRY(kmr_ctl_definition_validate(plan->definition));
    summarize(&planning);
    TRY(plan_resource(&planning));
    op->occasion = KMR_CTL_OCCASION_ADOPT;
    op->shared = plan->definition->storage == KMR_CTL_STORAGE_SHARED;
    puts("Checking the nodes");
    TRY(check_hosts(&planning));
    op->question = "Adopt";
    if (transfer->running) {
        kmr_ctl_estimate_briefly(vm->name, transfer->replicated);
    }
    if (plan->method != KMR_CTL_ADOPT_BOOT) {
        return plan_pause(&planning);
    }
    plan_boot(&planning);
    return 0;
}

/* After a snapshot, for example, the planned definition has outdated images. */
kmr_err kmr_ctl_adopt_plan_check(const struct kmr_ctl_adopt_plan *plan,
                                 const struct kmr_ctl_transfer *transfer)
{
    const char *backends = NULL;
    struct kmr_ctl_domain *next = NULL;

    TRY(kmr_ctl_local_domain_read(transfer->vm, KMR_CTL_VIEW_NEXT_BOOT, &next));
    if (plan->backends) {
        TRY(read_backends(transfer->vm, &backends));
    }
    g_autofree char *xml = kmr_xml_dump(next->root->doc, "UTF-8");

    if (g_strcmp0(xml, transfer->libvirt_xml) != 0 ||
        g_strcmp0(backends, plan->backends) != 0) {
        return kmr_ctl_fail(
            -ESTALE, "another program has changed the domain %s meanwhile",
            transfer->vm);
    }
    return 0;
}
