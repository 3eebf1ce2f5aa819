/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps the last transitions of all pairs for `kemarictl events`. */
#include "state/eventlog.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <glib.h>

#include "core/text.h"

#define LINE_MAX_BYTES 2048 /* a reason may be escaped */

struct kmr_eventlog {
    char path[256];
    int fd;         /* -1: not written */
    unsigned lines; /* in the file */
    unsigned head, count;
    struct kmr_transition ring[KMR_EVENTLOG_MAX];
};

static void keep(struct kmr_eventlog *log,
                 const struct kmr_transition *transition)
{
    log->ring[(log->head + log->count) % KMR_EVENTLOG_MAX] = *transition;
    if (log->count < KMR_EVENTLOG_MAX) {
        log->count++;
    } else {
        log->head = (log->head + 1) % KMR_EVENTLOG_MAX;
    }
}

/* ---- the file ---- */

/* False: what a full /run has cut off. */
static bool write_line(int fd, const struct kmr_transition *transition)
{
    char line[LINE_MAX_BYTES];
    json_t *json =
        json_pack("{s:I, s:I, s:s, s:s, s:s, s:s, s:s, s:i}", "time_us",
                  (json_int_t)transition->time_us, "mono_us",
                  (json_int_t)transition->mono_us, "node", transition->node,
                  "vm", transition->vm, "from", transition->from, "to",
                  transition->to, "reason", transition->reason, "reason_code",
                  (int)transition->reason_code);
    size_t len =
        json ? json_dumpb(json, line, sizeof(line) - 1, JSON_COMPACT) : 0;
    bool good = true;

    json_decref(json);
    if (len > 0 && len < sizeof(line)) { /* else not UTF-8, or too long */
        line[len] = '\n';
        good = write(fd, line, len + 1) == (ssize_t)(len + 1);
    }
    return good;
}

/* Only what is still remembered; the old file stays if that fails. */
static void write_anew(struct kmr_eventlog *log)
{
    char path[sizeof(log->path) + 4];
    bool good = true;
    int fd;

    snprintf(path, sizeof(path), "%s.new", log->path);
    fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_APPEND | O_CLOEXEC, 0640);
    for (unsigned i = 0; fd >= 0 && good && i < log->count; i++) {
        good = write_line(fd, kmr_eventlog_at(log, i));
    }
    log->lines = log->count; /* or as many until the next try */
    if (fd >= 0 && good && rename(path, log->path) == 0) {
        if (log->fd >= 0) {
            close(log->fd);
        }
        log->fd = fd;
    } else if (fd >= 0) {
        close(fd);
        unlink(path);
    }
}

static bool get_text(const json_t *json, const char *key, char *ret_text,
                     size_t size)
{
    const char *text = json_string_value(json_object_get(json, key));

    kmr_text_set(ret_text, size, text ? text : "");
    return text != NULL;
}

static void read_line(struct kmr_eventlog *log, const char *line)
{
    json_t *json = json_loads(line, 0, NULL);
    struct kmr_transition t = { 0 };

    t.time_us = (uint64_t)json_integer_value(json_object_get(json, "time_us"));
    t.mono_us = (uint64_t)json_integer_value(json_object_get(json, "mono_us"));
    t.reason_code =
        (uint8_t)json_integer_value(json_object_get(json, "reason_code"));
    if (get_text(json, "node", t.node, sizeof(t.node)) &&
        get_text(json, "vm", t.vm, sizeof(t.vm)) &&
        get_text(json, "from", t.from, sizeof(t.from)) &&
        get_text(json, "to", t.to, sizeof(t.to)) &&
        get_text(json, "reason", t.reason, sizeof(t.reason))) {
        keep(log, &t);
    }
    json_decref(json);
}

static void read_file(struct kmr_eventlog *log)
{
    int fd = open(log->path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    FILE *file = fd >= 0 ? fdopen(fd, "r") : NULL;
    char line[LINE_MAX_BYTES];

    if (!file) {
        if (fd >= 0) {
            close(fd);
        }
        return;
    }
    /* A longer file is not ours. */
    for (unsigned i = 0; i < 4 * KMR_EVENTLOG_MAX; i++) {
        if (!fgets(line, sizeof(line), file)) {
            break;
        }
        read_line(log, line);
    }
    fclose(file);
}

/* ---- */

struct kmr_eventlog *kmr_eventlog_new(const char *path)
{
    struct kmr_eventlog *log = g_new0(struct kmr_eventlog, 1);

    kmr_text_set(log->path, sizeof(log->path), path);
    log->fd = -1;
    read_file(log);
    write_anew(log); /* without what made no sense */
    return log;
}

void kmr_eventlog_free(struct kmr_eventlog *log)
{
    if (log && log->fd >= 0) {
        close(log->fd);
    }
    g_free(log);
}

void kmr_eventlog_add(struct kmr_eventlog *log,
                      const struct kmr_transition *transition)
{
    keep(log, transition);
    if (++log->lines > 2 * KMR_EVENTLOG_MAX) {
        write_anew(log);
    } else if (log->fd >= 0) {
        write_line(log->fd, transition);
    }
}

unsigned kmr_eventlog_count(const struct kmr_eventlog *log)
{
    return log->count;
}

const struct kmr_transition *kmr_eventlog_at(const struct kmr_eventlog *log,
                                             unsigned i)
{
    return &log->ring[(log->head + i) % KMR_EVENTLOG_MAX];
}

void kmr_eventlog_format_time(uint64_t time_us, char *ret_when, size_t size)
{
    time_t seconds = (time_t)(time_us / 1000000u);
    char text[32] = "";
    struct tm tm;

    if (gmtime_r(&seconds, &tm)) {
        strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%S", &tm);
    }
    snprintf(ret_when, size, "%s.%06uZ", text, (unsigned)(time_us % 1000000u));
}
