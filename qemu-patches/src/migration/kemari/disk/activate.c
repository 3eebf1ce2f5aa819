/*
 * Kemari: activation of the disk images at a takeover
 *
 * The standby has the only copy of the guest's RAM, so it waits for the images
 * without a timeout.  An image may stay locked until the old primary has
 * exited, or until a file server has given its host up.  That server may also
 * have failed together with the primary.
 *
 * Activation may read the image, which blocks the main loop, and a read error
 * closes the image permanently.  So each image is first probed with an
 * asynchronous read.  Meanwhile the monitor responds, and reports the image.
 * The probe of an RBD image fences the old primary instead, in a thread.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "block/rbd-fence.h"
#include "block/thread-pool.h"
#include "hw/virtio/virtio-blk.h"
#include "migration/misc.h"
#include "qapi/error.h"
#include "qemu/main-loop.h"
#include "qemu/memalign.h"
#include "qemu/timer.h"
#include "system/block-backend.h"
#include "migration/kemari/base/devices.h"
#include "migration/kemari/base/state.h"
#include "activate.h"
#include "shared-images.h"

/*
 * Retry every millisecond for ACTIVATE_SOON_MS, then every ACTIVATE_RETRY_MS.
 */
#define ACTIVATE_SOON_MS 2000
#define ACTIVATE_RETRY_MS 50
#define FENCE_RETRY_MS 1000

#define PROBE_BYTES 4096

typedef struct KemariProbe {
    BlockBackend *blk;
    char *disk;
    uint8_t *buf;
    QEMUIOVector qiov;
    BlockDriverState *rbd;      /* the node to fence, or NULL to read */
    bool running;
    int ret;
    Error *err;                 /* owned by fence_worker() while it runs */
    char *failure;              /* why the fencing has last failed */
} KemariProbe;

/* Protected by BQL */
static struct {
    int64_t begin_us;
    unsigned tries;
    bool probing;               /* @probes is complete. */
    GPtrArray *probes;
    QEMUTimer *timer;
    char *why;                  /* the last reported cause of the delay */
    KemariActivateDoneFunc *done;
} activation;

static void probe_free(void *opaque)
{
    KemariProbe *probe = opaque;

    blk_unref(probe->blk);
    qemu_iovec_destroy(&probe->qiov);
    qemu_vfree(probe->buf);
    g_free(probe->disk);
    g_free(probe->failure);
    g_free(probe);
}

static void probe_cb(void *opaque, int ret)
{
    KemariProbe *probe = opaque;

    probe->running = false;
    probe->ret = ret;
    timer_mod(activation.timer, 0);
}

static int fence_worker(void *opaque)
{
    KemariProbe *probe = opaque;

    if (qemu_rbd_fence_acquire(probe->rbd, true, &probe->err)) {
        return 0;
    }
    /* The next attempt follows at once, and must not flood Ceph's monitors. */
    g_usleep(FENCE_RETRY_MS * 1000);
    return -EIO;
}

static void fence_cb(void *opaque, int ret)
{
    KemariProbe *probe = opaque;

    bdrv_dec_in_flight(probe->rbd);
    if (probe->err) {
        g_free(probe->failure);
        probe->failure = g_strdup(error_get_pretty(probe->err));
        g_clear_pointer(&probe->err, error_free);
    }
    probe_cb(probe, ret);
}

static void start_probe(KemariProbe *probe)
{
    probe->running = true;
    if (probe->rbd) {
        bdrv_inc_in_flight(probe->rbd);
        thread_pool_submit_aio(fence_worker, probe, fence_cb, probe);
    } else {
        blk_aio_preadv(probe->blk, 0, &probe->qiov, 0, probe_cb, probe);
    }
}

static void add_fence_probe(BlockBackend *disk, BlockDriverState *rbd)
{
    KemariProbe *probe = g_new0(KemariProbe, 1);

    probe->rbd = rbd;
    probe->disk = g_strdup(kemari_blk_name(disk));
    g_ptr_array_add(activation.probes, probe);
    start_probe(probe);
}

/*
 * Probes the node below the image format through a separate BlockBackend.  The
 * device's backend would wait for the activation.
 */
static void add_probe(BlockBackend *disk)
{
    BlockDriverState *bs = blk_bs(disk);
    KemariProbe *probe;
    BlockBackend *blk;

    bdrv_graph_rdlock_main_loop();
    bs = bs->file ? bs->file->bs : bs;
    bdrv_graph_rdunlock_main_loop();
    if (bs->total_sectors * BDRV_SECTOR_SIZE < PROBE_BYTES) {
        return;
    }
    blk = blk_new(bdrv_get_aio_context(bs), 0, BLK_PERM_ALL);
    if (blk_insert_bs(blk, bs, NULL) < 0) {
        blk_unref(blk);
        return;
    }
    probe = g_new0(KemariProbe, 1);
    probe->blk = blk;
    probe->disk = g_strdup(kemari_blk_name(disk));
    probe->buf = blk_blockalign(blk, PROBE_BYTES);
    qemu_iovec_init(&probe->qiov, 1);
    qemu_iovec_add(&probe->qiov, probe->buf, PROBE_BYTES);
    g_ptr_array_add(activation.probes, probe);
    start_probe(probe);
}

