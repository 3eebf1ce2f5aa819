/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The server and the blocking client of kemarid's control interface. */
#include "common/ipc_wire.h"

#include <errno.h>
#include <grp.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <qb/qbdefs.h>
#include <qb/qbipcc.h>
#include <qb/qbipcs.h>
#include <qb/qblog.h>

#include "common/loop.h"

#define SLICE_MS 500 /* the longest single wait for a response */

struct kmr_ipc {
    qb_ipcs_service_t *service;
    kmr_ipc_cb cb;
    void (*closed)(const void *connection, void *user);
    void *user;
    unsigned clients;
    gid_t gid; /* of KMR_IPC_GROUP, or -1 if that does not exist */
};

struct kmr_ipc_client {
    qb_ipcs_connection_t *connection;
};

struct work_item {
    qb_ipcs_connection_t *connection;
    size_t size;
    char request[];
};

/* libqb's handlers have no user data, so they find the server here. */
static struct kmr_ipc *server;

static int pid_of(qb_ipcs_connection_t *connection)
{
    struct qb_ipcs_connection_stats stats;

    return qb_ipcs_connection_stats_get(connection, &stats, 0) == 0
               ? stats.client_pid
               : 0;
}

/*
 * Returns true if KMR_IPC_GROUP is a supplementary group of the process. /proc
 * is used because an NSS lookup may block. Comparing the uid guards against pid
 * reuse.
 */
static bool in_group(int pid, uid_t uid)
{
    char path[32], gid_text[16], *line = NULL;
    unsigned effective = 0;
    bool found = false;
    size_t size = 0;
    FILE *file;

    snprintf(path, sizeof(path), "/proc/%d/status", pid);
    snprintf(gid_text, sizeof(gid_text), " %u ", (unsigned)server->gid);
    file = fopen(path, "re");
    if (!file) {
        return false;
    }
    while (getline(&line, &size, file) > 0) {
        sscanf(line, "Uid: %*u %u", &effective);
        if (strncmp(line, "Groups:\t", 8) == 0) {
            /*
             * Turn the tab and the newline into spaces, so " GID " can match.
             */
            line[7] = line[strlen(line) - 1] = ' ';
            found = strstr(line, gid_text) != NULL;
        }
    }
    free(line);
    fclose(file);
    return found && effective == uid;
}

/* Admits root and the members of KMR_IPC_GROUP. */
static int32_t on_accept(qb_ipcs_connection_t *connection, uid_t uid, gid_t gid)
{
    if (uid != 0 && gid != server->gid && !in_group(pid_of(connection), uid)) {
        return -EACCES;
    }
    if (server->clients >= KMR_IPC_CLIENTS_MAX) {
        return -EAGAIN;
    }
    /* A non-NULL context marks a connection of root. */
    qb_ipcs_context_set(connection, uid == 0 ? server : NULL);
    /* With group access, a member could inject requests as root. */
    qb_ipcs_connection_auth_set(connection, uid, gid, 0600);
    return 0;
}

static void on_created(qb_ipcs_connection_t *connection)
{
    (void)connection;
    server->clients++;
}

static void handle_closed(void *owner, void *data)
{
    struct kmr_ipc *ipc = owner;
    struct work_item *item = data;

    ipc->closed(item->connection, ipc->user);
}

static int32_t on_closed(qb_ipcs_connection_t *connection)
{
    struct work_item item = { .connection = connection };

    server->clients--;
    if (server->closed) {
        kmr_loop_post(server, handle_closed, g_memdup2(&item, sizeof(item)));
    }
    return 0;
}

/* Points `ret_argv` at the arguments. Returns their number, or -EPROTO. */
static int unpack_args(const struct kmr_ipc_request *request, size_t len,
                       const char **ret_argv)
{
    size_t at = 0;
    int count = 0;

    if (request->version != KMR_IPC_VERSION ||
        request->argc > KMR_IPC_ARGS_MAX) {
        return -EPROTO;
    }
    while (at < len) {
        size_t arg_len = strnlen(request->text + at, len - at);

        if (arg_len == len - at || count == KMR_IPC_ARGS_MAX) {
            return -EPROTO; /* unterminated, or too many arguments */
        }
        ret_argv[count++] = request->text + at;
        at += arg_len + 1;
    }
    return (uint32_t)count == request->argc ? count : -EPROTO;
}

