/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Gives a VM back to plain libvirt on this node; see docs/design/operations.md.
 * The guest first leaves kemarid's QEMU, by a live migration, a save or a
 * shutdown. transfer_back.c then starts it in libvirt.
 */
#include "kemarictl/adopt/release.h"

#include <errno.h>
#include <stdio.h>

#include <glib.h>

#include "hypervisor/domxml_tpm.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/adopt/transfer_back.h"
#include "kemarictl/adopt/transfer_live.h"
#include "kemarictl/adopt/transfer_save.h"
#include "kemarictl/adopt/transfer_tpm.h"
#include "kemarictl/util/interrupt.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/nvram.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/placeholder.h"
#include "kemarictl/vm/undo_space.h"
#include "kemarictl/vm/virtual_domain.h"

#define STANDBY_TIMEOUT_MS 180000u

struct release {
    struct kmr_ctl_transfer transfer;
    bool done;      /* An interrupted command has left only its record. */
    char *live_xml; /* the domain in which the guest resumes, or NULL */
    bool migrates;  /* It gets there by a live migration, and not a save. */
    const char *devices; /* those of the running domain, before the migration */
};

/* ---- The plan ---- */

kmr_err kmr_ctl_release_open(struct kmr_ctl_operation *op,
                             struct kmr_ctl_transfer *transfer,
                             struct kmr_ctl_local_domain *ret_domain)
{
    const struct kmr_ctl_vm *vm = &op->vm;

    if (op->resuming && strcmp(vm->unfinished.node, vm->node) != 0) {
        return kmr_ctl_operation_refuse(op);
    }
    transfer->vm = vm->name;
    TRY(kmr_ctl_transfer_open(&vm->cluster, transfer, vm->node));
    op->resuming = transfer->libvirt_xml;
    return kmr_ctl_local_domain_get(vm->name, ret_domain);
}

void kmr_ctl_release_plan_rest(struct kmr_ctl_plan *plan,
                               const struct kmr_ctl_vm *vm)
{
    KMR_CTL_PLAN(plan, KMR_CTL_CONFIGURE, .vm = vm->name, .live = true,
                 .urgent = true);
    kmr_ctl_transfer_tpm_plan(plan, vm, NULL);
}

kmr_err kmr_ctl_release_check_site(const struct kmr_ctl_vm *vm)
{
    if (!vm->has_site) {
        return 0;
    }
    return kmr_ctl_fail(-EBUSY,
                        "%s has a second site, and this one is %s; first see "
                        "\"Removing the second site\" in the manual",
                        vm->name, kmr_ctl_site_record_role(&vm->site));
}

/* Requires that this node has the guest or, if that is stopped, its data. */
static kmr_err check_cluster(struct kmr_ctl_vm *vm)
{
    TRY(kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_DEFINITION |
                                   (vm->has_resource ? KMR_CTL_NEEDS_RESOURCE
                                                     : 0)));
    TRY(kmr_ctl_release_check_site(vm));
    if (!vm->primary[0] && (vm->resource.enabled || vm->resource.active)) {
        const char *stop = vm->unfinished.kind
                               ? kmr_ctl_transfer_stop_command(&vm->resource)
                               : kmr_ctl_text("kemarictl stop %s", vm->name);

        return kmr_ctl_fail(-EBUSY,
                            "%s is neither running nor disabled; run: %s",
                            vm->name, stop);
    }
    /* Under libvirt, the guest would read old data in place of an error. */
    if (vm->pair->verify.lost_bytes > 0) {
        return kmr_ctl_fail(-EIO, "%s is not released: %s", vm->name,
                            vm->pair->verify.mismatch);
    }
    return kmr_ctl_vm_check_images(vm);
}

