/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_VIRT_H
#define KMR_HYPERVISOR_VIRT_H

/*
 * Asynchronous access to libvirt. kemarid uses libvirt only to start, resume
 * and dump domains, to read their XML, and to thaw them. It controls the engine
 * through qmp_client.h and kills QEMU through proc.h, neither of which needs
 * libvirtd.
 *
 * One connection receives lifecycle events; its thread reconnects with
 * back-off. In addition, each VM has a worker with its own connection and a
 * bounded queue. Each request runs in a thread, so a hung libvirtd blocks
 * nothing else. All callbacks run from the event queue.
 */

#include <stdbool.h>
#include <stdint.h>

#define KMR_VIRT_QUEUE_MAX 16        /* queued requests per worker */
#define KMR_VIRT_TEXT_MAX (1u << 20) /* bytes of a request's text */
/* The start of a domain has no limit, because it depends on the size. */
#define KMR_VIRT_DEADLINE_MAX_MS 600000u
#define KMR_VIRT_URI_DEFAULT "qemu:///system"

struct kmr_virt_worker;

struct kmr_virt_ops {
    /* The connection state has changed. `reason` is "" when `up`. Repeated
     * failures with the same reason are reported once. */
    void (*connected)(bool up, const char *reason, void *user);
    /* A VM's domain has started or stopped. This is lost if disconnected. */
    void (*domain)(const char *vm, void *user);
};

/* Starts connecting to `uri`, or to the default if that is "". Call this once
 * per process. `ops` is copied. Returns 0 or -errno without blocking. */
int kmr_virt_start(const char *uri, const struct kmr_virt_ops *ops, void *user);

/* Returns true while the connection for lifecycle events is up. */
bool kmr_virt_is_connected(void);

enum kmr_virt_op {
    /* Starts a transient domain from the XML in `text`. The domain is paused,
     * so that a delayed start cannot run a guest. */
    KMR_VIRT_OP_CREATE,
    KMR_VIRT_OP_RESTORE, /* Does the same from the VM's saved state. */
    KMR_VIRT_OP_GET_XML, /* Gets the live, migratable XML with secrets. */
    KMR_VIRT_OP_RESUME,  /* Retires any saved state first (saved_state.h). */
    /* Dumps the guest's memory to the file `text`. Meanwhile libvirtd accepts
     * no other request for the domain. */
    KMR_VIRT_OP_DUMP,
    /* Gets the guest agent's reply to guest-fsfreeze-status. */
    KMR_VIRT_OP_FREEZE_STATUS,
    KMR_VIRT_OP_THAW, /* Thaws the guest's file systems. */
    /* Sets a clock that is a second or more behind, and gets those seconds. */
    KMR_VIRT_OP_SET_CLOCK,
};

struct kmr_virt_request {
    enum kmr_virt_op op;
    const char *text;    /* only for CREATE, RESTORE and DUMP; copied */
    uint32_t timeout_ms; /* includes the time in the queue */
};

/*
 * The result of a request, valid during the callback. `err` is 0, or:
 *   -ENOENT     The domain is not running.
 *   -EEXIST     The domain to create is already running.
 *   -ENOTSUP    The domain has no channel for a guest agent.
 *   -EAGAIN     The guest agent is not connected.
 *   -ENOTCONN   libvirtd is unreachable, or the connection was lost.
 *   -ETIMEDOUT  The timeout has expired.
 *   -EIO        libvirt reported another error.
 */
struct kmr_virt_reply {
    int err;
    bool maybe;        /* The failed request may still take effect. */
    const char *error; /* one line; "" when err is 0 */
    const char *text;  /* the result of a query, or "" */
};

typedef void (*kmr_virt_cb)(const struct kmr_virt_reply *reply, void *user);

/* Creates a worker for the domain of `vm`. The worker connects on demand. */
struct kmr_virt_worker *kmr_virt_worker_new(const char *vm);

/*
 * Queues a request. A worker executes its requests one at a time. Returns 0,
 * and then calls `cb` exactly once, later. Returns -ENOBUFS if the queue is
 * full, -EINVAL or -E2BIG; then there is no callback.
 */
int kmr_virt_submit(struct kmr_virt_worker *worker,
                    const struct kmr_virt_request *request, kmr_virt_cb cb,
                    void *user);

/* Frees the worker without waiting for a call that hangs in libvirt. Pending
 * requests get no callback. NULL is allowed. */
void kmr_virt_worker_free(struct kmr_virt_worker *worker);

#endif
