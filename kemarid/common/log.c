/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Logs to syslog, stderr and a file. Each of them can hang, so each has a queue
 * and a thread. libqb's own thread would not do: it holds the queue's lock
 * while it writes.
 */
#include "common/log.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <syslog.h>
#include <unistd.h>

#include <glib.h>
#include <qb/qbdefs.h>
#include <qb/qblog.h>

#include "common/loop.h"

#define QUEUE_MAX 4096u /* lines per sink; further ones are dropped */
#define FLUSH_MS 1000

struct line {
    int priority;
    char text[]; /* An empty text reopens the file. */
};

struct sink {
    GAsyncQueue *lines; /* NULL if the sink is off */
    atomic_uint pending, dropped;
    atomic_int open_error;
    char *path;
    int fd;
};

static struct sink syslog_sink, stderr_sink = { .fd = STDERR_FILENO },
                                file_sink = { .fd = -1 };
static const char *program;

static void reopen(struct sink *sink)
{
    int fd = open(sink->path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0666);

    if (fd < 0) {
        sink->open_error = -errno;
        return;
    }
    if (sink->fd >= 0) {
        close(sink->fd);
    }
    sink->fd = fd;
}

static void print(const struct sink *sink, int priority, const char *text)
{
    if (sink == &syslog_sink) {
        syslog(priority, "%s", text);
    } else {
        /* exit() would wait for the lock of a stdio stream that hangs. */
        g_autofree char *line = g_strconcat(text, "\n", NULL);
        G_GNUC_UNUSED ssize_t written = write(sink->fd, line, strlen(line));
    }
}

static void *write_lines(void *data)
{
    struct sink *sink = data;

    /*
     * Only this thread gets the file's descriptor. A new child would close it,
     * which waits for a file server, and posix_spawn() waits for that child.
     */
    if (sink->path) {
        close_range(STDERR_FILENO + 1, ~0u, CLOSE_RANGE_UNSHARE);
    }
    while (true) {
        g_autofree struct line *line = g_async_queue_pop(sink->lines);

        if (line->text[0]) {
            print(sink, line->priority, line->text);
        } else if (sink->path) {
            reopen(sink);
        }
        if (sink->pending == 1 && sink->dropped) {
            g_autofree char *text = g_strdup_printf(
                "%u messages were dropped while this log was blocked",
                atomic_exchange(&sink->dropped, 0));

            print(sink, LOG_WARNING, text);
        }
        sink->pending--;
    }
    return NULL;
}

static void enqueue(struct sink *sink, int priority, const char *text)
{
    if (sink->pending >= QUEUE_MAX && text[0]) {
        sink->dropped++;
    } else if (sink->lines) {
        struct line *line = g_malloc(sizeof(*line) + strlen(text) + 1);

        line->priority = priority;
        strcpy(line->text, text);
        sink->pending++;
        g_async_queue_push(sink->lines, line);
    }
}

static void on_message(int32_t target, struct qb_log_callsite *site,
                       struct timespec *time, const char *message)
{
    char text[QB_LOG_ABSOLUTE_MAX_LEN] = "";

    if (site->priority <= LOG_NOTICE) {
        enqueue(&syslog_sink, site->priority, message);
    }
    qb_log_target_format(target, site, time, message, text);
    enqueue(&stderr_sink, site->priority, text);
    enqueue(&file_sink, site->priority, text);
}

static int start_sink(struct sink *sink)
{
    sink->lines = g_async_queue_new();
    return kmr_loop_thread(write_lines, sink);
}

void kmr_log_init(const char *name)
{
    program = name;
    qb_log_init(name, LOG_DAEMON, LOG_EMERG);
}

int kmr_log_start(int level, bool to_stderr, const char *file)
{
    int target = qb_log_custom_open(on_message, NULL, NULL, NULL);
    int err = target < 0 ? target : start_sink(&syslog_sink);

    /* Without a syslog socket, fall back to stderr. */
    if (!err && (to_stderr || access("/dev/log", F_OK) != 0)) {
        err = start_sink(&stderr_sink);
    }
    if (!err && file) {
        file_sink.path = g_strdup(file);
        err = start_sink(&file_sink);
    }
    if (err) {
        return err;
    }
    qb_log_ctl(QB_LOG_SYSLOG, QB_LOG_CONF_ENABLED, QB_FALSE);
    openlog(program, LOG_PID, LOG_DAEMON);
    qb_log_format_set(target, "%T %7p %b");
    qb_log_filter_ctl(target, QB_LOG_FILTER_ADD, QB_LOG_FILTER_FILE, "*",
                      level);
    qb_log_ctl(target, QB_LOG_CONF_ENABLED, QB_TRUE);
    atexit(kmr_log_flush);
    kmr_log_reopen();
    kmr_log_flush();
    return file_sink.open_error;
}

void kmr_log_reopen(void)
{
    enqueue(&file_sink, 0, "");
}

void kmr_log_flush(void)
{
    kmr_log_flush_within(FLUSH_MS);
}

void kmr_log_flush_within(int timeout_ms)
{
    for (int ms = 0;
         ms < timeout_ms &&
         (syslog_sink.pending || stderr_sink.pending || file_sink.pending);
         ms++) {
        poll(NULL, 0, 1);
    }
}

void kmr_log_fini(void)
{
    qb_log_fini();
}
