/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The connection to one QEMU's monitor (QMP): commands and events. */
#include "monitor.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <jansson.h>
#include <qb/qbdefs.h>

#define RETRY_MIN_MS 5u /* a QEMU that was started just now listens soon */
#define RETRY_MAX_MS 1000u
#define READ_BYTES 16384u
#define ERROR_MAX 512

struct command {
    struct command *next;
    struct kmr_monitor *monitor;
    json_int_t id;
    char *text; /* NULL: sent */
    qb_loop_timer_handle timer;
    kmr_monitor_cb cb;
    void *user;
};

struct kmr_monitor {
    qb_loop_t *loop;
    struct kmr_monitor_ops ops;
    void *user;
    struct sockaddr_un address;
    int fd; /* -1: no connection */
    bool greeted;
    qb_loop_timer_handle retry;
    unsigned retry_ms;
    json_int_t last_id;
    struct command *commands; /* the oldest first */
    char *in;
    size_t in_len, in_size;
    unsigned busy; /* calls of ours on the stack that go on using it */
    bool freed;
};

static void try_later(struct kmr_monitor *monitor);

int kmr_monitor_make_dir(void)
{
    if (mkdir(KMR_MONITOR_DIR, 0700) != 0 && errno != EEXIST) {
        return -errno;
    }
    return chmod(KMR_MONITOR_DIR, 01733) == 0 ? 0 : -errno;
}

void kmr_monitor_path(const char *instance, char *ret_path)
{
    snprintf(ret_path, KMR_MONITOR_PATH_MAX, "%s/%s", KMR_MONITOR_DIR,
             instance);
}

/* ---- life ---- */

static void command_free(struct command *command)
{
    if (command->timer) {
        qb_loop_timer_del(command->monitor->loop, command->timer);
    }
    free(command->text);
    free(command);
}

static void hang_up(struct kmr_monitor *monitor)
{
    if (monitor->fd >= 0) {
        qb_loop_poll_del(monitor->loop, monitor->fd);
        close(monitor->fd);
        monitor->fd = -1;
    }
    monitor->greeted = false;
    monitor->in_len = 0;
}

static void enter(struct kmr_monitor *monitor)
{
    monitor->busy++;
}

/* False: a callback has freed it. */
static bool leave(struct kmr_monitor *monitor)
{
    bool freed = monitor->freed;

    if (--monitor->busy == 0 && freed) {
        free(monitor->in);
        free(monitor);
    }
    return !freed;
}

void kmr_monitor_free(struct kmr_monitor *monitor)
{
    struct command *command;

    if (!monitor) {
        return;
    }
    hang_up(monitor);
    if (monitor->retry) {
        qb_loop_timer_del(monitor->loop, monitor->retry);
        monitor->retry = 0;
    }
    while ((command = monitor->commands)) {
        monitor->commands = command->next;
        command_free(command);
    }
    monitor->freed = true;
    enter(monitor);
    leave(monitor);
}

/* ---- answers ---- */

static void answer(struct command *command,
                   const struct kmr_monitor_reply *reply)
{
    struct command **at = &command->monitor->commands;
    kmr_monitor_cb cb = command->cb;
    void *user = command->user;

    while (*at != command) {
        at = &(*at)->next;
    }
    *at = command->next;
    command_free(command);
    cb(reply, user);
}

static void on_timeout(void *data)
{
    struct command *command = data;
    const struct kmr_monitor_reply reply = {
        .err = -ETIMEDOUT,
        .maybe = command->text == NULL,
        .error = command->text ? "no connection to QEMU's monitor"
                               : "QEMU does not answer",
        .text = "",
    };

    command->timer = 0;
    answer(command, &reply);
}

static struct command *first_sent(const struct kmr_monitor *monitor)
{
    struct command *command = monitor->commands;

    while (command && command->text) {
        command = command->next;
    }
    return command;
}

/* The connection ended: what was sent may have been heard. */
static void lost(struct kmr_monitor *monitor)
{
    const struct kmr_monitor_reply reply = {
        .err = -ENOTCONN,
        .maybe = true,
        .error = "QEMU closed its monitor",
        .text = "",
    };
    struct command *command;

    hang_up(monitor);
    enter(monitor);
    while (!monitor->freed && (command = first_sent(monitor))) {
        answer(command, &reply);
    }
    if (leave(monitor)) {
        try_later(monitor);
    }
}

