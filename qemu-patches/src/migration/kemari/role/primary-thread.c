/*
 * Kemari: the primary's stream thread
 *
 * After pre-copy, the migration thread stays in the loop of
 * kemari_primary_run().  It waits for a trigger, captures a checkpoint, sends
 * it, and releases the held output when the acknowledgement arrives.  Resync
 * and verification of replicated disks advance between the checkpoints.
 *
 * The output that one checkpoint covers is an epoch (output.h).  If each side
 * has its own images, a checkpoint also carries the guest's writes as journal
 * records, and a resync first copies the blocks that differ (disks.h).
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "io/channel-buffer.h"
#include "migration/kemari.h"
#include "migration/migration.h"
#include "migration/qemu-file.h"
#include "migration/savevm.h"
#include "migration/trace.h"
#include "net/filter-kemari.h"
#include "qapi/error.h"
#include "qapi/qapi-types-migration.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "qemu/units.h"
#include "migration/kemari/base/machine.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/base/trigger.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/checkpoint.h"
#include "migration/kemari/stream/handshake.h"
#include "migration/kemari/stream/heartbeat.h"
#include "migration/kemari/stream/records.h"
#include "migration/kemari/stream/stream.h"
#include "migration/kemari/stream/sync-channels.h"
#include "migration/kemari/stream/tls-buffer.h"
#include "migration/kemari/stream/wire.h"
#include "migration/kemari/disk/backlog.h"
#include "migration/kemari/disk/disk-discard.h"
#include "migration/kemari/disk/disk-verify.h"
#include "migration/kemari/disk/disks.h"
#include "migration/kemari/disk/journal-pack.h"
#include "migration/kemari/disk/journal.h"
#include "migration/kemari/disk/mismatch.h"
#include "migration/kemari/disk/replica.h"
#include "migration/kemari/disk/resync.h"
#include "migration/kemari/disk/shared-images.h"
#include "migration/kemari/ram/overload.h"
#include "migration/kemari/ram/ram-log.h"
#include "migration/kemari/ram/spare-log.h"
#include "capture.h"
#include "output.h"
#include "poweroff.h"
#include "primary-state.h"
#include "primary.h"

/*
 * A checkpoint is pipelined only if at most this much is in flight.  No
 * acknowledgement is read while a full socket blocks the sender.
 */
#define KEMARI_PIPELINE_BYTES (128 * KiB)

/*
 * Pipelining stops this long after the oldest checkpoint in flight was sent,
 * because only the wait for an acknowledgement detects a silent peer.
 */
#define KEMARI_PIPELINE_US 50000

/*
 * Handles the acknowledgement of @sent, and releases its output.  Returns
 * false if the stream must end.  Called with the BQL held.
 */
