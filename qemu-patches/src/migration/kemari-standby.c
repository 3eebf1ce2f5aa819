/*
 * Kemari: the side that keeps the last committed checkpoint
 *
 * A thread receives checkpoints, acknowledges each when all of it is here, and
 * then applies its pages to the memory of the VM.  The state of the devices is
 * kept as it came and loaded at takeover.  So that it does load then, the first
 * one is loaded before it is acknowledged, and one every few minutes.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari-verify.h"
#include "block/block_int.h"
#include "channel.h"
#include "hw/boards.h"
#include "hw/virtio/virtio.h"
#include "io/channel-buffer.h"
#include "migration.h"
#include "migration/global_state.h"
#include "migration/misc.h"
#include "net/filter-kemari.h"
#include "options.h"
#include "qapi/error.h"
#include "qemu-file.h"
#include "qemu/coroutine.h"
#include "qemu/main-loop.h"
#include "qemu/timer.h"
#include "savevm.h"
#include "system/block-backend.h"
#include "system/cpus.h"
#include "system/runstate.h"
#include "trace.h"

static struct {
    MigrationIncomingState *mis;
    QemuThread thread;
    Coroutine *co;              /* waits in kemari_incoming_co() */

    /* Whether another acknowledgement may ever be sent: protected by lock. */
    QemuMutex lock;
    bool shut;

    /* The thread's own */
    bool joined;                /* a checkpoint has come that counts */
    KemariReplay *replay;       /* own disks */
    int64_t tried_ms;
    bool loads;                 /* no trial has failed */
    QemuSemaphore tried;        /* the main loop is through with a trial */

    /* Protected by BQL */
    bool takeover;
    bool takeover_failed;
    bool thread_ended;
    int64_t takeover_us;
    Error *refused;             /* why what is being loaded does not */
    QEMUTimer *hello_timer;
    VMChangeStateEntry *goes_on;

    /* The last committed one; the thread's until it ended, then the BQL's */
    uint8_t *device;
    uint32_t device_alloc;
    uint32_t device_len;
    uint32_t packets_len;       /* they are behind the state of the devices */
    bool running;
    char *disk_error;           /* why the own disks lack its writes */
} standby;

bool kemari_standby_start(Error **errp)
{
    if (kemari.role != KEMARI_ROLE_STANDBY ||
        kemari.state != KEMARI_STATE_PREPARING) {
        error_setg(errp, "protection needs x-kemari-prepare first");
        return false;
    }
    filter_kemari_listen(false);
    return true;
}

/*
 * Somebody connected who has not our key.  We go on waiting for the one who
 * has; so it is to be read in query-kemari, but anybody could make events of it
 * without end.
 */
void kemari_standby_refused(const char *why)
{
    trace_kemari_refused(why);
    if (kemari.role == KEMARI_ROLE_STANDBY &&
        kemari.state == KEMARI_STATE_PREPARING) {
        g_free(kemari.reason);
        kemari.reason = g_strdup_printf("prepared; refused a peer: %s", why);
    }
}

/* Keep the state of the devices, and give back the buffer of the one before */
static void kemari_keep_devices(KemariCheckpoint *c)
{
    uint8_t *old = standby.device;
    uint32_t old_alloc = standby.device_alloc;

    standby.device = c->device;
    standby.device_alloc = c->device_alloc;
    standby.device_len = c->device_len;
    standby.packets_len = c->packets_len;
    standby.running = c->flags & KEMARI_CKPT_RUNNING;
    c->device = old;
    c->device_alloc = old_alloc;
}

/*
 * True if the checkpoint is committed: if it is acknowledged, or would be had
 * the primary not gone.  Once shut, nothing is: somebody may have decided on
 * the strength of the checkpoint before.  One that is acknowledged @later is
 * committed, too: its primary waits for a trial, or for our disks.
 *
 * For the first one no output was held, and the world may have seen more than
 * it has.  So it is while own disks are copied.  The next one makes a takeover
 * possible.  That is so before the primary hears of it, or a VM that says it is
 * protected could be refused.
 */
