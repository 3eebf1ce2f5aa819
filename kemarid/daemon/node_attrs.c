/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file publishes each VM's promotion score and status as Pacemaker node
 * attributes. Every change is a write to the CIB, so updates are delayed and
 * numbers are rounded.
 */
#include "daemon/node_attrs.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "cluster/attr.h"
#include "common/child.h"
#include "common/clock.h"
#include "common/config.h"
#include "common/loop.h"
#include "core/ocf.h"
#include "core/pair_timing.h"
#include "core/vm_state.h"
#include "daemon/disk_report.h"
#include "daemon/status.h"

/*
 * Writing attributes takes CPU time that a takeover needs. So an update waits
 * until the phase has been stable for DELAY_MS, but at most DELAY_MAX_MS.
 */
#define DELAY_MS 250u
#define DELAY_MAX_MS 1500u
#define PURGE_DELAY_MS 60000u /* from a deletion to purge_empty_attrs() */

/*
 * Each write aborts Pacemaker's transition, and each VM makes the next one
 * slower to compute. After a node failure, thirty VMs would overload the DC. So
 * a node with more than a few VMs writes their status in rounds.
 */
#define FEW_VMS 3u
#define ROUND_MS_PER_VM 500u
#define ROUND_MAX_MS 15000u

struct kmr_node_attrs {
    struct kmr_timer round; /* delays the status further */
    struct kmr_timer timer; /* delays the next update */
    uint64_t since_ms;      /* when that update was first scheduled */
    bool needs_purge;       /* Attributes are set that the VM lacks at rest. */
    bool has_state;         /* kemari-VM-state is set. */
    bool has_disks;         /* kemari-VM-disks is set. */
    bool has_spare;         /* kemari-VM-spare is set. */
    struct kmr_inst owner;  /* at the last update */
};

/*
 * Truncates `value`, reduces it to printable ASCII, and passes it to `write`.
 */
static void write_attr(struct kmr_daemon *daemon, const char *name,
                       const char *value,
                       int (*write)(struct kmr_attr *, const char *,
                                    const char *))
{
    char text[KMR_ATTR_VALUE_MAX];
    size_t len = 0;

    if (!daemon->attr) {
        return;
    }
    for (; value && value[len] && len + 1 < sizeof(text); len++) {
        unsigned char c = (unsigned char)value[len];

        text[len] = c < ' ' || c > '~' ? '?' : (char)c;
    }
    text[len] = '\0';
    write(daemon->attr, name, value ? text : NULL);
}

void kmr_node_attrs_set_later(struct kmr_daemon *daemon, const char *name,
                              const char *value)
{
    write_attr(daemon, name, value, kmr_attr_set_later);
}

static void set_attr(struct kmr_vm *vm, const char *suffix, const char *value)
{
    char name[KMR_ATTR_NAME_MAX];

    if (snprintf(name, sizeof(name), "kemari-%s-%s", vm->pair.vm, suffix) <
        (int)sizeof(name)) {
        write_attr(vm->daemon, name, value, kmr_attr_set);
    }
}

static void on_purged(const struct kmr_child_result *result, void *user)
{
    (void)user;
    if (result->end != KMR_CHILD_EXITED || result->code != 0) {
        qb_log(LOG_INFO, "cannot purge empty node attributes: cibadmin: %s",
               result->err);
    }
}

static bool is_stopped(const struct kmr_vm *vm)
{
    return vm->pair.want == KMR_WANT_STOPPED &&
           !kmr_phase_has_qemu(vm->pair.phase);
}

/*
 * Pacemaker 2.1.5 keeps deleted attributes with an empty value, and crm_mon
 * shows them even for a deleted VM. This function removes them. It writes to
 * the CIB's status section, so it must not run while Pacemaker restarts a VM.
 */
static void purge_empty_attrs(void *data)
{
    struct kmr_daemon *daemon = data;
    char xpath[KMR_CONFIG_TEXT_MAX + 128];
    const char *argv[] = { "cibadmin", "--delete-all", "--force",
                           "--xpath",  xpath,          NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = KMR_ATTR_TIMEOUT_MS,
                                   .out_max = 256 };
    bool any_at_rest = false;
    int err;

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        const struct kmr_vm *vm = daemon->vms[i];

        any_at_rest |=
            is_stopped(vm) || vm->pair.consensus.record.mode == KMR_MODE_PAIRED;
    }
    if (!any_at_rest) {
        return;
    }
    snprintf(xpath, sizeof(xpath),
             "//node_state[@uname='%s']//nvpair[@value='' and "
             "starts-with(@name,'kemari-')]",
             daemon->config.node_name);
    err = kmr_child_start(&spec, on_purged, daemon, NULL);
    if (err) {
        qb_log(LOG_INFO, "cannot purge empty node attributes: cibadmin: %s",
               strerror(-err));
    }
}