static bool commit_checkpoint(MigrationState *s, const KemariInFlight *sent)
{
    const KemariCheckpoint *c = &sent->c;
    KemariReason reason = sent->reason;
    uint64_t epoch = sent->epoch;
    int64_t ack_us = g_get_monotonic_time() - sent->sent_us;

    if (s->state != MIGRATION_STATUS_KEMARI) {
        return false; /* x-kemari-release has cancelled the migration. */
    }
    switch (kemari_state->state) {
    case KEMARI_STATE_SYNCING:
    case KEMARI_STATE_IN_SYNC:
    case KEMARI_STATE_PROTECTED:
    case KEMARI_STATE_HANDING_OVER:
        break;
    default:
        return false; /* x-kemari-release has ended the pair. */
    }

    if (c->flags & KEMARI_CKPT_FINAL) {
        reason = KEMARI_REASON_HANDOVER;
    }
    kemari_stats_add_checkpoint(c->seq, c->n_pages);
    kemari_stats_add_capture(reason, c->large);
    kemari_stats_add_sample(KEMARI_DURATION_ACK, ack_us);
    trace_kemari_acknowledged(c->seq, KemariReason_str(reason), ack_us);
    qatomic_set_u64(&kemari_primary.committed_epoch, epoch);
    kemari_primary.ack_us = ack_us;
    kemari_ram_log_acknowledged(c->seq, kemari_primary.n_in_flight);
    if (!kemari_primary.n_in_flight) {
        kemari_overload_set_phase(KEMARI_PHASE_IDLE, NULL);
        if (kemari_primary.journaling) {
            kemari_journal_acknowledged(&kemari_primary.records,
                                        sent->progress, ack_us);
        }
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

/* Changes the state after the stream has ended with @err. */
static void handle_stream_end(MigrationState *s, Error *err)
{
    switch (kemari_state->state) {
    case KEMARI_STATE_SYNCING:
        if (kemari_primary.buffering && !kemari_settings->confirm) {
            /*
             * The standby may take over if only its acknowledgement was lost.
             */
            kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_HOLDING,
                             "standby lost: %s", error_get_pretty(err));
            break;
        }
        /* The standby cannot take over, so the guest may continue. */
        kemari_output_stop_buffering();
        migrate_set_error(s, err);
        kemari_set_state(KEMARI_ROLE_NONE, KEMARI_STATE_NONE,
                         "synchronization failed: %s", error_get_pretty(err));
        break;
    case KEMARI_STATE_IN_SYNC:
    case KEMARI_STATE_PROTECTED:
    case KEMARI_STATE_HANDING_OVER:
        kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_HOLDING,
                         "standby lost: %s", error_get_pretty(err));
        break;
    default:
        break;
    }
}

/* After a memory error, keeps the stream open until x-kemari-release. */
static void wait_for_release(void)
{
    bql_lock();
    while (kemari_state->state == KEMARI_STATE_MEMORY_LOST) {
        bql_unlock();
        kemari_trigger_wait(KEMARI_INTERVAL_DEFAULT_MS);
        bql_lock();
    }
    bql_unlock();
}

/* Performs the primary's side of the handshake. */
static bool handshake(MigrationState *s, QIOChannel *ioc, Error **errp)
{
    g_autoptr(GHashTable) machine = NULL;
    g_autoptr(GPtrArray) images = NULL;

    /* End the migration stream.  Kemari's protocol follows. */
    qemu_put_byte(s->to_dst_file, QEMU_VM_EOF);
    if (!kemari_sync_channels_flush() || qemu_fflush(s->to_dst_file) < 0) {
        error_setg(errp, "the connection to the standby was lost");
        return false;
    }
    if (!kemari_channel_setup(ioc, KEMARI_ROLE_PRIMARY, errp) ||
        !kemari_handshake_send_hello(ioc, errp) ||
        !kemari_handshake_recv_ready(ioc, errp)) {
        return false;
    }
    kemari_channel_set_compressed(kemari_settings->compressed);
    bql_lock();
    kemari_sync_channels_end_send();
    machine = kemari_machine_describe();
    images = kemari_shared_images_list();
    bql_unlock();
    /* This also adds the images' identities to @machine, and may block. */
    kemari_shared_images_lock(images, machine);
    /*
     * The standby accepts the machine by acknowledging sequence number 0.  With
     * replicated disks, it also reports the discard alignment of all (NULL)
     * disks.
     */
    return kemari_handshake_send_machine(ioc, machine, errp) &&
           kemari_stream_recv_ack(ioc, 0, errp) &&
           (!kemari_settings->replicated_disks ||
            (kemari_replica_handshake(ioc, errp) &&
             kemari_disk_discard_recv_limits(ioc, NULL, errp) &&
             kemari_disk_verify_begin_stream(errp)));
}

/*
 * Ends the long timeout once output is held.  The guest's writes can wait for
 * the standby a little earlier, as soon as the resync is done.
 */
static void update_timeout(QIOChannel *ioc)
{
    if (kemari_primary.buffering ||
        (kemari_primary.resync &&
         kemari_resync_is_done(kemari_primary.resync))) {
        kemari_channel_join(ioc);
    }
}

/*
 * Divides the time since @began_us among the causes of delay.  The standby has
 * waited @disk_us for its disks.  Called while this thread has the channel.
 */
