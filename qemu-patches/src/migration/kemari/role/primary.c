/*
 * Kemari: state changes of the primary, the QEMU that runs the guest
 *
 * The migration code and the QMP commands call these functions.  The
 * checkpoints themselves are driven by primary-thread.c.
 *
 * The primary is "syncing" until the standby acknowledges the join, the first
 * checkpoint from which it may take over.  Then the primary is "protected", or
 * first "in-sync" if management wants to confirm that.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/kemari.h"
#include "migration/migration.h"
#include "migration/misc.h"
#include "net/filter-kemari.h"
#include "qapi/error.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "system/block-backend.h"
#include "system/reset.h"
#include "system/runstate.h"
#include "migration/kemari/base/devices.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/trigger.h"
#include "migration/kemari/stream/heartbeat.h"
#include "migration/kemari/stream/stream.h"
#include "migration/kemari/stream/sync-channels.h"
#include "migration/kemari/disk/blockers.h"
#include "migration/kemari/disk/replica.h"
#include "output.h"
#include "postcopy-source.h"
#include "primary-state.h"
#include "primary.h"

/* This bounds the wait for an ending stream, which blocks the main loop. */
#define CLEANUP_TIMEOUT_US (2 * G_USEC_PER_SEC)
#define CLEANUP_POLL_US 500

/*
 * A takeover restores the run state of the last checkpoint.  Request one after
 * each stop, resume or reset, so that a takeover does not undo what the
 * operator has seen.  vm_freeze() does not call this handler.
 */
static void guest_changed(void *opaque)
{
    if ((kemari_state->state == KEMARI_STATE_SYNCING &&
         kemari_primary.buffering) ||
        kemari_state->state == KEMARI_STATE_IN_SYNC ||
        kemari_state->state == KEMARI_STATE_PROTECTED) {
        kemari_trigger_request(KEMARI_REASON_RUN_STATE);
    }
}

static void run_state_changed(void *opaque, bool running, RunState state)
{
    if (running) {
        kemari_primary.paused_for_hold = false;
    }
    guest_changed(NULL);
}

/* Counts down the pending flushes, and keeps the last error. */
static void initial_flush_cb(void *opaque, int ret)
{
    WITH_QEMU_LOCK_GUARD(&kemari_trigger.lock) {
        kemari_trigger.flushing--;
        kemari_trigger.flush_ret = ret < 0 ? ret : kemari_trigger.flush_ret;
        qemu_cond_signal(&kemari_trigger.cond);
    }
}

/*
 * Flushes the shared disks, because writes from before the protection must
 * survive this host too.  Only the join waits for these flushes.
 */
static void start_initial_flush(void)
{
    BlockBackend *blk;

    WITH_QEMU_LOCK_GUARD(&kemari_trigger.lock) {
        kemari_trigger.flush_ret = 0;
    }
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (kemari_blk_needs_write_through(blk)) {
            WITH_QEMU_LOCK_GUARD(&kemari_trigger.lock) {
                kemari_trigger.flushing++;
            }
            blk_aio_flush(blk, initial_flush_cb, NULL);
        }
    }
}

bool kemari_primary_wait_for_flush(QIOChannel *ioc, Error **errp)
{
    bool closed = false, flushing = true;
    int ret = 0;

    while (flushing && !closed) {
        WITH_QEMU_LOCK_GUARD(&kemari_trigger.lock) {
            if (kemari_trigger.flushing) {
                qemu_cond_timedwait(&kemari_trigger.cond, &kemari_trigger.lock,
                                    KEMARI_INTERVAL_DEFAULT_MS);
            }
            flushing = kemari_trigger.flushing;
            ret = kemari_trigger.flush_ret;
        }
        bql_lock();
        closed = !kemari_state->ioc;
        bql_unlock();
        if (flushing && !closed) {
            bool sent;

            kemari_heartbeat_lock_channel();
            sent = kemari_stream_send_heartbeat(ioc, KEMARI_ROLE_PRIMARY, 0,
                                                errp);
            kemari_heartbeat_unlock_channel();
            if (!sent) {
                return false;
            }
        }
    }
    if (!closed && ret < 0) {
        error_setg_errno(errp, -ret, "cannot flush the disks");
        return false;
    }
    return !closed;
}

