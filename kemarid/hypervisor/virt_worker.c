/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Executes one domain's libvirt requests in order, each in a thread. */
#include "hypervisor/virt.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <libvirt/libvirt-qemu.h>
#include <libvirt/virterror.h>

#include "common/loop.h"
#include "common/vm_id.h"
#include "hypervisor/domxml.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/virt_priv.h"
#include "hypervisor/xmltree.h"

#define AGENT_TIMEOUT_S 5

struct request {
    struct kmr_virt_worker *worker;
    enum kmr_virt_op op;
    char *text; /* the XML of the domain to start, or the path for DUMP */
    kmr_virt_cb cb;
    void *user;
    struct kmr_timer deadline;
    _Atomic bool abandoned; /* The request has timed out or was canceled. */
    /* The thread owns the remaining members until it posts the result. */
    struct kmr_virt_reply reply;
    char *result;
    char error[512];
};

/* Only one request of a worker runs at a time, so no lock is needed. */
struct kmr_virt_worker {
    char *name;
    GQueue waiting;
    struct request *running;
    bool freed;         /* Freeing waits for the running request. */
    virConnectPtr conn; /* used only by the request's thread */
};

static void handle_result(void *owner, void *payload);

static bool starts_domain(enum kmr_virt_op op)
{
    return op == KMR_VIRT_OP_CREATE || op == KMR_VIRT_OP_RESTORE;
}

/* ---- Code that runs in the request's thread ---- */

/* Stores libvirt's last error message in the request, and returns -errno. */
static int translate_error(struct request *request)
{
    int code = kmr_virt_last_error(request->error, sizeof(request->error));

    if (code == VIR_ERR_NO_DOMAIN) {
        return -ENOENT;
    }
    if (code == VIR_ERR_OPERATION_INVALID && starts_domain(request->op)) {
        return -EEXIST; /* libvirt says "already active". */
    }
    /* This call resets libvirt's last error, so it must come last. */
    if (virConnectIsAlive(request->worker->conn) == 1) {
        return -EIO;
    }
    request->reply.maybe = true; /* libvirtd may have received the request. */
    return -ENOTCONN;
}

static virDomainPtr look_up(const struct kmr_virt_worker *worker)
{
    g_autofree char *name = kmr_vm_id_name(worker->name);

    return virDomainLookupByName(worker->conn, name);
}

/*
 * Starts the domain paused. A generic failure becomes -EEXIST if a domain of
 * that name is running.
 */
static int do_create(struct kmr_virt_worker *worker, struct request *request)
{
    virDomainPtr dom;
    int err;

    dom = virDomainCreateXML(worker->conn, request->text,
                             VIR_DOMAIN_START_PAUSED);
    if (!dom) {
        err = translate_error(request);
        if (err == -EIO) {
            dom = look_up(worker);
            if (dom) {
                err = virDomainIsActive(dom) == 1 ? -EEXIST : err;
                virDomainFree(dom);
            }
        }
        return err;
    }
    if (!kmr_vm_id_is(worker->name, virDomainGetName(dom))) {
        snprintf(request->error, sizeof(request->error),
                 "the XML defines domain %.64s, not %.64s",
                 virDomainGetName(dom), worker->name);
        virDomainDestroy(dom);
        virDomainFree(dom);
        return -EIO;
    }
    virDomainFree(dom);
    return 0;
}

static int do_restore(struct kmr_virt_worker *worker, struct request *request)
{
    g_autofree char *path = kmr_saved_state_path(worker->name);

    if (virDomainRestoreFlags(worker->conn, path, request->text,
                              VIR_DOMAIN_SAVE_PAUSED) < 0) {
        return translate_error(request);
    }
    return 0;
}

/* Until now, the state could bring the guest back if its QEMU was killed. */
static int retire_state(const char *vm, struct request *request)
{
    int err = kmr_saved_state_exists(vm) ? kmr_saved_state_retire(vm) : 0;

    if (err) {
        snprintf(request->error, sizeof(request->error),
                 "cannot rename the saved memory in " KMR_SAVED_STATE_DIR
                 ": %s",
                 g_strerror(-err));
    }
    return err;
}

