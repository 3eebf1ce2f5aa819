/*
 * Kemari: socket I/O with timeouts
 *
 * The channel is a non-blocking socket, with or without TLS.  With TLS, the
 * socket does not show whether data is available: the session may have
 * buffered some, or only half a record may have arrived.  So the channel is
 * always tried first, and the socket is polled only if the channel would
 * block.
 *
 * Only one thread reads or writes at a time; see heartbeat.h.  Others only call
 * qio_channel_shutdown(), which ends all waits.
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
#include "io/channel-socket.h"
#include "io/channel-tls.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "qemu/iov.h"
#include "qemu/stats64.h"
#include "qemu/timer.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/stats.h"
#include "channel.h"
#include "compress.h"
#include "tls-buffer.h"

/* Both are atomic.  See kemari_channel_timeout_ms() and _is_stalled(). */
static bool before_join, stalled;

/* The start of the current wait for input, or 0 */
static Stat64 waiting_us;

/* The maximum payload of a TLS record (RFC 8446, section 5.1) */
#define TLS_RECORD_BYTES 16384

#define READ_AHEAD_STEP (128 * KiB)
#define READ_AHEAD_RESIDENT (4 * MiB)
#define READ_AHEAD_MAX GiB

/* Only the thread that is using the channel accesses the rest. */
static bool is_primary, compressed, has_tls;
static int64_t blocked_us;
static KemariChunk chunk;

static struct {
    bool on;
    size_t len;
    uint8_t data[KEMARI_CHUNK_BYTES];
} cork;

static struct {
    size_t at, len;
    uint8_t data[KEMARI_CHUNK_BYTES + 1];
} unpacked;

/* What kemari_channel_read_ahead() has got.  @err follows those bytes. */
static struct {
    GByteArray *bytes;
    size_t at;
    Error *err;
} ahead;

static QIOChannelSocket *get_socket(QIOChannel *ioc)
{
    QIOChannelTLS *tls = (QIOChannelTLS *)
        object_dynamic_cast(OBJECT(ioc), TYPE_QIO_CHANNEL_TLS);

    return (QIOChannelSocket *)
        object_dynamic_cast(OBJECT(tls ? tls->master : ioc),
                            TYPE_QIO_CHANNEL_SOCKET);
}

bool kemari_channel_check(QIOChannel *ioc, Error **errp)
{
    if (!get_socket(ioc)) {
        error_setg(errp, "the stream must be a socket, with or without TLS");
        return false;
    }
    return true;
}

uint32_t kemari_channel_timeout_ms(void)
{
    return qatomic_read(&before_join) ? MAX(kemari_settings->timeout_ms,
                                            kemari_settings->busy_timeout_ms) :
                                        kemari_settings->timeout_ms;
}

/*
 * Returns how long the peer may leave data unread.  A pipelined checkpoint has
 * to wait while the standby is busy with the previous one.
 */
static uint32_t unread_timeout_ms(void)
{
    return MAX(kemari_channel_timeout_ms(),
               kemari_settings->max_in_flight > 1 ?
               kemari_settings->busy_timeout_ms : 0);
}

/* Also times out data that the peer's kernel does not acknowledge. */
static void set_tcp_timeout(QIOChannel *ioc)
{
    unsigned ms = unread_timeout_ms();

    setsockopt(get_socket(ioc)->fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &ms,
               sizeof(ms));
}

bool kemari_channel_setup(QIOChannel *ioc, KemariRole role, Error **errp)
{
    Error *err = NULL;

    if (!kemari_channel_check(ioc, errp)) {
        return false;
    }
    qio_channel_set_blocking(ioc, false, &err);
    if (err) {
        error_propagate(errp, err);
        return false;
    }
    qio_channel_set_delay(ioc, false);
    qatomic_set(&before_join, true);
    set_tcp_timeout(ioc);
    kemari_tls_buffer_install(ioc);
    has_tls = QIO_CHANNEL(get_socket(ioc)) != ioc;
    is_primary = role == KEMARI_ROLE_PRIMARY;
    kemari_channel_set_compressed(false);
    return true;
}

bool kemari_channel_has_tls(void)
{
    return has_tls;
}

void kemari_channel_set_compressed(bool on)
{
    compressed = on;
    unpacked.at = unpacked.len = 0;
    kemari_compress_reset();
}

int64_t kemari_channel_take_blocked_us(void)
{
    int64_t us = blocked_us;

    blocked_us = 0;
    return us;
}

void kemari_channel_join(QIOChannel *ioc)
{
    if (qatomic_read(&before_join)) {
        qatomic_set(&before_join, false);
        set_tcp_timeout(ioc);
    }
}

bool kemari_channel_is_stalled(void)
{
    return qatomic_read(&stalled);
}

