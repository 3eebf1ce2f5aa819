/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_IPC_H
#define KMR_COMMON_IPC_H

/*
 * kemarictl's way to kemarid: a list of words there, a code and two texts
 * back. Only root and the group haclient are let in.
 */

#include <stdbool.h>
#include <stdint.h>

#define KMR_IPC_NAME "kemarid"
#define KMR_IPC_VERSION 1
#define KMR_IPC_MAX (512 * 1024) /* bytes of a request or an answer */
#define KMR_IPC_ARGS_MAX 64
#define KMR_IPC_CLIENTS_MAX 64
#define KMR_IPC_GROUP "haclient"

struct kmr_ipc;
struct kmr_ipc_client;

/* `client` is valid until kmr_ipc_reply(), which has to come once. */
typedef void (*kmr_ipc_cb)(struct kmr_ipc_client *client, int argc,
                           const char *const *argv, void *user);

/* The value of the word `name=value`, or "". */
const char *kmr_ipc_value(int argc, const char *const *argv, const char *name);

int kmr_ipc_start(kmr_ipc_cb cb, void *user, struct kmr_ipc **ret_ipc);
void kmr_ipc_stop(struct kmr_ipc *ipc); /* NULL is allowed */

/* Who asks: the same for all requests of one connection. */
const void *kmr_ipc_connection(const struct kmr_ipc_client *client);
int kmr_ipc_pid(const struct kmr_ipc_client *client); /* 0: unknown */
bool kmr_ipc_is_root(const struct kmr_ipc_client *client);
/* Told when a connection ends. */
void kmr_ipc_on_closed(struct kmr_ipc *ipc,
                       void (*closed)(const void *connection, void *user));

/* Call it even if the client has gone. Texts that don't fit are cut off. */
void kmr_ipc_reply(struct kmr_ipc_client *client, int code, const char *out,
                   const char *err);

/*
 * The other end, blocking. One connection for several questions: 0, or
 * -ENOTCONN (no kemarid), -ETIMEDOUT, -EACCES.
 */
struct kmr_ipc_session;
int kmr_ipc_open(int timeout_ms, struct kmr_ipc_session **ret_door);
/* code (>= 0) or -errno. Free the texts. */
int kmr_ipc_session_call(struct kmr_ipc_session *door, int argc,
                         const char *const *argv, int timeout_ms,
                         char **ret_out, char **ret_err);
void kmr_ipc_close(struct kmr_ipc_session *door); /* NULL is allowed */

/* Opens a connection, asks one question, and closes it. */
int kmr_ipc_call(int argc, const char *const *argv, int timeout_ms,
                 char **ret_out, char **ret_err);

#endif
