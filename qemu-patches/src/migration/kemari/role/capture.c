/*
 * Kemari: capture of a checkpoint on the primary
 *
 * The guest is frozen while its dirty pages are compared with their shadows,
 * and its device state is saved.  It runs again while the result is sent.
 * Unlike vm_stop(), a freeze neither drains the disks nor changes the run
 * state.
 *
 * primary-thread.c calls this for each checkpoint.  A capture ends an epoch:
 * the output since the previous capture, which is held until the standby
 * acknowledges this one.  Holding starts with the join, the first checkpoint
 * from which the standby may take over.  With replicated disks, the join
 * follows the resync that updates the standby's images, and checkpoints also
 * carry the guest's disk writes as journal records (disks.h).
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/global_state.h"
#include "migration/kemari.h"
#include "migration/misc.h"
#include "migration/qemu-file.h"
#include "migration/ram.h"
#include "migration/savevm.h"
#include "migration/trace.h"
#include "net/filter-kemari.h"
#include "qapi/error.h"
#include "qemu/main-loop.h"
#include "system/cpus.h"
#include "system/kvm.h"
#include "system/runstate.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/group-commit.h"
#include "migration/kemari/base/iothreads.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/base/trigger.h"
#include "migration/kemari/stream/checkpoint.h"
#include "migration/kemari/stream/heartbeat.h"
#include "migration/kemari/stream/shadows.h"
#include "migration/kemari/stream/wire.h"
#include "migration/kemari/disk/bad-sectors.h"
#include "migration/kemari/disk/disks.h"
#include "migration/kemari/disk/journal-pack.h"
#include "migration/kemari/disk/mismatch.h"
#include "migration/kemari/disk/resync.h"
#include "migration/kemari/disk/write-intent.h"
#include "migration/kemari/ram/discards.h"
#include "migration/kemari/ram/hot-pages.h"
#include "migration/kemari/ram/overload.h"
#include "migration/kemari/ram/ram-check.h"
#include "migration/kemari/ram/ram-log.h"
#include "migration/kemari/ram/scan.h"
#include "migration/kemari/ram/spare-log.h"
#include "capture.h"
#include "output.h"
#include "poweroff.h"
#include "primary-state.h"
#include "primary.h"

/*
 * The polling interval while the main loop handles a reset or a similar
 * request
 */
#define KEMARI_TRANSITION_RETRY_US 500

/*
 * If a scan would be slow, the guest keeps running meanwhile, as in pre-copy
 * migration.  This repeats while the number of dirty pages shrinks, for at most
 * KEMARI_LIVE_ROUNDS rounds.
 */
#define KEMARI_LIVE_ROUNDS 8

/*
 * Returns true if a takeover from this checkpoint should start the guest.
 * After an I/O error, the standby retries the failed request over its own
 * storage path.  A suspended (S3) guest stays suspended and can be woken;
 * vm_start() sees that in the loaded state.
 */
static bool guest_should_run(void)
{
    return runstate_is_live(runstate_get()) ||
           runstate_check(RUN_STATE_IO_ERROR) || kemari_primary.paused_for_hold;
}

/*
 * Serializes the device state into the buffer of @m.
 *
 * A handover and a deferred power-off have stored the guest's run state before
 * they switched to finish-migrate.  That stored state is kept.
 */
static bool save_devices(KemariMessage *m)
{
    QIOChannelBuffer *bioc = m->devices;
    QEMUFile *f = m->devices_file;
    KemariCheckpoint *c = &m->c;
    int ret;

    qio_channel_io_seek(QIO_CHANNEL(bioc), 0, 0, NULL);
    bioc->usage = 0;
    if (!(c->flags & KEMARI_CKPT_FINAL) && !kemari_poweroff_is_deferred()) {
        global_state_store();
    }
    migration_set_in_checkpoint(true);
    ret = qemu_save_device_state(f);
    migration_set_in_checkpoint(false);
    if (ret < 0 || qemu_fflush(f) < 0) {
        return false;
    }
    c->device = bioc->data;
    c->device_len = bioc->usage;
    return true;
}

