/*
 * Kemari: QMP commands that recover a stopped or crashed guest
 *
 * These commands act like "cont" and "system_reset", but carry a generation.
 * A delayed command must not resume a guest that now runs on another host.
 *
 * The generation is a number that the cluster manager increases with each
 * command, and the instance is the UUID that it gave this QEMU process; see
 * kemari_check_command().
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-kemari.h"
#include "qemu/timer.h"
#include "system/block-backend.h"
#include "system/runstate.h"
#include "system/system.h"
#include "migration/kemari/base/devices.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/disk/bad-sectors.h"

/* Checks that the command is current, and that this QEMU owns the guest. */
static bool check_guest(const char *instance, uint64_t generation, Error **errp)
{
    /* An unprepared QEMU has no instance UUID, and has never had a peer. */
    if (kemari_settings->prepared &&
        !kemari_check_command(instance, generation, errp)) {
        return false;
    }
    if (kemari_state->role == KEMARI_ROLE_STANDBY ||
        kemari_state->state == KEMARI_STATE_HANDING_OVER ||
        kemari_state->state == KEMARI_STATE_HANDED_OVER ||
        runstate_check(RUN_STATE_INMIGRATE) ||
        runstate_check(RUN_STATE_FINISH_MIGRATE)) {
        error_setg(errp,
                   "this QEMU does not own the guest (role '%s', state '%s')",
                   KemariRole_str(kemari_state->role),
                   KemariState_str(kemari_state->state));
        return false;
    }
    if (qemu_system_dump_in_progress()) {
        error_setg(errp, "a guest memory dump is in progress");
        return false;
    }
    return true;
}

/*
 * Resumes a guest that an I/O error has stopped.  With @report, further errors
 * go to the guest instead of stopping it.
 */
void qmp_x_kemari_retry(const char *instance, uint64_t generation, bool report,
                        Error **errp)
{
    BlockdevOnError on_error = report ? BLOCKDEV_ON_ERROR_REPORT :
                                        BLOCKDEV_ON_ERROR_STOP;
    BlockBackend *blk;

    if (!check_guest(instance, generation, errp)) {
        return;
    }
    kemari_set_generation(generation);
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (kemari_blk_can_hold_writes(blk)) {
            blk_set_on_error(blk, on_error, on_error);
            blk_iostatus_reset(blk);
        }
    }
    kemari_bad_sectors_give_up();
    if (runstate_check(RUN_STATE_IO_ERROR)) {
        vm_start();
    }
}

static QEMUTimer *restart_timer;

static void schedule_restart(void)
{
    timer_mod(restart_timer, qemu_clock_get_ms(QEMU_CLOCK_REALTIME) + 1);
}

/*
 * Starts the VM once the main loop has reset it.  This is a timer, because a
 * bottom half could run inside the reset, while devices drain their requests.
 */
static void restart_cb(void *opaque)
{
    if (qemu_reset_requested_get()) {
        schedule_restart();
    } else if (runstate_check(RUN_STATE_PRELAUNCH)) {
        vm_start();
    }
}

void qmp_x_kemari_restart(const char *instance, uint64_t generation,
                          Error **errp)
{
    if (!check_guest(instance, generation, errp)) {
        return;
    }
    kemari_set_generation(generation);
    qemu_system_reset_request(SHUTDOWN_CAUSE_HOST_QMP_SYSTEM_RESET);
    if (!restart_timer) {
        restart_timer = timer_new_ms(QEMU_CLOCK_REALTIME, restart_cb, NULL);
    }
    schedule_restart();
}