static bool kemari_commit_checkpoint(QIOChannel *ioc, KemariCheckpoint *c,
                                     bool later, Error **errp)
{
    bool joins = !standby.joined && c->seq > 1 &&
                 !(c->flags & KEMARI_CKPT_EARLY);
    bool committed;

    if (joins) {
        standby.joined = true;
        kemari_disks_joined();
        bql_lock();
    }
    WITH_QEMU_LOCK_GUARD(&standby.lock) {
        committed = !standby.shut;
        if (committed) {
            kemari_add_committed(c);
            if (joins) {
                kemari_set_state(KEMARI_ROLE_STANDBY,
                                 KEMARI_STATE_SYNCHRONIZED,
                                 "checkpoint %" PRIu64 " committed", c->seq);
            }
            if (!later) {
                kemari_send_ack(ioc, c->seq, errp);
            }
        } else {
            error_setg(errp, "a takeover was ordered");
        }
    }
    if (joins) {
        bql_unlock();
    }
    return committed;
}

bool migration_checkpoint_refused(const char *why, ...)
{
    g_autofree char *text = NULL;
    va_list ap;

    if (kemari.role != KEMARI_ROLE_STANDBY || !migration_in_checkpoint()) {
        return false;
    }
    if (!standby.refused) {
        va_start(ap, why);
        text = g_strdup_vprintf(why, ap);
        va_end(ap);
        error_setg(&standby.refused, "%s", text);
    }
    return true;
}

/* With BQL, in the main loop */
static bool kemari_load_devices(Error **errp)
{
    QIOChannelBuffer *bioc;
    Error *err = NULL;
    QEMUFile *f;
    int ret;

    bioc = qio_channel_buffer_new(standby.device_len);
    memcpy(bioc->data, standby.device, standby.device_len);
    bioc->usage = standby.device_len;
    f = qemu_file_new_input(QIO_CHANNEL(bioc));
    object_unref(OBJECT(bioc));

    migration_set_in_checkpoint(true);
    cpu_synchronize_all_pre_loadvm();
#ifdef KEMARI_QEMU_10_0
    ret = qemu_load_device_state(f);
#else
    ret = qemu_load_device_state(f, &err);
#endif
    if (ret < 0) {
        migration_checkpoint_refused("the state of the devices does not load"
                                     "%s%s", err ? ": " : "",
                                     err ? error_get_pretty(err) : "");
        error_free(err);
    }
    migration_set_in_checkpoint(false);
    qemu_fclose(f);
    if (standby.refused) {
        error_propagate(errp, g_steal_pointer(&standby.refused));
        return false;
    }
    return true;
}

/*
 * What the devices have taken from the checkpoint, requests above all, is
 * dropped by a reset, which leaves the memory of a VM alone that has not run.
 */
static void kemari_try_bh(void *opaque)
{
    Error **errp = opaque;
    int64_t begin = g_get_monotonic_time();

    if (!standby.takeover) { /* which loads it, too */
        if (kemari_load_devices(errp)) {
            qemu_system_reset(SHUTDOWN_CAUSE_SNAPSHOT_LOAD);
        }
        kemari_add_sample(&kemari.trial, g_get_monotonic_time() - begin);
    }
    qemu_sem_post(&standby.tried);
}

/* False if this host can't go on with what the primary has. */
static bool kemari_try(QIOChannel *ioc, KemariCheckpoint *c, Error **errp)
{
    int64_t begin_ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME);
    Error *err = NULL;

    aio_bh_schedule_oneshot(qemu_get_aio_context(), kemari_try_bh, &err);
    while (qemu_sem_timedwait(&standby.tried, kemari_alive_period_ms()) < 0) {
        kemari_send_busy(ioc, KEMARI_ROLE_STANDBY,
                         qemu_clock_get_ms(QEMU_CLOCK_REALTIME) - begin_ms,
                         NULL);
    }
    standby.tried_ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME);
    if (err) {
        error_propagate_prepend(errp, err, "checkpoint %" PRIu64 " can't be "
                                "loaded here: ", c->seq);
        standby.loads = false;
        return false;
    }
    return true;
}

static void kemari_takeover_bh(void *opaque);

/* The thread is through; whoever comes second starts the takeover. */
static void kemari_thread_ended_bh(void *opaque)
{
    qemu_thread_join(&standby.thread);
    standby.thread_ended = true;
    if (standby.takeover) {
        kemari_takeover_bh(NULL);
    }
}

