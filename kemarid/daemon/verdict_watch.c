/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Applies an administrator's requests to guests for which Pacemaker sends no
 * action. See verdict_watch.h. Each query reads the whole CIB, so the VMs take
 * turns.
 */
#include "daemon/verdict_watch.h"

#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/child.h"
#include "common/loop.h"
#include "core/text.h"
#include "core/verdict.h"
#include "daemon/pending_request.h"

/* After a takeover, Pacemaker usually promotes before the first query. */
#define ROUND_INTERVAL_MS 3000u
#define QUERY_TIMEOUT_MS 30000u

static struct {
    struct kmr_timer timer;
    bool active;   /* The timer or a query is pending. */
    unsigned next; /* the index of the VM whose turn comes next */
    /* the VM of the pending query, as it was at the start */
    char vm[KMR_VM_MAX], instance[KMR_UUID_MAX];
    enum kmr_want want;
} watch;

static bool needs_watching(const struct kmr_vm *vm)
{
    return vm->resource[0] != '\0' && kmr_verdict_is_needed(&vm->pair);
}

static void apply(struct kmr_vm *vm, const char *word)
{
    const struct kmr_event_stop verdict = {
        /* A pending stop that fails gets the node fenced. */
        .shutdown_ms =
            kmr_pending_request_shutdown_ms(kmr_pending_request_left_ms(vm)),
        .hand_over = strcmp(word, "leave") == 0,
        .end = kmr_end_parse(word),
    };
    struct kmr_event event;

    if (kmr_verdict_to_event(&vm->pair, &verdict, &event)) {
        qb_log(LOG_INFO, "pair %s: the CIB's verdict is: %s", vm->pair.vm,
               word);
        kmr_vm_step(vm, &event);
    }
}

static void query_next(void *data);

static void on_verdict(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = kmr_vm_lookup(user, watch.vm, false);
    g_autofree char *verdict = g_strchomp(g_strdup(result->out));

    /* An action of Pacemaker in the meantime has had a newer CIB. */
    if (result->end == KMR_CHILD_EXITED && result->code == 0 && vm &&
        needs_watching(vm) && vm->pair.want == watch.want &&
        kmr_text_equal(vm->pair.instance, watch.instance)) {
        apply(vm, verdict);
    }
    query_next(user);
}

static int query(struct kmr_vm *vm)
{
    g_autofree char *node =
        g_strconcat("node=", vm->daemon->config.node_name, NULL);
    g_autofree char *resource = g_strconcat("resource=", vm->resource, NULL);
    const char *argv[] = { "kemarictl",
                           "resource",
                           "verdict",
                           vm->pair.vm,
                           node,
                           resource,
                           vm->pair.nonpromotable ? "promotable=0"
                                                  : "promotable=1",
                           NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = QUERY_TIMEOUT_MS,
                                   .out_max = 256 };

    kmr_text_set(watch.vm, sizeof(watch.vm), vm->pair.vm);
    kmr_text_set(watch.instance, sizeof(watch.instance), vm->pair.instance);
    watch.want = vm->pair.want;
    return kmr_child_start(&spec, on_verdict, vm->daemon, NULL);
}

static void query_next(void *data)
{
    struct kmr_daemon *daemon = data;

    while (watch.next < daemon->vm_count) {
        struct kmr_vm *vm = daemon->vms[watch.next++];

        if (needs_watching(vm) && query(vm) == 0) {
            return;
        }
    }
    watch.active = false;
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        kmr_verdict_watch_check(daemon->vms[i]);
    }
}

void kmr_verdict_watch_check(struct kmr_vm *vm)
{
    if (!watch.active && needs_watching(vm)) {
        watch.active = true;
        watch.next = 0;
        kmr_timer_start(&watch.timer, ROUND_INTERVAL_MS, query_next,
                        vm->daemon);
    }
}
