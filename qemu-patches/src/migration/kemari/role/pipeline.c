/*
 * Kemari: the primary's messages in flight
 *
 * Each message is submitted, sent, acknowledged and committed, in that order.
 * Four counters say how many have reached each of those steps.
 *
 * A lone reply should not wait for more threads than necessary.  So the stream
 * thread sends a small message itself, and the link thread commits by itself.
 * But a commit needs the BQL, and the standby would not get a heartbeat in the
 * middle of a message.  If the link thread has more to send, it therefore
 * leaves the commit to the main loop.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qapi/error.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "qemu/rcu.h"
#include "qemu/stats64.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/base/trigger.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/heartbeat.h"
#include "migration/kemari/stream/read-orders.h"
#include "migration/kemari/disk/mirror.h"
#include "pipeline.h"

/* The stream thread sends so much before the next capture can be due. */
#define SMALL_BYTES (256 * KiB)

/* A shorter round trip is over before an overlap gains anything. */
#define MIN_TRIP_US 500

/* On a longer one, output does not wait for evenly spread captures. */
#define MAX_TRIP_US 50000

static struct {
    QIOChannel *ioc;
    KemariMessage *queue[KEMARI_MAX_IN_FLIGHT];
    QEMUBH *commit_bh;
    EventNotifier work;         /* wakes the link thread */

    /* Private to the stream thread */
    bool threaded;
    QemuThread thread;
    KemariMessage *next;
    int64_t submitted_us;

    /* These are atomic.  All but the first change with the channel locked. */
    unsigned n_submitted, n_sent, n_acked;
    Stat64 silent_us;           /* since when a reply is due, or 0 */
    Stat64 trip_us;
    int64_t acked_us;

    /* kemari_trigger.lock protects the rest.  A commit also needs the BQL. */
    unsigned n_committed;
    int64_t committed_us;
    GSList *unused;             /* the last one first: its buffers are warm */
    bool awaited;               /* The stream thread waits for a commit. */
    bool ended;
    Error *err;
} pipeline;

static KemariMessage *message(unsigned number)
{
    return pipeline.queue[number % KEMARI_MAX_IN_FLIGHT];
}

static bool has_ended(void)
{
    return qatomic_read(&pipeline.ended);
}

static bool has_unsent(void)
{
    return qatomic_read(&pipeline.n_sent) !=
           qatomic_load_acquire(&pipeline.n_submitted);
}

/* Takes over @err, which may be NULL. */
static void end(Error *err)
{
    WITH_QEMU_LOCK_GUARD(&kemari_trigger.lock) {
        error_propagate(pipeline.ended ? NULL : &pipeline.err, err);
        qatomic_set(&pipeline.ended, true);
        qemu_cond_signal(&kemari_trigger.cond);
    }
    kemari_trigger_request(KEMARI_REASON_INTERVAL);
}

/* Commits the acknowledged messages.  Called with the BQL held. */
static void commit(void *opaque)
{
    while (!has_ended() &&
           pipeline.n_committed != qatomic_load_acquire(&pipeline.n_acked)) {
        KemariMessage *m = message(pipeline.n_committed);

        if (!kemari_message_commit(m)) {
            end(NULL);
        }
        QEMU_LOCK_GUARD(&kemari_trigger.lock);
        pipeline.unused = g_slist_prepend(pipeline.unused, m);
        pipeline.n_committed++;
        pipeline.committed_us = g_get_monotonic_time();
        if (pipeline.awaited) {
            qemu_cond_signal(&kemari_trigger.cond);
        }
    }
}

static void commit_here(void)
{
    kemari_heartbeat_set_due(KEMARI_DUE_COMMIT, g_get_monotonic_time());
    bql_lock();
    commit(NULL);
    bql_unlock();
    kemari_heartbeat_set_due(KEMARI_DUE_COMMIT, INT64_MAX);
}

static void expect_reply(int64_t since_us)
{
    since_us = pipeline.n_acked == pipeline.n_sent ? 0 : since_us;
    stat64_set(&pipeline.silent_us, since_us);
    kemari_channel_expect_input(since_us);
}

/* Divides the wait for the acknowledgement of @m among the causes of delay. */
static void count_wait(KemariMessage *m)
{
    int64_t us = m->acked_us - MAX(m->sent_us, pipeline.acked_us);
    int64_t disk_us = MIN(m->progress.waited_us, us);

    kemari_stats_add_delay(KEMARI_BOTTLENECK_DISK, disk_us);
    kemari_stats_add_delay(KEMARI_BOTTLENECK_LINK, us - disk_us);
    m->own_us = m->acked_us - MAX(m->packed_us, pipeline.acked_us);
    /* If the dictionary had most of it, the time was not that of the link. */
    if (m->wire_bytes >= (m->c.changes.bytes + m->records.data_len) / 4) {
        kemari_mirror_measure(m->wire_bytes, m->own_us - disk_us);
    }
    pipeline.acked_us = m->acked_us;
    stat64_set(&pipeline.trip_us, m->acked_us - m->packed_us);
}

