/*
 * Kemari: a log of the pages and disk ranges that another copy may lack
 *
 * A log has two bitmaps for each RAM block or disk.  Changes are added to
 * "recent".  A merge moves them to "due", from where they are copied.
 *
 * All functions may be called in any thread, and do nothing for a stopped log.
 * Their lock nests inside all others.  Offsets and lengths are in bytes.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_CHANGE_LOG_H
#define MIGRATION_KEMARI_CHANGE_LOG_H

#include "qapi/qapi-types-kemari-spare.h"
#include "qemu/units.h"
#include "qemu/uuid.h"

/* The bytes per bit of a disk.  Both bitmaps take 16 MiB for each TiB. */
#define KEMARI_LOG_DISK_UNIT (16 * KiB)

typedef struct KemariChangeLog KemariChangeLog;

/* The spare's log (spare-log.h), and the writes since a handover */
extern KemariChangeLog kemari_spare_log, kemari_handover_log;

/* A RAM block or a disk */
typedef struct KemariArea {
    void *owner;                /* the RAMBlock or KemariDisk */
    bool is_disk;
    uint32_t index;             /* of the RAM block or disk, as in the stream */
    uint32_t unit;              /* bytes per bit */
    uint64_t size;
} KemariArea;

/* A range of an area */
typedef struct KemariSpan {
    void *owner;
    uint64_t offset, bytes;
} KemariSpan;

/**
 * kemari_change_log_start:
 *
 * Begin a log of the KemariArea in @areas, for the copy named @id.  With
 * @full, everything is due.
 */
void kemari_change_log_start(KemariChangeLog *log, const QemuUUID *id,
                             const GArray *areas, bool full);

/**
 * kemari_change_log_stop:
 *
 * End the log.  Unless @why is NULL, queries report it as a refusal.
 */
void kemari_change_log_stop(KemariChangeLog *log, const char *why);

/**
 * kemari_change_log_is_for:
 *
 * Returns true if the log runs for the copy @id, or for any if that is NULL.
 */
bool kemari_change_log_is_for(KemariChangeLog *log, const QemuUUID *id);

/**
 * kemari_change_log_check_areas:
 *
 * Stop the log unless it has exactly @areas.
 */
void kemari_change_log_check_areas(KemariChangeLog *log, const GArray *areas);

/**
 * kemari_change_log_add:
 *
 * Note a change.  What lies outside the areas is ignored.
 */
void kemari_change_log_add(KemariChangeLog *log, KemariSpan span);

typedef void KemariLogVisitor(const KemariArea *area, const unsigned long *due,
                              unsigned long *recent, const void *opaque);

/**
 * kemari_change_log_visit_ram:
 *
 * Call @visit for each RAM block, with the log's lock held.
 */
void kemari_change_log_visit_ram(KemariChangeLog *log, KemariLogVisitor *visit,
                                 const void *opaque);

/**
 * kemari_change_log_touches:
 *
 * Returns true if either bitmap has a part of @span.
 */
bool kemari_change_log_touches(KemariChangeLog *log, KemariSpan span);

/**
 * kemari_change_log_pause:
 *
 * End the current round.  Returns the ticket of the next one, which is never 0.
 * Each start and stop also invalidates all tickets.
 */
uint64_t kemari_change_log_pause(KemariChangeLog *log);

/**
 * kemari_change_log_merge:
 *
 * Make all recent changes due.  The log must be paused.
 */
void kemari_change_log_merge(KemariChangeLog *log);

/**
 * kemari_change_log_open:
 *
 * Begin the round of @ticket, if that is still valid.
 */
void kemari_change_log_open(KemariChangeLog *log, uint64_t ticket);

/**
 * kemari_change_log_await_round:
 *
 * Wait up to @ms for an open round.  Returns its ticket, or 0.
 */
uint64_t kemari_change_log_await_round(KemariChangeLog *log, int ms);

/**
 * kemari_change_log_next:
 *
 * Move @span to the first due range behind its end.  The range does not cross
 * a multiple of @boundary.  Returns false if the area has no more, or if
 * @ticket is invalid.
 */
bool kemari_change_log_next(KemariChangeLog *log, uint64_t ticket,
                            uint64_t boundary, KemariSpan *span);

/**
 * kemari_change_log_copied:
 *
 * Note that @span is no longer due, if @ticket is still valid.
 */
void kemari_change_log_copied(KemariChangeLog *log, uint64_t ticket,
                              KemariSpan span);

/**
 * kemari_change_log_close:
 *
 * Count the round of @ticket as complete, if that is still valid.
 */
void kemari_change_log_close(KemariChangeLog *log, uint64_t ticket);

/**
 * kemari_change_log_encode:
 *
 * Append the log's ID and its due ranges to @to, or nothing if it is stopped.
 */
void kemari_change_log_encode(KemariChangeLog *log, GByteArray *to);

/**
 * kemari_change_log_decode:
 *
 * Replace the log's content by the ranges that follow the ID in @from.  If they
 * are malformed, the log stops.
 */
void kemari_change_log_decode(KemariChangeLog *log, const GByteArray *from);

/**
 * kemari_change_log_query:
 *
 * Returns a new status.  The state is "none", "disconnected" or "refused".
 */
KemariSpareInfo *kemari_change_log_query(KemariChangeLog *log);

#endif
