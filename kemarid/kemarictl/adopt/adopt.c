/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Moves a domain of this node's libvirt into the cluster, as adopt_plan.c has
 * planned; see docs/design/adoption.md. All that can fail harmlessly comes
 * first. Then the guest leaves its QEMU, by a save or a shutdown, and Pacemaker
 * promotes the resource. After a failure, release.c gives the guest back.
 */
#include <errno.h>
#include <poll.h>
#include <stdio.h>

#include <glib.h>

#include "common/clock.h"
#include "common/file.h"
#include "common/ipc.h"
#include "core/ownership_record.h"
#include "core/phase.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/adopt/adopt_plan.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/util/program.h"
#include "kemarictl/define/provision.h"
#include "kemarictl/adopt/release.h"
#include "kemarictl/adopt/transfer_save.h"
#include "kemarictl/adopt/transfer_tpm.h"
#include "kemarictl/vm/vm_resource.h"
#include "kemarictl/util/command.h"
#include "kemarictl/vm/operation.h"
#include "kemarictl/vm/protection.h"

#define PACEMAKER_TIMEOUT_MS 180000u /* until it begins an action */
#define REQUEST_TIMEOUT_MS 60000
#define POLL_MS 300

struct adoption {
    const struct kmr_ctl_args *args;
    const char *vm, *node;
    bool dry_run;
    uint64_t began_ms; /* Earlier events belong to another attempt. */
    struct kmr_ctl_transfer transfer;
    struct kmr_ctl_adopt_plan plan;
};

/* ---- Waiting for kemarid ---- */

/* This is what the VM's state machine on this node has done lately. */
struct history {
    enum kmr_phase phase;         /* KMR_PHASE_COUNT if it has not changed */
    char failure[KMR_REASON_MAX]; /* why a boot has failed, or "" */
};

static struct history read_history(const struct adoption *adoption)
{
    json_auto_t *events =
        kmr_ctl_client_query("events", KMR_CTL_CLIENT_WAIT_MS, NULL);
    struct history history = { .phase = KMR_PHASE_COUNT };
    const json_t *event;
    size_t i;

    json_array_foreach(events, i, event) {
        if (!kmr_ctl_json_is(event, "vm", adoption->vm) ||
            !kmr_ctl_json_is(event, "node", adoption->node) ||
            (uint64_t)kmr_ctl_json_int(event, "mono_us") / 1000 <
                adoption->began_ms) {
            continue;
        }
        for (enum kmr_phase phase = 0; phase < KMR_PHASE_COUNT; phase++) {
            if (kmr_ctl_json_is(event, "to", kmr_phase_text(phase))) {
                history.phase = phase;
            }
        }
        if (kmr_ctl_json_is(event, "from", kmr_phase_text(KMR_PHASE_BOOTING)) &&
            history.phase != KMR_PHASE_DEGRADED) {
            g_strlcpy(history.failure, kmr_ctl_json_str(event, "reason"),
                      sizeof(history.failure));
        }
    }
    return history;
}

static int time_out(const struct adoption *adoption, const char *action,
                    char **ret_error)
{
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const json_t *pair = kmr_ctl_pair_status_find(status, adoption->vm);
    struct kmr_ctl_vm_resource resource = { 0 };

    kmr_ctl_vm_resource_get(adoption->vm, &resource, NULL);
    return kmr_ctl_error_set(
        ret_error, -ETIMEDOUT, "Pacemaker does not %s %s on %s: %s", action,
        adoption->vm, adoption->node,
        resource.failure[0] ? resource.failure
        : resource.active && kmr_ctl_json_is(pair, "reason_code", "blocked")
            ? kmr_ctl_json_str(pair, "reason")
            : "see `pcs status` and `kemarictl doctor`");
}

/*
 * An unpromoted instance has no QEMU, but shows that Pacemaker can run the VM.
 */
static int start_unpromoted(const struct adoption *adoption, char **ret_error)
{
    g_autofree char *clone = g_strconcat(adoption->vm, "-clone", NULL);
    uint64_t since_ms = kmr_now_ms();

    if (kmr_ctl_program_run(KMR_ARGV("crm_resource", "--resource", clone,
                                     "--meta", "--set-parameter=target-role",
                                     "--parameter-value=Unpromoted"),
                            NULL, REQUEST_TIMEOUT_MS, NULL, ret_error) != 0) {
        return -EIO;
    }
    while (read_history(adoption).phase != KMR_PHASE_IDLE) {
        if (kmr_now_ms() >= since_ms + PACEMAKER_TIMEOUT_MS) {
            return time_out(adoption, "start", ret_error);
        }
        poll(NULL, 0, POLL_MS);
    }
    return 0;
}