/* Receives one message of the standby.  Called with the channel locked. */
static bool receive(Error **errp)
{
    unsigned n = pipeline.n_acked;
    KemariMessage *m = n == pipeline.n_sent ? NULL : message(n);
    bool acked;

    if (!kemari_message_recv_reply(pipeline.ioc, m, &acked, errp)) {
        return false;
    }
    if (acked) {
        m->acked_us = g_get_monotonic_time();
        count_wait(m);
        qatomic_store_release(&pipeline.n_acked, n + 1);
    }
    expect_reply(g_get_monotonic_time());
    return true;
}

/*
 * Neither the output of one checkpoint nor a mirrored read must wait until the
 * link thread has sent the next checkpoint.
 */
static bool serve_between_batches(bool batch_follows, Error **errp)
{
    while ((pipeline.n_acked != pipeline.n_sent ||
            kemari_orders_digests_due()) &&
           kemari_channel_await_input(pipeline.ioc, NULL, 0)) {
        if (!receive(errp)) {
            return false;
        }
        qemu_bh_schedule(pipeline.commit_bh);
    }
    return !batch_follows || kemari_mirror_send_orders(pipeline.ioc, errp);
}

/* Sends the oldest unsent message.  Called with the channel locked. */
static bool send_next(KemariPauseFunc *pause, Error **errp)
{
    KemariMessage *m = message(pipeline.n_sent);
    int64_t began_us = g_get_monotonic_time(), us, blocked_us, silent_us;
    uint64_t bytes_before = kemari_stats_get_bytes();

    kemari_channel_take_blocked_us();
    if (!kemari_message_send(pipeline.ioc, m, pause, errp)) {
        return false;
    }
    m->wire_bytes = kemari_stats_get_bytes() - bytes_before;
    kemari_mirror_sent(m->read_mark);
    m->sent_us = g_get_monotonic_time();
    us = m->sent_us - began_us;
    blocked_us = MIN(kemari_channel_take_blocked_us(), us);
    kemari_stats_add_delay(KEMARI_BOTTLENECK_LINK, blocked_us);
    kemari_stats_add_delay(KEMARI_BOTTLENECK_MEMORY, us - blocked_us);
    qatomic_set(&pipeline.n_sent, pipeline.n_sent + 1);
    /* An earlier silence goes on, except while the link has taken data. */
    silent_us = stat64_get(&pipeline.silent_us);
    expect_reply(silent_us ? MIN(silent_us + us, m->sent_us) : m->sent_us);
    return true;
}

/* The stream thread may have sent the message meanwhile. */
static bool send_pending(Error **errp)
{
    return kemari_mirror_send_orders(pipeline.ioc, errp) &&
           (!has_unsent() || send_next(serve_between_batches, errp));
}

static bool has_pending(void)
{
    return has_unsent() || kemari_mirror_has_orders();
}

/* Takes one step of the link thread. */
static bool serve(Error **errp)
{
    int64_t timeout_us = kemari_channel_timeout_ms() * 1000LL;
    int64_t now_us = g_get_monotonic_time();
    int64_t end_us = (stat64_get(&pipeline.silent_us) ?: now_us) + timeout_us;
    unsigned acked = qatomic_read(&pipeline.n_acked);
    unsigned digests = kemari_orders_digests_due();
    bool input = kemari_channel_await_input(pipeline.ioc, &pipeline.work,
                                            has_pending() ? 0 : end_us);
    bool ok;

    if (!input && now_us >= end_us) {
        return kemari_channel_time_out(errp);
    }
    if (!input && !has_pending()) {
        return true;
    }
    kemari_heartbeat_lock_channel();
    /* The stream thread may have failed in the middle of a message. */
    ok = !has_ended() && (input ? receive(errp) : send_pending(errp));
    if (input && kemari_orders_digests_due() < digests) {
        kemari_heartbeat_unlock_idle_channel();
    } else {
        kemari_heartbeat_unlock_channel();
    }
    if (acked == qatomic_read(&pipeline.n_acked)) {
        return ok;
    }
    if (has_unsent()) {
        qemu_bh_schedule(pipeline.commit_bh);
    } else {
        commit_here();
    }
    return ok;
}

static void *link_thread(void *opaque)
{
    Error *err = NULL;

    rcu_register_thread();
    while (!has_ended() && serve(&err)) {
        /* Continue until the stream ends. */
    }
    end(err);
    rcu_unregister_thread();
    return NULL;
}

bool kemari_pipeline_open(QIOChannel *ioc, Error **errp)
{
    int ret = event_notifier_init(&pipeline.work, false);

    if (ret < 0) {
        error_setg_errno(errp, -ret, "cannot prepare the link thread");
        return false;
    }
    pipeline.ioc = ioc;
    pipeline.commit_bh = qemu_bh_new(commit, NULL);
    return true;
}

