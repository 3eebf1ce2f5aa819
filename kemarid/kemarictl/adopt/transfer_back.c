/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Starts a guest in plain libvirt, and removes it from the cluster. */
#include "kemarictl/adopt/transfer_back.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

#include <glib.h>

#include "core/phase.h"
#include "hypervisor/saved_state.h"
#include "kemarictl/adopt/transfer_live.h"
#include "kemarictl/adopt/transfer_reserved.h"
#include "kemarictl/adopt/transfer_save.h"
#include "kemarictl/adopt/transfer_tpm.h"
#include "kemarictl/adopt/transfer_xml.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/undo_space.h"
#include "kemarictl/vm/virtual_domain.h"
#include "kemarictl/util/interrupt.h"

#define STOP_TIMEOUT_MS 600000u
#define CLOSE_TIMEOUT_MS 5000u

kmr_err kmr_ctl_transfer_back_stop(struct kmr_ctl_vm *vm)
{
    int err = kmr_ctl_vm_enable(vm, false);

    if (err == -ENOENT) {
        return 0;
    }
    if (err) {
        return err;
    }
    return kmr_ctl_vm_await_resource(vm, false, STOP_TIMEOUT_MS);
}

/*
 * Loads the saved state into a new QEMU, which stays paused. If that `maps` the
 * RAM of a split state, the room for a joined one remains reserved.
 */
static kmr_err restore(struct kmr_ctl_transfer *transfer, bool maps)
{
    g_autofree char *file = kmr_saved_state_path(transfer->vm), *error = NULL;
    int err = kmr_ctl_transfer_save_check(transfer);
    struct stat status = { 0 };

    if (!err && !maps && !(err = kmr_ctl_transfer_live_join(transfer))) {
        kmr_ctl_undo_space_free(transfer->vm);
    }
    if (err) {
        return err;
    }
    TRY(kmr_ctl_transfer_xml_set_tpm_image(transfer->vm, NULL));
    puts("Restoring the guest in libvirt");
    stat(file, &status);
    err = CATCH(&error,
                kmr_ctl_local_domain_run_sized(KMR_ARGV("restore", "--paused",
                                                        file),
                                               NULL, (uint64_t)status.st_size));
    if (err) {
        QUIETLY(kmr_ctl_transfer_save_renew(transfer));
        err = kmr_ctl_fail(err, "%s; to boot from the disks instead, delete %s",
                           error, file);
    }
    return err;
}

static kmr_err define(const struct kmr_ctl_transfer *transfer,
                      const struct kmr_ctl_local_domain *domain)
{
    int err = 0;

    /* A transient domain that has stopped would otherwise be lost. */
    if (!domain->persistent &&
        (!transfer->transient || domain->state == KMR_CTL_RUN_OFF)) {
        puts("Defining the domain in libvirt");
        err = kmr_ctl_local_domain_run(KMR_ARGV("define", "/dev/stdin"),
                                       transfer->libvirt_xml);
    }
    if (!err && transfer->autostart) {
        err =
            kmr_ctl_local_domain_run(KMR_ARGV("autostart", transfer->vm), NULL);
    }
    return err;
}

static kmr_err start_in_libvirt(struct kmr_ctl_vm *view,
                                struct kmr_ctl_transfer *transfer, bool maps)
{
    const char *vm = transfer->vm;
    struct kmr_ctl_local_domain domain;
    int err = kmr_ctl_local_domain_get(vm, &domain);

    if (!err && domain.state == KMR_CTL_RUN_OFF) {
        err = kmr_ctl_transfer_tpm_give_back(view->cluster.config, transfer);
    }
    if (!err && domain.state == KMR_CTL_RUN_OFF && kmr_saved_state_exists(vm)) {
        err = restore(transfer, maps);
        domain.state = KMR_CTL_RUN_RESTORED;
    }
    if (err) {
        return err;
    }
    kmr_ctl_undo_space_free(vm);
    TRY(kmr_ctl_transfer_save_resume(vm, domain.state));
    TRY(define(transfer, &domain));
    if (transfer->virtual_domain) {
        /* Only Pacemaker knows whether the guest runs elsewhere by now. */
        return kmr_ctl_virtual_domain_prepare(view, transfer,
                                              transfer->running ||
                                                  domain.state !=
                                                      KMR_CTL_RUN_OFF);
    }
    if (domain.state == KMR_CTL_RUN_OFF && transfer->running) {
        puts("Booting the guest in libvirt");
        err = kmr_ctl_local_domain_run(KMR_ARGV("start", vm), NULL);
    }
    return err;
}

