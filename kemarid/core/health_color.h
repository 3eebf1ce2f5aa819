/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_HEALTH_COLOR_H
#define KMR_CORE_HEALTH_COLOR_H

#include "core/text.h"

/* The health of a node, as Pacemaker's #health-... attributes name it. */

#define KMR_COLORS(X)                                             \
    X(NONE, "unknown") /* no kemari-mced has said anything yet */ \
    X(GREEN, "green")                                             \
    X(YELLOW, "yellow") /* degraded: no place to move to from */  \
    X(RED, "red")       /* about to fail: no place for a primary */

enum kmr_color {
#define X(name, text) KMR_COLOR_##name,
    KMR_COLORS(X)
#undef X
        KMR_COLOR_COUNT
};

/* 0 is best. Unknown is worse than green, and better than known bad. */
static inline unsigned kmr_color_rank(enum kmr_color colour)
{
    return colour == KMR_COLOR_GREEN  ? 0
           : colour == KMR_COLOR_NONE ? 1
                                      : (unsigned)colour;
}

#define X(name, text) text,
static inline KMR_TEXT_OF(kmr_color_text, kmr_color, KMR_COLORS(X))
#undef X

#endif