void kemari_pipeline_start(void)
{
    if (!pipeline.threaded) {
        pipeline.threaded = true;
        kemari_mirror_begin(&pipeline.work);
        qemu_thread_create(&pipeline.thread, "mig/src/link", link_thread, NULL,
                           QEMU_THREAD_JOINABLE);
    }
}

void kemari_pipeline_stop(Error **errp)
{
    end(NULL);
    if (pipeline.threaded) {
        event_notifier_set(&pipeline.work);
        qemu_thread_join(&pipeline.thread);
    }
    kemari_mirror_end();
    kemari_channel_expect_input(0);
    error_propagate(errp, g_steal_pointer(&pipeline.err));
}

void kemari_pipeline_close(void)
{
    for (unsigned n = pipeline.n_committed; n != pipeline.n_submitted; n++) {
        kemari_message_free(message(n));
    }
    g_clear_pointer(&pipeline.next, kemari_message_free);
    g_slist_free_full(pipeline.unused, kemari_message_free);
    qemu_bh_delete(pipeline.commit_bh);
    event_notifier_cleanup(&pipeline.work);
    memset(&pipeline, 0, sizeof(pipeline));
}

KemariMessage *kemari_pipeline_next(Error **errp)
{
    WITH_QEMU_LOCK_GUARD(&kemari_trigger.lock) {
        if (pipeline.unused) {
            pipeline.next = pipeline.unused->data;
            pipeline.unused = g_slist_remove(pipeline.unused, pipeline.next);
        }
    }
    pipeline.next = pipeline.next ?: kemari_message_new(errp);
    return pipeline.next;
}

bool kemari_pipeline_submit(KemariMessage *m)
{
    unsigned n = pipeline.n_submitted;
    bool here = !pipeline.threaded ||
                (qatomic_read(&pipeline.n_acked) == n &&
                 m->c.changes.bytes + m->records.data_len <= SMALL_BYTES);
    Error *err = NULL;

    pipeline.submitted_us = m->packed_us = g_get_monotonic_time();
    pipeline.queue[n % KEMARI_MAX_IN_FLIGHT] = g_steal_pointer(&pipeline.next);
    if (!here) {
        qatomic_store_release(&pipeline.n_submitted, n + 1);
        event_notifier_set(&pipeline.work);
        return !has_ended();
    }
    kemari_heartbeat_lock_channel();
    qatomic_store_release(&pipeline.n_submitted, n + 1);
    if (!has_ended() && !send_next(NULL, &err)) {
        end(err);
    }
    kemari_heartbeat_unlock_channel();
    return !has_ended();
}

/* Without the link thread, at most one message is in flight. */
static void complete_here(void)
{
    Error *err = NULL;

    kemari_heartbeat_lock_channel();
    while (!has_ended() && pipeline.n_acked != pipeline.n_submitted) {
        if (!receive(&err)) {
            end(err);
        }
    }
    kemari_heartbeat_unlock_channel();
    commit_here();
}

/* Waits for all commits, or from @turn_us on only for room in the pipeline. */
static bool wait_for_commits(int64_t turn_us)
{
    unsigned n;

    QEMU_LOCK_GUARD(&kemari_trigger.lock);
    pipeline.awaited = true;
    while (!pipeline.ended &&
           (n = pipeline.n_submitted - pipeline.n_committed) &&
           kemari_trigger_sleep(n < kemari_settings->max_in_flight ?
                                turn_us : INT64_MAX)) {
        /* Look again. */
    }
    pipeline.awaited = false;
    return !pipeline.ended;
}

bool kemari_pipeline_drain(void)
{
    if (!pipeline.threaded && pipeline.n_acked != pipeline.n_submitted) {
        complete_here();
    }
    return wait_for_commits(INT64_MAX);
}

bool kemari_pipeline_wait_turn(int64_t freeze_us)
{
    int64_t trip_us = MIN(kemari_pipeline_trip_us(), MAX_TRIP_US);
    int64_t worth_us = MAX(2 * freeze_us, MIN_TRIP_US);

    /* The next checkpoint should not have to be sent in parts. */
    if (kemari_batch_room() * KEMARI_BATCH_SIZE <
        kemari_settings->staging / 4 * 3) {
        return kemari_pipeline_drain();
    }
    /*
     * A freeze delays the commit of the previous checkpoint.  If that is near,
     * wait for it, unless it is late.  Otherwise spread the captures evenly.
     */
    return wait_for_commits(pipeline.submitted_us +
                            (trip_us < worth_us ?
                                 2 * worth_us :
                                 trip_us / kemari_settings->max_in_flight));
}

int64_t kemari_pipeline_idle_since_us(void)
{
    QEMU_LOCK_GUARD(&kemari_trigger.lock);
    return pipeline.n_committed == pipeline.n_submitted ?
               pipeline.committed_us : 0;
}

int64_t kemari_pipeline_trip_us(void)
{
    return stat64_get(&pipeline.trip_us);
}