static BlockDriverState *node_to_fence(BlockBackend *blk)
{
    BlockDriverState *rbd = kemari_blk_rbd_node(blk);

    return rbd && qemu_rbd_fence_identity(rbd) ? rbd : NULL;
}

/* That is a file or a qcow2 image.  A replica is active already. */
static bool needs_read_probe(BlockBackend *blk)
{
    return kemari_blk_needs_write_through(blk) &&
           (blk_bs(blk)->open_flags & BDRV_O_INACTIVE);
}

static void add_probes(void)
{
    for (BlockBackend *blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        BlockDriverState *rbd = node_to_fence(blk);

        if (rbd) {
            add_fence_probe(blk, rbd);
        } else if (needs_read_probe(blk)) {
            add_probe(blk);
        }
    }
    activation.probing = true;
}

/* No other device of a protected VM has one (devices.c). */
static bool has_iothread(BlockBackend *blk)
{
    VirtIOBlock *dev = (VirtIOBlock *)
        object_dynamic_cast(OBJECT(blk_get_attached_dev(blk)), TYPE_VIRTIO_BLK);

    return dev && dev->conf.iothread;
}

static bool any_needs_read_probe(void)
{
    for (BlockBackend *blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (needs_read_probe(blk)) {
            return true;
        }
    }
    return false;
}

/*
 * A mirrored read can outlast its stream.  Returns a disk on which it would
 * block the main loop, or NULL.  Attaching a probe waits for the requests of
 * all disks, and the start of a device with an iothread for those of its own.
 */
static BlockBackend *find_blocking_disk(void)
{
    for (BlockBackend *blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (blk_get_attached_dev(blk) && blk_bs(blk) &&
            qatomic_read(&blk_bs(blk)->in_flight) &&
            (has_iothread(blk) || any_needs_read_probe())) {
            return blk;
        }
    }
    return NULL;
}

/*
 * Restarts failed probes.  Returns a new description of an image that is not
 * ready, or NULL.
 */
static char *poll_probes(void)
{
    char *why = NULL;

    for (unsigned i = 0; i < activation.probes->len; i++) {
        KemariProbe *probe = activation.probes->pdata[i];

        if (probe->running && !probe->failure) {
            g_free(why);
            why = g_strdup_printf("'%s' is not responding", probe->disk);
        } else if (probe->ret < 0) {
            if (!why) {
                why = g_strdup_printf("'%s': %s", probe->disk,
                                      probe->failure ?: strerror(-probe->ret));
            }
            if (!probe->running) {
                start_probe(probe);
            }
        }
    }
    return why;
}

/* Returns a new description of what delays the activation, or NULL. */
static char *find_delay(void)
{
    if (!activation.probing) {
        BlockBackend *busy = find_blocking_disk();

        if (busy) {
            return g_strdup_printf("'%s' is not responding",
                                   kemari_blk_name(busy));
        }
        add_probes();
    }
    return poll_probes();
}

/* Returns true if an error has closed an image.  Retrying cannot reopen it. */
static bool has_closed_image(void)
{
    BlockBackend *blk;

    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (blk_bs(blk) && !blk_bs(blk)->drv) {
            return true;
        }
    }
    return false;
}

/*
 * Makes one attempt, if all probes have succeeded.  Reports success or a
 * permanent failure, and otherwise rearms the timer.
 */
static void try_activate(void *opaque)
{
    int64_t waited_ms = (g_get_monotonic_time() - activation.begin_us) / 1000;
    bool soon = waited_ms < ACTIVATE_SOON_MS;
    g_autofree char *why = find_delay();
    Error *err = NULL;

    if (!why) {
        activation.tries++;
        if (migration_block_activate(&err)) {
            g_ptr_array_set_size(activation.probes, 0);
            activation.done(activation.tries, NULL);
            return;
        }
        why = g_strdup(error_get_pretty(err));
        error_free(err);
        if (has_closed_image()) {
            g_ptr_array_set_size(activation.probes, 0);
            activation.done(activation.tries, why);
            return;
        }
    }
    /* Report a long wait, but only once for each change of its cause. */
    if (!soon && g_strcmp0(why, activation.why)) {
        g_free(activation.why);
        activation.why = g_steal_pointer(&why);
        kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_TAKING_OVER,
                         "waiting for an image: %s", activation.why);
    }
    timer_mod(activation.timer, qemu_clock_get_ms(QEMU_CLOCK_REALTIME) +
                                (soon ? 1 : ACTIVATE_RETRY_MS));
}

void kemari_activate_images(KemariActivateDoneFunc *done)
{
    activation.begin_us = g_get_monotonic_time();
    activation.probing = false;
    activation.tries = 0;
    activation.done = done;
    g_clear_pointer(&activation.why, g_free);
    if (!activation.timer) {
        activation.timer = timer_new_ms(QEMU_CLOCK_REALTIME, try_activate,
                                        NULL);
        activation.probes = g_ptr_array_new_with_free_func(probe_free);
    }
    try_activate(NULL);
}
