/*
 * Kemari: bytes to and from the other side
 *
 * The channel is a socket, or TLS over one.  It never blocks by itself: whoever
 * has to wait waits here, and no longer than a peer may be silent.  With TLS it
 * can't be known from the socket whether something can be read: it may have
 * come already and wait in the session, or it may be half of a record.  So the
 * channel is asked first, always, and the socket is waited for only when the
 * channel says that it would block.
 *
 * One thread of each side reads and writes; that of kemari-alive.c writes, too,
 * when the other one does not.  From others comes nothing but
 * qio_channel_shutdown(), which ends all waiting.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/ioctl.h>
#ifdef CONFIG_LINUX
#include <linux/sockios.h>
#endif
#include "kemari.h"
#include "io/channel-socket.h"
#include "io/channel-tls.h"
#include "qapi/error.h"
#include "qemu/iov.h"
#include "qemu/timer.h"

static QIOChannelSocket *kemari_socket(QIOChannel *ioc)
{
    QIOChannelTLS *tls = (QIOChannelTLS *)
        object_dynamic_cast(OBJECT(ioc), TYPE_QIO_CHANNEL_TLS);

    return (QIOChannelSocket *)
        object_dynamic_cast(OBJECT(tls ? tls->master : ioc),
                            TYPE_QIO_CHANNEL_SOCKET);
}

bool kemari_channel_setup(QIOChannel *ioc, Error **errp)
{
    QIOChannelSocket *sioc = kemari_socket(ioc);
    unsigned ms = kemari.timeout_ms;
    Error *err = NULL;

    if (!sioc) {
        error_setg(errp, "the stream must be a socket, with or without TLS");
        return false;
    }
    qio_channel_set_blocking(ioc, false, &err);
    if (err) {
        error_propagate(errp, err);
        return false;
    }
    qio_channel_set_delay(ioc, false);
    /* for what the kernel has taken and the peer's kernel has not */
    setsockopt(sioc->fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &ms, sizeof(ms));
    return true;
}

int kemari_channel_fd(QIOChannel *ioc)
{
    return kemari_socket(ioc)->fd;
}

/* Bytes that were sent and have not reached the peer's kernel */
int kemari_channel_queued(QIOChannel *ioc)
{
    int queued = 0;

#ifdef SIOCOUTQ
    ioctl(kemari_socket(ioc)->fd, SIOCOUTQ, &queued);
#endif
    return queued;
}

/* 0 if something has come: this side may have slept, and not the peer. */
uint32_t kemari_channel_silent_ms(QIOChannel *ioc)
{
    struct pollfd pfd = { .fd = kemari_socket(ioc)->fd, .events = POLLIN };
    int64_t now_us = g_get_monotonic_time();
    int64_t since_us = poll(&pfd, 1, 0) ? 0 : stat64_get(&kemari.waiting_us);

    return since_us ? MAX(now_us - since_us, 0) / 1000 : 0;
}

/*
 * False if nothing has come by @end_us.  Only a hint: what waits in the TLS
 * session is not seen.
 */
bool kemari_channel_await_input(QIOChannel *ioc, int64_t end_us)
{
    GPollFD pfd = { .fd = kemari_socket(ioc)->fd, .events = G_IO_IN };

    return qemu_poll_ns(&pfd, 1,
                        MAX(end_us - g_get_monotonic_time(), 0) * SCALE_US);
}

/* Until the peer says something (or takes something: POLLOUT). */
static bool wait_for(QIOChannel *ioc, short event, Error **errp)
{
    struct pollfd pfd = {
        .fd = kemari_socket(ioc)->fd,
        .events = event,
    };
    int64_t end = g_get_monotonic_time() + kemari.timeout_ms * 1000LL;
    int64_t left;
    int n;

    if (event == POLLIN) {
        stat64_set(&kemari.waiting_us, g_get_monotonic_time());
    }
    do {
        left = MAX(0, (end - g_get_monotonic_time() + 999) / 1000);
        n = poll(&pfd, 1, left);
    } while (n < 0 && errno == EINTR);
    stat64_set(&kemari.waiting_us, 0);
    if (n == 0) {
        error_setg(errp, event == POLLIN ?
                   "the peer has been silent for %" PRIu32 " ms" :
                   "the peer has taken nothing for %" PRIu32 " ms",
                   kemari.timeout_ms);
    }
    return n != 0;
}

/* Parts of a message, at most */
#define KEMARI_MAX_IOV 8

typedef ssize_t KemariTransfer(QIOChannel *ioc, const struct iovec *iov,
                               size_t niov, Error **errp);

/*
 * A peer that stops in the middle of a message is as silent as one that does
 * not begin: so the limit is for every piece.
 */
static bool transfer_all(QIOChannel *ioc, const struct iovec *iov,
                         unsigned niov, KemariTransfer *transfer, short event,
                         Error **errp)
{
    struct iovec left[KEMARI_MAX_IOV], *at = left;
    unsigned n_left = 0;
    ssize_t n;

    g_assert(niov <= KEMARI_MAX_IOV);
    for (unsigned i = 0; i < niov; i++) {
        if (iov[i].iov_len) { /* TLS would take an empty one for an error */
            left[n_left++] = iov[i];
        }
    }
    while (n_left) {
        n = transfer(ioc, at, n_left, errp);
        if (n == QIO_CHANNEL_ERR_BLOCK) {
            if (!wait_for(ioc, event, errp)) {
                return false;
            }
            continue;
        }
        if (n < 0) {
            return false;
        }
        if (n == 0) {
            error_setg(errp, "the peer closed the stream");
            return false;
        }
        iov_discard_front(&at, &n_left, n);
    }
    return true;
}

bool kemari_recv_iov(QIOChannel *ioc, const struct iovec *iov, unsigned niov,
                     Error **errp)
{
    return transfer_all(ioc, iov, niov, qio_channel_readv, POLLIN, errp);
}

bool kemari_send_iov(QIOChannel *ioc, const struct iovec *iov, unsigned niov,
                     Error **errp)
{
    return transfer_all(ioc, iov, niov, qio_channel_writev, POLLOUT, errp);
}

bool kemari_recv(QIOChannel *ioc, void *buf, size_t size, Error **errp)
{
    struct iovec iov = { buf, size };

    return kemari_recv_iov(ioc, &iov, 1, errp);
}

bool kemari_send(QIOChannel *ioc, const void *buf, size_t size, Error **errp)
{
    struct iovec iov = { (void *)buf, size };

    return kemari_send_iov(ioc, &iov, 1, errp);
}
