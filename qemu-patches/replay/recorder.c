/*
 * Kemari's native benchmark: the recorder
 *
 * It records an unprotected guest with one vCPU, under TCG with -icount.  The
 * guest's clock then follows its instructions, so that its timers fire about as
 * rarely as on hardware, however slow the emulation is.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/ram_addr.h"
#include "hw/core/cpu.h"
#include "qapi/error.h"
#include "qemu/error-report.h"
#include "qemu/timer.h"
#include "qobject/qdict.h"
#include "system/block-backend.h"
#include "system/cpu-timers.h"
#include "./replay.h"

/* A reply ends a tick, and so does this much of the guest's time. */
#define MAX_TICK_NS (250 * SCALE_US)

/* The BQL protects this. */
static struct {
    FILE *file;
    int memory_fd;              /* gets the first content of each page */
    uint8_t *old;               /* RAM at the end of the last tick */
    unsigned long *seen;        /* the pages in @memory_fd */
    TraceTick tick;
    GByteArray *body;           /* what follows @tick */
    int64_t instructions;       /* at the end of the last tick */
    int64_t ticks, replies;
    QEMUTimer *timer;
    bool ending;                /* end_tick() is queued. */
} recorder;

static void check_written(bool ok)
{
    if (!ok) {
        error_report("cannot write the trace: %s", strerror(errno));
        exit(EXIT_FAILURE);
    }
}

static void append(const void *data, size_t size)
{
    g_byte_array_append(recorder.body, data, size);
}

static void record_store(unsigned long page)
{
    off_t offset = page * TRACE_PAGE_SIZE;
    const uint64_t *new = (uint64_t *)(replay_ram()->host + offset);
    uint64_t *old = (uint64_t *)(recorder.old + offset);
    uint64_t values[TRACE_PAGE_WORDS];
    uint16_t indices[TRACE_PAGE_WORDS] = { 0 };
    TraceStore store = { .page = page };

    if (!test_and_set_bit(page, recorder.seen)) {
        check_written(pwrite(recorder.memory_fd, old, TRACE_PAGE_SIZE,
                             offset) == TRACE_PAGE_SIZE);
    }
    for (unsigned i = 0; i < TRACE_PAGE_WORDS; i++) {
        if (old[i] != new[i]) {
            values[store.words] = old[i] ^ new[i];
            indices[store.words++] = i;
            old[i] = new[i];
        }
    }
    append(&store, sizeof(store));
    append(values, store.words * sizeof(*values));
    append(indices, ROUND_UP(store.words, 4) * sizeof(*indices));
    recorder.tick.stores++;
}

static void protect_ram(void)
{
    RAMBlock *ram = replay_ram();

    cpu_physical_memory_test_and_clear_dirty(ram->offset, ram->used_length,
                                             DIRTY_MEMORY_MIGRATION);
}

static void record_stores(void)
{
    unsigned long pages = replay_ram()->used_length / TRACE_PAGE_SIZE;
    const unsigned long *log;

    RCU_READ_LOCK_GUARD();
    assert(!replay_ram()->offset && pages <= DIRTY_MEMORY_BLOCK_SIZE);
    log = ram_list.dirty_memory[DIRTY_MEMORY_MIGRATION]->blocks[0];
    for (unsigned long page = find_first_bit(log, pages); page < pages;
         page = find_next_bit(log, pages, page + 1)) {
        record_store(page);
    }
    protect_ram();
}

static void start_timer(void)
{
    timer_mod(recorder.timer,
              qemu_clock_get_ns(QEMU_CLOCK_VIRTUAL) + MAX_TICK_NS);
}

/* This runs in the vCPU's thread, so the guest does not write meanwhile. */
static void end_tick(CPUState *cpu, run_on_cpu_data unused)
{
    TraceTick *tick = &recorder.tick;
    GByteArray *body = recorder.body;

    recorder.ending = false;
    if (!recorder.file) {
        return;
    }
    record_stores();
    if (body->len || tick->replies) {
        tick->size = sizeof(*tick) + body->len;
        tick->instructions = icount_get_raw() - recorder.instructions;
        check_written(fwrite(tick, sizeof(*tick), 1, recorder.file) &&
                      fwrite(body->data, 1, body->len, recorder.file) ==
                          body->len);
        recorder.instructions += tick->instructions;
        recorder.ticks++;
        *tick = (TraceTick) { 0 };
        g_byte_array_set_size(body, 0);
    }
    start_timer();
}