/* Returns when kemarid runs the guest, or has certainly failed to start it. */
static int promote(const struct adoption *adoption, char **ret_error)
{
    uint64_t since_ms = kmr_now_ms();
    int err = kmr_ctl_vm_resource_enable(adoption->vm, true, ret_error);

    while (!err) {
        struct history history = read_history(adoption);
        bool busy = history.phase == KMR_PHASE_BOOTING ||
                    history.phase == KMR_PHASE_KILLING;

        if (history.phase == KMR_PHASE_DEGRADED) {
            break;
        }
        if (!busy && history.failure[0]) {
            return kmr_ctl_error_set(ret_error, -EIO,
                                     "kemarid cannot start %s: %s",
                                     adoption->vm, history.failure);
        }
        if (!busy && kmr_now_ms() >= since_ms + PACEMAKER_TIMEOUT_MS) {
            return time_out(adoption, "promote", ret_error);
        }
        poll(NULL, 0, POLL_MS);
    }
    return err;
}

/* ---- The steps ---- */

static int create_resource(struct adoption *adoption, char **ret_error)
{
    struct kmr_ctl_transfer *transfer = &adoption->transfer;
    const struct kmr_ctl_provision images = {
        .xml = adoption->plan.definition->xml,
        .source = adoption->node,
        .replicated = true,
        .apply = true
    };
    int err;

    if (transfer->replicated) {
        puts("Creating the replicas");
        if ((err = kmr_ctl_provision(&images, ret_error))) {
            return err;
        }
    }
    puts("Creating the resource");
    if ((err = kmr_ctl_definition_set(adoption->plan.definition, ret_error)) ||
        (err = kmr_ctl_vm_resource_create(adoption->vm, ret_error)) ||
        (err = kmr_ctl_transfer_pin(transfer, adoption->node, ret_error)) ||
        (err = kmr_ctl_transfer_store(transfer, ret_error))) {
        return err;
    }
    return start_unpromoted(adoption, ret_error);
}

/*
 * Without a definition, neither autostart nor `virsh start` can run the guest.
 */
static int undefine(const struct kmr_ctl_transfer *transfer, char **ret_error)
{
    g_autofree char *name = g_strconcat(transfer->vm, ".libvirt.xml", NULL);
    int err =
        kmr_file_replace(KMR_SAVED_STATE_DIR, name, transfer->libvirt_xml);

    if (err) {
        return kmr_ctl_error_set(ret_error, err,
                                 "cannot write " KMR_SAVED_STATE_DIR "/%s: %s",
                                 name, strerror(-err));
    }
    printf("Moving libvirt's definition to " KMR_SAVED_STATE_DIR "/%s\n", name);
    return transfer->transient
               ? 0
               : kmr_ctl_local_domain_run(KMR_ARGV("undefine", "--keep-nvram",
                                                   "--keep-tpm", transfer->vm),
                                          NULL, ret_error);
}

/* After a snapshot, for example, the planned definition has outdated images. */
static int check_unchanged(const struct kmr_ctl_transfer *transfer,
                           char **ret_error)
{
    xmlDoc *doc = NULL;
    int err = kmr_ctl_local_domain_xml(transfer->vm, false, &doc, ret_error);
    g_autofree char *xml = err ? NULL : kmr_xml_dump(doc, "UTF-8");

    xmlFreeDoc(doc);
    if (!err && g_strcmp0(xml, transfer->libvirt_xml) != 0) {
        return kmr_ctl_error_set(
            ret_error, -ESTALE,
            "another program has changed the domain %s meanwhile",
            transfer->vm);
    }
    return err;
}

static int take_from_libvirt(struct adoption *adoption, char **ret_error)
{
    struct kmr_ctl_transfer *transfer = &adoption->transfer;
    int err = kmr_ctl_transfer_tpm_keep(transfer, ret_error);

    /*
     * libvirt deletes the TPM's state if a domain stops after it is undefined.
     */
    if (!err && !adoption->plan.live && transfer->running) {
        puts("Shutting the guest down");
        err = kmr_ctl_local_domain_shut_down(adoption->vm, ret_error);
    }
    kmr_ctl_operation_hold_signals(true);
    if (err || (err = undefine(transfer, ret_error)) || !adoption->plan.live) {
        return err;
    }
    puts("Saving the guest's memory");
    return kmr_ctl_transfer_save(transfer, NULL, ret_error);
}

