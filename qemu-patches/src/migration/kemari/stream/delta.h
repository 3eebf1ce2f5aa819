/*
 * Kemari: delta encoding of data that is not in guest RAM
 *
 * Such data changes little from one message to the next.  So both sides keep a
 * base, and each page is sent as a diff against that (word-diff.h).  The diffs
 * fill as many batches as they need.  The last page is padded with zeroes.
 *
 * Only the thread that is using the channel calls these functions.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_DELTA_H
#define MIGRATION_KEMARI_DELTA_H

#include "io/channel.h"
#include "qemu/units.h"

typedef enum KemariDeltaKind {
    KEMARI_DELTA_DEVICES,       /* The base is the previous device state. */
    KEMARI_DELTA_WRITES,        /* The base is the previous page of a write. */
} KemariDeltaKind;

/*
 * Only so much of the device state is delta-encoded.  This suffices for 64
 * vCPUs with AMX and nested state.
 */
#define KEMARI_DELTA_DEVICES_MAX (2 * MiB)

/**
 * kemari_delta_reset:
 *
 * Make the bases zeroes, and free their memory.  Called at the end of a stream.
 */
void kemari_delta_reset(void);

/**
 * kemari_delta_send:
 *
 * Send @len bytes of @data, which is aligned to a word.
 */
bool kemari_delta_send(QIOChannel *ioc, KemariDeltaKind kind,
                       const uint8_t *data, size_t len, Error **errp);

/**
 * kemari_delta_recv:
 *
 * Receive @len bytes into @data.
 */
bool kemari_delta_recv(QIOChannel *ioc, KemariDeltaKind kind, uint8_t *data,
                       size_t len, Error **errp);

#endif
