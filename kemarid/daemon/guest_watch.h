/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_GUEST_WATCH_H
#define KMR_DAEMON_GUEST_WATCH_H

/*
 * This module tracks the run state of a guest inside a live QEMU, and dumps its
 * memory after a panic. core/guest_fault.h decides how to recover.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/command.h"
#include "daemon/vm.h"
#include "hypervisor/qmp_event.h"

#define KMR_GUEST_WATCH_DISK_MAX 64 /* bytes in a disk's name, with the NUL */

/* These create and destroy `vm->guest`; see struct kmr_vm. */
void kmr_guest_watch_attach(struct kmr_vm *vm);
void kmr_guest_watch_detach(struct kmr_vm *vm);

/* Queries the run state, if QEMU is active. A change causes KMR_EVENT_GUEST. */
void kmr_guest_watch_query(struct kmr_vm *vm);

/* Checks whether the guest was paused or frozen before the takeover. */
void kmr_guest_watch_on_takeover(struct kmr_vm *vm);

/* Handles QEMU's GUEST_PANICKED event. */
void kmr_guest_watch_on_panic(struct kmr_vm *vm);

/*
 * Handles QEMU's BLOCK_IO_ERROR event. `stopped` is true if QEMU paused the
 * guest, and false if it passed the error on to the guest.
 */
void kmr_guest_watch_on_io_error(struct kmr_vm *vm, const char *disk,
                                 bool stopped, bool no_space);

/* Records a bad sector in the history. Its BLOCK_IO_ERROR event follows. */
void kmr_guest_watch_on_bad_sector(struct kmr_vm *vm,
                                   const struct kmr_qmp_bad_sector *bad);

/* Handles QEMU's RESUME event. */
void kmr_guest_watch_on_resume(struct kmr_vm *vm);

/* Queries the run state if the completed `command` may have changed it. */
void kmr_guest_watch_on_command_done(struct kmr_vm *vm,
                                     enum kmr_command command);

/*
 * Starts writing the guest's memory to a new file in the dump directory.
 * Returns 0, and KMR_EVENT_DONE with `tag` follows; or returns -errno.
 */
int kmr_guest_watch_dump(struct kmr_vm *vm, uint32_t tag);

/* Clears the state after QEMU has exited. */
void kmr_guest_watch_reset(struct kmr_vm *vm);

#endif
