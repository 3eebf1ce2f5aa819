/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps kemarid up to date with hotplug and CD changes. See device_change.h. */
#include "daemon/device_change.h"

#include <qb/qblog.h>

#include "core/text.h"
#include "daemon/frame_relay.h"
#include "daemon/local_replica.h"
#include "daemon/qemu_process.h"
#include "daemon/storage_fence.h"

static void on_xml(const struct kmr_virt_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    char error[KMR_REASON_MAX];

    if (reply->err) {
        return;
    }
    kmr_local_replica_follow(vm, reply->text);
    if (vm->pair.consensus.record.reserved &&
        kmr_storage_fence_save_disks(vm, reply->text, error) != 0) {
        qb_log(LOG_WARNING, "pair %s: cannot list the reserved disks: %s",
               vm->pair.vm, error);
    }
}

void kmr_device_change_rescan(struct kmr_vm *vm)
{
    /* The old descriptors would keep a detached NIC's TAP device alive. */
    kmr_frame_relay_close(vm);
    kmr_frame_relay_open(vm);
    /* Each invitation of a standby repeats this, so a failure is harmless. */
    kmr_qemu_call_libvirt(vm, KMR_VIRT_OP_GET_XML, NULL, KMR_COMMAND_TIMEOUT_MS,
                          on_xml);
}

void kmr_device_change_on_tray_moved(struct kmr_vm *vm)
{
    struct kmr_event event = { .type = KMR_EVENT_REFUSED,
                               .reason = "a CD was changed while it started" };

    /* Once the engine replicates, it refuses to change a medium. */
    if (vm->pair.phase == KMR_PHASE_INVITING ||
        (vm->pair.phase == KMR_PHASE_SYNCING &&
         vm->pair.engine != KMR_ENGINE_SYNCING)) {
        kmr_text_set(event.invite_reply.id, sizeof(event.invite_reply.id),
                     vm->pair.peer);
        kmr_vm_step(vm, &event);
    }
    if (kmr_pair_owns(&vm->pair) && vm->pair.phase != KMR_PHASE_PROTECTED &&
        vm->pair.spare.choice.id[0]) {
        kmr_text_set(event.reason, sizeof(event.reason), "a CD was changed");
        kmr_text_set(event.invite_reply.id, sizeof(event.invite_reply.id),
                     vm->pair.spare.choice.id);
        kmr_vm_step(vm, &event);
    }
}
