/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Moves a domain of this node's libvirt into the cluster, as adopt_plan.c has
 * planned; see docs/design/operations.md. All that can fail harmlessly comes
 * first. Then the guest leaves its QEMU, by a live migration, a save or a
 * shutdown, and Pacemaker promotes the resource. After a failure, release.c
 * gives the guest back.
 */
#include <errno.h>
#include <stdio.h>

#include <glib.h>

#include "common/clock.h"
#include "common/file.h"
#include "core/phase.h"
#include "hypervisor/saved_state.h"
#include "kemarictl/adopt/adopt_plan.h"
#include "kemarictl/adopt/backing_chain.h"
#include "kemarictl/adopt/pending_changes.h"
#include "kemarictl/adopt/release.h"
#include "kemarictl/adopt/transfer_back.h"
#include "kemarictl/adopt/transfer_save.h"
#include "kemarictl/adopt/transfer_tpm.h"
#include "kemarictl/define/provision.h"
#include "kemarictl/doctor/precondition.h"
#include "kemarictl/util/interrupt.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/boot_time.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/records.h"
#include "kemarictl/vm/undo_space.h"
#include "kemarictl/vm/virtual_domain.h"

#define PACEMAKER_TIMEOUT_MS 180000u /* until it begins an action */
#define REQUEST_TIMEOUT_MS 60000
#define STATUS_TIMEOUT_MS 2000 /* The guest may be paused meanwhile. */

struct adoption {
    struct kmr_ctl_vm *vm;
    struct kmr_ctl_local_domain domain; /* as the phase `check` has found it */
    bool refused;      /* kemarid has failed to restore the guest. */
    bool had_majority; /* Two nodes can also do without one. */
    struct kmr_ctl_transfer transfer;
    struct kmr_ctl_adopt_plan plan;
};

/* ---- Waiting for kemarid ---- */

/* Returns kemarid's news of the VM on this node; without an answer, none. */
static const struct kmr_info_local *ask_kemarid(struct kmr_ctl_vm *vm)
{
    return QUIETLY(kmr_ctl_vm_refresh(vm)) == 0
               ? &vm->pair->local
               : &kmr_ctl_pair_status_none()->local;
}

static bool has_phase(const struct kmr_info_local *local, enum kmr_phase phase)
{
    return g_str_equal(local->phase, kmr_phase_text(phase));
}

static kmr_err time_out(struct kmr_ctl_vm *vm, const char *action)
{
    const char *cause = "see `pcs status` and `kemarictl doctor`";

    /* The undo needs the view, which these keep if they fail. */
    QUIETLY(kmr_ctl_vm_update_resource(vm));
    QUIETLY(kmr_ctl_vm_refresh(vm));
    if (vm->resource.failure[0]) {
        cause = vm->resource.failure;
    } else if (vm->resource.active &&
               g_str_equal(vm->pair->reason_code, "blocked")) {
        cause = vm->pair->reason;
    }
    return kmr_ctl_fail(-ETIMEDOUT, "Pacemaker does not %s %s on %s: %s",
                        action, vm->name, vm->node, cause);
}

/*
 * An unpromoted instance has no QEMU, but shows that Pacemaker can run the VM.
 */
static kmr_err start_unpromoted(const struct adoption *adoption)
{
    struct kmr_ctl_wait wait = { .timeout_ms = PACEMAKER_TIMEOUT_MS };

    TRY(KMR_CTL_CLUSTER_CHANGE(&adoption->vm->cluster,
                               kmr_ctl_vm_resource_unpromote,
                               adoption->vm->name));
    while (kmr_ctl_wait_next(&wait)) {
        if (has_phase(ask_kemarid(adoption->vm), KMR_PHASE_IDLE)) {
            return 0;
        }
    }
    return time_out(adoption->vm, "start");
}

