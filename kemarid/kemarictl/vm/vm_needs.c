/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks that a VM is in the state that a command needs. See vm.h. */
#include <errno.h>
#include <sysexits.h>
#include <unistd.h>

#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/vm.h"

#define SETTLE_TIMEOUT_MS 15000u
#define REPLICA_FILE KMR_LOCALSTATEDIR "/lib/kemari/%s.replica"

/* A view that has only been refreshed lacks the configuration. */
static kmr_err require_config(struct kmr_ctl_vm *vm)
{
    return vm->cluster.config ? 0
                              : kmr_ctl_vm_load_parts(vm, KMR_CTL_CLUSTER_CIB);
}

static kmr_err require_definition(struct kmr_ctl_vm *vm)
{
    if (vm->definition) {
        return 0;
    }
    TRY(require_config(vm));
    return kmr_ctl_definition_get(vm->cluster.config, vm->name,
                                  &vm->definition);
}

/* ---- The data on this node ---- */

/*
 * kemarid learns of the replicas only when Pacemaker starts the resource. Until
 * then, only the definition's origin has the initial data. If this node has a
 * replica's history, the VM has run, and that may no longer hold.
 */
static kmr_err check_first_boot(const struct kmr_ctl_vm *vm)
{
    const char *origin = vm->definition->origin;

    if (!origin || access(kmr_ctl_text(REPLICA_FILE, vm->name), F_OK) == 0) {
        return kmr_ctl_fail(
            -ESTALE,
            "kemarid on %s does not know which replica of %s is current; "
            "first run: kemarictl start %s",
            vm->node, vm->name, vm->name);
    }
    if (strcmp(origin, vm->node) != 0) {
        return kmr_ctl_fail(
            -ESTALE, "%s is not the origin of %s; run this command on %s",
            vm->node, vm->name, origin);
    }
    return 0;
}

/* Returns what to do if the local replica is refused. */
static const char *advise(struct kmr_ctl_vm *vm)
{
    const char *node = vm->generation == 0 ? vm->definition->origin : NULL;

    QUIETLY(kmr_ctl_vm_refresh(vm));
    for (unsigned i = 0; i < vm->replica_count; i++) {
        const struct kmr_ctl_replica *each = &vm->replicas[i];

        if (each->current && each->intact &&
            strcmp(each->node, vm->node) != 0) {
            node = each->node;
        }
    }
    return node && strcmp(node, vm->node) != 0
               ? kmr_ctl_text("run this command on %s", node)
               : kmr_ctl_text("see: kemarictl status %s", vm->name);
}

/*
 * Returns 0 if the VM could boot here, KMR_CTL_FAILED if the data is wrong,
 * EX_TEMPFAIL for any other obstacle that lasts, or -errno.
 */
static kmr_err ask_about_boot(const struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = SETTLE_TIMEOUT_MS };
    KMR_CTL_VM_AUTO struct kmr_ctl_vm now = { .name = vm->name };
    int err = EX_TEMPFAIL;

    while (err == EX_TEMPFAIL && kmr_ctl_wait_next(&wait)) {
        err = kmr_ctl_client_call(KMR_ARGV("check-replica", vm->name),
                                  KMR_CTL_VM_INSPECT_TIMEOUT_MS, NULL);
        if (err == EX_TEMPFAIL && QUIETLY(kmr_ctl_vm_refresh(&now)) == 0) {
            kmr_ctl_vm_await_hashing(&now, &wait);
        }
    }
    return err;
}

kmr_err kmr_ctl_vm_check_no_writer(const struct kmr_ctl_vm *vm)
{
    /* With replicated disks, a lost QEMU writes only to its own replica. */
    if (vm->replicated || vm->generation == 0) {
        return 0;
    }
    int err = ask_about_boot(vm);

    /* Wrong data is no writer, but any other obstacle may be one. */
    if (err == 0 || err == KMR_CTL_FAILED) {
        return 0;
    }
    return kmr_ctl_fail(-EBUSY, "%s; see: kemarictl status %s",
                        kmr_ctl_last_error(), vm->name);
}

