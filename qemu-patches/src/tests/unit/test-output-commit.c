/*
 * Tests of output commit and write-through in BlockBackend
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block.h"
#include "block/aio-wait.h"
#include "block/block_int.h"
#include "iothread.h"
#include "qapi/error.h"
#include "qemu/main-loop.h"
#include "qobject/qdict.h"
#include "system/block-backend.h"

#define SIZE 65536

/* Counters of the requests that have reached the fake image */
typedef struct FakeDisk {
    unsigned reads, writes, zeroes, discards, flushes;
    unsigned fua;               /* writes with BDRV_REQ_FUA */
    int64_t last;               /* offset of the last write */
} FakeDisk;

static unsigned kicks;

static int coroutine_fn fake_preadv(BlockDriverState *bs, int64_t offset,
                                    int64_t bytes, QEMUIOVector *qiov,
                                    BdrvRequestFlags flags)
{
    FakeDisk *t = bs->opaque;

    t->reads++;
    return 0;
}

static int coroutine_fn fake_pwritev(BlockDriverState *bs, int64_t offset,
                                     int64_t bytes, QEMUIOVector *qiov,
                                     BdrvRequestFlags flags)
{
    FakeDisk *t = bs->opaque;

    t->writes++;
    t->fua += !!(flags & BDRV_REQ_FUA);
    t->last = offset;
    return 0;
}

static int coroutine_fn fake_pwrite_zeroes(BlockDriverState *bs, int64_t offset,
                                           int64_t bytes,
                                           BdrvRequestFlags flags)
{
    FakeDisk *t = bs->opaque;

    t->zeroes++;
    return 0;
}

static int coroutine_fn fake_pdiscard(BlockDriverState *bs, int64_t offset,
                                      int64_t bytes)
{
    FakeDisk *t = bs->opaque;

    t->discards++;
    return 0;
}

static int coroutine_fn fake_flush(BlockDriverState *bs)
{
    FakeDisk *t = bs->opaque;

    t->flushes++;
    return 0;
}

static int64_t coroutine_fn fake_getlength(BlockDriverState *bs)
{
    return SIZE;
}

static BlockDriver fake_driver = {
    .format_name = "output-commit-test",
    .instance_size = sizeof(FakeDisk),
    .bdrv_co_preadv = fake_preadv,
    .bdrv_co_pwritev = fake_pwritev,
    .bdrv_co_pwrite_zeroes = fake_pwrite_zeroes,
    .bdrv_co_pdiscard = fake_pdiscard,
    .bdrv_co_flush_to_disk = fake_flush,
    .bdrv_co_getlength = fake_getlength,
};

static void kick(void)
{
    kicks++;
}

/* The epoch is global, and must increase across all tests. */
static uint64_t next_epoch(void)
{
    static uint64_t epoch;

    blk_output_commit_begin_epoch(++epoch, kick);
    return epoch;
}

static BlockBackend *fake_new(FakeDisk **t)
{
    BlockBackend *blk = blk_new(qemu_get_aio_context(), BLK_PERM_ALL,
                                BLK_PERM_ALL);
    BlockDriverState *bs = bdrv_new_open_driver(&fake_driver, "fake",
                                                BDRV_O_RDWR | BDRV_O_UNMAP,
                                                &error_abort);

    bs->total_sectors = SIZE / BDRV_SECTOR_SIZE;
    bs->supported_zero_flags = BDRV_REQ_MAY_UNMAP;
    *t = bs->opaque;
    blk_insert_bs(blk, bs, &error_abort);
    bdrv_unref(bs);
    kicks = 0;
    next_epoch();
    blk_set_output_commit(blk, true);
    return blk;
}

static void fake_free(BlockBackend *blk)
{
    blk_set_output_commit(blk, false);
    blk_drain(blk);
    blk_unref(blk);
}

/* Run the event loop until no request makes progress. */
static void settle(void)
{
    while (aio_poll(qemu_get_aio_context(), false)) {
        /* nothing */
    }
}

static void done(void *opaque, int ret)
{
    int *result = opaque;

    g_assert_cmpint(*result, ==, -EINPROGRESS);
    *result = ret;
}

static uint8_t buffer[512];
static QEMUIOVector qiov;

static void submit_write(BlockBackend *blk, int64_t offset, int *result)
{
    *result = -EINPROGRESS;
    blk_aio_pwritev(blk, offset, &qiov, 0, done, result);
    settle();
}

