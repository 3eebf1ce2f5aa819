/*
 * Kemari: marks in the standby's write-intent bitmap, ahead of the writer
 *
 * The first write to a region waits until the standby has marked it.  For a
 * sequential or a busy random writer, the primary has the neighbors marked too.
 * They stay clean in its own bitmap until they are written.  So they lengthen
 * only the resync after a failure of the primary.
 *
 * The functions are called with kemari_disks.lock held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_MARK_AHEAD_H
#define MIGRATION_KEMARI_MARK_AHEAD_H

#include "region.h"

/* Queues a record that sets or clears the standby's mark of @region. */
typedef void KemariMarkFunc(void *opaque, size_t region, bool set);

typedef struct KemariMarkAhead {
    /* The owner sets these fields before kemari_mark_ahead_reset(). */
    const uint8_t *regions;     /* the primary's bitmap of KemariRegion */
    size_t n_regions;
    KemariMarkFunc *queue;
    void *opaque;

    uint8_t *marks;             /* the state of each region's mark */
    size_t n_marks;
    size_t earned_marks;        /* The recent writes justify so many. */
    unsigned first_writes;      /* recent writes to clean regions */
} KemariMarkAhead;

/**
 * kemari_mark_ahead_reset:
 *
 * Forget the marks of the previous standby.
 */
void kemari_mark_ahead_reset(KemariMarkAhead *m);

/**
 * kemari_mark_ahead_forget:
 *
 * Leave @region to write-intent.c, which will also clear its mark.
 */
void kemari_mark_ahead_forget(KemariMarkAhead *m, size_t region);

/**
 * kemari_mark_ahead_first_write:
 *
 * Returns the new state of a clean @region that the guest wants to write to:
 * ACTIVE or PENDING if it was marked ahead, and otherwise CLEAN.
 */
KemariRegion kemari_mark_ahead_first_write(KemariMarkAhead *m, size_t region);

/**
 * kemari_mark_ahead_acknowledged:
 *
 * Note that the standby has marked @region.
 */
void kemari_mark_ahead_acknowledged(KemariMarkAhead *m, size_t region);

/**
 * kemari_mark_ahead_age:
 *
 * Clear the marks that no writer is near.  Called in each clearing pass.
 */
void kemari_mark_ahead_age(KemariMarkAhead *m);

/**
 * kemari_mark_ahead_clear_all:
 *
 * Clear all marks that the standby has acknowledged.
 */
void kemari_mark_ahead_clear_all(KemariMarkAhead *m);

#endif