/*
 * The ownership record of a released VM describes data that libvirt has changed
 * since. Overriding it loses nothing: the plan has found no other QEMU, and
 * only empty replicas.
 */
static int accept_images(struct adoption *adoption, char **ret_error)
{
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const json_t *pair = kmr_ctl_pair_status_find(status, adoption->vm);
    struct kmr_ctl_transfer *transfer = &adoption->transfer;
    g_autofree char *out = NULL, *error = NULL;
    int code = 0;

    if (!transfer->accepted && kmr_ctl_json_int(pair, "generation") > 0 &&
        (transfer->replicated || kmr_ctl_pair_status_disks(pair))) {
        code = kmr_ipc_call(3,
                            KMR_ARGV("force-boot", adoption->vm,
                                     "--accept-data-loss"),
                            REQUEST_TIMEOUT_MS, &out, &error);
    }
    if (code != 0) {
        return kmr_ctl_error_set(
            ret_error, -EIO,
            "cannot replace the old ownership record of %s: %s", adoption->vm,
            code < 0 ? kmr_ctl_client_strerror(code) : error);
    }
    transfer->accepted = true;
    return kmr_ctl_transfer_store(transfer, ret_error);
}

static int start_in_cluster(struct adoption *adoption, char **ret_error)
{
    int err;

    puts(kmr_saved_state_exists(adoption->vm)
             ? "Restoring the guest in Kemari's QEMU"
             : "Booting the guest in Kemari's QEMU");
    err = accept_images(adoption, ret_error);
    if (!err && (err = promote(adoption, ret_error)) == -EIO) {
        kmr_ctl_transfer_save_renew(&adoption->transfer, NULL);
    }
    return err;
}

/* Lets the other nodes join, once kemarid has the guest. */
static int finish(struct adoption *adoption, char **ret_error)
{
    struct kmr_ctl_local_domain domain;
    int err;

    puts("Starting a standby");
    /*
     * A kemarid that was restarted during the restore leaves the guest paused.
     */
    if ((err = kmr_ctl_vm_resource_wait(adoption->vm, true,
                                        PACEMAKER_TIMEOUT_MS, ret_error)) ||
        (err = kmr_ctl_local_domain_get(adoption->vm, &domain, ret_error))) {
        return err;
    }
    if (!domain.managed) {
        return kmr_ctl_error_set(ret_error, -ESRCH,
                                 "%s has stopped; see `kemarictl events`",
                                 adoption->vm);
    }
    kmr_ctl_transfer_tpm_end(&adoption->transfer);
    err = kmr_ctl_transfer_save_resume(adoption->vm, domain.state, ret_error);
    return err ? err : kmr_ctl_transfer_end(&adoption->transfer, ret_error);
}

/*
 * Prints `*error`, gives the guest back, and replaces `*error` by the outcome.
 */
static int undo(struct adoption *adoption, char **error)
{
    bool saved = kmr_saved_state_exists(adoption->vm);
    int err;

    fprintf(stderr, "%s\nUndoing the adoption\n", *error);
    g_clear_pointer(error, g_free);
    err = kmr_ctl_release_finish(&adoption->transfer, error);
    return err ? err
               : kmr_ctl_error_set(
                     error, -ECANCELED,
                     "%s was not adopted, and is back in libvirt%s",
                     adoption->vm,
                     saved ? "; if its memory cannot be restored in Kemari's "
                             "QEMU, add --reboot"
                           : "");
}

/* ---- The command ---- */

static int begin(struct adoption *adoption, char **ret_error)
{
    int err =
        kmr_ctl_adopt_plan(adoption->args, adoption->node, &adoption->transfer,
                           &adoption->plan, ret_error);

    if (err || adoption->dry_run ||
        (err = kmr_ctl_transfer_store(&adoption->transfer, ret_error))) {
        return err;
    }
    adoption->began_ms = kmr_now_ms();
    if (create_resource(adoption, ret_error) != 0 ||
        check_unchanged(&adoption->transfer, ret_error) != 0 ||
        take_from_libvirt(adoption, ret_error) != 0 ||
        start_in_cluster(adoption, ret_error) != 0) {
        return undo(adoption, ret_error);
    }
    return finish(adoption, ret_error);
}

