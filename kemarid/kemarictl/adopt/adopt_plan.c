/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Plans `kemarictl adopt`. A running guest can continue in Kemari's QEMU if it
 * sees the same machine there, so its live XML is converted first. If that
 * changes a device, the XML of the domain's next boot is converted instead.
 */
#include "kemarictl/adopt/adopt_plan.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/domxml_disks.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/adopt/backing_chain.h"
#include "kemarictl/adopt/pending_changes.h"
#include "kemarictl/adopt/release.h"
#include "kemarictl/adopt/transfer_save.h"
#include "kemarictl/define/checksum.h"
#include "kemarictl/define/convert.h"
#include "kemarictl/define/definition_conflict.h"
#include "kemarictl/define/definition_pin.h"
#include "kemarictl/define/storage_mode.h"
#include "kemarictl/disk/reservation.h"
#include "kemarictl/doctor/precondition.h"
#include "kemarictl/estimate/estimate.h"
#include "kemarictl/util/new_name.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/virtual_domain.h"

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
    int found = kmr_ctl_local_domain_get(vm, &domain);

    if (found < 0) {
        return found;
    }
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
        found = kmr_ctl_local_domain_is(vm, attachments[i].filter);
        if (found != 0) {
            return found < 0 ? found
                             : kmr_ctl_fail(-EBUSY, "%s has %s", vm,
                                            attachments[i].problem);
        }
    }
    found = kmr_ctl_local_domain_is(vm, "--autostart");
    transfer->autostart = found > 0;
    transfer->transient = !domain.persistent;
    transfer->running = domain.state == KMR_CTL_RUN_RUNNING;
    return MIN(found, 0);
}

static kmr_err check_cluster(const struct kmr_ctl_vm *vm, char **ret_replaced,
                             char **ret_id)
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
    TRY(kmr_ctl_new_name_check_id(vm->name));
    TRY(kmr_ctl_release_check_site(vm));
    TRY(kmr_ctl_virtual_domain_check(vm, ret_replaced));
    *ret_id = g_strdup(kmr_ctl_vm_resource_choose_id(vm->cluster.config,
                                                     vm->name, *ret_replaced));
    return 0;
}

/* ---- The new definition ---- */

/* Returns why the guest has to boot, to g_free(), or NULL. */
static char *reason_to_reboot(xmlDoc *live, enum kmr_ctl_adopt_method method,
                              const struct kmr_ctl_conversion *conversion)
{
    char *reason = NULL;

    if (conversion->hardware->len > 0) {
        return g_strdup_printf("its hardware changes (%s)",
                               conversion->hardware->str);
    }
    if (method == KMR_CTL_ADOPT_SAVE &&
        kmr_ctl_transfer_save_mib(live) > KMR_SAVED_STATE_MAX_GIB << 10) {
        return g_strdup_printf("more than %u GiB of memory cannot be restored "
                               "in time",
                               KMR_SAVED_STATE_MAX_GIB);
    }
    /* Undoing a live migration needs the space of a save, too. */
    CATCH(&reason, kmr_ctl_transfer_save_check_domain(live));
    return reason;
}

/* Sets `ret_reason` if the method is worse than the one that was asked for. */
static enum kmr_ctl_adopt_method choose_method(
    xmlDoc *live, const struct kmr_ctl_args *args,
    const struct kmr_ctl_conversion *conversion, char **ret_reason)
{
    bool save = kmr_ctl_command_flag(args, "--save");
    g_autofree char *obstacle =
        save ? NULL : kmr_ctl_transfer_live_obstacle(live);
    enum kmr_ctl_adopt_method method =
        save || obstacle ? KMR_CTL_ADOPT_SAVE : KMR_CTL_ADOPT_MIGRATE;

    if ((*ret_reason = reason_to_reboot(live, method, conversion))) {
        return KMR_CTL_ADOPT_BOOT;
    }
    *ret_reason = g_steal_pointer(&obstacle);
    return method;
}

/*
 * Converts the domain, and prints the changes. `live` is NULL if the guest
 * boots anyway. Returns the XML, or NULL, and the results of choose_method().
 */
static char *convert(xmlDoc *live, xmlDoc *next, bool replicated,
                     const struct kmr_ctl_args *args,
                     enum kmr_ctl_adopt_method *ret_method, char **ret_reason)
{
    bool allow_guest_changes =
        kmr_ctl_command_flag(args, "--allow-guest-changes");
    struct kmr_ctl_conversion conversion =
        kmr_ctl_convert(live ? live : next, replicated, allow_guest_changes);
    char *xml;