int kemari_channel_fd(QIOChannel *ioc)
{
    return get_socket(ioc)->fd;
}

int kemari_channel_queued(QIOChannel *ioc)
{
    int queued = 0;

#ifdef SIOCOUTQ
    ioctl(get_socket(ioc)->fd, SIOCOUTQ, &queued);
#endif
    return queued;
}

uint32_t kemari_channel_silent_ms(QIOChannel *ioc)
{
    struct pollfd pfd = { .fd = get_socket(ioc)->fd, .events = POLLIN };
    int64_t now_us = g_get_monotonic_time();
    int64_t since_us = poll(&pfd, 1, 0) ? 0 : stat64_get(&waiting_us);

    return since_us ? MAX(now_us - since_us, 0) / 1000 : 0;
}

void kemari_channel_expect_input(int64_t since_us)
{
    stat64_set(&waiting_us, since_us);
}

/* Returns 1 for input, 2 for @other, or both.  @read says if input counts. */
static unsigned poll_both(QIOChannel *ioc, bool read, EventNotifier *other,
                          int64_t end_us)
{
    GPollFD fds[] = {
        { .fd = read ? get_socket(ioc)->fd : -1, .events = G_IO_IN },
        { .fd = other ? event_notifier_get_fd(other) : -1, .events = G_IO_IN },
    };
    bool buffered = read && kemari_tls_buffer_has_input();
    int64_t us = buffered ? 0 : MAX(end_us - g_get_monotonic_time(), 0);

    qemu_poll_ns(fds, ARRAY_SIZE(fds), us * SCALE_US);
    if (fds[1].revents) {
        event_notifier_test_and_clear(other);
    }
    return (buffered || fds[0].revents) | !!fds[1].revents << 1;
}

bool kemari_channel_await_input(QIOChannel *ioc, EventNotifier *other,
                                int64_t end_us)
{
    return poll_both(ioc, true, other, end_us) & 1;
}

void kemari_channel_linger(QIOChannel *ioc, int64_t end_us)
{
    char buffer[16 * KiB];
    ssize_t n;

    do {
        n = qio_channel_read(ioc, buffer, sizeof(buffer), NULL);
    } while ((n > 0 || n == QIO_CHANNEL_ERR_BLOCK) &&
             g_get_monotonic_time() < end_us &&
             kemari_channel_await_input(ioc, NULL, end_us));
}

/* Reads what has arrived, but at most one batch.  Never blocks. */
static void read_some_ahead(QIOChannel *ioc)
{
    ssize_t n = 1;

    ahead.bytes = ahead.bytes ?: g_byte_array_new();
    if (ahead.at) {
        g_byte_array_remove_range(ahead.bytes, 0, ahead.at);
        ahead.at = 0;
    }
    for (size_t done = 0; n > 0 && done < READ_AHEAD_STEP; done += n) {
        size_t len = ahead.bytes->len;

        g_byte_array_set_size(ahead.bytes, len + READ_AHEAD_STEP);
        n = qio_channel_read(ioc, (char *)ahead.bytes->data + len,
                             READ_AHEAD_STEP, &ahead.err);
        g_byte_array_set_size(ahead.bytes, len + MAX(n, 0));
    }
    if (!n) {
        error_setg(&ahead.err, "the peer closed the stream");
    }
}

static bool has_bytes_ahead(void)
{
    return ahead.bytes && ahead.at < ahead.bytes->len;
}

bool kemari_channel_peek(QIOChannel *ioc)
{
    if (unpacked.at < unpacked.len || has_bytes_ahead() || ahead.err) {
        return true;
    }
    read_some_ahead(ioc);
    return has_bytes_ahead() || ahead.err;
}

bool kemari_channel_can_read_ahead(void)
{
    size_t max = MIN(kemari_settings->staging / 4, READ_AHEAD_MAX);

    return !ahead.err && (!ahead.bytes || ahead.bytes->len - ahead.at < max);
}

bool kemari_channel_read_ahead(QIOChannel *ioc, EventNotifier *done,
                               int64_t end_us)
{
    unsigned ready;

    do {
        ready = poll_both(ioc, kemari_channel_can_read_ahead(), done, end_us);
        if (ready == 1) {
            read_some_ahead(ioc);
        }
    } while (ready < 2 && g_get_monotonic_time() < end_us);
    return ready >= 2;
}