/* Returns when kemarid runs the guest, or has certainly failed to start it. */
static kmr_err promote(struct adoption *adoption)
{
    struct kmr_ctl_wait wait = { .timeout_ms = PACEMAKER_TIMEOUT_MS };
    /* A boot that has ended before this belongs to another attempt. */
    long long began_us = (long long)kmr_now_us();

    TRY(kmr_ctl_transfer_set_role(adoption->vm, &adoption->transfer));
    /* If this fails, Pacemaker's promote restores the guest. */
    if (kmr_saved_state_exists(adoption->vm->name)) {
        QUIETLY(
            kmr_ctl_client_call(KMR_ARGV("promote-early", adoption->vm->name),
                                REQUEST_TIMEOUT_MS, NULL));
    }
    while (kmr_ctl_wait_next(&wait)) {
        const struct kmr_info_local *local = ask_kemarid(adoption->vm);
        const char *failure = local->boot_failure;

        if (has_phase(local, KMR_PHASE_DEGRADED)) {
            return 0;
        }
        if (has_phase(local, KMR_PHASE_BOOTING) ||
            has_phase(local, KMR_PHASE_KILLING)) {
            kmr_ctl_wait_restart(&wait);
        } else if (*failure && local->boot_ended_mono_us > began_us) {
            return kmr_ctl_fail(-EIO, "kemarid cannot start %s: %s",
                                adoption->vm->name, failure);
        } else if (kmr_file_used_percent(KMR_SAVED_STATE_DIR, NULL) == 100) {
            /* If root cannot write, kemarid waits for room for its vote. */
            TRY(kmr_ctl_transfer_store(&adoption->transfer));
        }
    }
    return time_out(adoption->vm, "promote");
}

/* ---- The steps ---- */

static kmr_err configure(xmlNode *config, const struct adoption *adoption)
{
    const char *vm = adoption->vm->name;
    const char **losses = NULL; /* The plan has named them. */

    TRY(kmr_ctl_definition_set(config, adoption->plan.definition));
    TRY(kmr_ctl_virtual_domain_create_heir(config, vm, &losses));
    TRY(kmr_ctl_transfer_autostart_keep(config, &adoption->transfer));
    return kmr_ctl_boot_time_allow(config, vm, NULL,
                                   adoption->plan.method == KMR_CTL_ADOPT_SAVE);
}

static kmr_err create_resource(struct adoption *adoption)
{
    struct kmr_ctl_transfer *transfer = &adoption->transfer;

    TRY(kmr_ctl_virtual_domain_begin(adoption->vm, transfer,
                                     adoption->plan.definition->xml));
    if (transfer->replicated) {
        puts("Creating the replicas");
    }
    adoption->plan.provision.apply = true;
    TRY(kmr_ctl_provision(&adoption->plan.provision));
    /* Copies can take hours, in which another VM could claim an image. */
    TRY(kmr_ctl_effect_prepare(KMR_CTL_DEFINE, adoption->vm->name));
    /* A forgotten VM's history can be deleted only while it has no resource. */
    if (adoption->vm->generation == 0) {
        TRY(kmr_ctl_records_accept_images(adoption->vm,
                                          adoption->plan.definition->xml));
    }
    puts("Creating the resource");
    TRY(KMR_CTL_CLUSTER_CHANGE(&adoption->vm->cluster, configure, adoption));
    TRY(kmr_ctl_transfer_pin(&adoption->vm->cluster, transfer,
                             adoption->vm->node, KMR_CTL_TRANSFER_TAKING));
    TRY(kmr_ctl_transfer_store(transfer));
    return start_unpromoted(adoption);
}

/*
 * Without a definition, neither autostart nor `virsh start` can run the guest.
 */
static kmr_err undefine(const struct kmr_ctl_transfer *transfer)
{
    g_autofree char *name = g_strconcat(transfer->vm, ".libvirt.xml", NULL);
    int err = kmr_file_replace_secret(KMR_SAVED_STATE_DIR, name,
                                      transfer->libvirt_xml);

    if (err) {
        return kmr_ctl_fail(err, "cannot write " KMR_SAVED_STATE_DIR "/%s: %s",
                            name, strerror(-err));
    }
    printf("Moving libvirt's definition to " KMR_SAVED_STATE_DIR "/%s\n", name);
    if (transfer->transient) {
        return 0;
    }
    return kmr_ctl_local_domain_run(KMR_ARGV("undefine", transfer->vm,
                                             "--keep-nvram", "--keep-tpm"),
                                    NULL);
}