static void test_hold(void)
{
    FakeDisk *t;
    BlockBackend *blk = fake_new(&t);
    uint64_t epoch = next_epoch();
    int ret;

    submit_write(blk, 512, &ret);
    g_assert_cmpint(ret, ==, -EINPROGRESS);
    g_assert_cmpuint(t->writes, ==, 0);
    g_assert_cmpuint(kicks, ==, 1);
    g_assert_cmpuint(blk_output_commit_held(blk), ==, 1);

    /* The previous epoch does not cover the write. */
    g_assert_cmpuint(blk_output_commit_release(blk, epoch - 1), ==, 0);
    settle();
    g_assert_cmpuint(t->writes, ==, 0);

    g_assert_cmpuint(blk_output_commit_release(blk, epoch), ==, 1);
    settle();
    g_assert_cmpint(ret, ==, 0);
    g_assert_cmpuint(t->writes, ==, 1);
    g_assert_cmpuint(blk_output_commit_held(blk), ==, 0);
    fake_free(blk);
}

static void test_epochs(void)
{
    FakeDisk *t;
    BlockBackend *blk = fake_new(&t);
    uint64_t epoch = next_epoch();
    int first, second;

    submit_write(blk, 0, &first);
    next_epoch();
    submit_write(blk, 1024, &second);
    g_assert_cmpuint(blk_output_commit_held(blk), ==, 2);

    blk_output_commit_release(blk, epoch);
    settle();
    g_assert_cmpint(first, ==, 0);
    g_assert_cmpint(second, ==, -EINPROGRESS);
    g_assert_cmpuint(t->writes, ==, 1);
    g_assert_cmpint(t->last, ==, 0);

    blk_output_commit_release(blk, epoch + 1);
    settle();
    g_assert_cmpint(second, ==, 0);
    g_assert_cmpint(t->last, ==, 1024);
    fake_free(blk);
}

/* Only requests that modify the image are held. */
static void test_kinds(void)
{
    FakeDisk *t;
    BlockBackend *blk = fake_new(&t);
    uint64_t epoch = next_epoch();
    int zeroes = -EINPROGRESS, discard = -EINPROGRESS;
    int read = -EINPROGRESS, flush = -EINPROGRESS;

    blk_aio_pwrite_zeroes(blk, 0, 4096, 0, done, &zeroes);
    blk_aio_pdiscard(blk, 8192, 4096, done, &discard);
    blk_aio_preadv(blk, 0, &qiov, 0, done, &read);
    blk_aio_flush(blk, done, &flush);
    settle();
    g_assert_cmpint(read, ==, 0);
    g_assert_cmpint(flush, ==, 0);
    g_assert_cmpuint(t->reads, ==, 1);
    g_assert_cmpuint(t->zeroes + t->discards + t->writes, ==, 0);
    g_assert_cmpuint(kicks, ==, 2);

    blk_output_commit_release(blk, epoch);
    settle();
    g_assert_cmpint(zeroes, ==, 0);
    g_assert_cmpint(discard, ==, 0);
    g_assert_cmpuint(t->zeroes, ==, 1);
    g_assert_cmpuint(t->discards, ==, 1);
    fake_free(blk);
}

/* A drain does not wait for held requests. */
static void test_drain(void)
{
    FakeDisk *t;
    BlockBackend *blk = fake_new(&t);
    int ret;

    submit_write(blk, 0, &ret);
    blk_drain(blk);
    bdrv_drain_all();
    g_assert_cmpint(ret, ==, -EINPROGRESS);
    g_assert_cmpuint(t->writes, ==, 0);
    fake_free(blk);
}

/* A request that is released in a drained section waits for its end. */
static void test_release_drained(void)
{
    FakeDisk *t;
    BlockBackend *blk = fake_new(&t);
    uint64_t epoch = next_epoch();
    int ret;

    submit_write(blk, 0, &ret);
    bdrv_drained_begin(blk_bs(blk));
    blk_output_commit_release(blk, epoch);
    settle();
    g_assert_cmpuint(t->writes, ==, 0);
    bdrv_drained_end(blk_bs(blk));
    settle();
    g_assert_cmpint(ret, ==, 0);
    g_assert_cmpuint(t->writes, ==, 1);
    fake_free(blk);
}