/* Like qio_channel_readv(), but begins with what was read ahead. */
static ssize_t read_some(QIOChannel *ioc, const struct iovec *iov, size_t niov,
                         Error **errp)
{
    if (has_bytes_ahead()) {
        size_t n = iov_from_buf(iov, niov, 0, ahead.bytes->data + ahead.at,
                                ahead.bytes->len - ahead.at);

        ahead.at += n;
        if (ahead.at == ahead.bytes->len && ahead.at > READ_AHEAD_RESIDENT) {
            g_clear_pointer(&ahead.bytes, g_byte_array_unref);
            ahead.at = 0;
        }
        return n;
    }
    if (ahead.err) {
        error_propagate(errp, error_copy(ahead.err));
        return -1;
    }
    return qio_channel_readv(ioc, iov, niov, errp);
}

void kemari_channel_drop_input(void)
{
    g_clear_pointer(&ahead.bytes, g_byte_array_unref);
    g_clear_pointer(&ahead.err, error_free);
    kemari_tls_buffer_install(NULL);
    ahead.at = 0;
}

/* Returns false if @event has not occurred by the monotonic time @end_us. */
static bool poll_until(QIOChannel *ioc, short event, int64_t end_us)
{
    struct pollfd pfd = {
        .fd = get_socket(ioc)->fd,
        .events = event,
    };
    int n;

    do {
        n = poll(&pfd, 1,
                 MAX(0, (end_us - g_get_monotonic_time() + 999) / 1000));
    } while (n < 0 && errno == EINTR);
    return n != 0;
}

static int unread_input(QIOChannel *ioc)
{
    int bytes = 0;

    ioctl(get_socket(ioc)->fd, FIONREAD, &bytes);
    return bytes;
}

/* Waits for POLLOUT until @end_us, as long as the peer's heartbeats arrive. */
static bool wait_for_busy_peer(QIOChannel *ioc, int64_t end_us)
{
    int seen = 0, input;

    while (g_get_monotonic_time() < end_us &&
           (input = unread_input(ioc)) > seen) {
        seen = input;
        if (poll_until(ioc, POLLOUT,
                       g_get_monotonic_time() +
                           kemari_settings->timeout_ms * 1000LL)) {
            return true;
        }
    }
    return false;
}

bool kemari_channel_time_out(Error **errp)
{
    error_setg(errp, "the peer has been silent for %" PRIu32 " ms",
               kemari_channel_timeout_ms());
    return false;
}

/* Waits for POLLIN or POLLOUT.  Fails after kemari_channel_timeout_ms(). */
static bool wait_for(QIOChannel *ioc, short event, Error **errp)
{
    uint32_t timeout_ms = kemari_channel_timeout_ms();
    int64_t since_us = g_get_monotonic_time();
    bool ready;

    if (event == POLLIN) {
        stat64_set(&waiting_us, since_us);
    }
    ready = poll_until(ioc, event,
                       since_us + kemari_settings->timeout_ms * 1000LL);
    if (!ready && timeout_ms > kemari_settings->timeout_ms) {
        qatomic_set(&stalled, true);
        ready = poll_until(ioc, event, since_us + timeout_ms * 1000LL);
        qatomic_set(&stalled, false);
    }
    if (!ready && event == POLLOUT) {
        ready = wait_for_busy_peer(ioc,
                                   since_us + unread_timeout_ms() * 1000LL);
    }
    stat64_set(&waiting_us, 0);
    blocked_us += g_get_monotonic_time() - since_us;
    if (!ready && event == POLLOUT) {
        error_setg(errp, "the peer has accepted no data for %" PRIu32 " ms",
                   timeout_ms);
        return false;
    }
    return ready || kemari_channel_time_out(errp);
}

#define KEMARI_MAX_IOV 8

typedef ssize_t KemariTransfer(QIOChannel *ioc, const struct iovec *iov,
                               size_t niov, Error **errp);

/*
 * Transfers all of @iov.  The timeout applies to each wait, so it also detects
 * a peer that stops in the middle of a message.
 */
