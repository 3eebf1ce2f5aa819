/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_STORAGE_WATCH_H
#define KMR_DAEMON_STORAGE_WATCH_H

/*
 * Notices that the file system of an image or a shared block device hangs, or
 * that a standby has lost its path to a server. QEMU reports no error then: a
 * guest's requests just wait, and a standby makes none.
 *
 * The same goes for swtpm, the TPM's storage. It accepts only QEMU's connection,
 * so it cannot be asked. But it is idle on a standby, and can then hang only by
 * its file system, or by being stopped.
 */

#include "daemon/vm.h"

/* These create and destroy `vm->storage`; see struct kmr_vm. */
void kmr_storage_watch_attach(struct kmr_vm *vm);
void kmr_storage_watch_detach(struct kmr_vm *vm);

/* Says which storage of the local QEMU is unreachable, or returns "". */
const char *kmr_storage_watch_fault(const struct kmr_vm *vm);

#endif
