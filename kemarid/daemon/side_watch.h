/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_SIDE_WATCH_H
#define KMR_DAEMON_SIDE_WATCH_H

/*
 * Measures the progress of the local side of a VM, for core/side_health.h. It
 * polls QEMU, adds the findings of storage_watch.h, and reports each change in
 * a SAMPLE event.
 */

#include "daemon/vm.h"

/* These create and destroy `vm->side`; see struct kmr_vm. */
void kmr_side_watch_attach(struct kmr_vm *vm);
void kmr_side_watch_detach(struct kmr_vm *vm);

/*
 * Tests QEMU's main loop and all its storage again, until each has answered.
 * KMR_EVENT_PROBED with `tag` then follows. It replaces an earlier probe.
 */
void kmr_side_watch_probe(struct kmr_vm *vm, uint32_t tag);

/* Clears the state after QEMU has exited. */
void kmr_side_watch_reset(struct kmr_vm *vm);

#endif