/* A drain right after the release waits for the write itself. */
static void test_drain_released(void)
{
    FakeDisk *t;
    BlockBackend *blk = fake_new(&t);
    uint64_t epoch = next_epoch();
    int ret;

    submit_write(blk, 0, &ret);
    blk_output_commit_release(blk, epoch);
    blk_drain(blk);
    g_assert_cmpint(ret, ==, 0);
    g_assert_cmpuint(t->writes, ==, 1);
    fake_free(blk);
}

static void test_cancel(void)
{
    FakeDisk *t;
    BlockBackend *blk = fake_new(&t);
    int ret, later;

    submit_write(blk, 0, &ret);
    g_assert_cmpuint(blk_output_commit_cancel(blk), ==, 1);
    settle();
    g_assert_cmpint(ret, ==, -ECANCELED);
    g_assert_cmpuint(t->writes, ==, 0);

    /* The device submits new requests after its reset. */
    submit_write(blk, 0, &later);
    g_assert_cmpint(later, ==, -EINPROGRESS);
    fake_free(blk);
    g_assert_cmpint(later, ==, 0);
}

static void test_disable(void)
{
    FakeDisk *t;
    BlockBackend *blk = fake_new(&t);
    int ret, direct;

    submit_write(blk, 0, &ret);
    blk_set_output_commit(blk, false);
    settle();
    g_assert_cmpint(ret, ==, 0);
    submit_write(blk, 0, &direct);
    g_assert_cmpint(direct, ==, 0);
    g_assert_cmpuint(t->writes, ==, 2);
    g_assert_cmpuint(kicks, ==, 1);
    fake_free(blk);
}

/* In write-through mode, each completed request has been flushed. */
static void test_write_through(void)
{
    FakeDisk *t;
    BlockBackend *blk = fake_new(&t);
    uint64_t epoch = next_epoch();
    int ret, zeroes = -EINPROGRESS, discard = -EINPROGRESS;

    blk_bs(blk)->supported_write_flags = BDRV_REQ_FUA;
    blk_set_enable_write_cache(blk, true);
    submit_write(blk, 0, &ret);
    blk_output_commit_release(blk, epoch);
    settle();
    g_assert_cmpint(ret, ==, 0);
    g_assert_cmpuint(t->fua + t->flushes, ==, 0);

    blk_set_write_through(blk, true);
    g_assert_cmpint(blk_flush(blk), ==, 0);
    g_assert_cmpuint(t->flushes, ==, 1);

    epoch = next_epoch();
    submit_write(blk, 512, &ret);
    blk_output_commit_release(blk, epoch);
    settle();
    g_assert_cmpint(ret, ==, 0);
    g_assert_cmpuint(t->fua, ==, 1);
    g_assert_cmpint(blk_flush(blk), ==, 0);
    g_assert_cmpuint(t->flushes, ==, 1); /* That flush was redundant. */

    epoch = next_epoch();
    blk_aio_pwrite_zeroes(blk, 0, 4096, 0, done, &zeroes);
    settle();
    g_assert_cmpuint(t->flushes, ==, 1);
    blk_output_commit_release(blk, epoch);
    settle();
    g_assert_cmpint(zeroes, ==, 0);
    g_assert_cmpuint(t->flushes, ==, 2);

    epoch = next_epoch();
    blk_aio_pdiscard(blk, 8192, 4096, done, &discard);
    blk_output_commit_release(blk, epoch);
    settle();
    g_assert_cmpint(discard, ==, 0);
    g_assert_cmpuint(t->flushes, ==, 3);

    /* The guest's write cache setting applies again. */
    blk_set_write_through(blk, false);
    epoch = next_epoch();
    submit_write(blk, 0, &ret);
    blk_output_commit_release(blk, epoch);
    settle();
    g_assert_cmpuint(t->fua, ==, 1);
    g_assert_cmpuint(t->flushes, ==, 3);

    /* That write is unflushed, so the next flush must reach the image. */
    blk_set_write_through(blk, true);
    g_assert_cmpint(blk_flush(blk), ==, 0);
    g_assert_cmpuint(t->flushes, ==, 4);
    fake_free(blk);
}

typedef struct MovedTest {
    BlockBackend *blk;
    int ret;
    AioContext *done_in;
} MovedTest;

static void moved_done(void *opaque, int ret)
{
    MovedTest *m = opaque;

    m->done_in = qemu_get_current_aio_context();
    qatomic_set(&m->ret, ret);
    aio_wait_kick();
}

static void moved_submit(void *opaque)
{
    MovedTest *m = opaque;

    blk_aio_pwritev(m->blk, 0, &qiov, 0, moved_done, m);
}

