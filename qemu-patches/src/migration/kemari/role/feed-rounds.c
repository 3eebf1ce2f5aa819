/*
 * Kemari: the thread that copies the change log's ranges to a spare
 *
 * It reads memory and disks while the guest runs.  Neither the guest nor the
 * stream ever waits for it, so a sick spare only lags.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qapi/error.h"
#include "qemu/bitops.h"
#include "qemu/ctype.h"
#include "qemu/cutils.h"
#include "system/kvm.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/holes.h"
#include "migration/kemari/base/word-diff.h"
#include "migration/kemari/stream/handshake.h"
#include "migration/kemari/stream/wire.h"
#include "migration/kemari/disk/resync-read.h"
#include "migration/kemari/disk/shared-images.h"
#include "migration/kemari/ram/spare-log.h"
#include "feed-rounds.h"
#include "primary-state.h"

/* The feed is paced in chunks, and awaits a reply for each batch of pages. */
#define CHUNK_BYTES (256 * KiB)
#define BATCH_BYTES (2 * MiB)

/* Before a chunk, the feed yields to checkpoints, for at most half its time. */
#define YIELD_MAX_US 2000
#define YIELD_US 250

/* The spare's cache must stay small, because the join flushes it. */
#define FLUSH_BYTES (64 * MiB)

/* A sleeping feed notices a cancellation or a new setting this soon. */
#define POLL_MS 50

static bool is_active(KemariFeed *feed)
{
    return !feed->err && !qatomic_read(&feed->cancelled);
}

/* Sleeps towards @end_us.  Returns false if there is no need to. */
static bool doze(KemariFeed *feed, int64_t end_us)
{
    int64_t left_us = end_us - g_get_monotonic_time();

    if (left_us <= 0 || !is_active(feed)) {
        return false;
    }
    g_usleep(MIN(left_us, POLL_MS * 1000));
    return true;
}

static void pace(KemariFeed *feed, size_t bytes)
{
    uint64_t bandwidth = stat64_get(&feed->bandwidth);
    int64_t now_us, end_us;

    while (doze(feed, feed->next_us)) {
        /* Wait until the last chunk is paid for. */
    }
    now_us = g_get_monotonic_time();
    feed->next_us = now_us +
                    (bandwidth ? bytes * G_USEC_PER_SEC / bandwidth : 0);
    end_us = now_us + MIN(now_us - feed->yielded_us, YIELD_MAX_US);
    while ((qatomic_read(&kemari_primary.busy) ||
            qatomic_read(&kemari_primary.n_in_flight)) &&
           now_us + YIELD_US < end_us) {
        g_usleep(YIELD_US);
        feed->yielded_us = now_us = g_get_monotonic_time();
    }
}

static bool transfer(KemariFeed *feed, bool out, void *buf, size_t size)
{
    if (is_active(feed)) {
        timer_mod(feed->watchdog,
                  qemu_clock_get_ms(QEMU_CLOCK_REALTIME) + feed->timeout_ms);
        if ((out ? qio_channel_write_all(feed->ioc, buf, size, &feed->err) :
                   qio_channel_read_all(feed->ioc, buf, size, &feed->err))) {
            error_prepend(&feed->err, "the connection to the spare was lost: ");
        }
    }
    return is_active(feed);
}

/* Sends the queued requests, and waits until the spare has executed them. */
static bool exchange(KemariFeed *feed)
{
    GByteArray *output = feed->output;
    KemariFeedReply reply;

    for (size_t at = 0, n; at < output->len; at += n) {
        n = MIN(output->len - at, CHUNK_BYTES);
        pace(feed, n);
        if (!transfer(feed, true, output->data + at, n)) {
            return false;
        }
        stat64_add(&feed->sent, n);
    }
    if (!transfer(feed, false, &reply, sizeof(reply))) {
        return false;
    }
    if (reply.refusal[0]) {
        reply.refusal[sizeof(reply.refusal) - 1] = 0;
        for (char *c = reply.refusal; *c; c++) {
            *c = qemu_isprint(*c) ? *c : '?';
        }
        error_setg(&feed->err, "the spare refused: %s", reply.refusal);
        feed->refused = true;
        return false;
    }
    feed->version = be32_to_cpu(reply.version);
    /* Such a spare takes the feed, but would refuse the stream in the end. */
    if (feed->version < KEMARI_OLDEST_VERSION) {
        error_setg(&feed->err, "the spare has an old emulator: install that of "
                   "Kemari 0.3 on its host");
        feed->refused = true;
        return false;
    }
    for (unsigned i = 0; i < feed->spans->len; i++) {
        kemari_change_log_copied(&kemari_spare_log, feed->ticket,
                                 g_array_index(feed->spans, KemariSpan, i));
    }
    g_array_set_size(feed->spans, 0);
    g_byte_array_set_size(output, 0);
    return true;
}

