/*
 * Kemari: orders for a guest that does not run as it should
 *
 * What stopped it is in query-status.  These orders do what cont and
 * system_reset do, and carry a generation as all orders of a management do that
 * shares the VM with other hosts: one that was held up on its way must not wake
 * a guest that runs elsewhere by now.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-kemari.h"
#include "qemu/timer.h"
#include "system/block-backend.h"
#include "system/runstate.h"
#include "system/system.h"

/* The guest is here, and nobody else may go on with it. */
static bool kemari_check_guest(const char *instance, uint64_t generation,
                               Error **errp)
{
    /* a VM that never had a peer has no name yet, and cannot be elsewhere */
    if (kemari.prepared && !kemari_check_order(instance, generation, errp)) {
        return false;
    }
    if (kemari.role == KEMARI_ROLE_STANDBY ||
        kemari.state == KEMARI_STATE_HANDING_OVER ||
        kemari.state == KEMARI_STATE_HANDED_OVER ||
        runstate_check(RUN_STATE_INMIGRATE) ||
        runstate_check(RUN_STATE_FINISH_MIGRATE)) {
        error_setg(errp, "the guest is not this QEMU's, role '%s', state '%s'",
                   KemariRole_str(kemari.role),
                   KemariState_str(kemari.state));
        return false;
    }
    if (qemu_system_dump_in_progress()) {
        error_setg(errp, "its memory is being dumped");
        return false;
    }
    return true;
}

void qmp_x_kemari_retry(const char *instance, uint64_t generation, bool report,
                        Error **errp)
{
    BlockdevOnError on_error = report ? BLOCKDEV_ON_ERROR_REPORT :
                                        BLOCKDEV_ON_ERROR_STOP;
    BlockBackend *blk;

    if (!kemari_check_guest(instance, generation, errp)) {
        return;
    }
    kemari.generation = generation;
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (kemari_holds_writes(blk)) {
            blk_set_on_error(blk, on_error, on_error);
            blk_iostatus_reset(blk);
        }
    }
    if (runstate_check(RUN_STATE_IO_ERROR)) {
        vm_start();
    }
}

static QEMUTimer *restart_timer;

static void kemari_restart_soon(void)
{
    timer_mod(restart_timer, qemu_clock_get_ms(QEMU_CLOCK_REALTIME) + 1);
}

/*
 * Once the main loop has done the reset, which leaves the VM stopped.  Not from
 * a bottom half: it could come in the middle of the reset, where devices wait
 * for their requests.
 */
static void kemari_restart(void *opaque)
{
    if (qemu_reset_requested_get()) {
        kemari_restart_soon();
    } else if (runstate_check(RUN_STATE_PRELAUNCH)) {
        vm_start();
    }
}

void qmp_x_kemari_restart(const char *instance, uint64_t generation,
                          Error **errp)
{
    if (!kemari_check_guest(instance, generation, errp)) {
        return;
    }
    kemari.generation = generation;
    qemu_system_reset_request(SHUTDOWN_CAUSE_HOST_QMP_SYSTEM_RESET);
    if (!restart_timer) {
        restart_timer = timer_new_ms(QEMU_CLOCK_REALTIME, kemari_restart,
                                     NULL);
    }
    kemari_restart_soon();
}
