/*
 * Kemari: the states of a replicated disk's regions
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_REGION_H
#define MIGRATION_KEMARI_REGION_H

/*
 * The state of a region in the write-intent bitmap; see write-intent.c.  A
 * region that is not clean may differ from the peer's replica.
 */
typedef enum KemariRegion {
    KEMARI_REGION_CLEAN,        /* identical and flushed on both sides */
    KEMARI_REGION_DIRTY,
    /* Only the primary of a pair uses these substates of "dirty". */
    KEMARI_REGION_PENDING,      /* The standby has not marked it dirty yet. */
    KEMARI_REGION_ACTIVE,       /* dirty on both sides; writes may proceed */
    KEMARI_REGION_IDLE, /* active, but not written since the last pass */
    KEMARI_REGION_CLEARING,     /* Writes wait; clean after both sides flush. */
} KemariRegion;

#endif
