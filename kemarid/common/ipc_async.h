/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_IPC_ASYNC_H
#define KMR_COMMON_IPC_ASYNC_H

/*
 * A non-blocking client of kemarid's control interface, used by kemari-mced.
 * The client reconnects with exponential back-off. Responses arrive in the
 * order of the requests.
 */

#include "common/ipc.h"

#define KMR_IPC_ASYNC_PENDING_MAX 8 /* requests without a response */
#define KMR_IPC_ASYNC_TIMEOUT_MS 10000u
#define KMR_IPC_ASYNC_BACKOFF_MIN_MS 100u
#define KMR_IPC_ASYNC_BACKOFF_MAX_MS 5000u

struct kmr_ipc_async;

struct kmr_ipc_async_ops {
    /* The connection is established. */
    void (*up)(void *user);
    /* The connection was lost. kemarid may or may not have received the pending
     * requests. */
    void (*down)(void *user);
    /* kemarid has responded to the oldest pending request. */
    void (*answer)(int code, const char *error, void *user);
};

/* Creates a client and starts connecting. `ops` must outlive the client. */
struct kmr_ipc_async *kmr_ipc_async_start(const struct kmr_ipc_async_ops *ops,
                                          void *user);

/* Disconnects and frees the client without a callback. NULL is allowed. */
void kmr_ipc_async_stop(struct kmr_ipc_async *client);

/* Sends a request. Returns 0, -ENOTCONN, -EAGAIN if too many requests are
 * pending (retry after the next response), or another -errno. */
int kmr_ipc_async_send(struct kmr_ipc_async *client, int argc,
                       const char *const *argv);

#endif
