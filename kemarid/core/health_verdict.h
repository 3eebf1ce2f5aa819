/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_HEALTH_VERDICT_H
#define KMR_CORE_HEALTH_VERDICT_H

/*
 * The action that kemari-mced recommends to kemarid after a hardware error. See
 * docs/design/failover.md.
 */

#include "core/text.h"

/* The verdicts are in order of increasing severity. */
#define KMR_VERDICTS(X)                                                  \
    /* No action is needed, or the node has recovered. */                \
    X(NOTE, "note")                                                      \
    /* Only the node's color changes. */                                 \
    X(DEGRADE, "degrade")                                                \
    /* Hand over the guests that use the failing device. */              \
    X(MOVE_PAIR, "move-pair")                                            \
    /* Hand over all guests of the node. */                              \
    X(MOVE_NODE, "move-node")                                            \
    /* The guest's memory may be damaged: resume its last checkpoint. */ \
    X(TAKEOVER, "takeover")

enum kmr_verdict {
#define X(name, text) KMR_VERDICT_##name,
    KMR_VERDICTS(X)
#undef X
        KMR_VERDICT_COUNT
};

#define X(name, text) text,
static inline KMR_TEXT_OF(kmr_verdict_text, kmr_verdict, KMR_VERDICTS(X))
#undef X

#endif