static void take_answer(struct kmr_monitor *monitor, const json_t *message,
                        const char *text)
{
    const json_t *error = json_object_get(message, "error");
    json_int_t id = json_integer_value(json_object_get(message, "id"));
    struct command *command = monitor->commands;
    struct kmr_monitor_reply reply = { .text = text, .error = "" };
    char why[ERROR_MAX];

    while (command && (command->text || command->id != id)) {
        command = command->next;
    }
    if (!command) {
        return; /* it was given up; or it is that to qmp_capabilities */
    }
    if (error) {
        const char *class = json_string_value(json_object_get(error, "class"));
        const char *desc = json_string_value(json_object_get(error, "desc"));

        snprintf(why, sizeof(why), "%s: %s", class ? class : "error",
                 desc ? desc : "no text");
        reply.err = -EREMOTEIO;
        reply.error = why;
    }
    answer(command, &reply);
}

static void take_event(struct kmr_monitor *monitor, const json_t *message,
                       const char *name)
{
    const json_t *data = json_object_get(message, "data");
    char *text = data ? json_dumps(data, JSON_COMPACT) : NULL;

    monitor->ops.event(name, text ? text : "{}", monitor->user);
    free(text);
}

/* ---- the connection ---- */

/*
 * All that may wait is far less than what a socket takes: what does not go at
 * once never will.
 */
static bool write_all(struct kmr_monitor *monitor, const char *text)
{
    size_t len = strlen(text);

    return send(monitor->fd, text, len, MSG_NOSIGNAL | MSG_DONTWAIT) ==
           (ssize_t)len;
}

static bool send_waiting(struct kmr_monitor *monitor)
{
    for (struct command *command = monitor->commands; command;
         command = command->next) {
        if (!command->text) {
            continue;
        }
        if (!write_all(monitor, command->text)) {
            return false;
        }
        free(command->text);
        command->text = NULL;
    }
    return true;
}

/* False: this is no monitor, or it does not take what it is told. */
static bool take(struct kmr_monitor *monitor, const char *text)
{
    json_t *message = json_loads(text, 0, NULL);
    const char *event = json_string_value(json_object_get(message, "event"));
    bool good = json_is_object(message);

    if (event) {
        take_event(monitor, message, event);
    } else if (!monitor->greeted) {
        monitor->greeted = json_object_get(message, "QMP") != NULL;
        good = monitor->greeted &&
               write_all(monitor, "{\"execute\": \"qmp_capabilities\"}\n") &&
               send_waiting(monitor);
        if (good) {
            monitor->retry_ms = RETRY_MIN_MS;
            monitor->ops.connected(monitor->user);
        }
    } else {
        take_answer(monitor, message, text);
    }
    json_decref(message);
    return good;
}

/* Each message is a line. False: the monitor was freed, or is no good. */
static bool take_lines(struct kmr_monitor *monitor)
{
    size_t from = 0;
    char *end;

    while ((end = memchr(monitor->in + from, '\n', monitor->in_len - from))) {
        char *line = monitor->in + from;

        *end = '\0';
        from = (size_t)(end + 1 - monitor->in);
        if (!take(monitor, line) || monitor->freed || monitor->fd < 0) {
            return false;
        }
    }
    monitor->in_len -= from;
    memmove(monitor->in, monitor->in + from, monitor->in_len);
    return true;
}

static bool make_room(struct kmr_monitor *monitor)
{
    size_t size = monitor->in_size ? monitor->in_size * 2 : READ_BYTES;
    char *in;

    if (monitor->in_len < monitor->in_size) {
        return true;
    }
    in = size <= KMR_MONITOR_TEXT_MAX ? realloc(monitor->in, size) : NULL;
    if (!in) {
        return false;
    }
    monitor->in = in;
    monitor->in_size = size;
    return true;
}

