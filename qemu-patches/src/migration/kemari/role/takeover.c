/*
 * Kemari: takeover (failover) by the standby
 *
 * A takeover stops the acknowledgements, waits for the stream thread, loads
 * the device state, activates the images, and starts the guest.
 *
 * The cluster manager requests it with x-kemari-takeover.  Guest RAM is
 * already that of the last checkpoint, and standby.c has kept that
 * checkpoint's device state and held packets.  Without acknowledgements, a
 * primary that is still alive cannot release newer output.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "hw/virtio/virtio.h"
#include "io/channel-buffer.h"
#include "migration/global_state.h"
#include "migration/migration.h"
#include "migration/misc.h"
#include "migration/qemu-file.h"
#include "migration/ram-undo.h"
#include "migration/savevm.h"
#include "net/announce.h"
#include "net/filter-kemari.h"
#include "qapi/error.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "system/cpus.h"
#include "system/runstate.h"
#include "system/tpm_store.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/disk/activate.h"
#include "migration/kemari/ram/kept-memory.h"
#include "backup.h"
#include "standby-state.h"
#include "takeover.h"

/*
 * Fails the loading of the device state, and keeps the first reason.  Returns
 * false if no checkpoint is being loaded.
 */
bool migration_checkpoint_refused(const char *why, ...)
{
    g_autofree char *text = NULL;
    va_list ap;

    if (kemari_state->role != KEMARI_ROLE_STANDBY ||
        !migration_in_checkpoint()) {
        return false;
    }
    if (!kemari_standby.load_error) {
        va_start(ap, why);
        text = g_strdup_vprintf(why, ap);
        va_end(ap);
        error_setg(&kemari_standby.load_error, "%s", text);
    }
    return true;
}

bool kemari_takeover_load_devices(Error **errp)
{
    QIOChannelBuffer *bioc;
    Error *err = NULL;
    QEMUFile *f;
    int ret;

    bioc = qio_channel_buffer_new(kemari_standby.device_len);
    memcpy(bioc->data, kemari_standby.device, kemari_standby.device_len);
    bioc->usage = kemari_standby.device_len;
    f = qemu_file_new_input(QIO_CHANNEL(bioc));
    object_unref(OBJECT(bioc));

    /* Devices may write to RAM while they load. */
    kemari_kept_memory_unstamp();
    migration_set_in_checkpoint(true);
    cpu_synchronize_all_pre_loadvm();
    tpm_store_set_watchdog(true);
#ifdef KEMARI_QEMU_10_0
    ret = qemu_load_device_state(f);
#else
    ret = qemu_load_device_state(f, &err);
#endif
    tpm_store_set_watchdog(false);
    if (ret < 0) {
        migration_checkpoint_refused("cannot load the device state%s%s",
                                     err ? ": " : "",
                                     err ? error_get_pretty(err) : "");
        error_free(err);
    }
    migration_set_in_checkpoint(false);
    qemu_fclose(f);
    if (kemari_standby.load_error) {
        error_propagate(errp, g_steal_pointer(&kemari_standby.load_error));
        return false;
    }
    return true;
}

bool kemari_takeover_is_pending(void)
{
    return kemari_state->state == KEMARI_STATE_TAKING_OVER ||
           (kemari_state->state == KEMARI_STATE_FAILED &&
            kemari_standby.takeover_failed);
}

static KemariActivateDoneFunc complete_takeover;

void kemari_takeover_start(void)
{
    if (kemari_state->state == KEMARI_STATE_TAKING_OVER) {
        return;
    }
    kemari_standby.takeover_us = g_get_monotonic_time();
    if (kemari_state->postcopy != KEMARI_POSTCOPY_NONE) {
        /* The device state is loaded, and the stream must stay open. */
        kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_TAKING_OVER,
                         "takeover by post-copy");
        kemari_activate_images(complete_takeover);
        return;
    }
    if (kemari_standby.takeover_failed) {
        /* Drop the state that the failed attempt has loaded. */
        ram_undo_begin();
        qemu_system_reset(SHUTDOWN_CAUSE_SNAPSHOT_LOAD);
        ram_undo_rollback();
        kemari_standby.takeover_failed = false;
    }
    kemari_standby.takeover = true;
    kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_TAKING_OVER,
                     "takeover from checkpoint %" PRIu64,
                     kemari_stats_last_checkpoint());

    /*
     * Close first: the stream thread may be blocked in a send with the lock
     * held.
     */
    kemari_close_stream();
    WITH_QEMU_LOCK_GUARD(&kemari_standby.lock) {
        kemari_standby.acks_disabled = true;
    }
    /* If the thread still runs, kemari_takeover_bh() follows its exit. */
    if (kemari_standby.thread_ended) {
        aio_bh_schedule_oneshot(qemu_get_aio_context(), kemari_takeover_bh,
                                NULL);
    }
}