static kmr_err leave_cluster(struct kmr_ctl_operation *op,
                             struct kmr_ctl_transfer *transfer)
{
    const char *vm = transfer->vm;
    enum kmr_ctl_transfer_step first = kmr_ctl_transfer_is_pinned(transfer)
                                           ? KMR_CTL_TRANSFER_RETURNING
                                           : KMR_CTL_TRANSFER_REMOVING;

    struct kmr_ctl_local_domain domain;
    int err;

    kmr_ctl_interrupt_hold(true);
    op->unfinished = true;
    /* From now on, kemarid does not begin to restore the saved state. */
    TRY(kmr_ctl_transfer_enter(transfer, first));
    TRY(kmr_ctl_local_domain_get(vm, &domain));
    if (domain.managed && (QUIETLY(kmr_ctl_vm_update_resource(&op->vm)) != 0 ||
                           op->vm.resource.enabled)) {
        return kmr_ctl_fail(-EBUSY, "kemarid has started %s meanwhile", vm);
    }
    if (!domain.managed && domain.state == KMR_CTL_RUN_HALTED &&
        (err = kmr_ctl_transfer_live_abandon(vm))) {
        return err;
    }
    puts("Stopping the resource");
    TRY(kmr_ctl_transfer_back_stop(&op->vm));
    TRY(kmr_ctl_transfer_reserved_release(op->vm.cluster.config, transfer));
    TRY(start_in_libvirt(&op->vm, transfer, false));
    kmr_ctl_transfer_tpm_end(transfer);
    puts("Removing the VM from the cluster");
    /* The pin is deleted with the resource. */
    TRY(kmr_ctl_transfer_enter(transfer, KMR_CTL_TRANSFER_REMOVING));
    TRY(kmr_ctl_vm_delete_resource(&op->vm));
    TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_definition_remove, vm));
    TRY(kmr_ctl_virtual_domain_end(&op->vm));
    TRY(kmr_ctl_transfer_end(&op->vm.cluster, transfer));
    op->unfinished = false;
    return 0;
}

kmr_err kmr_ctl_transfer_back_finish(struct kmr_ctl_operation *op,
                                     struct kmr_ctl_transfer *transfer)
{
    const char *vm = transfer->vm;
    int err = leave_cluster(op, transfer);

    return err && kmr_saved_state_exists(vm)
               ? kmr_ctl_error_prefix(err,
                                      "%s is PAUSED, and its memory is saved: ",
                                      vm)
               : err;
}

/* Returns true once kemarid has no QEMU here, and has stamped its images. */
static bool wait_until_closed(struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = CLOSE_TIMEOUT_MS,
                                 .interval_ms = 10 };

    while (kmr_ctl_wait_next(&wait) && QUIETLY(kmr_ctl_vm_refresh(vm)) == 0) {
        const struct kmr_ctl_replica *replica =
            kmr_ctl_vm_replica(vm, vm->node);
        const char *phase = vm->pair->local.phase;

        if ((g_str_equal(phase, kmr_phase_text(KMR_PHASE_IDLE)) ||
             g_str_equal(phase, kmr_phase_text(KMR_PHASE_STOPPED))) &&
            !(replica && replica->open)) {
            return true;
        }
    }
    return false;
}

void kmr_ctl_transfer_back_resume(struct kmr_ctl_transfer *transfer,
                                  struct kmr_ctl_vm *vm)
{
    g_autofree char *error = NULL;

    if (CATCH(&error, kmr_ctl_vm_enable(vm, false)) == 0 &&
        wait_until_closed(vm) &&
        CATCH(&error, kmr_ctl_transfer_reserved_release(vm->cluster.config,
                                                        transfer)) == 0) {
        CATCH(&error, start_in_libvirt(vm, transfer, true));
    }
    if (error) {
        puts("That has failed; trying again when the resource has stopped");
    }
}
