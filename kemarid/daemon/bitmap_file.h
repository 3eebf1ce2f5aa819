/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_BITMAP_FILE_H
#define KMR_DAEMON_BITMAP_FILE_H

/*
 * This module passes the file VM.bitmap to each QEMU that opens the replica.
 * QEMU marks in it what it writes, so that a resync after a crash can skip the
 * rest. See docs/design/disks.md.
 */

#include "daemon/vm.h"

/*
 * Queues the QMP commands that give the file to a new QEMU, unless it has had
 * them. Call this before the guest runs, or before x-kemari-prepare. A failure
 * becomes an event, and only makes the resync after a crash a full one.
 */
void kmr_bitmap_file_pass(struct kmr_vm *vm);

/* Handles the QMP event KEMARI_BITMAP_FILE. */
void kmr_bitmap_file_on_event(struct kmr_vm *vm, const char *data);

#endif
