/*
 * Kemari: the handshake at the start of a stream
 *
 * Before the first checkpoint, the two QEMUs check that they match:
 *
 * 1. The primary sends HELLO, with its identity, versions and RAM layout.
 * 2. The standby answers READY, or refuses.  Both then use the lower stream
 *    version and staging buffer size.  The HELLO may also ask for compression.
 * 3. The primary describes its devices, for the standby to compare (machine.h).
 *
 * The functions block, and fail as those in channel.h do.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_HANDSHAKE_H
#define MIGRATION_KEMARI_HANDSHAKE_H

#include "io/channel.h"

/**
 * kemari_handshake_send_hello:
 *
 * Send the primary's HELLO, with the list of RAM blocks.
 */
bool kemari_handshake_send_hello(QIOChannel *ioc, Error **errp);

/**
 * kemari_handshake_recv_hello:
 *
 * Receive and check the HELLO, and negotiate the settings.
 * Reading from @f has no timeout.
 */
bool kemari_handshake_recv_hello(QEMUFile *f, Error **errp);

/**
 * kemari_handshake_version:
 *
 * Returns the stream version that the last HELLO or READY has negotiated.
 */
uint32_t kemari_handshake_version(void);

/**
 * kemari_handshake_send_ready:
 *
 * Send READY, the standby's reply to an acceptable HELLO.
 */
bool kemari_handshake_send_ready(QIOChannel *ioc, Error **errp);

/**
 * kemari_handshake_recv_ready:
 *
 * Receive and check READY, and negotiate the settings.  A
 * refusal is returned as an error.
 */
bool kemari_handshake_recv_ready(QIOChannel *ioc, Error **errp);

/**
 * kemari_handshake_send_machine:
 *
 * Send the result of kemari_machine_describe().
 */
bool kemari_handshake_send_machine(QIOChannel *ioc, GHashTable *machine,
                                   Error **errp);

/**
 * kemari_handshake_recv_machine:
 *
 * Returns the primary's machine description, or NULL on error.  The caller
 * frees it.
 */
GHashTable *kemari_handshake_recv_machine(QIOChannel *ioc, Error **errp);

/**
 * kemari_handshake_pack_machine:
 *
 * Returns a new array with the keys and values of @machine, each ended by NUL.
 */
GByteArray *kemari_handshake_pack_machine(GHashTable *machine);

/**
 * kemari_handshake_unpack_machine:
 *
 * Returns a new table from @size such bytes, or NULL if they are truncated.
 */
GHashTable *kemari_handshake_unpack_machine(const char *text, size_t size,
                                            Error **errp);

#endif
