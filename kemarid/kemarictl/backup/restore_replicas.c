/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Decides which replicas a restore may give up; see restore_replicas.h. */
#include "kemarictl/backup/restore_replicas.h"

#include <errno.h>
#include <stdio.h>

#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/task.h"

#define FORCE_BOOT_TIMEOUT_MS 120000

/* kemarid cannot select a replica of a VM that it has never started. */
static bool needs_new_origin(const struct kmr_ctl_vm *vm)
{
    return vm->definition->domain->replicated && !vm->replicated &&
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

kmr_err kmr_ctl_restore_replicas_check_writer(const struct kmr_ctl_vm *vm)
{
    const char *node = vm->pair->lost_writer;

    if (*node) {
        return kmr_ctl_fail(
            -EBUSY,
            "%s ran %s, and is not confirmed dead; bring it "
            "back, or turn it off and run: pcs stonith confirm %s",
            node, vm->name, node);
    }
    return 0;
}

static bool is_complete(const struct kmr_ctl_replica *replica)
{
    return replica->current && replica->intact;
}

/* `discard` needs a running guest, and `force-boot` a good local replica. */
static kmr_err refuse_diverged(const struct kmr_ctl_vm *vm,
                               const struct kmr_ctl_replica *own,
                               const char *node)
{
    const char *choice = "";

    if (vm->primary[0]) {
        choice =
            kmr_ctl_text(", or on %s: kemarictl discard %s", node, vm->name);
    } else if (is_complete(own) && !vm->unfinished.kind) {
        choice = kmr_ctl_text(", or on %s: kemarictl force-boot %s", vm->node,
                              vm->name);
    }
    return kmr_ctl_fail(
        -EBUSY,
        "the replica on %s has data of its own, which the restore of %s "
        "would overwrite; move its images aside%s",
        node, vm->name, choice);
}

/* With `begun`, an earlier attempt has kept `own`, and then changed it. */
static bool is_better(const struct kmr_ctl_replica *other,
                      const struct kmr_ctl_replica *own, bool begun)
{
    if (!other->current || !other->reported || is_complete(own)) {
        return false;
    }
    /* If the newest images are lost, a stale replica is the best one. */
    if (other->unusable && own->intact && !own->empty) {
        return false;
    }
    return !own->current || (!begun && (own->empty || other->intact));
}

static const char *describe_loss(const struct kmr_ctl_replica *other)
{
    if (!other->reported) {
        return kmr_ctl_text("  the newest data stays on %s, which is offline, "
                            "and will NOT boot again",
                            other->node);
    }
    return kmr_ctl_text("  the replica on %s is overwritten, and NOT kept; it "
                        "may have data that this node lacks",
                        other->node);
}

kmr_err kmr_ctl_restore_replicas_judge(const struct kmr_ctl_vm *vm,
                                       const struct kmr_ctl_replica *own,
                                       const char ***losses)
{
    bool begun = g_str_equal(vm->resource.restoring, vm->node);

    if (!vm->definition->domain->replicated) {
        return 0;
    }
    for (unsigned i = 0; i < vm->replica_count; i++) {
        const struct kmr_ctl_replica *other = &vm->replicas[i];

        if (g_str_equal(other->node, vm->node) || other->empty) {
            continue;
        }
        if (is_better(other, own, begun)) {
            return kmr_ctl_fail(
                -ESTALE,
                "%s lacks the newest data of %s, and so could not keep it; "
                "run the restore on %s",
                vm->node, vm->name, other->node);
        }
        if (other->diverged) {
            return refuse_diverged(vm, own, other->node);
        }
        if (!is_complete(own) ||
            (other->current && other->reported && !other->intact)) {
            KMR_CTL_APPEND(*losses, describe_loss(other));
        }
        if (own->unusable && other->intact && !begun) {
            KMR_CTL_APPEND(
                *losses,
                kmr_ctl_text("  to keep that replica, restore on %s instead",
                             other->node));
        }
    }
    return 0;
}

/* The view's definition is older than the new generation ID. */
static kmr_err set_origin(xmlNode *config, const struct kmr_ctl_vm *vm)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;

    TRY(kmr_ctl_definition_load(config, vm->name, &definition));
    g_free(definition->origin);
    definition->origin = g_strdup(vm->node);
    return kmr_ctl_definition_set(config, definition);
}

kmr_err kmr_ctl_restore_replicas_select(struct kmr_ctl_vm *vm, bool partial)
{
    if (vm->replicated) {
        printf("%s: selecting this node's replica\n", vm->name);
        return kmr_ctl_client_call(KMR_ARGV("force-boot", vm->name,
                                            "--accept-data-loss",
                                            partial ? NULL : "--restored"),
                                   FORCE_BOOT_TIMEOUT_MS, NULL);
    }
    return needs_new_origin(vm)
               ? KMR_CTL_CLUSTER_CHANGE(&vm->cluster, set_origin, vm)
               : 0;
}
