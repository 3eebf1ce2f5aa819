/*
 * Kemari: mirrored reads on the standby
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/aio.h"
#include "qapi/error.h"
#include "qemu/main-loop.h"
#include "system/block-backend.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/heartbeat.h"
#include "migration/kemari/stream/read-orders.h"
#include "migration/kemari/stream/stream.h"
#include "disk-io.h"
#include "mirror-standby.h"

/*
 * The guest does not wait for a slow standby, so its reads could pile up here.
 * On the disk, they would delay the writes that output waits for.  So only a
 * few run at a time, and a read fails if its turn comes too late.  The primary
 * then pauses (mirror-policy.h).
 */
#define MAX_RUNNING 8
#define MAX_QUEUED_US 100000

/* A process is a standby only once.  A read may outlast that, so these stay. */
static EventNotifier finished;
static KemariReader reader;

/* Private to the main loop */
static unsigned n_running;
static CoQueue queued;

static bool coroutine_fn read_replica(KemariMirrored *read)
{
    KemariDisk *disk = kemari_disks.disk[read->disk];
    QEMUIOVector qiov = QEMU_IOVEC_INIT_BUF(qiov, read->data, read->bytes);
    BlkOp op = { BLK_OP_READ, read->offset, read->bytes, &qiov };
    BlockAcctCookie cookie;

    if (!disk->blk) {
        return false;
    }
    /* Without this count, a repeated read would look like a stall. */
    block_acct_start(blk_get_stats(disk->blk), &cookie, read->bytes,
                     BLOCK_ACCT_READ);
    if (kemari_disk_submit(disk, &op) < 0 || !disk->blk) {
        return false;
    }
    block_acct_done(blk_get_stats(disk->blk), &cookie);
    return true;
}

static void coroutine_fn run_read(void *opaque)
{
    g_autoptr(KemariMirrored) read = opaque;
    g_autoptr(KemariGmac) gmac = kemari_gmac_new(read->key);
    int64_t end_us = g_get_monotonic_time() + MAX_QUEUED_US;
    bool late = false;

    while (n_running == MAX_RUNNING) {
        qemu_co_queue_wait(&queued, NULL);
        late = g_get_monotonic_time() >= end_us;
    }
    n_running++;
    read->ok = !late && read_replica(read);
    n_running--;
    qemu_co_queue_next(&queued);
    read->has_gmac = read->ok &&
                     kemari_gmac_compute(gmac, read->offset, read->data,
                                         read->bytes, read->gmac);
    qatomic_store_release(&read->done, true);
    event_notifier_set(&finished);
}

static void start_read(KemariMirrored *read)
{
    aio_co_schedule(qemu_get_aio_context(),
                    qemu_coroutine_create(run_read,
                                          g_atomic_rc_box_acquire(read)));
}

bool kemari_mirror_standby_begin(Error **errp)
{
    int ret = event_notifier_init(&finished, false);
    int64_t *sizes;

    if (ret < 0) {
        error_setg_errno(errp, -ret, "cannot prepare mirrored reads");
        return false;
    }
    qemu_co_queue_init(&queued);
    sizes = g_new(int64_t, kemari_disks.n);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        sizes[i] = kemari_disks.disk[i]->size;
    }
    reader = (KemariReader) { kemari_disks.n, sizes, start_read, &finished };
    kemari_orders_accept(&reader);
    return true;
}

uint32_t kemari_mirror_standby_settle(QIOChannel *ioc, uint32_t ms)
{
    int64_t period_us = kemari_heartbeat_period_ms() * 1000LL;
    int64_t heartbeat_us = g_get_monotonic_time() + period_us;
    const KemariMirrored *read;

    while ((read = kemari_orders_oldest_running())) {
        int64_t now_us = g_get_monotonic_time();
        int64_t end_us = read->began_us + ms * 1000LL;

        if (now_us >= end_us) {
            return read->disk + 1;
        }
        if (now_us >= heartbeat_us) {
            kemari_stream_send_heartbeat(ioc, KEMARI_ROLE_STANDBY, 0, NULL);
            heartbeat_us = now_us + period_us;
        }
        kemari_channel_read_ahead(ioc, &finished, MIN(end_us, heartbeat_us));
    }
    return 0;
}
