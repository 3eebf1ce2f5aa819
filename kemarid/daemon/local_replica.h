/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_LOCAL_REPLICA_H
#define KMR_DAEMON_LOCAL_REPLICA_H

/*
 * This module manages the metadata of this node's replica of a VM's disks.
 * See docs/design/disks.md.
 *
 * A replica is one node's copy of the disks, and its metadata tells which
 * version of the data it holds (core/replica.h). The VM's state machine, the
 * "pair", decides on each change, and a helper process, the "store", writes it.
 */

#include <stdbool.h>
#include <stdint.h>

#include <jansson.h>

#include "daemon/vm.h"

typedef void (*kmr_local_replica_cb)(struct kmr_vm *vm, void *user);

/* These create and destroy `vm->replica`; see struct kmr_vm. */
void kmr_local_replica_attach(struct kmr_vm *vm);
void kmr_local_replica_detach(struct kmr_vm *vm);

/*
 * Starts the store request `vm->pair.disks.request`. KMR_EVENT_REPLICA reports
 * its success or failure.
 */
void kmr_local_replica_submit(struct kmr_vm *vm);

/* These callers wait for the store independently of each other. */
enum kmr_replica_waiter {
    KMR_REPLICA_WAITER_INVITATION,
    KMR_REPLICA_WAITER_COMMAND,
    KMR_REPLICA_WAITER_COUNT,
};

/*
 * Calls `cb` once, as soon as no store request is running, which may be at
 * once. Returns false, without a callback, if this `waiter` is already waiting.
 */
bool kmr_local_replica_when_idle(struct kmr_vm *vm,
                                 enum kmr_replica_waiter waiter,
                                 kmr_local_replica_cb cb, void *user);

/*
 * Has the store record and measure the disks in `xml`, the primary's live XML,
 * which is copied. Disks may have been attached, detached or grown.
 */
void kmr_local_replica_follow(struct kmr_vm *vm, const char *xml);

/* Returns those sizes (kemarictl/disk/image_size.h) once known, or else "". */
const char *kmr_local_replica_sizes(const struct kmr_vm *vm);

/*
 * Returns the operator's XML as it was when the replica was last opened, or "".
 * The VM owns the string.
 */
const char *kmr_local_replica_xml(const struct kmr_vm *vm);

/*
 * Returns the path of an image that another process had locked at the last
 * inspection, or NULL. The VM owns the string.
 */
const char *kmr_local_replica_in_use(const struct kmr_vm *vm);

/*
 * Returns the array of struct kmr_info_image from the last inspection, or NULL.
 * The VM owns it.
 */
json_t *kmr_local_replica_findings(const struct kmr_vm *vm);

/* Removes the disk `target`, if there is one, from that XML. */
void kmr_local_replica_omit_disk(struct kmr_vm *vm, const char *target);

/*
 * Returns true once for a QEMU for which this kemarid has opened the replica.
 * `ret_instance` is then the QEMU that had it open before, or 0 if anything
 * else may have changed the images since. `ret_fd` is a descriptor of
 * VM.bitmap, which the caller owns, or -errno.
 */
bool kmr_local_replica_take_bitmap(struct kmr_vm *vm, int *ret_fd,
                                   uint64_t *ret_instance);

/*
 * Returns the QMP command, to g_free(), that tells a booting QEMU which other
 * replica equals its own, and where a rollback has changed that. Returns NULL
 * if there is none, so that the first resync has to compare all.
 */
char *kmr_local_replica_in_sync_command(struct kmr_vm *vm);

/* Formats a replica's 64-bit ID as the UUID that QEMU expects. */
void kmr_local_replica_uuid(uint64_t id, char ret_uuid[KMR_UUID_MAX]);

#endif
