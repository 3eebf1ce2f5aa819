/*
 * Kemari: the primary's stream thread
 *
 * After pre-copy, the migration thread stays in the loop of
 * run_checkpoints().  It waits for a trigger, captures a checkpoint, and
 * submits it to the pipeline, which releases the held output when the
 * acknowledgement arrives.  Resync and verification of replicated disks advance
 * between the checkpoints.
 *
 * The output that one checkpoint covers is an epoch (output.h).  If each side
 * has its own images, a checkpoint also carries the guest's writes as journal
 * records, and a resync first copies the blocks that differ (disks.h).
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/kemari.h"
#include "migration/migration.h"
#include "migration/qemu-file.h"
#include "migration/savevm.h"
#include "qapi/error.h"
#include "qapi/qapi-types-migration.h"
#include "qemu/main-loop.h"
#include "system/kvm.h"
#include "migration/kemari/base/group-commit.h"
#include "migration/kemari/base/machine.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/base/trigger.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/checkpoint.h"
#include "migration/kemari/stream/dictionary.h"
#include "migration/kemari/stream/handshake.h"
#include "migration/kemari/stream/heartbeat.h"
#include "migration/kemari/stream/shadows.h"
#include "migration/kemari/stream/stream.h"
#include "migration/kemari/stream/sync-channels.h"
#include "migration/kemari/stream/wire.h"
#include "migration/kemari/disk/backlog.h"
#include "migration/kemari/disk/disk-discard.h"
#include "migration/kemari/disk/disk-verify.h"
#include "migration/kemari/disk/disks.h"
#include "migration/kemari/disk/mirror.h"
#include "migration/kemari/disk/replica.h"
#include "migration/kemari/disk/resync.h"
#include "migration/kemari/disk/shared-images.h"
#include "migration/kemari/ram/discards.h"
#include "migration/kemari/ram/overload.h"
#include "migration/kemari/ram/ram-check.h"
#include "migration/kemari/ram/ram-log.h"
#include "migration/kemari/ram/spare-log.h"
#include "capture.h"
#include "output.h"
#include "pipeline.h"
#include "poweroff.h"
#include "primary-state.h"
#include "primary.h"

/* How often an idle stream thread looks whether a congestion has begun */
#define CONGESTION_POLL_MS 5