kmr_err kmr_ctl_vm_check_images(struct kmr_ctl_vm *vm)
{
    if (vm->primary[0] && !vm->runs_here) {
        return kmr_ctl_fail(-EREMOTE, "%s runs on %s; run this command on %s",
                            vm->name, vm->primary, vm->primary);
    }
    TRY(require_definition(vm));
    const char *stray =
        kmr_ctl_pair_status_stray_disk(vm->pair, vm->definition->domain);

    /*
     * kemarid answers for the images that the guest has open, so it would not
     * notice that the definition names another one.
     */
    if (vm->runs_here && stray) {
        return kmr_ctl_fail(-ESTALE, "%s could not boot on %s: %s", vm->name,
                            vm->node, stray);
    }
    if (vm->definition->storage == KMR_CTL_STORAGE_REPLICATED &&
        !vm->replicated) {
        TRY(check_first_boot(vm));
    }
    /* kemarid has nothing to say about a VM that it does not know. */
    if (!vm->pair->present) {
        return 0;
    }
    int err = ask_about_boot(vm);

    if (err <= 0) {
        return err;
    }
    const char *advice = advise(vm);

    return kmr_ctl_fail(err == KMR_CTL_FAILED ? -ESTALE : -EBUSY,
                        "%s could not boot on %s: %s; %s", vm->name, vm->node,
                        kmr_ctl_last_error(), advice);
}

kmr_err kmr_ctl_vm_check_data(struct kmr_ctl_vm *vm)
{
    return vm->runs_here ? 0 : kmr_ctl_vm_check_images(vm);
}

/* ---- A command's declared needs ---- */

static kmr_err require_site(struct kmr_ctl_vm *vm)
{
    if (!vm->has_site) {
        TRY(require_config(vm));
        TRY(kmr_ctl_site_record_load(vm->cluster.config, vm->name, &vm->site));
    }
    return kmr_ctl_site_record_require_usable(&vm->site);
}

static kmr_err require_managed(const struct kmr_ctl_vm *vm)
{
    if (vm->resource.managed) {
        return 0;
    }
    if (!vm->has_resource) {
        return kmr_ctl_fail(
            -EBUSY, "%s has no Pacemaker resource; see: kemarictl start --help",
            vm->name);
    }
    auto why = kmr_ctl_pacemaker_explain_unmanaged(
        &vm->cluster,
        kmr_ctl_vm_resource_primitive(vm->cluster.config, vm->name));

    return kmr_ctl_fail(-EBUSY,
                        "Pacemaker does not manage %s: %s; first run: %s",
                        vm->name, why.cause, why.command);
}

kmr_err kmr_ctl_vm_require(struct kmr_ctl_vm *vm, unsigned needs)
{
    const char *name = vm->name;

    if (needs && !vm->pair->present && !vm->has_resource && !vm->definition) {
        return kmr_ctl_fail(-ENOENT,
                            "no such VM: %s; see: kemarictl status --all",
                            kmr_ctl_domain_name(name));
    }
    if ((needs & KMR_CTL_NEEDS_GUEST) && !vm->primary[0]) {
        return kmr_ctl_fail(
            -ESRCH,
            vm->has_resource && !vm->resource.enabled
                ? "%s is not running; first run: kemarictl start %s"
                : "%s is not running; see: kemarictl status %s",
            name, name);
    }
    if (needs & KMR_CTL_NEEDS_RESOURCE) {
        TRY(require_managed(vm));
    }
    if (needs & KMR_CTL_NEEDS_SITE) {
        TRY(require_site(vm));
    }
    if (needs & KMR_CTL_NEEDS_DEFINITION) {
        TRY(require_definition(vm));
    }
    return needs & KMR_CTL_NEEDS_DATA ? kmr_ctl_vm_check_data(vm) : 0;
}

kmr_err kmr_ctl_vm_require_stopped(struct kmr_ctl_vm *vm)
{
    if (vm->primary[0] || vm->resource.enabled || vm->resource.active) {
        return kmr_ctl_fail(-EBUSY, "%s is %s; first run: kemarictl stop %s",
                            vm->name,
                            vm->primary[0] ? "running" : "not stopped",
                            vm->name);
    }
    return kmr_ctl_vm_require(vm,
                              vm->has_resource ? KMR_CTL_NEEDS_RESOURCE : 0);
}
