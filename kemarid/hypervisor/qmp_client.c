/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A non-blocking connection to one QEMU's QMP monitor: commands and events. */
#include "hypervisor/qmp_client.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <glib.h>
#include <jansson.h>

#include "common/loop.h"
#include "core/release.h"

#define RETRY_MIN_MS 5u /* A newly started QEMU listens very soon. */
#define RETRY_MAX_MS 1000u
#define READ_BYTES 16384u
#define ERROR_MAX 512

struct command {
    struct kmr_qmp_client *client;
    json_int_t id;
    char *text;             /* NULL once the command is sent */
    int fd;                 /* a descriptor to send with `text`, or -1 */
    struct kmr_timer timer; /* fires at the timeout, or when `finished` */
    kmr_qmp_client_cb cb;
    void *user;
    bool finished;         /* QEMU has replied, or closed the connection. */
    char *response;        /* the JSON reply, or NULL */
    char error[ERROR_MAX]; /* the reply's error, or "" */
};

struct kmr_qmp_client {
    struct kmr_qmp_client_ops ops;
    void *user;
    struct sockaddr_un address;
    pid_t pid;               /* QEMU's pid, or 0 if unknown */
    struct kmr_watch socket; /* active while connected */
    bool greeted;
    int major, minor, micro; /* QEMU's version, from its greeting */
    struct kmr_timer retry;
    unsigned retry_ms;
    json_int_t last_id;
    GQueue commands; /* the oldest first */
    GString *in;     /* received bytes of an incomplete line */
};

static void try_connect(void *data);

int kmr_qmp_client_make_dir(void)
{
    if (mkdir(KMR_QMP_CLIENT_DIR, 0700) != 0 && errno != EEXIST) {
        return -errno;
    }
    /* QEMU's user may create its socket here, but not list the directory. */
    return chmod(KMR_QMP_CLIENT_DIR, 01733) == 0 ? 0 : -errno;
}

void kmr_qmp_client_path(const char *instance, char *ret_path, size_t size)
{
    snprintf(ret_path, size, "%s/%s", KMR_QMP_CLIENT_DIR, instance);
}

/* ---- Handlers that run from the event queue ---- */

static void command_free(void *data)
{
    struct command *command = data;

    kmr_timer_stop(&command->timer);
    if (command->fd >= 0) {
        close(command->fd);
    }
    g_free(command->text);
    g_free(command->response);
    g_free(command);
}

/*
 * Runs the callback after a reply, a disconnection or a timeout. `maybe` marks
 * a command that was sent but not answered, which QEMU may have executed.
 */
static void complete_command(void *data)
{
    struct command *command = data;
    struct kmr_qmp_client_reply reply = {
        .maybe = !command->text && !command->response, .text = ""
    };

    if (command->response) {
        reply.err = command->error[0] ? -EREMOTEIO : 0;
        reply.error = command->error;
        reply.text = command->response;
    } else if (command->finished) {
        reply.err = -ENOTCONN;
        reply.error = "QEMU closed its monitor";
    } else {
        reply.err = -ETIMEDOUT;
        reply.error = command->text ? "no connection to QEMU's monitor"
                                    : "QEMU does not answer";
    }
    g_queue_remove(&command->client->commands, command);
    if (command->cb) {
        command->cb(&reply, command->user);
    }
    command_free(command);
}

/* The payload is "NAME\nDATA" for an event, or NULL for a new connection. */
static void handle_event(void *owner, void *payload)
{
    struct kmr_qmp_client *client = owner;
    char *data = payload;
    const char *name = strsep(&data, "\n");

    if (name && client->ops.event) {
        client->ops.event(name, data, client->user);
    } else if (!name && client->ops.connected) {
        client->ops.connected(client->user);
    }
}

/* ---- The connection ---- */

/* Matches a reply to its command by id. Replies to qmp_capabilities and to
 * commands that have timed out are dropped. */
static void match_reply(struct kmr_qmp_client *client, const json_t *message,
                        const char *text)
{
    json_int_t id = json_integer_value(json_object_get(message, "id"));
    const json_t *error = json_object_get(message, "error");
    const char *class = json_string_value(json_object_get(error, "class"));
    const char *desc = json_string_value(json_object_get(error, "desc"));

    for (GList *at = client->commands.head; at; at = at->next) {
        struct command *command = at->data;

        if (command->id != id || command->text || command->finished) {
            continue;
        }
        if (error) {
            snprintf(command->error, sizeof(command->error), "%s: %s",
                     class ? class : "error", desc ? desc : "no description");
        }
        command->response = g_strdup(text);
        command->finished = true;
        kmr_timer_start(&command->timer, 0, complete_command, command);
    }
}

