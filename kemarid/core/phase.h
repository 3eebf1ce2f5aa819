/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_PHASE_H
#define KMR_CORE_PHASE_H

/*
 * The phases of a VM's state machine on one node (pair.h). The usual paths are:
 *
 *   owner:    IDLE, BOOTING, DEGRADED, INVITING, SYNCING, IN_SYNC, PROTECTED
 *   standby:  IDLE, STANDBY_*, SYNCHRONIZED
 *   takeover: SYNCHRONIZED, PRIMARY_LOST, CLAIMED, TAKING_OVER, DEGRADED
 *   spare:    IDLE, STANDBY_STARTING, SPARE, STANDBY_PREPARING, and so on
 *
 * The "record" is the ownership record (ownership_record.h), in which the
 * cluster agrees on the owner, which runs the guest, and on its standby. The
 * "engine" is the checkpointing code in QEMU. "Output" is what the guest sends
 * to the network or to shared disks; the engine holds it back until a takeover
 * cannot undo it.
 */

#include <stdbool.h>

struct kmr_pair;

/*
 * X(name, text, has a QEMU, is on the owner's side). The position of a phase is
 * its number on the wire, so only append.
 */
#define KMR_PHASES(X)                                                       \
    /* Pacemaker has not started the resource on this node. */              \
    X(STOPPED, "STOPPED", 0, 0)                                             \
    /* The resource is started, but this node has no QEMU. */               \
    X(IDLE, "IDLE", 0, 0)                                                   \
    /* A restarted kemarid has found a QEMU, and queries its role. */       \
    X(ADOPTING, "ADOPTING", 1, 0)                                           \
    /* QEMU is being started to boot the guest. */                          \
    X(BOOTING, "BOOTING", 1, 1)                                             \
    /* The guest runs without a standby. */                                 \
    X(DEGRADED, "DEGRADED", 1, 1)                                           \
    /* Another node was asked to start a standby. */                        \
    X(INVITING, "INVITING", 1, 1)                                           \
    /* The guest's memory and disks are being copied to the standby. */     \
    X(SYNCING, "SYNCING", 1, 1)                                             \
    /* The standby is in sync. Output waits until the record names it. */   \
    X(IN_SYNC, "IN_SYNC", 1, 1)                                             \
    /* Output is released when the standby acknowledges its checkpoint. */  \
    X(PROTECTED, "PROTECTED", 1, 1)                                         \
    /* The standby is lost. Output waits for a record without it. */        \
    X(HOLDING, "HOLDING", 1, 1)                                             \
    /* The engine stops the guest, and sends a final checkpoint. */         \
    X(HANDING_OVER, "HANDING_OVER", 1, 1)                                   \
    /* The guest is frozen, and the standby may take over. */               \
    X(HANDED_OVER, "HANDED_OVER", 1, 1)                                     \
    /* The guest's power button was pressed. */                             \
    X(SHUTTING_DOWN, "SHUTTING_DOWN", 1, 1)                                 \
    /* QEMU is being started as a standby. */                               \
    X(STANDBY_STARTING, "STANDBY_STARTING", 1, 0)                           \
    /* The standby's engine is being configured. */                         \
    X(STANDBY_PREPARING, "STANDBY_PREPARING", 1, 0)                         \
    /* The standby listens for the checkpoint stream. */                    \
    X(STANDBY_READY, "STANDBY_READY", 1, 0)                                 \
    /* The standby receives the initial synchronization. */                 \
    X(STANDBY_SYNCING, "STANDBY_SYNCING", 1, 0)                             \
    /* The standby has a complete checkpoint. */                            \
    X(SYNCHRONIZED, "SYNCHRONIZED", 1, 0)                                   \
    /* The standby has a complete checkpoint, and the stream has broken. */ \
    X(PRIMARY_LOST, "PRIMARY_LOST", 1, 0)                                   \
    /* The standby is the new owner; the old one may still be writing. */   \
    X(CLAIMED, "CLAIMED", 1, 1)                                             \
    /* The engine resumes the guest from the last checkpoint. */            \
    X(TAKING_OVER, "TAKING_OVER", 1, 1)                                     \
    /* QEMU was killed, but has not exited yet. */                          \
    X(KILLING, "KILLING", 1, 0)                                             \
    /* QEMU gets a copy of the guest, but no checkpoints (spare.h). */      \
    X(SPARE, "SPARE", 1, 0)

enum kmr_phase {
#define X(name, text, qemu, owner) KMR_PHASE_##name,
    KMR_PHASES(X)
#undef X
        KMR_PHASE_COUNT
};

/* Returns the text from the table above, as a static string. */
const char *kmr_phase_text(enum kmr_phase phase);

/* These return the flags from the table above. `phase` must be valid. */
bool kmr_phase_has_qemu(enum kmr_phase phase);
bool kmr_phase_is_owner(enum kmr_phase phase);

/* Returns true if the transition is declared. Any other one is a bug. */
bool kmr_phase_allows_transition(enum kmr_phase from, enum kmr_phase to);

/*
 * Returns the invariant that the pair violates, as a static string, or NULL.
 * Call it between steps.
 */
const char *kmr_phase_check_invariant(const struct kmr_pair *pair);

#endif
