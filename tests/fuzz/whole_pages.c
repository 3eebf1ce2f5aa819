/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Replaces the engine's delta.c in the fuzz target `stream`, and leaves the
 * device state as it is. That target needs a single encoding for each
 * checkpoint, but a diff may repeat equal words. The target `delta` has the
 * real encoder.
 */
#include "qemu/osdep.h"

#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/delta.h"

void kemari_delta_reset(void)
{
}

bool kemari_delta_send(QIOChannel *ioc, KemariDeltaKind kind,
                       const uint8_t *data, size_t len, Error **errp)
{
    (void)kind;
    return kemari_channel_send(ioc, data, len, errp);
}

bool kemari_delta_recv(QIOChannel *ioc, KemariDeltaKind kind, uint8_t *data,
                       size_t len, Error **errp)
{
    (void)kind;
    return kemari_channel_recv(ioc, data, len, errp);
}
