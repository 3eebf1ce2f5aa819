/*
 * Kemari: the primary's heartbeat thread
 *
 * A checkpoint needs the BQL, whose holder may be blocked on storage, for
 * example in a disk reset during a multipath failover.  That can outlast the
 * stream's timeout, although QEMU will recover.  So a thread that needs no BQL
 * sends heartbeats whenever the stream is idle.  They report how long the next
 * checkpoint is overdue, and the standby applies busy-timeout-ms to that.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <poll.h>
#include "qapi/error.h"
#include "qemu/event_notifier.h"
#include "qemu/stats64.h"
#include "qemu/thread.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/trigger.h"
#include "channel.h"
#include "heartbeat.h"
#include "stream.h"

static struct {
    /* @lock protects the channel and @last_used_us. */
    QemuMutex lock;
    int64_t last_used_us;

    QemuThread thread;
    EventNotifier stop;
    QIOChannel *ioc;
    bool suppressed;            /* atomic */
    Stat64 due_us[KEMARI_DUE__MAX]; /* see kemari_heartbeat_set_due() */
} heartbeat;

static void __attribute__((constructor)) kemari_heartbeat_init(void)
{
    qemu_mutex_init(&heartbeat.lock);
}

unsigned kemari_heartbeat_period_ms(void)
{
    return kemari_settings->timeout_ms / KEMARI_HEARTBEATS_PER_TIMEOUT;
}

/*
 * Sleeps for heartbeat-ms, which is at most one period.  Returns false if the
 * thread must exit.
 */
static bool kemari_heartbeat_wait(void)
{
    struct pollfd fds[] = {
        { .fd = kemari_channel_fd(heartbeat.ioc), .events = POLLRDHUP },
        { .fd = event_notifier_get_fd(&heartbeat.stop), .events = POLLIN },
    };

    if (poll(fds, ARRAY_SIZE(fds), kemari_settings->heartbeat_ms) <= 0) {
        return true;
    }
    if (fds[0].revents) {
        /*
         * The peer has closed.  Request a checkpoint, so that the idle stream
         * thread, which sends the checkpoints, notices it.
         */
        kemari_trigger_request(KEMARI_REASON_INTERVAL);
    }
    return false;
}

static void *kemari_heartbeat_thread(void *opaque)
{
    unsigned period_ms = kemari_heartbeat_period_ms();

    while (kemari_heartbeat_wait()) {
        int64_t now_us, ms;

        if (qemu_mutex_trylock(&heartbeat.lock)) {
            continue; /* Another thread is using the channel. */
        }
        now_us = g_get_monotonic_time();
        ms = (now_us - heartbeat.last_used_us) / 1000;
        if (ms >= kemari_settings->heartbeat_ms &&
            !qatomic_read(&heartbeat.suppressed)) {
            /*
             * Report how long the stream has been idle with a checkpoint due.
             * A delay of less than one period is reported as 0, not blocked.
             */
            int64_t due_us =
                MIN(stat64_get(&heartbeat.due_us[KEMARI_DUE_CAPTURE]),
                    stat64_get(&heartbeat.due_us[KEMARI_DUE_COMMIT]));

            ms = MIN(ms, (now_us - due_us) / 1000);
            if (!kemari_stream_send_heartbeat(heartbeat.ioc,
                                              KEMARI_ROLE_PRIMARY,
                                              ms < period_ms ? 0 : ms, NULL)) {
                /* A partial message would corrupt the stream. */
                qio_channel_shutdown(heartbeat.ioc, QIO_CHANNEL_SHUTDOWN_BOTH,
                                     NULL);
            }
        }
        qemu_mutex_unlock(&heartbeat.lock);
    }
    return NULL;
}

bool kemari_heartbeat_start(QIOChannel *ioc, Error **errp)
{
    int ret = event_notifier_init(&heartbeat.stop, false);

    if (ret < 0) {
        error_setg_errno(errp, -ret, "cannot start the heartbeat thread");
        return false;
    }
    heartbeat.ioc = ioc;
    heartbeat.suppressed = false;
    kemari_heartbeat_set_due(KEMARI_DUE_CAPTURE, INT64_MAX);
    kemari_heartbeat_set_due(KEMARI_DUE_COMMIT, INT64_MAX);
    heartbeat.last_used_us = g_get_monotonic_time();
    qemu_thread_create(&heartbeat.thread, "mig/src/alive",
                       kemari_heartbeat_thread, NULL, QEMU_THREAD_JOINABLE);
    return true;
}

void kemari_heartbeat_stop(void)
{
    event_notifier_set(&heartbeat.stop);
    qemu_thread_join(&heartbeat.thread);
    event_notifier_cleanup(&heartbeat.stop);
}

void kemari_heartbeat_set_due(KemariDue step, int64_t due_us)
{
    stat64_set(&heartbeat.due_us[step], due_us);
}

void kemari_heartbeat_suppress(bool suppressed)
{
    qatomic_set(&heartbeat.suppressed, suppressed);
}

void kemari_heartbeat_lock_channel(void)
{
    qemu_mutex_lock(&heartbeat.lock);
}

void kemari_heartbeat_unlock_channel(void)
{
    heartbeat.last_used_us = g_get_monotonic_time();
    kemari_heartbeat_unlock_idle_channel();
}

void kemari_heartbeat_unlock_idle_channel(void)
{
    qemu_mutex_unlock(&heartbeat.lock);
}
