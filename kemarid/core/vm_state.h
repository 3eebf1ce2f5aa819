/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_VM_STATE_H
#define KMR_CORE_VM_STATE_H

/*
 * The state of a VM as operators see it, in `kemarictl status`, the node
 * attributes and the metrics. Each node has a state machine for the VM (the
 * "pair", pair.h), with many detailed phases. This module summarizes the phases
 * of the owner, which runs the guest, and of its standby.
 */

#include "core/pair.h"

#define KMR_VM_STATES(X)                                                    \
    X(PROTECTED, "protected")     /* A standby can take over. */            \
    X(SYNCING, "syncing")         /* A standby is being synchronized. */    \
    X(DEGRADED, "degraded")       /* The owner is looking for a standby. */ \
    X(HOLDING, "holding")         /* The guest's output is on hold. */      \
    X(UNPROTECTED, "unprotected") /* No node could have a standby. */       \
    X(MIGRATING, "migrating")     /* The guest fetches its memory. */       \
    X(STOPPED, "stopped")         /* The VM is stopped on purpose. */       \
    X(FAILED, "failed")           /* The VM should run, but has no owner. */
enum kmr_vm_state {
#define X(name, text) KMR_VM_STATE_##name,
    KMR_VM_STATES(X)
#undef X
};

/* Returns the text from the table above, as a static string. */
const char *kmr_vm_state_text(enum kmr_vm_state state);

/*
 * Returns the state of a VM whose owner is in `phase`. `standbys` is true if
 * the resource is started on another node.
 */
enum kmr_vm_state kmr_vm_state_of_owner(enum kmr_phase phase, bool standbys);

/*
 * Returns the state of a VM whose standby is in `phase`, or KMR_VM_STATE_FAILED
 * if that is not a standby's phase.
 */
enum kmr_vm_state kmr_vm_state_of_standby(enum kmr_phase phase);

/* Returns the state as far as this node's pair alone can tell. */
enum kmr_vm_state kmr_vm_state_of_pair(const struct kmr_pair *pair);

/*
 * Writes a sentence of at most `size` bytes that explains why `vm` cannot be
 * taken over. `phase`, `code` and `reason` are the status of its owner on
 * `node`. `node` is "" if the VM runs nowhere.
 */
void kmr_vm_state_explain_no_standby(const char *vm, enum kmr_phase phase,
                                     const char *node,
                                     enum kmr_reason_code code,
                                     const char *reason, char *ret_text,
                                     size_t size);

#endif
