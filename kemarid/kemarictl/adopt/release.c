/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Gives a VM back to plain libvirt on this node; see docs/design/adoption.md.
 * The guest first leaves kemarid's QEMU, by a save or a shutdown. The second
 * half, which starts it in libvirt, also undoes a failed adoption.
 */
#include "kemarictl/adopt/release.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>

#include <glib.h>

#include "common/clock.h"
#include "hypervisor/domxml.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/adopt/transfer_save.h"
#include "kemarictl/adopt/transfer_tpm.h"
#include "kemarictl/adopt/transfer_xml.h"
#include "kemarictl/vm/vm_resource.h"
#include "kemarictl/util/command.h"
#include "kemarictl/vm/operation.h"

#define STOP_TIMEOUT_MS 600000u
#define STANDBY_TIMEOUT_MS 180000u
#define POLL_MS 300

struct release {
    struct kmr_ctl_transfer transfer;
    const char *node;
    bool reboot, dry_run;
    bool has_resource;
    char *live_xml; /* the domain in which the guest resumes, or NULL */
};

/* ---- Starting the guest in libvirt ---- */

static int stop_resource(const char *vm, char **ret_error)
{
    int err = kmr_ctl_vm_resource_enable(vm, false, ret_error);

    if (err == -ENOENT) {
        g_clear_pointer(ret_error, g_free);
        return 0;
    }
    return err ? err
               : kmr_ctl_vm_resource_wait(vm, false, STOP_TIMEOUT_MS,
                                          ret_error);
}

/* Loads the saved state into a new QEMU, which stays paused. */
static int restore(struct kmr_ctl_transfer *transfer, char **ret_error)
{
    g_autofree char *file = kmr_saved_state_path(transfer->vm), *error = NULL;
    int err = kmr_ctl_transfer_save_check(transfer, ret_error);

    if (err || (err = kmr_ctl_transfer_xml_set_tpm_image(transfer->vm, NULL,
                                                         ret_error))) {
        return err;
    }
    puts("Restoring the guest in libvirt");
    err = kmr_ctl_local_domain_run(KMR_ARGV("restore", "--paused", file), NULL,
                                   &error);
    if (err) {
        kmr_ctl_transfer_save_renew(transfer, NULL);
        kmr_ctl_error_set(ret_error, err,
                          "%s; to boot from the disks instead, delete %s",
                          error, file);
    }
    return err;
}

static int define(const struct kmr_ctl_transfer *transfer,
                  const struct kmr_ctl_local_domain *domain, char **ret_error)
{
    int err = 0;

    /* A transient domain that has stopped would otherwise be lost. */
    if (!domain->persistent &&
        (!transfer->transient || domain->state == KMR_CTL_RUN_OFF)) {
        puts("Defining the domain in libvirt");
        err = kmr_ctl_local_domain_run(KMR_ARGV("define", "/dev/stdin"),
                                       transfer->libvirt_xml, ret_error);
    }
    if (!err && transfer->autostart) {
        err = kmr_ctl_local_domain_run(KMR_ARGV("autostart", transfer->vm),
                                       NULL, ret_error);
    }
    return err;
}

static int start_in_libvirt(struct kmr_ctl_transfer *transfer, char **ret_error)
{
    const char *vm = transfer->vm;
    struct kmr_ctl_local_domain domain;
    int err = kmr_ctl_local_domain_get(vm, &domain, ret_error);

    if (!err && domain.state == KMR_CTL_RUN_OFF) {
        err = kmr_ctl_transfer_tpm_give_back(transfer, ret_error);
    }
    if (!err && domain.state == KMR_CTL_RUN_OFF && kmr_saved_state_exists(vm)) {
        err = restore(transfer, ret_error);
        domain.state = KMR_CTL_RUN_RESTORED;
    }
    if (err ||
        (err = kmr_ctl_transfer_save_resume(vm, domain.state, ret_error)) ||
        (err = define(transfer, &domain, ret_error))) {
        return err;
    }
    if (domain.state == KMR_CTL_RUN_OFF && transfer->running) {
        puts("Booting the guest in libvirt");
        err = kmr_ctl_local_domain_run(KMR_ARGV("start", vm), NULL, ret_error);
    }
    return err;
}