/* An interrupted `transfer` may have given libvirt the definition already. */
static kmr_err check_domain(const struct kmr_ctl_definition *definition,
                            const struct kmr_ctl_transfer *transfer,
                            const struct kmr_ctl_local_domain *domain)
{
    const char *vm = definition->vm;
    bool is_config = definition->file &&
                     g_str_has_prefix(definition->file, "/etc/libvirt/qemu/");

    if (domain->persistent && !is_config && !transfer->libvirt_xml) {
        return kmr_ctl_fail(-EEXIST,
                            "libvirt has another definition of %s; run: "
                            "virsh undefine --keep-nvram --keep-tpm %s",
                            vm, kmr_ctl_domain_word(vm));
    }
    if (domain->managed && domain->state != KMR_CTL_RUN_RUNNING &&
        QUIETLY(kmr_ctl_transfer_live_has_paused(vm)) != 1) {
        return kmr_ctl_fail(-EBUSY, "%s is paused; see: kemarictl status %s",
                            vm, vm);
    }
    int saved = kmr_ctl_local_domain_is(vm, "--with-managed-save");

    if (saved > 0) {
        return kmr_ctl_fail(-ESTALE,
                            "libvirt would restore an old managed save "
                            "of %s; run: virsh managedsave-remove %s",
                            vm, kmr_ctl_domain_word(vm));
    }
    return saved;
}

/*
 * Returns the definition for libvirt, to g_free(). It uses libvirt's default
 * emulator, or Kemari's if only that has the machine type.
 */
static char *plan_definition(struct kmr_ctl_plan *plan,
                             const struct kmr_ctl_domain *defined)
{
    xmlNode *root = kmr_ctl_domain_copy(defined)->root;
    const char *machine = kmr_ctl_xml_str(root, "os/type/@machine");

    if (!*machine) {
        machine = "pc";
    }
    if (!kmr_xml_child(root, "uuid")) {
        xmlNewTextChild(root, NULL, BAD_CAST "uuid", BAD_CAST defined->uuid);
    }
    kmr_domxml_tpm_remove_image(root);
    kmr_xml_drop_all(root, "devices/emulator");
    if (QUIETLY(kmr_ctl_local_domain_run(
            KMR_ARGV("domcapabilities", "--machine", machine), NULL)) != 0) {
        xmlNewTextChild(kmr_xml_child(root, "devices"), NULL,
                        BAD_CAST "emulator",
                        BAD_CAST kmr_config_emulator(kmr_ctl_settings()));
        kmr_ctl_plan_note(plan,
                          "The domain keeps Kemari's emulator, because "
                          "libvirt's default lacks the machine type %s.",
                          machine);
    }
    return kmr_xml_dump(root->doc, "UTF-8");
}

static kmr_err read_devices(const char *vm, const char **ret_text)
{
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_local_domain_read(vm, KMR_CTL_VIEW_FULL, &domain));
    kmr_xml_drop_all(domain->root,
                     "*[not(self::devices)] | devices/*/target/@state");
    *ret_text = kmr_ctl_domain_dump(domain);
    return 0;
}

/*
 * Sets `live_xml`, and chooses between a live migration and a save. The guest
 * keeps its emulator until its next boot, because QEMU does not promise that an
 * older release can load a saved state.
 */
static kmr_err plan_pause(struct kmr_ctl_plan *plan, struct release *release,
                          bool save)
{
    const struct kmr_domxml_pair plain = {
        .role = KMR_DOMXML_PLAIN,
        .replicated = release->transfer.replicated,
    };
    struct kmr_ctl_domain *live = NULL;

    TRY(read_devices(release->transfer.vm, &release->devices));
    TRY(kmr_ctl_local_domain_read(release->transfer.vm, KMR_CTL_VIEW_MIGRATABLE,
                                  &live));
    int err = kmr_ctl_transfer_save_check_domain(live);

    if (err) {
        return kmr_ctl_fail(err, "%s; use --reboot", kmr_ctl_last_error());
    }
    err = kmr_domxml_derive(live->dom, NULL, &plain, &release->live_xml);
    if (err) {
        return kmr_ctl_fail(err,
                            "the live domain XML is unusable; use --reboot");
    }
    const char *obstacle = save ? NULL : kmr_ctl_transfer_live_obstacle(live);

    release->migrates = !save && !obstacle;
    if (obstacle) {
        kmr_ctl_plan_note(plan,
                          "The guest cannot be migrated live, because %s.",
                          obstacle);
    }
    kmr_ctl_plan_note(plan, "%s",
                      kmr_ctl_transfer_save_describe_pause(live,
                                                           release->migrates));
    return 0;
}

static kmr_err try_release(xmlNode *config, const void *vm)
{
    return kmr_ctl_virtual_domain_try_release(config, vm);
}