static bool kemari_await_disks(QIOChannel *ioc, Error **errp)
{
    ERRP_GUARD();
    /* Before the join the guest does not wait for us. */
    uint32_t limit_ms = standby.joined ? kemari.timeout_ms :
                        MAX(kemari.timeout_ms, kemari.busy_timeout_ms);

    if (!kemari_replay_wait(standby.replay, ioc, limit_ms, errp)) {
        standby.disk_error = g_strdup(error_get_pretty(*errp));
    }
    return !*errp;
}

/* All of @c has come.  False if the stream is to end. */
static bool kemari_accept(QIOChannel *ioc, KemariCheckpoint *c, Error **errp)
{
    ERRP_GUARD();
    bool lines = c->flags & KEMARI_CKPT_LINES;
    bool early = c->flags & KEMARI_CKPT_EARLY;
    /* The old variables stay until the disks are equal. */
    bool flash = standby.replay && !early && kemari_flash_note(c);
    /* An early checkpoint may lack pages, unless it is the first one. */
    bool trial = c->seq == 1 ||
                 (!early && qemu_clock_get_ms(QEMU_CLOCK_REALTIME) -
                            standby.tried_ms >= kemari.trial_ms);
    int64_t begin, us;

    trace_kemari_received(c->seq, c->n_pages, c->device_len, c->packets_len);
    if (!kemari_commit_checkpoint(ioc, c, trial || lines || flash, errp)) {
        return false;
    }
    begin = g_get_monotonic_time();
    kemari_apply_checkpoint(c);
    us = g_get_monotonic_time() - begin;
    kemari_add_sample(&kemari.apply, us);
    trace_kemari_applied(c->seq, c->n_pages, us);
    kemari_checkpoint_trim(c);
    kemari_keep_devices(c);
    if (c->flags & KEMARI_CKPT_MISMATCHES) {
        kemari_mismatch_commit();
    }
    if (lines) {
        kemari_replay_begin(standby.replay);
        if (!kemari_await_disks(ioc, errp)) {
            return false;
        }
    }
    if (flash) {
        kemari_replay_begin_flash(standby.replay);
        if (!kemari_await_disks(ioc, errp)) {
            return false;
        }
    }
    if (trial && !kemari_try(ioc, c, errp)) {
        kemari_send_refusal(ioc, error_get_pretty(*errp));
        return false;
    }
    if (trial || lines || flash) {
        QEMU_LOCK_GUARD(&standby.lock);
        if (!standby.shut && kemari_send_ack(ioc, c->seq, errp) && lines) {
            kemari_discard_send_limits(ioc, kemari_replay_lines(standby.replay),
                                       errp);
        }
    }
    return !*errp;
}

/*
 * After a comparison more of the copy follows.  Its blocks are acknowledged
 * before they are written: what follows waits, and is refused if they failed.
 * Otherwise a checkpoint follows, and output may wait for that one.
 */
static bool kemari_accept_copy(QIOChannel *ioc, uint64_t seq, Error **errp)
{
    bool compares = kemari_replay_begin_compare(standby.replay);

    if (!kemari_await_disks(ioc, errp)) {
        return false;
    }
    kemari_replay_begin(standby.replay);
    return (compares || kemari_await_disks(ioc, errp)) &&
           kemari_send_ack(ioc, seq, errp) &&
           kemari_replay_send_sums(standby.replay, ioc, errp);
}

static bool kemari_receive_one(QIOChannel *ioc, KemariCheckpoint *c,
                               Error **errp)
{
    if (!kemari_recv_checkpoint(ioc, c, errp) ||
        (c->flags & KEMARI_CKPT_LINES &&
         !kemari_replay_recv(standby.replay, ioc, c, errp)) ||
        (c->flags & KEMARI_CKPT_MISMATCHES &&
         !kemari_mismatch_recv(ioc, errp)) ||
        (c->flags & KEMARI_CKPT_SCAN && !kemari_scan_recv_request(ioc, errp)) ||
        (standby.replay && !kemari_await_disks(ioc, errp))) {
        return false;
    }
    if (standby.joined && c->flags & KEMARI_CKPT_EARLY) {
        error_setg(errp, "the primary copies disks that are equal");
        return false;
    }
    if (c->flags & KEMARI_CKPT_COPY) {
        return kemari_accept_copy(ioc, c->seq, errp);
    }
    return kemari_accept(ioc, c, errp) &&
           (!(c->flags & KEMARI_CKPT_SCAN) || kemari_scan_answer(ioc, errp));
}

