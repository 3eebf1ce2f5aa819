/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Requests from kemarictl to kemarid: the server and a blocking client. */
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

#define SLICE_MS 500

struct kmr_ipc {
    qb_ipcs_service_t *service;
    kmr_ipc_cb cb;
    void (*closed)(const void *connection, void *user);
    void *user;
    unsigned clients;
    gid_t gid; /* of KMR_IPC_GROUP; -1: there is none */
};

struct kmr_ipc_client {
    qb_ipcs_connection_t *connection;
};

struct letter {
    qb_ipcs_connection_t *connection;
    size_t size;
    char request[];
};

/* libqb's handlers carry no context of ours. */
static struct kmr_ipc *the_ipc;

static int pid_of(qb_ipcs_connection_t *connection)
{
    struct qb_ipcs_connection_stats stats;

    return qb_ipcs_connection_stats_get(connection, &stats, 0) == 0
               ? stats.client_pid
               : 0;
}

/* The kernel is asked, because a directory server may not answer. The uid is
 * compared, because the pid may be another process's by now. */
static bool in_group(int pid, uid_t uid)
{
    char path[32], word[16], *line = NULL;
    unsigned effective = 0;
    bool found = false;
    size_t size = 0;
    FILE *file;

    snprintf(path, sizeof(path), "/proc/%d/status", pid);
    snprintf(word, sizeof(word), " %u ", (unsigned)the_ipc->gid);
    file = fopen(path, "re");
    if (!file) {
        return false;
    }
    while (getline(&line, &size, file) > 0) {
        sscanf(line, "Uid: %*u %u", &effective);
        if (strncmp(line, "Groups:\t", 8) == 0) {
            line[7] = line[strlen(line) - 1] = ' ';
            found = strstr(line, word) != NULL;
        }
    }
    free(line);
    fclose(file);
    return found && effective == uid;
}

static int32_t on_accept(qb_ipcs_connection_t *connection, uid_t uid, gid_t gid)
{
    if (uid != 0 && gid != the_ipc->gid && !in_group(pid_of(connection), uid)) {
        return -EACCES;
    }
    if (the_ipc->clients >= KMR_IPC_CLIENTS_MAX) {
        return -EAGAIN;
    }
    /* any pointer says root */
    qb_ipcs_context_set(connection, uid == 0 ? the_ipc : NULL);
    /* Not for the group: a member could write orders into root's connection. */
    qb_ipcs_connection_auth_set(connection, uid, gid, 0600);
    return 0;
}

static void on_created(qb_ipcs_connection_t *connection)
{
    (void)connection;
    the_ipc->clients++;
}

static void take_closed(void *owner, void *data)
{
    struct kmr_ipc *ipc = owner;
    struct letter *letter = data;

    ipc->closed(letter->connection, ipc->user);
}

static int32_t on_closed(qb_ipcs_connection_t *connection)
{
    struct letter letter = { .connection = connection };

    the_ipc->clients--;
    if (the_ipc->closed) {
        kmr_loop_post(the_ipc, take_closed, g_memdup2(&letter, sizeof(letter)));
    }
    return 0;
}

static int split(const struct kmr_ipc_request *request, size_t len,
                 const char **ret_words)
{
    size_t at = 0;
    int count = 0;

    if (request->version != KMR_IPC_VERSION ||
        request->words > KMR_IPC_ARGS_MAX) {
        return -EPROTO;
    }
    while (at < len) {
        size_t word = strnlen(request->text + at, len - at);

        if (word == len - at || count == KMR_IPC_ARGS_MAX) {
            return -EPROTO; /* not ended by a NUL, or too many */
        }
        ret_words[count++] = request->text + at;
        at += word + 1;
    }
    return (uint32_t)count == request->words ? count : -EPROTO;
}

static void take_request(void *owner, void *data)
{
    struct kmr_ipc *ipc = owner;
    struct letter *letter = data;
    struct kmr_ipc_request *request = (void *)letter->request;
    struct kmr_ipc_client *client = g_new(struct kmr_ipc_client, 1);
    const char *words[KMR_IPC_ARGS_MAX];
    int count = -EPROTO;

    if (letter->size >= sizeof(*request) &&
        (size_t)request->header.size == letter->size) {
        count = split(request, letter->size - sizeof(*request), words);
    }
    client->connection = letter->connection;
    if (count < 0) {
        kmr_ipc_reply(client, 2, "", "request of another version, or broken");
    } else {
        ipc->cb(client, count, words, ipc->user);
    }
}

/* libqb takes `size` from the request's header, so it is the client's word. */
static int32_t on_message(qb_ipcs_connection_t *connection, void *data,
                          size_t size)
{
    struct letter head = { connection, size <= KMR_IPC_MAX / 2 ? size : 0 };
    struct letter *letter = g_malloc(sizeof(head) + head.size);

    *letter = head;
    memcpy(letter->request, data, head.size);
    qb_ipcs_connection_ref(connection);
    kmr_loop_post(the_ipc, take_request, letter);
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
        const char *word = argv[i];

        if (strncmp(word, "--", 2) == 0) {
            word += 2;
        }
        if (strncmp(word, name, len) == 0 && word[len] == '=') {
            return word + len + 1;
        }
    }
    return "";
}