/* libvirtd would log an error for each command to an absent agent. */
static int query_freeze(virDomainPtr dom, struct request *request)
{
    g_autofree char *xml = virDomainGetXMLDesc(dom, 0);
    xmlDoc *doc = xml ? kmr_xml_parse(xml, strlen(xml)) : NULL;
    const xmlNode *root = xmlDocGetRootElement(doc);
    bool configured = kmr_xml_find(root, KMR_DOMXML_AGENT);
    bool connected = kmr_xml_find(root, KMR_DOMXML_AGENT_CONNECTED);

    xmlFreeDoc(doc);
    if (xml && !connected) {
        strcpy(request->error, "no guest agent is connected");
        return configured ? -EAGAIN : -ENOTSUP;
    }
    if (connected) {
        request->result =
            virDomainQemuAgentCommand(dom,
                                      "{\"execute\":\"guest-fsfreeze-status\"}",
                                      AGENT_TIMEOUT_S, 0);
    }
    return request->result ? 0 : translate_error(request);
}

/* The host's time is read first, so that a slow reply does not count as lag. */
static int set_clock(virDomainPtr dom, struct request *request)
{
    long long host_us = g_get_real_time(), guest_s, lag_s;
    unsigned guest_ns;

    if (virDomainGetTime(dom, &guest_s, &guest_ns, 0) < 0) {
        return -1;
    }
    lag_s = (host_us - guest_ns / 1000) / G_USEC_PER_SEC - guest_s;
    if (lag_s < 1) {
        return 0;
    }
    request->result = g_strdup_printf("%lld", lag_s);
    host_us = g_get_real_time();
    return virDomainSetTime(dom, host_us / G_USEC_PER_SEC,
                            (unsigned)(host_us % G_USEC_PER_SEC) * 1000, 0);
}

static int do_domain(virDomainPtr dom, struct request *request)
{
    int err = -1;

    switch (request->op) {
    case KMR_VIRT_OP_GET_XML:
        request->result =
            virDomainGetXMLDesc(dom, VIR_DOMAIN_XML_SECURE |
                                         VIR_DOMAIN_XML_MIGRATABLE);
        err = request->result ? 0 : -1;
        break;
    case KMR_VIRT_OP_RESUME:
        if (retire_state(request->worker->name, request) != 0) {
            return -EIO;
        }
        err = virDomainResume(dom);
        break;
    case KMR_VIRT_OP_FREEZE_STATUS:
        return query_freeze(dom, request);
    case KMR_VIRT_OP_SET_CLOCK:
        err = set_clock(dom, request);
        break;
    case KMR_VIRT_OP_THAW:
        err = virDomainFSThaw(dom, NULL, 0, 0);
        break;
    case KMR_VIRT_OP_DUMP:
        err =
            virDomainCoreDumpWithFormat(dom, request->text,
                                        VIR_DOMAIN_CORE_DUMP_FORMAT_KDUMP_ZLIB,
                                        VIR_DUMP_MEMORY_ONLY);
        break;
    case KMR_VIRT_OP_CREATE:
    case KMR_VIRT_OP_RESTORE:
        break;
    }
    err = err < 0 ? translate_error(request) : 0;
    /* A domain that is defined but inactive counts as missing. */
    return err == -EIO && virDomainIsActive(dom) == 0 ? -ENOENT : err;
}

/* Each call to a hung libvirtd can take long, so `abandoned` is checked just
 * before the call that has an effect. */
static int execute(struct kmr_virt_worker *worker, struct request *request)
{
    virDomainPtr dom;
    int err;

    if (!worker->conn || virConnectIsAlive(worker->conn) != 1) {
        g_clear_pointer(&worker->conn, virConnectClose);
        worker->conn = kmr_virt_open(request->error, sizeof(request->error));
    }
    if (!worker->conn) {
        return -ENOTCONN;
    }
    if (request->op == KMR_VIRT_OP_CREATE) {
        return request->abandoned ? -ECANCELED : do_create(worker, request);
    }
    if (request->op == KMR_VIRT_OP_RESTORE) {
        return request->abandoned ? -ECANCELED : do_restore(worker, request);
    }
    dom = look_up(worker);
    if (!dom) {
        return translate_error(request);
    }
    err = request->abandoned ? -ECANCELED : do_domain(dom, request);
    virDomainFree(dom);
    return err;
}

