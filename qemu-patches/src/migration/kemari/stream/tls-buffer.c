/*
 * Kemari: buffers between a TLS session and its socket
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "io/channel-tls.h"
#include "qemu/buffer.h"
#include "qemu/units.h"
#include "migration/kemari/base/compat.h"
#include "tls-buffer.h"

/* This fits into the CPU's cache, so the additional copy is cheap. */
#define BUFFER_BYTES (128 * KiB)

static Buffer output;

static struct {
    size_t at, len;
    char data[BUFFER_BYTES];
} input;

static ssize_t write_record(const KemariTLSData *buf, size_t len, void *opaque,
                            Error **errp)
{
    buffer_reserve(&output, len);
    buffer_append(&output, buf, len);
    return len;
}

static ssize_t read_record(KemariTLSData *buf, size_t len, void *socket,
                           Error **errp)
{
    if (!kemari_tls_buffer_has_input()) {
        ssize_t n = qio_channel_read(socket, input.data, BUFFER_BYTES, errp);

        if (n < 0) {
            return n == QIO_CHANNEL_ERR_BLOCK ? QCRYPTO_TLS_SESSION_ERR_BLOCK :
                                                -1;
        }
        input.at = 0;
        input.len = n;
    }
    len = MIN(len, input.len - input.at);
    memcpy(buf, input.data + input.at, len);
    input.at += len;
    return len;
}

void kemari_tls_buffer_install(QIOChannel *ioc)
{
    QIOChannelTLS *tls = (QIOChannelTLS *)
        object_dynamic_cast(OBJECT(ioc), TYPE_QIO_CHANNEL_TLS);

    output.offset = input.at = input.len = 0;
    if (tls) {
        qcrypto_tls_session_set_callbacks(tls->session, write_record,
                                          read_record, tls->master);
    }
}

struct iovec kemari_tls_buffer_take_output(bool more)
{
    struct iovec iov = { output.buffer, output.offset };

    if (more && output.offset < BUFFER_BYTES) {
        return (struct iovec) {};
    }
    output.offset = 0;
    return iov;
}

bool kemari_tls_buffer_has_input(void)
{
    return input.at < input.len;
}