/* Takes all that is there. False: the connection ended. */
static bool read_in(struct kmr_monitor *monitor)
{
    while (make_room(monitor)) {
        ssize_t n = recv(monitor->fd, monitor->in + monitor->in_len,
                         monitor->in_size - monitor->in_len, MSG_DONTWAIT);

        if (n < 0 && errno == EINTR) {
            continue;
        }
        if (n <= 0) {
            return n < 0 && errno == EAGAIN;
        }
        monitor->in_len += (size_t)n;
        if (!take_lines(monitor)) {
            return false;
        }
    }
    return false;
}

static int32_t on_input(int32_t fd, int32_t events, void *data)
{
    struct kmr_monitor *monitor = data;
    bool good;

    (void)fd;
    (void)events;
    enter(monitor);
    good = read_in(monitor);
    if (leave(monitor) && !good) {
        lost(monitor);
    }
    return 0;
}

void kmr_monitor_drain(struct kmr_monitor *monitor)
{
    if (monitor && monitor->fd >= 0) {
        on_input(monitor->fd, POLLIN, monitor);
    }
}

static void try_now(void *data)
{
    struct kmr_monitor *monitor = data;
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

    monitor->retry = 0;
    /* A socket's queue that is full is another client: as if nobody listened */
    if (fd >= 0 &&
        connect(fd, (const struct sockaddr *)&monitor->address,
                sizeof(monitor->address)) == 0 &&
        qb_loop_poll_add(monitor->loop, QB_LOOP_HIGH, fd, POLLIN, monitor,
                         on_input) == 0) {
        monitor->fd = fd;
        return;
    }
    if (fd >= 0) {
        close(fd);
    }
    try_later(monitor);
}

static void try_later(struct kmr_monitor *monitor)
{
    qb_loop_timer_add(monitor->loop, QB_LOOP_HIGH,
                      monitor->retry_ms * QB_TIME_NS_IN_MSEC, monitor, try_now,
                      &monitor->retry);
    monitor->retry_ms = QB_MIN(monitor->retry_ms * 2, RETRY_MAX_MS);
}

int kmr_monitor_new(qb_loop_t *loop, const char *path,
                    const struct kmr_monitor_ops *ops, void *user,
                    struct kmr_monitor **ret_monitor)
{
    struct kmr_monitor *monitor;

    if (strlen(path) >= sizeof(monitor->address.sun_path)) {
        return -ENAMETOOLONG;
    }
    monitor = calloc(1, sizeof(*monitor));
    if (!monitor) {
        return -ENOMEM;
    }
    monitor->loop = loop;
    monitor->ops = *ops;
    monitor->user = user;
    monitor->address.sun_family = AF_UNIX;
    strcpy(monitor->address.sun_path, path);
    monitor->fd = -1;
    monitor->retry_ms = RETRY_MIN_MS;
    try_now(monitor);
    *ret_monitor = monitor;
    return 0;
}

int kmr_monitor_send(struct kmr_monitor *monitor, const char *text,
                     uint32_t timeout_ms, kmr_monitor_cb cb, void *user)
{
    struct command **at = &monitor->commands;
    struct command *command;
    unsigned waiting = 0;
    const char *body = strchr(text, '{');

    while (*at) {
        at = &(*at)->next;
        waiting++;
    }
    if (!body) {
        return -EINVAL;
    }
    command =
        waiting < KMR_MONITOR_QUEUE_MAX ? calloc(1, sizeof(*command)) : NULL;
    if (!command) {
        return -ENOBUFS;
    }
    command->monitor = monitor;
    command->id = ++monitor->last_id;
    command->cb = cb;
    command->user = user;
    if (asprintf(&command->text, "{\"id\": %" JSON_INTEGER_FORMAT ", %s\n",
                 command->id, body + 1) < 0) {
        free(command);
        return -ENOMEM;
    }
    qb_loop_timer_add(monitor->loop, QB_LOOP_HIGH,
                      timeout_ms * QB_TIME_NS_IN_MSEC, command, on_timeout,
                      &command->timer);
    *at = command;
    if (monitor->greeted) {
        send_waiting(monitor); /* what fails is an end that the reader sees */
    }
    return 0;
}