/* The placeholder keeps the dependents running, even if the guest reboots. */
static void plan_return(struct kmr_ctl_plan *plan, const struct kmr_ctl_vm *vm,
                        const char *former)
{
    /* An interrupted release may have started it already. */
    KMR_CTL_PLAN(plan, KMR_CTL_CONFIGURE,
                 .replaces = kmr_ctl_text(KMR_CTL_PLACEHOLDER_ID, vm->name));
    KMR_CTL_PLAN(
        plan, KMR_CTL_CONFIGURE, .vm = vm->name, .live = true,
        .edit = try_release, .data = vm, .replaces = vm->resource.id,
        .heir = vm->resource.enabled ? former : NULL,
        .text = kmr_ctl_text(
            "Its VirtualDomain resource %s is restored with its former "
            "settings, and gets its constraints.",
            former));
}

/* For Pacemaker the VM stops, and takes its dependents along. */
static void plan_removal(struct kmr_ctl_plan *plan, const struct kmr_ctl_vm *vm,
                         bool live)
{
    const struct kmr_ctl_vm_resource *resource = &vm->resource;

    KMR_CTL_PLAN(plan, KMR_CTL_STOP, .vm = vm->name, .live = live);
    KMR_CTL_PLAN(plan, KMR_CTL_CONFIGURE, .vm = vm->name);
    KMR_XML_EACH(constraint, vm->cluster.config,
                 "constraints/*[not(starts-with(@id, 'kemari-transfer-'))]"
                 "[(@rsc | @with-rsc | @first | @then | */resource_ref/@id)"
                 "[.='%s' or .='%s']]",
                 resource->id, resource->clone) {
        kmr_ctl_plan_note(plan,
                          kmr_xml_child(constraint, "resource_set")
                              ? "The VM is taken out of the constraint %s."
                              : "The constraint %s is deleted.",
                          kmr_ctl_xml_str(constraint, "@id"));
    }
}

static kmr_err plan(struct kmr_ctl_operation *op,
                    const struct kmr_ctl_local_domain *domain)
{
    struct release *release = op->state;
    struct kmr_ctl_transfer *transfer = &release->transfer;
    struct kmr_ctl_vm *vm = &op->vm;
    const char *former = NULL;

    TRY(check_cluster(vm));
    TRY(kmr_ctl_virtual_domain_check(vm, &former));
    TRY(check_domain(vm->definition, transfer, domain));
    kmr_ctl_transfer_clear(transfer);
    transfer->replicated =
        vm->definition->storage == KMR_CTL_STORAGE_REPLICATED;
    transfer->reserved = vm->definition->storage == KMR_CTL_STORAGE_RESERVED;
    transfer->virtual_domain = transfer->transient = former;
    op->needs_node = transfer->running = domain->managed;
    transfer->autostart =
        !former &&
        kmr_ctl_transfer_had_autostart(vm->cluster.config, vm->resource.id);
    transfer->libvirt_xml = plan_definition(&op->plan, vm->definition->domain);
    kmr_ctl_plan_summarize(
        &op->plan,
        "%s leaves the cluster, and becomes a plain libvirt domain on %s%s.",
        vm->name, vm->node,
        transfer->autostart ? ", with its former autostart" : "");
    if (domain->managed && vm->resource.enabled &&
        !kmr_ctl_command_flag(op->args, "--reboot")) {
        TRY(plan_pause(&op->plan, release,
                       kmr_ctl_command_flag(op->args, "--save")));
    } else {
        kmr_ctl_plan_note(&op->plan,
                          transfer->running
                              ? "The guest is shut down, and boots again."
                              : "The guest stays shut off.");
    }
    kmr_ctl_transfer_tpm_plan(
        &op->plan, vm,
        "The TPM's state moves to libvirt, and its image is erased.");
    if (former) {
        plan_return(&op->plan, vm, former);
    } else {
        plan_removal(&op->plan, vm, release->live_xml);
    }
    return 0;
}

