/*
 * Kemari: output commit on the primary
 *
 * No client may see a state that a takeover could lose.  So packets, writes to
 * shared disks and device output are held until the standby has acknowledged
 * the checkpoint that covers them (Cully et al., "Remus: High Availability via
 * Asynchronous Virtual Machine Replication", NSDI 2008).
 *
 * The output between two checkpoints forms an epoch.  This file drives the
 * three buffers: the block layer, net/filter-kemari.c and, for other devices,
 * the output gates (migration/output-gate.h).
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "hw/southbridge/ich9.h"
#include "migration/output-gate.h"
#include "migration/trace.h"
#include "net/filter-kemari.h"
#include "qapi/qapi-events-run-state.h"
#include "qemu/error-report.h"
#include "qemu/lockable.h"
#include "qemu/timer.h"
#include "system/block-backend.h"
#include "system/cpu-timers.h"
#include "system/cpus.h"
#include "system/runstate.h"
#include "system/tpm_store.h"
#include "migration/kemari/base/devices.h"
#include "migration/kemari/base/group-commit.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/base/trigger.h"
#include "migration/kemari/disk/backlog.h"
#include "migration/kemari/disk/journal.h"
#include "output.h"
#include "primary-state.h"

/*
 * Unlike virtio drivers, ATA drivers fail a command after 10 to 60 s, and file
 * systems then abort.  Linux fails some TPM commands after 2 s.  Output can be
 * held for longer, as without quorum.  So a guest that waits for such a device
 * is paused, which also stops its clocks.  So is a guest with a watchdog,
 * because it may feed that only after a write or a reply from the network.
 */
#define ATA_MAX_HOLD_US (5 * G_USEC_PER_SEC)
#define TPM_MAX_HOLD_US G_USEC_PER_SEC
#define WATCHDOG_MAX_HOLD_US (5 * G_USEC_PER_SEC)
#define HOLD_CHECK_MS 500

static QEMUTimer *hold_timer;
static bool disks_delayed;      /* see kemari_output_delay_disks() */

/*
 * Notes that output is held, and requests a checkpoint.  This hot path runs in
 * any thread.  The epoch cannot change meanwhile.
 */
static void output_held(KemariReason reason)
{
    WITH_QEMU_LOCK_GUARD(&kemari_trigger.lock) {
        unsigned n = kemari_primary.n_waiting;

        /*
         * The committing thread can release packets, but other output needs
         * the main loop.  Remember the last epoch that has such output.
         */
        if (reason != KEMARI_REASON_PACKET) {
            kemari_primary.request_epoch = kemari_primary.epoch;
        }
        /* For the statistics, note the time of each epoch's first output. */
        if (n < KEMARI_MAX_WAITING &&
            (n == 0 ||
             kemari_primary.waiting[n - 1].epoch != kemari_primary.epoch)) {
            kemari_primary.waiting[n].epoch = kemari_primary.epoch;
            kemari_primary.waiting[n].since_us = g_get_monotonic_time();
            kemari_primary.n_waiting++;
        }
    }
    if (reason != KEMARI_REASON_WRITE || !kemari_backlog_is_congested()) {
        kemari_trigger_request(reason);
    }
}

static void write_held(void)
{
    output_held(KEMARI_REASON_WRITE);
}

/* Without a standby, a held write needs no checkpoint. */
static void write_delayed(void)
{
}

static void packet_held(const struct iovec *iov, int iovcnt, size_t offset)
{
    kemari_group_commit_note_packet(iov, iovcnt, offset);
    output_held(KEMARI_REASON_PACKET);
}

static void device_held(void)
{
    output_held(KEMARI_REASON_DEVICE);
}

void kemari_output_note_released(uint64_t epoch)
{
    int64_t now = g_get_monotonic_time();
    unsigned n = 0;

    QEMU_LOCK_GUARD(&kemari_trigger.lock);
    while (n < kemari_primary.n_waiting &&
           kemari_primary.waiting[n].epoch <= epoch) {
        int64_t us = now - kemari_primary.waiting[n].since_us;

        kemari_stats_add_sample(KEMARI_DURATION_HOLD, us);
        trace_kemari_released(kemari_primary.waiting[n].epoch, us);
        n++;
    }
    if (kemari_primary.request_epoch <= epoch) {
        kemari_primary.request_epoch = 0;
    }
    kemari_primary.n_waiting -= n;
    memmove(kemari_primary.waiting, kemari_primary.waiting + n,
            kemari_primary.n_waiting * sizeof(kemari_primary.waiting[0]));
}

static int64_t max_hold_us(BlockBackend *blk)
{
    Object *dev = OBJECT(blk_get_attached_dev(blk));

    if (object_dynamic_cast(dev, TYPE_TPM_STORE)) {
        return TPM_MAX_HOLD_US;
    }
    return object_dynamic_cast(dev, "ide-hd") ? ATA_MAX_HOLD_US : INT64_MAX;
}

/* Each q35 machine has a TCO, so that counts only while its timer runs. */
static int is_watchdog(Object *obj, void *opaque)
{
    ICH9LPCState *lpc =
        (ICH9LPCState *)object_dynamic_cast(obj, TYPE_ICH9_LPC_DEVICE);

    if (lpc) {
        return lpc->pm.tco_regs.tco_timer &&
               timer_pending(lpc->pm.tco_regs.tco_timer);
    }
    return object_dynamic_cast(obj, TYPE_DEVICE) &&
           test_bit(DEVICE_CATEGORY_WATCHDOG,
                    DEVICE_GET_CLASS(obj)->categories);
}

