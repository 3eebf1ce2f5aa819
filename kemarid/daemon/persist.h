/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_PERSIST_H
#define KMR_DAEMON_PERSIST_H

/*
 * This module saves and restores a VM's state across restarts of kemarid and of
 * the node. It also enforces R3: a vote is sent only after it is on disk.
 *
 * The nodes vote by Paxos on the ownership record, which names the QEMU that
 * may run the guest (core/ownership_record.h). A node votes under the ID of its
 * state file, its "voter ID". dispatch.c saves after every event of the VM's
 * state machine, the "pair".
 *
 * Safety rule R3 is defined in docs/design/ownership.md.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/wire.h"
#include "daemon/vm.h"

/* These create and destroy `vm->persist`; see struct kmr_vm. */
void kmr_persist_attach(struct kmr_vm *vm);
void kmr_persist_detach(struct kmr_vm *vm);

/*
 * Adds a VM for each state file, and adopts the QEMUs that are still running.
 * Returns 0, or -errno if KMR_STATE_DIR cannot be read.
 */
int kmr_persist_load_all(struct kmr_daemon *daemon);

/* Restores the state of a newly added VM, if any, and adopts its QEMU. */
void kmr_persist_load(struct kmr_vm *vm);

/*
 * Restores the VM from `text`, the contents of a state file, and adopts its
 * QEMU. Returns NULL, or a static string that says why the text is invalid;
 * then the VM is unchanged.
 */
const char *kmr_persist_restore(struct kmr_vm *vm, const char *text);

/*
 * Gives the VM `to`, whose resource has the ID `resource`, the record, the
 * votes and the mismatches of the dormant VM `from`. A repeated call changes
 * nothing. Returns 0 once the state is on disk, and -EBUSY until then.
 */
int kmr_persist_copy(struct kmr_daemon *daemon, const char *from,
                     const char *to, const char *resource);

/*
 * Starts writing those of the VM's files that have changed. Does nothing before
 * the VM has been loaded or restored.
 */
void kmr_persist_save(struct kmr_vm *vm);

/*
 * Copies `msg`, and sends it once the next kmr_persist_save() is on disk. The
 * message is dropped if that write fails or too many messages are waiting.
 */
void kmr_persist_send_when_saved(struct kmr_vm *vm, const struct kmr_msg *msg);

/*
 * Completes the write of the state file `name`; see kmr_statefile_cb. Returns
 * true if this write has stored a new voter ID, which may now be announced.
 */
bool kmr_persist_on_written(struct kmr_daemon *daemon, const char *name,
                            uint64_t ticket, int err);

/* Returns this node's voter ID for the VM, or "" until the ID is on disk. */
const char *kmr_persist_voter_id(const struct kmr_vm *vm);

/*
 * Returns -ETIMEDOUT if a write of the state file has taken `timeout_ms` so
 * far, and otherwise the result of the last one: 0 or -errno.
 */
int kmr_persist_write_error(const struct kmr_vm *vm, uint32_t timeout_ms);

/* Returns true if all state is on disk, so that the VM may be evicted. */
bool kmr_persist_is_clean(struct kmr_vm *vm);

/* Frees the messages that wait for a write, without sending them. */
void kmr_persist_drop_votes(struct kmr_vm *vm);

/* Updates the time for kmr_persist_since_us() when the pair enters `phase`. */
void kmr_persist_on_transition(struct kmr_vm *vm, enum kmr_phase phase);

/*
 * Returns when the owner entered its current state, in microseconds since the
 * epoch, or 0 if unknown. The time survives a restart of kemarid.
 */
uint64_t kmr_persist_since_us(const struct kmr_vm *vm);

#endif
