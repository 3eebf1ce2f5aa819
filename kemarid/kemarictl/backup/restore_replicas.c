/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Decides which replicas a restore may give up; see restore_replicas.h. */
#include "kemarictl/backup/restore_replicas.h"

#include <errno.h>
#include <stdio.h>

#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"

#define FORCE_BOOT_TIMEOUT_MS 120000

static bool is_replicated(const struct kmr_ctl_vm *vm)
{
    return vm->definition->storage == KMR_CTL_STORAGE_REPLICATED;
}

/* kemarid cannot select a replica of a VM that it has never started. */
static bool needs_new_origin(const struct kmr_ctl_vm *vm)
{
    return is_replicated(vm) && !vm->replicated &&
           g_strcmp0(vm->definition->origin, vm->node) != 0;
}

kmr_err kmr_ctl_restore_replicas_check_node(const struct kmr_ctl_vm *vm)
{
    /* While the marker is set, no other command could replace a lost origin. */
    if (needs_new_origin(vm) &&
        (!vm->unfinished.enforced || vm->definition->file)) {
        return kmr_ctl_fail(
            -ESTALE,
            "%s has never run here; run the restore on its origin, %s, or "
            "change the origin",
            vm->name, vm->definition->origin);
    }
    return 0;
}

/* `discard` needs a running guest, and `force-boot` a good local replica. */
static kmr_err refuse_diverged(const struct kmr_ctl_vm *vm, const char *node,
                               bool complete)
{
    g_autofree char *choice = NULL;

    if (vm->primary[0]) {
        choice =
            g_strdup_printf(", or on %s: kemarictl discard %s", node, vm->name);
    } else if (complete && !vm->unfinished.kind) {
        choice = g_strdup_printf(", or on %s: kemarictl force-boot %s",
                                 vm->node, vm->name);
    }
    return kmr_ctl_fail(
        -EBUSY,
        "the replica on %s has data of its own, which the restore of %s "
        "would overwrite; move its images aside%s",
        node, vm->name, choice ? choice : "");
}

kmr_err kmr_ctl_restore_replicas_judge(const struct kmr_ctl_vm *vm,
                                       const struct kmr_ctl_replica *own,
                                       GString *losses)
{
    bool complete = own->current && own->intact;
    /* An earlier attempt has kept the local replica, and then changed it. */
    bool begun = strcmp(vm->resource.restoring, vm->node) == 0;

    for (unsigned i = 0; is_replicated(vm) && i < vm->replica_count; i++) {
        const struct kmr_ctl_replica *other = &vm->replicas[i];

        if (strcmp(other->node, vm->node) == 0 || other->empty) {
            continue;
        }
        /* If the newest images are lost, a stale replica is the best one. */
        if (other->current && other->reported && !complete &&
            !(other->unusable && own->intact && !own->empty) &&
            (!own->current || (!begun && (own->empty || other->intact)))) {
            return kmr_ctl_fail(
                -ESTALE,
                "%s lacks the newest data of %s, and so could not keep it; "
                "run the restore on %s",
                vm->node, vm->name, other->node);
        }
        if (other->diverged) {
            return refuse_diverged(vm, other->node, complete);
        }
        if (!complete ||
            (other->current && other->reported && !other->intact)) {
            g_string_append_printf(
                losses,
                other->reported
                    ? "  the replica on %s is overwritten, and NOT kept; it "
                      "may have data that this node lacks\n"
                    : "  the newest data stays on %s, which is offline, and "
                      "will NOT boot again\n",
                other->node);
        }
        if (own->unusable && other->intact && !begun) {
            g_string_append_printf(
                losses, "  to keep that replica, restore on %s instead\n",
                other->node);
        }
    }
    return 0;
}

kmr_err kmr_ctl_restore_replicas_select(struct kmr_ctl_vm *vm, bool partial)
{
    struct kmr_ctl_definition moved = *vm->definition;

    if (vm->replicated) {
        printf("%s: selecting this node's replica\n", vm->name);
        return kmr_ctl_client_call(KMR_ARGV("force-boot", vm->name,
                                            "--accept-data-loss",
                                            partial ? NULL : "--restored"),
                                   FORCE_BOOT_TIMEOUT_MS, NULL);
    }
    moved.origin = vm->node;
    return needs_new_origin(vm)
               ? KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_definition_set,
                                        &moved)
               : 0;
}
