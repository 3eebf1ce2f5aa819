/*
 * Kemari: the journal's queue of records
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qemu/memalign.h"
#include "qemu/range.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/trigger.h"
#include "journal-queue.h"

/* The fixed cost of a request, as an equivalent number of bytes */
#define RECORD_WEIGHT (32 * KiB)

KemariJournal kemari_journal;

static void entry_clear(void *opaque)
{
    KemariEntry *e = opaque;

    qemu_vfree(e->data);
    g_clear_pointer(&e->sources, g_array_unref);
}

void kemari_entry_unref(void *e)
{
    g_atomic_rc_box_release_full(e, entry_clear);
}

KemariEntry *kemari_entry_new(KemariDisk *disk, KemariRecordKind kind,
                              int64_t offset, int64_t bytes)
{
    KemariEntry *e = g_atomic_rc_box_new0(KemariEntry);

    e->record =
        (KemariRecord) { .kind = kind, .offset = offset, .bytes = bytes };
    e->record.disk = kemari_journal.session ? disk->index : 0;
    e->session = kemari_journal.session;
    /* The standby must replay it after all entries queued so far. */
    e->after = kemari_journal.n_queued;
    return e;
}

uint64_t kemari_journal_weight(const KemariEntry *e)
{
    if (!e->session) {
        return 0;
    }
    switch (e->record.kind) {
    case KEMARI_RECORD_WRITE:
        return RECORD_WEIGHT + e->record.bytes;
    case KEMARI_RECORD_ZEROES:
        /* Zeroing that needs no writing counts as 1/64 of its size. */
        return RECORD_WEIGHT + e->record.bytes / (e->cheap ? 64 : 1);
    case KEMARI_RECORD_FLUSH:
        return RECORD_WEIGHT;
    default:
        return 0;
    }
}

void kemari_journal_queue(KemariEntry *e)
{
    g_ptr_array_add(kemari_journal.queued, g_atomic_rc_box_acquire(e));
    kemari_journal.n_queued++;
    kemari_journal.queued_weight += kemari_journal_weight(e);
    /* Request a checkpoint well before the journal is full. */
    if (kemari_journal.queued_weight >= kemari_backlog_window() / 4) {
        kemari_trigger_request(KEMARI_REASON_WRITE);
    }
}

void kemari_journal_queue_region(KemariDisk *disk, KemariRecordKind kind,
                                 uint8_t flags, size_t region)
{
    int64_t offset = region * KEMARI_REGION_SIZE;
    int64_t bytes = MIN(KEMARI_REGION_SIZE, disk->size - offset);
    unsigned n = kemari_journal.queued->len;
    KemariEntry *last = n ? kemari_journal.queued->pdata[n - 1] : NULL;

    if (last && last->record.kind == kind && last->record.disk == disk->index &&
        last->record.flags == flags &&
        last->record.offset + last->record.bytes == offset) {
        last->record.bytes += bytes;
    } else {
        g_autoptr(KemariEntry) e = kemari_entry_new(disk, kind, offset, bytes);

        e->record.flags = flags;
        kemari_journal_queue(e);
    }
}

void kemari_journal_queue_flush(KemariDisk *disk)
{
    g_autoptr(KemariEntry) e =
        kemari_entry_new(disk, KEMARI_RECORD_FLUSH, 0, 0);

    kemari_journal_queue(e);
    disk->flushed = disk->written;
    disk->last_flush = kemari_journal.n_queued;
    disk->unflushed = 0;
}

uint64_t kemari_journal_cover_writes(KemariDisk *disk)
{
    if (disk->written > disk->flushed) {
        kemari_journal_queue_flush(disk);
    }
    return disk->last_flush;
}

bool kemari_journal_is_writing(KemariDisk *disk, int64_t offset, int64_t bytes)
{
    KemariEntry *e;

    QLIST_FOREACH(e, &disk->writing, next) {
        if (ranges_overlap(e->record.offset, e->record.bytes, offset, bytes)) {
            return true;
        }
    }
    return false;
}

void kemari_journal_repair(KemariDisk *disk, int64_t offset, int64_t bytes,
                           const uint8_t *data)
{
    g_autoptr(KemariEntry) e = NULL;
    KemariSource source = { .segment = { KEMARI_SEGMENT_INLINE, bytes } };

    if (!kemari_journal.session) {
        return;
    }
    e = kemari_entry_new(disk, KEMARI_RECORD_WRITE, offset, bytes);
    e->data = memcpy(qemu_memalign(BDRV_SECTOR_SIZE, bytes), data, bytes);
    e->sources = g_array_new(false, false, sizeof(KemariSource));
    g_array_append_val(e->sources, source);
    kemari_journal_queue(e);
    disk->written++;
}

void kemari_journal_flush(void)
{
    for (unsigned i = 0; kemari_journal.session && i < kemari_disks.n; i++) {
        kemari_journal_queue_flush(kemari_disks.disk[i]);
    }
    kemari_journal.n_needed = kemari_journal.n_queued;
}

void kemari_journal_revoke(void)
{
    if (!kemari_disks.n || !kemari_journal.joined ||
        (kemari_state->state != KEMARI_STATE_IN_SYNC &&
         kemari_state->state != KEMARI_STATE_PROTECTED)) {
        return;
    }
    kemari_journal_queue_region(kemari_disks.disk[0], KEMARI_RECORD_REVOKE, 0,
                                0);
    kemari_journal.n_needed = kemari_journal.n_queued;
    kemari_trigger_request(KEMARI_REASON_WRITE);
}