/* Purges once no VM has been stopped or become protected for a while. */
static void schedule_purge(struct kmr_vm *vm)
{
    if (vm->attrs->needs_purge) {
        vm->attrs->needs_purge = false;
        kmr_timer_start(&vm->daemon->purge_timer, PURGE_DELAY_MS,
                        purge_empty_attrs, vm->daemon);
    }
}

/* The lag is rounded up to a power of ten, which limits the CIB writes. */
static void publish_spare(struct kmr_vm *vm,
                          const struct kmr_spare_status *spare)
{
    const char *state = spare ? kmr_status_spare_state(spare) : NULL;
    g_autofree char *text = NULL;
    uint64_t bound_s = 10;

    if (state && spare->connected && spare->percent < 100) {
        text = g_strdup_printf("%s: %s %d%%", spare->choice.node, state,
                               spare->percent / 10 * 10);
    } else if (state && spare->connected) {
        while (bound_s <= spare->lag_ms / 1000) {
            bound_s *= 10;
        }
        text = g_strdup_printf("%s: %s, lag under %" PRIu64 "s",
                               spare->choice.node, state, bound_s);
    } else if (state) {
        text = g_strdup_printf("%s: %s", spare->choice.node, state);
    }
    set_attr(vm, "spare", text);
    vm->attrs->needs_purge |= vm->attrs->has_spare && !text;
    vm->attrs->has_spare = text != NULL;
}

static void delete_state(struct kmr_vm *vm)
{
    publish_spare(vm, NULL);
    set_attr(vm, "state", NULL);
    set_attr(vm, "peer", NULL);
    set_attr(vm, "lag", NULL);
    set_attr(vm, "reason", NULL);
    vm->attrs->needs_purge |= vm->attrs->has_state;
    vm->attrs->has_state = false;
    schedule_purge(vm);
}

/* Publishes the VM's state as the cluster sees it, and not the local phase. */
static void publish_state(struct kmr_vm *vm, const struct kmr_status_view *view)
{
    const struct kmr_pair *pair = &vm->pair;
    char state[64];

    /* Steps of 10 % limit the number of CIB writes. */
    if (view->state == KMR_VM_STATE_MIGRATING) {
        snprintf(state, sizeof(state), "migrating %u%%",
                 view->source->progress / 10 * 10);
    } else if (pair->phase == KMR_PHASE_SYNCING) {
        snprintf(state, sizeof(state), "syncing %u%%",
                 view->local.progress / 10 * 10);
    } else {
        snprintf(state, sizeof(state), "%s", kmr_vm_state_text(view->state));
    }
    set_attr(vm, "state", state);
    vm->attrs->has_state = true;
}

/* Publishes the state of the local replica. A NULL `view` deletes it. */
static void publish_disks(struct kmr_vm *vm, const struct kmr_status_view *view)
{
    char text[KMR_REASON_MAX];

    if (view) {
        kmr_disk_report_attribute(vm, view, text, sizeof(text));
        set_attr(vm, "disks", text);
    } else if (vm->attrs->has_disks) {
        set_attr(vm, "disks", NULL);
        vm->attrs->needs_purge = true;
    }
    vm->attrs->has_disks = view != NULL;
}

static int32_t score_of(const struct kmr_vm *vm)
{
    int32_t score = kmr_ocf_promotion_score(&vm->pair);

    return score == KMR_SCORE_NONE ? KMR_ATTR_SCORE_NONE : score;
}

bool kmr_node_attrs_score_is_pending(const struct kmr_vm *vm)
{
    return vm->daemon->attr && vm->daemon->group.joined && vm->resource[0] &&
           kmr_attr_score_is_pending(vm->daemon->attr, vm->resource,
                                     score_of(vm));
}

/*
 * Writes the VM's kemari-VM-* attributes. They are deleted while the VM is
 * stopped on this node. To keep crm_mon short, a protected VM has its state
 * only on the primary's node.
 */