static void kemari_receive(QIOChannel *ioc, Error **errp)
{
    KemariCheckpoint c;

    kemari_checkpoint_init(&c);
    standby.replay = kemari.own_disks ? kemari_replay_new() : NULL;
    while (kemari_receive_one(ioc, &c, errp)) {
        /* until the stream ends */
    }
    kemari_scan_end();
    g_clear_pointer(&standby.replay, kemari_replay_free);
    kemari_checkpoint_destroy(&c);
}

/* The same machine with the same disks, as far as its primary can say. */
static bool kemari_check_primary(QIOChannel *ioc, Error **errp)
{
    g_autoptr(GHashTable) machine = kemari_recv_machine(ioc, errp);
    g_autoptr(GPtrArray) images = NULL;
    Error *err = NULL;

    if (!machine) {
        return false;
    }
    bql_lock();
    kemari_compare_machine(machine, &err);
    images = kemari_list_images();
    bql_unlock();
    if (err || !kemari_compare_images(images, machine, &err)) {
        kemari_send_refusal(ioc, error_get_pretty(err));
        error_propagate(errp, err);
        return false;
    }
    return kemari_send_ack(ioc, 0, errp) &&
           (!kemari.own_disks || (kemari_disks_greet(ioc, errp) &&
                                  kemari_discard_send_limits(ioc, NULL, errp)));
}

static void *kemari_standby_thread(void *opaque)
{
    QEMUFile *f = opaque;
    QIOChannel *ioc = qemu_file_get_ioc(f);
    Error *err = NULL;
    bool said_hello;

    rcu_register_thread();

    said_hello = kemari_recv_hello(f, &err);
    timer_del(standby.hello_timer);
    if (!said_hello) {
        kemari_send_refusal(ioc, error_get_pretty(err));
    } else if (kemari_send_ready(ioc, &err) &&
               kemari_check_primary(ioc, &err)) {
        kemari_receive(ioc, &err);
    }

    bql_lock();
    kemari_close_stream();
    if (kemari.state == KEMARI_STATE_SYNCHRONIZED && !standby.takeover &&
        standby.loads && !standby.disk_error) {
        kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_PRIMARY_LOST,
                         "%s", error_get_pretty(err));
    } else if (!standby.takeover) {
        kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_FAILED,
                         "%s", error_get_pretty(err));
    }
    bql_unlock();
    error_free(err);

    aio_bh_schedule_oneshot(qemu_get_aio_context(), kemari_thread_ended_bh,
                            NULL);
    rcu_unregister_thread();
    return NULL;
}

/*
 * The memory has come, and nothing after it.  What reads the hello does so by
 * way of the QEMUFile, which knows no limit; so the stream ends.
 */
static void kemari_hello_late(void *opaque)
{
    if (kemari.ioc) {
        qio_channel_shutdown(kemari.ioc, QIO_CHANNEL_SHUTDOWN_BOTH, NULL);
    }
}

void coroutine_fn kemari_incoming_co(MigrationIncomingState *mis)
{
    QIOChannel *ioc = qemu_file_get_ioc(mis->from_src_file);
    Error *err = NULL;

    migrate_set_state(&mis->state, MIGRATION_STATUS_ACTIVE,
                      MIGRATION_STATUS_KEMARI);
    if (!kemari_channel_setup(ioc, &err)) {
        kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_FAILED, "%s",
                         error_get_pretty(err));
        error_free(err);
    } else {
        qemu_mutex_init(&standby.lock);
        qemu_sem_init(&standby.tried, 0);
        standby.loads = true;
        standby.mis = mis;
        kemari_open_stream(ioc);
        kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_SYNCING,
                         "memory received");
        standby.hello_timer = timer_new_ms(QEMU_CLOCK_REALTIME,
                                           kemari_hello_late, NULL);
        timer_mod(standby.hello_timer, qemu_clock_get_ms(QEMU_CLOCK_REALTIME) +
                                       kemari.timeout_ms);
        qemu_thread_create(&standby.thread, "mig/dst/kemari",
                           kemari_standby_thread, mis->from_src_file,
                           QEMU_THREAD_JOINABLE);
    }

    /* until takeover; a standby that never takes over ends with its process */
    standby.co = qemu_coroutine_self();
    qemu_coroutine_yield();
    standby.co = NULL;
}

