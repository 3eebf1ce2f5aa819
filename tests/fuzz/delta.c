/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Fuzz target: delta-encoded checkpoints.
 *
 * Each input is used in five ways: as a stream from a peer; as a compressed
 * one; as the report of a backlog; as a script of guest writes, after which the
 * receiver must have the sender's pages; and as a page that the AVX2 and the
 * generic XBZRLE encoder must encode alike.
 */
#include "qemu/osdep.h"

#include <zlib.h>

#include "stream.h"

#include "migration/kemari/base/settings.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/delta.h"
#include "migration/kemari/stream/records.h"
#include "migration/kemari/stream/stream.h"
#include "migration/kemari/stream/wire.h"
#include "qemu/bswap.h"
#include "qemu/units.h"
#include "migration/xbzrle.h"

#define PAGE 64
#define PAGES 80       /* more than two batches */
#define SAME_SLOT 8192 /* distance of pages that share a cache slot */
#define SAME_SET 512
#define BLOCK_SLOTS 1021 /* slot offset between RAM blocks */
#define DEVICE (5 * PAGE)

static QIOChannel channel;
static KemariCheckpoint sender, receiver;
static KemariRecords records_sent, records_received;
static uint8_t device[DEVICE] __attribute__((aligned(8)));
static uint64_t received, unpacked, sent;

static void check(bool valid, const char *what)
{
    if (!valid) {
        fprintf(stderr, "check failed: %s\n", what);
        abort();
    }
}

static void begin(KemariCheckpoint *c)
{
    kemari_delta_free(c->delta);
    c->delta = kemari_delta_new(0);
    c->seq = 0;
}

static void receive_input(const uint8_t *data, size_t size, uint64_t *count)
{
    Error *err = NULL;

    begin(&receiver);
    fuzz_in = (struct fuzz_stream){ .data = data, .size = size };
    while (kemari_stream_recv_checkpoint(&channel, &receiver, &err)) {
        kemari_stream_apply_checkpoint(&receiver, NULL);
        (*count)++;
    }
    check(err, "failure without an error set");
    fuzz_error_free(err);
}

/* The chunks get valid checksums, or no mutation would reach zstd. */
static void receive_compressed(const uint8_t *data, size_t size)
{
    g_autofree uint8_t *copy = g_memdup2(data, size);
    size_t len;

    for (size_t at = 8; at <= size; at += len + 8) {
        len = MIN((uint32_t)ldl_be_p(copy + at - 8), size - at);
        stl_be_p(copy + at - 4, crc32(0, copy + at, len));
    }
    kemari_channel_set_compressed(true);
    receive_input(copy, size, &unpacked);
    kemari_channel_set_compressed(false);
}

static void receive_progress(const uint8_t *data, size_t size)
{
    KemariProgress progress;
    Error *err = NULL;
    uint32_t limit;

    fuzz_in = (struct fuzz_stream){ .data = data, .size = size };
    if (kemari_stream_recv_limit(&channel, &limit, &err) &&
        kemari_stream_recv_progress(&channel, limit, &progress, &err)) {
        check(progress.pending <= limit, "the backlog exceeds its limit");
    }
    fuzz_error_free(err);
}

/*
 * With `collide`, 32 pages share a set of the cache, and two share a slot of
 * the old format. They may also collide with the device state or the journal
 * data.
 */
static void send_one(unsigned n_pages, unsigned device_len, unsigned collide)
{
    static const unsigned blocks[] = { 0, UINT16_MAX, UINT16_MAX - 1 };
    unsigned first = blocks[n_pages % 3] * BLOCK_SLOTS % SAME_SLOT;
    Error *err = NULL;

    sender.seq++;
    sender.n_pages = n_pages;
    sender.device_len = device_len;
    for (unsigned i = 0; i < n_pages; i++) {
        sender.table[i] = cpu_to_be64(
            KEMARI_PAGE(0, first + i / 32 +
                               i % 32 * (collide ? SAME_SET : PAGES)));
    }
    check(kemari_stream_send_checkpoint(&channel, &sender, &err),
          "sending failed");
}

static void receive_one(unsigned chunking)
{
    Error *err = NULL;

    fuzz_in = (struct fuzz_stream){ .data = fuzz_sent->data,
                                    .size = fuzz_sent->len,
                                    .chunking = chunking };
    check(kemari_stream_recv_checkpoint(&channel, &receiver, &err), "refused");
    check(fuzz_in.at == fuzz_sent->len, "bytes are left");
    check(receiver.bytes == sender.bytes &&
              sender.bytes == fuzz_sent->len - FUZZ_HEADER - FUZZ_TRAILER,
          "the bytes are not counted right");
    check(receiver.n_pages == sender.n_pages, "the page count differs");
    check(receiver.device_len == sender.device_len &&
              !memcmp(receiver.device, device, sender.device_len),
          "the device state differs");
    g_byte_array_set_size(fuzz_sent, 0);
    sent++;
}

static void apply_one(void)
{
    kemari_stream_apply_checkpoint(&receiver, NULL);
    for (unsigned i = 0; i < sender.n_pages; i++) {
        check(!memcmp(fuzz_blocks[0].host + be64_to_cpu(sender.table[i]) * PAGE,
                      sender.pages + i * PAGE, PAGE),
              "the pages differ");
    }
}

