/*
 * Kemari: a checkpoint or a part, from its capture to its commit
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/migration.h"
#include "migration/qemu-file.h"
#include "migration/trace.h"
#include "net/filter-kemari.h"
#include "qemu/main-loop.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/disk/disk-discard.h"
#include "migration/kemari/disk/disk-stall.h"
#include "migration/kemari/disk/disk-verify.h"
#include "migration/kemari/disk/journal-pack.h"
#include "migration/kemari/disk/journal.h"
#include "migration/kemari/disk/mismatch.h"
#include "migration/kemari/disk/replica.h"
#include "migration/kemari/ram/overload.h"
#include "migration/kemari/ram/ram-check.h"
#include "migration/kemari/ram/ram-log.h"
#include "migration/kemari/ram/spare-log.h"
#include "message.h"
#include "output.h"
#include "primary-state.h"

KemariMessage *kemari_message_new(Error **errp)
{
    KemariMessage *m = g_new0(KemariMessage, 1);

    kemari_changes_init(&m->c.changes);
    m->devices = qio_channel_buffer_new(256 * KiB);
    m->devices_file = qemu_file_new_output(QIO_CHANNEL(m->devices));
    m->packets = g_byte_array_new();
    if (kemari_settings->replicated_disks &&
        !kemari_records_init(&m->records, errp)) {
        kemari_message_free(m);
        return NULL;
    }
    return m;
}

void kemari_message_free(void *opaque)
{
    KemariMessage *m = opaque;

    kemari_changes_clear(&m->c.changes);
    qemu_fclose(m->devices_file);
    object_unref(OBJECT(m->devices));
    g_byte_array_unref(m->packets);
    if (m->records.headers) {
        kemari_records_destroy(&m->records);
    }
    g_free(m);
}

void kemari_message_pack(KemariMessage *m)
{
    KemariCheckpoint *c = &m->c;

    m->progress = (KemariProgress) {};
    c->n_checks = 0;
    if (c->flags & KEMARI_CKPT_PART) {
        if (kemari_settings->replicated_disks) {
            /* This packs nothing, but notes the buffers that @c overwrites. */
            kemari_journal_pack(&m->records);
        }
        return;
    }
    kemari_ram_check_pack(c);
    kemari_spare_log_pack(c);
    if (kemari_settings->replicated_disks) {
        m->cut = kemari_journal_pack(&m->records);
        c->flags |= m->records.headers->len ? KEMARI_CKPT_RECORDS : 0;
        c->flags |= kemari_primary.resync ? KEMARI_CKPT_UNSYNCED : 0;
        /* A disk that fails must stop a handover, so that waits for all. */
        if (!(c->flags & (KEMARI_CKPT_UNSYNCED | KEMARI_CKPT_FINAL)) &&
            m->cut.backlog) {
            c->flags |= KEMARI_CKPT_BACKLOG;
        }
    }
}

/* These attachments are rare, so each has only one buffer. */
bool kemari_message_is_exclusive(const KemariMessage *m)
{
    return m->c.flags & (KEMARI_CKPT_MISMATCHES | KEMARI_CKPT_SCAN |
                         KEMARI_CKPT_SPARE_LOG);
}

bool kemari_message_send(QIOChannel *ioc, KemariMessage *m,
                         KemariPauseFunc *pause, Error **errp)
{
    uint32_t flags = m->c.flags;
    bool ok;

    kemari_channel_cork();
    ok = kemari_stream_send_checkpoint(ioc, &m->c, pause, errp) &&
         (!(flags & KEMARI_CKPT_RECORDS) ||
          ((!pause || pause(false, errp)) &&
           kemari_records_send(ioc, &m->records, true, errp))) &&
         (!(flags & KEMARI_CKPT_MISMATCHES) ||
          kemari_mismatch_send(ioc, errp)) &&
         (!(flags & KEMARI_CKPT_SCAN) || kemari_disk_verify_send(ioc, errp)) &&
         (!(flags & KEMARI_CKPT_SPARE_LOG) ||
          kemari_spare_log_send(ioc, errp)) &&
         (!(flags & KEMARI_CKPT_BACKLOG) ||
          kemari_stream_send_limit(ioc, m->cut.limit, errp));
    return kemari_channel_uncork(ioc, ok, errp);
}