/* A short write counts as a failure, because all queued commands together are
 * far smaller than the socket's buffer. */
static bool write_all(struct kmr_qmp_client *client, const char *text, int fd)
{
    struct iovec iov = { (void *)(uintptr_t)text, strlen(text) };
    struct msghdr msg = { .msg_iov = &iov, .msg_iovlen = 1 };
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(fd))] = { 0 };

    if (fd >= 0) {
        struct cmsghdr *header;

        msg.msg_control = control;
        msg.msg_controllen = sizeof(control);
        header = CMSG_FIRSTHDR(&msg);
        header->cmsg_level = SOL_SOCKET;
        header->cmsg_type = SCM_RIGHTS;
        header->cmsg_len = CMSG_LEN(sizeof(fd));
        memcpy(CMSG_DATA(header), &fd, sizeof(fd));
    }
    return sendmsg(client->socket.fd, &msg, MSG_NOSIGNAL) ==
           (ssize_t)iov.iov_len;
}

static bool send_queued(struct kmr_qmp_client *client)
{
    for (GList *at = client->commands.head; at; at = at->next) {
        struct command *command = at->data;

        if (command->text && !write_all(client, command->text, command->fd)) {
            return false;
        }
        g_clear_pointer(&command->text, g_free);
    }
    return true;
}

/* Handles one QMP message. Returns false if the connection is unusable. */
static bool handle_message(struct kmr_qmp_client *client, const char *text)
{
    json_auto_t *message = json_loads(text, 0, NULL);
    const char *event = json_string_value(json_object_get(message, "event"));

    if (event) {
        g_autofree char *data =
            json_dumps(json_object_get(message, "data"), JSON_COMPACT);

        kmr_loop_post(client, handle_event,
                      g_strdup_printf("%s\n%s", event, data ? data : "{}"));
    } else if (client->greeted) {
        match_reply(client, message, text);
    } else if (json_object_get(message, "QMP") &&
               write_all(client, "{\"execute\": \"qmp_capabilities\"}\n", -1) &&
               send_queued(client)) {
        /* This was QEMU's greeting, and the queued commands are now sent. */
        client->greeted = true;
        json_unpack(message, "{s:{s:{s:{s:i, s:i, s:i}}}}", "QMP", "version",
                    "qemu", "major", &client->major, "minor", &client->minor,
                    "micro", &client->micro);
        client->retry_ms = RETRY_MIN_MS;
        kmr_loop_post(client, handle_event, NULL);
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
            /* \u0000 to \u001f become \u0020, a space. */
            at[4] = '2';
            at[5] = '0';
        }
    }
}

/*
 * Reads and handles the available input. Returns false if the connection is
 * closed or unusable. The bound keeps QEMU from flooding the event queue; it
 * exceeds the socket's buffer, so a dead QEMU's output is always read in full.
 */
static bool read_input(struct kmr_qmp_client *client)
{
    GString *in = client->in;
    char buf[READ_BYTES], *end;

    for (unsigned i = 0; i < KMR_QMP_CLIENT_TEXT_MAX / READ_BYTES; i++) {
        ssize_t got = recv(client->socket.fd, buf, sizeof(buf), 0);

        if (got <= 0 || in->len >= KMR_QMP_CLIENT_TEXT_MAX) {
            return got < 0 && errno == EAGAIN;
        }
        g_string_append_len(in, buf, got);
        while ((end = memchr(in->str, '\n', in->len))) {
            *end = '\0';
            blank_controls(in->str);
            if (!handle_message(client, in->str)) {
                return false;
            }
            g_string_erase(in, 0, end + 1 - in->str);
        }
    }
    return true;
}

static void disconnect(struct kmr_qmp_client *client)
{
    if (client->socket.on) {
        kmr_watch_stop(&client->socket);
        close(client->socket.fd);
    }
    client->greeted = false;
    g_string_truncate(client->in, 0);
}

static void schedule_reconnect(struct kmr_qmp_client *client)
{
    kmr_timer_start(&client->retry, client->retry_ms, try_connect, client);
    client->retry_ms = MIN(client->retry_ms * 2, RETRY_MAX_MS);
}

static void on_input(void *data)
{
    struct kmr_qmp_client *client = data;

    if (read_input(client)) {
        return;
    }
    disconnect(client);
    /* Sent commands fail now. Unsent ones wait for the next connection. */
    for (GList *at = client->commands.head; at; at = at->next) {
        struct command *command = at->data;

        if (!command->text && !command->finished) {
            command->finished = true;
            kmr_timer_start(&command->timer, 0, complete_command, command);
        }
    }
    schedule_reconnect(client);
}

