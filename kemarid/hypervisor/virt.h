/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_VIRT_H
#define KMR_HYPERVISOR_VIRT_H

/*
 * libvirt: it starts domains and knows their XML. What a QEMU does, and what it
 * is told, goes by its own monitor (monitor.h), which needs no libvirtd.
 *
 * One connection hears of domains that start and end; it is opened by a thread
 * of its own, kept alive, and opened again with back-off when libvirtd goes
 * away. Every pair has a worker, with its own connection and a bounded queue.
 * Each order runs in a thread, so a hung libvirtd or a stuck order stalls
 * nothing else. Every callback comes by the inbox (loop.h).
 */

#include <stdbool.h>
#include <stdint.h>

#define KMR_VIRT_QUEUE_MAX 16        /* orders waiting, per worker */
#define KMR_VIRT_TEXT_MAX (1u << 20) /* largest XML */
#define KMR_VIRT_DEADLINE_MAX_MS 600000u
#define KMR_VIRT_URI_DEFAULT "qemu:///system"

struct kmr_virt_worker;

struct kmr_virt_ops {
    /* `reason`: why it went, or "" when `up`. Every attempt that fails is
     * reported once per change of its reason, so logging all is fine. */
    void (*connected)(bool up, const char *reason, void *user);
    /* One of that name was started, or has ended. Between a connected(false)
     * and the next connected(true) nothing is told. */
    void (*domain)(const char *name, void *user);
};

/* Starts connecting to `uri` ("": the default), once in a process. Returns at
 * once, with 0 or -errno. `ops` is copied. */
int kmr_virt_start(const char *uri, const struct kmr_virt_ops *ops, void *user);

bool kmr_virt_is_connected(void);

/* ---- orders ---- */

enum kmr_virt_op {
    KMR_VIRT_OP_CREATE,  /* a transient domain from `text` (XML), paused: a
                         * start that comes late must not run a guest */
    KMR_VIRT_OP_GET_XML, /* what runs, migratable and with secrets */
    KMR_VIRT_OP_RESUME,
    KMR_VIRT_OP_DUMP, /* its memory, into the file `text`; libvirtd takes no
                       * other order for it meanwhile */
};

struct kmr_virt_request {
    enum kmr_virt_op op;
    const char *text;    /* CREATE, DUMP: copied */
    uint32_t timeout_ms; /* from now, waiting in the queue included */
};

/*
 * `err`: 0 done, or
 *   -ENOENT     no such domain                -EEXIST  CREATE: it runs already
 *   -ENOTCONN   libvirtd can't be reached, or went away meanwhile
 *   -ETIMEDOUT  deadline
 *   -EIO        anything else that libvirt says
 */
struct kmr_virt_reply {
    int err;
    bool maybe;        /* libvirtd has got it: it may still take effect later */
    const char *error; /* one line; "" when err is 0 */
    const char *text;  /* GET_XML: XML; else ""; valid during the callback */
};

typedef void (*kmr_virt_cb)(const struct kmr_virt_reply *reply, void *user);

/* A worker for the domain of this name. No connection is made until the first
 * order, and a lost one is made again at the next order. */
struct kmr_virt_worker *kmr_virt_worker_new(const char *domain);

/*
 * Queues an order; orders of one worker run one after another. The callback
 * comes exactly once, later, from the loop. Returns 0, -ENOBUFS (queue full),
 * -EINVAL or -E2BIG; then there is no callback.
 */
int kmr_virt_submit(struct kmr_virt_worker *worker,
                    const struct kmr_virt_request *order, kmr_virt_cb cb,
                    void *user);

/* Ends it: orders not answered yet get no callback. Never waits: a thread
 * stuck in libvirt cleans up after itself. NULL is allowed. */
void kmr_virt_worker_free(struct kmr_virt_worker *worker);

/* Killing a QEMU is not an order: kmr_proc_kill() in pidwatch.h, at once. */

#endif
