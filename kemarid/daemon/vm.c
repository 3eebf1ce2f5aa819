/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file manages the table of VMs, and serializes the events for their state
 * machines. The table is bounded: when it is full, the VM that has been dormant
 * longest is evicted.
 */
#include "daemon/vm.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/clock.h"
#include "common/throwaway.h"
#include "core/group.h"
#include "core/text.h"
#include "state/statefile.h"

static int by_activity(const void *a, const void *b)
{
    const struct kmr_vm *const *x = a, *const *y = b;

    return ((*x)->active_ms > (*y)->active_ms) -
           ((*x)->active_ms < (*y)->active_ms);
}

/* Returns a zeroed slot. Returns NULL if no VM can be evicted to get one. */
static struct kmr_vm *allocate_slot(struct kmr_daemon *daemon)
{
    struct kmr_vm *vms[KMR_VMS_MAX], *vm;

    if (daemon->vm_count < KMR_VMS_MAX) {
        /* kmr_vm_forget() leaves its slot behind the used ones. */
        vm = daemon->vms[daemon->vm_count];
        vm = vm ? vm : g_new0(struct kmr_vm, 1);
        daemon->vms[daemon->vm_count++] = vm;
        return vm;
    }
    memcpy(vms, daemon->vms, sizeof(vms));
    qsort(vms, KMR_VMS_MAX, sizeof(vms[0]), by_activity);
    for (unsigned i = 0; i < KMR_VMS_MAX; i++) {
        vm = vms[i];
        /* evict() frees the VM's parts, or returns false if it must stay. */
        if (kmr_pair_is_dormant(&vm->pair) && daemon->hooks->evict(vm)) {
            qb_log(LOG_INFO,
                   "pair %s: stopped VM evicted from kemarid's full VM table "
                   "to make room for another",
                   vm->pair.vm);
            memset(vm, 0, sizeof(*vm));
            return vm;
        }
    }
    return NULL;
}

static GList *find_forgotten(const struct kmr_daemon *daemon, const char *name)
{
    return g_list_find_custom(daemon->forgotten.head, name,
                              (GCompareFunc)strcmp);
}

bool kmr_vm_is_forgotten(const struct kmr_daemon *daemon, const char *name)
{
    return find_forgotten(daemon, name);
}

struct kmr_vm *kmr_vm_lookup(struct kmr_daemon *daemon, const char *name,
                             bool create)
{
    struct kmr_vm *vm;
    GList *forgotten;

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        if (strcmp(daemon->vms[i]->pair.vm, name) == 0) {
            return daemon->vms[i];
        }
    }
    if (!create || !kmr_text_is_name(name) || strlen(name) >= KMR_VM_MAX ||
        (kmr_throwaway_is(name) && kmr_vm_is_forgotten(daemon, name))) {
        return NULL;
    }
    vm = allocate_slot(daemon);
    if (!vm) {
        return NULL;
    }
    if ((forgotten = find_forgotten(daemon, name))) {
        g_free(forgotten->data);
        g_queue_delete_link(&daemon->forgotten, forgotten);
    }
    vm->daemon = daemon;
    vm->active_ms = kmr_now_ms();
    kmr_pair_init(&vm->pair, name, daemon->config.node_name, daemon->boot);
    kmr_vm_configure(vm);
    /* The VM has missed the earlier membership events, so copy their result. */
    vm->pair.quorate = daemon->group.quorate;
    vm->pair.synced = daemon->group.synced;
    vm->pair.consensus.nodes = daemon->group.listed;
    vm->pair.consensus.online = kmr_group_online(&daemon->group);
    daemon->hooks->attach(vm);
    /* If the startup has already read the state files, load this VM now. */
    if (daemon->loaded) {
        daemon->hooks->discovered(vm);
    }
    return vm;
}

void kmr_vm_ignore(struct kmr_daemon *daemon, const char *name)
{
    if (!kmr_vm_lookup(daemon, name, false) &&
        !kmr_vm_is_forgotten(daemon, name)) {
        g_queue_push_head(&daemon->forgotten, g_strdup(name));
        g_free(g_queue_pop_nth(&daemon->forgotten, KMR_VMS_MAX));
    }
}

int kmr_vm_forget(struct kmr_daemon *daemon, const char *name)
{
    g_autofree char *file = g_strconcat(name, ".state", NULL);
    g_autofree char *images = g_strconcat(name, KMR_READ_ONLY_SUFFIX, NULL);
    struct kmr_vm *vm = kmr_vm_lookup(daemon, name, false);

    if (vm && !(kmr_pair_is_dormant(&vm->pair) && daemon->hooks->evict(vm))) {
        return -EBUSY;
    }
    for (unsigned i = 0; vm && i < daemon->vm_count; i++) {
        if (daemon->vms[i] == vm) {
            daemon->vms[i] = daemon->vms[--daemon->vm_count];
            daemon->vms[daemon->vm_count] = memset(vm, 0, sizeof(*vm));
        }
    }
    kmr_vm_ignore(daemon, name);
    kmr_statefile_write(daemon->state_writer, file, NULL);
    g_datalist_remove_data(&daemon->file_texts, file);
    g_datalist_remove_data(&daemon->file_texts, images);
    return 0;
}

/*
 * The effects of a step can cause further events. These are handled before the
 * event loop continues, so that its next callback sees an up-to-date state.
 */
struct deferred_event {
    struct kmr_vm *vm;
    struct kmr_event event;
};

void kmr_vm_step(struct kmr_vm *vm, struct kmr_event *event)
{
    struct kmr_daemon *daemon = vm->daemon;
    struct deferred_event *next;

    if (daemon->stepping) {
        next = g_new(struct deferred_event, 1);
        *next = (struct deferred_event){ vm, *event };
        g_queue_push_tail(&daemon->deferred_events, next);
        return;
    }
    daemon->stepping = true;
    daemon->hooks->step(vm, event);
    while ((next = g_queue_pop_head(&daemon->deferred_events))) {
        daemon->hooks->step(next->vm, &next->event);
        g_free(next);
    }
    daemon->stepping = false;
}

void kmr_vm_step_all(struct kmr_daemon *daemon, const struct kmr_event *event)
{
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        struct kmr_event copy = *event;

        kmr_vm_step(daemon->vms[i], &copy);
    }
}

void kmr_vm_configure(struct kmr_vm *vm)
{
    const struct kmr_config *config = &vm->daemon->config;

    vm->config = kmr_config_for_vm(config, vm->pair.vm, vm->guest_mib);
    vm->pair.timeouts = vm->config.timeouts;
    vm->pair.policy = config->policy;
    vm->pair.spare.permanent = vm->config.spare;
}