/* Returns the option of `adopt` that chooses the same storage mode again. */
static const char *disks_option(const struct release *release)
{
    if (release->done) {
        return "";
    }
    if (release->transfer.replicated) {
        return " --disks=replicated";
    }
    return release->transfer.reserved ? " --disks=reserved" : " --disks=shared";
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct release *release = op->state;
    const struct kmr_ctl_vm *vm = &op->vm;
    struct kmr_ctl_local_domain domain;

    TRY(kmr_ctl_release_open(op, &release->transfer, &domain));
    /* A guest that still runs in the cluster needs a new plan. */
    op->resuming &= !(domain.managed && vm->resource.enabled);
    release->done = !op->resuming && vm->unfinished.kind && !vm->definition &&
                    !vm->has_resource;
    if (op->resuming || release->done) {
        kmr_ctl_plan_summarize(
            &op->plan, "an interrupted command ends with %s in plain libvirt.",
            vm->name);
        kmr_ctl_release_plan_rest(&op->plan, vm);
    } else {
        TRY(plan(op, &domain));
    }
    g_snprintf(op->record.undo, sizeof(op->record.undo),
               "kemarictl adopt %s%s%s", vm->name, disks_option(release),
               kmr_ctl_pair_status_network_is(vm->pair, "host-only")
                   ? " --allow-host-network"
                   : "");
    return 0;
}

/* ---- Taking the guest from kemarid ---- */

/* The pin stops the other instances. A standby would take over after a save. */
static kmr_err wait_until_alone(struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = STANDBY_TIMEOUT_MS };

    while (kmr_ctl_wait_next(&wait) && QUIETLY(kmr_ctl_vm_refresh(vm)) == 0 &&
           vm->runs_here) {
        if (kmr_ctl_pair_status_is(vm->pair, "unprotected") &&
            !vm->standby[0]) {
            return 0;
        }
    }
    return kmr_ctl_fail(
        -EBUSY, "%s has moved, or keeps its standby; see: kemarictl status %s",
        vm->name, vm->name);
}

/*
 * A save is a migration. kemarid makes these settings again for each standby.
 */
static kmr_err reset_migration(const char *vm)
{
    static const char *const commands[] = {
        "{\"execute\": \"migrate-set-capabilities\", \"arguments\": "
        "{\"capabilities\": [{\"capability\": \"x-kemari\", \"state\": "
        "false}]}}",
        "{\"execute\": \"migrate-set-parameters\", \"arguments\": "
        "{\"tls-creds\": \"\"}}",
    };

    for (size_t i = 0; i < G_N_ELEMENTS(commands); i++) {
        TRY(kmr_ctl_local_domain_qmp(vm, commands[i], NULL));
    }
    return 0;
}

/* libvirt does not know of the migration, and allows changes meanwhile. */
static kmr_err on_migrated(void *user)
{
    const struct release *release = user;
    const char *devices = NULL;

    TRY(read_devices(release->transfer.vm, &devices));
    if (!g_str_equal(devices, release->devices)) {
        return kmr_ctl_fail(
            -ESTALE, "another program has changed the domain %s meanwhile",
            release->transfer.vm);
    }
    return 0;
}

static kmr_err stop_guest(struct release *release, struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_transfer *transfer = &release->transfer;

    /* An interrupted command may have left the guest paused. */
    TRY(kmr_ctl_transfer_save_resume(vm->name, KMR_CTL_RUN_HALTED));
    puts("Stopping the standby");
    /* The transfer is stored only when this node alone has the guest. */
    TRY(kmr_ctl_transfer_pin(&vm->cluster, transfer, vm->node,
                             KMR_CTL_TRANSFER_RETURNING));
    TRY(wait_until_alone(vm));
    kmr_ctl_interrupt_hold(true);
    if (!release->live_xml) {
        puts("Shutting the guest down");
        TRY(kmr_ctl_transfer_store(transfer));
        return kmr_ctl_transfer_back_stop(vm);
    }
    TRY(reset_migration(transfer->vm));
    /* Even for a save, this lets the guard have its say before the pause. */
    TRY(kmr_ctl_transfer_prepare_role(vm, transfer));
    if (!release->migrates) {
        puts("Saving the guest's memory");
        return kmr_ctl_transfer_save(transfer, release->live_xml, NULL, NULL);
    }
    puts("Copying the memory of the running guest");
    TRY(kmr_ctl_transfer_save(transfer, release->live_xml, on_migrated,
                              release));
    kmr_ctl_transfer_back_resume(transfer, vm);
    return 0;
}

