/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A non-blocking client of kemarid that reconnects automatically. */
#include "common/ipc_async.h"

#include <errno.h>
#include <stdbool.h>

#include <qb/qbipcc.h>
#include <qb/qblog.h>

#include "common/ipc_wire.h"
#include "common/loop.h"

/* libqb has no descriptor that signals a response, so the client polls. */
#define POLL_FIRST_MS 1u
#define POLL_MAX_MS 50u

struct kmr_ipc_async {
    const struct kmr_ipc_async_ops *ops;
    void *user;
    qb_ipcc_connection_t *connection;
    struct kmr_watch socket;
    bool up;
    unsigned backoff_ms;
    struct kmr_timer retry, poll;
    unsigned pending;            /* requests without a response */
    unsigned poll_ms, waited_ms; /* the interval; time without a response */
    struct kmr_ipc_response *response;
};

static void try_connect(void *data);

static void disconnect(struct kmr_ipc_async *client)
{
    kmr_watch_stop(&client->socket);
    kmr_timer_stop(&client->poll);
    g_clear_pointer(&client->connection, qb_ipcc_disconnect);
}

static void on_failure(void *data)
{
    struct kmr_ipc_async *client = data;

    disconnect(client);
    kmr_timer_start(&client->retry, client->backoff_ms, try_connect, client);
    client->backoff_ms =
        MIN(2 * client->backoff_ms, KMR_IPC_ASYNC_BACKOFF_MAX_MS);
    client->pending = 0;
    if (client->up) {
        client->up = false;
        client->ops->down(client->user);
    }
}

/* Delivers one response. Returns false if there is none. */
static bool receive_response(struct kmr_ipc_async *client)
{
    struct kmr_ipc_response *response = client->response;
    ssize_t got = qb_ipcc_recv(client->connection, response, KMR_IPC_MAX, 0);

    if (got == -EAGAIN || got == -ETIMEDOUT) {
        return false;
    }
    if (!kmr_ipc_response_is_valid(response, got)) {
        on_failure(client);
        return false;
    }
    client->pending--;
    client->waited_ms = 0;
    /* The text is "OUTPUT\0ERROR". The callback gets only the error. */
    response->text[response->out_len + 1 + response->err_len] = '\0';
    client->ops->answer(response->code, response->text + response->out_len + 1,
                        client->user);
    return true;
}

/*
 * Delivers the responses that have arrived. While more are outstanding, it
 * polls again at doubling intervals, and reconnects after the timeout.
 */
static void on_poll(void *data)
{
    struct kmr_ipc_async *client = data;

    client->waited_ms += client->poll_ms;
    while (client->up && client->pending > 0 && receive_response(client)) {
    }
    /* A callback that sent a request has already restarted the timer. */
    if (!client->up || client->pending == 0 || client->poll.due_ms) {
        return;
    }
    if (client->waited_ms >= KMR_IPC_ASYNC_TIMEOUT_MS) {
        qb_log(LOG_WARNING, "kemarid does not answer; reconnecting");
        on_failure(client);
        return;
    }
    client->poll_ms = MIN(2 * client->poll_ms, POLL_MAX_MS);
    kmr_timer_start(&client->poll, client->poll_ms, on_poll, client);
}

static void on_connected(void *data)
{
    struct kmr_ipc_async *client = data;
    int fd;

    if (qb_ipcc_connect_continue(client->connection) != 0) {
        client->connection = NULL; /* libqb has freed the connection. */
    }
    if (!client->connection || qb_ipcc_fd_get(client->connection, &fd) != 0) {
        on_failure(client);
        return;
    }
    /* kemarid sends no events, so a readable socket means a disconnect. */
    kmr_watch_once(&client->socket, fd, on_failure, client);
    client->up = true;
    client->backoff_ms = KMR_IPC_ASYNC_BACKOFF_MIN_MS;
    client->ops->up(client->user);
}

static void try_connect(void *data)
{
    struct kmr_ipc_async *client = data;
    int fd;

    client->connection = qb_ipcc_connect_async(KMR_IPC_NAME, KMR_IPC_MAX, &fd);
    if (client->connection) {
        kmr_watch_once(&client->socket, fd, on_connected, client);
    } else {
        on_failure(client);
    }
}

struct kmr_ipc_async *kmr_ipc_async_start(const struct kmr_ipc_async_ops *ops,
                                          void *user)
{
    struct kmr_ipc_async *client = g_new0(struct kmr_ipc_async, 1);

    client->response = g_malloc(KMR_IPC_MAX + 1);
    client->ops = ops;
    client->user = user;
    client->backoff_ms = KMR_IPC_ASYNC_BACKOFF_MIN_MS;
    try_connect(client);
    return client;
}

void kmr_ipc_async_stop(struct kmr_ipc_async *client)
{
    if (client) {
        disconnect(client);
        kmr_timer_stop(&client->retry);
        g_free(client->response);
        g_free(client);
    }
}

int kmr_ipc_async_send(struct kmr_ipc_async *client, int argc,
                       const char *const *argv)
{
    struct kmr_ipc_request *request;
    ssize_t sent;

    if (!client->up) {
        return -ENOTCONN;
    }
    if (client->pending >= KMR_IPC_ASYNC_PENDING_MAX) {
        return -EAGAIN;
    }
    request = kmr_ipc_pack(argc, argv);
    if (!request) {
        return -E2BIG;
    }
    sent =
        qb_ipcc_send(client->connection, request, (size_t)request->header.size);
    g_free(request);
    if (sent < 0) {
        /* The ring is full, or the socket watch will report a disconnect. */
        return (int)sent;
    }
    client->pending++;
    /* Start polling, unless the timer is already armed. */
    if (!client->poll.due_ms) {
        client->poll_ms = POLL_FIRST_MS;
        client->waited_ms = 0;
        kmr_timer_start(&client->poll, POLL_FIRST_MS, on_poll, client);
    }
    return 0;
}
