/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_HEALTH_COLOR_H
#define KMR_CORE_HEALTH_COLOR_H

/* A node's hardware health, in the colors of Pacemaker's #health attributes. */

#include "core/text.h"

#define KMR_COLORS(X)                                              \
    X(NONE, "unknown") /* kemari-mced has not reported a color. */ \
    X(GREEN, "green")                                              \
    X(YELLOW, "yellow") /* The hardware is degraded. */            \
    X(RED, "red")       /* The node is about to fail; guests must leave. */

enum kmr_color {
#define X(name, text) KMR_COLOR_##name,
    KMR_COLORS(X)
#undef X
        KMR_COLOR_COUNT
};

/* Ranks a color, with 0 as the best: green, unknown, yellow, red. */
static inline unsigned kmr_color_rank(enum kmr_color color)
{
    return color == KMR_COLOR_GREEN  ? 0
           : color == KMR_COLOR_NONE ? 1
                                     : (unsigned)color;
}

/* Returns true for yellow and red. */
static inline bool kmr_color_is_unhealthy(enum kmr_color color)
{
    return color == KMR_COLOR_YELLOW || color == KMR_COLOR_RED;
}

#define X(name, text) text,
static inline KMR_TEXT_OF(kmr_color_text, kmr_color, KMR_COLORS(X))
#undef X

#endif