/* A clean stop leaves a second current replica, which must never boot again. */
static kmr_err outdate_others(const struct kmr_ctl_vm *vm)
{
    for (unsigned i = 0; i < vm->replica_count; i++) {
        if (vm->replicas[i].current &&
            strcmp(vm->replicas[i].node, vm->node) != 0) {
            return kmr_ctl_vm_choose_replica(vm);
        }
    }
    return 0;
}

static kmr_err give_back(struct kmr_ctl_operation *op)
{
    struct release *release = op->state;
    struct kmr_ctl_vm *vm = &op->vm;
    const char *name = kmr_ctl_domain_name(vm->name);

    if (release->done) {
        TRY(kmr_ctl_virtual_domain_end(vm));
    } else {
        op->unfinished = true;
        TRY(kmr_ctl_transfer_back_finish(vm, &release->transfer));
    }
    printf("%s is a plain libvirt domain on %s.\n", name, vm->node);
    for (unsigned i = 0; i < vm->replica_count; i++) {
        const struct kmr_ctl_replica *other = &vm->replicas[i];

        if (other->diverged) {
            printf("Check before you delete it: %s.\n", other->text);
        } else if (other->intact && strcmp(other->node, vm->node) != 0) {
            printf("Its images on %s are stale now, and can be deleted.\n",
                   other->node);
        }
    }
    return 0;
}

/* Until the pin, pcs could boot the guest on another node. */
static kmr_err check_still_stopped(struct kmr_ctl_vm *vm)
{
    TRY(kmr_ctl_vm_load(vm));
    if (vm->resource.enabled || vm->resource.active) {
        return kmr_ctl_fail(-EBUSY,
                            "%s was started meanwhile, and is not released",
                            vm->name);
    }
    return kmr_ctl_vm_check_images(vm);
}

static kmr_err take_from_kemarid(struct release *release, struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_transfer *transfer = &release->transfer;

    TRY(kmr_ctl_virtual_domain_begin(vm, transfer, vm->definition->xml));
    if (transfer->running) {
        return stop_guest(release, vm);
    }
    if (vm->has_resource) {
        TRY(kmr_ctl_transfer_pin(&vm->cluster, transfer, vm->node,
                                 KMR_CTL_TRANSFER_RETURNING));
        TRY(check_still_stopped(vm));
    }
    TRY(kmr_ctl_nvram_fetch(vm));
    return outdate_others(vm);
}

/* Unless the guest is saved, the cluster may protect it again. */
static void abandon(struct kmr_ctl_operation *op,
                    struct kmr_ctl_transfer *transfer)
{
    struct kmr_ctl_vm *vm = &op->vm;
    struct kmr_ctl_local_domain domain;

    if (QUIETLY(kmr_ctl_local_domain_get(vm->name, &domain)) != 0 ||
        (domain.state != KMR_CTL_RUN_RUNNING &&
         kmr_saved_state_exists(vm->name))) {
        return;
    }
    op->unfinished = vm->has_resource
                         ? QUIETLY(kmr_ctl_virtual_domain_end(vm)) != 0
                         : transfer->virtual_domain;
    QUIETLY(kmr_ctl_transfer_end(&vm->cluster, transfer));
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    struct release *release = op->state;

    if (release->done) {
        return give_back(op);
    }
    if (release->transfer.running) {
        TRY(kmr_ctl_undo_space_reserve(op->vm.name, 0));
    }
    int err = take_from_kemarid(release, &op->vm);

    if (err) {
        abandon(op, &release->transfer);
        return err;
    }
    return give_back(op);
}

static void clear(void *state)
{
    struct release *release = state;

    kmr_ctl_transfer_clear(&release->transfer);
    g_free(release->live_xml);
}

static const struct kmr_ctl_option options[] = {
    { "--reboot", NULL, "Shut the guest down, and boot it again", false },
    { "--save", NULL, "Pause the guest while its memory is saved and restored",
      false },
    { 0 },
};

KMR_CTL_COMMAND(release) = {
    .name = "release",
    .operands = "VM",
    .options = options,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Give a VM on this node back to plain libvirt",
    .leaves = KMR_CTL_UNFINISHED_TRANSFER,
    .finishes = KMR_CTL_UNFINISHED_TRANSFER,
    .state_size = sizeof(struct release),
    .check = check,
    .run = run,
    .resume = give_back,
    .clear = clear,
};