int kmr_ctl_release_finish(struct kmr_ctl_transfer *transfer, char **ret_error)
{
    const char *vm = transfer->vm;
    struct kmr_ctl_local_domain domain;
    int err;

    /* From now on, kemarid does not begin to restore the saved state. */
    transfer->to_libvirt = true;
    if ((err = kmr_ctl_transfer_store(transfer, ret_error)) ||
        (err = kmr_ctl_local_domain_get(vm, &domain, ret_error))) {
        return err;
    }
    if (domain.managed) {
        return kmr_ctl_error_set(ret_error, -EBUSY,
                                 "kemarid has started %s meanwhile", vm);
    }
    puts("Stopping the resource");
    if ((err = stop_resource(vm, ret_error)) ||
        (err = start_in_libvirt(transfer, ret_error))) {
        return err;
    }
    kmr_ctl_transfer_tpm_end(transfer);
    puts("Removing the VM from the cluster");
    transfer->pinned = false; /* The pin is deleted with the resource. */
    if ((err = kmr_ctl_transfer_store(transfer, ret_error)) ||
        (err = kmr_ctl_vm_resource_delete(vm, ret_error)) ||
        (err = kmr_ctl_definition_remove(vm, ret_error))) {
        return err;
    }
    return kmr_ctl_transfer_end(transfer, ret_error);
}

/* ---- The plan ---- */

static bool has_current_replica(const json_t *pair, const char *node)
{
    const json_t *each;
    size_t i;

    json_array_foreach(json_object_get(kmr_ctl_pair_status_disks(pair),
                                       "current"),
                       i, each) {
        if (g_strcmp0(json_string_value(each), node) == 0) {
            return true;
        }
    }
    return false;
}

/* Requires that this node has the guest or, if that is stopped, its data. */
static int check_node(const struct release *release,
                      const struct kmr_ctl_definition *definition, bool stopped,
                      char **ret_error)
{
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const char *vm = definition->vm, *node = release->node;
    const json_t *pair = kmr_ctl_pair_status_find(status, vm);
    const char *primary = kmr_ctl_pair_status_node(pair, "primary");
    bool has_booted = !status || kmr_ctl_json_int(pair, "generation") > 0;

    if (primary[0] && strcmp(primary, node) != 0) {
        return kmr_ctl_error_set(ret_error, -EINVAL,
                                 "%s runs on %s; run this command there", vm,
                                 primary);
    }
    if (!primary[0] && !stopped) {
        return kmr_ctl_error_set(ret_error, -EBUSY,
                                 "%s is neither running nor disabled; run: pcs "
                                 "resource disable %s --wait",
                                 vm, vm);
    }
    if (!primary[0] && definition->storage == KMR_CTL_STORAGE_REPLICATED &&
        !(has_booted ? has_current_replica(pair, node)
                     : g_strcmp0(definition->origin, node) == 0)) {
        return kmr_ctl_error_set(
            ret_error, -ESTALE,
            "the replica on %s is stale; run this command where `kemarictl "
            "status %s` shows a current one",
            node, vm);
    }
    return 0;
}

static int check_domain(const struct release *release,
                        const struct kmr_ctl_definition *definition,
                        const struct kmr_ctl_local_domain *domain,
                        char **ret_error)
{
    const char *vm = definition->vm;
    bool is_config = definition->file &&
                     g_str_has_prefix(definition->file, "/etc/libvirt/qemu/");
    int saved;

    if (definition->storage == KMR_CTL_STORAGE_RESERVED) {
        return kmr_ctl_error_set(ret_error, -ENOTSUP,
                                 "%s has reserved disks, to which plain "
                                 "libvirt cannot write; see kemari-reserve(8)",
                                 vm);
    }
    if (domain->persistent && !is_config) {
        return kmr_ctl_error_set(ret_error, -EEXIST,
                                 "libvirt has another definition of %s; run: "
                                 "virsh undefine --keep-nvram --keep-tpm %s",
                                 vm, vm);
    }
    if (domain->managed && domain->state != KMR_CTL_RUN_RUNNING) {
        return kmr_ctl_error_set(
            ret_error, -EBUSY, "%s is paused on %s; see `kemarictl status %s`",
            vm, release->node, vm);
    }
    saved = kmr_ctl_local_domain_is(vm, "--with-managed-save", ret_error);
    return saved <= 0
               ? saved
               : kmr_ctl_error_set(ret_error, -ESTALE,
                                   "libvirt would restore an old managed save "
                                   "of %s; run: virsh managedsave-remove %s",
                                   vm, vm);
}

/*
 * Sets the definition for libvirt. It uses libvirt's default emulator, or
 * Kemari's if only that has the machine type.
 */