/* Stops the guest for a handover, and drains the writes that were released. */
static void stop_for_handover(void)
{
    int ret;

    if (!runstate_check(RUN_STATE_FINISH_MIGRATE)) {
        kemari_primary.was_running = guest_should_run();
        kemari_primary.run_state = runstate_get();
        global_state_store();
    }
    /* Leave incoming packets unread, for the QEMU that runs the guest next. */
    filter_kemari_listen(false);
    ret = vm_stop_force_state(RUN_STATE_FINISH_MIGRATE);
    /* The stop has flushed all disks, and does not say which one has failed. */
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        QEMU_LOCK_GUARD(&kemari_disks.lock);
        kemari_disk_flushed(kemari_disks.disk[i], ret);
    }
    if (runstate_is_live(runstate_get())) {
        /*
         * The handover was canceled while the stop waited for the vCPUs without
         * the BQL: kemari_primary_release() has restarted the VM.  The devices
         * were thus told "running" and then "stopped", although the VM runs.
         * Stop and start it once more, so that the devices run too.
         */
        vm_stop(RUN_STATE_PAUSED);
        vm_start();
    }
}

/*
 * Returns true if a guest page has been poisoned by a memory error.  The
 * standby still has the intact page, and any reaction of the guest is still
 * held, so no further checkpoint may be taken.  Called with the BQL held and
 * the vCPUs paused.
 *
 * Reading a page whose error is not yet known kills this process, which also
 * leads to a takeover.
 */
static bool detect_memory_error(Error **errp)
{
    if (!kvm_hwpoisoned_mem()) {
        return false;
    }
    error_setg(errp, "guest memory has an uncorrected error");
    if (kemari_state->state == KEMARI_STATE_IN_SYNC ||
        kemari_state->state == KEMARI_STATE_PROTECTED ||
        kemari_state->state == KEMARI_STATE_HANDING_OVER) {
        kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_MEMORY_LOST,
                         "guest memory has an uncorrected error; checkpoint "
                         "%" PRIu64 " was the last",
                         kemari_stats_last_checkpoint());
    }
    return true;
}

/*
 * After an internal error, the machine's state may be inconsistent and must
 * not be sent.  Wait without heartbeats: unless the guest is reset, the
 * standby times out and keeps the previous checkpoint.
 *
 * Returns true if it has waited, and so has dropped the BQL.
 */
static bool wait_while_internal_error(void)
{
    bool stuck = false;

    while (runstate_check(RUN_STATE_INTERNAL_ERROR) && kemari_state->ioc &&
           (kemari_state->state == KEMARI_STATE_IN_SYNC ||
            kemari_state->state == KEMARI_STATE_PROTECTED)) {
        stuck = true;
        kemari_heartbeat_suppress(true);
        bql_unlock();
        kemari_trigger_wait(KEMARI_INTERVAL_DEFAULT_MS);
        bql_lock();
    }
    kemari_heartbeat_suppress(false);
    return stuck;
}

/*
 * Waits until the main loop has completed a requested reset, shutdown or
 * similar transition.  The main loop may drop the BQL halfway, and that state
 * must not be captured.  Nor may a pending request: it is only a flag in this
 * process, so after a takeover the guest would wait for it forever.
 *
 * Drops the BQL.  This cannot deadlock, because the main loop never waits for
 * a checkpoint.  If QEMU is exiting, no further checkpoint is taken.
 */
void kemari_wait_for_transition(void)
{
    while (qemu_system_transition_due()) {
        bql_unlock();
        g_usleep(KEMARI_TRANSITION_RETRY_US);
        bql_lock();
    }
}

/* The freeze for one checkpoint.  Times are from g_get_monotonic_time(). */
typedef struct KemariFreeze {
    CPUFrozenTicks ticks;
    bool frozen;                /* vm_thaw() is still due. */
    int64_t since_us;
    int64_t before_us;          /* total duration of the earlier freezes */
    int64_t copied_us, saved_us; /* when RAM and devices were done */
} KemariFreeze;

/*
 * Restores only the clocks.  The code that stops the VM also resumes the
 * vCPUs.
 */
