/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The event loop over libqb's: the inbox, timers, descriptors and signals. */
#include "common/loop.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <sys/eventfd.h>

#include <glib.h>
#include <qb/qbdefs.h>

#include "common/clock.h"

struct envelope {
    void *owner, *letter;
    void (*take)(void *owner, void *letter);
};

static qb_loop_t *loop;
static bool running, taking;
static GMutex lock; /* for `inbox` */
static GQueue inbox;
static int bell; /* an eventfd: it counts the new letters */

/* Without an event or a deadline a pair would wait for ever. So we end, as
 * without memory, and the next kemarid adopts the pair. */
static void need(bool done, const char *what)
{
    if (!done) {
        g_error("no memory or descriptor left for %s", what);
    }
}

/* Letters that come meanwhile wait until the descriptors had their turn. */
static int32_t take_letters(int32_t fd, int32_t events, void *unused)
{
    eventfd_t count = 0;

    (void)events;
    (void)unused;
    eventfd_read(fd, &count);
    taking = true;
    for (; count > 0 && running; count--) {
        g_autofree struct envelope *next = NULL;

        g_mutex_lock(&lock);
        next = g_queue_pop_head(&inbox);
        g_mutex_unlock(&lock);
        if (next) {
            next->take(next->owner, next->letter);
            g_free(next->letter);
        }
    }
    taking = false;
    if (count > 0) {
        eventfd_write(fd, count); /* stopped: they wait for the next run */
    }
    return 0;
}

qb_loop_t *kmr_loop(void)
{
    if (g_once_init_enter(&loop)) {
        qb_loop_t *made = qb_loop_create();

        bell = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
        need(made && qb_loop_poll_add(made, QB_LOOP_HIGH, bell, POLLIN, NULL,
                                      take_letters) == 0,
             "the loop");
        g_once_init_leave(&loop, made);
    }
    return loop;
}

void kmr_loop_run(void)
{
    running = true;
    qb_loop_run(kmr_loop());
}

void kmr_loop_stop(void)
{
    running = false;
    qb_loop_stop(kmr_loop());
}

bool kmr_loop_in_source_callback(void)
{
    return running && !taking;
}

void kmr_loop_post(void *owner, void (*take)(void *owner, void *letter),
                   void *letter)
{
    struct envelope envelope = { owner, letter, take };

    kmr_loop(); /* it makes the bell */
    g_mutex_lock(&lock);
    g_queue_push_tail(&inbox, g_memdup2(&envelope, sizeof(envelope)));
    g_mutex_unlock(&lock);
    eventfd_write(bell, 1);
}

void kmr_loop_cancel(const void *owner)
{
    g_mutex_lock(&lock);
    for (GList *at = inbox.head, *next; at; at = next) {
        struct envelope *envelope = at->data;

        next = at->next;
        if (envelope->owner == owner) {
            g_free(envelope->letter);
            g_free(envelope);
            g_queue_delete_link(&inbox, at);
        }
    }
    g_mutex_unlock(&lock);
}

/* ---- timers and watches ---- */

/* Their letters belong to their member `fn`. A struct that begins with a timer
 * has the timer's address, and may have letters of its own. */
#define OF_FN(type, owner) ((type *)((char *)(owner)-offsetof(type, fn)))

static void take_timer(void *owner, void *letter)
{
    struct kmr_timer *timer = OF_FN(struct kmr_timer, owner);

    (void)letter;
    timer->due_ms = 0;
    timer->fn(timer->data);
}

static void on_timer(void *data)
{
    struct kmr_timer *timer = data;

    timer->handle = 0;
    kmr_loop_post(&timer->fn, take_timer, NULL);
}

void kmr_timer_stop(struct kmr_timer *timer)
{
    if (timer->handle) {
        qb_loop_timer_del(kmr_loop(), timer->handle);
    } else if (timer->due_ms) {
        kmr_loop_cancel(&timer->fn);
    }
    timer->handle = timer->due_ms = 0;
}

void kmr_timer_start(struct kmr_timer *timer, uint64_t ms, void (*fn)(void *),
                     void *data)
{
    kmr_timer_stop(timer);
    *timer = (struct kmr_timer){ kmr_now_ms() + ms, 0, fn, data };
    if (ms == 0) {
        on_timer(timer);
        return;
    }
    need(qb_loop_timer_add(kmr_loop(), QB_LOOP_HIGH, ms * QB_TIME_NS_IN_MSEC,
                           timer, on_timer, &timer->handle) == 0,
         "a timer");
}

void kmr_timer_start_at(struct kmr_timer *timer, uint64_t due_ms,
                        uint64_t least_ms, void (*fn)(void *), void *data)
{
    uint64_t now_ms = kmr_now_ms();

    if (due_ms == 0) {
        kmr_timer_stop(timer);
    } else if (due_ms != timer->due_ms) {
        kmr_timer_start(timer, MAX(due_ms, now_ms + least_ms) - now_ms, fn,
                        data);
        timer->due_ms = due_ms;
    }
}

static void take_watch(void *owner, void *letter)
{
    struct kmr_watch *watch = OF_FN(struct kmr_watch, owner);

    (void)letter;
    watch->fn(watch->data);
}

/* Never returns -1: libqb would leave the descriptor in its epoll set, and
 * sleep 100 ms each time it hears of it. */
static int32_t on_ready(int32_t fd, int32_t events, void *data)
{
    struct kmr_watch *watch = data;

    (void)fd;
    watch->broken = events & (POLLERR | POLLHUP | POLLNVAL);
    if (watch->once) {
        kmr_watch_stop(watch);
        kmr_loop_post(&watch->fn, take_watch, NULL);
    } else {
        watch->fn(watch->data);
    }
    return 0;
}

void kmr_watch_stop(struct kmr_watch *watch)
{
    if (watch->on) {
        qb_loop_poll_del(kmr_loop(), watch->fd);
    }
    kmr_loop_cancel(&watch->fn);
    watch->on = false;
}

void kmr_watch_start(struct kmr_watch *watch, int fd, void (*fn)(void *),
                     void *data)
{
    kmr_watch_stop(watch);
    *watch = (struct kmr_watch){ .fd = fd, .on = true, .fn = fn, .data = data };
    need(qb_loop_poll_add(kmr_loop(), QB_LOOP_HIGH, fd, POLLIN, watch,
                          on_ready) == 0,
         "a watch");
}

void kmr_watch_once(struct kmr_watch *watch, int fd, void (*fn)(void *),
                    void *data)
{
    kmr_watch_start(watch, fd, fn, data);
    watch->once = true;
}

/* ---- signals and threads ---- */

static void (*handlers[NSIG])(int number, void *data);

static void take_signal(void *data, void *letter)
{
    int32_t number = *(int32_t *)letter;

    handlers[number](number, data);
}

static int32_t on_signal(int32_t number, void *data)
{
    kmr_loop_post(data, take_signal, g_memdup2(&number, sizeof(number)));
    return 0;
}

void kmr_loop_on_signal(int number, void (*fn)(int number, void *data),
                        void *data)
{
    handlers[number] = fn;
    qb_loop_signal_add(kmr_loop(), QB_LOOP_HIGH, number, data, on_signal, NULL);
}

int kmr_loop_thread(void *(*run)(void *), void *data)
{
    sigset_t all, old;
    pthread_t thread;
    int err;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    err = pthread_create(&thread, NULL, run, data);
    pthread_sigmask(SIG_SETMASK, &old, NULL);
    return err ? -err : -pthread_detach(thread);
}
