/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_UNPROTECTED_H
#define KMR_CORE_UNPROTECTED_H

/*
 * Measures how long a guest runs without a standby. The ownership record tells
 * that, so each node counts for itself, and a takeover loses nothing. A node
 * without quorum does not count, because its record may be outdated.
 */

#include <stdint.h>

struct kmr_pair;

struct kmr_unprotected {
    uint64_t since_ms; /* the start of the current period, or 0 */
    uint64_t ended_ms; /* the sum of the earlier periods */
};

/* Begins or ends a period. Call it at the end of each step. */
void kmr_unprotected_update(struct kmr_pair *pair, uint64_t now_ms);

/* Returns the sum of all periods since kmr_pair_init(). */
uint64_t kmr_unprotected_total_ms(const struct kmr_pair *pair, uint64_t now_ms);

#endif