bool kemari_primary_start(Error **errp)
{
    if (kemari_state->role != KEMARI_ROLE_PRIMARY ||
        kemari_state->state != KEMARI_STATE_PREPARING) {
        error_setg(errp, "protection needs x-kemari-prepare first");
        return false;
    }
    /*
     * Check the devices again, as they may have changed since
     * x-kemari-prepare.  Attach the replicated disks as the primary (false).
     */
    if (!kemari_devices_check(kemari_settings->replicated_disks, errp) ||
        (kemari_settings->replicated_disks &&
         !kemari_replica_attach(false, errp))) {
        return false;
    }
    if (!kemari_trigger.initialized) {
        qemu_mutex_init(&kemari_trigger.lock);
        qemu_cond_init(&kemari_trigger.cond);
        kemari_primary.release_bh = qemu_bh_new(kemari_output_release_committed,
                                                NULL);
        qemu_add_vm_change_state_handler(run_state_changed, NULL);
        qemu_register_reset(guest_changed, NULL);
        kemari_trigger.initialized = true;
    }
    if (!kemari_settings->replicated_disks) {
        kemari_devices_set_write_through(true);
        start_initial_flush();
    }
    kemari_primary.handover = false;
    kemari_blockers_add();
    kemari_sync_channels_enable();
    kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_SYNCING,
                     "copying memory");
    return true;
}

void kemari_primary_connect_timed_out(void)
{
    kemari_set_cause(KEMARI_CAUSE_CONNECT_TIMEOUT);
}

void kemari_primary_ended(MigrationState *s)
{
    g_autofree char *why = NULL;

    WITH_QEMU_LOCK_GUARD(&s->error_mutex) {
        why = g_strdup(s->error ? error_get_pretty(s->error) :
                                  "the migration was cancelled");
    }
    kemari_sync_channels_disable();
    if (kemari_postcopy_enabled()) {
        kemari_postcopy_source_ended(
            s->state == MIGRATION_STATUS_COMPLETED ? NULL : why);
    } else if (kemari_state->state == KEMARI_STATE_SYNCING) {
        kemari_set_state(KEMARI_ROLE_NONE, KEMARI_STATE_NONE,
                         "synchronization failed: %s", why);
    }
}

bool kemari_primary_wait_for_cleanup(void)
{
    MigrationState *s = migrate_get_current();
    int64_t end_us = g_get_monotonic_time() + CLEANUP_TIMEOUT_US;
    bool ending = !migration_is_running() ||
                  s->state == MIGRATION_STATUS_CANCELLING ||
                  (s->state == MIGRATION_STATUS_KEMARI &&
                   kemari_state->state == KEMARI_STATE_NONE);

    while (ending && s->migration_thread_running &&
           g_get_monotonic_time() < end_us) {
        /* The thread needs the BQL, and leaves the rest to a bottom half. */
        bql_unlock();
        g_usleep(CLEANUP_POLL_US);
        bql_lock();
        aio_poll(qemu_get_aio_context(), false);
    }
    return !s->migration_thread_running && !migration_is_running();
}

void kemari_primary_confirm(void)
{
    kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_PROTECTED, "confirmed");
    if (kemari_state->postcopy == KEMARI_POSTCOPY_NONE) {
        qemu_bh_schedule(kemari_primary.release_bh);
    }
}

void kemari_primary_release(void)
{
    /*
     * A handover may have stopped the guest and its network input.  Undo that,
     * whether the handover is complete, is in progress, or was interrupted by
     * the loss of the standby ("holding") or by a memory error.
     */
    bool resume = kemari_state->state == KEMARI_STATE_HANDED_OVER ||
                  kemari_state->state == KEMARI_STATE_HANDING_OVER ||
                  ((kemari_state->state == KEMARI_STATE_HOLDING ||
                    kemari_state->state == KEMARI_STATE_MEMORY_LOST) &&
                   kemari_primary.handover);

    if (kemari_state->postcopy != KEMARI_POSTCOPY_NONE) {
        kemari_postcopy_source_release();
        return;
    }
    kemari_set_state(KEMARI_ROLE_NONE, KEMARI_STATE_NONE, "released");
    kemari_close_stream();
    if (resume) {
        /* Accept network input again. */
        filter_kemari_listen(true);
    }
    kemari_output_stop_buffering();
    if (resume && kemari_primary.was_running) {
        vm_start();
    } else if (resume && runstate_check(RUN_STATE_FINISH_MIGRATE)) {
        runstate_set(kemari_primary.run_state);
    }
    kemari_primary.handover = false;
    /* Wake the stream thread, so that it exits. */
    kemari_trigger_request(KEMARI_REASON_INTERVAL);
}

void kemari_primary_handover(void)
{
    kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_HANDING_OVER,
                     "handover requested");
    if (kemari_state->postcopy != KEMARI_POSTCOPY_NONE) {
        kemari_postcopy_source_handover();
        return;
    }
    kemari_primary.handover = true;
    kemari_primary.was_running = false; /* A failed handover may have set it. */
    kemari_trigger_request(KEMARI_REASON_HANDOVER);
}