static bool is_output_overdue(void)
{
    int64_t held_us = 0;
    BlockBackend *blk;

    WITH_QEMU_LOCK_GUARD(&kemari_trigger.lock) {
        if (!kemari_primary.n_waiting) {
            return false;
        }
        held_us = g_get_monotonic_time() - kemari_primary.waiting[0].since_us;
    }
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (held_us >= max_hold_us(blk) && blk_output_commit_held(blk)) {
            return true;
        }
    }
    return held_us >= WATCHDOG_MAX_HOLD_US &&
           object_child_foreach_recursive(qdev_get_machine(), is_watchdog,
                                          NULL);
}

/* vm_stop() would also drain, but the storage may be unreachable too. */
static void pause_for_hold(void)
{
    warn_report("kemari: pausing the guest until its output is released, so "
                "that its drivers and its watchdog do not time out");
    kemari_primary.paused_for_hold = true;
    runstate_set(RUN_STATE_PAUSED);
    cpu_disable_ticks();
    pause_all_vcpus();
    vm_state_notify(false, RUN_STATE_PAUSED);
    qapi_event_send_stop();
}

static void check_held_output(void *opaque)
{
    if (is_output_overdue()) {
        if (runstate_is_running()) {
            pause_for_hold();
        }
    } else if (kemari_primary.paused_for_hold &&
               !qemu_system_dump_in_progress()) {
        kemari_primary.paused_for_hold = false;
        /* The guest may have been reset, or handed over. */
        if (runstate_check(RUN_STATE_PAUSED) ||
            runstate_check(RUN_STATE_PRELAUNCH)) {
            vm_start();
        }
    }
    if (kemari_primary.buffering || kemari_primary.paused_for_hold) {
        timer_mod(hold_timer,
                  qemu_clock_get_ms(QEMU_CLOCK_REALTIME) + HOLD_CHECK_MS);
    }
}

/* This uses the timer, because a bottom half could run inside a drain. */
static void schedule_hold_check(void)
{
    if (!hold_timer) {
        hold_timer = timer_new_ms(QEMU_CLOCK_REALTIME, check_held_output, NULL);
    }
    timer_mod(hold_timer, 0);
}

/* A TPM's driver would time out. */
static bool is_delayed(BlockBackend *blk)
{
    return disks_delayed &&
           !object_dynamic_cast(OBJECT(blk_get_attached_dev(blk)),
                                TYPE_TPM_STORE);
}

/* kemari_devices_check() has verified that this covers all writable disks. */
static void set_hold_writes(bool on)
{
    BlockBackend *blk;

    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (kemari_blk_can_hold_writes(blk)) {
            blk_set_output_commit(blk, on || is_delayed(blk));
        }
    }
}

static void hold_only_delayed_writes(void)
{
    blk_output_commit_begin_epoch(kemari_primary.epoch, write_delayed);
    set_hold_writes(false);
}

void kemari_output_release(uint64_t epoch)
{
    BlockBackend *blk;

    kemari_output_note_released(epoch);
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (!is_delayed(blk)) {
            blk_output_commit_release(blk, epoch);
        }
    }
    filter_kemari_release(epoch);
    output_gates_release(epoch);
    if (kemari_primary.paused_for_hold) {
        schedule_hold_check();
    }
}

bool kemari_output_only_packets_held(void)
{
    QEMU_LOCK_GUARD(&kemari_trigger.lock);
    return !kemari_primary.request_epoch;
}

void kemari_output_release_committed(void *opaque)
{
    /*
     * Buffered output may leave only in the state "protected".  Before the
     * buffering starts, only writes can be held: late in a resync, they wait
     * for space in the journal.
     */
    if (kemari_primary.buffering ?
            kemari_state->state == KEMARI_STATE_PROTECTED :
            kemari_primary.journaling) {
        kemari_output_release(kemari_primary.committed_epoch);
    }
}

void kemari_output_delay_disks(bool delay)
{
    if (delay == disks_delayed) {
        return;
    }
    disks_delayed = delay;
    if (!kemari_primary.buffering && !kemari_primary.journaling) {
        hold_only_delayed_writes();
    } else if (!delay) {
        kemari_output_release_committed(NULL);
    }
}

void kemari_output_begin_epoch(void)
{
    kemari_primary.epoch++;
    blk_output_commit_begin_epoch(kemari_primary.epoch, write_held);
    filter_kemari_begin_epoch(kemari_primary.epoch);
    output_gates_begin_epoch(kemari_primary.epoch);
}

bool kemari_output_start_buffering(Error **errp)
{
    if (!filter_kemari_install(packet_held, errp)) {
        return false;
    }
    kemari_output_begin_epoch();
    set_hold_writes(true);
    output_gates_hold(device_held);
    qatomic_set(&kemari_primary.buffering, true);
    schedule_hold_check();
    if (kemari_primary.journaling) {
        /* Queue a flush and the write-intent bitmap of each disk. */
        kemari_journal_join();
    }
    return true;
}

void kemari_output_start_journal(void)
{
    if (kemari_settings->replicated_disks && !kemari_primary.journaling) {
        kemari_output_begin_epoch();
        /*
         * On a replicated disk, this holds no write by itself.  It lets the
         * journal make a write wait for a checkpoint, with blk_co_hold().
         */
        set_hold_writes(true);
        kemari_journal_begin();
        kemari_primary.journaling = true;
    }
}

void kemari_output_stop_buffering(void)
{
    if (kemari_primary.buffering || kemari_primary.journaling) {
        qatomic_set(&kemari_primary.buffering, false);
        kemari_primary.journaling = false;
        kemari_journal_end();
        kemari_output_note_released(UINT64_MAX);
        hold_only_delayed_writes();
        filter_kemari_remove();
        /* Without a callback, the gates open. */
        output_gates_hold(NULL);
        schedule_hold_check();
    }
}
