/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tracks corosync's quorum and membership. */
#include "io/quorum.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include <corosync/corotypes.h>
#include <corosync/quorum.h>
#include <qb/qbdefs.h>
#include <qb/qblog.h>

#include "io/cmap.h"

struct kmr_quorum {
    qb_loop_t *loop;
    const struct kmr_quorum_ops *ops;
    void *user;
    quorum_handle_t handle;
    int fd; /* -1: not connected */
    qb_loop_timer_handle timer;
};

static void try_connect(void *data);

static const struct kmr_quorum *quorum_of(quorum_handle_t handle)
{
    const void *context = NULL;

    return quorum_context_get(handle, &context) == CS_OK ? context : NULL;
}

static void on_quorum(quorum_handle_t handle, uint32_t quorate,
                      struct quorum_ring_id ring_id, uint32_t count,
                      const uint32_t *list)
{
    const struct kmr_quorum *quorum = quorum_of(handle);

    (void)ring_id;
    if (quorum) {
        quorum->ops->quorum(quorate != 0, list,
                            QB_MIN(count, KMR_QUORUM_NODES_MAX),
                            kmr_cmap_count_nodes(), quorum->user);
    }
}

static void on_nodelist(quorum_handle_t handle, struct quorum_ring_id ring_id,
                        uint32_t count, const uint32_t *list,
                        uint32_t joined_count, const uint32_t *joined,
                        uint32_t left_count, const uint32_t *left)
{
    const struct kmr_quorum *quorum = quorum_of(handle);

    (void)ring_id;
    (void)joined_count;
    (void)joined;
    if (quorum) {
        quorum->ops->members(list, count, left, left_count, quorum->user);
    }
}

static void retry(struct kmr_quorum *quorum)
{
    qb_loop_timer_add(quorum->loop, QB_LOOP_MED,
                      KMR_QUORUM_RETRY_MS * QB_TIME_NS_IN_MSEC, quorum,
                      try_connect, &quorum->timer);
}

static void drop(struct kmr_quorum *quorum)
{
    if (quorum->fd >= 0) {
        qb_loop_poll_del(quorum->loop, quorum->fd);
        quorum->fd = -1;
        quorum_finalize(quorum->handle);
    }
}

static int32_t dispatch(int32_t fd, int32_t revents, void *data)
{
    struct kmr_quorum *quorum = data;

    (void)fd;
    if ((revents & (POLLERR | POLLHUP | POLLNVAL)) ||
        quorum_dispatch(quorum->handle, CS_DISPATCH_ALL) != CS_OK) {
        qb_log(LOG_WARNING, "lost corosync's quorum service");
        drop(quorum);
        quorum->ops->members(NULL, 0, NULL, 0, quorum->user);
        quorum->ops->quorum(false, NULL, 0, 0, quorum->user);
        retry(quorum);
    }
    return 0;
}

static void try_connect(void *data)
{
    struct kmr_quorum *quorum = data;
    quorum_model_v1_data_t model = { .quorum_notify_fn = on_quorum,
                                     .nodelist_notify_fn = on_nodelist };
    uint32_t type;

    quorum->timer = 0;
    if (quorum_model_initialize(&quorum->handle, QUORUM_MODEL_V1,
                                (quorum_model_data_t *)&model, &type,
                                quorum) != CS_OK) {
        retry(quorum);
        return;
    }
    if (quorum_trackstart(quorum->handle,
                          CS_TRACK_CURRENT | CS_TRACK_CHANGES) != CS_OK ||
        quorum_fd_get(quorum->handle, &quorum->fd) != CS_OK) {
        quorum_finalize(quorum->handle);
        quorum->fd = -1;
        retry(quorum);
        return;
    }
    qb_loop_poll_add(quorum->loop, QB_LOOP_HIGH, quorum->fd, POLLIN, quorum,
                     dispatch);
    quorum_dispatch(quorum->handle, CS_DISPATCH_ALL);
}

int kmr_quorum_start(qb_loop_t *loop, const struct kmr_quorum_ops *ops,
                     void *user, struct kmr_quorum **ret_quorum)
{
    struct kmr_quorum *quorum = calloc(1, sizeof(*quorum));

    if (!quorum) {
        return -ENOMEM;
    }
    quorum->loop = loop;
    quorum->ops = ops;
    quorum->user = user;
    quorum->fd = -1;
    *ret_quorum = quorum;
    try_connect(quorum);
    return 0;
}

void kmr_quorum_stop(struct kmr_quorum *quorum)
{
    if (!quorum) {
        return;
    }
    if (quorum->timer) {
        qb_loop_timer_del(quorum->loop, quorum->timer);
    }
    drop(quorum);
    free(quorum);
}
