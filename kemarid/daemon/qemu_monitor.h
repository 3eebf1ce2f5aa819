/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_QEMU_MONITOR_H
#define KMR_DAEMON_QEMU_MONITOR_H

/*
 * This module holds kemarid's own QMP connection to a VM's local QEMU. The
 * connection bypasses libvirt, so a takeover works even if libvirtd hangs.
 */

#include "daemon/vm.h"
#include "hypervisor/qmp_client.h"

/* Starts connecting to QEMU, unless the VM already has a connection. */
void kmr_qemu_monitor_open(struct kmr_vm *vm);

/*
 * Queues the JSON text `command`, and connects first if necessary. `cb` gets
 * the reply, or an error after KMR_COMMAND_TIMEOUT_MS, with `vm` as its user
 * data. Returns 0, or -errno; then there is no callback.
 */
int kmr_qemu_monitor_send(struct kmr_vm *vm, const char *command,
                          kmr_qmp_client_cb cb);

/* Queues `command` with a descriptor; see kmr_qmp_client_send_fd(). */
int kmr_qemu_monitor_send_fd(struct kmr_vm *vm, const char *command, int fd);

/* Moves the last events of a QEMU that has exited into the event queue. */
void kmr_qemu_monitor_drain(struct kmr_vm *vm);

/* Closes the connection, if any. Pending callbacks are not called. */
void kmr_qemu_monitor_close(struct kmr_vm *vm);

#endif