static void handle_request(void *owner, void *data)
{
    struct kmr_ipc *ipc = owner;
    struct work_item *item = data;
    struct kmr_ipc_request *request = (void *)item->request;
    struct kmr_ipc_client *client = g_new(struct kmr_ipc_client, 1);
    const char *argv[KMR_IPC_ARGS_MAX];
    int count = -EPROTO;

    if (item->size >= sizeof(*request) &&
        (size_t)request->header.size == item->size) {
        count = unpack_args(request, item->size - sizeof(*request), argv);
    }
    client->connection = item->connection;
    if (count < 0) {
        /* The exit code 2 means a usage error. */
        kmr_ipc_reply(
            client, 2, "",
            "malformed request; check that kemarictl and kemarid have "
            "the same version");
    } else {
        ipc->cb(client, count, argv, ipc->user);
    }
}

/* libqb takes `size` from the request's header, so it is untrusted. */
static int32_t on_message(qb_ipcs_connection_t *connection, void *data,
                          size_t size)
{
    /* An oversized request is queued as empty, and rejected as malformed. */
    struct work_item head = { connection, size <= KMR_IPC_MAX / 2 ? size : 0 };
    struct work_item *item = g_malloc(sizeof(head) + head.size);

    *item = head;
    memcpy(item->request, data, head.size);
    /* kmr_ipc_reply() drops this reference. */
    qb_ipcs_connection_ref(connection);
    kmr_loop_post(server, handle_request, item);
    return 0;
}

const void *kmr_ipc_connection(const struct kmr_ipc_client *client)
{
    return client->connection;
}

int kmr_ipc_pid(const struct kmr_ipc_client *client)
{
    return pid_of(client->connection);
}

bool kmr_ipc_is_root(const struct kmr_ipc_client *client)
{
    return qb_ipcs_context_get(client->connection) != NULL;
}

void kmr_ipc_on_closed(struct kmr_ipc *ipc,
                       void (*closed)(const void *connection, void *user))
{
    ipc->closed = closed;
}

const char *kmr_ipc_value(int argc, const char *const *argv, const char *name)
{
    size_t len = strlen(name);

    for (int i = 0; i < argc; i++) {
        const char *arg = argv[i];

        if (strncmp(arg, "--", 2) == 0) {
            arg += 2;
        }
        if (strncmp(arg, name, len) == 0 && arg[len] == '=') {
            return arg + len + 1;
        }
    }
    return "";
}

void kmr_ipc_reply(struct kmr_ipc_client *client, int code, const char *out,
                   const char *err)
{
    g_autofree struct kmr_ipc_response *response = NULL;
    /*
     * Both texts are truncated to fit one message. The margin of 64 bytes
     * includes the NUL after each.
     */
    size_t err_len = strnlen(err, 4096);
    size_t out_len =
        strnlen(out, KMR_IPC_MAX - sizeof(*response) - err_len - 64);
    size_t size = sizeof(*response) + out_len + err_len + 2;

    response = g_malloc0(size);
    response->header.size = (int32_t)size;
    response->version = KMR_IPC_VERSION;
    response->code = code;
    response->out_len = (uint32_t)out_len;
    response->err_len = (uint32_t)err_len;
    memcpy(response->text, out, out_len);
    memcpy(response->text + out_len + 1, err, err_len);
    if (qb_ipcs_response_send(client->connection, response, size) < 0) {
        qb_log(LOG_DEBUG,
               "cannot send a response: the client has disconnected");
    }
    qb_ipcs_connection_unref(client->connection);
    g_free(client);
}

static int32_t job_add(enum qb_loop_priority p, void *data,
                       qb_loop_job_dispatch_fn fn)
{
    return qb_loop_job_add(kmr_loop(), p, data, fn);
}

static int32_t dispatch_add(enum qb_loop_priority p, int32_t fd, int32_t events,
                            void *data, qb_ipcs_dispatch_fn_t fn)
{
    return qb_loop_poll_add(kmr_loop(), p, fd, events, data, fn);
}

static int32_t dispatch_mod(enum qb_loop_priority p, int32_t fd, int32_t events,
                            void *data, qb_ipcs_dispatch_fn_t fn)
{
    return qb_loop_poll_mod(kmr_loop(), p, fd, events, data, fn);
}

static int32_t dispatch_del(int32_t fd)
{
    return qb_loop_poll_del(kmr_loop(), fd);
}

int kmr_ipc_start(kmr_ipc_cb cb, void *user, struct kmr_ipc **ret_ipc)
{
    struct qb_ipcs_service_handlers handlers = {
        .connection_accept = on_accept,
        .connection_created = on_created,
        .msg_process = on_message,
        .connection_closed = on_closed,
    };
    struct qb_ipcs_poll_handlers poll = {
        .job_add = job_add,
        .dispatch_add = dispatch_add,
        .dispatch_mod = dispatch_mod,
        .dispatch_del = dispatch_del,
    };
    const struct group *group = getgrnam(KMR_IPC_GROUP);
    struct kmr_ipc *ipc = g_new0(struct kmr_ipc, 1);
    int err;

    ipc->gid = group ? group->gr_gid : (gid_t)-1;
    ipc->cb = cb;
    ipc->user = user;
    ipc->service = qb_ipcs_create(KMR_IPC_NAME, 0, QB_IPC_SHM, &handlers);
    if (!ipc->service) {
        g_free(ipc);
        return -ENOMEM;
    }
    server = ipc;
    qb_ipcs_enforce_buffer_size(ipc->service, KMR_IPC_MAX);
    qb_ipcs_poll_handlers_set(ipc->service, &poll);
    err = qb_ipcs_run(ipc->service);
    if (err < 0) {
        server = NULL;
        g_free(ipc);
        return err;
    }
    *ret_ipc = ipc;
    return 0;
}

