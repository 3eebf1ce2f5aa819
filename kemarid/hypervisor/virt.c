/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps a connection to libvirt, and reports domains that start or stop. */
#include "hypervisor/virt.h"

#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <libvirt/virterror.h>
#include <libxml/parser.h>

#include "common/loop.h"
#include "common/vm_id.h"
#include "hypervisor/virt_loop.h"
#include "hypervisor/virt_priv.h"

#define BACKOFF_MIN_MS 200u
#define BACKOFF_MAX_MS 5000u
#define KEEPALIVE_S 2
#define KEEPALIVE_COUNT 3
#define REASON_MAX 256

static struct {
    char *uri;
    struct kmr_virt_ops ops;
    bool up; /* Only the event loop's thread uses `up` and `last_reason`. */
    char last_reason[REASON_MAX];
} virt;

bool kmr_virt_is_connected(void)
{
    return virt.up;
}

/* ---- Helpers shared with virt_worker.c ---- */

/* Keeps libvirt from printing errors. The callers report them. */
static void ignore_error(void *user, virErrorPtr error)
{
    (void)user;
    (void)error;
}

int kmr_virt_last_error(char *ret_error, size_t size)
{
    virErrorPtr e = virGetLastError();

    snprintf(ret_error, size, "%s",
             e && e->message ? e->message : "unknown libvirt error");
    for (char *p = ret_error; *p; p++) {
        if ((unsigned char)*p < ' ') {
            *p = ' ';
        }
    }
    return e ? e->code : 0;
}

virConnectPtr kmr_virt_open(char *ret_error, size_t size)
{
    virConnectPtr conn = virConnectOpen(virt.uri);

    if (!conn) {
        kmr_virt_last_error(ret_error, size);
        return NULL;
    }
    if (virConnectSetKeepAlive(conn, KEEPALIVE_S, KEEPALIVE_COUNT) < 0) {
        kmr_virt_last_error(ret_error, size);
        virConnectClose(conn);
        return NULL;
    }
    return conn;
}

/* ---- Handlers that run in the event loop ---- */

/* The payload is the connection's error message, or "" once connected. */
static void handle_connection(void *user, void *payload)
{
    const char *reason = payload;

    if (virt.up != !*reason || strcmp(reason, virt.last_reason) != 0) {
        virt.up = !*reason;
        g_strlcpy(virt.last_reason, reason, sizeof(virt.last_reason));
        virt.ops.connected(virt.up, reason, user);
    }
}

static void handle_lifecycle(void *user, void *name)
{
    virt.ops.domain(name, user);
}

/* ---- libvirt's callbacks, which have their own thread ---- */

static void *callback_thread(void *context)
{
    g_main_loop_run(g_main_loop_new(context, FALSE));
    return NULL;
}

static int on_lifecycle(virConnectPtr conn, virDomainPtr dom, int event,
                        int detail, void *user)
{
    (void)conn;
    (void)detail;
    if (event == VIR_DOMAIN_EVENT_STARTED ||
        event == VIR_DOMAIN_EVENT_STOPPED) {
        kmr_loop_post(user, handle_lifecycle, kmr_vm_id(virDomainGetName(dom)));
    }
    return 0;
}

static void on_close(virConnectPtr conn, int reason, void *close_reasons)
{
    static const char *const reasons[] = { "connection error",
                                           "libvirtd closed the connection",
                                           "keep-alive timeout",
                                           "connection closed by kemarid" };

    (void)conn;
    g_async_queue_push(close_reasons,
                       g_strdup(reason >= 0 && reason < 4 ? reasons[reason]
                                                          : "connection lost"));
}

/* ---- The thread that owns the connection ---- */

/* Subscribes to lifecycle events, and waits until the connection closes.
 * Returns false if the subscription failed. */
static bool serve(virConnectPtr conn, GAsyncQueue *close_reasons, void *user)
{
    char error[REASON_MAX];
    int id =
        virConnectRegisterCloseCallback(conn, on_close, close_reasons, NULL);

    if (id == 0) {
        id = virConnectDomainEventRegisterAny(
            conn, NULL, VIR_DOMAIN_EVENT_ID_LIFECYCLE,
            VIR_DOMAIN_EVENT_CALLBACK(on_lifecycle), user, NULL);
    }
    if (id < 0) {
        kmr_virt_last_error(error, sizeof(error));
        kmr_loop_post(user, handle_connection, g_strdup(error));
    } else {
        /* Report "up", and then block until on_close() supplies a reason. */
        kmr_loop_post(user, handle_connection, g_strdup(""));
        kmr_loop_post(user, handle_connection,
                      g_async_queue_pop(close_reasons));
        virConnectDomainEventDeregisterAny(conn, id);
    }
    virConnectUnregisterCloseCallback(conn, on_close);
    virConnectClose(conn);
    return id >= 0;
}

static void *connection_thread(void *user)
{
    GAsyncQueue *close_reasons = g_async_queue_new();
    char error[REASON_MAX];

    for (unsigned ms = BACKOFF_MIN_MS;; ms = MIN(2 * ms, BACKOFF_MAX_MS)) {
        virConnectPtr conn = kmr_virt_open(error, sizeof(error));

        /* Discard a late notification about the previous connection. */
        g_free(g_async_queue_try_pop(close_reasons));
        if (!conn) {
            kmr_loop_post(user, handle_connection, g_strdup(error));
        } else if (serve(conn, close_reasons, user)) {
            ms = BACKOFF_MIN_MS;
        }
        g_usleep(ms * 1000ul);
    }
    return NULL;
}

int kmr_virt_start(const char *uri, const struct kmr_virt_ops *ops, void *user)
{
    int err = kmr_loop_thread(callback_thread, kmr_virt_loop_new());

    xmlInitParser(); /* The threads of the workers parse XML. */
    virSetErrorFunc(NULL, ignore_error);
    virt.uri = g_strdup(*uri ? uri : KMR_VIRT_URI_DEFAULT);
    virt.ops = *ops;
    return err ? err : kmr_loop_thread(connection_thread, user);
}
