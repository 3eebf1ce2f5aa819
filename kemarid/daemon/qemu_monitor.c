/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

/* The monitor of our QEMU, and what it is told. heard.c: what it says. */

static struct kmr_qmp_client *per_vm[KMR_VMS_MAX];

void kmr_qemu_monitor_open(struct kmr_vm *vm)
{
    if (!OWN(vm)) {
        OWN(vm) = kmr_qmp_client_new(vm->pair.instance, vm->proc.pid,
                                     vm->shell->hooks->monitor, vm);
    }
}

int kmr_qemu_monitor_send(struct kmr_vm *vm, const char *command,
                          kmr_qmp_client_cb cb)
{
    kmr_qemu_monitor_open(vm);
    return kmr_qmp_client_send(OWN(vm), command, KMR_COMMAND_TIMEOUT_MS, cb,
                               vm);
}

void kmr_qemu_monitor_drain(struct kmr_vm *vm)
{
    kmr_qmp_client_drain(OWN(vm));
}

void kmr_qemu_monitor_close(struct kmr_vm *vm)
{
    kmr_qmp_client_free(OWN(vm));
    OWN(vm) = NULL;
}
