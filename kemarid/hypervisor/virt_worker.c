/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Gives one domain's orders to libvirt, in a thread of its own. */
#include "hypervisor/virt.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <libvirt/virterror.h>

#include "common/loop.h"
#include "hypervisor/virt_priv.h"

struct order {
    struct kmr_virt_worker *worker;
    enum kmr_virt_op op;
    char *text;
    kmr_virt_cb cb;
    void *user;
    struct kmr_timer deadline;
    _Atomic bool abandoned; /* nobody waits for it any more */
    /* The thread's, until it has left its letter: */
    struct kmr_virt_reply reply;
    char *xml;
    char error[512];
};

/* The loop starts a thread for one order at a time. So nothing needs a lock. */
struct kmr_virt_worker {
    char *name;
    GQueue waiting;
    struct order *running;
    bool freed;         /* by its owner; it ends when nothing runs */
    virConnectPtr conn; /* the thread's */
};

static void take_answer(void *owner, void *letter);

/* ---- the thread: what an order does ---- */

/* -errno of the last libvirt error; its text goes into the order. */
static int lv_error(struct order *order)
{
    int code = kmr_virt_last_error(order->error, sizeof(order->error));

    if (code == VIR_ERR_NO_DOMAIN) {
        return -ENOENT;
    }
    if (code == VIR_ERR_OPERATION_INVALID && order->op == KMR_VIRT_OP_CREATE) {
        return -EEXIST; /* "already active", even if only just */
    }
    /* asking resets the error: last */
    if (virConnectIsAlive(order->worker->conn) == 1) {
        return -EIO;
    }
    order->reply.maybe = true; /* libvirtd had got it */
    return -ENOTCONN;
}

static int do_create(struct kmr_virt_worker *worker, struct order *order)
{
    virDomainPtr dom;
    int err;

    dom =
        virDomainCreateXML(worker->conn, order->text, VIR_DOMAIN_START_PAUSED);
    if (!dom) {
        err = lv_error(order);
        if (err == -EIO) {
            dom = virDomainLookupByName(worker->conn, worker->name);
            if (dom) {
                err = virDomainIsActive(dom) == 1 ? -EEXIST : err;
                virDomainFree(dom);
            }
        }
        return err;
    }
    if (strcmp(virDomainGetName(dom), worker->name) != 0) {
        snprintf(order->error, sizeof(order->error),
                 "the XML is of domain %.64s, not %.64s", virDomainGetName(dom),
                 worker->name);
        virDomainDestroy(dom);
        virDomainFree(dom);
        return -EIO;
    }
    virDomainFree(dom);
    return 0;
}

static int do_domain(virDomainPtr dom, struct order *order)
{
    int err = -1;

    switch (order->op) {
    case KMR_VIRT_OP_GET_XML:
        order->xml = virDomainGetXMLDesc(dom, VIR_DOMAIN_XML_SECURE |
                                                  VIR_DOMAIN_XML_MIGRATABLE);
        err = order->xml ? 0 : -1;
        break;
    case KMR_VIRT_OP_RESUME:
        err = virDomainResume(dom);
        break;
    case KMR_VIRT_OP_DUMP:
        err =
            virDomainCoreDumpWithFormat(dom, order->text,
                                        VIR_DOMAIN_CORE_DUMP_FORMAT_KDUMP_ZLIB,
                                        VIR_DUMP_MEMORY_ONLY);
        break;
    case KMR_VIRT_OP_CREATE:
        break;
    }
    err = err < 0 ? lv_error(order) : 0;
    /* defined, but not running: no domain to us */
    return err == -EIO && virDomainIsActive(dom) == 0 ? -ENOENT : err;
}

/* A libvirtd that hangs makes each call take long. So `abandoned` is read just
 * before the call that changes something. */
static int execute(struct kmr_virt_worker *worker, struct order *order)
{
    virDomainPtr dom;
    int err;

    if (!worker->conn || virConnectIsAlive(worker->conn) != 1) {
        g_clear_pointer(&worker->conn, virConnectClose);
        worker->conn = kmr_virt_open(order->error, sizeof(order->error));
    }
    if (!worker->conn) {
        return -ENOTCONN;
    }
    if (order->op == KMR_VIRT_OP_CREATE) {
        return order->abandoned ? -ECANCELED : do_create(worker, order);
    }
    dom = virDomainLookupByName(worker->conn, worker->name);
    if (!dom) {
        return lv_error(order);
    }
    err = order->abandoned ? -ECANCELED : do_domain(dom, order);
    virDomainFree(dom);
    return err;
}

