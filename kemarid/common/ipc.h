/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_IPC_H
#define KMR_COMMON_IPC_H

/*
 * kemarid's local control interface, built on libqb's IPC. A request is a list
 * of arguments. A response is an exit code and the texts for stdout and stderr.
 * Only root and members of the group haclient may connect.
 */

#include <stdbool.h>
#include <stdint.h>

#define KMR_IPC_NAME "kemarid"
#define KMR_IPC_VERSION 1
#define KMR_IPC_MAX (512 * 1024) /* bytes of a response; half for a request */
#define KMR_IPC_ARGS_MAX 64
#define KMR_IPC_CLIENTS_MAX 64
#define KMR_IPC_GROUP "haclient"
/* kemarid sets this variable for a node task whose result it will encrypt. */
#define KMR_IPC_ENCRYPTED_ENV "KEMARI_TASK_ENCRYPTED"

struct kmr_ipc;
struct kmr_ipc_client;

/* Handles a request. The handler must call kmr_ipc_reply() exactly once, now or
 * later. `argv` is valid only during the callback. */
typedef void (*kmr_ipc_cb)(struct kmr_ipc_client *client, int argc,
                           const char *const *argv, void *user);

/* Returns the value of the argument `name=value` or `--name=value`, or "". */
const char *kmr_ipc_value(int argc, const char *const *argv, const char *name);

/* Starts the process's only server in the event loop. Returns 0 or -errno. */
int kmr_ipc_start(kmr_ipc_cb cb, void *user, struct kmr_ipc **ret_ipc);

/* Closes all connections and frees the server. NULL is allowed. */
void kmr_ipc_stop(struct kmr_ipc *ipc);

/* Returns an opaque token that is equal for all requests of one connection. */
const void *kmr_ipc_connection(const struct kmr_ipc_client *client);

/* Returns the client's pid, or 0 if it is unknown. */
int kmr_ipc_pid(const struct kmr_ipc_client *client);

/* Returns true if the client connected with uid 0. */
bool kmr_ipc_is_root(const struct kmr_ipc_client *client);

/* Registers a callback that receives the token of each closed connection. */
void kmr_ipc_on_closed(struct kmr_ipc *ipc,
                       void (*closed)(const void *connection, void *user));

/* Sends the response and frees `client`, even if the peer has disconnected.
 * Texts that exceed the message size are truncated. */
void kmr_ipc_reply(struct kmr_ipc_client *client, int code, const char *out,
                   const char *err);

/* A blocking client connection. ipc_async.h has a non-blocking client. */
struct kmr_ipc_session;

/* Connects to kemarid. Returns 0, -ENOTCONN if kemarid is not running, -EBUSY
 * if it has too many clients, -ETIMEDOUT or -EACCES. */
int kmr_ipc_open(int timeout_ms, struct kmr_ipc_session **ret_session);

/*
 * Sends a request and waits for the response. Returns the exit code (0 or
 * more), and two texts that the caller must free(). On failure it returns
 * -E2BIG, -ETIMEDOUT, -EPROTO or another -errno. Close the session after a
 * timeout, or its next call would receive the late response.
 */
int kmr_ipc_session_call(struct kmr_ipc_session *session, int argc,
                         const char *const *argv, int timeout_ms,
                         char **ret_out, char **ret_err);

/* Disconnects and frees the session. NULL is allowed. */
void kmr_ipc_close(struct kmr_ipc_session *session);

/* Like kmr_ipc_session_call(), on a connection of its own. */
int kmr_ipc_call(int argc, const char *const *argv, int timeout_ms,
                 char **ret_out, char **ret_err);

#endif
