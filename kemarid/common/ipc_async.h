/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_IPC_ASYNC_H
#define KMR_COMMON_IPC_ASYNC_H

/*
 * A connection to kemarid that stays, in a loop that must not block: it is
 * made again when it breaks (100 ms later, then 200 ms, up to 5 s). Answers
 * come in the order of what was sent.
 */

#include "common/ipc.h"

#define KMR_IPC_ASYNC_PENDING_MAX 8 /* sent, and not answered yet */
#define KMR_IPC_ASYNC_TIMEOUT_MS 10000u
#define KMR_IPC_ASYNC_BACKOFF_MIN_MS 100u
#define KMR_IPC_ASYNC_BACKOFF_MAX_MS 5000u

struct kmr_ipc_async;

struct kmr_ipc_async_ops {
    void (*up)(void *user);
    /* What was not answered may have arrived, or not. */
    void (*down)(void *user);
    void (*answer)(int code, const char *error, void *user);
};

struct kmr_ipc_async *kmr_ipc_async_start(const struct kmr_ipc_async_ops *ops,
                                          void *user);
void kmr_ipc_async_stop(struct kmr_ipc_async *stay); /* NULL is allowed */

/* 0, -ENOTCONN, -EAGAIN (too much is under way: after the next answer), or
 * another -errno. */
int kmr_ipc_async_send(struct kmr_ipc_async *stay, int argc,
                       const char *const *argv);

#endif