void kmr_ipc_reply(struct kmr_ipc_client *client, int code, const char *out,
                   const char *err)
{
    g_autofree struct kmr_ipc_response *answer = NULL;
    size_t err_len = strnlen(err, 4096);
    size_t out_len = strnlen(out, KMR_IPC_MAX - sizeof(*answer) - err_len - 64);
    size_t size = sizeof(*answer) + out_len + err_len + 2;

    answer = g_malloc0(size);
    answer->header.size = (int32_t)size;
    answer->version = KMR_IPC_VERSION;
    answer->code = code;
    answer->out_len = (uint32_t)out_len;
    answer->err_len = (uint32_t)err_len;
    memcpy(answer->text, out, out_len);
    memcpy(answer->text + out_len + 1, err, err_len);
    if (qb_ipcs_response_send(client->connection, answer, size) < 0) {
        qb_log(LOG_DEBUG, "a client did not wait for its answer");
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
    the_ipc = ipc;
    qb_ipcs_enforce_buffer_size(ipc->service, KMR_IPC_MAX);
    qb_ipcs_poll_handlers_set(ipc->service, &poll);
    err = qb_ipcs_run(ipc->service);
    if (err < 0) {
        the_ipc = NULL;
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
        the_ipc = NULL;
        g_free(ipc);
    }
}

/* libqb looks only when its time is up whether the other end still lives. */
static ssize_t receive(qb_ipcc_connection_t *connection,
                       struct kmr_ipc_response *answer, int timeout_ms)
{
    ssize_t got;

    do {
        int slice_ms = timeout_ms < SLICE_MS ? timeout_ms : SLICE_MS;

        got = qb_ipcc_recv(connection, answer, KMR_IPC_MAX, slice_ms);
        timeout_ms -= slice_ms;
    } while ((got == -EAGAIN || got == -ETIMEDOUT) && timeout_ms > 0);
    return got;
}

/* A kemarid that is stopped has a socket all the same. */
static qb_ipcc_connection_t *connect_within(int timeout_ms)
{
    struct pollfd door = { .events = POLLIN };
    qb_ipcc_connection_t *connection =
        qb_ipcc_connect_async(KMR_IPC_NAME, KMR_IPC_MAX, &door.fd);
    int err;

    if (!connection) {
        return NULL;
    }
    if (poll(&door, 1, timeout_ms) <= 0) {
        qb_ipcc_disconnect(connection);
        errno = ETIMEDOUT;
        return NULL;
    }
    err = qb_ipcc_connect_continue(connection); /* frees it if it fails */
    if (err) {
        errno = -err;
        return NULL;
    }
    return connection;
}

struct kmr_ipc_session {
    qb_ipcc_connection_t *connection;
    struct kmr_ipc_response *answer; /* KMR_IPC_MAX + 1 */
};

int kmr_ipc_open(int timeout_ms, struct kmr_ipc_session **ret_door)
{
    struct kmr_ipc_session door = { .connection = connect_within(timeout_ms) };

    if (!door.connection) {
        return errno == EACCES || errno == ETIMEDOUT ? -errno
               : errno == EAGAIN                     ? -EBUSY
                                                     : -ENOTCONN;
    }
    door.answer = g_malloc0(KMR_IPC_MAX + 1);
    *ret_door = g_memdup2(&door, sizeof(door));
    return 0;
}

int kmr_ipc_session_call(struct kmr_ipc_session *door, int argc,
                         const char *const *argv, int timeout_ms,
                         char **ret_out, char **ret_err)
{
    struct kmr_ipc_request *request = kmr_ipc_pack(argc, argv);
    const struct kmr_ipc_response *answer = door->answer;
    ssize_t got;

    if (!request) {
        return -E2BIG;
    }
    got = qb_ipcc_send(door->connection, request, (size_t)request->header.size);
    g_free(request);
    if (got >= 0) {
        got = receive(door->connection, door->answer, timeout_ms);
    }
    if (got < 0) {
        return got == -EAGAIN ? -ETIMEDOUT : (int)got;
    }
    if (!kmr_ipc_response_is_valid(answer, got)) {
        return -EPROTO;
    }
    *ret_out = strndup(answer->text, answer->out_len);
    *ret_err = strndup(answer->text + answer->out_len + 1, answer->err_len);
    return answer->code;
}

void kmr_ipc_close(struct kmr_ipc_session *door)
{
    if (door) {
        qb_ipcc_disconnect(door->connection);
        g_free(door->answer);
        g_free(door);
    }
}

int kmr_ipc_call(int argc, const char *const *argv, int timeout_ms,
                 char **ret_out, char **ret_err)
{
    struct kmr_ipc_session *door;
    int code = kmr_ipc_open(timeout_ms, &door);

    if (code == 0) {
        code = kmr_ipc_session_call(door, argc, argv, timeout_ms, ret_out,
                                    ret_err);
        kmr_ipc_close(door);
    }
    return code;
}