static void queue_request(KemariFeed *feed, unsigned kind, unsigned area,
                          uint64_t offset, uint32_t bytes)
{
    KemariFeedRequest request = {
        cpu_to_be16(kind), cpu_to_be16(area), cpu_to_be32(bytes),
        cpu_to_be64(offset),
    };

    g_byte_array_append(feed->output, (uint8_t *)&request, sizeof(request));
}

/* @data is NULL for zeroes. */
static void queue_write(KemariFeed *feed, unsigned area, uint64_t offset,
                        uint32_t bytes, const uint8_t *data)
{
    queue_request(feed, data ? KEMARI_FEED_DATA : KEMARI_FEED_ZEROES, area,
                  offset, bytes);
    if (data) {
        g_byte_array_append(feed->output, data, bytes);
    }
    feed->unflushed += bytes;
}

static void complete_writes(KemariFeed *feed, bool flush)
{
    if (flush || feed->unflushed >= FLUSH_BYTES) {
        feed->unflushed = 0;
        flush = true;
    }
    queue_request(feed, flush ? KEMARI_FEED_FLUSH : KEMARI_FEED_WAIT, 0, 0, 0);
    exchange(feed);
}

static bool next_span(KemariFeed *feed, uint64_t boundary, KemariSpan *span)
{
    return is_active(feed) &&
           kemari_change_log_next(&kemari_spare_log, feed->ticket, boundary,
                                  span);
}

static void queue_holes(KemariFeed *feed, unsigned area, uint64_t offset,
                        uint32_t bytes)
{
    queue_request(feed,
                  feed->version < KEMARI_HOLES_VERSION ? KEMARI_FEED_ZEROES :
                                                         KEMARI_FEED_DISCARD,
                  area, offset, bytes);
    feed->unflushed += bytes;
}

QEMU_BUILD_BUG_ON(CHUNK_BYTES > BITS_PER_LONG * KEMARI_PAGE_BYTES);

static void queue_pages(KemariFeed *feed, unsigned area, KemariSpan span)
{
    uint8_t *host = ((const RAMBlock *)span.owner)->host;
    unsigned n = span.bytes / KEMARI_PAGE_BYTES;
    unsigned long holes = kemari_holes_find(host + span.offset,
                                            MAKE_64BIT_MASK(0, n));

    for (unsigned i = 0; i < n;) {
        uint64_t at = span.offset + i * KEMARI_PAGE_BYTES;
        unsigned run = ctol(holes >> i);

        if (run) {
            queue_holes(feed, area, at, run * KEMARI_PAGE_BYTES);
        } else {
            queue_write(feed, area, at, KEMARI_PAGE_BYTES,
                        buffer_is_zero(host + at, KEMARI_PAGE_BYTES) ?
                            NULL : host + at);
        }
        i += MAX(run, 1);
    }
}

static void copy_ram(KemariFeed *feed, unsigned area, RAMBlock *rb)
{
    KemariSpan span = { rb };

    while (next_span(feed, CHUNK_BYTES, &span)) {
        /* Reading a poisoned page would kill this QEMU. */
        if (kvm_hwpoisoned_mem()) {
            error_setg(&feed->err, "guest memory has an uncorrected error");
            feed->refused = true;
            return;
        }
        queue_pages(feed, area, span);
        g_array_append_val(feed->spans, span);
        if (feed->output->len >= BATCH_BYTES ||
            feed->unflushed >= FLUSH_BYTES) {
            complete_writes(feed, false);
        }
    }
}

static bool wait_for_read(KemariFeed *feed, KemariRead *read)
{
    kemari_read_wait(read);
    if (read->ret < 0 && !feed->err) {
        error_setg_errno(&feed->err, -read->ret, "the primary's disk '%s' "
                         "can't be read at offset %" PRId64, read->disk->name,
                         read->offset);
        feed->refused = true;
    }
    return is_active(feed);
}

