/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Pacemaker and kemarid protect a VM by themselves, unless that is suspended.
 * This file polls the VM's status, and explains any delay.
 */
#include "kemarictl/vm/protection.h"

#include <errno.h>
#include <stdio.h>

#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"
#include "common/clock.h"

#define SUSPEND_TIMEOUT_MS 30000u
#define NO_STANDBY_MS 90000u
#define RECHECK_MS 30000u

/* ---- Checks ---- */

/* The advice keeps the storage mode, and boots from a current replica. */
static kmr_err advise_resource(const struct kmr_ctl_vm *vm)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    const char *name = vm->name, *origin = "";
    const char *disks = vm->pair->reserved ? " disks=reserved" : "";

    if (QUIETLY(kmr_ctl_definition_load(vm->cluster.config, name,
                                        &definition)) == 0) {
        return kmr_ctl_fail(-ENOENT,
                            "%s has no resource; run: kemarictl start %s", name,
                            name);
    }
    if (!vm->pair->present) {
        return kmr_ctl_fail(-ENOENT,
                            "no such VM: %s; see: kemarictl status --all, "
                            "or kemarictl adopt --help",
                            name);
    }
    for (unsigned i = 0; i < vm->replica_count; i++) {
        if (vm->replicas[i].current) {
            disks = " disks=replicated origin=";
            origin = vm->replicas[i].node;
        }
    }
    return kmr_ctl_fail(
        -ENOENT,
        "%s has no resource; run: pcs resource create %s ocf:kemari:vm "
        "config=/etc/kemari/%s.xml%s%s promotable " KMR_CTL_META,
        name, name, name, disks, origin);
}

kmr_err kmr_ctl_protection_check_resource(struct kmr_ctl_vm *vm)
{
    const char *name = vm->name;
    const struct kmr_info_pair unknown = { .name = name, .resource = "" };
    const struct kmr_info_pair *pair = vm->pair->present ? vm->pair : &unknown;

    if (!vm->cluster.config) {
        QUIETLY(kmr_ctl_cluster_load(&vm->cluster, KMR_CTL_CLUSTER_CIB));
    }
    switch (kmr_ctl_pacemaker_target_of(&vm->cluster, pair)) {
    case KMR_CTL_TARGET_NONE:
        return advise_resource(vm);
    case KMR_CTL_TARGET_STOPPED:
        return kmr_ctl_fail(-ESRCH, "%s is disabled; run: kemarictl start %s",
                            name, name);
    case KMR_CTL_TARGET_NONPROMOTABLE:
        return kmr_ctl_fail(
            -ENOTSUP,
            "%s is not a promotable resource; run: kemarictl protect %s", name,
            name);
    case KMR_CTL_TARGET_UNKNOWN:
        if (vm->pair->present) {
            return 0;
        }
        return kmr_ctl_fail(-ENOENT, "no such VM: %s", name);
    case KMR_CTL_TARGET_PROMOTABLE:
        break;
    }
    return 0;
}

