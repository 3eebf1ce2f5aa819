/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Starts, stops and moves a guest, and waits for the result. See vm.h. */
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "common/clock.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/boot_time.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/remote.h"
#include "kemarictl/vm/schedule.h"
#include "kemarictl/vm/vm.h"

#define RESOURCE_TIMEOUT_MS 600000u
#define STUCK_TIMEOUT_MS 60000u
#define EXPLAIN_INTERVAL_MS 10000u
#define HANDOVER_TIMEOUT_MS 25000 /* kemarid gives up first. */

/* ---- The resource ---- */

kmr_err kmr_ctl_vm_clear_failures(const struct kmr_ctl_vm *vm)
{
    if (!vm->resource.failure[0] || vm->primary[0]) {
        return 0;
    }
    return kmr_ctl_cluster_cleanup(vm->resource.id);
}

kmr_err kmr_ctl_vm_enable(struct kmr_ctl_vm *vm, bool enable)
{
    return KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_vm_resource_enable,
                                  vm->name, enable);
}

kmr_err kmr_ctl_vm_await_resource(struct kmr_ctl_vm *vm, bool running,
                                  uint32_t timeout_ms)
{
    struct kmr_ctl_wait wait = { .timeout_ms = timeout_ms };
    const struct kmr_ctl_vm_resource *resource = &vm->resource;

    while (kmr_ctl_wait_next(&wait)) {
        TRY(kmr_ctl_vm_update_resource(vm));
        if (running ? resource->running : !resource->active) {
            return 0;
        }
        if (!resource->managed) {
            return kmr_ctl_fail(
                -EBUSY,
                "Pacemaker does not manage %s now; `pcs status` shows why",
                resource->id);
        }
    }
    return kmr_ctl_fail(-ETIMEDOUT,
                        "%s has not %s in %u s%s%s; see `kemarictl status %s`",
                        vm->name, running ? "started" : "stopped",
                        timeout_ms / 1000, resource->failure[0] ? ": " : "",
                        resource->failure, vm->name);
}

/* ---- Booting and stopping ---- */

/*
 * Returns what delays the boot, or "". `unplanned` is why the scheduler plans
 * no boot, or NULL.
 */
static const char *boot_obstacle(const struct kmr_ctl_vm *vm,
                                 const char *unplanned)
{
    if (g_str_equal(vm->pair->reason_code, "blocked")) {
        return kmr_ctl_pair_status_explain(vm->cluster.config, vm->pair);
    }
    if (vm->resource.failure[0]) {
        return vm->resource.failure;
    }
    if (unplanned) {
        return unplanned;
    }
    return vm->resource.active ? "" : "Pacemaker has not started it yet";
}

static void print_obstacle(const struct kmr_ctl_vm *vm, const char *obstacle,
                           struct kmr_ctl_wait *wait)
{
    if (*vm->pair->waits_for) {
        kmr_ctl_wait_progress(wait, "  %s; see: kemarictl status %s", obstacle,
                              vm->name);
    } else if (*obstacle) {
        kmr_ctl_wait_progress(wait, "  %s", obstacle);
    }
}

static kmr_err allow_boot(xmlNode *config, const char *vm)
{
    TRY(kmr_ctl_boot_time_allow(config, vm, NULL, false));
    return kmr_ctl_vm_resource_enable(config, vm, true);
}

kmr_err kmr_ctl_vm_start(struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = RESOURCE_TIMEOUT_MS };
    uint64_t explained_ms = kmr_now_ms();
    const char *unplanned = NULL;
    const char *obstacle = "";

    if (!vm->primary[0]) {
        printf("%s: booting\n", vm->name);
    }
    TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, allow_boot, vm->name));
    uint32_t boot_ms = kmr_ctl_boot_time_ms(vm->cluster.config, vm->name);

    while (kmr_ctl_wait_next(&wait)) {
        TRY(kmr_ctl_vm_update_resource(vm));
        bool answers = QUIETLY(kmr_ctl_vm_refresh(vm)) == 0;
        /* Pacemaker may not have noticed yet that the last guest has ended. */
        bool is_off = answers && vm->pair->present && !vm->primary[0];

        if (vm->resource.running && !is_off) {
            return 0;
        }
        if (answers && kmr_ctl_vm_await_hashing(vm, &wait)) {
            continue;
        }
        /* A simulation is costly, so the scheduler is asked only at times. */
        if (vm->primary[0]) {
            unplanned = NULL;
        } else if (kmr_now_ms() >= explained_ms + EXPLAIN_INTERVAL_MS) {
            unplanned =
                kmr_ctl_schedule_explain_no_boot(&vm->cluster, vm->resource.id);
            explained_ms = kmr_now_ms();
        }
        obstacle = boot_obstacle(vm, unplanned);
        /* A boot may take long, but a lasting obstacle needs a person. */
        wait.timeout_ms = *obstacle && !vm->primary[0]
                              ? STUCK_TIMEOUT_MS
                              : MAX(RESOURCE_TIMEOUT_MS, boot_ms);
        print_obstacle(vm, obstacle, &wait);
    }
    return kmr_ctl_fail(
        -ETIMEDOUT,
        "%s is enabled, but has not started%s%s; see: kemarictl status %s",
        vm->name, *obstacle ? ": " : "", obstacle, vm->name);
}

