/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_REPLICA_MISMATCH_H
#define KMR_DAEMON_REPLICA_MISMATCH_H

/*
 * A mismatch is a range of blocks in which two replicas differ although they
 * should be in sync. This module stores the engine's list of mismatches, so
 * that no resync overwrites them before the operator has chosen a side.
 *
 * A replica is one node's copy of a VM's disks. The engine, Kemari's code in
 * QEMU, compares two of them for `kemarictl verify` (online_verify.h).
 */

#include <stdbool.h>
#include <stdint.h>

#include <jansson.h>

#include "common/info.h"
#include "core/verify.h"
#include "daemon/vm.h"

/* This is three times the size of the engine's longest list. */
#define KMR_MISMATCH_FILE_MAX (128u * 1024)

/* These create and destroy `vm->mismatch`; see struct kmr_vm. */
void kmr_mismatch_attach(struct kmr_vm *vm);
void kmr_mismatch_detach(struct kmr_vm *vm);

/* Clears the list and renews the replica's ID, because its data is replaced. */
void kmr_mismatch_reset(struct kmr_vm *vm);

/*
 * Clears the list, except for the lost sectors, because the data stays. Images
 * that have `changed` may be a copy with zeroes in place of those sectors.
 */
void kmr_mismatch_keep_lost(struct kmr_vm *vm, bool changed);

/* Takes the list of the VM `former`, whose file the store has swapped. */
void kmr_mismatch_follow(struct kmr_vm *vm, const char *former);

/* Saves the engine's `list`, and adds a reference. A non-array is ignored. */
void kmr_mismatch_store(struct kmr_vm *vm, json_t *list);

/* Saves the current time as the end of the last complete verify. */
void kmr_mismatch_set_verified(struct kmr_vm *vm);

/* These get and store whether an automatic verify has yet to complete. */
bool kmr_mismatch_verify_is_due(const struct kmr_vm *vm);
void kmr_mismatch_set_verify_due(struct kmr_vm *vm, bool due);

/* This kmr_statefile_cb retries a failed write. `user` is the daemon. */
void kmr_mismatch_on_written(const char *name, uint64_t ticket, int err,
                             void *user);

/* Returns false while a write of the list is in progress or awaits a retry. */
bool kmr_mismatch_is_clean(const struct kmr_vm *vm);

/*
 * Loads the saved list into the local QEMU, ahead of any later QMP command. The
 * call may be repeated. Returns 0 or -errno.
 */
int kmr_mismatch_restore(struct kmr_vm *vm);

/* Summarizes the saved list and the current verify in `ret`. */
void kmr_mismatch_status(const struct kmr_vm *vm,
                         struct kmr_verify_status *ret);

/*
 * Returns a message that says what differs in the VM named `vm` and what to do,
 * or "" if nothing differs. Free it with g_free().
 */
char *kmr_mismatch_text(const char *vm, const struct kmr_verify_status *status);

/* Converts `status` for `kemarictl status`. Its texts are in `pool`. */
struct kmr_info_verify kmr_mismatch_info(
    GPtrArray *pool, const char *vm, const struct kmr_verify_status *status);

#endif