static bool has_majority(void)
{
    KMR_INFO_AUTO struct kmr_info_status *status =
        kmr_ctl_client_status(STATUS_TIMEOUT_MS);
    size_t answering = 0;

    KMR_INFO_EACH(member, status->members) {
        answering += member->responsive &&
                     kmr_info_contains(status->nodes, member->name);
    }
    return status->quorate && answering * 2 > kmr_info_count(status->members);
}

/*
 * libvirt allows changes during the adoption. And once the guest has left its
 * QEMU, it would stay paused while kemarid waits for votes.
 */
static kmr_err check_unchanged(const struct adoption *adoption)
{
    if (adoption->had_majority && !has_majority()) {
        return kmr_ctl_fail(-ENOLINK,
                            "kemarid has lost its majority meanwhile; "
                            "see: kemarictl status");
    }
    return kmr_ctl_adopt_plan_check(&adoption->plan, &adoption->transfer);
}

static kmr_err on_migrated(void *user)
{
    const struct adoption *adoption = user;

    TRY(check_unchanged(adoption));
    return undefine(&adoption->transfer);
}

static kmr_err take_from_libvirt(struct adoption *adoption)
{
    struct kmr_ctl_transfer *transfer = &adoption->transfer;
    enum kmr_ctl_adopt_method method = adoption->plan.method;

    TRY(kmr_ctl_undo_space_reserve(transfer->vm, 0));
    TRY(kmr_ctl_transfer_tpm_keep(transfer));
    /* libvirt deletes the TPM's state if an undefined domain stops. */
    if (method == KMR_CTL_ADOPT_BOOT && transfer->running) {
        puts("Shutting the guest down");
        TRY(kmr_ctl_local_domain_shut_down(transfer->vm));
    }
    kmr_ctl_interrupt_hold(true);
    if (method == KMR_CTL_ADOPT_MIGRATE) {
        puts("Copying the memory of the running guest");
        return kmr_ctl_transfer_save(transfer, NULL, on_migrated, adoption);
    }
    TRY(undefine(transfer));
    if (method == KMR_CTL_ADOPT_BOOT) {
        return 0;
    }
    puts("Saving the guest's memory");
    return kmr_ctl_transfer_save(transfer, NULL, NULL, NULL);
}

/*
 * The ownership record of a released VM describes data that libvirt has changed
 * since. It may be replaced, because the plan has found no other QEMU.
 */
static kmr_err accept_images(struct adoption *adoption)
{
    struct kmr_ctl_transfer *transfer = &adoption->transfer;
    struct kmr_ctl_vm *vm = adoption->vm;

    TRY(kmr_ctl_vm_refresh(vm));
    if (transfer->step == KMR_CTL_TRANSFER_TAKING && vm->generation > 0) {
        TRY(kmr_ctl_records_accept_images(vm, NULL));
    }
    return kmr_ctl_transfer_enter(transfer, KMR_CTL_TRANSFER_BOOTING);
}

static kmr_err start_in_cluster(struct adoption *adoption)
{
    puts(kmr_saved_state_exists(adoption->vm->name)
             ? "Restoring the guest in Kemari's QEMU"
             : "Booting the guest in Kemari's QEMU");
    TRY(accept_images(adoption));
    int err = promote(adoption);

    if (err == -EIO) {
        adoption->refused = kmr_saved_state_exists(adoption->vm->name);
        QUIETLY(kmr_ctl_transfer_save_renew(&adoption->transfer));
    }
    return err;
}

/* Deletes the pin. A kept replica may be the only place for a standby. */
static kmr_err admit_others(struct kmr_ctl_operation *op)
{
    struct adoption *adoption = op->state;
    struct kmr_ctl_vm *vm = &op->vm;

    TRY(kmr_ctl_virtual_domain_end(vm));
    TRY(kmr_ctl_transfer_end(&vm->cluster, &adoption->transfer));
    TRY(kmr_ctl_vm_load(vm));
    op->await_protection = vm->resource.enabled && vm->resource.clone[0];
    if (!vm->resource.enabled) {
        printf("It is stopped; to boot it, run: kemarictl start %s\n",
               vm->name);
    }
    for (unsigned i = 0; vm->runs_here && i < vm->replica_count; i++) {
        if (vm->replicas[i].diverged) {
            printf("%s may lack a standby, because %s.\n"
                   "To overwrite it, on %s: kemarictl discard %s\n",
                   vm->name, vm->replicas[i].text, vm->replicas[i].node,
                   vm->name);
            op->await_protection = false;
        }
    }
    return 0;
}

