/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Moves a guest from the cluster into plain libvirt; see transfer_back.h. */
#include "kemarictl/adopt/transfer_back.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

#include <glib.h>

#include "core/phase.h"
#include "hypervisor/saved_state.h"
#include "kemarictl/adopt/split_state.h"
#include "kemarictl/adopt/transfer_live.h"
#include "kemarictl/adopt/transfer_save.h"
#include "kemarictl/adopt/transfer_tpm.h"
#include "kemarictl/adopt/transfer_xml.h"
#include "kemarictl/disk/reservation.h"
#include "kemarictl/util/interrupt.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/boot_time.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/undo_space.h"
#include "kemarictl/vm/virtual_domain.h"

#define STOP_TIMEOUT_MS 600000u /* besides the guest's time to shut down */
#define CLOSE_TIMEOUT_MS 5000u

/* This says how the new QEMU gets the RAM of a split state (split_state.h). */
enum ram_source { RAM_MAPPED, RAM_FROM_FILE };

kmr_err kmr_ctl_transfer_back_stop(struct kmr_ctl_vm *vm)
{
    int err = kmr_ctl_vm_enable(vm, false);

    if (err == -ENOENT) {
        return 0; /* The VM has no resource. */
    }
    TRY(err);
    unsigned shutdown_s =
        kmr_ctl_boot_time_shutdown_s(vm->cluster.config, vm->name);

    return kmr_ctl_vm_await_resource(vm, false,
                                     STOP_TIMEOUT_MS + shutdown_s * 1000);
}

static kmr_err release_reservations(const xmlNode *config,
                                    const struct kmr_ctl_transfer *transfer)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;

    if (!transfer->reserved) {
        return 0;
    }
    /* libvirt's XML is for the next boot, and may name other disks. */
    QUIETLY(kmr_ctl_definition_load(config, transfer->vm, &definition));
    return kmr_ctl_reservation_run("release", definition
                                                  ? definition->xml
                                                  : transfer->libvirt_xml);
}

/*
 * Loads the saved state into a new QEMU, which stays paused. If it maps the
 * RAM, the disk space for a joined state stays reserved for a second attempt.
 */
static kmr_err restore(struct kmr_ctl_transfer *transfer, enum ram_source ram)
{
    g_autofree char *file = kmr_saved_state_path(transfer->vm);
    struct stat status = {};

    TRY(kmr_ctl_transfer_save_check(transfer));
    if (ram == RAM_FROM_FILE) {
        TRY(kmr_ctl_split_state_join(transfer));
        kmr_ctl_undo_space_free(transfer->vm);
    }
    TRY(kmr_ctl_transfer_xml_set_tpm_image(transfer->vm, NULL));
    puts("Restoring the guest in libvirt");
    stat(file, &status);
    int err =
        kmr_ctl_local_domain_run_sized(KMR_ARGV("restore", "--paused", file),
                                       NULL, (uint64_t)status.st_size);

    if (err) {
        /* The guest has not run, so its saved state remains valid. */
        QUIETLY(kmr_ctl_transfer_save_renew(transfer));
        return kmr_ctl_fail(err,
                            "%s; to boot from the disks instead, delete %s",
                            kmr_ctl_last_error(), file);
    }
    return 0;
}

/* Gives libvirt back the domain's definition, and its autostart flag. */
static kmr_err define(const struct kmr_ctl_transfer *transfer,
                      const struct kmr_ctl_local_domain *domain)
{
    /* A transient domain that has stopped would otherwise be lost. */
    if (!domain->persistent &&
        (!transfer->transient || domain->state == KMR_CTL_RUN_OFF)) {
        puts("Defining the domain in libvirt");
        TRY(kmr_ctl_local_domain_run(KMR_ARGV("define", "/dev/stdin"),
                                     transfer->libvirt_xml));
    }
    if (!transfer->autostart) {
        return 0;
    }
    return kmr_ctl_local_domain_run(KMR_ARGV("autostart", transfer->vm), NULL);
}

/*
 * Restores or boots the guest, unless it was stopped. A repeated call skips
 * what is done already.
 */
static kmr_err start_in_libvirt(struct kmr_ctl_vm *vm,
                                struct kmr_ctl_transfer *transfer,
                                enum ram_source ram)
{
    struct kmr_ctl_local_domain domain;

