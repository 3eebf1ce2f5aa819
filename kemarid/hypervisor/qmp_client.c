/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The connection to one QEMU's monitor (QMP): commands and events. */
#include "hypervisor/qmp_client.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <glib.h>
#include <jansson.h>

#include "common/loop.h"

#define RETRY_MIN_MS 5u /* a QEMU that was started just now listens soon */
#define RETRY_MAX_MS 1000u
#define READ_BYTES 16384u
#define ERROR_MAX 512

struct command {
    struct kmr_qmp_client *monitor;
    json_int_t id;
    char *text;             /* NULL: sent */
    struct kmr_timer timer; /* its deadline; at once when it is `over` */
    kmr_qmp_client_cb cb;
    void *user;
    bool over;
    char *answer;          /* NULL: there was none */
    char error[ERROR_MAX]; /* in the answer */
};

struct kmr_qmp_client {
    struct kmr_qmp_client_ops ops;
    void *user;
    struct sockaddr_un address;
    pid_t pid;               /* of the QEMU; 0: not known */
    struct kmr_watch socket; /* on: there is a connection */
    bool greeted;
    struct kmr_timer retry;
    unsigned retry_ms;
    json_int_t last_id;
    GQueue commands; /* the oldest first */
    GString *in;     /* the beginning of a line */
};

static void try_now(void *data);

int kmr_qmp_client_make_dir(void)
{
    if (mkdir(KMR_QMP_CLIENT_DIR, 0700) != 0 && errno != EEXIST) {
        return -errno;
    }
    return chmod(KMR_QMP_CLIENT_DIR, 01733) == 0 ? 0 : -errno;
}

void kmr_qmp_client_path(const char *instance, char *ret_path, size_t size)
{
    snprintf(ret_path, size, "%s/%s", KMR_QMP_CLIENT_DIR, instance);
}

/* ---- letters ---- */

static void command_free(void *data)
{
    struct command *command = data;

    kmr_timer_stop(&command->timer);
    g_free(command->text);
    g_free(command->answer);
    g_free(command);
}

static void take_reply(void *data)
{
    struct command *command = data;
    struct kmr_qmp_client_reply reply = {
        .maybe = !command->text && !command->answer, .text = ""
    };

    if (command->answer) {
        reply.err = command->error[0] ? -EREMOTEIO : 0;
        reply.error = command->error;
        reply.text = command->answer;
    } else if (command->over) {
        reply.err = -ENOTCONN;
        reply.error = "QEMU closed its monitor";
    } else {
        reply.err = -ETIMEDOUT;
        reply.error = command->text ? "no connection to QEMU's monitor"
                                    : "QEMU does not answer";
    }
    g_queue_remove(&command->monitor->commands, command);
    if (command->cb) {
        command->cb(&reply, command->user);
    }
    command_free(command);
}

/* The letter has an event's name, a newline, and its data. NULL: a greeting. */
static void take_event(void *owner, void *letter)
{
    struct kmr_qmp_client *monitor = owner;
    char *data = letter;
    const char *name = strsep(&data, "\n");

    if (name && monitor->ops.event) {
        monitor->ops.event(name, data, monitor->user);
    } else if (!name && monitor->ops.connected) {
        monitor->ops.connected(monitor->user);
    }
}

/* ---- the connection ---- */

/* An answer without a command: that was given up, or is qmp_capabilities. */
static void got_answer(struct kmr_qmp_client *monitor, const json_t *message,
                       const char *text)
{
    json_int_t id = json_integer_value(json_object_get(message, "id"));
    const json_t *error = json_object_get(message, "error");
    const char *class = json_string_value(json_object_get(error, "class"));
    const char *desc = json_string_value(json_object_get(error, "desc"));

    for (GList *at = monitor->commands.head; at; at = at->next) {
        struct command *command = at->data;

        if (command->id != id || command->text || command->over) {
            continue;
        }
        if (error) {
            snprintf(command->error, sizeof(command->error), "%s: %s",
                     class ? class : "error", desc ? desc : "no text");
        }
        command->answer = g_strdup(text);
        command->over = true;
        kmr_timer_start(&command->timer, 0, take_reply, command);
    }
}

/*
 * All that may wait is far less than what a socket takes: what does not go at
 * once never will.
 */
static bool write_all(struct kmr_qmp_client *monitor, const char *text)
{
    size_t len = strlen(text);

    return send(monitor->socket.fd, text, len, MSG_NOSIGNAL) == (ssize_t)len;
}

static bool send_waiting(struct kmr_qmp_client *monitor)
{
    for (GList *at = monitor->commands.head; at; at = at->next) {
        struct command *command = at->data;

        if (command->text && !write_all(monitor, command->text)) {
            return false;
        }
        g_clear_pointer(&command->text, g_free);
    }
    return true;
}

/* False: this is no monitor, or it does not take what it is told. */
static bool got_line(struct kmr_qmp_client *monitor, const char *text)
{
    json_auto_t *message = json_loads(text, 0, NULL);
    const char *event = json_string_value(json_object_get(message, "event"));

    if (event) {
        g_autofree char *data =
            json_dumps(json_object_get(message, "data"), JSON_COMPACT);

        kmr_loop_post(monitor, take_event,
                      g_strdup_printf("%s\n%s", event, data ? data : "{}"));
    } else if (monitor->greeted) {
        got_answer(monitor, message, text);
    } else if (json_object_get(message, "QMP") &&
               write_all(monitor, "{\"execute\": \"qmp_capabilities\"}\n") &&
               send_waiting(monitor)) {
        monitor->greeted = true;
        monitor->retry_ms = RETRY_MIN_MS;
        kmr_loop_post(monitor, take_event, NULL);
    } else {
        return false;
    }
    return json_is_object(message);
}

