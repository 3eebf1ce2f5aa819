/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Measures the progress of the local side of a VM. See side_watch.h. */
#include "daemon/side_watch.h"

#include <errno.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>
#include <qb/qblog.h>

#include "common/loop.h"
#include "daemon/chronicle.h"
#include "daemon/qemu_monitor.h"
#include "daemon/storage_watch.h"
#include "hypervisor/qmp.h"

#define INTERVAL_MS 1000u
#define FAST_INTERVAL_MS 500u /* while something makes no progress */

struct kmr_side_watch {
    struct kmr_timer timer;
    unsigned interval_ms;
    struct kmr_side_sample sample;
    bool stalled;  /* The event log says so. */
    bool querying; /* A query is in flight. */
    bool waiting;  /* QEMU has answered none since the last tick. */

    /* The probe */
    uint32_t tag; /* or 0 for none */
    bool needs_query, needs_reply, needs_storage;
};

static void query(struct kmr_vm *vm);

static bool has_monitor(const struct kmr_vm *vm)
{
    return kmr_phase_has_qemu(vm->pair.phase) &&
           vm->pair.phase != KMR_PHASE_KILLING &&
           kmr_process_is_active(&vm->lifecycle);
}

static void announce(struct kmr_vm *vm)
{
    const struct kmr_side *side = &vm->pair.side;
    bool stalled = side->fault >= KMR_SIDE_DISK;
    g_autofree char *text = NULL;

    if (stalled == vm->side->stalled) {
        return;
    }
    vm->side->stalled = stalled;
    /* A QEMU that was killed has not recovered. */
    if (!has_monitor(vm)) {
        return;
    }
    text = g_strconcat(vm->pair.node,
                       stalled ? kmr_side_fault_clause(side->fault)
                               : " makes progress again",
                       NULL);
    qb_log(stalled ? LOG_ERR : LOG_NOTICE, "pair %s: %s", vm->pair.vm, text);
    kmr_chronicle_progress(vm,
                           stalled ? kmr_side_fault_text(side->fault) : "ok",
                           text);
}

static void report(struct kmr_vm *vm)
{
    struct kmr_event event = { .type = KMR_EVENT_SAMPLE,
                               .sample = vm->side->sample };
    const struct kmr_side_sample *now = &event.sample;
    const struct kmr_side_sample *known = &vm->pair.side.sample;

    kmr_text_set(event.reason, sizeof(event.reason),
                 kmr_storage_watch_fault(vm));
    event.sample.unreachable = event.reason[0] != '\0';
    event.sample.abstains = kmr_storage_watch_abstains(vm);
    if (now->silent_ms != known->silent_ms || now->disk_ms != known->disk_ms ||
        now->peer_busy_ms != known->peer_busy_ms ||
        now->abstains != known->abstains ||
        strcmp(event.reason, vm->pair.side.storage_text) != 0) {
        kmr_vm_step(vm, &event);
    }
    announce(vm);
}

static void finish_probe(struct kmr_vm *vm)
{
    struct kmr_side_watch *watch = vm->side;
    struct kmr_event event = { .type = KMR_EVENT_PROBED,
                               .probed.tag = watch->tag };

    if (watch->tag != 0 && !watch->needs_reply && !watch->needs_storage) {
        watch->tag = 0;
        kmr_vm_step(vm, &event);
    }
}

static uint32_t get_ms(const json_t *info, const char *key)
{
    json_int_t ms = json_integer_value(json_object_get(info, key));

    return (uint32_t)CLAMP(ms, 0, UINT32_MAX);
}

/* Even the refusal of an older emulator shows that its main loop runs. */
static void on_reply(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_side_watch *watch = vm->side;
    json_auto_t *root = json_loads(reply->text, 0, NULL);
    const json_t *info = json_object_get(root, "return");
    const char *disk = json_string_value(json_object_get(info, "stalled-disk"));

    watch->querying = false;
    if ((reply->err != 0 && reply->err != -EREMOTEIO) || !has_monitor(vm)) {
        return;
    }
    watch->waiting = false;
    watch->sample = (struct kmr_side_sample){
        .disk_ms = get_ms(info, "stalled-ms"),
        .peer_busy_ms = get_ms(info, "peer-busy-ms"),
    };
    if (disk) {
        kmr_text_set(watch->sample.disk, sizeof(watch->sample.disk), disk);
        watch->sample.disk_ms =
            kmr_storage_watch_on_slow_disk(vm, disk, watch->sample.disk_ms);
    }
    report(vm);
    if (watch->needs_query) {
        query(vm);
    } else {
        watch->needs_reply = false;
        finish_probe(vm);
    }
}

static void query(struct kmr_vm *vm)
{
    struct kmr_side_watch *watch = vm->side;

    if (watch->querying || !has_monitor(vm)) {
        return;
    }
    watch->querying =
        kmr_qemu_monitor_send(vm, KMR_QMP("query-kemari-progress"), on_reply) ==
        0;
    watch->needs_query &= !watch->querying;
}

static void on_timer(void *data)
{
    struct kmr_vm *vm = data;
    struct kmr_side_watch *watch = vm->side;
    struct kmr_side_sample *sample = &watch->sample;

    if (!has_monitor(vm)) {
        *sample = (struct kmr_side_sample){ 0 };
    } else if (watch->waiting) {
        /* Ticks are counted, so that a pause of kemarid is not QEMU's fault. */
        sample->silent_ms += watch->interval_ms;
        sample->peer_busy_ms = 0;
    }
    watch->waiting = has_monitor(vm);
    watch->interval_ms =
        sample->silent_ms || sample->disk_ms || sample->peer_busy_ms
            ? FAST_INTERVAL_MS
            : INTERVAL_MS;
    kmr_timer_start(&watch->timer, watch->interval_ms, on_timer, vm);
    query(vm);
    report(vm);
}

static void on_storage_passed(struct kmr_vm *vm)
{
    vm->side->needs_storage = false;
    report(vm);
    finish_probe(vm);
}

void kmr_side_watch_probe(struct kmr_vm *vm, uint32_t tag)
{
    struct kmr_side_watch *watch = vm->side;

    watch->tag = tag;
    watch->needs_query = watch->needs_reply = watch->needs_storage = true;
    query(vm);
    kmr_storage_watch_probe(vm, on_storage_passed);
}

void kmr_side_watch_reset(struct kmr_vm *vm)
{
    kmr_timer_stop(&vm->side->timer);
    *vm->side = (struct kmr_side_watch){ 0 };
    kmr_timer_start(&vm->side->timer, INTERVAL_MS, on_timer, vm);
}

void kmr_side_watch_attach(struct kmr_vm *vm)
{
    vm->side = g_new0(struct kmr_side_watch, 1);
    kmr_side_watch_reset(vm);
}

void kmr_side_watch_detach(struct kmr_vm *vm)
{
    kmr_timer_stop(&vm->side->timer);
    g_clear_pointer(&vm->side, g_free);
}
