/*
 * Kemari: marks in the standby's write-intent bitmap, ahead of the writer
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qemu/cutils.h"
#include "migration/kemari/stream/records.h"
#include "mark-ahead.h"

/* One write marks at most so many regions: an extent of the bitmap file. */
#define SPAN_MAX_SHIFT 6
#define SPAN_MAX (1 << SPAN_MAX_SHIFT)

/* A writer counts as sequential after so many adjacent regions. */
#define RUN_MIN 4

/*
 * Beyond BUSY_WRITES first writes, the span doubles with each DOUBLING_WRITES.
 * Each pass divides their count by four.
 */
#define BUSY_WRITES 64
#define DOUBLING_WRITES 4
#define WRITES_MAX (4 * (BUSY_WRITES + DOUBLING_WRITES * SPAN_MAX_SHIFT))

/*
 * After a failure of the primary, the resync reads each marked region.  So a
 * writer gets MARKS_FREE marks, or MARKS_PER_WRITE for each region that it has
 * recently made dirty.  Only a fast one can thus cover a large disk.
 */
#define MARKS_FREE (64 * GiB / KEMARI_REGION_SIZE)
#define MARKS_PER_WRITE 16

/* The states of a clean region in KemariMarkAhead.marks */
enum { UNMARKED, REQUESTED, MARKED };

void kemari_mark_ahead_reset(KemariMarkAhead *m)
{
    g_free(m->marks);
    m->marks = g_malloc0(m->n_regions);
    m->n_marks = m->earned_marks = m->first_writes = 0;
}

static void request(KemariMarkAhead *m, size_t first, size_t end)
{
    size_t max_marks = MAX(MARKS_FREE, m->earned_marks);

    for (size_t r = first; r < MIN(end, m->n_regions); r++) {
        if (m->regions[r] == KEMARI_REGION_CLEAN &&
            m->marks[r] == UNMARKED && m->n_marks < max_marks) {
            m->marks[r] = REQUESTED;
            m->n_marks++;
            m->queue(m->opaque, r, true);
        }
    }
}

static void request_neighbors(KemariMarkAhead *m, size_t region)
{
    size_t run = 0;

    while (run < MIN(region, SPAN_MAX) &&
           m->regions[region - run - 1] == KEMARI_REGION_ACTIVE) {
        run++;
    }
    if (run >= RUN_MIN) {
        request(m, region, region + 1 + run);
    } else if (m->first_writes > BUSY_WRITES) {
        unsigned shift = (m->first_writes - BUSY_WRITES) / DOUBLING_WRITES;
        size_t span = 1 << MIN(shift, SPAN_MAX_SHIFT);
        size_t first = QEMU_ALIGN_DOWN(region, span);

        request(m, first, first + span);
    }
}

void kemari_mark_ahead_forget(KemariMarkAhead *m, size_t region)
{
    m->n_marks -= m->marks[region] != UNMARKED;
    m->marks[region] = UNMARKED;
}

KemariRegion kemari_mark_ahead_first_write(KemariMarkAhead *m, size_t region)
{
    uint8_t state;

    m->first_writes += m->first_writes < WRITES_MAX;
    m->earned_marks += MARKS_PER_WRITE;
    /* Even if @region has a mark, a pass may have cleared its neighbors. */
    request_neighbors(m, region);
    state = m->marks[region];
    if (state == UNMARKED) {
        return KEMARI_REGION_CLEAN;
    }
    kemari_mark_ahead_forget(m, region);
    return state == MARKED ? KEMARI_REGION_ACTIVE : KEMARI_REGION_PENDING;
}

void kemari_mark_ahead_acknowledged(KemariMarkAhead *m, size_t region)
{
    if (m->marks[region] == REQUESTED) {
        m->marks[region] = MARKED;
    }
}

/*
 * Nothing was written to these regions, so they need no flush.  One that is
 * only REQUESTED stays, or its acknowledgement could pass for a later one.
 */
static void clear(KemariMarkAhead *m, size_t first, size_t end)
{
    for (size_t r = first; r < end && m->n_marks; r++) {
        if (m->marks[r] == MARKED &&
            m->regions[r] == KEMARI_REGION_CLEAN) {
            kemari_mark_ahead_forget(m, r);
            m->queue(m->opaque, r, false);
        }
    }
}

void kemari_mark_ahead_age(KemariMarkAhead *m)
{
    for (size_t r = 0; r < m->n_regions && m->n_marks; r += SPAN_MAX) {
        size_t n = MIN(SPAN_MAX, m->n_regions - r);

        if (m->first_writes <= BUSY_WRITES ||
            buffer_is_zero(m->regions + r, n)) {
            clear(m, r, r + n);
        }
    }
    m->first_writes /= 4;
    m->earned_marks /= 2;
}

void kemari_mark_ahead_clear_all(KemariMarkAhead *m)
{
    clear(m, 0, m->n_regions);
}