static void thaw_clocks_only(KemariFreeze *fz)
{
    if (fz->frozen) {
        cpu_thaw_ticks(&fz->ticks);
        fz->frozen = false;
    }
}

/* Lets the guest run until the next attempt at this checkpoint. */
static void thaw_for_retry(KemariFreeze *fz)
{
    if (fz->frozen) {
        vm_thaw(&fz->ticks);
        fz->frozen = false;
    }
    fz->before_us += g_get_monotonic_time() - fz->since_us;
}

/*
 * Freezes the guest, unless it is stopped.  Returns false if the caller must
 * retry, because the run state changed or a transition was requested while the
 * BQL was dropped.
 */
static bool try_freeze(KemariCheckpoint *c, KemariFreeze *fz)
{
    kemari_wait_for_transition();
    kemari_overload_set_phase(KEMARI_PHASE_CAPTURING, c);
    fz->since_us = g_get_monotonic_time();
    fz->frozen = vm_freeze(&fz->ticks);
    c->flags = fz->frozen || guest_should_run() ? KEMARI_CKPT_RUNNING : 0;
    /*
     * For a handover (a planned move to the standby), really stop the VM and
     * make this the last checkpoint.  Not while another one is in flight: its
     * acknowledgement would release writes after the last checkpoint.
     */
    if (kemari_primary.handover && !kemari_primary.n_in_flight &&
        !qemu_system_transition_due()) {
        /* The vCPUs are paused, so the guest cannot request a transition. */
        thaw_clocks_only(fz);
        stop_for_handover();
        c->flags = KEMARI_CKPT_FINAL;
        c->flags |= kemari_primary.was_running ? KEMARI_CKPT_RUNNING : 0;
        /* The stop has dropped the BQL, and completed requests. */
        if (vm_freeze(&fz->ticks)) {
            vm_thaw(&fz->ticks);
            return false; /* A monitor command has resumed the VM. */
        }
    }
    if (!fz->frozen && wait_while_internal_error()) {
        return false;
    }
    if (qemu_system_transition_due()) {
        /*
         * The request arrived while the BQL was dropped.  Leave the vCPUs
         * paused, as the main loop may need that.  The next attempt pauses
         * them again, or finds the VM stopped.
         */
        thaw_clocks_only(fz);
        fz->before_us += g_get_monotonic_time() - fz->since_us;
        return false;
    }
    return true;
}

/*
 * Freezes the guest, parks the iothreads, and starts output buffering when it
 * is due.  May drop the BQL.  Returns false if no checkpoint can be taken.
 *
 * Two things can force a retry:
 * - try_freeze() has raced with a change of the run state.  It is simply called
 *   again.
 * - An iothread does not park in time.  The guest is thawed until all iothreads
 *   respond, and then the outer loop starts over.
 */
static bool quiesce(KemariCheckpoint *c, KemariFreeze *fz, Error **errp)
{
    for (;;) {
        while (!try_freeze(c, fz)) {
            /* Retry. */
        }
        if (!kemari_state->ioc) {
            return false; /* The stream was closed meanwhile. */
        }
        if (detect_memory_error(errp)) {
            return false;
        }
        if (kemari_iothreads_park()) {
            kemari_output_start_journal();
            /*
             * Start to hold output, unless it is held already.  It is not held
             * for the first checkpoint or during a resync, because the standby
             * cannot take over yet.
             */
            return c->seq == 1 || kemari_primary.resync ||
                   kemari_primary.buffering ||
                   kemari_output_start_buffering(errp);
        }
        /* An iothread may be waiting for the BQL, so drop it. */
        kemari_overload_set_phase(KEMARI_PHASE_IDLE, NULL);
        thaw_for_retry(fz);
        while (!kemari_iothreads_wait()) {
            if (!kemari_state->ioc) {
                return false;
            }
        }
    }
}

/*
 * No takeover is possible during a resync, so a checkpoint may omit dirty
 * pages.
 */
static bool may_be_partial(void)
{
    return kemari_primary.resync;
}

void kemari_capture_unthrottle(void)
{
    if (may_be_partial()) {
        BQL_LOCK_GUARD();
        kemari_overload_set_phase(KEMARI_PHASE_RESYNC, NULL);
    }
}

