/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps `start` from passing over a repair. See changed_replica.h. */
#include "kemarictl/vm/changed_replica.h"

#include <errno.h>
#include <stdio.h>

#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/task.h"

/* A node whose storage hangs must not delay a boot on another one for long. */
#define INSPECT_TIMEOUT_MS 10000u

/* `text` describes the replica if it was changed, and is otherwise "". */
#define CHANGE_REQUEST(X, OPTIONAL) X(vm, TEXT)
#define CHANGE_REPLY(X, OPTIONAL) \
    X(text, TEXT)                 \
    X(is_lost, BOOL)
KMR_CTL_TASK(change, CHANGE_REQUEST, CHANGE_REPLY, .name = "changed-replica",
             .since = KMR_CTL_SINCE_0_4);

bool kmr_ctl_changed_replica_is_lost(const struct kmr_info_replica *replica)
{
    if (!replica) {
        return false;
    }
    /* kemarid boots only an intact replica, whatever the damage is. */
    return replica->unusable || replica->half_restored ||
           !(replica->intact || replica->changed || replica->open);
}

/* Returns what the status of `vm` says about the replica on `node`. */
static struct change_reply describe(const struct kmr_ctl_vm *vm,
                                    const char *node)
{
    const struct kmr_ctl_replica *replica = kmr_ctl_vm_replica(vm, node);

    if (!replica) {
        return (struct change_reply){ .text = "" };
    }
    return (struct change_reply){
        .text = replica->changed ? kmr_ctl_text("%s", replica->text) : "",
        .is_lost = kmr_ctl_changed_replica_is_lost(
            KMR_INFO_FIND(vm->pair->replicated_disks.replicas, node, node)),
    };
}

static kmr_err change_run(const struct change_request *request,
                          struct change_reply *reply)
{
    KMR_CTL_VM_AUTO struct kmr_ctl_vm vm = { .name = request->vm };

    /* Only an inspection reads the samples of a block device. */
    QUIETLY(kmr_ctl_client_call(KMR_ARGV("check-replica", vm.name),
                                INSPECT_TIMEOUT_MS, NULL));
    TRY(kmr_ctl_vm_refresh(&vm));
    *reply = describe(&vm, kmr_ctl_task_node());
    return 0;
}

static struct change_reply find_change(const struct kmr_ctl_vm *vm,
                                       const struct kmr_ctl_replica *replica)
{
    const struct kmr_info_member *member =
        KMR_INFO_FIND(vm->status->members, name, replica->node);
    struct change_request request = { .vm = vm->name };
    struct change_reply reply;

    /*
     * kemarid's status may not show the change yet, so its node inspects a
     * current replica. If that is not possible, the status has to do.
     */
    if (replica->current && member && member->responsive &&
        QUIETLY(KMR_CTL_CALL(change, replica->node, &request, &reply)) == 0) {
        return reply;
    }
    return describe(vm, replica->node);
}

kmr_err kmr_ctl_changed_replica_check(const struct kmr_ctl_vm *vm)
{
    const char *changed_node = NULL;
    const char *other_node = NULL; /* Its replica is current and unchanged. */
    const char *change = NULL;

    /* Without a resource, the record may be that of an earlier VM. */
    if (!vm->has_resource || vm->primary[0]) {
        return 0;
    }
    for (unsigned i = 0; i < vm->replica_count; i++) {
        const struct kmr_ctl_replica *replica = &vm->replicas[i];
        struct change_reply found = find_change(vm, replica);
        const char *text = found.text;

        if (!replica->current && *text) {
            printf("Note: %s. It is stale, and does not boot.\n", text);
        } else if (replica->current && !*text && !found.is_lost) {
            other_node = replica->node;
        } else if (replica->current && *text && !change) {
            changed_node = replica->node;
            change = text;
        }
    }
    /* A boot passes over a change only if another replica can boot. */
    if (!changed_node || !other_node) {
        return 0;
    }
    return kmr_ctl_fail(
        -ESTALE,
        "%s. To boot %s with that change, run on %s: kemarictl force-boot %s. "
        "To give the change up, run that on %s",
        change, vm->name, changed_node, vm->name, other_node);
}
