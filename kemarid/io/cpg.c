/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sends and receives messages in the kemarids' corosync group (CPG). */
#include "io/cpg.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <corosync/cpg.h>
#include <qb/qbdefs.h>
#include <qb/qblog.h>

#include "io/cmap.h"
#include "io/seal.h"

struct item {
    struct item *next;
    size_t len;
    uint8_t data[];
};

struct kmr_cpg {
    qb_loop_t *loop;
    struct kmr_cpg_ops ops;
    void *user;
    struct cpg_name group;
    cpg_handle_t handle;
    int fd; /* -1: not connected */
    uint32_t nodeid;
    struct kmr_seal seal;
    time_t key_read; /* at ..., monotonic */
    qb_loop_timer_handle timer, flush_timer;
    struct item *first, **last;
    unsigned waiting;
};

static void try_connect(void *data);
static void flush(void *data);

static struct kmr_cpg *context(cpg_handle_t handle)
{
    void *cpg = NULL;

    return cpg_context_get(handle, &cpg) == CS_OK ? cpg : NULL;
}

/* The cluster's key may have been changed since we joined. */
static bool has_new_key(struct kmr_cpg *cpg)
{
    struct timespec now;
    struct kmr_seal seal;
    char path[512];
    bool is_new;

    clock_gettime(CLOCK_MONOTONIC, &now);
    if (now.tv_sec == cpg->key_read) {
        return false;
    }
    cpg->key_read = now.tv_sec;
    kmr_cmap_key_file(path, sizeof(path));
    is_new = kmr_seal_init(&seal, path) == 0 && seal.there &&
             memcmp(&seal, &cpg->seal, sizeof(seal)) != 0;
    if (is_new) {
        qb_log(LOG_NOTICE, "%s: the cluster has a new key", path);
        cpg->seal = seal;
    }
    return is_new;
}

static bool is_sealed(struct kmr_cpg *cpg, uint32_t nodeid, uint32_t pid,
                      const uint8_t *data, size_t len)
{
    const uint8_t *sum = data + len - KMR_SEAL_BYTES;

    if (len < KMR_SEAL_BYTES) {
        return false;
    }
    len -= KMR_SEAL_BYTES;
    return kmr_seal_fits(&cpg->seal, nodeid, pid, data, len, sum) ||
           (has_new_key(cpg) &&
            kmr_seal_fits(&cpg->seal, nodeid, pid, data, len, sum));
}

static void deliver(cpg_handle_t handle, const struct cpg_name *group,
                    uint32_t nodeid, uint32_t pid, void *msg, size_t len)
{
    struct kmr_cpg *cpg = context(handle);

    const uint8_t *data = msg;

    (void)group;
    if (!cpg) {
        return;
    }
    if (!is_sealed(cpg, nodeid, pid, data, len)) {
        cpg->ops.unsealed(nodeid, pid, cpg->user);
        return;
    }
    cpg->ops.message(nodeid, data, len - KMR_SEAL_BYTES, cpg->user);
}

static void confchg(cpg_handle_t handle, const struct cpg_name *group,
                    const struct cpg_address *members, size_t count,
                    const struct cpg_address *left, size_t left_count,
                    const struct cpg_address *joined, size_t joined_count)
{
    struct kmr_cpg *cpg = context(handle);
    uint32_t nodeids[KMR_CPG_NODES_MAX];
    unsigned n = 0;

    (void)group;
    (void)left;
    (void)left_count;
    (void)joined;
    (void)joined_count;
    if (!cpg) {
        return;
    }
    for (size_t i = 0; i < count && n < KMR_CPG_NODES_MAX; i++) {
        nodeids[n++] = members[i].nodeid;
    }
    cpg->ops.members(nodeids, n, cpg->user);
}

static void drop_queue(struct kmr_cpg *cpg)
{
    while (cpg->first) {
        struct item *item = cpg->first;

        cpg->first = item->next;
        free(item);
    }
    cpg->last = &cpg->first;
    cpg->waiting = 0;
}

static void disconnect(struct kmr_cpg *cpg)
{
    if (cpg->fd >= 0) {
        qb_loop_poll_del(cpg->loop, cpg->fd);
        cpg->fd = -1;
        cpg_finalize(cpg->handle);
    }
    drop_queue(cpg);
}

static void retry(struct kmr_cpg *cpg)
{
    qb_loop_timer_add(cpg->loop, QB_LOOP_MED,
                      KMR_CPG_RETRY_MS * QB_TIME_NS_IN_MSEC, cpg, try_connect,
                      &cpg->timer);
}

static int32_t dispatch(int32_t fd, int32_t revents, void *data)
{
    struct kmr_cpg *cpg = data;

    (void)fd;
    if ((revents & (POLLERR | POLLHUP | POLLNVAL)) ||
        cpg_dispatch(cpg->handle, CS_DISPATCH_ALL) != CS_OK) {
        disconnect(cpg);
        cpg->ops.connected(false, 0, cpg->user);
        retry(cpg);
    }
    return 0;
}

