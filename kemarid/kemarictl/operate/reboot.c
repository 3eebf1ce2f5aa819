/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `reboot`. It stores a request in the CIB, and asks the guest to
 * shut down. kemarid then boots it from its definition. The command only waits
 * for that, so it may be killed at any time.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/clock.h"
#include "core/pair_timing.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/boot_time.h"
#include "kemarictl/vm/on_poweroff.h"
#include "kemarictl/vm/remote.h"
#include "kemarictl/vm/uptime.h"

struct reboot {
    unsigned shutdown_s;         /* the guest's time to shut down */
    char instance[KMR_UUID_MAX]; /* the QEMU that has the old guest */
    const char *domain;          /* its "--domain=NUMBER", once it was asked */
};

static bool is_running(const struct kmr_ctl_vm *vm)
{
    return !vm->pair->stale &&
           g_str_equal(vm->pair->primary.run_state, "running");
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct reboot *reboot = op->state;
    const struct kmr_ctl_vm *vm = &op->vm;
    const char *state = vm->pair->primary.run_state;

    if (!vm->resource.enabled) {
        return kmr_ctl_fail(
            -ESRCH,
            "%s is being stopped; to boot it again, run: kemarictl start %s",
            vm->name, vm->name);
    }
    /* A guest that is just starting has no state yet, or that of a new QEMU. */
    if (*state && !g_str_equal(state, "running") &&
        !g_str_equal(state, "prelaunch")) {
        return kmr_ctl_fail(-EBUSY,
                            "%s cannot shut down in the state %s; see: "
                            "kemarictl status %s",
                            vm->name, state, vm->name);
    }
    reboot->shutdown_s =
        kmr_ctl_boot_time_shutdown_s(vm->cluster.config, vm->name);
    KMR_CTL_PLAN(&op->plan, KMR_CTL_RESTART, .vm = vm->name);
    if (vm->resource.clone[0]) {
        kmr_ctl_plan_note(
            &op->plan, "It is unprotected until its new standby is in sync.");
    }
    return 0;
}

/*
 * Asks the guest to shut down. The first request leaves the means to libvirt,
 * which prefers the guest agent, and later ones press the power button. The
 * domain is addressed by its number, so that a late request cannot reach the
 * new guest.
 */
static kmr_err ask_guest(struct reboot *reboot, const struct kmr_ctl_vm *vm)
{
    g_autofree char *number = NULL;

    if (reboot->domain) {
        return kmr_ctl_remote_virsh(vm->primary,
                                    KMR_ARGV("shutdown", reboot->domain,
                                             "--mode=acpi"),
                                    NULL, NULL);
    }
    TRY(kmr_ctl_remote_virsh(vm->primary, KMR_ARGV("domid", vm->name), NULL,
                             &number));
    reboot->domain = kmr_ctl_text("--domain=%s", g_strstrip(number));
    return kmr_ctl_remote_virsh(vm->primary,
                                KMR_ARGV("shutdown", reboot->domain), NULL,
                                NULL);
}

/*
 * Follows the guest to another QEMU, as after a failover. Returns -ESRCH if it
 * has ended instead, which `guests` (uptime.h) reveals.
 */
static kmr_err follow(struct reboot *reboot, const struct kmr_ctl_vm *vm,
                      json_t *guests)
{
    if (strcmp(vm->instance, reboot->instance) == 0) {
        return 0;
    }
    TRY(kmr_ctl_uptime_check(guests));
    if (vm->instance[0]) {
        g_strlcpy(reboot->instance, vm->instance, sizeof(reboot->instance));
        reboot->domain = NULL;
    }
    return 0;
}

