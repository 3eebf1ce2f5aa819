/*
 * Kemari: packing of the journal into a checkpoint
 *
 * The journal queues a record of each completed disk write, for the standby to
 * repeat on its own images.  While the guest is paused for a checkpoint,
 * kemari_journal_cut() takes the records off the queue.  kemari_journal_pack()
 * encodes them after the guest has resumed.
 *
 * The data of a write is usually still in guest RAM, which the standby has
 * anyway.  Its record then only refers to those pages.  The data is sent
 * inline if the standby's copy of a page may differ from what was written.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <zlib.h>
#include "exec/target_page.h"
#include "migration/misc.h"
#include "qemu/interval-tree.h"
#include "qemu/lockable.h"
#include "system/block-backend.h"
#include "migration/kemari/base/trigger.h"
#include "migration/kemari/base/word-diff.h"
#include "migration/kemari/stream/records.h"
#include "migration/kemari/stream/shadows.h"
#include "disks.h"
#include "journal-pack.h"
#include "journal-queue.h"
#include "resync-map.h"

/* Notes which guest pages the buffer at @host consists of. */
static void add_sources(KemariEntry *e, uintptr_t host, size_t bytes)
{
    size_t page_size = qemu_target_page_size();

    while (bytes) {
        KemariSource source = {
            .segment.block = KEMARI_SEGMENT_INLINE,
            .segment.bytes = MIN(bytes, page_size - host % page_size),
        };

        for (unsigned i = 0; i < kemari_journal.ram->len && !source.in_ram;
             i++) {
            struct iovec *block = &g_array_index(kemari_journal.ram,
                                                 struct iovec, i);

            /* Below the block, the unsigned difference wraps and fails too. */
            if (host - (uintptr_t)block->iov_base < block->iov_len) {
                source.segment.block = i;
                source.segment.offset = host - (uintptr_t)block->iov_base;
                source.in_ram = true;
            }
        }
        g_array_append_val(e->sources, source);
        host += source.segment.bytes;
        bytes -= source.segment.bytes;
    }
}

void kemari_journal_copy_data(KemariEntry *e, BlockBackend *blk,
                              const BlkOp *op)
{
    QEMUIOVector part;

    qemu_iovec_init_slice(&part, op->qiov, op->qiov_offset, op->bytes);
    e->data = blk_blockalign(blk, op->bytes);
    qemu_iovec_to_buf(&part, 0, e->data, op->bytes);
    e->sources = g_array_new(false, false, sizeof(KemariSource));
    for (int i = 0; i < part.niov; i++) {
        add_sources(e, (uintptr_t)part.iov[i].iov_base, part.iov[i].iov_len);
    }
    qemu_iovec_destroy(&part);
}

void kemari_journal_cut(bool defer)
{
    GPtrArray *empty = kemari_journal.cut;
    KemariEntry *e;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    /* Swap the queue with the empty list of this checkpoint's records. */
    if (!defer) {
        kemari_journal.cut = kemari_journal.queued;
        kemari_journal.cut_first = kemari_journal.n_queued -
                                   kemari_journal.cut->len;
        kemari_journal.queued = empty;
        kemari_journal.queued_weight = 0;
        for (unsigned i = 0; i < kemari_journal.cut->len; i++) {
            e = kemari_journal.cut->pdata[i];
            kemari_backlog_add(kemari_journal_weight(e));
        }
        kemari_backlog_set_limit(kemari_journal.n_queued -
                                 kemari_journal.n_needed);
    }
    /* The resync may have copied newer data, which these writes replace. */
    for (unsigned i = 0; i < kemari_journal.cut->len; i++) {
        e = kemari_journal.cut->pdata[i];
        kemari_resync_map_invalidate(kemari_disks.disk[e->record.disk],
                                     e->record.offset, e->record.bytes);
    }
    /*
     * Note the writes that a later checkpoint will carry: the deferred ones and
     * those in flight.  This checkpoint may overwrite their source pages on the
     * standby, so compare_sources() must see them too.
     */
    for (unsigned i = 0; i < kemari_journal.queued->len; i++) {
        e = kemari_journal.queued->pdata[i];
        if (e->data) {
            g_ptr_array_add(kemari_journal.cut_writing,
                            g_atomic_rc_box_acquire(e));
        }
    }
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        QLIST_FOREACH(e, &kemari_disks.disk[i]->writing, next) {
            /* Skip writes that began before the current stream (session). */
            if (e->data && e->session == kemari_journal.session) {
                g_ptr_array_add(kemari_journal.cut_writing,
                                g_atomic_rc_box_acquire(e));
            }
        }
    }
}

void migration_checkpoint_note_dma(const struct iovec *iov, unsigned niov)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (!kemari_journal.session || !kemari_journal.queued->len) {
        return;
    }
    for (unsigned i = 0; i < niov; i++) {
        IntervalTreeNode buffer = { .start = (uintptr_t)iov[i].iov_base };

        if (iov[i].iov_len) {
            buffer.last = buffer.start + iov[i].iov_len - 1;
            g_array_append_val(kemari_journal.cut_dma, buffer);
        }
    }
}

