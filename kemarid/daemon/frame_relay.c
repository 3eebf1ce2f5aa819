/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * During a handover or after a crash of QEMU, the network still delivers the
 * guest's frames to the old node, where no QEMU reads them. kemarid holds
 * duplicates of QEMU's TAP descriptors (hypervisor/taps.h), and this file
 * relays those frames through corosync to the new primary. Clients then need
 * not wait for a retransmission. No safety rule depends on this.
 *
 * Forwarding also follows the state of the engine, the checkpointing code in
 * QEMU (core/engine.h). The "owner" is the primary, which runs the guest.
 */
#include "daemon/frame_relay.h"

#include <errno.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/loop.h"
#include "core/text.h"
#include "daemon/broadcast.h"
#include "hypervisor/taps.h"

#define LINGER_MS 1000u /* time for the switches to learn the new port */

struct kmr_frame_relay {
    struct kmr_taps *taps;      /* the local QEMU's TAP devices, or NULL */
    struct kmr_taps *dead_taps; /* the previous QEMU's TAP devices, or NULL */
    struct kmr_timer timer;     /* closes `dead_taps` */
    enum kmr_engine engine;     /* the engine state last applied to `taps` */
    bool prepared;              /* Stale frames were flushed from `taps`. */
};

void kmr_frame_relay_open(struct kmr_vm *vm)
{
    int err;

    if (vm->relay->taps) {
        return;
    }
    err = kmr_taps_open(&vm->proc, &vm->relay->taps);
    if (err && err != -ESRCH) { /* qemu_process.c reports the exit. */
        qb_log(LOG_WARNING,
               "pair %s: cannot access the TAP devices of QEMU (pid %d): %s",
               vm->pair.vm, (int)vm->proc.pid, strerror(-err));
    }
}

struct kmr_taps *kmr_frame_relay_taps(const struct kmr_vm *vm)
{
    return vm->relay->taps;
}

static void forward_frames(const uint8_t *blob, size_t len, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_msg msg = { .type = KMR_MSG_INPUT };

    kmr_text_set(msg.vm, sizeof(msg.vm), vm->pair.vm);
    msg.blob = (const char *)blob;
    msg.blob_len = (uint32_t)len;
    kmr_broadcast_message(vm->daemon, &msg);
}

/* A second flush would drop the frames that the old owner has forwarded. */
void kmr_frame_relay_prepare_takeover(struct kmr_vm *vm)
{
    struct kmr_frame_relay *relay = vm->relay;

    if (relay->taps && !relay->prepared) {
        relay->prepared = true;
        kmr_taps_prepare_takeover(relay->taps);
    }
}

void kmr_frame_relay_on_engine_state(struct kmr_vm *vm, enum kmr_engine engine)
{
    struct kmr_frame_relay *relay = vm->relay;

    /* This runs periodically, so also rejoin a bridge that was recreated. */
    if (relay->taps) {
        kmr_taps_reattach(relay->taps);
    }
    if (!relay->taps || engine == relay->engine) {
        return; /* Each poll repeats the state. */
    }
    relay->engine = engine;
    /*
     * A standby that has lost its primary gets ready to receive frames. A
     * primary that has handed over forwards the frames that still reach it.
     */
    if (engine == KMR_ENGINE_PRIMARY_LOST) {
        kmr_frame_relay_prepare_takeover(vm);
    } else if (engine == KMR_ENGINE_HANDED_OVER) {
        kmr_taps_start_forwarding(relay->taps, forward_frames, vm);
    } else {
        kmr_taps_stop_forwarding(relay->taps);
    }
}

static void close_dead_taps(void *data)
{
    struct kmr_vm *vm = data;

    kmr_timer_stop(&vm->relay->timer);
    kmr_taps_close(vm->relay->dead_taps);
    vm->relay->dead_taps = NULL;
}

bool kmr_frame_relay_release_names(struct kmr_vm *vm)
{
    if (vm->relay->dead_taps &&
        kmr_taps_have_fixed_name(vm->relay->dead_taps)) {
        close_dead_taps(vm);
        return false;
    }
    return true;
}

void kmr_frame_relay_on_qemu_exit(struct kmr_vm *vm)
{
    struct kmr_frame_relay *relay = vm->relay;
    struct kmr_taps *taps = relay->taps;

    relay->taps = NULL;
    relay->engine = KMR_ENGINE_NONE;
    relay->prepared = false;
    if (!taps) {
        return;
    }
    /*
     * A standby's frames are not forwarded. They are copies that the bridge
     * flooded, and the owner received them long ago.
     */
    if (!kmr_record_has_successor(&vm->pair.consensus.record,
                                  vm->pair.instance)) {
        kmr_taps_close(taps);
        return;
    }
    close_dead_taps(vm);
    relay->dead_taps = taps;
    kmr_taps_start_forwarding(taps, forward_frames, vm);
    kmr_timer_start(&relay->timer, LINGER_MS, close_dead_taps, vm);
}

void kmr_frame_relay_on_message(struct kmr_vm *vm, const struct kmr_msg *msg)
{
    unsigned count;

    if (!vm->relay->taps || vm->pair.spare.is_local ||
        strcmp(msg->node, vm->daemon->config.node_name) == 0) {
        return;
    }
    /* A standby is SYNCHRONIZED, and then CLAIMED on its way to a takeover. */
    if (vm->pair.phase == KMR_PHASE_SYNCHRONIZED &&
        strcmp(msg->node, vm->pair.consensus.record.owner.node) != 0) {
        return; /* An earlier owner sent these for the current primary. */
    }
    if (vm->pair.phase == KMR_PHASE_SYNCHRONIZED ||
        vm->pair.phase == KMR_PHASE_CLAIMED ||
        (vm->pair.phase == KMR_PHASE_STANDBY_READY &&
         kmr_migration_uses_postcopy(vm->pair.migration))) {
        /* The frames may arrive before the engine reports its new state. */
        kmr_frame_relay_prepare_takeover(vm);
    }
    count = kmr_taps_inject(vm->relay->taps, (const uint8_t *)msg->blob,
                            msg->blob_len);
    if (count != 0) {
        qb_log(LOG_NOTICE,
               "pair %s: injected %u unread frames from %s "
               "(network packets that the old primary left for the guest)",
               vm->pair.vm, count, msg->node);
    }
}

void kmr_frame_relay_close(struct kmr_vm *vm)
{
    close_dead_taps(vm);
    kmr_taps_close(vm->relay->taps);
    vm->relay->taps = NULL;
}

void kmr_frame_relay_attach(struct kmr_vm *vm)
{
    vm->relay = g_new0(struct kmr_frame_relay, 1);
}

void kmr_frame_relay_detach(struct kmr_vm *vm)
{
    kmr_frame_relay_close(vm);
    g_clear_pointer(&vm->relay, g_free);
}
