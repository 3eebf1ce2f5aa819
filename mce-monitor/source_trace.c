/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads the kernel's tracepoints through our own tracefs instance. */
#include "mce-monitor/source_trace.h"
#include "common/clock.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#include <glib.h>
#include <qb/qbdefs.h>
#include <qb/qblog.h>
#include <tracefs.h>

#include "common/loop.h"

#define WINDOW_MS 100

struct kmr_trace {
    kmr_trace_parser_cb cb;
    void *user;
    struct tracefs_instance *instance;
    struct kmr_trace_parser *pages; /* the parser of ring buffer pages */
    uint8_t *buf;
    const char *error[KMR_HW_TRACEPOINTS];
    unsigned cpus;
    int *fds;   /* each CPU's trace_pipe_raw, or -1 */
    bool storm; /* `fds` are polled by the timer, not by the event loop. */
    /* This timerfd is used because libqb's timers spin for their last ms. */
    int tick;
    uint64_t window_ms; /* when the count in `wakes` began */
    unsigned wakes;
};

static void fail_all_events(struct kmr_trace *trace, const char *why)
{
    for (unsigned event = 0; event < KMR_HW_TRACEPOINTS; event++) {
        trace->error[event] = why;
    }
}

/* Reads up to KMR_TRACE_TURN_PAGES pages of one CPU. Returns their number. */
static unsigned drain(struct kmr_trace *trace, int fd)
{
    unsigned pages = 0;
    ssize_t got;

    while (pages < KMR_TRACE_TURN_PAGES &&
           (got = read(fd, trace->buf,
                       kmr_trace_parser_page_size(trace->pages))) > 0) {
        kmr_trace_parser_read(trace->pages, trace->buf, (size_t)got, trace->cb,
                              trace->user);
        pages++;
    }
    return pages;
}

static int32_t on_readable(int32_t fd, int32_t events, void *data);

static void watch(struct kmr_trace *trace, bool on)
{
    for (unsigned cpu = 0; cpu < trace->cpus; cpu++) {
        if (trace->fds[cpu] >= 0 && on) {
            qb_loop_poll_add(kmr_loop(), QB_LOOP_HIGH, trace->fds[cpu], POLLIN,
                             trace, on_readable);
        } else if (trace->fds[cpu] >= 0) {
            qb_loop_poll_del(kmr_loop(), trace->fds[cpu]);
        }
    }
}

static void set_tick(const struct kmr_trace *trace, unsigned every_ms)
{
    struct itimerspec spec = { 0 };

    spec.it_value.tv_nsec = spec.it_interval.tv_nsec = every_ms * 1000000L;
    timerfd_settime(trace->tick, 0, &spec, NULL);
}

/* Polls all CPUs during an error storm, which ends when none has data. */
static int32_t on_tick(int32_t fd, int32_t events, void *data)
{
    struct kmr_trace *trace = data;
    unsigned pages = 0;
    uint64_t ticks;

    (void)events;
    if (read(fd, &ticks, sizeof(ticks)) < 0 || !trace->storm) {
        return 0;
    }
    for (unsigned cpu = 0; cpu < trace->cpus; cpu++) {
        if (trace->fds[cpu] >= 0) {
            pages += drain(trace, trace->fds[cpu]);
        }
    }
    if (pages == 0) {
        trace->storm = false;
        set_tick(trace, 0);
        watch(trace, true);
    }
    return 0;
}

/*
 * Reads one CPU's buffer. More than KMR_TRACE_WAKES wakeups in WINDOW_MS are an
 * error storm, during which on_tick() reads the records in batches instead.
 */
static int32_t on_readable(int32_t fd, int32_t events, void *data)
{
    struct kmr_trace *trace = data;
    uint64_t now = kmr_now_us() / 1000;

    (void)events;
    drain(trace, fd);
    if (now >= trace->window_ms + WINDOW_MS) {
        trace->window_ms = now;
        trace->wakes = 0;
    }
    if (++trace->wakes > KMR_TRACE_WAKES && !trace->storm && trace->tick >= 0) {
        trace->storm = true;
        watch(trace, false);
        set_tick(trace, KMR_TRACE_STORM_MS);
    }
    return 0;
}

/* Writes a control file of the instance. Returns 0, or a logged -errno. */
static int write_control(struct kmr_trace *trace, const char *file,
                         const char *value)
{
    if (tracefs_instance_file_write(trace->instance, file, value) < 0) {
        int err = errno ? -errno : -EIO;

        qb_log(LOG_WARNING, "trace: cannot write %s to %s: %s", value, file,
               strerror(-err));
        return err;
    }
    return 0;
}

static void enable(struct kmr_trace *trace, enum kmr_hw_event event)
{
    const char *system = kmr_hw_event_system(event);
    const char *name = kmr_hw_event_name(event);

    trace->error[event] = kmr_trace_parser_error(trace->pages, event);
    if (trace->error[event]) {
        return;
    }
    /* Without a filter, this event would fire for every request. */
    if (event == KMR_HW_BIO &&
        tracefs_event_file_write(trace->instance, system, name, "filter",
                                 "error != 0") < 0) {
        trace->error[event] = "cannot set the event filter";
    } else if (tracefs_event_enable(trace->instance, system, name) < 0) {
        trace->error[event] = "cannot enable the event";
    }
}