static void request_end_of_tick(void *opaque)
{
    if (!recorder.ending) {
        recorder.ending = true;
        async_run_on_cpu(first_cpu, end_tick, RUN_ON_CPU_NULL);
    }
}

static void record_reply(size_t payload_bytes)
{
    if (recorder.file) {
        recorder.replies++;
        recorder.tick.replies++;
        recorder.tick.reply_bytes += payload_bytes;
        request_end_of_tick(NULL);
    }
}

static void record_request(TraceRequest request)
{
    if (recorder.file) {
        append(&request, sizeof(request));
        recorder.tick.requests++;
    }
}

typeof(blk_aio_pwritev) __wrap_blk_aio_pwritev, __real_blk_aio_pwritev;

BlockAIOCB *__wrap_blk_aio_pwritev(BlockBackend *blk, int64_t offset,
                                   QEMUIOVector *qiov, BdrvRequestFlags flags,
                                   BlockCompletionFunc *cb, void *opaque)
{
    for (int i = 0; i < qiov->niov; i++) {
        record_request((TraceRequest) {
            .kind = i ? TRACE_WRITE_MORE : TRACE_WRITE,
            .bytes = qiov->iov[i].iov_len,
            .disk_offset = offset,
            .ram_offset = (uint8_t *)qiov->iov[i].iov_base - replay_ram()->host,
        });
    }
    return __real_blk_aio_pwritev(blk, offset, qiov, flags, cb, opaque);
}

typeof(blk_aio_flush) __wrap_blk_aio_flush, __real_blk_aio_flush;

BlockAIOCB *__wrap_blk_aio_flush(BlockBackend *blk, BlockCompletionFunc *cb,
                                 void *opaque)
{
    record_request((TraceRequest) { .kind = TRACE_FLUSH });
    return __real_blk_aio_flush(blk, cb, opaque);
}

static void begin(CPUState *cpu, run_on_cpu_data file)
{
    RAMBlock *ram = replay_ram();

    protect_ram();
    recorder.old = g_memdup2(ram->host, ram->used_length);
    recorder.seen = bitmap_new(ram->used_length / TRACE_PAGE_SIZE);
    recorder.tick = (TraceTick) { 0 };
    recorder.body = g_byte_array_new();
    recorder.instructions = icount_get_raw();
    recorder.ticks = recorder.replies = 0;
    recorder.timer = timer_new_ns(QEMU_CLOCK_VIRTUAL, request_end_of_tick,
                                  NULL);
    recorder.file = file.host_ptr;
    replay_watch_replies(record_reply);
    start_timer();
}

/* x-record-start: records to the new files @ticks and @memory. */
static void start_recording(QDict *args, QObject **ret, Error **errp)
{
    FILE *file = fopen(qdict_get_str(args, "ticks"), "w");

    check_written(file);
    recorder.memory_fd = qemu_create(qdict_get_str(args, "memory"), O_WRONLY,
                                     0644, &error_fatal);
    memory_global_dirty_log_start(GLOBAL_DIRTY_MIGRATION, &error_fatal);
    run_on_cpu(first_cpu, begin, RUN_ON_CPU_HOST_PTR(file));
    *ret = QOBJECT(qdict_new());
}

/* x-record-query: returns the @ticks and @replies so far. */
static void query_recording(QDict *args, QObject **ret, Error **errp)
{
    QDict *counts = qdict_new();

    qdict_put_int(counts, "ticks", recorder.ticks);
    qdict_put_int(counts, "replies", recorder.replies);
    *ret = QOBJECT(counts);
}

/* x-record-stop: completes the files, and replies like x-record-query. */
static void stop_recording(QDict *args, QObject **ret, Error **errp)
{
    check_written(!fclose(g_steal_pointer(&recorder.file)));
    close(recorder.memory_fd);
    timer_free(recorder.timer);
    g_byte_array_unref(recorder.body);
    g_free(recorder.seen);
    g_free(recorder.old);
    memory_global_dirty_log_stop(GLOBAL_DIRTY_MIGRATION);
    query_recording(args, ret, errp);
}

static void add_commands(void)
{
    replay_add_command("x-record-start", start_recording);
    replay_add_command("x-record-query", query_recording);
    replay_add_command("x-record-stop", stop_recording);
}

type_init(add_commands);
