/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_LOOP_H
#define KMR_COMMON_LOOP_H

/*
 * The process's event loop: libqb's main loop plus an event queue.
 *
 * A source callback is code that first learns of an event, such as a library's
 * callback or the reader of a descriptor. Source callbacks and other threads
 * only post a work item to the queue. The loop runs the items one at a time, in
 * order. A handler may therefore close or free the source of its own event.
 * Timers and signals also go through the queue.
 *
 * Unless noted otherwise, only the loop's thread may call these functions.
 * Timers and watches abort the process if memory or descriptors run out.
 */

#include <stdbool.h>
#include <stdint.h>

#include <glib.h>
#include <qb/qbloop.h>

/* Returns libqb's loop, and creates it on the first call. */
qb_loop_t *kmr_loop(void);

/* Runs the loop until kmr_loop_stop() is called. */
void kmr_loop_run(void);

/* Makes kmr_loop_run() return. Queued work items wait for the next run. */
void kmr_loop_stop(void);

/* Returns true if the loop is running, but no work item is being handled. */
bool kmr_loop_in_source_callback(void);

/* Queues a call of `handler`. The loop takes ownership of `payload` (may be
 * NULL) and frees it with g_free() afterwards. Any thread may call this. */
void kmr_loop_post(void *owner, void (*handler)(void *owner, void *payload),
                   void *payload);

/* Discards all queued work items of `owner`. */
void kmr_loop_cancel(const void *owner);

/* A one-shot timer. It must start out zeroed, and must not move while armed. */
struct kmr_timer {
    uint64_t due_ms; /* 0 while the timer is not armed */
    uint64_t expiry_us;
    GSequenceIter *position;
    void (*fn)(void *data);
    void *data;
};

/* Arms or re-arms the timer to call `fn` after `ms`. With 0, the call follows
 * the work items that are already queued. */
void kmr_timer_start(struct kmr_timer *timer, uint64_t ms, void (*fn)(void *),
                     void *data);

/* Arms the timer for the time `due_ms` of kmr_now_ms(), or stops it if `due_ms`
 * is 0. `min_delay_ms` keeps a past deadline from causing a busy loop. */
void kmr_timer_start_at(struct kmr_timer *timer, uint64_t due_ms,
                        uint64_t min_delay_ms, void (*fn)(void *), void *data);

/* Disarms the timer. `fn` is not called, even if the timer has expired. */
void kmr_timer_stop(struct kmr_timer *timer);

/* A descriptor watch. It must start out zeroed, and must not move while on. */
struct kmr_watch {
    int fd;
    bool on, once;
    bool broken; /* The descriptor has reported an error or a hang-up. */
    void (*fn)(void *data);
    void *data;
};

/* Calls `fn` as a source callback whenever `fd` is readable or broken. */
void kmr_watch_start(struct kmr_watch *watch, int fd, void (*fn)(void *),
                     void *data);

/* Calls `fn` once, from the event queue, when `fd` is readable or broken. */
void kmr_watch_once(struct kmr_watch *watch, int fd, void (*fn)(void *),
                    void *data);

/* Stops the watch and cancels a queued call. Call this before closing `fd`. */
void kmr_watch_stop(struct kmr_watch *watch);

/* Calls `fn` from the event queue whenever the signal `number` arrives. */
void kmr_loop_on_signal(int number, void (*fn)(int number, void *data),
                        void *data);

/* Starts a detached thread that gets only fatal signals; 0 or -errno. */
int kmr_loop_thread(void *(*run)(void *), void *data);

#endif