static void open_cpus(struct kmr_trace *trace)
{
    long count = sysconf(_SC_NPROCESSORS_CONF);
    unsigned opened = 0;

    trace->cpus = count < 1                    ? 1
                  : count > KMR_TRACE_CPUS_MAX ? KMR_TRACE_CPUS_MAX
                                               : (unsigned)count;
    trace->fds = calloc(trace->cpus, sizeof(*trace->fds));
    for (unsigned cpu = 0; trace->fds && cpu < trace->cpus; cpu++) {
        char file[64];

        snprintf(file, sizeof(file), "per_cpu/cpu%u/trace_pipe_raw", cpu);
        trace->fds[cpu] =
            tracefs_instance_file_open(trace->instance, file,
                                       O_RDONLY | O_NONBLOCK | O_CLOEXEC);
        opened += trace->fds[cpu] >= 0;
    }
    if (!trace->fds || opened == 0) {
        trace->cpus = trace->fds ? trace->cpus : 0;
        fail_all_events(trace, "cannot open the kernel's trace buffer "
                               "(trace_pipe_raw in tracefs) for any CPU");
    }
}

static void set_up(struct kmr_trace *trace, const char *name, uint32_t ring_kib)
{
    const char *dir = NULL;
    char path[4096], number[32];

    /* `false` forbids mounting tracefs, whose absence may be deliberate. */
    if (tracefs_tracing_dir_is_mounted(false, &dir) <= 0 || !dir) {
        fail_all_events(trace, "no tracefs");
        return;
    }
    snprintf(path, sizeof(path), "%s/events", dir);
    if (access(path, R_OK | X_OK) != 0) {
        fail_all_events(trace, errno == EACCES || errno == EPERM
                                   ? "no permission"
                                   : "no tracefs");
        return;
    }
    if (kmr_trace_parser_new(path, &trace->pages) != 0) {
        fail_all_events(trace, "cannot parse events/header_page in tracefs");
        return;
    }
    trace->buf = malloc(kmr_trace_parser_page_size(trace->pages));
    trace->instance = trace->buf ? tracefs_instance_create(name) : NULL;
    if (!trace->instance) {
        fail_all_events(trace, errno == EACCES || errno == EPERM
                                   ? "no permission"
                                   : "cannot create a tracefs instance");
        return;
    }
    if (!tracefs_instance_is_new(trace->instance)) {
        qb_log(LOG_NOTICE, "trace: reusing the leftover instance %s in tracefs",
               name);
    }
    snprintf(number, sizeof(number), "%u", ring_kib);
    /*
     * With the default buffer_percent of 50, a single record would cause no
     * wakeup. The value must be set before the first poll.
     */
    write_control(trace, "tracing_on", "0");
    write_control(trace, "buffer_percent", "0");
    write_control(trace, "buffer_size_kb", number);
    write_control(trace, "trace_clock", "mono");
    write_control(trace, "trace", ""); /* This empties the buffer. */
    for (int event = 0; event < KMR_HW_TRACEPOINTS; event++) {
        enable(trace, (enum kmr_hw_event)event);
    }
    open_cpus(trace);
    write_control(trace, "tracing_on", "1");
    watch(trace, true);
}

struct kmr_trace *kmr_trace_start(const char *instance, uint32_t ring_kib,
                                  kmr_trace_parser_cb cb, void *user)
{
    struct kmr_trace *trace = g_new0(struct kmr_trace, 1);

    trace->cb = cb;
    trace->user = user;
    trace->tick = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK | TFD_CLOEXEC);
    if (trace->tick >= 0 &&
        qb_loop_poll_add(kmr_loop(), QB_LOOP_HIGH, trace->tick, POLLIN, trace,
                         on_tick) != 0) {
        close(trace->tick);
        trace->tick = -1;
    }
    set_up(trace, instance, ring_kib);
    return trace;
}

void kmr_trace_stop(struct kmr_trace *trace)
{
    if (!trace) {
        return;
    }
    if (!trace->storm) {
        watch(trace, false);
    }
    if (trace->tick >= 0) {
        qb_loop_poll_del(kmr_loop(), trace->tick);
        close(trace->tick);
    }
    for (unsigned cpu = 0; cpu < trace->cpus; cpu++) {
        if (trace->fds[cpu] >= 0) {
            close(trace->fds[cpu]);
        }
    }
    if (trace->instance) {
        if (tracefs_instance_destroy(trace->instance) < 0) {
            qb_log(LOG_WARNING, "trace: cannot remove the tracefs instance: %s",
                   strerror(errno));
        }
        tracefs_instance_free(trace->instance);
    }
    kmr_trace_parser_free(trace->pages);
    free(trace->fds);
    free(trace->buf);
    g_free(trace);
}

const char *kmr_trace_error(const struct kmr_trace *trace,
                            enum kmr_hw_event event)
{
    return trace->error[event];
}