/*
 * A released request follows its disk to the current AioContext.  A device
 * cannot notify the guest from an iothread that it has left.
 */
static void test_moved(void)
{
    IOThread *iothread = iothread_new();
    AioContext *ctx = iothread_get_aio_context(iothread);
    AioContext *main_ctx = qemu_get_aio_context();
    MovedTest m = { .ret = -EINPROGRESS };
    FakeDisk *t;
    uint64_t epoch;

    m.blk = fake_new(&t);
    epoch = next_epoch();
    blk_set_aio_context(m.blk, ctx, &error_abort);
    aio_wait_bh_oneshot(ctx, moved_submit, &m);
    g_assert_cmpuint(blk_output_commit_held(m.blk), ==, 1);
    g_assert_cmpuint(t->writes, ==, 0);

    blk_set_aio_context(m.blk, main_ctx, &error_abort);
    blk_output_commit_release(m.blk, epoch);
    AIO_WAIT_WHILE_UNLOCKED(NULL, qatomic_read(&m.ret) == -EINPROGRESS);
    g_assert_cmpint(m.ret, ==, 0);
    g_assert_true(m.done_in == main_ctx);

    /* If the disk stays in the iothread, the request completes there. */
    m.ret = -EINPROGRESS;
    epoch = next_epoch();
    blk_set_aio_context(m.blk, ctx, &error_abort);
    aio_wait_bh_oneshot(ctx, moved_submit, &m);
    blk_output_commit_release(m.blk, epoch);
    AIO_WAIT_WHILE_UNLOCKED(NULL, qatomic_read(&m.ret) == -EINPROGRESS);
    g_assert_cmpint(m.ret, ==, 0);
    g_assert_true(m.done_in == ctx);
    blk_set_aio_context(m.blk, main_ctx, &error_abort);
    fake_free(m.blk);
    iothread_join(iothread);
}

/*
 * The disk may also move in a drain that starts between the release and the
 * execution of a request, for example when the VM resumes.
 */
static void test_moved_drained(void)
{
    IOThread *iothread = iothread_new();
    AioContext *ctx = iothread_get_aio_context(iothread);
    AioContext *main_ctx = qemu_get_aio_context();
    MovedTest m = { .ret = -EINPROGRESS };
    FakeDisk *t;
    uint64_t epoch;

    m.blk = fake_new(&t);
    epoch = next_epoch();
    moved_submit(&m);
    settle();
    g_assert_cmpuint(blk_output_commit_held(m.blk), ==, 1);

    bdrv_drained_begin(blk_bs(m.blk));
    blk_output_commit_release(m.blk, epoch);
    settle();
    g_assert_cmpuint(t->writes, ==, 0);
    blk_set_aio_context(m.blk, ctx, &error_abort);
    bdrv_drained_end(blk_bs(m.blk));
    AIO_WAIT_WHILE_UNLOCKED(NULL, qatomic_read(&m.ret) == -EINPROGRESS);
    g_assert_cmpint(m.ret, ==, 0);
    g_assert_cmpuint(t->writes, ==, 1);
    g_assert_true(m.done_in == ctx);

    blk_set_aio_context(m.blk, main_ctx, &error_abort);
    fake_free(m.blk);
    iothread_join(iothread);
}

int main(int argc, char **argv)
{
    bdrv_init();
    qemu_init_main_loop(&error_abort);
    /* Output commit needs the BQL.  Make the stub report it as held. */
    rust_bql_mock_lock();
    g_test_init(&argc, &argv, NULL);
    qemu_iovec_init_buf(&qiov, buffer, sizeof(buffer));

    g_test_add_func("/output-commit/hold", test_hold);
    g_test_add_func("/output-commit/epochs", test_epochs);
    g_test_add_func("/output-commit/kinds", test_kinds);
    g_test_add_func("/output-commit/drain", test_drain);
    g_test_add_func("/output-commit/release-drained", test_release_drained);
    g_test_add_func("/output-commit/drain-released", test_drain_released);
    g_test_add_func("/output-commit/cancel", test_cancel);
    g_test_add_func("/output-commit/disable", test_disable);
    g_test_add_func("/output-commit/write-through", test_write_through);
    g_test_add_func("/output-commit/moved", test_moved);
    g_test_add_func("/output-commit/moved-drained", test_moved_drained);

    return g_test_run();
}