    *ret_method = live ? choose_method(live, args, &conversion, ret_reason)
                       : KMR_CTL_ADOPT_BOOT;
    if (live && *ret_method == KMR_CTL_ADOPT_BOOT) {
        kmr_ctl_convert_clear(&conversion);
        conversion = kmr_ctl_convert(next, replicated, allow_guest_changes);
    }
    xml = kmr_ctl_convert_report(&conversion, allow_guest_changes, args);
    kmr_ctl_convert_clear(&conversion);
    return xml;
}

/* Gets the disks and NICs of the running domain, as a text to g_free(). */
static kmr_err read_backends(const char *vm, char **ret_text)
{
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_local_domain_read(vm, KMR_CTL_VIEW_FULL, &domain));
    kmr_xml_drop_all(domain->root,
                     "*[not(self::devices)] | "
                     "devices/*[not(self::disk or self::interface)]");
    *ret_text = g_strdup(kmr_ctl_domain_dump(domain));
    return 0;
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

static kmr_err build_definition(const struct kmr_ctl_operation *op,
                                struct kmr_ctl_transfer *transfer,
                                struct kmr_ctl_adopt_plan *plan,
                                char **ret_reason)
{
    const struct kmr_ctl_args *args = op->args;
    const char *vm = transfer->vm;
    g_autoptr(GString) chain = g_string_new(NULL);
    struct kmr_ctl_domain *next = NULL, *live = NULL;

    TRY(kmr_ctl_local_domain_read(vm, KMR_CTL_VIEW_NEXT_BOOT, &next));
    if (transfer->running && !kmr_ctl_command_flag(args, "--reboot")) {
        TRY(read_backends(vm, &plan->backends));
        TRY(kmr_ctl_local_domain_read(vm, KMR_CTL_VIEW_MIGRATABLE, &live));
    }
    /* `virsh edit` can name a volume for the TPM's state without a reboot. */
    if (live && next->tpm_image) {
        kmr_domxml_tpm_add_image(live->root, next->root, false);
        TRY(kmr_ctl_domain_refresh(live));
    }
    xmlDoc *live_doc = live ? live->root->doc : NULL;

    transfer->libvirt_xml = kmr_xml_dump(next->root->doc, "UTF-8");
    TRY(kmr_ctl_backing_chain_complete(next, chain));
    plan->definition = g_new0(struct kmr_ctl_definition, 1);
    plan->definition->storage = choose_storage(args, live ? live : next);
    transfer->replicated =
        plan->definition->storage == KMR_CTL_STORAGE_REPLICATED;
    transfer->reserved = plan->definition->storage == KMR_CTL_STORAGE_RESERVED;
    plan->definition->vm = g_strdup(vm);
    plan->definition->xml =
        convert(live_doc, next->root->doc, transfer->replicated, args,
                &plan->method, ret_reason);
    plan->pause_s =
        kmr_ctl_transfer_save_pause_s(live_doc,
                                      plan->method == KMR_CTL_ADOPT_MIGRATE);
    /* A guest that keeps running has the chain that its QEMU has open. */
    if (plan->method != KMR_CTL_ADOPT_BOOT || chain->len == 0) {
        return 0;
    }
    fputs(chain->str, stdout);
    return plan->definition->xml ? kmr_ctl_backing_chain_confirm(op) : 0;
}

/* ---- The plan ---- */

/* Says what happens to the guest. A `reason` means that this needs consent. */
static kmr_err announce_method(const struct kmr_ctl_operation *op,
                               const struct kmr_ctl_adopt_plan *plan,
                               bool running, const char *reason)
{
    bool saves = plan->method == KMR_CTL_ADOPT_SAVE;

    if (reason) {
        printf("The guest %s, because %s.\n",
               saves ? "cannot be migrated live" : "has to reboot", reason);
        kmr_ctl_operation_asks_for(op->args, saves ? "--save" : "--reboot");
    }
    if (plan->method != KMR_CTL_ADOPT_BOOT) {
        kmr_ctl_transfer_save_announce(plan->pause_s, !saves);
    } else if (!reason) {
        puts(running ? "The guest is shut down, and boots again."
                     : "The guest boots.");
    }
    if (!reason || op->dry_run ||
        kmr_ctl_command_confirm(saves ? "Pause" : "Reboot", op->vm.name)) {
        return 0;
    }
    return kmr_ctl_fail(-ECANCELED, "%s was not adopted; to allow %s",
                        op->vm.name,
                        saves ? "the pause, add --save"
                              : "the reboot, add --reboot");
}

