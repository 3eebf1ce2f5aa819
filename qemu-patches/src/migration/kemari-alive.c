/*
 * Kemari: a sign of life while the main loop is busy
 *
 * Each checkpoint needs the BQL.  Who has it may have to wait for storage: a
 * guest resets a disk, or a monitor stops the VM, while a path fails over.
 * That takes longer than a peer may be silent for, and is no reason to give up
 * a QEMU that goes on by itself.  So a thread that needs no BQL says for how
 * long this has been so, whenever the one that takes the checkpoints has
 * nothing to say, and the standby has a limit of its own for it.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <poll.h>
#include "kemari.h"
#include "qapi/error.h"
#include "qemu/event_notifier.h"
#include "qemu/thread.h"

static struct {
    /* Who has it may use the channel; it protects spoke_us, too. */
    QemuMutex lock;
    int64_t spoke_us;

    QemuThread thread;
    EventNotifier end;
    QIOChannel *ioc;
    bool silent;                /* the standby is to miss us; by qatomic */
    Stat64 due_us;              /* see kemari_alive_due() */
} alive;

static void __attribute__((constructor)) kemari_alive_init(void)
{
    qemu_mutex_init(&alive.lock);
}

unsigned kemari_alive_period_ms(void)
{
    return kemari.timeout_ms / 4;
}

/* For one beat.  False if this thread is to end, or the stream has ended. */
static bool kemari_alive_wait(void)
{
    struct pollfd fds[] = {
        { .fd = kemari_channel_fd(alive.ioc), .events = POLLRDHUP },
        { .fd = event_notifier_get_fd(&alive.end), .events = POLLIN },
    };

    if (poll(fds, ARRAY_SIZE(fds), kemari.beat_ms) <= 0) {
        return true;
    }
    if (fds[0].revents) {
        /* a primary that rests would not notice it */
        kemari_kick(KEMARI_REASON_INTERVAL);
    }
    return false;
}

static void *kemari_alive_thread(void *opaque)
{
    unsigned period_ms = kemari_alive_period_ms();

    while (kemari_alive_wait()) {
        int64_t now_us, ms;

        if (qemu_mutex_trylock(&alive.lock)) {
            continue; /* in the middle of a checkpoint */
        }
        now_us = g_get_monotonic_time();
        ms = (now_us - alive.spoke_us) / 1000;
        if (ms >= kemari.beat_ms && !qatomic_read(&alive.silent)) {
            ms = MIN(ms, (now_us - (int64_t)stat64_get(&alive.due_us)) / 1000);
            if (!kemari_send_busy(alive.ioc, KEMARI_ROLE_PRIMARY,
                                  ms < period_ms ? 0 : ms, NULL)) {
                /* half of it may be out: no checkpoint can follow */
                qio_channel_shutdown(alive.ioc, QIO_CHANNEL_SHUTDOWN_BOTH,
                                     NULL);
            }
        }
        qemu_mutex_unlock(&alive.lock);
    }
    return NULL;
}

bool kemari_alive_begin(QIOChannel *ioc, Error **errp)
{
    int ret = event_notifier_init(&alive.end, false);

    if (ret < 0) {
        error_setg_errno(errp, -ret, "preparing the signs of life");
        return false;
    }
    alive.ioc = ioc;
    alive.silent = false;
    alive.spoke_us = g_get_monotonic_time();
    qemu_thread_create(&alive.thread, "mig/src/alive", kemari_alive_thread,
                       NULL, QEMU_THREAD_JOINABLE);
    return true;
}

void kemari_alive_end(void)
{
    event_notifier_set(&alive.end);
    qemu_thread_join(&alive.thread);
    event_notifier_cleanup(&alive.end);
}

/* No checkpoint is due before @due_us.  So that time does not count as busy. */
void kemari_alive_due(int64_t due_us)
{
    stat64_set(&alive.due_us, due_us);
}

void kemari_alive_silence(bool silent)
{
    qatomic_set(&alive.silent, silent);
}

void kemari_channel_take(void)
{
    qemu_mutex_lock(&alive.lock);
}

void kemari_channel_give(void)
{
    alive.spoke_us = g_get_monotonic_time();
    qemu_mutex_unlock(&alive.lock);
}
