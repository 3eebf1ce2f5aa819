/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Adds an event queue, timers, watches and signals to libqb's main loop. */
#include "common/loop.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/timerfd.h>

#include <glib.h>

#include "common/clock.h"
#include "common/crash.h"

struct work_item {
    void *owner, *payload;
    void (*handler)(void *owner, void *payload);
};

static qb_loop_t *loop;
static bool running, dispatching;
static GMutex lock; /* protects `queue` */
static GQueue queue;
static int wakeup_fd; /* an eventfd that counts new work items */

/* libqb's timers would spin during their last millisecond. */
static GSequence *timers; /* the armed timers, the earliest first */
static int timer_fd;      /* expires no later than the first of them */

static int32_t expire_timers(int32_t fd, int32_t events, void *unused);

/* Aborts unless `ok`. A lost event or timer would stall a VM forever, whereas a
 * restarted kemarid adopts the running VMs. */
static void require(bool ok, const char *what)
{
    if (!ok) {
        g_error("cannot create %s: out of memory or file descriptors", what);
    }
}

/* Runs the queued work items. Items posted meanwhile wait for the next
 * iteration, so that descriptors are not starved. */
static int32_t dispatch_queue(int32_t fd, int32_t events, void *unused)
{
    eventfd_t count = 0;

    (void)events;
    (void)unused;
    eventfd_read(fd, &count);
    dispatching = true;
    for (; count > 0 && running; count--) {
        g_autofree struct work_item *next = NULL;

        g_mutex_lock(&lock);
        next = g_queue_pop_head(&queue);
        g_mutex_unlock(&lock);
        if (next) {
            next->handler(next->owner, next->payload);
            g_free(next->payload);
        }
    }
    dispatching = false;
    if (count > 0) {
        eventfd_write(fd, count); /* Keep the rest for the next run. */
    }
    return 0;
}

qb_loop_t *kmr_loop(void)
{
    if (g_once_init_enter(&loop)) {
        qb_loop_t *created = qb_loop_create();

        wakeup_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
        require(created && qb_loop_poll_add(created, QB_LOOP_HIGH, wakeup_fd,
                                            POLLIN, NULL, dispatch_queue) == 0,
                "the event loop");
        timers = g_sequence_new(NULL);
        timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK | TFD_CLOEXEC);
        require(qb_loop_poll_add(created, QB_LOOP_HIGH, timer_fd, POLLIN, NULL,
                                 expire_timers) == 0,
                "a timer");
        g_once_init_leave(&loop, created);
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
    return running && !dispatching;
}

void kmr_loop_post(void *owner, void (*handler)(void *owner, void *payload),
                   void *payload)
{
    struct work_item item = { owner, payload, handler };

    kmr_loop(); /* This creates wakeup_fd. */
    g_mutex_lock(&lock);
    g_queue_push_tail(&queue, g_memdup2(&item, sizeof(item)));
    g_mutex_unlock(&lock);
    eventfd_write(wakeup_fd, 1);
}

void kmr_loop_cancel(const void *owner)
{
    g_mutex_lock(&lock);
    for (GList *at = queue.head, *next; at; at = next) {
        struct work_item *item = at->data;

        next = at->next;
        if (item->owner == owner) {
            g_free(item->payload);
            g_free(item);
            g_queue_delete_link(&queue, at);
        }
    }
    g_mutex_unlock(&lock);
}

/* ---- Timers and watches ---- */

/*
 * A timer or watch posts work items with the address of its `fn` as the owner.
 * Its own address may equal that of an enclosing struct, which may own other
 * work items.
 */
#define CONTAINER_OF_FN(type, owner) \
    ((type *)((char *)(owner)-offsetof(type, fn)))

static void handle_timer(void *owner, void *payload)
{
    struct kmr_timer *timer = CONTAINER_OF_FN(struct kmr_timer, owner);

    (void)payload;
    timer->due_ms = 0;
    timer->fn(timer->data);
}

/* Makes `timer_fd` readable after `us`, and not before. 0 means never. */
static void set_timer_fd(uint64_t us)
{
    struct itimerspec spec = {
        .it_value.tv_sec = (time_t)(us / G_USEC_PER_SEC),
        .it_value.tv_nsec = (long)(us % G_USEC_PER_SEC) * 1000,
    };

    require(timerfd_settime(timer_fd, 0, &spec, NULL) == 0, "a timer");
}

