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

#include "hypervisor/domxml.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/adopt/transfer_back.h"
#include "kemarictl/adopt/transfer_live.h"
#include "kemarictl/adopt/transfer_save.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/nvram.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/undo_space.h"
#include "kemarictl/vm/virtual_domain.h"
#include "kemarictl/util/interrupt.h"

#define STANDBY_TIMEOUT_MS 180000u

struct release {
    struct kmr_ctl_transfer transfer;
    bool done;      /* An interrupted command has left only its record. */
    char *live_xml; /* the domain in which the guest resumes, or NULL */
    bool migrates;  /* It gets there by a live migration, and not a save. */
    char *devices;  /* those of the running domain, before the migration */
};

/* ---- The plan ---- */

kmr_err kmr_ctl_release_open(struct kmr_ctl_operation *op,
                             struct kmr_ctl_transfer *transfer,
                             struct kmr_ctl_local_domain *ret_domain)
{
    const struct kmr_ctl_vm *vm = &op->vm;
    int err;

    if (op->resuming && strcmp(vm->unfinished.node, vm->node) != 0) {
        return kmr_ctl_operation_refuse(op);
    }
    transfer->vm = vm->name;
    err = kmr_ctl_transfer_open(&vm->cluster, transfer, vm->node);
    op->resuming = transfer->libvirt_xml;
    if (err) {
        return err;
    }
    return kmr_ctl_local_domain_get(vm->name, ret_domain);
}

kmr_err kmr_ctl_release_check_site(const struct kmr_ctl_vm *vm)
{
    return !vm->has_site
               ? 0
               : kmr_ctl_fail(
                     -EBUSY,
                     "%s has a second site, and this one is %s; first see "
                     "\"Removing the second site\" in the manual",
                     vm->name, kmr_ctl_site_record_role(&vm->site));
}

/* Requires that this node has the guest or, if that is stopped, its data. */
static kmr_err check_cluster(struct kmr_ctl_vm *vm, char **ret_former)
{
    unsigned needs = KMR_CTL_NEEDS_DEFINITION |
                     (vm->has_resource ? KMR_CTL_NEEDS_RESOURCE : 0);
    int err;

    TRY(kmr_ctl_vm_require(vm, needs));
    TRY(kmr_ctl_release_check_site(vm));
    if (!vm->primary[0] && (vm->resource.enabled || vm->resource.active)) {
        return kmr_ctl_fail(
            -EBUSY,
            "%s is neither running nor disabled; run: kemarictl stop %s",
            vm->name, vm->name);
    }
    /* Under libvirt, the guest would read old data in place of an error. */
    if (vm->pair->verify.lost_bytes > 0) {
        return kmr_ctl_fail(-EIO, "%s is not released: %s", vm->name,
                            vm->pair->verify.mismatch);
    }
    err = kmr_ctl_vm_check_images(vm);
    err = err ? err : kmr_ctl_virtual_domain_check(vm, ret_former);
    return err || !vm->resource.enabled || *ret_former
               ? err
               : kmr_ctl_vm_resource_check_dependents(vm->cluster.config,
                                                      vm->resource.id);
}

