/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <stdlib.h>
#include <string.h>

#include <uuid/uuid.h>

#include "core/text.h"

/* What every part needs: the VMs, and the door to their steps. */

void kmr_new_uuid(char ret_uuid[KMR_UUID_MAX])
{
    uuid_t uuid;

    uuid_generate_random(uuid);
    uuid_unparse_lower(uuid, ret_uuid);
}

static int by_activity(const void *a, const void *b)
{
    const struct kmr_vm *const *x = a, *const *y = b;

    return ((*x)->active_ms > (*y)->active_ms) -
           ((*x)->active_ms < (*y)->active_ms);
}

/* Returns a free slot, or that of the VM that is dormant longest, or NULL. */
static struct kmr_vm *take_slot(struct kmr_daemon *shell)
{
    struct kmr_vm *vms[KMR_VMS_MAX], *vm;

    if (shell->vm_count < KMR_VMS_MAX) {
        vm = g_new0(struct kmr_vm, 1);
        vm->index = shell->vm_count++;
        shell->vms[vm->index] = vm;
        return vm;
    }
    memcpy(vms, shell->vms, sizeof(vms));
    qsort(vms, KMR_VMS_MAX, sizeof(vms[0]), by_activity);
    for (unsigned i = 0; i < KMR_VMS_MAX; i++) {
        unsigned index = vms[i]->index;

        vm = vms[i];
        if (kmr_pair_is_dormant(&vm->pair) && shell->hooks->forget(vm)) {
            memset(vm, 0, sizeof(*vm));
            vm->index = index;
            return vm;
        }
    }
    return NULL;
}

struct kmr_vm *kmr_vm_lookup(struct kmr_daemon *shell, const char *name,
                             bool create)
{
    struct kmr_vm *vm;

    for (unsigned i = 0; i < shell->vm_count; i++) {
        if (strcmp(shell->vms[i]->pair.vm, name) == 0) {
            return shell->vms[i];
        }
    }
    if (!create || !kmr_text_is_name(name) || strlen(name) >= KMR_VM_MAX) {
        return NULL;
    }
    vm = take_slot(shell);
    if (!vm) {
        return NULL;
    }
    vm->shell = shell;
    vm->active_ms = kmr_now_ms();
    kmr_pair_init(&vm->pair, name, shell->config.node_name, shell->boot);
    vm->pair.timeouts = shell->config.timeouts;
    vm->pair.policy = shell->config.policy;
    vm->pair.quorate = shell->group.quorate;
    vm->pair.synced = shell->group.synced;
    vm->pair.consensus.nodes = shell->group.listed;
    vm->pair.consensus.online = kmr_group_online(&shell->group);
    if (shell->loaded) {
        shell->hooks->met(vm);
    }
    return vm;
}

/* An event that a step's own effects caused. It comes before the next letter of
 * the inbox, because that letter is judged by the pair's state. */
struct waiting {
    struct kmr_vm *vm;
    struct kmr_event event;
};

void kmr_vm_step(struct kmr_vm *vm, struct kmr_event *event)
{
    static GQueue waiting;
    static bool stepping;
    struct waiting *next;

    if (stepping) {
        next = g_new(struct waiting, 1);
        *next = (struct waiting){ vm, *event };
        g_queue_push_tail(&waiting, next);
        return;
    }
    stepping = true;
    vm->shell->hooks->turn(vm, event);
    while ((next = g_queue_pop_head(&waiting))) {
        vm->shell->hooks->turn(next->vm, &next->event);
        g_free(next);
    }
    stepping = false;
}

void kmr_vm_step_all(struct kmr_daemon *shell, const struct kmr_event *ev)
{
    for (unsigned i = 0; i < shell->vm_count; i++) {
        struct kmr_event event = *ev;

        kmr_vm_step(shell->vms[i], &event);
    }
}