/*
 * The checkpoint may have requests whose kick the primary had not handled, and
 * completions whose interrupt it had not raised.  Kick each virtqueue and
 * raise its interrupt.  Devices and drivers tolerate spurious notifications.
 */
static int notify_queues(Object *obj, void *opaque)
{
    VirtIODevice *vdev = (VirtIODevice *)
        object_dynamic_cast(obj, TYPE_VIRTIO_DEVICE);

    if (!vdev || !(vdev->status & VIRTIO_CONFIG_S_DRIVER_OK)) {
        return 0;
    }
    for (int n = 0; n < VIRTIO_QUEUE_MAX; n++) {
        if (!virtio_queue_get_num(vdev, n)) {
            break;
        }
        if (virtio_queue_get_desc_addr(vdev, n)) {
            virtio_queue_notify(vdev, n);
            virtio_queue_interrupt(virtio_get_queue(vdev, n));
        }
    }
    return 0;
}

/*
 * Restores the run state of a stopped guest, so that management sees why it
 * stopped.
 */
static void restore_stopped_state(void)
{
    RunState state = global_state_received() ? global_state_get_runstate() :
                                               RUN_STATE_PAUSED;

    switch (state) {
    case RUN_STATE_GUEST_PANICKED:
    case RUN_STATE_INTERNAL_ERROR:
    case RUN_STATE_PRELAUNCH:
    case RUN_STATE_SHUTDOWN:
    case RUN_STATE_WATCHDOG:
        runstate_set(state);
        break;
    default:
        runstate_set(RUN_STATE_PAUSED);
        break;
    }
}

static void notify_all_queues(void)
{
    object_child_foreach_recursive(object_get_root(), notify_queues, NULL);
}

/*
 * Devices ignore kicks while the guest is stopped, so notify them when it
 * resumes.
 */
static void notify_on_resume(void *opaque, bool running, RunState state)
{
    if (running) {
        qemu_del_vm_change_state_handler(kemari_standby.resume_handler);
        notify_all_queues();
    }
}

static void fail_takeover(const char *why)
{
    kemari_standby.takeover_failed = true;
    kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_FAILED,
                     "takeover failed: %s", why);
}

/*
 * Completes the takeover after @tries attempts to activate the images.  @why is
 * the error, or NULL on success.
 */
static void complete_takeover(unsigned tries, const char *why)
{
    if (why) {
        fail_takeover(why);
        return;
    }
    if (!kemari_standby.handed_over) {
        kemari_kept_memory_failed_over();
    }
    kemari_backup_inherit_bitmaps();
    qemu_announce_self(&kemari_standby.mis->announce_timer,
                       migrate_announce_params());
    if (kemari_standby.running) {
        vm_start();
    } else {
        restore_stopped_state();
    }
    filter_kemari_listen(true); /* Let the network backends receive. */
    /* The guest needs the BQL to send, so these packets leave first. */
    filter_kemari_resend(kemari_standby.device + kemari_standby.device_len,
                         kemari_standby.packets_len);
    if (kemari_standby.running) {
        notify_all_queues();
    } else {
        /* Run after the handlers of the devices. */
        kemari_standby.resume_handler =
            qemu_add_vm_change_state_handler_prio(notify_on_resume, NULL,
                                                  INT_MAX);
    }
    g_free(kemari_standby.device);
    kemari_standby.device = NULL;
    kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_RUNNING,
                     "took over from checkpoint %" PRIu64 " in %" PRId64
                     " us, images active after %u tries",
                     kemari_stats_last_checkpoint(),
                     g_get_monotonic_time() - kemari_standby.takeover_us,
                     tries);
    kemari_set_state(KEMARI_ROLE_NONE, KEMARI_STATE_NONE, "took over");
    /* Let the incoming migration finish; it waits in kemari_incoming_co(). */
    if (kemari_standby.co) {
        aio_co_wake(kemari_standby.co);
    }
}

void kemari_takeover_bh(void *opaque)
{
    Error *err = NULL;

    if (kemari_standby.damage) {
        fail_takeover(kemari_standby.damage);
        return;
    }
    if (!kemari_takeover_load_devices(&err)) {
        fail_takeover(error_get_pretty(err));
        error_free(err);
        return;
    }
    kemari_activate_images(complete_takeover);
}