void kmr_ipc_stop(struct kmr_ipc *ipc)
{
    if (ipc) {
        qb_ipcs_destroy(ipc->service);
        kmr_loop_cancel(ipc);
        server = NULL;
        g_free(ipc);
    }
}

/* Waits in slices, because libqb notices a dead server only at a timeout. */
static ssize_t receive(qb_ipcc_connection_t *connection,
                       struct kmr_ipc_response *response, int timeout_ms)
{
    ssize_t got;

    do {
        int slice_ms = timeout_ms < SLICE_MS ? timeout_ms : SLICE_MS;

        got = qb_ipcc_recv(connection, response, KMR_IPC_MAX, slice_ms);
        timeout_ms -= slice_ms;
    } while ((got == -EAGAIN || got == -ETIMEDOUT) && timeout_ms > 0);
    return got;
}

/* Connects with a timeout, because a hung kemarid still has a listening socket.
 * Returns NULL and sets errno on failure. */
static qb_ipcc_connection_t *connect_within(int timeout_ms)
{
    struct pollfd polled = { .events = POLLIN };
    qb_ipcc_connection_t *connection =
        qb_ipcc_connect_async(KMR_IPC_NAME, KMR_IPC_MAX, &polled.fd);
    int err;

    if (!connection) {
        return NULL;
    }
    if (poll(&polled, 1, timeout_ms) <= 0) {
        qb_ipcc_disconnect(connection);
        errno = ETIMEDOUT;
        return NULL;
    }
    /* libqb frees the connection if this fails. */
    err = qb_ipcc_connect_continue(connection);
    if (err) {
        errno = -err;
        return NULL;
    }
    return connection;
}

struct kmr_ipc_session {
    qb_ipcc_connection_t *connection;
    struct kmr_ipc_response *response; /* KMR_IPC_MAX + 1 bytes */
};

int kmr_ipc_open(int timeout_ms, struct kmr_ipc_session **ret_session)
{
    struct kmr_ipc_session session = { .connection =
                                           connect_within(timeout_ms) };

    if (!session.connection) {
        /* EAGAIN means that kemarid has too many clients; see on_accept(). */
        return errno == EACCES || errno == ETIMEDOUT ? -errno
               : errno == EAGAIN                     ? -EBUSY
                                                     : -ENOTCONN;
    }
    session.response = g_malloc0(KMR_IPC_MAX + 1);
    *ret_session = g_memdup2(&session, sizeof(session));
    return 0;
}

int kmr_ipc_session_call(struct kmr_ipc_session *session, int argc,
                         const char *const *argv, int timeout_ms,
                         char **ret_out, char **ret_err)
{
    struct kmr_ipc_request *request = kmr_ipc_pack(argc, argv);
    const struct kmr_ipc_response *response = session->response;
    ssize_t got;

    if (!request) {
        return -E2BIG;
    }
    got = qb_ipcc_send(session->connection, request,
                       (size_t)request->header.size);
    g_free(request);
    if (got >= 0) {
        got = receive(session->connection, session->response, timeout_ms);
    }
    if (got < 0) {
        return got == -EAGAIN ? -ETIMEDOUT : (int)got;
    }
    if (!kmr_ipc_response_is_valid(response, got)) {
        return -EPROTO;
    }
    *ret_out = strndup(response->text, response->out_len);
    *ret_err =
        strndup(response->text + response->out_len + 1, response->err_len);
    return response->code;
}

void kmr_ipc_close(struct kmr_ipc_session *session)
{
    if (session) {
        qb_ipcc_disconnect(session->connection);
        g_free(session->response);
        g_free(session);
    }
}

int kmr_ipc_call(int argc, const char *const *argv, int timeout_ms,
                 char **ret_out, char **ret_err)
{
    struct kmr_ipc_session *session;
    int code = kmr_ipc_open(timeout_ms, &session);

    if (code == 0) {
        code = kmr_ipc_session_call(session, argc, argv, timeout_ms, ret_out,
                                    ret_err);
        kmr_ipc_close(session);
    }
    return code;
}