static void count_transfer(int64_t began_us, int64_t disk_us)
{
    int64_t us = g_get_monotonic_time() - began_us;
    int64_t blocked_us = MIN(kemari_channel_take_blocked_us(), us);

    disk_us = MIN(disk_us, blocked_us);
    kemari_stats_add_delay(KEMARI_BOTTLENECK_DISK, disk_us);
    kemari_stats_add_delay(KEMARI_BOTTLENECK_LINK, blocked_us - disk_us);
    kemari_stats_add_delay(KEMARI_BOTTLENECK_MEMORY, us - blocked_us);
}

/* Sends @c and its attachments, and adds it to the checkpoints in flight. */
static bool send_checkpoint(QIOChannel *ioc, KemariCheckpoint *c,
                            uint64_t epoch, KemariReason reason, Error **errp)
{
    int64_t sent_us = g_get_monotonic_time();
    bool ok;

    update_timeout(ioc);
    kemari_spare_log_pack(c);
    if (kemari_settings->replicated_disks) {
        kemari_journal_pack(c, &kemari_primary.records);
        c->flags |= kemari_primary.records.headers->len ? KEMARI_CKPT_RECORDS :
                                                          0;
        c->flags |= kemari_primary.resync ? KEMARI_CKPT_UNSYNCED : 0;
        /* A disk that fails must stop a handover, so that waits for all. */
        if (!(c->flags & (KEMARI_CKPT_UNSYNCED | KEMARI_CKPT_FINAL)) &&
            !kemari_backlog_is_empty()) {
            c->flags |= KEMARI_CKPT_BACKLOG;
        }
    }
    kemari_heartbeat_lock_channel();
    kemari_channel_cork();
    ok = kemari_stream_send_checkpoint(ioc, c, errp) &&
         (!(c->flags & KEMARI_CKPT_RECORDS) ||
          kemari_records_send(ioc, &kemari_primary.records,
                              kemari_stream_records_delta(c), errp)) &&
         (!(c->flags & KEMARI_CKPT_MISMATCHES) ||
          kemari_mismatch_send(ioc, errp)) &&
         (!(c->flags & KEMARI_CKPT_SCAN) ||
          kemari_disk_verify_send(ioc, errp)) &&
         (!(c->flags & KEMARI_CKPT_SPARE_LOG) ||
          kemari_spare_log_send(ioc, errp)) &&
         (!(c->flags & KEMARI_CKPT_BACKLOG) ||
          kemari_stream_send_limit(ioc, kemari_backlog_limit(), errp));
    ok = kemari_channel_uncork(ioc, ok, errp);
    count_transfer(sent_us, 0);
    kemari_heartbeat_unlock_channel();
    /*
     * The acknowledgement may have to wait for the standby's disks.  During a
     * resync, the vCPUs must not be held for that.
     */
    if (c->flags & KEMARI_CKPT_RECORDS || !kemari_primary.target_idle) {
        kemari_capture_unthrottle();
    }
    kemari_primary.in_flight[kemari_primary.n_in_flight++] =
        (KemariInFlight) { *c, epoch, reason, sent_us };
    return ok;
}

/*
 * Returns true if held output should get its checkpoint before the next
 * acknowledgement arrives.  Pipelined checkpoints are spread evenly over a
 * round trip.  Returns false once an acknowledgement is due, because only
 * waiting for it detects a silent peer.
 */