static int32_t expire_timers(int32_t fd, int32_t events, void *unused)
{
    uint64_t now_us = kmr_now_us(), next_us = 0;

    (void)fd;
    (void)events;
    (void)unused;
    while (next_us == 0 && !g_sequence_is_empty(timers)) {
        struct kmr_timer *timer =
            g_sequence_get(g_sequence_get_begin_iter(timers));

        if (timer->expiry_us > now_us) {
            next_us = timer->expiry_us - now_us;
        } else {
            g_clear_pointer(&timer->position, g_sequence_remove);
            kmr_loop_post(&timer->fn, handle_timer, NULL);
        }
    }
    set_timer_fd(next_us);
    return 0;
}

void kmr_timer_stop(struct kmr_timer *timer)
{
    /* A timer is either in `timers`, or expired and in the event queue. */
    if (timer->position) {
        g_clear_pointer(&timer->position, g_sequence_remove);
    } else if (timer->due_ms) {
        kmr_loop_cancel(&timer->fn);
    }
    timer->due_ms = 0;
}

static int by_expiry(const void *a, const void *b, void *unused)
{
    const struct kmr_timer *x = a, *y = b;

    (void)unused;
    return (x->expiry_us > y->expiry_us) - (x->expiry_us < y->expiry_us);
}

void kmr_timer_start(struct kmr_timer *timer, uint64_t ms, void (*fn)(void *),
                     void *data)
{
    uint64_t expiry_us = kmr_now_us() + ms * 1000;

    kmr_timer_stop(timer);
    *timer = (struct kmr_timer){ expiry_us / 1000, expiry_us, NULL, fn, data };
    if (ms == 0) {
        kmr_loop_post(&timer->fn, handle_timer, NULL);
        return;
    }
    kmr_loop(); /* This creates `timers`. */
    timer->position = g_sequence_insert_sorted(timers, timer, by_expiry, NULL);
    if (g_sequence_iter_is_begin(timer->position)) {
        set_timer_fd(ms * 1000);
    }
}

void kmr_timer_start_at(struct kmr_timer *timer, uint64_t due_ms,
                        uint64_t min_delay_ms, void (*fn)(void *), void *data)
{
    uint64_t now_ms = kmr_now_ms();

    if (due_ms == 0) {
        kmr_timer_stop(timer);
    } else if (due_ms != timer->due_ms) {
        kmr_timer_start(timer, MAX(due_ms, now_ms + min_delay_ms) - now_ms, fn,
                        data);
        /* Keep the requested time, so that a repeated call changes nothing. */
        timer->due_ms = due_ms;
    }
}

static void handle_watch(void *owner, void *payload)
{
    struct kmr_watch *watch = CONTAINER_OF_FN(struct kmr_watch, owner);

    (void)payload;
    watch->fn(watch->data);
}

/* This must not return -1: libqb would leave the descriptor in its epoll set,
 * and sleep for 100 ms on each of its events. */
static int32_t on_ready(int32_t fd, int32_t events, void *data)
{
    struct kmr_watch *watch = data;

    (void)fd;
    watch->broken = events & (POLLERR | POLLHUP | POLLNVAL);
    if (watch->once) {
        kmr_watch_stop(watch);
        kmr_loop_post(&watch->fn, handle_watch, NULL);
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
    require(qb_loop_poll_add(kmr_loop(), QB_LOOP_HIGH, fd, POLLIN, watch,
                             on_ready) == 0,
            "a descriptor watch");
}

void kmr_watch_once(struct kmr_watch *watch, int fd, void (*fn)(void *),
                    void *data)
{
    kmr_watch_start(watch, fd, fn, data);
    watch->once = true;
}

/* ---- Signals and threads ---- */

static void (*signal_handlers[NSIG])(int number, void *data);

static void handle_signal(void *data, void *payload)
{
    int32_t number = *(int32_t *)payload;

    signal_handlers[number](number, data);
}

static int32_t on_signal(int32_t number, void *data)
{
    kmr_loop_post(data, handle_signal, g_memdup2(&number, sizeof(number)));
    return 0;
}

void kmr_loop_on_signal(int number, void (*fn)(int number, void *data),
                        void *data)
{
    signal_handlers[number] = fn;
    qb_loop_signal_add(kmr_loop(), QB_LOOP_HIGH, number, data, on_signal, NULL);
}

struct thread_start {
    void *(*run)(void *);
    void *data;
};

static void *start_thread(void *data)
{
    struct thread_start start = *(struct thread_start *)data;

    g_free(data);
    kmr_crash_prepare_thread();
    return start.run(start.data);
}

int kmr_loop_thread(void *(*run)(void *), void *data)
{
    struct thread_start *start = g_new(struct thread_start, 1);
    sigset_t all, old;
    pthread_t thread;
    int err;

    *start = (struct thread_start){ run, data };
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    err = pthread_create(&thread, NULL, start_thread, start);
    pthread_sigmask(SIG_SETMASK, &old, NULL);
    if (err) {
        g_free(start);
        return -err;
    }
    return -pthread_detach(thread);
}