static kmr_err check_domain(const struct kmr_ctl_definition *definition,
                            const struct kmr_ctl_local_domain *domain)
{
    const char *vm = definition->vm;
    bool is_config = definition->file &&
                     g_str_has_prefix(definition->file, "/etc/libvirt/qemu/");
    int saved;

    if (domain->persistent && !is_config) {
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
    saved = kmr_ctl_local_domain_is(vm, "--with-managed-save");
    return saved <= 0
               ? saved
               : kmr_ctl_fail(-ESTALE,
                              "libvirt would restore an old managed save "
                              "of %s; run: virsh managedsave-remove %s",
                              vm, kmr_ctl_domain_word(vm));
}

/*
 * Sets the definition for libvirt. It uses libvirt's default emulator, or
 * Kemari's if only that has the machine type.
 */
static kmr_err prepare_definition(struct release *release, const char *xml)
{
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *dom;
    xmlNode *root, *emulator;
    char machine[64];
    int err = kmr_domxml_read_text(xml, strlen(xml), release->transfer.vm, &dom,
                                   &error);

    if (err) {
        return kmr_ctl_fail(err, "%s", error.text);
    }
    root = xmlDocGetRootElement(kmr_domxml_doc(dom));
    if (!kmr_xml_child(root, "uuid")) {
        xmlNewTextChild(root, NULL, BAD_CAST "uuid",
                        BAD_CAST kmr_domxml_uuid(dom));
    }
    kmr_domxml_tpm_remove_image(root);
    if ((emulator = kmr_xml_find(root, "devices/emulator"))) {
        kmr_xml_drop(emulator);
    }
    if (!kmr_xml_prop(kmr_xml_find(root, "os/type"), "machine", machine,
                      sizeof(machine))) {
        strcpy(machine, "pc");
    }
    if (QUIETLY(kmr_ctl_local_domain_run(
            KMR_ARGV("domcapabilities", "--machine", machine), NULL)) != 0) {
        xmlNewTextChild(kmr_xml_child(root, "devices"), NULL,
                        BAD_CAST "emulator",
                        BAD_CAST kmr_config_emulator(kmr_ctl_settings()));
        printf("The domain keeps Kemari's emulator, because libvirt's default "
               "lacks the machine type %s.\n",
               machine);
    }
    release->transfer.libvirt_xml = kmr_xml_dump(root->doc, "UTF-8");
    kmr_domxml_free(dom);
    return 0;
}

static kmr_err read_devices(const char *vm, char **ret_text)
{
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_local_domain_read(vm, KMR_CTL_VIEW_FULL, &domain));
    kmr_xml_drop_all(domain->root,
                     "*[not(self::devices)] | devices/*/target/@state");
    *ret_text = g_strdup(kmr_ctl_domain_dump(domain));
    return 0;
}

/* Chooses between a live migration and a save, and says what that means. */
static void choose_method(struct release *release, xmlDoc *live, bool save)
{
    g_autofree char *obstacle =
        save ? NULL : kmr_ctl_transfer_live_obstacle(live);

    release->migrates = !save && !obstacle;
    if (obstacle) {
        printf("The guest cannot be migrated live, because %s.\n", obstacle);
    }
    kmr_ctl_transfer_save_announce(
        kmr_ctl_transfer_save_pause_s(live, release->migrates),
        release->migrates);
}

/*
 * Sets `live_xml`. The guest keeps its emulator until its next boot, because
 * QEMU does not promise that an older release can load a saved state.
 */
static kmr_err prepare_live(struct release *release, bool save)
{
    const struct kmr_domxml_pair plain = {
        .role = KMR_DOMXML_PLAIN,
        .replicated = release->transfer.replicated,
    };
    struct kmr_ctl_domain *live = NULL;

    TRY(read_devices(release->transfer.vm, &release->devices));
    TRY(kmr_ctl_local_domain_read(release->transfer.vm, KMR_CTL_VIEW_MIGRATABLE,
                                  &live));
    int err = kmr_ctl_transfer_save_check_domain(live->root->doc);

    if (err) {
        return kmr_ctl_fail(err, "%s; use --reboot", kmr_ctl_last_error());
    }
    err = kmr_domxml_derive(live->dom, NULL, &plain, &release->live_xml);
    if (err) {
        return kmr_ctl_fail(err,
                            "the live domain XML is unusable; use --reboot");
    }
    choose_method(release, live->root->doc, save);
    return 0;
}