bool kemari_message_recv_reply(QIOChannel *ioc, KemariMessage *m, bool *acked,
                               Error **errp)
{
    uint32_t flags = m ? m->c.flags : 0;
    uint64_t seq = flags & KEMARI_CKPT_PART ? 0 : m ? m->c.seq : UINT64_MAX;
    uint32_t stall;

    if (!kemari_stream_recv_reply(ioc, seq, acked, &stall, errp) ||
        (stall && !kemari_disk_stall_tolerate(stall, errp))) {
        return false;
    }
    *acked = *acked && m;
    return !*acked ||
           ((!(flags & KEMARI_CKPT_BACKLOG) ||
             kemari_stream_recv_progress(ioc, m->cut.limit, &m->progress,
                                         errp)) &&
            (!(flags & KEMARI_CKPT_RECORDS) ||
             kemari_disk_discard_recv_limits(ioc, &m->records, errp)) &&
            (!(flags & KEMARI_CKPT_SCAN) ||
             kemari_disk_verify_recv(ioc, errp)));
}

/* Returns false once x-kemari-release or a memory error has ended the pair. */
static bool pair_exists(void)
{
    return migrate_get_current()->state == MIGRATION_STATUS_KEMARI &&
           (kemari_state->state == KEMARI_STATE_SYNCING ||
            kemari_state->state == KEMARI_STATE_IN_SYNC ||
            kemari_state->state == KEMARI_STATE_PROTECTED ||
            kemari_state->state == KEMARI_STATE_HANDING_OVER);
}

static void count_commit(const KemariMessage *m)
{
    const KemariCheckpoint *c = &m->c;
    KemariReason reason = c->flags & KEMARI_CKPT_FINAL ?
                              KEMARI_REASON_HANDOVER : m->reason;
    int64_t ack_us = g_get_monotonic_time() - m->packed_us;

    kemari_stats_add_checkpoint(c->seq);
    kemari_stats_add_capture(reason, c->large);
    kemari_stats_add_sample(KEMARI_DURATION_ACK, ack_us);
    trace_kemari_acknowledged(c->seq, KemariReason_str(reason), ack_us);
}

bool kemari_message_commit(const KemariMessage *m)
{
    const KemariCheckpoint *c = &m->c;
    unsigned later = qatomic_dec_fetch(&kemari_primary.n_in_flight);
    uint64_t epoch = m->epoch;

    if (!pair_exists()) {
        return false;
    }
    kemari_stats_add_changes(c->changes.n_pages, c->changes.bytes);
    if (c->flags & KEMARI_CKPT_PART) {
        return true;
    }
    count_commit(m);
    qatomic_set_u64(&kemari_primary.committed_epoch, epoch);
    kemari_ram_log_acknowledged(c->seq, later);
    if (!later) {
        kemari_overload_acknowledged();
    }
    if (kemari_primary.journaling) {
        kemari_journal_acknowledged(&m->records, &m->cut, m->progress,
                                    m->own_us);
    }

    if (c->flags & KEMARI_CKPT_FINAL) {
        /*
         * Send the packets of the last epoch, which leave sooner from here.
         * Keep holding the disk requests: they are in flight in the
         * checkpoint, so the new primary submits them.
         */
        kemari_output_note_released(epoch);
        filter_kemari_release(epoch);
        kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_HANDED_OVER,
                         "checkpoint %" PRIu64 " was the last before the "
                         "handover", c->seq);
        return false;
    }
    /*
     * The standby may take over from the first checkpoint with held output.
     * With "confirm", the pair first waits in IN_SYNC for x-kemari-confirm
     * from the cluster manager.
     */
    if (kemari_state->state == KEMARI_STATE_SYNCING &&
        kemari_primary.buffering) {
        kemari_replica_joined();
        kemari_stats_reset_delays();
        kemari_set_state(KEMARI_ROLE_PRIMARY,
                         kemari_settings->confirm ? KEMARI_STATE_IN_SYNC :
                                                    KEMARI_STATE_PROTECTED,
                         "checkpoint %" PRIu64 " acknowledged", c->seq);
    }
    kemari_spare_log_acknowledged(c->seq);
    if (kemari_state->state == KEMARI_STATE_HANDING_OVER) {
        /* The handover was requested while this checkpoint was in flight. */
        kemari_output_release(epoch);
    }
    /* Writes and device output must be released in the main loop. */
    if (kemari_output_only_packets_held()) {
        kemari_output_release_committed(NULL);
    } else {
        qemu_bh_schedule(kemari_primary.release_bh);
    }
    return true;
}
