/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_QMP_CLIENT_H
#define KMR_HYPERVISOR_QMP_CLIENT_H

/*
 * The monitor (QMP) of one QEMU, by a socket of kemarid's own beside that of
 * libvirt: orders to an engine and its events need no libvirtd.
 *
 * QEMU listens at a path that has the instance in it (domxml_derive.c adds the
 * arguments), and takes one client at a time. The connection is made when there
 * is somebody who listens, and made again when it was lost. Nothing here
 * blocks; every callback comes by the inbox (loop.h).
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* QEMU runs as a user of its own: everybody may make a socket here, and only
 * root can see which there are. */
#define KMR_QMP_CLIENT_DIR "/run/kemari/monitor"
#define KMR_QMP_CLIENT_PATH_MAX 96
#define KMR_QMP_CLIENT_QUEUE_MAX 32        /* commands without an answer */
#define KMR_QMP_CLIENT_TEXT_MAX (1u << 20) /* largest message of QEMU */

struct kmr_qmp_client;

/* Makes the folder, if it is not there. 0 or -errno. */
int kmr_qmp_client_make_dir(void);

/* The socket of that instance, in `ret_path` (KMR_QMP_CLIENT_PATH_MAX). */
void kmr_qmp_client_path(const char *instance, char *ret_path, size_t size);

struct kmr_qmp_client_ops {
    /* After each connection: events may have been lost before. */
    void (*connected)(void *user);
    /* `data`: JSON, "{}" where QEMU gives none; valid during the callback */
    void (*event)(const char *name, const char *data, void *user);
};

/*
 * `err`: 0 done, or
 *   -EREMOTEIO  QEMU answered with an error (`error`: its class and text)
 *   -ETIMEDOUT  no answer in time; `maybe`: QEMU has the command, and may
 *               still carry it out (R7)
 *   -ENOTCONN   the connection ended before the answer; `maybe` as above
 */
struct kmr_qmp_client_reply {
    int err;
    bool maybe;
    const char *error; /* one line; "" when err is 0 */
    const char *text;  /* the whole answer, JSON, or ""; during the callback */
};

typedef void (*kmr_qmp_client_cb)(const struct kmr_qmp_client_reply *reply,
                                  void *user);

/* For the QEMU of that instance. Only the process `pid` is accepted at the
 * other end, unless that is 0. `ops` is copied; NULL: no events. */
struct kmr_qmp_client *kmr_qmp_client_new(const char *instance, pid_t pid,
                                          const struct kmr_qmp_client_ops *ops,
                                          void *user);

/*
 * Sends a command (JSON, one line), as soon as there is a connection. The
 * callback (may be NULL) comes exactly once, later. Returns 0, or -errno
 * (-ENOBUFS: too many wait); then there is no callback.
 */
int kmr_qmp_client_send(struct kmr_qmp_client *monitor, const char *command,
                        uint32_t timeout_ms, kmr_qmp_client_cb cb, void *user);

/* Puts the unread events of a QEMU that has died into the inbox. */
void kmr_qmp_client_drain(struct kmr_qmp_client *monitor);

/* Commands without an answer get no callback. May be called from a callback;
 * NULL is allowed. */
void kmr_qmp_client_free(struct kmr_qmp_client *monitor);

#endif
