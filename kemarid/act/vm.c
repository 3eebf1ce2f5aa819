/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "act/shell.h"

#include <stdlib.h>
#include <string.h>

#include <qb/qbdefs.h>
#include <qb/qblog.h>
#include <uuid/uuid.h>

#include "core/text.h"

/* What every part needs: the VMs, clocks, timers, and the inbox: an event waits
 * there until the step before it has carried out all of its effects. */

void kmr_new_uuid(char ret_uuid[KMR_UUID_MAX])
{
    uuid_t uuid;

    uuid_generate_random(uuid);
    uuid_unparse_lower(uuid, ret_uuid);
}

int kmr_shell_timer(struct kmr_shell *shell, uint64_t ms, void *data,
                    void (*fn)(void *), qb_loop_timer_handle *ret_timer)
{
    return qb_loop_timer_add(shell->loop, QB_LOOP_HIGH, ms * QB_TIME_NS_IN_MSEC,
                             data, fn, ret_timer);
}

struct kmr_vm *kmr_shell_vm(struct kmr_shell *shell, const char *name,
                            bool create)
{
    struct kmr_vm *vm;

    for (unsigned i = 0; i < shell->vm_count; i++) {
        if (strcmp(shell->vms[i]->pair.vm, name) == 0) {
            return shell->vms[i];
        }
    }
    if (!create || shell->vm_count == KMR_VMS_MAX || !kmr_text_is_name(name) ||
        strlen(name) >= KMR_VM_MAX) {
        return NULL;
    }
    vm = calloc(1, sizeof(*vm));
    if (!vm) {
        return NULL;
    }
    vm->shell = shell;
    strcpy(vm->pid_text, "?"); /* what an earlier kemarid wrote */
    vm->health_said = true;    /* it may have */
    kmr_pair_init(&vm->pair, name, shell->config.node_name, shell->boot);
    vm->pair.limits = shell->config.limits;
    vm->pair.policy = shell->config.policy;
    vm->pair.quorate = shell->group.quorate;
    vm->pair.synced = shell->group.synced;
    vm->pair.agreed.nodes = shell->group.listed;
    vm->pair.agreed.there = kmr_group_there(&shell->group);
    shell->vms[shell->vm_count++] = vm;
    vm->unread = true;
    if (shell->loaded) {
        shell->hooks->met(vm);
    }
    return vm;
}

/* ---- the inbox ---- */

/* An event that a step's own effects caused. */
struct kmr_waiting {
    struct kmr_waiting *next;
    struct kmr_vm *vm;
    struct kmr_event event;
};

static void wait_for_turn(struct kmr_vm *vm, const struct kmr_event *event)
{
    struct kmr_waiting **last = &vm->shell->waiting;
    struct kmr_waiting *it = calloc(1, sizeof(*it));

    if (!it) {
        qb_log(LOG_CRIT, "out of memory");
        abort();
    }
    it->vm = vm;
    it->event = *event;
    while (*last) {
        last = &(*last)->next;
    }
    *last = it;
}

void kmr_shell_step(struct kmr_vm *vm, struct kmr_event *event)
{
    struct kmr_shell *shell = vm->shell;

    if (shell->stepping) {
        wait_for_turn(vm, event);
        return;
    }
    shell->stepping = true;
    shell->hooks->turn(vm, event);
    while (shell->waiting) {
        struct kmr_waiting *it = shell->waiting;

        shell->waiting = it->next;
        shell->hooks->turn(it->vm, &it->event);
        free(it);
    }
    shell->stepping = false;
}

void kmr_shell_step_all(struct kmr_shell *shell, const struct kmr_event *ev)
{
    for (unsigned i = 0; i < shell->vm_count; i++) {
        struct kmr_event event = *ev;

        kmr_shell_step(shell->vms[i], &event);
    }
}