/* The first checkpoint has all pages, because the standby test-loads it. */
static bool may_omit_pages(const KemariCheckpoint *c)
{
    return c->seq > 1 && may_be_partial();
}

/*
 * Saves the device state and the held packets, and starts a new epoch.  The
 * guest is quiesced, and its pages are scanned.  The BQL stays held, so RAM and
 * device state are consistent.
 */
static bool capture_frozen(KemariMessage *m, KemariFreeze *fz, Error **errp)
{
    KemariCheckpoint *c = &m->c;
    bool ok;

    kemari_primary.partial = ram_checkpoint_pending();
    fz->copied_us = g_get_monotonic_time();
    ok = save_devices(m);
    fz->saved_us = g_get_monotonic_time();
    if (!ok) {
        error_setg(errp, "cannot save the device state");
    }
    /*
     * After a takeover from this checkpoint, the standby sends the held
     * packets.
     */
    g_byte_array_set_size(m->packets, 0);
    filter_kemari_save(m->packets, KEMARI_MAX_PACKETS);
    c->packets = m->packets->data;
    c->packets_len = m->packets->len;
    if (ok && kemari_primary.journaling) {
        if (c->flags & KEMARI_CKPT_FINAL) {
            kemari_bad_sectors_mark();
            kemari_write_intent_clear_unused();
            if (kemari_disks_are_settled()) {
                c->flags |= KEMARI_CKPT_EQUAL;
            }
        }
        if (!kemari_primary.resync && kemari_mismatch_pack()) {
            c->flags |= KEMARI_CKPT_MISMATCHES;
        }
        /*
         * Add the journal's records to this checkpoint, except in two cases:
         * - It omits dirty pages.  A record may refer to guest RAM for its
         *   data, and the standby's copy of that page would be stale.
         * - The resync is done, but the join is still to come.  The vCPUs may
         *   be waiting for this checkpoint, which the standby would acknowledge
         *   only after writing the records to its disks.
         */
        kemari_journal_cut(kemari_primary.partial ||
                           (kemari_primary.resync &&
                            kemari_resync_is_done(kemari_primary.resync)));
    }
    m->epoch = kemari_primary.epoch;
    kemari_output_begin_epoch();
    /*
     * A handover that was requested during the capture needs another
     * checkpoint.
     */
    if (!kemari_primary.handover) {
        kemari_trigger_clear();
    } else if (!(c->flags & KEMARI_CKPT_FINAL)) {
        kemari_trigger_request(KEMARI_REASON_HANDOVER);
    }
    /* Let the vCPUs dirty a new quota of pages during the transfer. */
    kemari_overload_set_phase(KEMARI_PHASE_SENDING, c);
    kemari_overload_renew_budget();
    return ok;
}

/* Undoes quiesce(), even if that has failed. */
static void unquiesce(KemariFreeze *fz)
{
    kemari_iothreads_unpark();
    if (fz->frozen) {
        vm_thaw(&fz->ticks);
    }
}

/*
 * Returns true if some of the @dirty pages must be sent ahead in a part.  Once
 * that has begun, it continues until a short freeze can scan the rest.
 */
static bool needs_part(const KemariCheckpoint *c, KemariDirty dirty)
{
    return !may_omit_pages(c) &&
           (dirty.cold > kemari_scan_room() ||
            (c->split && dirty.pages > KEMARI_FREEZE_PAGES));
}

/* Scans up to @limit pages, or until the staging buffer is full. */
static void scan_frozen(KemariCheckpoint *c, uint64_t limit)
{
    uint64_t taken;

    while (ram_checkpoint_pending() && (taken = kemari_scan_take(c, limit))) {
        kemari_scan_run();
        limit -= taken;
    }
}

/*
 * Scans while the guest runs.  The pages are protected before they are read, so
 * a concurrent write makes the next round scan them again.
 *
 * Drops the BQL, so any state may have changed on return.
 */
static void scan_live(KemariCheckpoint *c, KemariFreeze *fz)
{
    kemari_scan_take(c, UINT64_MAX);
    kemari_overload_renew_budget();
    kemari_iothreads_unpark();
    thaw_for_retry(fz);
    bql_unlock();
    kemari_scan_run();
    bql_lock();
    c->large = true;
}

