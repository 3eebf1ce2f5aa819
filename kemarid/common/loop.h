/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_LOOP_H
#define KMR_COMMON_LOOP_H

/*
 * The process's event loop, and its inbox.
 *
 * The "edge" is whatever hears of something first: a library's callback, a
 * descriptor's reader, a thread. It only leaves a letter in the inbox. The loop
 * takes the letters one at a time, in their order. So what a letter does may
 * close or free its sender. Timers and signals come by the inbox, too.
 */

#include <stdbool.h>
#include <stdint.h>

#include <qb/qbloop.h>

qb_loop_t *kmr_loop(void); /* made at the first call */
void kmr_loop_run(void);   /* until kmr_loop_stop() */
void kmr_loop_stop(void);
bool kmr_loop_in_source_callback(
    void); /* it runs, and is not taking a letter */

/* The loop will call `take`, and then g_free(letter). For any thread. */
void kmr_loop_post(void *owner, void (*take)(void *owner, void *letter),
                   void *letter);
void kmr_loop_cancel(const void *owner); /* drops its letters */

/* A timer or a watch is all zero at first. It must not move while it runs.
 * After a stop its `fn` is not called, even if it was due. */
struct kmr_timer {
    uint64_t due_ms; /* 0: it does not run */
    qb_loop_timer_handle handle;
    void (*fn)(void *data);
    void *data;
};

/* Calls `fn` once, in `ms`; 0: after the letters that wait now. A timer that
 * runs begins anew. */
void kmr_timer_start(struct kmr_timer *timer, uint64_t ms, void (*fn)(void *),
                     void *data);
/* The same for a deadline (0: none), but not sooner than in `least_ms`: a
 * deadline in the past must not make a busy loop. */
void kmr_timer_start_at(struct kmr_timer *timer, uint64_t due_ms,
                        uint64_t least_ms, void (*fn)(void *), void *data);
void kmr_timer_stop(struct kmr_timer *timer);

struct kmr_watch {
    int fd;
    bool on, once;
    bool broken; /* the descriptor has reported an error or a hang-up */
    void (*fn)(void *data);
    void *data;
};

/* Calls `fn` at the edge, whenever `fd` is readable or broken. */
void kmr_watch_start(struct kmr_watch *watch, int fd, void (*fn)(void *),
                     void *data);
/* The same, but only once, and by the inbox. */
void kmr_watch_once(struct kmr_watch *watch, int fd, void (*fn)(void *),
                    void *data);
void kmr_watch_stop(struct kmr_watch *watch); /* before `fd` is closed */

/* From now on this signal calls `fn`. */
void kmr_loop_on_signal(int number, void (*fn)(int number, void *data),
                        void *data);

/* Starts a thread that gets no signals, and that nobody joins. 0 or -errno. */
int kmr_loop_thread(void *(*run)(void *), void *data);

#endif