/* Lets the other nodes join, once kemarid has the guest. */
static kmr_err finish(struct kmr_ctl_operation *op)
{
    struct adoption *adoption = op->state;
    const char *vm = op->vm.name;
    struct kmr_ctl_local_domain domain;

    puts("Starting a standby");
    TRY(kmr_ctl_vm_await_resource(&op->vm, true, PACEMAKER_TIMEOUT_MS));
    TRY(kmr_ctl_local_domain_get(vm, &domain));
    if (!domain.managed) {
        return kmr_ctl_fail(-ESRCH, "%s has stopped; see `kemarictl events`",
                            vm);
    }
    /* Someone has enabled the resource near the end of a release. */
    if (domain.persistent && !adoption->transfer.transient) {
        TRY(undefine(&adoption->transfer));
    }
    kmr_ctl_transfer_tpm_end(&adoption->transfer);
    /* A kemarid that has restarted during the restore leaves it paused. */
    TRY(kmr_ctl_transfer_save_resume(vm, domain.state));
    return admit_others(op);
}

/* Gives the guest back to libvirt. */
static kmr_err undo(struct kmr_ctl_operation *op)
{
    struct adoption *adoption = op->state;

    op->unfinished = true;
    TRY(kmr_ctl_transfer_back_finish(&op->vm, &adoption->transfer));
    printf("%s was not adopted, and is back in libvirt%s\n", op->vm.name,
           adoption->refused ? "; if its memory cannot be restored in "
                               "Kemari's QEMU, add --save or --reboot"
                             : "");
    return 0;
}

/* ---- The phases ---- */

/* A resource that was enabled before its pin may have run on any node. */
static kmr_err refuse_enabled(const struct kmr_ctl_vm *vm)
{
    if (vm->primary[0]) {
        return kmr_ctl_fail(-EBUSY,
                            "%s was enabled meanwhile, and runs on %s; to "
                            "leave it there, run: kemarictl cancel %s",
                            vm->name, vm->primary, vm->name);
    }
    return kmr_ctl_fail(-EBUSY, "%s was enabled meanwhile, so first run: %s",
                        vm->name, kmr_ctl_transfer_stop_command(&vm->resource));
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct adoption *adoption = op->state;
    struct kmr_ctl_local_domain *domain = &adoption->domain;
    struct kmr_ctl_vm *vm = adoption->vm = &op->vm;

    g_snprintf(op->record.undo, sizeof(op->record.undo), "kemarictl release %s",
               vm->name);
    TRY(kmr_ctl_release_open(op, &adoption->transfer, domain));
    if (op->resuming) {
        kmr_ctl_plan_summarize(
            &op->plan, "an interrupted command ends with %s in the cluster.",
            vm->name);
        kmr_ctl_release_plan_rest(&op->plan, vm);
        return 0;
    }
    if ((vm->has_resource || vm->definition) &&
        (domain->managed ||
         (!domain->persistent && domain->state == KMR_CTL_RUN_OFF))) {
        kmr_ctl_plan_note(&op->plan, "%s is already in the cluster.", vm->name);
        kmr_ctl_release_plan_rest(&op->plan, vm);
        return 0;
    }
    if (vm->unfinished.kind && vm->resource.enabled) {
        return refuse_enabled(vm);
    }
    op->needs_node = op->defines_late = true;
    return kmr_ctl_adopt_plan(op, &adoption->transfer, &adoption->plan,
                              &op->plan);
}

/* These are the steps that a release can undo. */
static kmr_err move_in(struct adoption *adoption)
{
    adoption->had_majority = has_majority();
    TRY(create_resource(adoption));
    TRY(kmr_ctl_transfer_prepare_role(adoption->vm, &adoption->transfer));
    TRY(check_unchanged(adoption));
    TRY(take_from_libvirt(adoption));
    return start_in_cluster(adoption);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    struct adoption *adoption = op->state;

    /* The VM is in the cluster, but a killed command may have left its pin. */
    if (!adoption->plan.definition) {
        return admit_others(op);
    }
    TRY(kmr_ctl_precondition_provide(&op->vm.cluster));
    TRY(kmr_ctl_transfer_enter(&adoption->transfer, KMR_CTL_TRANSFER_PLANNED));
    op->wants_undo = true;
    TRY(move_in(adoption));
    op->wants_undo = false;
    return finish(op);
}