void kmr_qmp_client_version(const struct kmr_qmp_client *client,
                            uint16_t *ret_release, uint8_t *ret_micro)
{
    *ret_release = KMR_RELEASE((uint8_t)client->major, (uint8_t)client->minor);
    *ret_micro = (uint8_t)client->micro;
}

void kmr_qmp_client_drain(struct kmr_qmp_client *client)
{
    if (client && client->socket.on) {
        on_input(client);
    }
}

/* All QEMUs share a user, so any of them can replace the socket. */
static bool is_our_qemu(const struct kmr_qmp_client *client, int fd)
{
    struct ucred peer;
    socklen_t size = sizeof(peer);

    return client->pid == 0 ||
           (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 &&
            peer.pid == client->pid);
}

/*
 * While kemarid is away, another QEMU could use the monitor. So root takes the
 * socket over, and the sticky directory then keeps it in place.
 */
static void take_socket(const struct kmr_qmp_client *client)
{
    int fd = open(client->address.sun_path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    g_autofree char *path = g_strdup_printf("/proc/self/fd/%d", fd);
    struct stat status;

    if (fd < 0) {
        return;
    }
    if (fstat(fd, &status) == 0 && S_ISSOCK(status.st_mode) &&
        status.st_nlink == 1 && fchownat(fd, "", 0, 0, AT_EMPTY_PATH) == 0) {
        chmod(path, 0600);
    }
    close(fd);
}

static void try_connect(void *data)
{
    struct kmr_qmp_client *client = data;
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

    /*
     * A full backlog means that another client is connected. Retry then, too.
     */
    if (fd >= 0 &&
        connect(fd, (const struct sockaddr *)&client->address,
                sizeof(client->address)) == 0 &&
        is_our_qemu(client, fd)) {
        take_socket(client);
        kmr_watch_start(&client->socket, fd, on_input, client);
        return;
    }
    if (fd >= 0) {
        close(fd);
    }
    schedule_reconnect(client);
}

struct kmr_qmp_client *kmr_qmp_client_new(const char *instance, pid_t pid,
                                          const struct kmr_qmp_client_ops *ops,
                                          void *user)
{
    struct kmr_qmp_client *client = g_new0(struct kmr_qmp_client, 1);

    client->ops = ops ? *ops : (struct kmr_qmp_client_ops){ 0 };
    client->user = user;
    client->pid = pid;
    client->address.sun_family = AF_UNIX;
    kmr_qmp_client_path(instance, client->address.sun_path,
                        sizeof(client->address.sun_path));
    client->retry_ms = RETRY_MIN_MS;
    client->in = g_string_new("");
    try_connect(client);
    return client;
}

void kmr_qmp_client_free(struct kmr_qmp_client *client)
{
    if (client) {
        disconnect(client);
        kmr_timer_stop(&client->retry);
        kmr_loop_cancel(client);
        g_queue_clear_full(&client->commands, command_free);
        g_string_free(client->in, TRUE);
        g_free(client);
    }
}

static int enqueue(struct kmr_qmp_client *client, const char *text, int fd,
                   uint32_t timeout_ms, kmr_qmp_client_cb cb, void *user)
{
    const char *body = strchr(text, '{');
    struct command *command;

    if (!body) {
        return -EINVAL;
    }
    if (client->commands.length >= KMR_QMP_CLIENT_QUEUE_MAX) {
        return -ENOBUFS;
    }
    command = g_new0(struct command, 1);
    command->client = client;
    command->id = ++client->last_id;
    command->fd = fd;
    command->cb = cb;
    command->user = user;
    /* Insert the id after the opening brace. QEMU repeats it in the reply. */
    command->text = g_strdup_printf("{\"id\": %" JSON_INTEGER_FORMAT ", %s\n",
                                    command->id, body + 1);
    kmr_timer_start(&command->timer, timeout_ms, complete_command, command);
    g_queue_push_tail(&client->commands, command);
    if (client->greeted) {
        /* After a failure, on_input() will see the closed connection. */
        send_queued(client);
    }
    return 0;
}

int kmr_qmp_client_send(struct kmr_qmp_client *client, const char *text,
                        uint32_t timeout_ms, kmr_qmp_client_cb cb, void *user)
{
    return enqueue(client, text, -1, timeout_ms, cb, user);
}

int kmr_qmp_client_send_fd(struct kmr_qmp_client *client, const char *text,
                           int fd, uint32_t timeout_ms)
{
    int err = enqueue(client, text, fd, timeout_ms, NULL, NULL);

    if (err) {
        close(fd);
    }
    return err;
}
