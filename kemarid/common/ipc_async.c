/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A client of kemarid that runs in a loop and reconnects by itself. */
#include "common/ipc_async.h"

#include <errno.h>
#include <stdbool.h>

#include <qb/qbipcc.h>
#include <qb/qblog.h>

#include "common/ipc_wire.h"
#include "common/loop.h"

/* libqb has no descriptor for an answer: it is looked for. */
#define LOOK_FIRST_MS 1u
#define LOOK_MAX_MS 50u

struct kmr_ipc_async {
    const struct kmr_ipc_async_ops *ops;
    void *user;
    qb_ipcc_connection_t *connection;
    struct kmr_watch socket;
    bool up;
    unsigned backoff_ms;
    struct kmr_timer retry, look;
    unsigned ahead;
    unsigned look_ms, waited_ms;
    struct kmr_ipc_response *answer;
};

static void try_connect(void *data);

static void disconnect(struct kmr_ipc_async *stay)
{
    kmr_watch_stop(&stay->socket);
    kmr_timer_stop(&stay->look);
    g_clear_pointer(&stay->connection, qb_ipcc_disconnect);
}

static void broke(void *data)
{
    struct kmr_ipc_async *stay = data;

    disconnect(stay);
    kmr_timer_start(&stay->retry, stay->backoff_ms, try_connect, stay);
    stay->backoff_ms = MIN(2 * stay->backoff_ms, KMR_IPC_ASYNC_BACKOFF_MAX_MS);
    stay->ahead = 0;
    if (stay->up) {
        stay->up = false;
        stay->ops->down(stay->user);
    }
}

/* One answer, if there is one. */
static bool look_once(struct kmr_ipc_async *stay)
{
    struct kmr_ipc_response *answer = stay->answer;
    ssize_t got = qb_ipcc_recv(stay->connection, answer, KMR_IPC_MAX, 0);

    if (got == -EAGAIN || got == -ETIMEDOUT) {
        return false;
    }
    if (!kmr_ipc_response_is_valid(answer, got)) {
        broke(stay);
        return false;
    }
    stay->ahead--;
    stay->waited_ms = 0;
    answer->text[answer->out_len + 1 + answer->err_len] = '\0';
    stay->ops->answer(answer->code, answer->text + answer->out_len + 1,
                      stay->user);
    return true;
}

static void on_look(void *data)
{
    struct kmr_ipc_async *stay = data;

    stay->waited_ms += stay->look_ms;
    while (stay->up && stay->ahead > 0 && look_once(stay)) {
    }
    if (!stay->up || stay->ahead == 0 || stay->look.due_ms) {
        return;
    }
    if (stay->waited_ms >= KMR_IPC_ASYNC_TIMEOUT_MS) {
        qb_log(LOG_WARNING, "kemarid does not answer");
        broke(stay);
        return;
    }
    stay->look_ms = MIN(2 * stay->look_ms, LOOK_MAX_MS);
    kmr_timer_start(&stay->look, stay->look_ms, on_look, stay);
}

static void on_door(void *data)
{
    struct kmr_ipc_async *stay = data;
    int fd;

    if (qb_ipcc_connect_continue(stay->connection) != 0) {
        stay->connection = NULL; /* libqb has freed it */
    }
    if (!stay->connection || qb_ipcc_fd_get(stay->connection, &fd) != 0) {
        broke(stay);
        return;
    }
    /* Nothing is ever sent to us unasked: what comes is the end of kemarid. */
    kmr_watch_once(&stay->socket, fd, broke, stay);
    stay->up = true;
    stay->backoff_ms = KMR_IPC_ASYNC_BACKOFF_MIN_MS;
    stay->ops->up(stay->user);
}

static void try_connect(void *data)
{
    struct kmr_ipc_async *stay = data;
    int fd;

    stay->connection = qb_ipcc_connect_async(KMR_IPC_NAME, KMR_IPC_MAX, &fd);
    if (stay->connection) {
        kmr_watch_once(&stay->socket, fd, on_door, stay);
    } else {
        broke(stay);
    }
}

struct kmr_ipc_async *kmr_ipc_async_start(const struct kmr_ipc_async_ops *ops,
                                          void *user)
{
    struct kmr_ipc_async *stay = g_new0(struct kmr_ipc_async, 1);

    stay->answer = g_malloc(KMR_IPC_MAX + 1);
    stay->ops = ops;
    stay->user = user;
    stay->backoff_ms = KMR_IPC_ASYNC_BACKOFF_MIN_MS;
    try_connect(stay);
    return stay;
}

void kmr_ipc_async_stop(struct kmr_ipc_async *stay)
{
    if (stay) {
        disconnect(stay);
        kmr_timer_stop(&stay->retry);
        g_free(stay->answer);
        g_free(stay);
    }
}

int kmr_ipc_async_send(struct kmr_ipc_async *stay, int argc,
                       const char *const *argv)
{
    struct kmr_ipc_request *request;
    ssize_t sent;

    if (!stay->up) {
        return -ENOTCONN;
    }
    if (stay->ahead >= KMR_IPC_ASYNC_PENDING_MAX) {
        return -EAGAIN;
    }
    request = kmr_ipc_pack(argc, argv);
    if (!request) {
        return -E2BIG;
    }
    sent =
        qb_ipcc_send(stay->connection, request, (size_t)request->header.size);
    g_free(request);
    if (sent < 0) {
        return (int)sent; /* the ring is full, or its end will be seen */
    }
    stay->ahead++;
    if (!stay->look.due_ms) {
        stay->look_ms = LOOK_FIRST_MS;
        stay->waited_ms = 0;
        kmr_timer_start(&stay->look, LOOK_FIRST_MS, on_look, stay);
    }
    return 0;
}
