/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps `start` from passing over a repair. See changed_replica.h. */
#include "kemarictl/vm/changed_replica.h"

#include <errno.h>
#include <stdio.h>

#include "core/wire.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/nodes.h"

/* A node whose storage hangs must not delay a boot on another one for long. */
#define INSPECT_TIMEOUT_MS 10000u

json_t *kmr_ctl_changed_replica_node(const char *node, const json_t *request)
{
    const char *name = kmr_ctl_json_str(request, "vm");
    KMR_CTL_VM_AUTO struct kmr_ctl_vm vm = { .name = name };
    const struct kmr_ctl_replica *replica = NULL;

    if (kmr_ctl_json_is(request, "node", node)) {
        /* Only an inspection reads the samples of a block device. */
        QUIETLY(kmr_ctl_client_call(KMR_ARGV("check-replica", name),
                                    INSPECT_TIMEOUT_MS, NULL));
        QUIETLY(kmr_ctl_vm_refresh(&vm));
        replica = kmr_ctl_vm_replica(&vm, node);
    }
    return json_pack("{s:s}", "out",
                     replica && replica->changed ? replica->text : "");
}

/* An older kemarid does not answer a task that it does not know. */
static bool can_inspect(const struct kmr_ctl_vm *vm, const char *node)
{
    const struct kmr_info_member *member =
        KMR_INFO_FIND(vm->status->members, name, node);

    return member && member->responsive && member->protocol >= KMR_WIRE_IMAGES;
}

/* Returns the description of a changed replica to g_free(), or else "". */
static char *find_change(const struct kmr_ctl_vm *vm,
                         const struct kmr_ctl_replica *replica)
{
    json_auto_t *request = json_pack("{s:s}", "vm", vm->name);
    char *text = NULL;

    if (replica->current && can_inspect(vm, replica->node) &&
        QUIETLY(kmr_ctl_nodes_run_on(replica->node, "changed-replica", request,
                                     &text)) == 0) {
        return text;
    }
    return g_strdup(replica->changed ? replica->text : "");
}

kmr_err kmr_ctl_changed_replica_check(const struct kmr_ctl_vm *vm)
{
    const char *changed_node = NULL;
    const char *other_node = NULL;
    g_autofree char *change = NULL;

    /* Without a resource, the record may be that of an earlier VM. */
    if (!vm->has_resource || vm->primary[0]) {
        return 0;
    }
    for (unsigned i = 0; i < vm->replica_count; i++) {
        const struct kmr_ctl_replica *replica = &vm->replicas[i];
        g_autofree char *text = find_change(vm, replica);

        if (!replica->current && *text) {
            printf("Note: %s. It is stale, and does not boot.\n", text);
        } else if (replica->current && !*text) {
            other_node = replica->node;
        } else if (replica->current && !change) {
            changed_node = replica->node;
            change = g_steal_pointer(&text);
        }
    }
    if (!changed_node || !other_node) {
        return 0;
    }
    return kmr_ctl_fail(
        -ESTALE,
        "%s. To boot %s with that change, run on %s: kemarictl force-boot %s. "
        "To give the change up, run that on %s",
        change, vm->name, changed_node, vm->name, other_node);
}