/* A whole region is compared, because the spare may have an older replica. */
static void compare_region(KemariFeed *feed, unsigned area, KemariDisk *disk,
                           KemariSpan *span)
{
    g_autoptr(KemariRead) read = kemari_read_start(disk, span->offset,
                                                   span->bytes, false);
    KemariFeedDigests theirs;
    bool empty;

    queue_request(feed, KEMARI_FEED_COMPARE, area, span->offset, span->bytes);
    if (!exchange(feed) || !transfer(feed, false, &theirs, sizeof(theirs)) ||
        !wait_for_read(feed, read)) {
        return;
    }
    empty = buffer_is_zero(theirs.blocks, sizeof(theirs.blocks));
    for (int64_t at = 0; at < read->bytes; at += KEMARI_BLOCK_SIZE) {
        if (!kemari_read_equals(read, at, empty ? NULL : theirs.blocks)) {
            queue_write(feed, area, read->offset + at, KEMARI_BLOCK_SIZE,
                        kemari_read_block(read, at));
        }
    }
    /* Skip what is a hole on both sides. */
    span->bytes = MAX(span->bytes,
                      QEMU_ALIGN_DOWN(MIN(read->hole, be64_to_cpu(theirs.hole)),
                                      KEMARI_REGION_SIZE));
    g_array_append_val(feed->spans, *span);
    if (feed->unflushed >= FLUSH_BYTES) {
        complete_writes(feed, true);
    }
}

static void send_reads(KemariFeed *feed, unsigned area, GPtrArray *reads)
{
    for (unsigned i = 0; i < reads->len; i++) {
        KemariRead *read = reads->pdata[i];
        KemariSpan span = { read->disk, read->offset, read->bytes };

        if (wait_for_read(feed, read)) {
            queue_write(feed, area, span.offset, span.bytes,
                        kemari_read_block(read, 0));
            g_array_append_val(feed->spans, span);
        }
    }
    g_ptr_array_set_size(reads, 0);
    complete_writes(feed, false);
}

static void copy_disk(KemariFeed *feed, unsigned area, KemariDisk *disk)
{
    g_autoptr(GPtrArray) reads =
        g_ptr_array_new_with_free_func(kemari_read_unref);
    KemariSpan span = { disk };

    while (next_span(feed, KEMARI_REGION_SIZE, &span)) {
        if (span.bytes == KEMARI_REGION_SIZE) {
            compare_region(feed, area, disk, &span);
            continue;
        }
        span.bytes = MIN(span.bytes, KEMARI_BLOCK_SIZE);
        g_ptr_array_add(reads, kemari_read_start(disk, span.offset, span.bytes,
                                                 false));
        if (reads->len == KEMARI_READ_BATCH) {
            send_reads(feed, area, reads);
        }
    }
    if (reads->len) {
        send_reads(feed, area, reads);
    }
}

static void run_round(KemariFeed *feed)
{
    for (unsigned i = 0; i < feed->areas->len; i++) {
        const KemariArea *area = &g_array_index(feed->areas, KemariArea, i);

        if (area->is_disk) {
            copy_disk(feed, i, area->owner);
        } else {
            copy_ram(feed, i, area->owner);
        }
    }
    complete_writes(feed, true);
    if (is_active(feed)) {
        kemari_change_log_close(&kemari_spare_log, feed->ticket);
    }
}

static void greet(KemariFeed *feed)
{
    g_autoptr(GPtrArray) images = g_steal_pointer(&feed->images);
    g_autoptr(GByteArray) text = NULL;

    kemari_shared_images_lock(images, feed->machine);
    text = kemari_handshake_pack_machine(feed->machine);
    feed->hello.machine_len = cpu_to_be32(text->len);
    g_byte_array_append(feed->output, (uint8_t *)&feed->hello,
                        sizeof(feed->hello));
    g_byte_array_append(feed->output, text->data, text->len);
    qatomic_set(&feed->accepted, exchange(feed));
}

void kemari_feed_rounds_run(KemariFeed *feed)
{
    int64_t began_us = 0;

    greet(feed);
    while (is_active(feed)) {
        timer_del(feed->watchdog);
        if (doze(feed, began_us + qatomic_read(&feed->interval_ms) * 1000LL)) {
            continue;
        }
        began_us = g_get_monotonic_time();
        /* An earlier connection may have left its round open. */
        if (!kemari_change_log_await_round(&kemari_spare_log, 0)) {
            kemari_spare_log_request_round();
        }
        do {
            feed->ticket = kemari_change_log_await_round(&kemari_spare_log,
                                                         POLL_MS);
        } while (!feed->ticket && is_active(feed));
        run_round(feed);
    }
}
