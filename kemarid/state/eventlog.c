/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps the last transitions of all pairs for `kemarictl events`. */
#include "state/eventlog.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/format.h"
#include "core/text.h"

#define FORMAT_VERSION 1    /* Each line has its own. */
#define LINE_MAX_BYTES 2048 /* allows for JSON escapes in the reason */

struct kmr_eventlog {
    char path[256], old_path[260];
    int fd;         /* -1 if the file could not be created */
    unsigned lines; /* lines in the file */
    bool torn;      /* The last of them is incomplete. */
    bool refused;   /* A line had an unknown version. */
    unsigned head, count;
    struct kmr_transition ring[KMR_EVENTLOG_MAX];
};

static void ring_append(struct kmr_eventlog *log,
                        const struct kmr_transition *transition)
{
    log->ring[(log->head + log->count) % KMR_EVENTLOG_MAX] = *transition;
    if (log->count < KMR_EVENTLOG_MAX) {
        log->count++;
    } else {
        log->head = (log->head + 1) % KMR_EVENTLOG_MAX;
    }
}

static void write_text(struct kmr_eventlog *log, const char *text, size_t len)
{
    log->torn = (log->torn && write(log->fd, "\n", 1) != 1) ||
                write(log->fd, text, len) != (ssize_t)len;
}

static void write_line(struct kmr_eventlog *log,
                       const struct kmr_transition *transition)
{
    char line[LINE_MAX_BYTES];
    json_t *json =
        json_pack("{s:I, s:I, s:s, s:s, s:s, s:s, s:s, s:s, s:I, s:i, s:i}",
                  "time_us", (json_int_t)transition->time_us, "mono_us",
                  (json_int_t)transition->mono_us, "node", transition->node,
                  "vm", transition->vm, "from", transition->from, "to",
                  transition->to, "reason", transition->reason, "object",
                  transition->object, "silent_ms",
                  (json_int_t)transition->silent_ms, "reason_code",
                  (int)transition->reason_code, KMR_FORMAT_KEY, FORMAT_VERSION);
    size_t len =
        json ? json_dumpb(json, line, sizeof(line) - 1, JSON_COMPACT) : 0;

    json_decref(json);
    /* An entry that is too long or not valid UTF-8 is skipped. */
    if (len > 0 && len < sizeof(line)) {
        line[len] = '\n';
        write_text(log, line, len + 1);
    }
}

static void open_file(struct kmr_eventlog *log)
{
    log->fd =
        open(log->path, O_WRONLY | O_CREAT | O_APPEND | O_NONBLOCK | O_CLOEXEC,
             0640);
}

/* Begins a new file. Rewriting the old one would stall the event loop. */
static void rotate(struct kmr_eventlog *log)
{
    if (log->fd >= 0) {
        close(log->fd);
    }
    if (rename(log->path, log->old_path) != 0) {
        unlink(log->path);
    }
    log->lines = 0;
    log->torn = false;
    open_file(log);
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
    g_autofree char *refusal = NULL;

    t.time_us = (uint64_t)json_integer_value(json_object_get(json, "time_us"));
    t.mono_us = (uint64_t)json_integer_value(json_object_get(json, "mono_us"));
    t.silent_ms =
        (uint32_t)json_integer_value(json_object_get(json, "silent_ms"));
    t.reason_code =
        (uint8_t)json_integer_value(json_object_get(json, "reason_code"));
    if (kmr_format_check_json(log->path, json, FORMAT_VERSION, &refusal) != 0) {
        if (!log->refused) {
            qb_log(LOG_WARNING, "some events are not shown: %s", refusal);
        }
        log->refused = true;
    } else if (get_text(json, "node", t.node, sizeof(t.node)) &&
               get_text(json, "vm", t.vm, sizeof(t.vm)) &&
               get_text(json, "from", t.from, sizeof(t.from)) &&
               get_text(json, "to", t.to, sizeof(t.to)) &&
               get_text(json, "reason", t.reason, sizeof(t.reason))) {
        get_text(json, "object", t.object, sizeof(t.object));
        ring_append(log, &t);
    }
    json_decref(json);
}

static void read_file(struct kmr_eventlog *log, const char *path)
{
    int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    FILE *file = fd >= 0 ? fdopen(fd, "r") : NULL;
    char line[LINE_MAX_BYTES];

    log->lines = 0;
    if (!file) {
        if (fd >= 0) {
            close(fd);
        }
        return;
    }
    /* The bound protects against a huge file that kemarid did not write. */
    while (log->lines < KMR_EVENTLOG_MAX && fgets(line, sizeof(line), file)) {
        log->lines++;
        log->torn = !strchr(line, '\n');
        read_line(log, line);
    }
    fclose(file);
}

struct kmr_eventlog *kmr_eventlog_new(const char *path)
{
    struct kmr_eventlog *log = g_new0(struct kmr_eventlog, 1);

    /* Otherwise the ring becomes resident over months, just like a leak. */
    explicit_bzero(log->ring, sizeof(log->ring));
    kmr_text_set(log->path, sizeof(log->path), path);
    snprintf(log->old_path, sizeof(log->old_path), "%.255s.old", path);
    read_file(log, log->old_path);
    read_file(log, log->path);
    open_file(log);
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
    ring_append(log, transition);
    if (log->lines >= KMR_EVENTLOG_MAX) {
        rotate(log);
    }
    log->lines++;
    if (log->fd >= 0) {
        write_line(log, transition);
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