/* Changes the state after the stream has ended with @err. */
static void handle_stream_end(MigrationState *s, Error *err)
{
    /* The dirty log may have missed a write, and so may all that rest on it. */
    if (strstr(error_get_pretty(err), KEMARI_MEMORY_DIFFERS)) {
        kemari_ram_log_forget();
        kemari_spare_log_add_all_ram();
    }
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
 * Captures and submits the next checkpoint, and first the parts that do not fit
 * into it.  *@seq is the number of the last one.  Returns false if the stream
 * must end.
 */
static bool take_checkpoint(QIOChannel *ioc, uint64_t *seq, KemariReason reason,
                            Error **errp)
{
    bool ok, scan, steady, split = false, exclusive;
    KemariMessage *m;
    uint32_t flags;

    kemari_heartbeat_set_due(KEMARI_DUE_CAPTURE, g_get_monotonic_time());
    qatomic_set(&kemari_primary.busy, true);
    bql_lock();
    kemari_primary.may_verify = kemari_settings->replicated_disks &&
                                !kemari_poweroff_has_started() &&
                                kemari_state->state == KEMARI_STATE_PROTECTED;
    scan = kemari_primary.may_verify && kemari_disk_verify_step();
    kemari_spare_log_before_capture();
    for (;; split = true) {
        m = kemari_pipeline_next(errp);
        if (!m) {
            bql_unlock();
            return false;
        }
        m->c.seq = *seq + 1; /* A part has the number of its checkpoint. */
        m->c.split = split;
        m->reason = reason;
        ok = kemari_state->ioc && kemari_capture_checkpoint(m, errp);
        m->read_mark = kemari_mirror_captured();
        steady = kemari_state->state == KEMARI_STATE_PROTECTED;
        bql_unlock();
        kemari_heartbeat_set_due(KEMARI_DUE_CAPTURE, INT64_MAX);
        if (!ok || !(m->c.flags & KEMARI_CKPT_PART)) {
            break;
        }
        update_timeout(ioc);
        kemari_message_pack(m);
        if (!kemari_pipeline_submit(m) || !kemari_pipeline_drain()) {
            return false;
        }
        kemari_heartbeat_set_due(KEMARI_DUE_CAPTURE, g_get_monotonic_time());
        bql_lock();
    }
    if (!ok) {
        return false;
    }
    ++*seq;
    m->c.flags |= scan ? KEMARI_CKPT_SCAN : 0;
    update_timeout(ioc);
    kemari_message_pack(m);
    flags = m->c.flags;
    exclusive = !steady || kemari_message_is_exclusive(m);
    if (steady) {
        kemari_pipeline_start();
    }
    if (!kemari_pipeline_submit(m)) {
        return false;
    }
    /*
     * The acknowledgement may have to wait for the standby's disks.  During a
     * resync, the vCPUs must not be held for that.
     */
    if (flags & KEMARI_CKPT_RECORDS || !kemari_primary.target_idle) {
        kemari_capture_unthrottle();
    }
    kemari_batch_trim(false);
    /* A poisoned page ends the QEMU that reads it, so this needs a standby. */
    if (steady && !kvm_hwpoisoned_mem()) {
        kemari_ram_check_read();
    }
    return !exclusive || kemari_pipeline_drain();
}

/* Runs the resync until the next checkpoint is due, and stores its cause. */
static bool run_resync(KemariReason *reason, Error **errp)
{
    uint32_t interval_ms = MIN(kemari_settings->interval_ms,
                               KEMARI_INTERVAL_DEFAULT_MS);
    int64_t end_us = g_get_monotonic_time() + interval_ms * 1000;
    /* Guest writes get only half of the time, or the resync would starve. */
    int64_t share_us = g_get_monotonic_time() + kemari_pipeline_trip_us();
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

/* Returns how long the stream may be idle without a request. */
static uint32_t idle_limit_ms(void)
{
    /* The last millisecond of the interval is left for the checkpoint. */
    uint32_t ms = MIN(kemari_settings->interval_ms - 1,
                      kemari_backlog_poll_ms());

    return kemari_primary.may_verify ? MIN(ms, kemari_disk_verify_delay_ms()) :
                                       ms;
}

/* Sleeps until a request arrives, or the stream has been idle for too long. */
static KemariReason wait_for_request(void)
{
    int64_t began_us = g_get_monotonic_time(), now_us = began_us, end_us;
    KemariReason reason = KEMARI_REASON_INTERVAL;
    bool due;

    do {
        int64_t idle_us = kemari_pipeline_idle_since_us();

        /* The limit can shrink with each acknowledgement. */
        if (idle_us) {
            end_us = idle_us + idle_limit_ms() * 1000LL;
        } else if (kemari_settings->replicated_disks) {
            end_us = now_us + CONGESTION_POLL_MS * 1000;
        } else {
            end_us = now_us + kemari_settings->interval_ms * 1000LL - 500;
        }
        due = kemari_trigger_take(end_us, &reason) || idle_us;
        now_us = g_get_monotonic_time();
    } while (!due);
    if (kemari_backlog_is_congested()) {
        kemari_stats_add_delay(KEMARI_BOTTLENECK_DISK, now_us - began_us);
    }
    return reason;
}

/*
 * Sleeps until the next checkpoint is due, and stores its cause.  The last one
 * started at @began_us.  Returns false if the stream must end.
 */
static bool wait_for_trigger(int64_t began_us, KemariReason *reason)
{
    int64_t us = kemari_settings->min_interval_ms * 1000LL;

    qatomic_set(&kemari_primary.busy, false);
    *reason = wait_for_request();
    if (kemari_trigger_is_for_output(*reason)) {
        kemari_trigger_postpone(began_us + us, reason);
    }
    if (!kemari_trigger_is_for_output(*reason) &&
        *reason != KEMARI_REASON_MEMORY) {
        return kemari_pipeline_drain();
    }
    if (!kemari_pipeline_wait_turn(kemari_group_commit_freeze_us())) {
        return false;
    }
    while (kemari_trigger_is_for_output(*reason) &&
           (us = kemari_group_commit_delay_us())) {
        kemari_trigger_postpone(g_get_monotonic_time() + us, reason);
        /* The cost of the capture causes this wait. */
        kemari_stats_add_delay(KEMARI_BOTTLENECK_MEMORY, us);
    }
    return true;
}

/*
 * Each pass of the loop handles one checkpoint:
 * 1. Capture it, which ends the output epoch and starts the next one.
 * 2. Submit it.  Until the VM is protected, also wait for its commit.
 * 3. Wait until the next one is due.  Before the VM is protected, use the time
 *    to resync replicated disks, or await the flush of shared ones.
 */
static void run_checkpoints(QIOChannel *ioc, Error **errp)
{
    KemariReason reason = KEMARI_REASON_FIRST;
    uint64_t seq = 0;
    bool ok = true;

    kemari_ram_check_begin();
    if (kemari_settings->replicated_disks) {
        kemari_primary.resync = kemari_resync_new(ioc, &seq, errp);
        ok = kemari_primary.resync;
    }
    while (ok) {
        int64_t began_us = g_get_monotonic_time();

        if (!take_checkpoint(ioc, &seq, reason, errp)) {
            ok = false;
        } else if (kemari_primary.resync) {
            ok = run_resync(&reason, errp);
        } else if (seq == 1) {
            ok = kemari_primary_wait_for_flush(ioc, errp);
        } else {
            ok = wait_for_trigger(began_us, &reason);
        }
    }
    g_clear_pointer(&kemari_primary.resync, kemari_resync_free);
}

void kemari_primary_run(MigrationState *s)
{
    QIOChannel *ioc = qemu_file_get_ioc(s->to_dst_file);
    Error *err = NULL;
    bool opened;

    bql_lock();
    kemari_open_stream(ioc);
    kemari_overload_set_phase(KEMARI_PHASE_IDLE, NULL);
    bql_unlock();
    opened = handshake(s, ioc, &err) && kemari_pipeline_open(ioc, &err);
    if (opened && kemari_shadows_init(&err) &&
        (kemari_handshake_version() < KEMARI_DICTIONARY_VERSION ||
         kemari_dictionary_begin(KEMARI_ROLE_PRIMARY, &err))) {
        bql_lock();
        kemari_discards_begin();
        bql_unlock();
        if (kemari_heartbeat_start(ioc, &err)) {
            run_checkpoints(ioc, &err);
            kemari_pipeline_stop(err ? NULL : &err);
            kemari_heartbeat_stop();
        }
    }
    wait_for_release();

    bql_lock();
    if (!err) {
        error_setg(&err, "the stream was closed");
    }
    handle_stream_end(s, err);
    kemari_disk_verify_end_stream(kemari_poweroff_has_started());
    kemari_close_stream();
    kemari_overload_set_phase(KEMARI_PHASE_IDLE, NULL);
    qatomic_set(&kemari_primary.n_in_flight, 0);
    kemari_discards_end();
    if (opened) {
        kemari_pipeline_close();
    }
    kemari_stream_end();
    migrate_set_state(&s->state, MIGRATION_STATUS_KEMARI,
                      kemari_state->state == KEMARI_STATE_HANDED_OVER ?
                      MIGRATION_STATUS_COMPLETED : MIGRATION_STATUS_FAILED);
    bql_unlock();
    error_free(err);
    /* Freeing gigabytes is slow.  The next migration waits for this thread. */
    kemari_shadows_destroy();
}
