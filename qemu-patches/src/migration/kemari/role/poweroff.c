/*
 * Kemari: a guest shutdown that leaves the replicas in sync
 *
 * If both hosts' copies of the disks, the replicas, are known to be equal at
 * power-off, the next boot need not compare them in full.  The primary reports
 * that with KEMARI_DISKS_IN_SYNC, and management passes it on to the next QEMU
 * with x-kemari-assume-in-sync.
 *
 * Management kills both QEMUs when it sees the SHUTDOWN event or run state.
 * So these are deferred until the standby has flushed the guest's last write.
 * Meanwhile the run state is finish-migrate, in which "cont" is refused.  The
 * checkpoints carry the run state shutdown, so a takeover does not resume the
 * guest.
 *
 * Each step waits for a commit: the standby's acknowledgement of the
 * checkpoint that ends the current epoch (output.h).
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/global_state.h"
#include "migration/misc.h"
#include "qapi/qapi-events-kemari.h"
#include "qemu/lockable.h"
#include "qemu/timer.h"
#include "system/block-backend.h"
#include "system/runstate.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/disk/disks.h"
#include "migration/kemari/disk/flash.h"
#include "migration/kemari/disk/journal-queue.h"
#include "poweroff.h"
#include "primary-state.h"

#define POLL_MS 2

/* Protected by BQL */
static struct {
    bool deferred;              /* The guest's shutdown request is waiting. */
    QEMUTimer *timer;
    int64_t deadline_ms;
    uint64_t epoch; /* The next step waits for this epoch's commit. */
    bool flushed;               /* A flush of each disk has been journaled. */
    uint64_t writes;            /* number of writes before those flushes */
    bool in_sync;               /* KEMARI_DISKS_IN_SYNC was sent. */
} poweroff;

bool kemari_poweroff_is_deferred(void)
{
    return poweroff.deferred;
}

bool kemari_poweroff_has_started(void)
{
    return poweroff.deferred || poweroff.in_sync;
}

/* Lets a deferred shutdown proceed, if there is one. */
static void end_deferral(void)
{
    if (!poweroff.deferred) {
        return;
    }
    timer_del(poweroff.timer);
    runstate_set(RUN_STATE_SHUTDOWN);
    if (!qemu_shutdown_requested_get()) {
        qemu_system_shutdown_request(SHUTDOWN_CAUSE_GUEST_SHUTDOWN);
    }
    poweroff.deferred = false;
}

/* Returns false if a write is in flight, or waits for a checkpoint. */
static bool count_writes(uint64_t *writes, bool *failed)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        KemariDisk *disk = kemari_disks.disk[i];

        if (!QLIST_EMPTY(&disk->writing) ||
            (disk->blk && blk_output_commit_held(disk->blk))) {
            return false;
        }
        *writes += disk->written;
        *failed |= disk->failed || !disk->blk;
    }
    return true;
}

/*
 * Runs after each commit.  Returns true if it needs another one.
 *
 * 1. Wait until no write is in flight or held.
 * 2. Flush the local disks, and journal a flush for the standby.
 * 3. When that is committed, the replicas are in sync, unless a disk has
 *    failed.  If another write has completed meanwhile, repeat step 2.
 */
static bool step(void)
{
    uint64_t writes = 0;
    bool failed = false;

    bdrv_drain_all();
    if (!count_writes(&writes, &failed)) {
        return true;
    }
    if (poweroff.flushed && writes == poweroff.writes) {
        poweroff.in_sync = !failed;
        return false;
    }
    poweroff.flushed = true;
    poweroff.writes = writes;
    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        kemari_journal_flush();
    }
    return kemari_flash_write_all() && bdrv_flush_all() == 0;
}

/*
 * Calls step() after each commit, and lets the shutdown proceed after the last
 * step or at the deadline.
 */
static void poll_commit(void *opaque)
{
    int64_t now_ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME);
    bool waits = now_ms < poweroff.deadline_ms;

    if (waits && kemari_primary_has_committed(poweroff.epoch)) {
        waits = step();
        poweroff.epoch = kemari_primary_request_commit();
    }
    if (waits) {
        timer_mod(poweroff.timer, now_ms + POLL_MS);
        return;
    }
    if (poweroff.in_sync) {
        qapi_event_send_kemari_disks_in_sync();
    }
    end_deferral();
}

/* Returns true if a standby has a complete replica. */
static bool has_replica(void)
{
    return kemari_settings->replicated_disks &&
           kemari_state->state == KEMARI_STATE_PROTECTED;
}

bool migration_defer_shutdown(void)
{
    if (!has_replica() || !runstate_is_running()) {
        return poweroff.deferred;
    }
    vm_shutdown();
    /* The BQL was released while the vCPUs stopped. */
    if (!has_replica()) {
        return false;
    }
    global_state_store();
    runstate_set(RUN_STATE_FINISH_MIGRATE);

    poweroff.deferred = true;
    poweroff.flushed = false;
    poweroff.epoch = kemari_primary_request_commit();
    poweroff.deadline_ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME) +
                           MAX(kemari_settings->timeout_ms,
                               kemari_settings->busy_timeout_ms);
    if (!poweroff.timer) {
        poweroff.timer = timer_new_ms(QEMU_CLOCK_REALTIME, poll_commit, NULL);
    }
    timer_mod(poweroff.timer, 0);
    return true;
}

static void state_changed(Notifier *notifier, void *data)
{
    end_deferral();
}

static void run_state_changed(void *opaque, bool running, RunState state)
{
    /*
     * A reboot by libvirt resumes a guest that has powered off.  Stop it again,
     * because the replicas were already reported as equal.
     */
    if (running && poweroff.in_sync) {
        qemu_system_vmstop_request_prepare();
        qemu_system_vmstop_request(RUN_STATE_SHUTDOWN);
    }
}

static void __attribute__((constructor)) kemari_poweroff_init(void)
{
    static Notifier state = { .notify = state_changed };

    kemari_add_state_notifier(&state);
    qemu_add_vm_change_state_handler(run_state_changed, NULL);
}
