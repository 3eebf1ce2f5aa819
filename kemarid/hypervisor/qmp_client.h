/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_QMP_CLIENT_H
#define KMR_HYPERVISOR_QMP_CLIENT_H

/*
 * A non-blocking QMP client for one QEMU. qmp.h builds and parses its messages.
 *
 * Each QEMU has a second monitor socket for kemarid, so that a takeover does
 * not depend on libvirtd (domxml_derive.c adds the arguments). That socket
 * serves one client at a time. This client connects as soon as QEMU listens,
 * and reconnects automatically. All callbacks run from the event queue.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* QEMU runs unprivileged, so any user may create a socket in this directory.
 * Only root can list it. */
#define KMR_QMP_CLIENT_DIR "/run/kemari/monitor"
#define KMR_QMP_CLIENT_PATH_MAX 96
#define KMR_QMP_CLIENT_QUEUE_MAX 32        /* commands awaiting a reply */
#define KMR_QMP_CLIENT_TEXT_MAX (1u << 20) /* bytes of one message */

struct kmr_qmp_client;

/* Creates KMR_QMP_CLIENT_DIR if it is missing. Returns 0 or -errno. */
int kmr_qmp_client_make_dir(void);

/* Gets the socket path of the QEMU with the UUID `instance`. A buffer of
 * KMR_QMP_CLIENT_PATH_MAX bytes is large enough. */
void kmr_qmp_client_path(const char *instance, char *ret_path, size_t size);

struct kmr_qmp_client_ops {
    /* The client has connected or reconnected. Events may have been lost. */
    void (*connected)(void *user);
    /* QEMU has sent an event. `data` is a JSON object, possibly empty, and is
     * valid during the callback. */
    void (*event)(const char *name, const char *data, void *user);
};

/*
 * The result of a command, valid during the callback. `err` is 0, or:
 *   -EREMOTEIO  QEMU returned an error; `error` has its class and text.
 *   -ETIMEDOUT  No reply arrived in time.
 *   -ENOTCONN   The connection closed before the reply.
 */
struct kmr_qmp_client_reply {
    int err;
    bool maybe;        /* QEMU may still execute the failed command. */
    const char *error; /* one line; "" when err is 0 */
    const char *text;  /* the complete JSON reply, or "" */
};

typedef void (*kmr_qmp_client_cb)(const struct kmr_qmp_client_reply *reply,
                                  void *user);

/* Creates a client for the QEMU `instance`. Unless `pid` is 0, only that
 * process is accepted as the peer. `ops` is copied, and may be NULL. */
struct kmr_qmp_client *kmr_qmp_client_new(const char *instance, pid_t pid,
                                          const struct kmr_qmp_client_ops *ops,
                                          void *user);

/*
 * Queues a command, which is one line of JSON. Returns 0, and then calls `cb`
 * (may be NULL) exactly once, later. Returns -ENOBUFS if the queue is full, or
 * another -errno; then there is no callback.
 */
int kmr_qmp_client_send(struct kmr_qmp_client *client, const char *command,
                        uint32_t timeout_ms, kmr_qmp_client_cb cb, void *user);

/*
 * Does the same for a command that takes a descriptor, and ignores the reply.
 * The client closes `fd`, even on failure.
 */
int kmr_qmp_client_send_fd(struct kmr_qmp_client *client, const char *command,
                           int fd, uint32_t timeout_ms);

/* Gets QEMU's version (core/release.h). It is 0 until QEMU has answered. */
void kmr_qmp_client_version(const struct kmr_qmp_client *client,
                            uint16_t *ret_release, uint8_t *ret_micro);

/* Queues the events that a dead QEMU has left unread in the socket. */
void kmr_qmp_client_drain(struct kmr_qmp_client *client);

/* Frees the client. Pending commands get no callback. A callback may call this
 * function, and NULL is allowed. */
void kmr_qmp_client_free(struct kmr_qmp_client *client);

#endif