    TRY(release_reservations(vm->cluster.config, transfer));
    TRY(kmr_ctl_local_domain_get(vm->name, &domain));
    if (domain.state == KMR_CTL_RUN_OFF) {
        TRY(kmr_ctl_transfer_tpm_give_back(vm->cluster.config, transfer));
    }
    if (domain.state == KMR_CTL_RUN_OFF && kmr_saved_state_exists(vm->name)) {
        TRY(restore(transfer, ram));
        domain.state = KMR_CTL_RUN_RESTORED;
    }
    bool is_off = domain.state == KMR_CTL_RUN_OFF;

    kmr_ctl_undo_space_free(vm->name);
    TRY(kmr_ctl_transfer_save_resume(vm->name, domain.state));
    TRY(define(transfer, &domain));
    if (transfer->virtual_domain) {
        /* Only Pacemaker knows whether the guest runs elsewhere by now. */
        return kmr_ctl_virtual_domain_prepare(vm, transfer,
                                              transfer->running || !is_off);
    }
    if (is_off && transfer->running) {
        puts("Booting the guest in libvirt");
        return kmr_ctl_local_domain_run(KMR_ARGV("start", vm->name), NULL);
    }
    return 0;
}

/* Deletes the resource, if any, which was stopped before. */
static kmr_err delete_resource(struct kmr_ctl_vm *vm)
{
    TRY(kmr_ctl_vm_load_parts(vm, KMR_CTL_CLUSTER_PACEMAKER));
    auto resource = kmr_ctl_vm_resource_of(&vm->cluster, vm->name);

    if (resource.active) {
        return kmr_ctl_fail(-EBUSY, "%s %s", vm->name,
                            resource.enabled ? "was enabled meanwhile"
                                             : "is active in Pacemaker again");
    }
    return KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_vm_resource_delete,
                                  vm->name);
}

static kmr_err leave_cluster(struct kmr_ctl_vm *vm,
                             struct kmr_ctl_transfer *transfer)
{
    struct kmr_ctl_local_domain domain;

    kmr_ctl_interrupt_hold(true);
    /* From now on, kemarid does not begin to restore the saved state. */
    TRY(kmr_ctl_transfer_enter(transfer, kmr_ctl_transfer_is_pinned(transfer)
                                             ? KMR_CTL_TRANSFER_RETURNING
                                             : KMR_CTL_TRANSFER_REMOVING));
    TRY(kmr_ctl_local_domain_get(vm->name, &domain));
    if (domain.managed && (QUIETLY(kmr_ctl_vm_update_resource(vm)) != 0 ||
                           vm->resource.enabled)) {
        return kmr_ctl_fail(-EBUSY, "kemarid has started %s meanwhile",
                            vm->name);
    }
    /* An interrupted live migration leaves libvirt's own guest paused. */
    if (!domain.managed && domain.state == KMR_CTL_RUN_HALTED) {
        TRY(kmr_ctl_transfer_live_abandon(vm->name));
    }
    puts("Stopping the resource");
    TRY(kmr_ctl_transfer_back_stop(vm));
    TRY(start_in_libvirt(vm, transfer, RAM_FROM_FILE));
    kmr_ctl_transfer_tpm_end(transfer);
    puts("Removing the VM from the cluster");
    /* The resource takes its location constraint, the pin, with it. */
    TRY(kmr_ctl_transfer_enter(transfer, KMR_CTL_TRANSFER_REMOVING));
    TRY(delete_resource(vm));
    TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_definition_remove,
                               vm->name));
    TRY(kmr_ctl_virtual_domain_end(vm));
    return kmr_ctl_transfer_end(&vm->cluster, transfer);
}

kmr_err kmr_ctl_transfer_back_finish(struct kmr_ctl_vm *vm,
                                     struct kmr_ctl_transfer *transfer)
{
    int err = leave_cluster(vm, transfer);

    if (!kmr_saved_state_exists(vm->name)) {
        return err;
    }
    return kmr_ctl_error_prefix(err, "%s is PAUSED, and its memory is saved: ",
                                vm->name);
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

static kmr_err resume_at_once(struct kmr_ctl_transfer *transfer,
                              struct kmr_ctl_vm *vm)
{
    TRY(kmr_ctl_transfer_set_role(vm, transfer));
    return wait_until_closed(vm) ? start_in_libvirt(vm, transfer, RAM_MAPPED)
                                 : 0;
}

void kmr_ctl_transfer_back_resume(struct kmr_ctl_transfer *transfer,
                                  struct kmr_ctl_vm *vm)
{
    if (QUIETLY(resume_at_once(transfer, vm)) != 0) {
        puts("That has failed; trying again when the resource has stopped");
    }
}