kmr_err kmr_ctl_adopt_plan(const struct kmr_ctl_operation *op,
                           struct kmr_ctl_transfer *transfer,
                           struct kmr_ctl_adopt_plan *plan)
{
    const char *vm = op->vm.name, *node = op->vm.node;
    g_autofree char *reason = NULL, *replaced = NULL, *id = NULL;
    int err;

    puts("Checking the domain");
    TRY(inspect_domain(transfer, node));
    TRY(check_cluster(&op->vm, &replaced, &id));
    TRY(kmr_ctl_transfer_save_check(transfer));
    TRY(build_definition(op, transfer, plan, &reason));
    if (!plan->definition->xml) {
        return kmr_ctl_fail(
            -EINVAL,
            "%s cannot be adopted; fix the errors above, and try again", vm);
    }
    if (transfer->replicated) {
        plan->definition->origin = g_strdup(node);
    } else if (transfer->reserved &&
               (err = kmr_ctl_reservation_run("show", plan->definition->xml))) {
        return err;
    }
    TRY(kmr_ctl_definition_pin(plan->definition, NULL));
    TRY(kmr_ctl_definition_validate(plan->definition));
    TRY(kmr_ctl_definition_pin_check_tpm(plan->definition->domain));
    TRY(kmr_ctl_definition_conflict_check(op->vm.cluster.config,
                                          plan->definition));
    puts("Checking the nodes");
    TRY(kmr_ctl_precondition_require(KMR_CTL_OCCASION_ADOPT, vm,
                                     plan->definition->storage ==
                                         KMR_CTL_STORAGE_SHARED));
    plan->provision = (struct kmr_ctl_provision){
        .xml = plan->definition->xml,
        .hosts = kmr_ctl_nodes_hosts(op->vm.cluster.config, op->vm.name),
        .source = node,
        .replicated = transfer->replicated,
        /* A release that is undone has left its replicas on the hosts. */
        .keep_data = op->vm.unfinished.kind && op->vm.generation > 0,
    };
    TRY(kmr_ctl_provision(&plan->provision));
    TRY(kmr_ctl_checksum_compare(plan->provision.hosts, plan->definition,
                                 NULL));
    if (plan->method != KMR_CTL_ADOPT_BOOT && !transfer->transient) {
        TRY(kmr_ctl_pending_changes_check(op));
    }
    printf("Plan: %s becomes the resource %s-clone, with %s disks.\n"
           "libvirt's definition is removed.%s\n",
           kmr_ctl_domain_name(vm), id,
           transfer->replicated ? "replicated"
           : transfer->reserved ? "reserved"
                                : "shared",
           transfer->autostart
               ? " The cluster starts the VM in place of libvirt's autostart."
               : "");
    if (strcmp(kmr_ctl_domain_name(vm), vm) != 0) {
        printf("Files and messages call it %s. Commands take either name.\n",
               vm);
    }
    if ((transfer->virtual_domain = replaced)) {
        printf("The clone replaces the VirtualDomain resource %s, and gets its "
               "constraints.\n",
               replaced);
    }
    if (transfer->running) {
        kmr_ctl_estimate_briefly(vm, transfer->replicated);
    }
    return announce_method(op, plan, transfer->running, reason);
}

/* After a snapshot, for example, the planned definition has outdated images. */
kmr_err kmr_ctl_adopt_plan_check(const struct kmr_ctl_adopt_plan *plan,
                                 const struct kmr_ctl_transfer *transfer)
{
    g_autofree char *xml = NULL, *backends = NULL;
    struct kmr_ctl_domain *next = NULL;

    TRY(kmr_ctl_local_domain_read(transfer->vm, KMR_CTL_VIEW_NEXT_BOOT, &next));
    if (plan->backends) {
        TRY(read_backends(transfer->vm, &backends));
    }
    xml = kmr_xml_dump(next->root->doc, "UTF-8");
    if (g_strcmp0(xml, transfer->libvirt_xml) != 0 ||
        g_strcmp0(backends, plan->backends) != 0) {
        return kmr_ctl_fail(
            -ESTALE, "another program has changed the domain %s meanwhile",
            transfer->vm);
    }
    return 0;
}