/* Makes @c a part.  The epoch continues. */
static void make_part(KemariCheckpoint *c)
{
    c->flags = KEMARI_CKPT_PART;
    c->device_len = c->packets_len = 0;
    if (kemari_primary.journaling) {
        kemari_journal_cut(true);
    }
}

/*
 * Each pass of the loop freezes the guest and counts its dirty pages.  Usually
 * the loop ends at once, and they are scanned in that freeze.  If that would be
 * slow, a "live round" keeps the freeze short: it thaws the guest and scans
 * them meanwhile, so the next pass sees only the newly dirtied ones.
 *
 * @live counts these rounds, and @before is the dirty count of the last pass.
 */
static bool capture(KemariMessage *m, Error **errp)
{
    KemariCheckpoint *c = &m->c;
    uint64_t before = UINT64_MAX;
    KemariFreeze fz = { 0 };
    int64_t began_us = g_get_monotonic_time(), quiesced_us = 0, now_us;
    unsigned live = 0;
    bool ok, part = false;

    while ((ok = quiesce(c, &fz, errp))) {
        KemariDirty dirty;

        quiesced_us = g_get_monotonic_time();
        kemari_ram_check_frozen();
        dirty = kemari_hot_pages_sync(c->split || !kemari_primary.buffering);
        kemari_ram_log_synced();
        kemari_spare_log_synced();
        part = needs_part(c, dirty);
        /*
         * Finish in this freeze, without another live round, if:
         * - the VM is stopped anyway, or is held for parts;
         * - the scan is quick;
         * - the rounds are used up;
         * - the last round has shrunk the dirty count by 25% or less, so the
         *   rounds do not converge; or
         * - the staging buffer is full.
         */
        if (!fz.frozen || part || c->split || !dirty.slow ||
            live == KEMARI_LIVE_ROUNDS || dirty.pages >= before - before / 4 ||
            kemari_scan_room() < KEMARI_FREEZE_PAGES / 8) {
            break;
        }
        before = dirty.pages;
        live++;
        scan_live(c, &fz);
        if (!kemari_state->ioc) {
            return false; /* The stream was closed meanwhile. */
        }
    }
    if (ok) {
        bql_block_unlock(true);
        scan_frozen(c, part ? KEMARI_FREEZE_PAGES : UINT64_MAX);
        part |= ram_checkpoint_pending() && !may_omit_pages(c);
        ok = kemari_changes_check(&c->changes, errp);
        part &= ok;
        if (part) {
            make_part(c);
        } else if (ok) {
            ok = capture_frozen(m, &fz, errp);
        }
        bql_block_unlock(false);
    }
    unquiesce(&fz);
    if (part) {
        kemari_overload_hold();
    }
    if (!ok || part) {
        return ok;
    }
    now_us = g_get_monotonic_time();
    kemari_group_commit_begin(fz.before_us + now_us - fz.since_us);
    kemari_stats_add_delay(KEMARI_BOTTLENECK_MEMORY, now_us - began_us);
    kemari_stats_add_sample(KEMARI_DURATION_FREEZE,
                            fz.before_us + now_us - fz.since_us);
    trace_kemari_checkpoint(c->seq, live, fz.before_us,
                            quiesced_us - fz.since_us,
                            fz.copied_us - quiesced_us,
                            fz.saved_us - fz.copied_us, now_us - fz.saved_us,
                            c->changes.n_pages, c->device_len);
    return true;
}

bool kemari_capture_checkpoint(KemariMessage *m, Error **errp)
{
    int64_t began_ns = kemari_scan_cpu_ns();
    bool ok;

    kemari_changes_init(&m->c.changes);
    qatomic_set(&m->c.n_sent, 0);
    m->c.large = false;
    kemari_shadows_begin();
    kemari_discards_catch_up();
    ok = capture(m, errp);
    kemari_hot_pages_learn(kemari_scan_finish(began_ns), m->c.changes.bytes);
    qatomic_add(&kemari_primary.n_in_flight, ok);
    return ok;
}
