/*
 * Kemari: buffers between a TLS session and its socket
 *
 * GnuTLS makes one system call to send a record of 16 KiB, and two to receive
 * it.  Those cost more than the cipher.  With these buffers, one call moves
 * many records.  Only the thread that is using the channel calls these
 * functions.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_TLS_BUFFER_H
#define MIGRATION_KEMARI_TLS_BUFFER_H

#include "io/channel.h"

/**
 * kemari_tls_buffer_install:
 *
 * Empty the buffers, and put them below @ioc if that has TLS.  A write to @ioc
 * then never blocks, and only appends to the output.
 */
void kemari_tls_buffer_install(QIOChannel *ioc);

/**
 * kemari_tls_buffer_take_output:
 *
 * Returns the records that the caller must write to the socket now, if any.
 * With @more, they wait until there are enough of them.
 */
struct iovec kemari_tls_buffer_take_output(bool more);

/**
 * kemari_tls_buffer_has_input:
 *
 * Returns true if bytes were read from the socket, but not yet decrypted.
 */
bool kemari_tls_buffer_has_input(void);

#endif