kmr_err kmr_ctl_protection_check_memory(const struct kmr_ctl_vm *vm,
                                        const char *node)
{
    json_auto_t *plan =
        kmr_ctl_client_query("rebalance", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const json_t *load =
        kmr_ctl_json_find(json_object_get(plan, "nodes"), "node", node);
    long long limit_mib = kmr_ctl_json_int(load, "memory_mib");
    long long lacks_mib = kmr_ctl_json_int(load, "used_mib") - limit_mib;

    if (limit_mib != 0 && lacks_mib > 0) {
        return kmr_ctl_fail(
            -ENOMEM,
            "%s lacks %lld MiB of memory for a new standby of %s; "
            "raise vm_memory_mib there, or move a VM away",
            node, lacks_mib, vm->name);
    }
    return 0;
}

/* A standby that is in sync also needs the guest's storage and network. */
static kmr_err check_usable(const struct kmr_ctl_vm *vm)
{
    const char *fault = vm->pair->network.reason;
    const char *storage = vm->pair->standby_storage_fault;

    if (*storage) {
        fault = storage;
    } else if (*fault &&
               (kmr_ctl_pair_status_network_is(vm->pair, "host-only") ||
                kmr_ctl_pair_status_network_is(vm->pair, "unchecked"))) {
        /* No wait can change that, and the administrator has chosen it. */
        printf("Warning: %s\n", fault);
        return 0;
    }
    if (*fault) {
        return kmr_ctl_fail(-ENETDOWN, "%s is in sync, but %s", vm->name,
                            fault);
    }
    return 0;
}

/* ---- Waiting for a standby ---- */

static bool is_settled(const struct kmr_ctl_vm *vm)
{
    return vm->is_protected &&
           !kmr_ctl_pair_status_network_is_pending(vm->pair);
}

static void print_progress(struct kmr_ctl_wait *wait,
                           const struct kmr_ctl_vm *vm)
{
    const char *state = kmr_ctl_pair_status_state(vm->pair);
    const char *reason =
        kmr_ctl_pair_status_explain(vm->cluster.config, vm->pair);
    const char *fault = vm->pair->network.reason;
    long long percent = vm->pair->progress;

    if (!vm->pair->present) {
        struct kmr_ctl_vm_resource resource =
            kmr_ctl_vm_resource_of(&vm->cluster, vm->name);

        kmr_ctl_wait_progress(wait, "  stopped: %s",
                              resource.failure[0]
                                  ? resource.failure
                                  : "Pacemaker has not started it yet");
    } else if (strcmp(state, "stopped") == 0 &&
               g_str_equal(vm->pair->reason_code, "other")) {
        /* Such a reason tells how the instance got here, but not its wait. */
        kmr_ctl_wait_progress(wait,
                              "  waiting for Pacemaker to boot it; if that "
                              "lasts, see: kemarictl status %s",
                              vm->name);
    } else if (strcmp(state, "syncing") == 0 && percent > 0) {
        kmr_ctl_progress_percent("  syncing", (uint64_t)percent,
                                 (uint64_t)vm->pair->left_s);
    } else if (*vm->pair->waits_for) {
        kmr_ctl_wait_progress(wait, "  %s: %s; see: kemarictl status %s", state,
                              reason, vm->name);
    } else if (vm->is_protected) {
        kmr_ctl_wait_progress(wait, "  in sync; %s",
                              *fault ? fault : "probing the guest's network");
    } else {
        kmr_ctl_wait_progress(wait, "  %s%s%s", state, *reason ? ": " : "",
                              reason);
    }
}

kmr_err kmr_ctl_protection_wait(struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_wait wait = {};
    uint64_t recheck_ms = 0;

    while (kmr_ctl_wait_next(&wait)) {
        KMR_CTL_SCRATCH_SCOPE;

        TRY(kmr_ctl_vm_refresh(vm));
        if (is_settled(vm)) {
            break;
        }
        /* A copy can take hours, in which the resource may be disabled. */
        if (!vm->is_protected &&
            (kmr_now_ms() >= recheck_ms || !vm->pair->present)) {
            QUIETLY(
                kmr_ctl_cluster_load(&vm->cluster, KMR_CTL_CLUSTER_PACEMAKER));
            TRY(kmr_ctl_protection_check_resource(vm));
            recheck_ms = kmr_now_ms() + RECHECK_MS;
        }
        print_progress(&wait, vm);
    }
    TRY(check_usable(vm));
    printf("%s is protected: it runs on %s, its standby is on %s\n", vm->name,
           vm->primary, vm->standby);
    return 0;
}

kmr_err kmr_ctl_protection_wait_replaced(struct kmr_ctl_vm *vm,
                                         long long generation)
{
    struct kmr_ctl_wait wait = { .interval_ms = 300 };
    uint32_t idle_ms = 0;

    while (idle_ms < NO_STANDBY_MS && kmr_ctl_wait_next(&wait)) {
        KMR_CTL_SCRATCH_SCOPE;
        bool answers = QUIETLY(kmr_ctl_vm_refresh(vm)) == 0;

        if (answers && is_settled(vm) && vm->generation > generation &&
            *vm->pair->primary.qemu && *vm->pair->standby.qemu) {
            return check_usable(vm);
        }
        print_progress(&wait, vm);
        if (!answers || (!kmr_ctl_pair_status_is(vm->pair, "syncing") &&
                         !g_str_equal(vm->pair->reason_code, "queued"))) {
            idle_ms += wait.interval_ms;
        }
    }
    return kmr_ctl_fail(
        -ETIMEDOUT,
        "gave up waiting for a usable standby of %s; see kemarictl status %s",
        vm->name, vm->name);
}

/* ---- The suspension ---- */

static bool shows_suspension(const struct kmr_ctl_vm *vm, unsigned seconds)
{
    if (seconds == 0) {
        return vm->suspended_s == 0;
    }
    return vm->suspended_s != 0 && !vm->standby[0] && !*vm->pair->spare.node &&
           kmr_ctl_pair_status_is(vm->pair, "unprotected");
}

/*
 * Asks for a suspension of `seconds`, or for its end with 0, and waits for the
 * effect. The request is repeated, because the guest may be moving.
 */
static kmr_err set_suspension(struct kmr_ctl_vm *vm, unsigned seconds)
{
    struct kmr_ctl_wait wait = { .timeout_ms = SUSPEND_TIMEOUT_MS };
    const char *duration = kmr_ctl_text("%u", seconds);

    kmr_ctl_wait_restart(&wait);
    while (true) {
        TRY(kmr_ctl_client_call(KMR_ARGV("suspend", vm->name, duration),
                                KMR_CTL_CLIENT_WAIT_MS, NULL));
        if (!kmr_ctl_wait_next(&wait)) {
            break;
        }
        if (QUIETLY(kmr_ctl_vm_refresh(vm)) == 0 &&
            shows_suspension(vm, seconds)) {
            return 0;
        }
        if (kmr_ctl_pair_status_is(vm->pair, "stopped")) {
            return kmr_ctl_fail(-ESRCH, "%s is not running", vm->name);
        }
    }
    return kmr_ctl_fail(-ETIMEDOUT,
                        "%s stays %s; its node may be failing, draining "
                        "or without a majority; see kemarictl status %s",
                        vm->name, kmr_ctl_pair_status_state(vm->pair),
                        vm->name);
}

kmr_err kmr_ctl_protection_resume(struct kmr_ctl_vm *vm)
{
    return set_suspension(vm, 0);
}

kmr_err kmr_ctl_protection_suspend(struct kmr_ctl_vm *vm, unsigned seconds)
{
    printf("Suspending the protection of %s\n", vm->name);
    int err = set_suspension(vm, seconds);

    /* A request that has failed must not take effect later. */
    if (err) {
        QUIETLY(kmr_ctl_protection_resume(vm));
    }
    return err;
}