static bool should_pipeline(QIOChannel *ioc, KemariReason *reason)
{
    const KemariInFlight *last =
        &kemari_primary.in_flight[kemari_primary.n_in_flight - 1];
    int64_t trip_us = MIN(kemari_primary.ack_us, KEMARI_PIPELINE_US);
    int64_t due_us = kemari_primary.in_flight[0].sent_us + trip_us;
    int64_t step_us = MAX(trip_us / kemari_settings->max_in_flight + 1,
                          kemari_settings->min_interval_ms * 1000);
    uint64_t bytes = 0;

    for (unsigned i = 0; i < kemari_primary.n_in_flight; i++) {
        bytes += kemari_primary.in_flight[i].c.bytes;
    }
    /*
     * Do not add a checkpoint if the pipeline is full, by count or by bytes.
     * Nor after one with journal records or a scan request: there is only one
     * buffer for each, which is in use until the reply arrives.
     */
    if (kemari_primary.n_in_flight == kemari_settings->max_in_flight ||
        bytes > KEMARI_PIPELINE_BYTES ||
        last->c.flags & (KEMARI_CKPT_RECORDS | KEMARI_CKPT_BACKLOG |
                         KEMARI_CKPT_SCAN)) {
        return false;
    }
    /*
     * Check for a request every @step_us, until an acknowledgement arrives or
     * is due.  Only requests for held output are pipelined; the others, such as
     * a handover, are "urgent".
     */
    for (int64_t at_us = last->sent_us + step_us;
         at_us < due_us && !kemari_tls_buffer_has_input() &&
         !kemari_channel_await_input(ioc, at_us);
         at_us += step_us) {
        kemari_stats_add_delay(KEMARI_BOTTLENECK_LINK, step_us);
        QEMU_LOCK_GUARD(&kemari_trigger.lock);
        if (kemari_trigger.requested) {
            *reason = kemari_trigger.reason;
            return !kemari_trigger.urgent;
        }
    }
    return false;
}

/*
 * Waits for the oldest checkpoint in flight.  Returns false if the stream must
 * end.
 */
static bool wait_for_ack(MigrationState *s, QIOChannel *ioc, Error **errp)
{
    KemariInFlight oldest = kemari_primary.in_flight[0];
    int64_t began_us = g_get_monotonic_time();
    bool ok;

    kemari_heartbeat_lock_channel();
    ok = kemari_stream_recv_ack(ioc, oldest.c.seq, errp) &&
         (!(oldest.c.flags & KEMARI_CKPT_BACKLOG) ||
          kemari_stream_recv_progress(ioc, kemari_backlog_limit(),
                                      &oldest.progress, errp)) &&
         (!(oldest.c.flags & KEMARI_CKPT_RECORDS) ||
          kemari_disk_discard_recv_limits(ioc, &kemari_primary.records,
                                          errp)) &&
         (!(oldest.c.flags & KEMARI_CKPT_SCAN) ||
          kemari_disk_verify_recv(ioc, errp));
    count_transfer(began_us, oldest.progress.waited_us);
    kemari_heartbeat_unlock_channel();
    if (!ok) {
        return false;
    }
    memmove(kemari_primary.in_flight, kemari_primary.in_flight + 1,
            --kemari_primary.n_in_flight * sizeof(oldest));
    BQL_LOCK_GUARD();
    return commit_checkpoint(s, &oldest);
}

/* Sends the part @c, and waits until the standby has stored it. */
static bool send_part(MigrationState *s, QIOChannel *ioc, KemariCheckpoint *c,
                      Error **errp)
{
    int64_t began_us = g_get_monotonic_time();
    bool ok = true;

    update_timeout(ioc);
    if (kemari_settings->replicated_disks) {
        /* This packs no record, but notes the buffers that @c overwrites. */
        kemari_journal_pack(c, &kemari_primary.records);
    }
    while (ok && kemari_primary.n_in_flight) {
        ok = wait_for_ack(s, ioc, errp);
    }
    c->seq++; /* A part has the number of the checkpoint that follows. */
    kemari_heartbeat_lock_channel();
    ok = ok && kemari_stream_send_checkpoint(ioc, c, errp) &&
         kemari_stream_recv_ack(ioc, 0, errp);
    count_transfer(began_us, 0);
    kemari_heartbeat_unlock_channel();
    c->seq--;
    if (ok) {
        kemari_stats_add_pages(c->n_pages);
    }
    kemari_checkpoint_trim(c);
    return ok;
}

/*
 * Captures a checkpoint, and first sends the pages that do not fit into it.
 * Called with the BQL held, which it may drop.
 */
