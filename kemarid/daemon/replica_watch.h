/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_REPLICA_WATCH_H
#define KMR_DAEMON_REPLICA_WATCH_H

/*
 * This module watches the images of the local replica (local_replica.h). It
 * notices when another process writes, replaces or deletes one, and when their
 * file system is full.
 */

#include <stdbool.h>

#include <jansson.h>

#include "daemon/vm.h"
#include "hypervisor/domxml.h"

/* These create and destroy `vm->replica_watch`; see struct kmr_vm. */
void kmr_replica_watch_attach(struct kmr_vm *vm);
void kmr_replica_watch_detach(struct kmr_vm *vm);

/*
 * Takes the list of `images` and the `state` from a reply of the store, and
 * sets `state->has_device`.
 */
void kmr_replica_watch_update(struct kmr_vm *vm, json_t *images,
                              struct kmr_replica *state);

/* Reports any change as foreign. Call it while QEMU cannot have written yet. */
void kmr_replica_watch_check_unstarted(struct kmr_vm *vm);

/*
 * Checks the images for outside changes now, as a timer does every second. A
 * finding becomes an event for the pair.
 */
void kmr_replica_watch_check(struct kmr_vm *vm);

/* Returns true until each changed base has proved to be an identical copy. */
bool kmr_replica_watch_is_hashing(const struct kmr_vm *vm);

/* Returns true while the present file of any base is being hashed. */
bool kmr_replica_watch_lacks_digest(const struct kmr_vm *vm);

/*
 * Returns false, and a message of up to KMR_REASON_MAX bytes, if the open
 * replica does not list each writable disk of `live`. No pair may form then:
 * after a takeover, an empty image of such a disk would pass for a new one, and
 * the write-intent bitmap would be trusted for it.
 */
bool kmr_replica_watch_has_disks(const struct kmr_vm *vm,
                                 const struct kmr_domxml *live,
                                 char *ret_reason);

/* This kmr_disk_allocation_fn answers from the last check of the `vm`. */
uint64_t kmr_replica_watch_allocation(const char *target, const void *vm);

/* Records `vm->proc` as the only process that may write to the images. */
void kmr_replica_watch_set_writer(struct kmr_vm *vm);

#endif
