/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_WAIT_KIND_H
#define KMR_CORE_WAIT_KIND_H

/*
 * What a VM waits for, if a person can end the wait. A reason only states the
 * facts; kemarictl's table of conditions has the advice for each of these.
 */

#include "core/ownership_record.h"
#include "core/text.h"

/* The position of a kind is its number on the wire, so only append. */
#define KMR_WAITS(X)                                                     \
    X(NONE, "")                                                          \
    /* The node may still run the guest, or decide alone. */             \
    X(FENCING, "fencing")                                                \
    /* The node, or its kemarid, has to return. */                       \
    X(NODE, "node")                                                      \
    /* The node has the guest, but most voters have lost their state. */ \
    X(VOTES, "votes")                                                    \
    /* Only a person knows which data or which record is right. */       \
    X(CHOICE, "choice")                                                  \
    /* The current replicas are offline. */                              \
    X(DATA, "data")                                                      \
    /* The resource has shared disks, but the record has replicas. */    \
    X(DISK_MODE, "disk-mode")                                            \
    /* The node has the guest, and prefers its last standby's node. */   \
    X(LAST_STANDBY, "last-standby")

enum kmr_wait_kind {
#define X(name, text) KMR_WAIT_##name,
    KMR_WAITS(X)
#undef X
};

struct kmr_wait {
    uint8_t kind;            /* enum kmr_wait_kind */
    char node[KMR_NODE_MAX]; /* the one of that kind's comment, or "" */
};

#define X(name, text) text,
static inline KMR_TEXT_OF(kmr_wait_kind_text, kmr_wait_kind, KMR_WAITS(X))
#undef X

#endif