static bool capture(MigrationState *s, QIOChannel *ioc, KemariCheckpoint *c,
                    QIOChannelBuffer *bioc, QEMUFile *f, Error **errp)
{
    bool ok = true;

    c->split = false;
    kemari_spare_log_before_capture();
    while (ok && kemari_state->ioc &&
           kemari_capture_checkpoint(c, bioc, f, errp)) {
        if (!(c->flags & KEMARI_CKPT_PART)) {
            return true;
        }
        c->split = true;
        bql_unlock();
        ok = send_part(s, ioc, c, errp);
        bql_lock();
    }
    return false;
}

/* Runs the resync until the next checkpoint is due, and stores its cause. */
static bool run_resync(KemariReason *reason, Error **errp)
{
    uint32_t interval_ms = MIN(kemari_settings->interval_ms,
                               KEMARI_INTERVAL_DEFAULT_MS);
    int64_t end_us = g_get_monotonic_time() + interval_ms * 1000;
    /* Guest writes get only half of the time, or the resync would starve. */
    int64_t share_us = g_get_monotonic_time() + kemari_primary.ack_us;
    KemariResync *resync = kemari_primary.resync;
    int64_t left_ms;

    kemari_primary.target_idle = true;
    /* First send the dirty pages that the last checkpoint has omitted. */
    if (kemari_primary.partial) {
        *reason = KEMARI_REASON_MEMORY;
        return true;
    }
    if (kemari_resync_is_done(resync)) {
        g_clear_pointer(&kemari_primary.resync, kemari_resync_free);
        return true;
    }
    kemari_capture_unthrottle();
    /*
     * Take steps, paced by max-bandwidth, until the interval ends or a
     * checkpoint is needed.  KEMARI_REASON_INTERVAL means that none was
     * requested during the wait.
     */
    do {
        if (!kemari_resync_delay_ms(resync) &&
            !kemari_resync_step(resync, errp)) {
            return false;
        }
        left_ms = kemari_resync_needs_checkpoint(resync) ? 0 :
                  MAX(end_us - g_get_monotonic_time(), 0) / 1000;
        *reason = kemari_trigger_wait(
            MIN(left_ms, kemari_resync_delay_ms(resync)));
    } while (left_ms && *reason == KEMARI_REASON_INTERVAL);

    /*
     * If guest writes ask for the checkpoint, first use up the resync's share
     * of time: as long as the last checkpoint took to be acknowledged.
     */
    while (*reason == KEMARI_REASON_WRITE && !kemari_resync_delay_ms(resync) &&
           !kemari_resync_needs_checkpoint(resync) &&
           g_get_monotonic_time() < MIN(share_us, end_us)) {
        if (!kemari_resync_step(resync, errp)) {
            return false;
        }
    }
    kemari_primary.target_idle = kemari_resync_is_done(resync);
    return kemari_resync_drain(resync, errp);
}

/*
 * Sleeps until the next checkpoint is due.  The last one started at @began_us.
 */
static KemariReason wait_for_trigger(int64_t began_us)
{
    uint32_t ms = MIN(kemari_settings->interval_ms - 1,
                      kemari_backlog_poll_ms());
    int64_t idle_us = g_get_monotonic_time();
    KemariReason reason;

    /* The heartbeats must not report this sleep as time spent blocked. */
    kemari_heartbeat_set_due(INT64_MAX);
    qatomic_set(&kemari_primary.busy, false);
    /* The last millisecond of the interval is left for the checkpoint. */
    reason = kemari_trigger_wait_from(
        began_us + kemari_settings->min_interval_ms * 1000,
        kemari_primary.may_verify ? MIN(ms, kemari_disk_verify_delay_ms()) :
                                    ms);
    qatomic_set(&kemari_primary.busy, true);
    kemari_heartbeat_set_due(g_get_monotonic_time());
    if (kemari_backlog_is_congested()) {
        kemari_stats_add_delay(KEMARI_BOTTLENECK_DISK,
                               g_get_monotonic_time() - idle_us);
    }
    return reason;
}