static kmr_err plan(struct kmr_ctl_operation *op,
                    const struct kmr_ctl_local_domain *domain)
{
    struct release *release = op->state;
    struct kmr_ctl_transfer *transfer = &release->transfer;
    struct kmr_ctl_vm *vm = &op->vm;
    g_autofree char *former = NULL;
    int err = 0;

    TRY(check_cluster(vm, &former));
    kmr_ctl_transfer_clear(transfer);
    transfer->replicated =
        vm->definition->storage == KMR_CTL_STORAGE_REPLICATED;
    transfer->reserved = vm->definition->storage == KMR_CTL_STORAGE_RESERVED;
    transfer->virtual_domain = transfer->transient = former;
    op->needs_node = transfer->running = domain->managed;
    TRY(check_domain(vm->definition, domain));
    TRY(prepare_definition(release, vm->definition->xml));
    if (!former) {
        transfer->autostart =
            kmr_ctl_transfer_had_autostart(vm->cluster.config, vm->resource.id);
    }
    printf("Plan: %s leaves the cluster, and becomes a plain libvirt domain on "
           "%s%s.\n",
           vm->name, vm->node,
           transfer->autostart ? ", with its former autostart" : "");
    if (domain->managed && vm->resource.enabled &&
        !kmr_ctl_command_flag(op->args, "--reboot")) {
        err = prepare_live(release, kmr_ctl_command_flag(op->args, "--save"));
    } else {
        puts(transfer->running ? "The guest is shut down, and boots again."
                               : "The guest stays shut off.");
    }
    if (former && !err) {
        printf("Its VirtualDomain resource %s is restored, and gets its "
               "constraints.\n",
               former);
    }
    return err;
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct release *release = op->state;
    const struct kmr_ctl_vm *vm = &op->vm;
    struct kmr_ctl_local_domain domain = { 0 };
    int err = 0;

    TRY(kmr_ctl_release_open(op, &release->transfer, &domain));
    /* A guest that still runs in the cluster needs a new plan. */
    op->resuming &= !(domain.managed && vm->resource.enabled);
    release->done = !op->resuming && vm->unfinished.kind && !vm->definition &&
                    !vm->has_resource;
    if (op->resuming || release->done) {
        printf("Plan: an interrupted command ends with %s in plain libvirt.\n",
               vm->name);
    } else {
        err = plan(op, &domain);
    }
    g_snprintf(op->record.undo, sizeof(op->record.undo),
               "kemarictl adopt %s%s%s", vm->name,
               release->done                  ? ""
               : release->transfer.replicated ? " --disks=replicated"
               : release->transfer.reserved   ? " --disks=reserved"
                                              : " --disks=shared",
               kmr_ctl_pair_status_network_is(vm->pair, "host-only")
                   ? " --allow-host-network"
                   : "");
    return err;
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
    int err = 0;

    for (size_t i = 0; !err && i < G_N_ELEMENTS(commands); i++) {
        err = kmr_ctl_local_domain_qmp(vm, commands[i], NULL);
    }
    return err;
}

/* libvirt does not know of the migration, and allows changes meanwhile. */
static kmr_err on_migrated(void *user)
{
    const struct release *release = user;
    g_autofree char *devices = NULL;
    int err = read_devices(release->transfer.vm, &devices);

    return err || g_strcmp0(devices, release->devices) == 0
               ? err
               : kmr_ctl_fail(
                     -ESTALE,
                     "another program has changed the domain %s meanwhile",
                     release->transfer.vm);
}

static kmr_err stop_guest(struct release *release, struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_transfer *transfer = &release->transfer;
    int err;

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
    if (!release->migrates) {
        puts("Saving the guest's memory");
        return kmr_ctl_transfer_save(transfer, release->live_xml);
    }
    puts("Copying the memory of the running guest");
    err = kmr_ctl_transfer_save_live(transfer, release->live_xml, on_migrated,
                                     release);
    if (!err) {
        kmr_ctl_transfer_back_resume(transfer, vm);
    }
    return err;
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

    TRY(release->done ? kmr_ctl_virtual_domain_end(vm)
                      : kmr_ctl_transfer_back_finish(op, &release->transfer));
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

static kmr_err run(struct kmr_ctl_operation *op)
{
    struct release *release = op->state;
    struct kmr_ctl_transfer *transfer = &release->transfer;
    struct kmr_ctl_vm *vm = &op->vm;
    struct kmr_ctl_local_domain domain;
    int err;

    if (release->done) {
        return give_back(op);
    }
    if (transfer->running && (err = kmr_ctl_undo_space_reserve(vm->name, 0))) {
        return err;
    }
    err = kmr_ctl_virtual_domain_begin(vm, transfer, vm->definition->xml);
    if (!err && transfer->running) {
        err = stop_guest(release, vm);
    } else if (!err) {
        err = vm->has_resource
                  ? kmr_ctl_transfer_pin(&vm->cluster, transfer, vm->node,
                                         KMR_CTL_TRANSFER_RETURNING)
                  : 0;
        err = err ? err : kmr_ctl_nvram_fetch(vm);
        err = err ? err : outdate_others(vm);
    }
    /* Unless the guest is saved, the cluster may protect it again. */
    if (err && QUIETLY(kmr_ctl_local_domain_get(vm->name, &domain)) == 0 &&
        (domain.state == KMR_CTL_RUN_RUNNING ||
         !kmr_saved_state_exists(vm->name))) {
        op->unfinished = vm->has_resource
                             ? QUIETLY(kmr_ctl_virtual_domain_end(vm)) != 0
                             : transfer->virtual_domain;
        QUIETLY(kmr_ctl_transfer_end(&vm->cluster, transfer));
    }
    if (err) {
        return err;
    }
    return give_back(op);
}

static void clear(void *state)
{
    struct release *release = state;

    kmr_ctl_transfer_clear(&release->transfer);
    g_free(release->live_xml);
    g_free(release->devices);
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