static void *run(void *data)
{
    struct order *order = data;

    order->reply.err = execute(order->worker, order);
    kmr_loop_post(order, take_answer, NULL);
    return NULL;
}

static void *close_and_free(void *data)
{
    struct kmr_virt_worker *worker = data;

    g_clear_pointer(&worker->conn, virConnectClose);
    g_free(worker->name);
    g_free(worker);
    return NULL;
}

/* ---- the loop ---- */

static void order_free(void *data)
{
    struct order *order = data;

    kmr_timer_stop(&order->deadline);
    g_free(order->text);
    g_free(order->xml);
    g_free(order);
}

static void go_on(struct kmr_virt_worker *worker)
{
    struct order *next = g_queue_peek_head(&worker->waiting);

    if (worker->running) {
        return;
    }
    if (worker->freed) {
        kmr_loop_thread(close_and_free, worker);
    } else if (next) {
        worker->running = g_queue_pop_head(&worker->waiting);
        if (kmr_loop_thread(run, next) != 0) {
            next->reply.err = -EIO;
            strcpy(next->error, "kemarid can't start a thread");
            kmr_loop_post(next, take_answer, NULL);
        }
    }
}

static void take_answer(void *owner, void *letter)
{
    struct order *order = owner;
    struct kmr_virt_worker *worker = order->worker;

    (void)letter;
    order->reply.error = order->reply.err ? order->error : "";
    order->reply.text = order->xml ? order->xml : "";
    if (!order->abandoned) {
        order->cb(&order->reply, order->user);
    }
    order_free(g_steal_pointer(&worker->running));
    go_on(worker);
}

static void expired(void *data)
{
    struct order *order = data;
    struct kmr_virt_reply reply = { .err = -ETIMEDOUT, .text = "" };

    order->abandoned = true;
    reply.maybe = !g_queue_remove(&order->worker->waiting, order);
    reply.error = reply.maybe ? "libvirt did not answer in time"
                              : "deadline passed before it could start "
                                "(libvirt is busy with an earlier order)";
    order->cb(&reply, order->user);
    if (!reply.maybe) {
        order_free(order);
    }
}

int kmr_virt_submit(struct kmr_virt_worker *worker,
                    const struct kmr_virt_request *spec, kmr_virt_cb cb,
                    void *user)
{
    bool wants_text =
        spec->op == KMR_VIRT_OP_CREATE || spec->op == KMR_VIRT_OP_DUMP;
    struct order *order;

    if (spec->timeout_ms == 0 || spec->timeout_ms > KMR_VIRT_DEADLINE_MAX_MS ||
        wants_text != (spec->text != NULL)) {
        return -EINVAL;
    }
    if (wants_text && strlen(spec->text) > KMR_VIRT_TEXT_MAX) {
        return -E2BIG;
    }
    if (worker->waiting.length >= KMR_VIRT_QUEUE_MAX) {
        return -ENOBUFS;
    }
    order = g_new0(struct order, 1);
    order->worker = worker;
    order->op = spec->op;
    order->text = g_strdup(spec->text);
    order->cb = cb;
    order->user = user;
    kmr_timer_start(&order->deadline, spec->timeout_ms, expired, order);
    g_queue_push_tail(&worker->waiting, order);
    go_on(worker);
    return 0;
}

struct kmr_virt_worker *kmr_virt_worker_new(const char *domain)
{
    struct kmr_virt_worker worker = { .name = g_strdup(domain) };

    return g_memdup2(&worker, sizeof(worker));
}

void kmr_virt_worker_free(struct kmr_virt_worker *worker)
{
    if (!worker) {
        return;
    }
    g_queue_clear_full(&worker->waiting, order_free);
    if (worker->running) {
        worker->running->abandoned = true;
        kmr_timer_stop(&worker->running->deadline);
    }
    worker->freed = true;
    go_on(worker);
}