static int prepare_definition(struct release *release, const char *xml,
                              char **ret_error)
{
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *dom;
    xmlNode *root, *emulator;
    char machine[64];
    int err = kmr_domxml_read_text(xml, strlen(xml), release->transfer.vm, &dom,
                                   &error);

    if (err) {
        return kmr_ctl_error_set(ret_error, err, "%s", error.text);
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
    if (kmr_ctl_local_domain_run(KMR_ARGV("domcapabilities", "--machine",
                                          machine),
                                 NULL, NULL) != 0) {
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

/*
 * Sets `live_xml`. The guest keeps its emulator until its next boot, because
 * QEMU does not promise that an older release can load a saved state.
 */
static int prepare_live(struct release *release, char **ret_error)
{
    const struct kmr_domxml_pair plain = {
        .role = KMR_DOMXML_PLAIN,
        .replicated = release->transfer.replicated,
    };
    g_autofree char *xml = NULL, *error = NULL;
    struct kmr_domxml *dom = NULL;
    xmlDoc *live;
    int err =
        kmr_ctl_local_domain_xml(release->transfer.vm, true, &live, ret_error);

    if (err) {
        return err;
    }
    xml = kmr_xml_dump(live, "UTF-8");
    if ((err = kmr_ctl_transfer_save_check_domain(live, &error)) ||
        (err = kmr_domxml_read_text(xml, strlen(xml), "", &dom, NULL)) ||
        (err = kmr_domxml_derive(dom, NULL, &plain, &release->live_xml))) {
        kmr_ctl_error_set(ret_error, err, "%s; use --reboot",
                          error ? error : "the live domain XML is unusable");
    }
    kmr_domxml_free(dom);
    xmlFreeDoc(live);
    return err;
}

/* Checks everything, and fills in `release`. Nothing is changed. */
static int plan(struct release *release,
                const struct kmr_ctl_local_domain *domain, char **ret_error)
{
    struct kmr_ctl_transfer *transfer = &release->transfer;
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    struct kmr_ctl_vm_resource resource = { 0 };
    const char *vm = transfer->vm;
    int err = kmr_ctl_vm_resource_get(vm, &resource, ret_error);

    if (err && err != -ENOENT) {
        return err;
    }
    g_clear_pointer(ret_error, g_free);
    release->has_resource = !err;
    if ((err = kmr_ctl_definition_get(vm, &definition, ret_error))) {
        return err;
    }
    transfer->replicated = definition->storage == KMR_CTL_STORAGE_REPLICATED;
    if ((err = check_node(release, definition,
                          !resource.enabled && !resource.active, ret_error)) ||
        (err = check_domain(release, definition, domain, ret_error)) ||
        (resource.enabled &&
         (err = kmr_ctl_vm_resource_check_dependents(&resource, ret_error))) ||
        (err = prepare_definition(release, definition->xml, ret_error)) ||
        (domain->managed && resource.enabled && !release->reboot &&
         (err = prepare_live(release, ret_error)))) {
        return err;
    }
    transfer->to_libvirt = true;
    transfer->running = domain->managed;
    printf("Plan: %s leaves the cluster, and becomes a plain libvirt domain on "
           "%s.\n%s\n",
           vm, release->node,
           release->live_xml
               ? "The guest pauses while its memory is saved and restored."
           : transfer->running ? "The guest is shut down, and boots again."
                               : "The guest stays shut off.");
    return 0;
}

/* ---- Taking the guest from kemarid ---- */

/* The pin stops the other instances. A standby would take over after a save. */
static int wait_until_alone(const struct release *release, char **ret_error)
{
    uint64_t deadline_ms = kmr_now_ms() + STANDBY_TIMEOUT_MS;
    const char *vm = release->transfer.vm;

    while (true) {
        json_auto_t *status =
            kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
        const json_t *pair = kmr_ctl_pair_status_find(status, vm);

        if (strcmp(kmr_ctl_pair_status_node(pair, "primary"), release->node) !=
                0 ||
            kmr_now_ms() >= deadline_ms) {
            return kmr_ctl_error_set(
                ret_error, -EBUSY,
                "%s has moved, or keeps its standby; see `kemarictl status %s`",
                vm, vm);
        }
        if (kmr_ctl_pair_status_is(pair, "unprotected") &&
            !*kmr_ctl_pair_status_node(pair, "standby")) {
            return 0;
        }
        poll(NULL, 0, POLL_MS);
    }
}

/*
 * A save is a migration. kemarid makes these settings again for each standby.
 */
static int reset_migration(const char *vm, char **ret_error)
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
        err = kmr_ctl_local_domain_run(KMR_ARGV("qemu-monitor-command",
                                                "--return-value", vm,
                                                commands[i]),
                                       NULL, ret_error);
    }
    return err;
}

static int stop_guest(struct release *release, char **ret_error)
{
    struct kmr_ctl_transfer *transfer = &release->transfer;
    int err;

    puts("Stopping the standby");
    /* The transfer is stored only when this node alone has the guest. */
    if ((err = kmr_ctl_transfer_pin(transfer, release->node, ret_error)) ||
        (err = wait_until_alone(release, ret_error))) {
        return err;
    }
    kmr_ctl_operation_hold_signals(true);
    if (!release->live_xml) {
        puts("Shutting the guest down");
        err = kmr_ctl_transfer_store(transfer, ret_error);
        return err ? err : stop_resource(transfer->vm, ret_error);
    }
    puts("Saving the guest's memory");
    err = reset_migration(transfer->vm, ret_error);
    return err ? err
               : kmr_ctl_transfer_save(transfer, release->live_xml, ret_error);
}

/* Leaves the VM without a QEMU, or else lets the cluster protect it again. */
static int take_from_cluster(struct release *release, char **ret_error)
{
    struct kmr_ctl_transfer *transfer = &release->transfer;
    struct kmr_ctl_local_domain domain;
    int err;

    if (!transfer->running) {
        return release->has_resource
                   ? kmr_ctl_transfer_pin(transfer, release->node, ret_error)
                   : 0;
    }
    err = stop_guest(release, ret_error);
    if (err && kmr_ctl_local_domain_get(transfer->vm, &domain, NULL) == 0 &&
        (domain.state == KMR_CTL_RUN_RUNNING ||
         !kmr_saved_state_exists(transfer->vm))) {
        kmr_ctl_transfer_end(transfer, NULL);
    }
    return err;
}

static int run(struct release *release, char **ret_error)
{
    struct kmr_ctl_transfer *transfer = &release->transfer;
    const char *vm = transfer->vm;
    struct kmr_ctl_local_domain domain;
    bool replicated;
    int err;

    if ((err = kmr_ctl_transfer_open(transfer, release->node, ret_error)) ||
        (err = kmr_ctl_local_domain_get(vm, &domain, ret_error))) {
        return err;
    }
    if (transfer->libvirt_xml && !domain.managed) {
        printf("Plan: an interrupted command ends with %s in plain libvirt.\n",
               vm);
    } else {
        kmr_ctl_transfer_clear(transfer);
        err = plan(release, &domain, ret_error);
        if (!err && !release->dry_run) {
            err = take_from_cluster(release, ret_error);
        }
    }
    if (err || release->dry_run) {
        return err;
    }
    replicated = transfer->replicated;
    kmr_ctl_operation_hold_signals(true);
    err = kmr_ctl_release_finish(transfer, ret_error);
    if (!err) {
        printf("%s is a plain libvirt domain on %s.\n%s", vm, release->node,
               replicated ? "Its images on the other nodes are stale now, and "
                            "can be deleted.\n"
                          : "");
    }
    return err;
}

static int release_main(const struct kmr_ctl_args *args)
{
    g_autofree char *node = kmr_ctl_nodes_local(), *error = NULL;
    struct release release = {
        .transfer.vm = args->operands[0],
        .node = node,
        .reboot = kmr_ctl_command_flag(args, "--reboot"),
        .dry_run = kmr_ctl_command_flag(args, "--dry-run"),
    };
    int err;

    if (!node) {
        return KMR_CTL_NO_KEMARID;
    }
    setlinebuf(stdout);
    err = run(&release, &error);
    if (err) {
        fprintf(stderr, "%s\n", error);
    }
    if (err && release.transfer.pinned) {
        fputs("The release is unfinished; repeat this command.\n", stderr);
    }
    kmr_ctl_transfer_clear(&release.transfer);
    g_free(release.live_xml);
    return err ? KMR_CTL_FAILED : KMR_CTL_SUCCESS;
}

static const struct kmr_ctl_option release_options[] = {
    { "--dry-run", NULL, "Only check, and show the plan", false },
    { "--reboot", NULL, "Shut the guest down, and boot it again", false },
    { 0 },
};

KMR_CTL_COMMAND(release) = {
    .name = "release",
    .operands = "VM",
    .options = release_options,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Give a VM on this node back to plain libvirt",
    .locks_vm = true,
    .unprivileged = true,
    .main = release_main,
};
