/*
 * Kemari: disk writes wait until the UEFI variables are stored
 *
 * Shared disks outlive this host, but the image of the flash does not.  A guest
 * that adds a boot entry and then deletes its old loader could not boot
 * elsewhere.  So after a change of the flash, writes to the disks wait until
 * the cluster manager has copied the image to other hosts.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/kemari-barriers.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-kemari.h"
#include "qapi/qapi-events-kemari.h"
#include "qemu/error-report.h"
#include "qemu/timer.h"
#include "system/runstate.h"
#include "output.h"

/* The guest must outlast its cluster manager, and ATA drivers time out. */
#define MAX_WAIT_MS 4000
/* The firmware programs a variable byte by byte. */
#define QUIET_MS 20

/* The BQL protects this state. */
static struct {
    uint64_t changes;   /* counts the guest's writes to the flash */
    uint64_t written;   /* those of them that are in the image */
    bool armed;         /* The cluster manager has kept up so far. */
    QEMUTimer *report;
    QEMUTimer *expiry;  /* pending while disk writes wait */
} barrier;

static void report_written(void *opaque)
{
    qapi_event_send_kemari_flash_written(barrier.written);
}

static void schedule_report(void)
{
    if (!barrier.report) {
        barrier.report = timer_new_ms(QEMU_CLOCK_REALTIME, report_written,
                                      NULL);
    }
    timer_mod(barrier.report,
              qemu_clock_get_ms(QEMU_CLOCK_REALTIME) + QUIET_MS);
}

static void open_barrier(void)
{
    timer_del(barrier.expiry);
    kemari_output_delay_disks(false);
}

static void expired(void *opaque)
{
    warn_report("kemari: the UEFI variables were not copied in time, so disk "
                "writes no longer wait for that");
    barrier.armed = false;
    open_barrier();
}

/* A stop drains the disks, and their images may be inactive afterwards. */
static void run_state_changed(void *opaque, bool running, RunState state)
{
    if (!running) {
        open_barrier();
    }
}

void kemari_flash_barrier_changed(void)
{
    barrier.changes++;
    if (barrier.armed && runstate_is_running() &&
        !timer_pending(barrier.expiry)) {
        timer_mod(barrier.expiry,
                  qemu_clock_get_ms(QEMU_CLOCK_REALTIME) + MAX_WAIT_MS);
        kemari_output_delay_disks(true);
    }
}

void kemari_flash_barrier_written(void)
{
    barrier.written = barrier.changes;
    schedule_report();
}

void qmp_x_kemari_flash_stored(uint64_t changes, Error **errp)
{
    if (changes > barrier.written) {
        error_setg(errp, "the image has only %" PRIu64 " changes",
                   barrier.written);
        return;
    }
    if (changes < barrier.written) {
        /* The cluster manager may have missed the event. */
        schedule_report();
    }
    if (changes < barrier.changes) {
        return;
    }
    if (!barrier.expiry) {
        barrier.expiry = timer_new_ms(QEMU_CLOCK_REALTIME, expired, NULL);
        qemu_add_vm_change_state_handler(run_state_changed, NULL);
    }
    barrier.armed = true;
    open_barrier();
}