/* One that has failed, or that is still waiting for something */
bool kemari_standby_takes_over(void)
{
    return kemari.state == KEMARI_STATE_TAKING_OVER ||
           (kemari.state == KEMARI_STATE_FAILED && standby.takeover_failed);
}

void kemari_standby_takeover(void)
{
    if (kemari.state == KEMARI_STATE_TAKING_OVER) {
        return;
    }
    if (standby.takeover_failed) {
        /* what the devices have taken from the checkpoint */
        qemu_system_reset(SHUTDOWN_CAUSE_SNAPSHOT_LOAD);
        standby.takeover_failed = false;
    }
    standby.takeover = true;
    standby.takeover_us = g_get_monotonic_time();
    kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_TAKING_OVER,
                     "takeover from checkpoint %" PRIu64,
                     stat64_get(&kemari.checkpoint));

    /* before the lock, which the thread has while it sends */
    kemari_close_stream();
    WITH_QEMU_LOCK_GUARD(&standby.lock) {
        standby.shut = true;
    }
    if (standby.thread_ended) {
        aio_bh_schedule_oneshot(qemu_get_aio_context(), kemari_takeover_bh,
                                NULL);
    }
}

/*
 * A queue may have requests whose kick the primary had not seen yet, and
 * completions whose interrupt it had not raised: look at every queue, and
 * have the guest look, once.  Both sides put up with one too many.
 */
static int kemari_notify_queues(Object *obj, void *opaque)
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
 * A guest that did not run does not run here, either; what stopped it is
 * management's to know.
 */
static void kemari_stay_stopped(void)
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

static void kemari_notify_all_queues(void)
{
    object_child_foreach_recursive(object_get_root(), kemari_notify_queues,
                                   NULL);
}

/* Devices do nothing for a guest that does not run. */
static void kemari_goes_on(void *opaque, bool running, RunState state)
{
    if (running) {
        qemu_del_vm_change_state_handler(standby.goes_on);
        kemari_notify_all_queues();
    }
}

static void kemari_takeover_failed(const char *why)
{
    standby.takeover_failed = true;
    kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_FAILED,
                     "takeover failed: %s", why);
}

static void kemari_run(unsigned tries, const char *why)
{
    if (why) {
        kemari_takeover_failed(why);
        return;
    }
    qemu_announce_self(&standby.mis->announce_timer,
                       migrate_announce_params());
    if (standby.running) {
        vm_start();
    } else {
        kemari_stay_stopped();
    }
    filter_kemari_listen(true);
    /* before the guest sends: it needs the BQL for that */
    filter_kemari_resend(standby.device + standby.device_len,
                         standby.packets_len);
    if (standby.running) {
        kemari_notify_all_queues();
    } else {
        /* after the devices: they have handlers, too */
        standby.goes_on = qemu_add_vm_change_state_handler_prio(
            kemari_goes_on, NULL, INT_MAX);
    }
    g_free(standby.device);
    standby.device = NULL;
    kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_RUNNING,
                     "took over from checkpoint %" PRIu64 " in %" PRId64
                     " us, images active after %u tries",
                     stat64_get(&kemari.checkpoint),
                     g_get_monotonic_time() - standby.takeover_us,
                     tries);
    kemari_set_state(KEMARI_ROLE_NONE, KEMARI_STATE_NONE, "took over");
    aio_co_wake(standby.co);
}

static void kemari_takeover_bh(void *opaque)
{
    Error *err = NULL;

    if (standby.disk_error) {
        kemari_takeover_failed(standby.disk_error);
        return;
    }
    if (!kemari_load_devices(&err)) {
        kemari_takeover_failed(error_get_pretty(err));
        error_free(err);
        return;
    }
    kemari_activate_images(kemari_run);
}
