/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps a connection to libvirt, and reports domains that start or end. */
#include "hypervisor/virt.h"

#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <libvirt/virterror.h>

#include "common/loop.h"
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
    bool up; /* the loop's, as is the next one */
    char last_reason[REASON_MAX];
} virt;

bool kmr_virt_is_connected(void)
{
    return virt.up;
}

/* ---- shared with virt_worker.c ---- */

static void quiet(void *user, virErrorPtr error)
{
    (void)user;
    (void)error; /* it is returned; nothing is printed behind our back */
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

/* ---- letters ---- */

/* `reason`: why there is no connection; "" when there is one. */
static void take_state(void *user, void *letter)
{
    const char *reason = letter;

    if (virt.up != !*reason || strcmp(reason, virt.last_reason) != 0) {
        virt.up = !*reason;
        g_strlcpy(virt.last_reason, reason, sizeof(virt.last_reason));
        virt.ops.connected(virt.up, reason, user);
    }
}

static void take_domain(void *user, void *name)
{
    virt.ops.domain(name, user);
}

/* ---- libvirt's callbacks, in a thread of their own ---- */

static void *run_callbacks(void *context)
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
        kmr_loop_post(user, take_domain, g_strdup(virDomainGetName(dom)));
    }
    return 0;
}

static void on_close(virConnectPtr conn, int reason, void *lost)
{
    static const char *const reasons[] = { "connection error",
                                           "libvirtd closed the connection",
                                           "keep-alive timeout", "closed" };

    (void)conn;
    g_async_queue_push(lost,
                       g_strdup(reason >= 0 && reason < 4 ? reasons[reason]
                                                          : "lost"));
}

/* ---- the thread that owns the connection ---- */

/* Returns when the connection is lost. False: it was never of use. */
static bool serve(virConnectPtr conn, GAsyncQueue *lost, void *user)
{
    char error[REASON_MAX];
    int id = virConnectRegisterCloseCallback(conn, on_close, lost, NULL);

    if (id == 0) {
        id = virConnectDomainEventRegisterAny(
            conn, NULL, VIR_DOMAIN_EVENT_ID_LIFECYCLE,
            VIR_DOMAIN_EVENT_CALLBACK(on_lifecycle), user, NULL);
    }
    if (id < 0) {
        kmr_virt_last_error(error, sizeof(error));
        kmr_loop_post(user, take_state, g_strdup(error));
    } else {
        kmr_loop_post(user, take_state, g_strdup(""));
        kmr_loop_post(user, take_state, g_async_queue_pop(lost));
        virConnectDomainEventDeregisterAny(conn, id);
    }
    virConnectUnregisterCloseCallback(conn, on_close);
    virConnectClose(conn);
    return id >= 0;
}

static void *run(void *user)
{
    GAsyncQueue *lost = g_async_queue_new(); /* on_close() says why */
    char error[REASON_MAX];

    for (unsigned ms = BACKOFF_MIN_MS;; ms = MIN(2 * ms, BACKOFF_MAX_MS)) {
        virConnectPtr conn = kmr_virt_open(error, sizeof(error));

        g_free(g_async_queue_try_pop(lost)); /* of the connection before */
        if (!conn) {
            kmr_loop_post(user, take_state, g_strdup(error));
        } else if (serve(conn, lost, user)) {
            ms = BACKOFF_MIN_MS;
        }
        g_usleep(ms * 1000ul);
    }
    return NULL;
}

int kmr_virt_start(const char *uri, const struct kmr_virt_ops *ops, void *user)
{
    int err = kmr_loop_thread(run_callbacks, kmr_virt_loop_new());

    virSetErrorFunc(NULL, quiet);
    virt.uri = g_strdup(*uri ? uri : KMR_VIRT_URI_DEFAULT);
    virt.ops = *ops;
    return err ? err : kmr_loop_thread(run, user);
}
