/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <errno.h>
#include <string.h>

#include <qb/qblog.h>

#include "core/text.h"
#include "hypervisor/taps.h"

/*
 * What comes in for a guest while no QEMU runs it: see taps.h. No rule
 * rests on any of it.
 */

#define KMR_INPUT_MS 1000u /* until the network knows a guest's new place */

static struct input {
    struct kmr_taps *taps;      /* of our QEMU; NULL: not shared */
    struct kmr_taps *dead_taps; /* of the one before, until `timer` */
    struct kmr_timer timer;
    enum kmr_engine engine; /* as the taps were told last */
    bool expects;           /* its taps have no old frames any more */
} per_vm[KMR_VMS_MAX];

void kmr_frame_relay_open(struct kmr_vm *vm)
{
    int err;

    if (OWN(vm).taps) {
        return;
    }
    err = kmr_taps_open(&vm->proc, &OWN(vm).taps);
    if (err && err != -ESRCH) { /* it has just died: the watch says so */
        qb_log(LOG_WARNING, "pair %s: can't share the taps of pid %d: %s",
               vm->pair.vm, (int)vm->proc.pid, strerror(-err));
    }
}

unsigned kmr_frame_relay_tap_names(const struct kmr_vm *vm,
                                   const char **ret_names, unsigned most)
{
    return OWN(vm).taps ? kmr_taps_names(OWN(vm).taps, ret_names, most) : 0;
}

static void send_on(const uint8_t *blob, size_t len, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_msg msg = { .type = KMR_MSG_INPUT };

    kmr_text_set(msg.vm, sizeof(msg.vm), vm->pair.vm);
    msg.blob = (const char *)blob;
    msg.blob_len = (uint32_t)len;
    kmr_broadcast_message(vm->shell, &msg);
}

/* Only once: a second time would drop the frames that the old owner sent on. */
void kmr_frame_relay_prepare_takeover(struct kmr_vm *vm)
{
    if (OWN(vm).taps && !OWN(vm).expects) {
        OWN(vm).expects = true;
        kmr_taps_prepare_takeover(OWN(vm).taps);
    }
}

void kmr_frame_relay_on_engine_state(struct kmr_vm *vm, enum kmr_engine engine)
{
    if (OWN(vm).taps) {
        kmr_taps_reattach(OWN(vm).taps);
    }
    if (!OWN(vm).taps || engine == OWN(vm).engine) {
        return; /* it is told again and again */
    }
    OWN(vm).engine = engine;
    if (engine == KMR_ENGINE_PRIMARY_LOST) {
        kmr_frame_relay_prepare_takeover(vm);
    } else if (engine == KMR_ENGINE_HANDED_OVER) {
        kmr_taps_start_forwarding(OWN(vm).taps, send_on, vm);
    } else {
        kmr_taps_stop_forwarding(OWN(vm).taps);
    }
}

static void let_go(void *data)
{
    struct kmr_vm *vm = data;

    kmr_timer_stop(&OWN(vm).timer);
    kmr_taps_close(OWN(vm).dead_taps);
    OWN(vm).dead_taps = NULL;
}

bool kmr_frame_relay_release_names(struct kmr_vm *vm)
{
    if (OWN(vm).dead_taps && kmr_taps_have_fixed_name(OWN(vm).dead_taps)) {
        let_go(vm);
        return false;
    }
    return true;
}

void kmr_frame_relay_on_qemu_exit(struct kmr_vm *vm)
{
    struct kmr_taps *taps = OWN(vm).taps;

    OWN(vm).taps = NULL;
    OWN(vm).engine = KMR_ENGINE_NONE;
    OWN(vm).expects = false;
    if (!taps) {
        return;
    }
    /* Not of a standby: what was flooded to it since it began was the
     * owner's, which has had it long ago. */
    if (!kmr_record_has_successor(&vm->pair.consensus.record,
                                  vm->pair.instance)) {
        kmr_taps_close(taps);
        return;
    }
    let_go(vm);
    OWN(vm).dead_taps = taps;
    kmr_taps_start_forwarding(taps, send_on, vm);
    kmr_timer_start(&OWN(vm).timer, KMR_INPUT_MS, let_go, vm);
}

void kmr_frame_relay_on_message(struct kmr_vm *vm, const struct kmr_msg *msg)
{
    unsigned count;

    if (!OWN(vm).taps || strcmp(msg->node, vm->shell->config.node_name) == 0) {
        return;
    }
    if (vm->pair.phase == KMR_PHASE_SYNCHRONIZED &&
        strcmp(msg->node, vm->pair.consensus.record.owner.node) != 0) {
        return; /* from an earlier owner, for our primary */
    }
    if (vm->pair.phase == KMR_PHASE_SYNCHRONIZED ||
        vm->pair.phase == KMR_PHASE_CLAIMED) {
        kmr_frame_relay_prepare_takeover(
            vm); /* the frames may come before the engine knows */
    }
    count = kmr_taps_inject(OWN(vm).taps, (const uint8_t *)msg->blob,
                            msg->blob_len);
    if (count != 0) {
        qb_log(LOG_NOTICE, "pair %s: %u frames that %s had not read",
               vm->pair.vm, count, msg->node);
    }
}

void kmr_frame_relay_close(struct kmr_vm *vm)
{
    let_go(vm);
    kmr_taps_close(OWN(vm).taps);
    OWN(vm).taps = NULL;
}