static void publish_status(void *data)
{
    struct kmr_vm *vm = data;
    const struct kmr_pair *pair = &vm->pair;
    const char *reason = kmr_pair_reason(pair);
    struct kmr_status_view view;
    char lag[64];

    if (!vm->daemon->attr || !vm->daemon->group.joined) {
        return;
    }
    if (is_stopped(vm)) {
        publish_disks(vm, NULL);
        delete_state(vm);
        return;
    }
    kmr_status_get_view(vm, &view);
    publish_disks(vm, pair->consensus.record.replicated ? &view : NULL);
    if (view.state != KMR_VM_STATE_PROTECTED) {
        vm->attrs->needs_purge = true;
    } else if (view.best == &view.local) {
        schedule_purge(vm);
    } else {
        delete_state(vm);
        return;
    }
    publish_state(vm, &view);
    publish_spare(vm, &view.local.spare);
    set_attr(vm, "peer", pair->peer_node[0] ? pair->peer_node : NULL);
    if (pair->phase == KMR_PHASE_PROTECTED) {
        /* The idle time between two checkpoints does not count as lag. */
        uint64_t idle_ms =
            MIN(view.local.lag_ms, vm->config.checkpoint_interval_ms);

        snprintf(lag, sizeof(lag), "%" PRIu64 "s",
                 (view.local.lag_ms - idle_ms) / 1000);
        set_attr(vm, "lag", lag);
    } else {
        set_attr(vm, "lag", NULL);
    }
    if (pair->phase == KMR_PHASE_PROTECTED && view.local.throttle > 0) {
        /* The percentage is left out, because it changes too often. */
        reason = "overload: the guest is throttled because it dirties "
                 "memory faster than it can be replicated";
    }
    set_attr(vm, "reason", reason[0] ? reason : NULL);
}

/* Rounds follow the wall clock, so that those of all nodes coincide. */
static unsigned next_round_in_ms(const struct kmr_daemon *daemon)
{
    unsigned round_ms = MIN(daemon->vm_count * ROUND_MS_PER_VM, ROUND_MAX_MS);

    return round_ms - (unsigned)(g_get_real_time() / 1000 % round_ms);
}

/* After a takeover, the guest's first replies come before the status. */
static unsigned status_delay_ms(struct kmr_vm *vm)
{
    const struct kmr_inst *owner = &vm->pair.consensus.record.owner;
    bool moved = strcmp(vm->attrs->owner.node, owner->node) != 0;

    vm->attrs->owner = *owner;
    return MAX(moved ? KMR_SETTLE_MS - DELAY_MS : 0,
               vm->daemon->vm_count > FEW_VMS ? next_round_in_ms(vm->daemon)
                                              : 0);
}

/* Pacemaker decides by the promotion score, so that never waits longer. */
static void publish(void *data)
{
    struct kmr_vm *vm = data;
    unsigned delay_ms = status_delay_ms(vm);

    if (vm->daemon->attr && vm->daemon->group.joined && vm->resource[0]) {
        kmr_attr_set_score(vm->daemon->attr, vm->resource, score_of(vm));
    }
    if (is_stopped(vm) || (!delay_ms && !vm->attrs->round.due_ms)) {
        publish_status(vm);
    } else if (!vm->attrs->round.due_ms) {
        kmr_timer_start(&vm->attrs->round, delay_ms, publish_status, vm);
    }
}

void kmr_node_attrs_schedule(struct kmr_vm *vm, bool postpone)
{
    uint64_t now_ms = kmr_now_ms();

    /* A running timer restarts only for `postpone`, within DELAY_MAX_MS. */
    if (!vm->attrs->timer.due_ms) {
        vm->attrs->since_ms = now_ms;
    } else if (!postpone ||
               now_ms + DELAY_MS > vm->attrs->since_ms + DELAY_MAX_MS) {
        return;
    }
    kmr_timer_start(&vm->attrs->timer, DELAY_MS, publish, vm);
}

void kmr_node_attrs_attach(struct kmr_vm *vm)
{
    vm->attrs = g_new0(struct kmr_node_attrs, 1);
}

void kmr_node_attrs_detach(struct kmr_vm *vm)
{
    kmr_timer_stop(&vm->attrs->timer);
    kmr_timer_stop(&vm->attrs->round);
    g_clear_pointer(&vm->attrs, g_free);
}
