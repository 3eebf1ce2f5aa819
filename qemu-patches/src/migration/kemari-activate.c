/*
 * Kemari: the images of a VM that is taken over
 *
 * Who takes over has the only copy of the guest's memory, so it waits for the
 * images for as long as it is let.  One may be locked until the last of the old
 * primary is gone, or until a server of files believes that its host is: 90 s
 * with NFS.  Or its server went down with the old primary.
 *
 * Activating an image may read it, and the main loop would wait for that.  An
 * error would even close it for good.  So what will be read is read before, in
 * the background: until that succeeds, monitors are answered and are told what
 * is waited for.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari.h"
#include "block/block_int.h"
#include "migration/misc.h"
#include "qapi/error.h"
#include "qemu/main-loop.h"
#include "qemu/memalign.h"
#include "qemu/timer.h"
#include "system/block-backend.h"

/* How often it is tried: each ms, then so. */
#define ACTIVATE_SOON_MS 2000
#define ACTIVATE_RETRY_MS 50

#define LOOK_BYTES 4096

typedef struct KemariLook {
    BlockBackend *blk;
    char *disk;
    uint8_t *buf;
    QEMUIOVector qiov;
    bool reading;
    int ret;
} KemariLook;

/* Protected by BQL */
static struct {
    int64_t begin_us;
    unsigned tries;
    GPtrArray *looks;
    QEMUTimer *timer;
    char *why;                  /* as it was told */
    KemariActivated *done;
} activation;

static void kemari_look_free(void *opaque)
{
    KemariLook *look = opaque;

    blk_unref(look->blk);
    qemu_iovec_destroy(&look->qiov);
    qemu_vfree(look->buf);
    g_free(look->disk);
    g_free(look);
}

static void kemari_look_done(void *opaque, int ret)
{
    KemariLook *look = opaque;

    look->reading = false;
    look->ret = ret;
    timer_mod(activation.timer, 0);
}

static void kemari_look_begin(KemariLook *look)
{
    look->reading = true;
    blk_aio_preadv(look->blk, 0, &look->qiov, 0, kemari_look_done, look);
}

/*
 * What is below the image format, by a way of its own: that of the device would
 * wait for the image to be active.
 */
static void kemari_add_look(BlockBackend *disk)
{
    BlockDriverState *bs = blk_bs(disk);
    KemariLook *look;
    BlockBackend *blk;

    bdrv_graph_rdlock_main_loop();
    bs = bs->file ? bs->file->bs : bs;
    bdrv_graph_rdunlock_main_loop();
    if (bs->total_sectors * BDRV_SECTOR_SIZE < LOOK_BYTES) {
        return;
    }
    blk = blk_new(bdrv_get_aio_context(bs), 0, BLK_PERM_ALL);
    if (blk_insert_bs(blk, bs, NULL) < 0) {
        blk_unref(blk);
        return;
    }
    look = g_new0(KemariLook, 1);
    look->blk = blk;
    look->disk = g_strdup(kemari_disk_name(disk));
    look->buf = blk_blockalign(blk, LOOK_BYTES);
    qemu_iovec_init(&look->qiov, 1);
    qemu_iovec_add(&look->qiov, look->buf, LOOK_BYTES);
    g_ptr_array_add(activation.looks, look);
    kemari_look_begin(look);
}

/* Returns what does not answer or can't be read, or NULL. */
static char *kemari_look_again(void)
{
    char *why = NULL;

    for (unsigned i = 0; i < activation.looks->len; i++) {
        KemariLook *look = activation.looks->pdata[i];

        if (look->reading) {
            g_free(why);
            why = g_strdup_printf("'%s', which does not answer", look->disk);
        } else if (look->ret < 0) {
            if (!why) {
                why = g_strdup_printf("'%s': %s", look->disk,
                                      strerror(-look->ret));
            }
            kemari_look_begin(look);
        }
    }
    return why;
}

/* One that an error closed, while its tables were read: nothing opens it. */
static bool kemari_lost_image(void)
{
    BlockBackend *blk;

    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (blk_bs(blk) && !blk_bs(blk)->drv) {
            return true;
        }
    }
    return false;
}

static void kemari_activate(void *opaque)
{
    int64_t waited_ms = (g_get_monotonic_time() - activation.begin_us) / 1000;
    bool soon = waited_ms < ACTIVATE_SOON_MS;
    g_autofree char *why = kemari_look_again();
    Error *err = NULL;

    if (!why) {
        activation.tries++;
        if (migration_block_activate(&err)) {
            g_ptr_array_set_size(activation.looks, 0);
            activation.done(activation.tries, NULL);
            return;
        }
        why = g_strdup(error_get_pretty(err));
        error_free(err);
        if (kemari_lost_image()) {
            g_ptr_array_set_size(activation.looks, 0);
            activation.done(activation.tries, why);
            return;
        }
    }
    if (!soon && g_strcmp0(why, activation.why)) {
        g_free(activation.why);
        activation.why = g_steal_pointer(&why);
        kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_TAKING_OVER,
                         "waits for an image: %s", activation.why);
    }
    timer_mod(activation.timer, qemu_clock_get_ms(QEMU_CLOCK_REALTIME) +
                                (soon ? 1 : ACTIVATE_RETRY_MS));
}

void kemari_activate_images(KemariActivated *done)
{
    BlockBackend *blk;

    activation.begin_us = g_get_monotonic_time();
    activation.tries = 0;
    activation.done = done;
    g_clear_pointer(&activation.why, g_free);
    if (!activation.timer) {
        activation.timer = timer_new_ms(QEMU_CLOCK_REALTIME, kemari_activate,
                                        NULL);
        activation.looks = g_ptr_array_new_with_free_func(kemari_look_free);
    }
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (kemari_has_image(blk)) {
            kemari_add_look(blk);
        }
    }
    kemari_activate(NULL);
}
