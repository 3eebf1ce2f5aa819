/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "act/shell.h"

#include <stdlib.h>
#include <string.h>

#include <qb/qbdefs.h>
#include <qb/qblog.h>
#include <uuid/uuid.h>

#include "core/text.h"

/* What every part needs: the VMs, timers, and the inbox: an event waits
 * there until the step before it has carried out all of its effects. */

/* Without an event or a deadline a pair would wait for ever. The next kemarid
 * adopts it. */
static _Noreturn void out_of_memory(void)
{
    qb_log(LOG_CRIT, "out of memory");
    abort();
}

void kmr_new_uuid(char ret_uuid[KMR_UUID_MAX])
{
    uuid_t uuid;

    uuid_generate_random(uuid);
    uuid_unparse_lower(uuid, ret_uuid);
}

static void on_timer(void *data)
{
    struct kmr_timer *timer = data;

    timer->due_ms = 0;
    timer->fn(timer->data);
}

void kmr_timer_stop(struct kmr_shell *shell, struct kmr_timer *timer)
{
    if (timer->due_ms != 0) {
        qb_loop_timer_del(shell->loop, timer->handle);
        timer->due_ms = 0;
    }
}

void kmr_timer_in(struct kmr_shell *shell, struct kmr_timer *timer, uint64_t ms,
                  void (*fn)(void *), void *data)
{
    kmr_timer_stop(shell, timer);
    *timer = (struct kmr_timer){ .due_ms = kmr_now_ms() + ms,
                                 .fn = fn,
                                 .data = data };
    if (qb_loop_timer_add(shell->loop, QB_LOOP_HIGH, ms * QB_TIME_NS_IN_MSEC,
                          timer, on_timer, &timer->handle) != 0) {
        out_of_memory();
    }
}

void kmr_timer_at(struct kmr_shell *shell, struct kmr_timer *timer,
                  uint64_t due_ms, uint64_t least_ms, void (*fn)(void *),
                  void *data)
{
    uint64_t now_ms = kmr_now_ms();

    if (due_ms == 0) {
        kmr_timer_stop(shell, timer);
    } else if (due_ms != timer->due_ms) {
        kmr_timer_in(shell, timer, QB_MAX(due_ms, now_ms + least_ms) - now_ms,
                     fn, data);
        timer->due_ms = due_ms;
    }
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
    vm->index = shell->vm_count;
    kmr_pair_init(&vm->pair, name, shell->config.node_name, shell->boot);
    vm->pair.limits = shell->config.limits;
    vm->pair.policy = shell->config.policy;
    vm->pair.quorate = shell->group.quorate;
    vm->pair.synced = shell->group.synced;
    vm->pair.agreed.nodes = shell->group.listed;
    vm->pair.agreed.there = kmr_group_there(&shell->group);
    shell->vms[shell->vm_count++] = vm;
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

static struct kmr_waiting *waiting; /* the oldest first */
static bool stepping;

static void wait_for_turn(struct kmr_vm *vm, const struct kmr_event *event)
{
    struct kmr_waiting **last = &waiting;
    struct kmr_waiting *it = calloc(1, sizeof(*it));

    if (!it) {
        out_of_memory();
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

    if (stepping) {
        wait_for_turn(vm, event);
        return;
    }
    stepping = true;
    shell->hooks->turn(vm, event);
    while (waiting) {
        struct kmr_waiting *it = waiting;

        waiting = it->next;
        shell->hooks->turn(it->vm, &it->event);
        free(it);
    }
    stepping = false;
}

void kmr_shell_step_all(struct kmr_shell *shell, const struct kmr_event *ev)
{
    for (unsigned i = 0; i < shell->vm_count; i++) {
        struct kmr_event event = *ev;

        kmr_shell_step(shell->vms[i], &event);
    }
}
