/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_STORAGE_WATCH_H
#define KMR_DAEMON_STORAGE_WATCH_H

/*
 * Notices that the file system of an image or a block device hangs, or
 * that a standby has lost its path to a server. QEMU reports no error then: a
 * guest's requests just wait, and a standby makes none.
 *
 * The same goes for swtpm, which stores the TPM. It accepts only QEMU's
 * connection, so kemarid cannot ask it. But a standby's swtpm is idle, and
 * hangs only if its file system does, or if the process is stopped.
 *
 * A killed QEMU that cannot exit hangs on some file system, too.
 */

#include "daemon/vm.h"

/* These start and stop the watch over KMR_STATE_DIR. */
void kmr_storage_watch_start(struct kmr_daemon *daemon);
void kmr_storage_watch_stop(struct kmr_daemon *daemon);

/* These create and destroy `vm->storage`; see struct kmr_vm. */
void kmr_storage_watch_attach(struct kmr_vm *vm);
void kmr_storage_watch_detach(struct kmr_vm *vm);

/*
 * Kills the swtpm of `vm->proc`, which has exited, unless it follows soon.
 * libvirtd would wait for it, and serve no other domain meanwhile.
 */
void kmr_storage_watch_on_qemu_exit(struct kmr_vm *vm);

/* Tests the local QEMU's storage again, and calls `passed` once it works. */
void kmr_storage_watch_probe(struct kmr_vm *vm,
                             void (*passed)(struct kmr_vm *vm));

/*
 * Notes that QEMU has completed no request to `disk` for `stalled_ms`, so that
 * a probe may be waiting behind them. Returns that time, but at most the time
 * since the kernel has seen progress. A synchronous write ends only with its
 * flush, which waits behind all other writes in the device's queue.
 */
uint32_t kmr_storage_watch_on_slow_disk(struct kmr_vm *vm, const char *disk,
                                        uint32_t stalled_ms);

/* Says which storage of the local QEMU is unreachable, or returns "". */
const char *kmr_storage_watch_fault(const struct kmr_vm *vm);

/*
 * Returns true if this node cannot vote, because the state file's writes fail
 * or hang. The node remains a voter.
 */
bool kmr_storage_watch_abstains(const struct kmr_vm *vm);

#endif