static bool transfer_all(QIOChannel *ioc, const struct iovec *iov,
                         unsigned niov, KemariTransfer *transfer, short event,
                         Error **errp)
{
    struct iovec left[KEMARI_MAX_IOV + 1], *at = left;
    unsigned n_left = 0;
    ssize_t n;

    g_assert(niov <= ARRAY_SIZE(left));
    for (unsigned i = 0; i < niov; i++) {
        if (iov[i].iov_len) { /* TLS treats an empty element as an error. */
            left[n_left++] = iov[i];
        }
    }
    while (n_left) {
        n = transfer(ioc, at, n_left, errp);
        if (n == QIO_CHANNEL_ERR_BLOCK) {
            /* GnuTLS also reports this after it has read a key update. */
            if (!(event == POLLIN && kemari_tls_buffer_has_input()) &&
                !wait_for(ioc, event, errp)) {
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

static bool read_all(QIOChannel *ioc, const struct iovec *iov, unsigned niov,
                     Error **errp)
{
    if (!is_primary) {
        kemari_stats_add_bytes(iov_size(iov, niov));
    }
    return transfer_all(ioc, iov, niov, read_some, POLLIN, errp);
}

static bool recv_chunk(QIOChannel *ioc, Error **errp)
{
    struct iovec iov = { &chunk, offsetof(KemariChunk, data) };

    if (!read_all(ioc, &iov, 1, errp)) {
        return false;
    }
    iov = (struct iovec) { chunk.data, be32_to_cpu(chunk.len) };
    if (iov.iov_len > sizeof(chunk.data)) {
        error_setg(errp, "the compressed stream has a chunk that is too large");
        return false;
    }
    unpacked.at = 0;
    unpacked.len = read_all(ioc, &iov, 1, errp) ?
                   kemari_decompress(&chunk, unpacked.data, errp) : 0;
    return unpacked.len;
}

bool kemari_channel_recv_iov(QIOChannel *ioc, const struct iovec *iov,
                             unsigned niov, Error **errp)
{
    if (!compressed || is_primary) {
        return read_all(ioc, iov, niov, errp);
    }
    for (size_t done = 0, n; done < iov_size(iov, niov); done += n) {
        if (unpacked.at == unpacked.len && !recv_chunk(ioc, errp)) {
            return false;
        }
        n = iov_from_buf(iov, niov, done, unpacked.data + unpacked.at,
                         unpacked.len - unpacked.at);
        unpacked.at += n;
    }
    return true;
}

static bool flush_tls(QIOChannel *ioc, bool more, Error **errp)
{
    struct iovec iov = kemari_tls_buffer_take_output(more);

    return !iov.iov_len || transfer_all(QIO_CHANNEL(get_socket(ioc)), &iov, 1,
                                        qio_channel_writev, POLLOUT, errp);
}

static ssize_t write_some(QIOChannel *ioc, const struct iovec *iov, size_t niov,
                          Error **errp)
{
    ssize_t n = qio_channel_writev(ioc, iov, niov, errp);

    return n <= 0 || flush_tls(ioc, true, errp) ? n : -1;
}

static bool write_all(QIOChannel *ioc, const struct iovec *iov, unsigned niov,
                      Error **errp)
{
    if (is_primary) {
        kemari_stats_add_bytes(iov_size(iov, niov));
    }
    return transfer_all(ioc, iov, niov, write_some, POLLOUT, errp) &&
           flush_tls(ioc, cork.on, errp);
}

/* Compresses and sends what the cork has collected. */
static bool send_chunk(QIOChannel *ioc, Error **errp)
{
    struct iovec iov = {
        &chunk, kemari_compress(cork.data, cork.len, &chunk, errp)
    };

    cork.len = 0;
    /* The link should carry this chunk while the next one is compressed. */
    return iov.iov_len && write_all(ioc, &iov, 1, errp) &&
           flush_tls(ioc, false, errp);
}

bool kemari_channel_send_iov(QIOChannel *ioc, const struct iovec *iov,
                             unsigned niov, Error **errp)
{
    struct iovec all[KEMARI_MAX_IOV + 1] = { { cork.data, cork.len } };
    size_t size = iov_size(iov, niov);

    g_assert(niov <= KEMARI_MAX_IOV);
    if (!(compressed && is_primary) &&
        (!cork.on || cork.len + size > TLS_RECORD_BYTES)) {
        cork.len = 0;
        memcpy(all + 1, iov, niov * sizeof(*iov));
        return write_all(ioc, all, niov + 1, errp);
    }
    for (size_t done = 0, n; done < size; done += n) {
        if (cork.len == sizeof(cork.data) && !send_chunk(ioc, errp)) {
            return false;
        }
        n = iov_to_buf(iov, niov, done, cork.data + cork.len,
                       sizeof(cork.data) - cork.len);
        cork.len += n;
    }
    return cork.on || !cork.len || send_chunk(ioc, errp);
}

void kemari_channel_cork(void)
{
    cork.on = true;
}

bool kemari_channel_uncork(QIOChannel *ioc, bool ok, Error **errp)
{
    cork.on = false;
    ok = ok && kemari_channel_send(ioc, NULL, 0, errp);
    cork.len = 0;
    return ok;
}

bool kemari_channel_recv(QIOChannel *ioc, void *buf, size_t size, Error **errp)
{
    struct iovec iov = { buf, size };

    return kemari_channel_recv_iov(ioc, &iov, 1, errp);
}

bool kemari_channel_send(QIOChannel *ioc, const void *buf, size_t size,
                         Error **errp)
{
    struct iovec iov = { (void *)buf, size };

    return kemari_channel_send_iov(ioc, &iov, 1, errp);
}