/* Returns true if no QEMU has the VM's disks open, in Kemari or outside. */
static bool is_closed(const struct kmr_ctl_vm *vm)
{
    for (unsigned i = 0; i < vm->replica_count; i++) {
        if (vm->replicas[i].open) {
            return false;
        }
    }
    return !vm->primary[0] && !vm->unmanaged[0];
}

kmr_err kmr_ctl_vm_wait_stopped(struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = STUCK_TIMEOUT_MS };

    TRY(kmr_ctl_vm_await_resource(vm, false, RESOURCE_TIMEOUT_MS));
    while (kmr_ctl_wait_next(&wait)) {
        if (QUIETLY(kmr_ctl_vm_refresh(vm)) == 0 && is_closed(vm)) {
            return 0;
        }
        if (vm->unmanaged[0]) {
            kmr_ctl_wait_progress(
                &wait,
                "  it runs outside Kemari; on %s, run: virsh shutdown %s",
                vm->unmanaged, kmr_ctl_domain_word(vm->name));
        }
    }
    return kmr_ctl_fail(
        -ETIMEDOUT, "a QEMU may still use the disks; see: kemarictl status %s",
        vm->name);
}

kmr_err kmr_ctl_vm_stop(struct kmr_ctl_vm *vm)
{
    printf("%s: shutting down\n", vm->name);
    TRY(kmr_ctl_vm_enable(vm, false));
    return kmr_ctl_vm_wait_stopped(vm);
}

/* ---- Requests to kemarid ---- */

kmr_err kmr_ctl_vm_choose_replica(const struct kmr_ctl_vm *vm)
{
    int err = kmr_ctl_client_call(KMR_ARGV("choose-replica", vm->name),
                                  KMR_CTL_VM_INSPECT_TIMEOUT_MS, NULL);

    return kmr_ctl_error_prefix(err,
                                "cannot replace the ownership record of %s: ",
                                vm->name);
}

kmr_err kmr_ctl_vm_ask_primary(const struct kmr_ctl_vm *vm, const char *request)
{
    /*
     * Only root may reach another node. Any other user gets the local kemarid's
     * refusal, which names the primary's node.
     */
    if (vm->runs_here || geteuid() != 0) {
        return kmr_ctl_client_call(KMR_ARGV(request, vm->name),
                                   KMR_CTL_CLIENT_WAIT_MS, NULL);
    }
    return kmr_ctl_remote_request(vm->primary, request, vm->name);
}

kmr_err kmr_ctl_vm_move(struct kmr_ctl_vm *vm, const char *request)
{
    struct kmr_ctl_wait wait = { .timeout_ms = HANDOVER_TIMEOUT_MS,
                                 .interval_ms = 50 };
    g_autofree char *before = g_strdup(vm->instance);

    TRY(kmr_ctl_error_prefix(kmr_ctl_client_call(KMR_ARGV(request, vm->name),
                                                 HANDOVER_TIMEOUT_MS, NULL),
                             "the %s of %s failed: ", request, vm->name));
    while (kmr_ctl_wait_next(&wait)) {
        TRY(kmr_ctl_vm_refresh(vm));
        /*
         * Another `instance` is another QEMU. But the status names the new
         * primary before that has taken over, so the state counts, too.
         */
        if (vm->instance[0] && strcmp(vm->instance, before) != 0 &&
            !kmr_ctl_pair_status_is(vm->pair, "holding") &&
            !kmr_ctl_pair_status_is(vm->pair, "failed")) {
            return 0;
        }
    }
    return kmr_ctl_fail(-ETIMEDOUT,
                        "%s has not resumed; see: kemarictl events %s",
                        vm->name, vm->name);
}
