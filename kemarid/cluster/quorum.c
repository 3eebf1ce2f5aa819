/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tracks corosync's quorum and membership. */
#include "cluster/quorum.h"

#include <corosync/corotypes.h>
#include <corosync/quorum.h>
#include <glib.h>
#include <qb/qblog.h>

#include "cluster/cmap.h"
#include "common/loop.h"

static struct {
    const struct kmr_quorum_ops *ops;
    void *user;
    quorum_handle_t handle;
    struct kmr_watch socket; /* active while connected */
    struct kmr_timer retry;
} quorum;

struct notification {
    bool is_membership; /* false for a quorum notification */
    bool quorate;
    unsigned count, left_count;
    uint32_t nodeids[]; /* online nodes, then departed nodes */
};

static void try_connect(void *user);

static void handle_notification(void *owner, void *payload)
{
    struct notification *notification = payload;

    (void)owner;
    if (notification->is_membership) {
        quorum.ops->members(notification->nodeids, notification->count,
                            notification->nodeids + notification->count,
                            notification->left_count, quorum.user);
    } else {
        quorum.ops->quorum(notification->quorate, notification->nodeids,
                           MIN(notification->count, KMR_QUORUM_NODES_MAX),
                           kmr_cmap_count_nodes(), quorum.user);
    }
}

static void post_notification(const struct notification *head,
                              const uint32_t *online, const uint32_t *left)
{
    unsigned total = head->count + head->left_count;
    struct notification *notification =
        g_malloc(sizeof(*notification) + total * sizeof(*online));

    *notification = *head;
    for (unsigned i = 0; i < total; i++) {
        notification->nodeids[i] =
            i < head->count ? online[i] : left[i - head->count];
    }
    kmr_loop_post(&quorum, handle_notification, notification);
}

static void on_quorum(quorum_handle_t handle, uint32_t quorate,
                      struct quorum_ring_id ring_id, uint32_t count,
                      const uint32_t *list)
{
    struct notification notification = { .quorate = quorate != 0,
                                         .count = count };

    (void)handle;
    (void)ring_id;
    post_notification(&notification, list, NULL);
}

static void on_nodelist(quorum_handle_t handle, struct quorum_ring_id ring_id,
                        uint32_t count, const uint32_t *list,
                        uint32_t joined_count, const uint32_t *joined,
                        uint32_t left_count, const uint32_t *left)
{
    struct notification notification = { .is_membership = true,
                                         .count = count,
                                         .left_count = left_count };

    (void)handle;
    (void)ring_id;
    (void)joined_count;
    (void)joined;
    post_notification(&notification, list, left);
}

static void disconnect(void)
{
    if (quorum.socket.on) {
        kmr_watch_stop(&quorum.socket);
        quorum_finalize(quorum.handle);
    }
}

static void on_disconnected(void *user)
{
    qb_log(LOG_WARNING, "lost the connection to corosync's quorum service; "
                        "reconnecting");
    kmr_timer_start(&quorum.retry, KMR_QUORUM_RETRY_MS, try_connect, user);
    quorum.ops->members(NULL, 0, NULL, 0, user);
    quorum.ops->quorum(false, NULL, 0, 0, user);
}

static void dispatch(void *user)
{
    if (quorum.socket.broken ||
        quorum_dispatch(quorum.handle, CS_DISPATCH_ALL) != CS_OK) {
        disconnect();
        /* Report the loss after the notifications that are already queued. */
        kmr_timer_start(&quorum.retry, 0, on_disconnected, user);
    }
}

static void try_connect(void *user)
{
    quorum_model_v1_data_t model = { .quorum_notify_fn = on_quorum,
                                     .nodelist_notify_fn = on_nodelist };
    uint32_t type;
    int fd;

    /* Each failure below leaves this retry scheduled. */
    kmr_timer_start(&quorum.retry, KMR_QUORUM_RETRY_MS, try_connect, user);
    if (quorum_model_initialize(&quorum.handle, QUORUM_MODEL_V1,
                                (quorum_model_data_t *)&model, &type,
                                NULL) != CS_OK) {
        return;
    }
    if (quorum_trackstart(quorum.handle, CS_TRACK_CURRENT | CS_TRACK_CHANGES) !=
            CS_OK ||
        quorum_fd_get(quorum.handle, &fd) != CS_OK) {
        quorum_finalize(quorum.handle);
        return;
    }
    kmr_timer_stop(&quorum.retry);
    kmr_watch_start(&quorum.socket, fd, dispatch, user);
    dispatch(user);
}

void kmr_quorum_start(const struct kmr_quorum_ops *ops, void *user)
{
    quorum.ops = ops;
    quorum.user = user;
    try_connect(user);
}

void kmr_quorum_stop(void)
{
    kmr_timer_stop(&quorum.retry);
    kmr_loop_cancel(&quorum);
    disconnect();
}