/*
 * QEMU's strings reach logs, state files and terminals. JSON has to escape the
 * control characters, so one pass over the escapes blanks all of them.
 */
static void blank_controls(char *json)
{
    for (char *at = json; (at = strchr(at, '\\')) && at[1]; at += 2) {
        if (strchr("bfnrt", at[1])) {
            at[0] = at[1] = ' ';
        } else if (strncmp(at + 1, "u00", 3) == 0 &&
                   (at[4] == '0' || at[4] == '1') && at[5]) {
            at[4] = '2';
            at[5] = '0';
        }
    }
}

/* Reads what is there. The limit keeps a QEMU that never stops from filling the
 * inbox; a socket holds less. False: the connection ended. */
static bool read_in(struct kmr_qmp_client *monitor)
{
    GString *in = monitor->in;
    char buf[READ_BYTES], *end;

    for (unsigned i = 0; i < KMR_QMP_CLIENT_TEXT_MAX / READ_BYTES; i++) {
        ssize_t got = recv(monitor->socket.fd, buf, sizeof(buf), 0);

        if (got <= 0 || in->len >= KMR_QMP_CLIENT_TEXT_MAX) {
            return got < 0 && errno == EAGAIN;
        }
        g_string_append_len(in, buf, got);
        while ((end = memchr(in->str, '\n', in->len))) {
            *end = '\0';
            blank_controls(in->str);
            if (!got_line(monitor, in->str)) {
                return false;
            }
            g_string_erase(in, 0, end + 1 - in->str);
        }
    }
    return true;
}

static void hang_up(struct kmr_qmp_client *monitor)
{
    if (monitor->socket.on) {
        kmr_watch_stop(&monitor->socket);
        close(monitor->socket.fd);
    }
    monitor->greeted = false;
    g_string_truncate(monitor->in, 0);
}

static void try_later(struct kmr_qmp_client *monitor)
{
    kmr_timer_start(&monitor->retry, monitor->retry_ms, try_now, monitor);
    monitor->retry_ms = MIN(monitor->retry_ms * 2, RETRY_MAX_MS);
}

static void on_input(void *data)
{
    struct kmr_qmp_client *monitor = data;

    if (read_in(monitor)) {
        return;
    }
    hang_up(monitor);
    for (GList *at = monitor->commands.head; at; at = at->next) {
        struct command *command = at->data;

        if (!command->text && !command->over) {
            command->over = true;
            kmr_timer_start(&command->timer, 0, take_reply, command);
        }
    }
    try_later(monitor);
}

void kmr_qmp_client_drain(struct kmr_qmp_client *monitor)
{
    if (monitor && monitor->socket.on) {
        on_input(monitor);
    }
}

/* All QEMUs share a user, so any of them can replace the socket. */
static bool is_our_qemu(const struct kmr_qmp_client *monitor, int fd)
{
    struct ucred peer;
    socklen_t size = sizeof(peer);

    return monitor->pid == 0 ||
           (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 &&
            peer.pid == monitor->pid);
}

static void try_now(void *data)
{
    struct kmr_qmp_client *monitor = data;
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

    /* A socket's queue that is full is another client: as if nobody listened */
    if (fd >= 0 &&
        connect(fd, (const struct sockaddr *)&monitor->address,
                sizeof(monitor->address)) == 0 &&
        is_our_qemu(monitor, fd)) {
        kmr_watch_start(&monitor->socket, fd, on_input, monitor);
        return;
    }
    if (fd >= 0) {
        close(fd);
    }
    try_later(monitor);
}

struct kmr_qmp_client *kmr_qmp_client_new(const char *instance, pid_t pid,
                                          const struct kmr_qmp_client_ops *ops,
                                          void *user)
{
    struct kmr_qmp_client *monitor = g_new0(struct kmr_qmp_client, 1);

    monitor->ops = ops ? *ops : (struct kmr_qmp_client_ops){ 0 };
    monitor->user = user;
    monitor->pid = pid;
    monitor->address.sun_family = AF_UNIX;
    kmr_qmp_client_path(instance, monitor->address.sun_path,
                        sizeof(monitor->address.sun_path));
    monitor->retry_ms = RETRY_MIN_MS;
    monitor->in = g_string_new("");
    try_now(monitor);
    return monitor;
}

void kmr_qmp_client_free(struct kmr_qmp_client *monitor)
{
    if (monitor) {
        hang_up(monitor);
        kmr_timer_stop(&monitor->retry);
        kmr_loop_cancel(monitor);
        g_queue_clear_full(&monitor->commands, command_free);
        g_string_free(monitor->in, TRUE);
        g_free(monitor);
    }
}

int kmr_qmp_client_send(struct kmr_qmp_client *monitor, const char *text,
                        uint32_t timeout_ms, kmr_qmp_client_cb cb, void *user)
{
    const char *body = strchr(text, '{');
    struct command *command;

    if (!body) {
        return -EINVAL;
    }
    if (monitor->commands.length >= KMR_QMP_CLIENT_QUEUE_MAX) {
        return -ENOBUFS;
    }
    command = g_new0(struct command, 1);
    command->monitor = monitor;
    command->id = ++monitor->last_id;
    command->cb = cb;
    command->user = user;
    command->text = g_strdup_printf("{\"id\": %" JSON_INTEGER_FORMAT ", %s\n",
                                    command->id, body + 1);
    kmr_timer_start(&command->timer, timeout_ms, take_reply, command);
    g_queue_push_tail(&monitor->commands, command);
    if (monitor->greeted) {
        send_waiting(monitor); /* what fails is an end that the reader sees */
    }
    return 0;
}