/*
 * After the handshake, each pass of the loop handles one checkpoint:
 * 1. Capture it, which ends the output @epoch and starts the next one.  With
 *    @scan, it also asks the standby for the disk digests of disk-verify.c.
 * 2. Send it.
 * 3. Wait for all acknowledgements.  Once the VM is protected (@steady), new
 *    output may cut this short, and start the next pass at once.
 * 4. Wait until the next one is due.  Before the VM is protected, use the time
 *    to resync replicated disks, or await the flush of shared ones.
 */
void kemari_primary_run(MigrationState *s)
{
    QIOChannel *ioc = qemu_file_get_ioc(s->to_dst_file);
    QIOChannelBuffer *bioc = qio_channel_buffer_new(256 * KiB);
    QEMUFile *f = qemu_file_new_output(QIO_CHANNEL(bioc));
    KemariReason reason = KEMARI_REASON_FIRST;
    KemariCheckpoint c = {};
    Error *err = NULL;
    uint64_t epoch;
    int64_t began_us;
    bool ok, steady, scan;

    object_unref(OBJECT(bioc));

    bql_lock();
    kemari_open_stream(ioc);
    kemari_primary.n_in_flight = 0;
    kemari_overload_set_phase(KEMARI_PHASE_IDLE, NULL);
    bql_unlock();
    if (kemari_settings->replicated_disks) {
        kemari_records_init(&kemari_primary.records);
        kemari_primary.resync = kemari_resync_new(ioc, &c.seq);
    }
    ok = handshake(s, ioc, &err) && kemari_heartbeat_start(ioc, &err);
    if (ok) {
        kemari_checkpoint_init(&c);
        ok = kemari_capture_init(&c, &err);
    }

    while (ok) {
        began_us = g_get_monotonic_time();
        bql_lock();
        kemari_primary.may_verify =
            kemari_settings->replicated_disks &&
            !kemari_poweroff_has_started() &&
            kemari_state->state == KEMARI_STATE_PROTECTED;
        scan = kemari_primary.may_verify && kemari_disk_verify_step();
        ok = capture(s, ioc, &c, bioc, f, &err);
        c.flags |= scan ? KEMARI_CKPT_SCAN : 0;
        epoch = kemari_primary.epoch - 1;
        steady = kemari_state->state == KEMARI_STATE_PROTECTED;
        bql_unlock();
        ok = ok && send_checkpoint(ioc, &c, epoch, reason, &err);
        while (ok && kemari_primary.n_in_flight &&
               !(steady && should_pipeline(ioc, &reason))) {
            ok = wait_for_ack(s, ioc, &err);
        }
        kemari_checkpoint_trim(&c);
        if (!ok || kemari_primary.n_in_flight) {
            continue;
        }
        if (kemari_primary.resync) {
            ok = run_resync(&reason, &err);
        } else if (c.seq == 1) {
            ok = kemari_primary_wait_for_flush(ioc, &err);
        } else {
            reason = wait_for_trigger(began_us);
        }
    }
    /* c.held is set only if the heartbeat was started and @c initialized. */
    if (c.held) {
        kemari_heartbeat_stop();
    }
    if (kemari_settings->replicated_disks) {
        kemari_records_destroy(&kemari_primary.records);
        g_clear_pointer(&kemari_primary.resync, kemari_resync_free);
    }
    wait_for_release();

    bql_lock();
    if (!err) {
        error_setg(&err, "the stream was closed");
    }
    handle_stream_end(s, err);
    kemari_disk_verify_end_stream(kemari_poweroff_has_started());
    kemari_close_stream();
    migrate_set_state(&s->state, MIGRATION_STATUS_KEMARI,
                      kemari_state->state == KEMARI_STATE_HANDED_OVER ?
                      MIGRATION_STATUS_COMPLETED : MIGRATION_STATUS_FAILED);
    bql_unlock();
    error_free(err);
    c.device = NULL; /* bioc owns this buffer. */
    if (c.held) {
        kemari_checkpoint_destroy(&c);
    }
    qemu_fclose(f);
}
