/*
 * Kemari: background reads for a resync
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/thread-pool.h"
#include "qemu/bitops.h"
#include "qemu/cutils.h"
#include "qemu/main-loop.h"
#include "qemu/memalign.h"
#include "system/block-backend.h"
#include "disk-io.h"
#include "resync-read.h"

QEMU_BUILD_BUG_ON(KEMARI_REGION_BLOCKS > 64);

static void read_clear(void *opaque)
{
    KemariRead *read = opaque;

    qemu_vfree(read->data);
    qemu_event_destroy(&read->event);
}

void kemari_read_unref(void *read)
{
    g_atomic_rc_box_release_full(read, read_clear);
}

const uint8_t *kemari_read_block(const KemariRead *read, int64_t at)
{
    if (!(read->blocks & BIT_ULL(at / KEMARI_BLOCK_SIZE)) ||
        buffer_is_zero(read->data + at,
                       MIN(KEMARI_BLOCK_SIZE, read->bytes - at))) {
        return NULL;
    }
    return read->data + at;
}

static int hash_blocks(void *opaque)
{
    KemariRead *read = opaque;

    for (int64_t at = 0; at < read->bytes; at += KEMARI_BLOCK_SIZE) {
        if (read->blocks & BIT_ULL(at / KEMARI_BLOCK_SIZE)) {
            kemari_block_digest(read->data + at,
                                MIN(KEMARI_BLOCK_SIZE, read->bytes - at),
                                &read->digests[at / KEMARI_BLOCK_SIZE]);
        }
    }
    return 0;
}

const KemariDigest *kemari_read_digests(KemariRead *read)
{
    if (!read->hashed) {
        read->hashed = true;
        hash_blocks(read);
    }
    return read->digests;
}

bool kemari_read_equals(KemariRead *read, int64_t at,
                        const KemariDigest *digests)
{
    unsigned i = at / KEMARI_BLOCK_SIZE;

    return digests ? !memcmp(&kemari_read_digests(read)[i], &digests[i],
                             sizeof(*digests)) :
                     !kemari_read_block(read, at);
}

/* Returns a bitmap of the blocks that are not known to be holes. */
static uint64_t coroutine_fn find_data(const KemariRead *read)
{
    uint64_t blocks = 0;

    for (int64_t at = 0, bytes; at < read->bytes; at += bytes) {
        BlockBackend *blk = read->disk->blk;
        /* A drained disk is not queried, but just read. */
        int ret = !blk || blk_in_drain(blk) ? -EBUSY :
                  blk_co_block_status_above(blk, NULL, read->offset + at,
                                            read->bytes - at, &bytes, NULL,
                                            NULL);

        if (ret < 0 || !bytes) {
            bytes = read->bytes - at;
        } else if (ret & BDRV_BLOCK_ZERO) {
            continue;
        }
        bytes = ROUND_UP(at + bytes, KEMARI_BLOCK_SIZE) - at;
        blocks |= MAKE_64BIT_MASK(at / KEMARI_BLOCK_SIZE,
                                  DIV_ROUND_UP(bytes, KEMARI_BLOCK_SIZE));
    }
    return blocks;
}

/* Reads each run of blocks with one request.  Returns 0 or -errno. */
static int coroutine_fn read_data(KemariRead *read)
{
    int ret = 0;

    read->data = qemu_memalign(KEMARI_BLOCK_SIZE, read->bytes);
    for (uint64_t left = read->blocks; left && ret >= 0;) {
        int first = ctz64(left), n = cto64(left >> first);
        int64_t at = first * KEMARI_BLOCK_SIZE;
        QEMUIOVector qiov;
        BlkOp op = {
            .kind = BLK_OP_READ, .offset = read->offset + at, .qiov = &qiov,
            .bytes = MIN(n * KEMARI_BLOCK_SIZE, read->bytes - at),
        };

        qemu_iovec_init_buf(&qiov, read->data + at, op.bytes);
        ret = kemari_disk_submit(read->disk, &op);
        left &= ~MAKE_64BIT_MASK(first, n);
    }
    return MIN(ret, 0);
}

static void coroutine_fn read_entry(void *opaque)
{
    g_autoptr(KemariRead) read = opaque;

    read->blocks = find_data(read);
    if (read->blocks) {
        read->ret = read_data(read);
        if (!read->ret && read->hashed) {
            thread_pool_submit_co(hash_blocks, read);
        }
    } else {
        read->hole = read->bytes +
            kemari_disk_hole_size(read->disk, read->offset + read->bytes);
    }
    read->done = true;
    qemu_co_queue_restart_all(&read->waiters);
    qemu_event_set(&read->event);
}

KemariRead *kemari_read_start(KemariDisk *disk, int64_t offset, int64_t bytes,
                              bool hash)
{
    KemariRead *read = g_atomic_rc_box_new0(KemariRead);

    read->disk = disk;
    read->offset = offset;
    read->bytes = MIN(bytes, disk->size - offset);
    read->hashed = hash;
    qemu_event_init(&read->event, false);
    qemu_co_queue_init(&read->waiters);
    aio_co_schedule(qemu_get_aio_context(), qemu_coroutine_create(
        read_entry, g_atomic_rc_box_acquire(read)));
    return read;
}

void kemari_read_wait(KemariRead *read)
{
    qemu_event_wait(&read->event);
}

void coroutine_fn kemari_read_co_wait(KemariRead *read)
{
    while (!read->done) {
        qemu_co_queue_wait(&read->waiters, NULL);
    }
}