/* Repeats the request until the guest has ended: a booting guest misses it. */
static kmr_err shut_down(struct reboot *reboot, struct kmr_ctl_vm *vm,
                         json_t *guests)
{
    struct kmr_ctl_wait wait = { .timeout_ms = reboot->shutdown_s * 1000 };
    g_autofree char *failure = NULL;
    uint64_t due_ms = 0; /* of the next request */

    g_strlcpy(reboot->instance, vm->instance, sizeof(reboot->instance));
    while (kmr_ctl_wait_next(&wait)) {
        if (QUIETLY(kmr_ctl_vm_refresh(vm)) != 0) {
            continue;
        }
        int err = follow(reboot, vm, guests);

        if (err) {
            return err == -ESRCH ? 0 : err;
        }
        if (is_running(vm) && kmr_now_ms() >= due_ms) {
            g_clear_pointer(&failure, g_free);
            CATCH(&failure, ask_guest(reboot, vm));
            due_ms = kmr_now_ms() + KMR_POWER_BUTTON_RETRY_MS;
        } else if (failure && is_running(vm) &&
                   kmr_now_ms() + KMR_POWER_BUTTON_RETRY_MS / 2 >= due_ms) {
            /*
             * The request also fails if the guest has just powered off. So the
             * failure is shown only if the guest runs on for half an interval.
             */
            kmr_ctl_wait_progress(&wait, "  %s", failure);
        }
    }
    return kmr_ctl_fail(
        -ETIMEDOUT,
        "%s has not shut down in %u s, and boots again if it still does; to "
        "force it off, run: kemarictl stop %s --force",
        vm->name, reboot->shutdown_s, vm->name);
}

static kmr_err await_boot(struct kmr_ctl_vm *vm, const char *old)
{
    struct kmr_ctl_wait wait = {
        .timeout_ms = kmr_ctl_boot_time_ms(vm->cluster.config, vm->name)
    };

    /* The definition may have more memory now, and need longer to boot. */
    TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_boot_time_allow, vm->name,
                               NULL, false));
    while (kmr_ctl_wait_next(&wait)) {
        bool answers = QUIETLY(kmr_ctl_vm_refresh(vm)) == 0;

        if (answers && is_running(vm) && strcmp(vm->instance, old) != 0) {
            return 0;
        }
        if (answers) {
            kmr_ctl_vm_await_hashing(vm, &wait);
        }
        TRY(kmr_ctl_vm_update_resource(vm));
        if (!vm->resource.enabled) {
            return kmr_ctl_fail(-ESRCH,
                                "%s was stopped meanwhile; to boot it, "
                                "run: kemarictl start %s",
                                vm->name, vm->name);
        }
    }
    return kmr_ctl_fail(-ETIMEDOUT,
                        "%s has shut down, but has not booted; see: "
                        "kemarictl status %s",
                        vm->name, vm->name);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    struct reboot *reboot = op->state;
    struct kmr_ctl_vm *vm = &op->vm;
    json_auto_t *guests = NULL;

    TRY(kmr_ctl_effect_begin(KMR_CTL_RESTART, vm->name));
    printf("%s: shutting down\n", vm->name);
    TRY(kmr_ctl_uptime_begin(vm->name, &guests));
    TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_on_poweroff_request_reboot,
                               vm->name));
    TRY(shut_down(reboot, vm, guests));
    printf("%s: booting\n", vm->name);
    int err = await_boot(vm, reboot->instance);

    /* The request is still in the CIB if the guest ended in another way. */
    kmr_ctl_on_poweroff_take_reboot(&vm->cluster, vm->name);
    TRY(err);
    printf("%s runs on %s\n", vm->name, vm->primary);
    if (vm->resource.clone[0] && !vm->is_protected) {
        printf("To wait for its standby, run: kemarictl protect %s\n",
               vm->name);
    }
    return 0;
}

KMR_CTL_COMMAND(reboot) = {
    .name = "reboot",
    .operands = "VM",
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Shut a guest down, and boot it with its present definition",
    .needs = KMR_CTL_NEEDS_GUEST | KMR_CTL_NEEDS_RESOURCE |
             KMR_CTL_NEEDS_DEFINITION,
    .destructive = true, /* A QEMU may have the only copy of a disk. */
    .state_size = sizeof(struct reboot),
    .check = check,
    .run = run,
};
