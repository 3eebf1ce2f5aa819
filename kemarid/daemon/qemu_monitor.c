/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file binds a QMP client (hypervisor/qmp_client.h) to a VM's local QEMU.
 * The events of that connection go to qemu_events.c.
 */
#include "daemon/qemu_monitor.h"

void kmr_qemu_monitor_open(struct kmr_vm *vm)
{
    if (!vm->monitor) {
        vm->monitor = kmr_qmp_client_new(vm->pair.instance, vm->proc.pid,
                                         vm->daemon->hooks->monitor, vm);
    }
}

int kmr_qemu_monitor_send(struct kmr_vm *vm, const char *command,
                          kmr_qmp_client_cb cb)
{
    kmr_qemu_monitor_open(vm);
    return kmr_qmp_client_send(vm->monitor, command, KMR_COMMAND_TIMEOUT_MS, cb,
                               vm);
}

int kmr_qemu_monitor_send_fd(struct kmr_vm *vm, const char *command, int fd)
{
    kmr_qemu_monitor_open(vm);
    return kmr_qmp_client_send_fd(vm->monitor, command, fd,
                                  KMR_COMMAND_TIMEOUT_MS);
}

void kmr_qemu_monitor_drain(struct kmr_vm *vm)
{
    kmr_qmp_client_drain(vm->monitor);
}

void kmr_qemu_monitor_close(struct kmr_vm *vm)
{
    kmr_qmp_client_free(vm->monitor);
    vm->monitor = NULL;
}
