/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Replaces the engine's delta.c in the fuzz target `stream`, and leaves each
 * page as it is. That target needs a single encoding for each checkpoint, which
 * XBZRLE does not have. The target `delta` has the real encoder.
 */
#include "qemu/osdep.h"

#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/delta.h"

struct KemariDelta {
    struct iovec batch; /* one page */
};

KemariDelta *kemari_delta_new(uint64_t ram_pages)
{
    return g_new0(KemariDelta, 1);
}

void kemari_delta_free(KemariDelta *d)
{
    g_free(d);
}

bool kemari_delta_add(KemariDelta *d, uint64_t page_id, uint8_t *page)
{
    d->batch = (struct iovec){ page, qemu_target_page_size() };
    return false;
}

struct iovec kemari_delta_take(KemariDelta *d)
{
    return d->batch;
}

bool kemari_delta_recv(QIOChannel *ioc, KemariDelta *d, uint64_t page_id,
                       uint8_t *page, uint64_t *bytes, Error **errp)
{
    *bytes += qemu_target_page_size();
    return kemari_channel_recv(ioc, page, qemu_target_page_size(), errp);
}

bool kemari_delta_recv_in_place(QIOChannel *ioc, KemariDelta *d,
                                uint64_t page_id, uint8_t *spare,
                                uint64_t *bytes, Error **errp)
{
    return kemari_delta_recv(ioc, d, page_id, spare, bytes, errp);
}

const uint8_t *kemari_delta_collect(KemariDelta *d, uint64_t page_id,
                                    const uint8_t *spare)
{
    return spare;
}

bool kemari_delta_end(KemariDelta *d, Error **errp)
{
    return true;
}
