/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <qb/qbdefs.h>
#include <qb/qblog.h>

#include "core/text.h"

/* What Pacemaker and `crm_mon -A` are told of each VM. */

/* Writing the attributes takes CPU that a takeover needs. So we wait until the
 * pair has been calm for the shorter time, but at most the longer one. */
#define KMR_PUBLISH_MS 250u
#define KMR_PUBLISH_MAX_MS 1500u
#define KMR_SWEEP_MS 60000u /* from a VM's end to that of its attributes */

static struct attributes {
    struct kmr_timer timer;
    uint64_t since_ms; /* when the timer was first set */
    bool state_said;   /* the attribute of its state is set */
    bool disks_said;
} per_vm[KMR_VMS_MAX];
static struct kmr_timer sweep_timer;

static void write_attr(struct kmr_daemon *shell, const char *name,
                       const char *value,
                       int (*write)(struct kmr_attr *, const char *,
                                    const char *))
{
    char text[KMR_ATTR_VALUE_MAX];
    size_t len = 0;

    if (!shell->attr) {
        return;
    }
    for (; value && value[len] && len + 1 < sizeof(text); len++) {
        unsigned char c = (unsigned char)value[len];

        text[len] = c < ' ' || c > '~' ? '?' : (char)c;
    }
    text[len] = '\0';
    write(shell->attr, name, value ? text : NULL);
}

void kmr_node_attrs_set_later(struct kmr_daemon *shell, const char *name,
                              const char *value)
{
    write_attr(shell, name, value, kmr_attr_set_later);
}

static void set_attr(struct kmr_vm *vm, const char *what, const char *value)
{
    char name[KMR_ATTR_NAME_MAX];

    if (snprintf(name, sizeof(name), "kemari-%s-%s", vm->pair.vm, what) <
        (int)sizeof(name)) {
        write_attr(vm->shell, name, value, kmr_attr_set);
    }
}

static void swept(const struct kmr_child_result *result, void *user)
{
    (void)user;
    if (result->end != KMR_CHILD_EXITED || result->code != 0) {
        qb_log(LOG_INFO, "cibadmin: %s", result->err);
    }
}

static bool is_over(const struct kmr_vm *vm)
{
    return vm->pair.want == KMR_WANT_STOPPED &&
           !kmr_phase_has_qemu(vm->pair.phase);
}

/*
 * Pacemaker 2.1.5 keeps the names of attributes that were removed, without a
 * value, and crm_mon shows them: of a VM that was deleted, too. Not while it
 * starts a VM again: this is a write to where it notes what it does.
 */
static void sweep(void *data)
{
    struct kmr_daemon *shell = data;
    char xpath[KMR_CONFIG_TEXT_MAX + 128];
    const char *argv[] = { "cibadmin", "--delete-all", "--force",
                           "--xpath",  xpath,          NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = KMR_ATTR_TIMEOUT_MS,
                                   .out_max = 256 };
    bool any = false;
    int err;

    for (unsigned i = 0; i < shell->vm_count; i++) {
        any |= is_over(shell->vms[i]);
    }
    if (!any) {
        return;
    }
    snprintf(xpath, sizeof(xpath),
             "//node_state[@uname='%s']//nvpair[@value='' and "
             "starts-with(@name,'kemari-')]",
             shell->config.node_name);
    err = kmr_child_start(&spec, swept, shell, NULL);
    if (err) {
        qb_log(LOG_INFO, "cibadmin: %s", strerror(-err));
    }
}

/* The same on each node: in `crm_mon -A` they are side by side. */
static void publish_state(struct kmr_vm *vm, const struct kmr_status_view *view)
{
    const struct kmr_pair *pair = &vm->pair;
    char state[64];

    if (pair->phase == KMR_PHASE_SYNCING) {
        /* In tens: each change is a write to the cluster's database. */
        snprintf(state, sizeof(state), "syncing %u%%",
                 view->own.progress / 10 * 10);
    } else {
        snprintf(state, sizeof(state), "%s", kmr_state_text(view->state));
    }
    set_attr(vm, "state", state);
    OWN(vm).state_said = true;
}

/* `view` NULL: there is nothing to say. */
static void publish_disks(struct kmr_vm *vm, const struct kmr_status_view *view)
{
    char text[KMR_REASON_MAX];

    if (view) {
        kmr_disk_report_attribute(vm, view, text, sizeof(text));
        set_attr(vm, "disks", text);
    } else if (OWN(vm).disks_said) {
        set_attr(vm, "disks", NULL);
    }
    OWN(vm).disks_said = view != NULL;
}

static int32_t score_of(const struct kmr_vm *vm)
{
    int32_t score = kmr_ocf_promotion_score(&vm->pair);

    return score == KMR_SCORE_NONE ? KMR_ATTR_SCORE_NONE : score;
}

bool kmr_node_attrs_score_is_pending(const struct kmr_vm *vm)
{
    return vm->shell->attr && vm->shell->group.joined && vm->resource[0] &&
           kmr_attr_score_is_pending(vm->shell->attr, vm->resource,
                                     score_of(vm));
}

static void publish(void *data)
{
    struct kmr_vm *vm = data;
    const struct kmr_pair *pair = &vm->pair;
    const char *reason = kmr_pair_reason(pair);
    struct kmr_status_view view;
    char lag[64];

    if (!vm->shell->attr || !vm->shell->group.joined) {
        return;
    }
    if (vm->resource[0]) {
        kmr_attr_set_score(vm->shell->attr, vm->resource, score_of(vm));
    }
    if (is_over(vm)) {
        set_attr(vm, "state", NULL);
        set_attr(vm, "peer", NULL);
        publish_disks(vm, NULL);
        set_attr(vm, "lag", NULL);
        set_attr(vm, "reason", NULL);
        if (OWN(vm).state_said && !sweep_timer.due_ms) {
            kmr_timer_start(&sweep_timer, KMR_SWEEP_MS, sweep, vm->shell);
        }
        OWN(vm).state_said = false;
        return;
    }
    kmr_status_get_view(vm, &view);
    publish_state(vm, &view);
    publish_disks(vm, pair->consensus.record.replicated ? &view : NULL);
    set_attr(vm, "peer", pair->peer_node[0] ? pair->peer_node : NULL);
    if (pair->phase == KMR_PHASE_PROTECTED) {
        /* A pair that rests does not lag, and each change is a write. */
        uint64_t rest_ms =
            MIN(view.own.lag_ms, vm->shell->config.checkpoint_interval_ms);

        snprintf(lag, sizeof(lag), "%" PRIu64 "s",
                 (view.own.lag_ms - rest_ms) / 1000);
        set_attr(vm, "lag", lag);
    } else {
        set_attr(vm, "lag", NULL);
    }
    if (pair->phase == KMR_PHASE_PROTECTED && view.own.throttle > 0) {
        /* no figure: each change is a write */
        reason = "overload: the guest is held back, it dirties memory faster "
                 "than the link carries it";
    }
    set_attr(vm, "reason", reason[0] ? reason : NULL);
}

void kmr_node_attrs_schedule(struct kmr_vm *vm, bool anew)
{
    uint64_t now_ms = kmr_now_ms();

    if (!OWN(vm).timer.due_ms) {
        OWN(vm).since_ms = now_ms;
    } else if (!anew || now_ms + KMR_PUBLISH_MS >
                            OWN(vm).since_ms + KMR_PUBLISH_MAX_MS) {
        return;
    }
    kmr_timer_start(&OWN(vm).timer, KMR_PUBLISH_MS, publish, vm);
}