/* Continues after a command that was killed. */
static int recover(struct adoption *adoption,
                   const struct kmr_ctl_local_domain *domain, char **ret_error)
{
    struct kmr_ctl_transfer *transfer = &adoption->transfer;
    int err;

    if (domain->managed) {
        return finish(adoption, ret_error);
    }
    kmr_ctl_operation_hold_signals(true);
    /*
     * A domain that libvirt still has may have changed, and needs a new plan.
     */
    if (transfer->to_libvirt || !transfer->pinned || domain->persistent ||
        domain->state != KMR_CTL_RUN_OFF) {
        /* A guest that is off need not boot twice. */
        transfer->running = false;
        err = kmr_ctl_release_finish(transfer, ret_error);
        kmr_ctl_operation_hold_signals(false);
        return err ? err : begin(adoption, ret_error);
    }
    err = kmr_ctl_transfer_save_check(transfer, ret_error);
    if (err) {
        return err;
    }
    return start_in_cluster(adoption, ret_error) == 0
               ? finish(adoption, ret_error)
               : undo(adoption, ret_error);
}

static int run(struct adoption *adoption, char **ret_error)
{
    const char *vm = adoption->vm;
    struct kmr_ctl_vm_resource resource;
    struct kmr_ctl_local_domain domain;
    int err;

    if ((err = kmr_ctl_transfer_open(&adoption->transfer, adoption->node,
                                     ret_error)) ||
        (err = kmr_ctl_local_domain_get(vm, &domain, ret_error))) {
        return err;
    }
    if (adoption->transfer.libvirt_xml) {
        printf("Plan: an interrupted command ends with %s in the cluster.\n",
               vm);
        return adoption->dry_run ? 0 : recover(adoption, &domain, ret_error);
    }
    if (kmr_ctl_vm_resource_find(vm, &resource, NULL) != 0) {
        return begin(adoption, ret_error);
    }
    if (!domain.managed &&
        (domain.persistent || domain.state != KMR_CTL_RUN_OFF)) {
        return kmr_ctl_error_set(
            ret_error, -EEXIST,
            "the cluster already has a VM named %s; rename this domain", vm);
    }
    printf("%s is already in the cluster.\n", vm);
    /* A command may have been killed just before it deleted the pin. */
    return adoption->dry_run
               ? 0
               : kmr_ctl_transfer_end(&adoption->transfer, ret_error);
}

static int adopt_main(const struct kmr_ctl_args *args)
{
    g_autofree char *node = kmr_ctl_nodes_local(), *error = NULL;
    struct adoption adoption = {
        .args = args,
        .vm = args->operands[0],
        .node = node,
        .dry_run = kmr_ctl_command_flag(args, "--dry-run"),
        .began_ms = kmr_now_ms(),
        .transfer.vm = args->operands[0],
    };
    int err;

    if (!node) {
        return KMR_CTL_NO_KEMARID;
    }
    setlinebuf(stdout);
    err = run(&adoption, &error);
    if (err) {
        fprintf(stderr, "%s\n", error);
    }
    if (err && adoption.transfer.pinned) {
        fputs("The adoption is unfinished; repeat this command.\n", stderr);
    }
    kmr_ctl_transfer_clear(&adoption.transfer);
    kmr_ctl_definition_free(adoption.plan.definition);
    kmr_ctl_operation_hold_signals(false);
    if (err || adoption.dry_run) {
        return err ? KMR_CTL_FAILED : KMR_CTL_SUCCESS;
    }
    kmr_ctl_protection_wait(&(struct kmr_ctl_vm){ .name = adoption.vm },
                            &error);
    return kmr_ctl_error_exit_status(error);
}

static const struct kmr_ctl_option adopt_options[] = {
    { "--dry-run", NULL, "Only check, and show the plan", false },
    { "--reboot", NULL, "Shut the guest down, and boot it again", false },
    { "--disks=replicated", NULL,
      "Replicate the disks (default if one is local)", false },
    { "--disks=shared", NULL, "Use the same disks on all nodes", false },
    { "--allow-guest-changes", NULL, "Allow changes that the guest can see",
      false },
    { 0 },
};

KMR_CTL_COMMAND(adopt) = {
    .name = "adopt",
    .operands = "VM",
    .options = adopt_options,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Protect a domain of this node's libvirt",
    .locks_vm = true,
    .unprivileged = true,
    .main = adopt_main,
};