/* Goes back to libvirt, and plans again, since the domain may have changed. */
static kmr_err start_over(struct kmr_ctl_operation *op)
{
    struct adoption *adoption = op->state;
    struct kmr_ctl_transfer *transfer = &adoption->transfer;
    struct kmr_ctl_vm *vm = &op->vm;
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan effects = {};

    transfer->running = false; /* A guest that is off boots only once. */
    op->unfinished = true;
    TRY(kmr_ctl_transfer_back_finish(vm, transfer));
    op->unfinished = false;
    kmr_ctl_interrupt_hold(false);
    TRY(kmr_ctl_vm_load(vm));
    TRY(kmr_ctl_adopt_plan(op, transfer, &adoption->plan, &effects));
    TRY(kmr_ctl_precondition_check(&vm->cluster, op->occasion, vm->name,
                                   op->shared));
    op->defines_late = true;
    TRY(kmr_ctl_operation_amend(op, &effects));
    return run(op);
}

/* Continues with a guest that has left libvirt. */
static kmr_err go_on(struct kmr_ctl_operation *op)
{
    struct adoption *adoption = op->state;

    kmr_ctl_interrupt_hold(true);
    TRY(kmr_ctl_transfer_save_check(&adoption->transfer));
    op->wants_undo = true;
    TRY(start_in_cluster(adoption));
    op->wants_undo = false;
    return finish(op);
}

/*
 * The step says what the killed command was doing. Only libvirt can say whether
 * that took effect, because QEMU and Pacemaker go on without the command.
 */
static kmr_err resume(struct kmr_ctl_operation *op)
{
    const struct adoption *adoption = op->state;
    const struct kmr_ctl_local_domain *domain = &adoption->domain;

    if (domain->managed && op->vm.resource.enabled) {
        return finish(op);
    }
    switch (adoption->transfer.step) {
    case KMR_CTL_TRANSFER_TAKING:
    case KMR_CTL_TRANSFER_BOOTING:
        if (!domain->persistent && domain->state == KMR_CTL_RUN_OFF) {
            return go_on(op);
        }
        break;
    case KMR_CTL_TRANSFER_PLANNED:
    case KMR_CTL_TRANSFER_RETURNING:
    case KMR_CTL_TRANSFER_REMOVING:
        break;
    }
    return start_over(op);
}

static void clear(void *state)
{
    struct adoption *adoption = state;

    kmr_ctl_transfer_clear(&adoption->transfer);
    kmr_ctl_definition_free(adoption->plan.definition);
}

static const struct kmr_ctl_option adopt_options[] = {
    { "--reboot", NULL, "Shut the guest down, and boot it again", false },
    { "--save", NULL, "Pause the guest while its memory is saved and restored",
      false },
    { KMR_CTL_PENDING_CHANGES_DROP, NULL,
      "Drop the changes that await the next boot", false },
    { "--disks=replicated", NULL,
      "Replicate the disks (default if one is local)", false },
    { "--disks=shared", NULL, "Use the same disks on all nodes", false },
    { "--disks=reserved", NULL, "Also reserve them (default for Ceph)", false },
    { "--allow-guest-changes", NULL, "Allow changes that the guest can see",
      false },
    { "--allow-host-network", NULL, "Allow a network that ends at the host",
      false },
    { KMR_CTL_BACKING_CHAIN_ALLOW, NULL,
      "Trust the backing images that the headers name", false },
    { 0 },
};

KMR_CTL_COMMAND(adopt) = {
    .name = "adopt",
    .operands = "VM",
    .options = adopt_options,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Protect a domain of this node's libvirt",
    .leaves = KMR_CTL_UNFINISHED_TRANSFER,
    .finishes = KMR_CTL_UNFINISHED_TRANSFER,
    .state_size = sizeof(struct adoption),
    .check = check,
    .run = run,
    .resume = resume,
    .undo = undo,
    .clear = clear,
};
