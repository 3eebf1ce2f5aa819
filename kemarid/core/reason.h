/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_REASON_H
#define KMR_CORE_REASON_H

/*
 * Reason codes. A VM's status and each change of its state have a reason, which
 * is a sentence for people and may be reworded. The code beside it is for
 * programs: "reason_code" in the JSON of `kemarictl status` and `events`.
 */

#include "core/text.h"

/* The position of a code is its number on the wire, so only append. */
#define KMR_REASON_CODES(X)                                                 \
    /* No specific code applies. */                                         \
    X(OTHER, "other")                                                       \
    /* A boot, a takeover or another change of roles has to wait. */        \
    X(BLOCKED, "blocked")                                                   \
    /* QEMU is killed because another instance has become the owner. */     \
    X(SUPERSEDED, "superseded")                                             \
    /* The guest boots as a non-promotable resource: no standby follows. */ \
    X(NONPROMOTABLE_START, "non-promotable-start")                          \
    /* An operator or a command has suspended the protection. */            \
    X(SUSPENDED, "suspended")                                               \
    /* The VM waits for the synchronizations of other VMs. */               \
    X(QUEUED, "queued")                                                     \
    /* No node that could have the standby has enough memory. */            \
    X(NO_MEMORY, "no-memory")                                               \
    /* The standby was stopped on purpose, and has not failed. */           \
    X(STANDBY_STOPPED, "standby-stopped")                                   \
    /* The standby exists only for a migration. */                          \
    X(MIGRATION, "migration")                                               \
    /* The guest runs on its target, and fetches memory from the source. */ \
    X(POSTCOPY, "postcopy")                                                 \
    /* The connection of that post-copy migration is broken. */             \
    X(POSTCOPY_PAUSED, "postcopy-paused")                                   \
    /* A fault has stopped the guest, such as an I/O error or a panic. */   \
    X(GUEST_FAULT, "guest-fault")                                           \
    /* The storage of an image does not answer the guest's node. */         \
    X(STORAGE, "storage")                                                   \
    /* It does not answer the standby's node. */                            \
    X(STANDBY_STORAGE, "standby-storage")                                   \
    /* The guest sleeps, or somebody has paused it. */                      \
    X(GUEST_PAUSED, "guest-paused")

enum kmr_reason_code {
#define X(name, text) KMR_REASON_##name,
    KMR_REASON_CODES(X)
#undef X
};

#define X(name, text) text,
static inline KMR_TEXT_OF(kmr_reason_code_text, kmr_reason_code,
                          KMR_REASON_CODES(X))
#undef X

#endif