/*
 * The guest may write from a buffer that a read is still filling.  Its pages
 * are not dirty yet, so the standby lacks the data, which must be sent inline.
 */
static void exclude_dma(KemariEntry *e, IntervalTreeRoot *dma)
{
    const struct iovec *ram = (struct iovec *)kemari_journal.ram->data;

    for (unsigned i = 0; i < e->sources->len; i++) {
        KemariSource *source = &g_array_index(e->sources, KemariSource, i);
        KemariSegment segment = source->segment;

        if (source->in_ram) {
            uintptr_t at = (uintptr_t)ram[segment.block].iov_base +
                           segment.offset;

            source->in_ram = !interval_tree_iter_first(dma, at,
                                                       at + segment.bytes - 1);
        }
    }
}

/*
 * Updates which segments the standby can take from its RAM.  A shadow shows
 * what the standby has.  A page without one has not been sent since the last
 * checkpoint, or since the write started, so the verdict stands.
 */
static void compare_sources(KemariEntry *e)
{
    const uint8_t *data = e->data;

    for (unsigned i = 0; i < e->sources->len; i++) {
        KemariSource *source = &g_array_index(e->sources, KemariSource, i);
        KemariSegment segment = source->segment;
        const uint8_t *shadow =
            segment.block == KEMARI_SEGMENT_INLINE ? NULL :
            kemari_shadows_find(segment.block,
                                segment.offset / KEMARI_PAGE_BYTES);

        if (shadow) {
            source->in_ram = !memcmp(shadow +
                                         segment.offset % KEMARI_PAGE_BYTES,
                                     data, segment.bytes);
        } else if (!kemari_shadows_are_complete()) {
            source->in_ram = false; /* It may have been sent after all. */
        }
        data += segment.bytes;
    }
}

static void pack_data(KemariEntry *e, KemariRecords *records)
{
    const uint8_t *data = e->data;

    for (unsigned i = 0; i < e->sources->len; i++) {
        KemariSource *source = &g_array_index(e->sources, KemariSource, i);

        if (source->in_ram) {
            kemari_records_add_segment(records, source->segment);
        } else {
            kemari_records_add_data(records, data, source->segment.bytes);
        }
        data += source->segment.bytes;
    }
}

/* Returns how many entries were ever cut.  Needs kemari_disks.lock. */
static uint64_t count_cut(void)
{
    return kemari_journal.n_queued - kemari_journal.queued->len;
}

KemariCut kemari_journal_pack(KemariRecords *records)
{
    uint64_t barrier = kemari_journal.cut_first;
    IntervalTreeRoot dma = {};

    for (unsigned i = 0; i < kemari_journal.cut_dma->len; i++) {
        interval_tree_insert(&g_array_index(kemari_journal.cut_dma,
                                            IntervalTreeNode, i),
                             &dma);
    }
    kemari_records_reset(records);
    for (unsigned i = 0; i < kemari_journal.cut->len; i++) {
        KemariEntry *e = kemari_journal.cut->pdata[i];
        KemariRecord record = e->record;

        /*
         * Records are numbered in order of completion.  Those below e->after
         * had completed when @e started, so @e may depend on them.  The last
         * barrier covers only those below @barrier.
         */
        if (e->after > barrier) {
            record.flags |= KEMARI_RECORD_BARRIER;
            barrier = kemari_journal.cut_first + i;
        }
        if (e->data) {
            record.flags |= KEMARI_RECORD_CRC;
            record.crc = crc32(0, e->data, record.bytes);
        }
        g_array_append_val(records->headers, record);
        if (e->data) {
            exclude_dma(e, &dma);
            compare_sources(e);
            pack_data(e, records);
        }
    }
    for (unsigned i = 0; i < kemari_journal.cut_writing->len; i++) {
        compare_sources(kemari_journal.cut_writing->pdata[i]);
    }
    g_ptr_array_set_size(kemari_journal.cut, 0);
    g_ptr_array_set_size(kemari_journal.cut_writing, 0);
    g_array_set_size(kemari_journal.cut_dma, 0);

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    return (KemariCut) {
        .end = count_cut(),
        .backlog = !kemari_backlog_is_empty(),
        .limit = kemari_backlog_limit(),
    };
}

uint64_t kemari_journal_note_progress(const KemariCut *cut,
                                      KemariProgress progress)
{
    /* The records of later checkpoints in flight are pending, too. */
    progress.pending += count_cut() - cut->end;
    /* The writes that a congestion has held have not asked for a checkpoint. */
    if (kemari_backlog_update(&progress)) {
        kemari_trigger_request(KEMARI_REASON_WRITE);
    }
    return count_cut() - progress.pending;
}