static void read_key(struct kmr_cpg *cpg)
{
    char path[512];
    int err;

    kmr_cmap_key_file(path, sizeof(path));
    err = kmr_seal_init(&cpg->seal, path);
    if (err) {
        qb_log(LOG_ERR, "%s: %s", path, strerror(-err));
    } else if (!cpg->seal.there) {
        qb_log(LOG_WARNING,
               "the cluster has no key (%s): every member of the group "
               "haclient may speak for kemarid, and the streams between QEMUs "
               "are not encrypted; corosync-keygen makes one, for all nodes",
               path);
    }
}

static void try_connect(void *data)
{
    struct kmr_cpg *cpg = data;
    cpg_model_v1_data_t model = {
        .cpg_deliver_fn = deliver,
        .cpg_confchg_fn = confchg,
    };
    uint32_t nodeid = 0;

    cpg->timer = 0;
    if (cpg_model_initialize(&cpg->handle, CPG_MODEL_V1,
                             (cpg_model_data_t *)&model, cpg) != CS_OK) {
        retry(cpg);
        return;
    }
    if (cpg_join(cpg->handle, &cpg->group) != CS_OK ||
        cpg_local_get(cpg->handle, &nodeid) != CS_OK ||
        cpg_fd_get(cpg->handle, &cpg->fd) != CS_OK) {
        cpg_finalize(cpg->handle);
        cpg->fd = -1;
        retry(cpg);
        return;
    }
    cpg->nodeid = nodeid;
    read_key(cpg);
    qb_loop_poll_add(cpg->loop, QB_LOOP_HIGH, cpg->fd, POLLIN, cpg, dispatch);
    cpg->ops.connected(true, nodeid, cpg->user);
}

int kmr_cpg_start(qb_loop_t *loop, const char *group,
                  const struct kmr_cpg_ops *ops, void *user,
                  struct kmr_cpg **ret_cpg)
{
    struct kmr_cpg *cpg = calloc(1, sizeof(*cpg));

    if (!cpg) {
        return -ENOMEM;
    }
    cpg->loop = loop;
    cpg->ops = *ops;
    cpg->user = user;
    cpg->fd = -1;
    cpg->last = &cpg->first;
    cpg->group.length =
        (uint32_t)snprintf(cpg->group.value, sizeof(cpg->group.value), "%s",
                           group);
    *ret_cpg = cpg;
    try_connect(cpg);
    return 0;
}

void kmr_cpg_stop(struct kmr_cpg *cpg)
{
    if (!cpg) {
        return;
    }
    if (cpg->timer) {
        qb_loop_timer_del(cpg->loop, cpg->timer);
    }
    if (cpg->flush_timer) {
        qb_loop_timer_del(cpg->loop, cpg->flush_timer);
    }
    disconnect(cpg);
    free(cpg);
}

static cs_error_t mcast(struct kmr_cpg *cpg, const uint8_t *buf, size_t len)
{
    uint8_t sum[KMR_SEAL_BYTES];
    struct iovec iov[] = { { (void *)(uintptr_t)buf, len },
                           { sum, sizeof(sum) } };

    kmr_seal_make(&cpg->seal, cpg->nodeid, (uint32_t)getpid(), buf, len, sum);
    return cpg_mcast_joined(cpg->handle, CPG_TYPE_AGREED, iov, 2);
}

static void flush(void *data)
{
    struct kmr_cpg *cpg = data;

    cpg->flush_timer = 0;
    while (cpg->first) {
        struct item *item = cpg->first;
        cs_error_t err = mcast(cpg, item->data, item->len);

        if (err == CS_ERR_TRY_AGAIN) {
            qb_loop_timer_add(cpg->loop, QB_LOOP_HIGH,
                              KMR_CPG_FLUSH_MS * QB_TIME_NS_IN_MSEC, cpg, flush,
                              &cpg->flush_timer);
            return;
        }
        cpg->first = item->next;
        if (!cpg->first) {
            cpg->last = &cpg->first;
        }
        cpg->waiting--;
        free(item);
    }
}

int kmr_cpg_send(struct kmr_cpg *cpg, const uint8_t *buf, size_t len)
{
    struct item *item;

    if (cpg->fd < 0) {
        return -ENOTCONN;
    }
    if (!cpg->first) {
        cs_error_t err = mcast(cpg, buf, len);

        if (err != CS_ERR_TRY_AGAIN) {
            return err == CS_OK ? 0 : -ENOTCONN;
        }
    }
    if (cpg->waiting >= KMR_CPG_QUEUE_MAX) {
        return -ENOBUFS;
    }
    item = malloc(sizeof(*item) + len);
    if (!item) {
        return -ENOMEM;
    }
    item->next = NULL;
    item->len = len;
    memcpy(item->data, buf, len);
    *cpg->last = item;
    cpg->last = &item->next;
    cpg->waiting++;
    if (!cpg->flush_timer) {
        qb_loop_timer_add(cpg->loop, QB_LOOP_HIGH,
                          KMR_CPG_FLUSH_MS * QB_TIME_NS_IN_MSEC, cpg, flush,
                          &cpg->flush_timer);
    }
    return 0;
}

const struct kmr_seal *kmr_cpg_seal(const struct kmr_cpg *cpg)
{
    return &cpg->seal;
}

bool kmr_cpg_stream_key(const struct kmr_cpg *cpg, const char *instance,
                        uint8_t *ret_key)
{
    return kmr_seal_stream_key(&cpg->seal, instance, ret_key);
}