/* Transfers a write record whose inline data is the start of the pages. */
static void transfer_record(unsigned bytes, unsigned chunking)
{
    const KemariRecord record = { .kind = KEMARI_RECORD_WRITE, .bytes = bytes };
    const int64_t size = bytes;
    Error *err = NULL;

    kemari_records_reset(&records_sent);
    g_array_append_val(records_sent.headers, record);
    kemari_records_add_data(&records_sent, sender.pages, bytes);
    check(kemari_records_send(&channel, &records_sent, sender.delta, &err),
          "sending a record failed");
    fuzz_in = (struct fuzz_stream){ .data = fuzz_sent->data,
                                    .size = fuzz_sent->len,
                                    .chunking = chunking };
    check(kemari_records_recv(&channel, &records_received, receiver.delta, NULL,
                              &size, 1, &err),
          "a record was refused");
    check(fuzz_in.at == fuzz_sent->len, "bytes are left after a record");
    check(records_received.data_len == bytes &&
              !memcmp(records_received.data, sender.pages, bytes),
          "the inline data differs");
    g_byte_array_set_size(fuzz_sent, 0);
}

/*
 * Each four bytes encode a checkpoint, a checkpoint with a record, or a write.
 */
static void run_script(const uint8_t *data, size_t size)
{
    begin(&sender);
    begin(&receiver);
    memset(sender.pages, 0, PAGES * PAGE);
    memset(device, 0, DEVICE);
    for (; size >= 4; data += 4, size -= 4) {
        size_t at = lduw_be_p(data + 1);
        bool pages = data[0] % 8 != 1;
        size_t end = pages ? PAGES * PAGE : DEVICE;

        if (data[0] % 8 == 0 || data[0] % 8 == 2) {
            send_one(data[3] % (PAGES + 1), at % (DEVICE + 1), data[0] / 8 % 2);
            receive_one(data[0] / 16);
            if (data[0] % 8 == 2) {
                transfer_record(at % (end + 1), data[0] / 16);
            }
            apply_one();
        } else {
            memset((pages ? sender.pages : device) + at % end, data[3],
                   MIN((size_t)1 << data[0] / 16, end - at % end));
        }
    }
}

int plain_encode(uint8_t *old, uint8_t *new, int len, uint8_t *to, int room);

/* Encodes `data` against zeroes. Its first byte also limits the output size. */
static void compare_encoders(const uint8_t *data, size_t size)
{
    static uint8_t old[4 * KiB] __attribute__((aligned(8)));
    static uint8_t new[4 * KiB] __attribute__((aligned(8)));
    static uint8_t ours[4 * KiB], plain[4 * KiB];
    int len = (int)MIN(size, sizeof(new)) / 8 * 8;
    int room, used;

    if (len == 0) {
        return;
    }
    memcpy(new, data, len);
    room = len * (data[0] + 1) / 256;
    used = xbzrle_encode_buffer(old, new, len, ours, room);
    check(used == plain_encode(old, new, len, plain, room) &&
              (used < 0 || !memcmp(ours, plain, used)),
          "the encoders differ");
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    receive_input(data, size, &received);
    receive_compressed(data, size);
    receive_progress(data, size);
    run_script(data, size);
    compare_encoders(data, size);
    return 0;
}

static void write_seed(const char *directory, bool compressed)
{
    g_autofree char *path = g_strdup_printf("%s/seed%d", directory, compressed);

    begin(&sender);
    g_byte_array_set_size(fuzz_sent, 0);
    kemari_channel_setup(&channel, KEMARI_ROLE_PRIMARY, NULL);
    kemari_channel_set_compressed(compressed);
    send_one(3, PAGE + 5, 0);
    memset(sender.pages + 5, 1, PAGE + 4);
    send_one(3, 2 * PAGE, 1);
    check(g_file_set_contents(path, (char *)fuzz_sent->data, fuzz_sent->len,
                              NULL),
          "can't write a seed");
}

static void report(void)
{
    fprintf(stderr,
            "accepted: %" PRIu64 " of a peer, %" PRIu64 " compressed, %" PRIu64
            " of ours\n",
            received, unpacked, sent);
}

int LLVMFuzzerInitialize(int *argc, char ***argv);

int LLVMFuzzerInitialize(int *argc, char ***argv)
{
    fuzz_blocks[0].used_length = fuzz_blocks[0].max_length =
        3 * SAME_SLOT * PAGE;
    fuzz_blocks[0].host = g_malloc0(fuzz_blocks[0].used_length);
    fuzz_sent = g_byte_array_new();
    fuzz_settings.timeout_ms = 1000;
    fuzz_settings.staging = PAGES * PAGE;
    kemari_checkpoint_init(&sender);
    kemari_checkpoint_init(&receiver);
    kemari_records_init(&records_sent);
    kemari_records_init(&records_received);
    sender.device = device;
    if (*argc == 3 && strcmp((*argv)[1], "--seeds") == 0) {
        write_seed((*argv)[2], false);
        write_seed((*argv)[2], true);
        exit(0);
    }
    atexit(report);
    return 0;
}