static void *request_thread(void *data)
{
    struct request *request = data;

    request->reply.err = execute(request->worker, request);
    kmr_loop_post(request, handle_result, NULL);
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

/* ---- Code that runs in the event loop ---- */

static void request_free(void *data)
{
    struct request *request = data;

    kmr_timer_stop(&request->deadline);
    g_free(request->text);
    g_free(request->result);
    g_free(request);
}

static void start_next(struct kmr_virt_worker *worker)
{
    struct request *next = g_queue_peek_head(&worker->waiting);

    if (worker->running) {
        return;
    }
    if (worker->freed) {
        /* Closing the connection can block, too. */
        kmr_loop_thread(close_and_free, worker);
    } else if (next) {
        worker->running = g_queue_pop_head(&worker->waiting);
        if (kmr_loop_thread(request_thread, next) != 0) {
            next->reply.err = -EIO;
            strcpy(next->error, "cannot start a thread to call libvirt");
            kmr_loop_post(next, handle_result, NULL);
        }
    }
}

static void handle_result(void *owner, void *payload)
{
    struct request *request = owner;
    struct kmr_virt_worker *worker = request->worker;

    (void)payload;
    request->reply.error = request->reply.err ? request->error : "";
    request->reply.text = request->result ? request->result : "";
    if (!request->abandoned) {
        request->cb(&request->reply, request->user);
    }
    request_free(g_steal_pointer(&worker->running));
    start_next(worker);
}

/*
 * Fails a request. One that has left the queue is running, so it may still take
 * effect (`maybe`), and handle_result() frees it later.
 */
static void on_timeout(void *data)
{
    struct request *request = data;
    struct kmr_virt_reply reply = { .err = -ETIMEDOUT, .text = "" };

    request->abandoned = true;
    reply.maybe = !g_queue_remove(&request->worker->waiting, request);
    reply.error = reply.maybe ? "libvirt did not answer in time"
                              : "timed out while libvirt was busy "
                                "with an earlier request";
    request->cb(&reply, request->user);
    if (!reply.maybe) {
        request_free(request);
    }
}

int kmr_virt_submit(struct kmr_virt_worker *worker,
                    const struct kmr_virt_request *spec, kmr_virt_cb cb,
                    void *user)
{
    bool wants_text = starts_domain(spec->op) || spec->op == KMR_VIRT_OP_DUMP;
    struct request *request;

    if (spec->timeout_ms == 0 ||
        (spec->timeout_ms > KMR_VIRT_DEADLINE_MAX_MS &&
         !starts_domain(spec->op)) ||
        wants_text != (spec->text != NULL)) {
        return -EINVAL;
    }
    if (wants_text && strlen(spec->text) > KMR_VIRT_TEXT_MAX) {
        return -E2BIG;
    }
    if (worker->waiting.length >= KMR_VIRT_QUEUE_MAX) {
        return -ENOBUFS;
    }
    request = g_new0(struct request, 1);
    request->worker = worker;
    request->op = spec->op;
    request->text = g_strdup(spec->text);
    request->cb = cb;
    request->user = user;
    kmr_timer_start(&request->deadline, spec->timeout_ms, on_timeout, request);
    g_queue_push_tail(&worker->waiting, request);
    start_next(worker);
    return 0;
}

struct kmr_virt_worker *kmr_virt_worker_new(const char *vm)
{
    struct kmr_virt_worker worker = { .name = g_strdup(vm) };

    return g_memdup2(&worker, sizeof(worker));
}

void kmr_virt_worker_free(struct kmr_virt_worker *worker)
{
    if (!worker) {
        return;
    }
    g_queue_clear_full(&worker->waiting, request_free);
    if (worker->running) {
        worker->running->abandoned = true;
        kmr_timer_stop(&worker->running->deadline);
    }
    worker->freed = true;
    start_next(worker);
}
