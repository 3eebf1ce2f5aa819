/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Target: checkpoints whose pages travel as differences.
 *
 * Each input is used three times. First it is what a peer says. Then it says
 * how a guest changes its pages: the receiver must get exactly what the sender
 * had. Last it is a changed page for our encoder and for QEMU's plain one.
 */
#include "qemu/osdep.h"

#include "stream.h"

#include "kemari-lines.h"
#include "qemu/bswap.h"
#include "qemu/units.h"
#include "xbzrle.h"

#define PAGE 64
#define PAGES 80         /* more than two batches */
#define SAME_SLOT 8192   /* pages so far apart */
#define BLOCK_SLOTS 1021 /* each RAM block begins so many slots later */
#define DEVICE (5 * PAGE)

KemariVM kemari;
static QIOChannel channel;
static KemariCheckpoint sender, receiver;
static KemariLines lines_sent, lines_received;
static uint8_t device[DEVICE] __attribute__((aligned(8)));
static uint64_t heard, sent;

static void check(bool right, const char *what)
{
    if (!right) {
        fprintf(stderr, "wrong: %s\n", what);
        abort();
    }
}

static void begin(KemariCheckpoint *c)
{
    kemari_diff_free(c->diff);
    c->diff = kemari_diff_new();
    c->seq = 0;
}

static void hear(const uint8_t *data, size_t size)
{
    Error *err = NULL;

    begin(&receiver);
    fuzz_in = (struct fuzz_stream){ .data = data, .size = size };
    while (kemari_recv_checkpoint(&channel, &receiver, &err)) {
        kemari_apply_checkpoint(&receiver);
        heard++;
    }
    check(err, "no error beside failure");
    fuzz_error_free(err);
}

/*
 * If FAR, each two pages share a slot. The first ones may also share theirs
 * with the devices or with the data of lines.
 */
static void send_one(unsigned n_pages, unsigned device_len, unsigned far)
{
    static const unsigned blocks[] = { 0, UINT16_MAX, UINT16_MAX - 1 };
    unsigned first = blocks[n_pages % 3] * BLOCK_SLOTS % SAME_SLOT;
    Error *err = NULL;

    sender.seq++;
    sender.n_pages = n_pages;
    sender.device_len = device_len;
    for (unsigned i = 0; i < n_pages; i++) {
        sender.table[i] = cpu_to_be64(
            KEMARI_PAGE(0, first + i / 2 + i % 2 * (far ? SAME_SLOT : PAGES)));
    }
    check(kemari_send_checkpoint(&channel, &sender, &err), "not to be sent");
}

static void receive_one(unsigned pieces)
{
    Error *err = NULL;

    fuzz_in = (struct fuzz_stream){ .data = fuzz_sent->data,
                                    .size = fuzz_sent->len,
                                    .pieces = pieces };
    check(kemari_recv_checkpoint(&channel, &receiver, &err), "refused");
    check(fuzz_in.at == fuzz_sent->len, "bytes are left");
    check(receiver.bytes == sender.bytes &&
              sender.bytes == fuzz_sent->len - FUZZ_HEAD - FUZZ_MARK,
          "the bytes are not counted right");
    check(receiver.n_pages == sender.n_pages, "another number of pages");
    check(receiver.device_len == sender.device_len &&
              !memcmp(receiver.device, device, sender.device_len),
          "another state of the devices");
    g_byte_array_set_size(fuzz_sent, 0);
    sent++;
}

static void apply_one(void)
{
    kemari_apply_checkpoint(&receiver);
    for (unsigned i = 0; i < sender.n_pages; i++) {
        check(!memcmp(fuzz_blocks[0].host + be64_to_cpu(sender.table[i]) * PAGE,
                      sender.pages + i * PAGE, PAGE),
              "other pages");
    }
}

/* A write with the first BYTES of the pages as its own data */
static void pass_line(unsigned bytes, unsigned pieces)
{
    const KemariLine line = { .kind = KEMARI_LINE_WRITE, .bytes = bytes };
    const int64_t size = bytes;
    Error *err = NULL;

    kemari_lines_reset(&lines_sent);
    g_array_append_val(lines_sent.lines, line);
    kemari_lines_add_data(&lines_sent, sender.pages, bytes);
    check(kemari_send_lines(&channel, &lines_sent, sender.diff, &err),
          "a line is not to be sent");
    fuzz_in = (struct fuzz_stream){ .data = fuzz_sent->data,
                                    .size = fuzz_sent->len,
                                    .pieces = pieces };
    check(kemari_recv_lines(&channel, &lines_received, receiver.diff, NULL,
                            &size, 1, &err),
          "a line is refused");
    check(fuzz_in.at == fuzz_sent->len, "bytes are left behind a line");
    check(lines_received.data_len == bytes &&
              !memcmp(lines_received.data, sender.pages, bytes),
          "other data");
    g_byte_array_set_size(fuzz_sent, 0);
}

/* Four bytes for each step: a checkpoint, one with a line, or a change. */
static void play(const uint8_t *data, size_t size)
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
                pass_line(at % (end + 1), data[0] / 16);
            }
            apply_one();
        } else {
            memset((pages ? sender.pages : device) + at % end, data[3],
                   MIN((size_t)1 << data[0] / 16, end - at % end));
        }
    }
}

int plain_encode(uint8_t *old, uint8_t *new, int len, uint8_t *to, int room);

/* A page of zeroes has become DATA. Its first byte also limits the room. */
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
    hear(data, size);
    play(data, size);
    compare_encoders(data, size);
    return 0;
}

static void write_seed(const char *folder)
{
    g_autofree char *path = g_strdup_printf("%s/checkpoints", folder);

    send_one(3, PAGE + 5, 0);
    memset(sender.pages + 5, 1, PAGE + 4);
    send_one(3, 2 * PAGE, 1);
    check(g_file_set_contents(path, (char *)fuzz_sent->data, fuzz_sent->len,
                              NULL),
          "can't write a seed");
}

static void report(void)
{
    fprintf(stderr, "accepted: %" PRIu64 " of a peer, %" PRIu64 " of ours\n",
            heard, sent);
}

int LLVMFuzzerInitialize(int *argc, char ***argv);

int LLVMFuzzerInitialize(int *argc, char ***argv)
{
    fuzz_blocks[0].used_length = fuzz_blocks[0].max_length =
        2 * SAME_SLOT * PAGE;
    fuzz_blocks[0].host = g_malloc0(fuzz_blocks[0].used_length);
    fuzz_sent = g_byte_array_new();
    kemari.timeout_ms = 1000;
    kemari.staging = PAGES * PAGE;
    kemari.version = UINT32_MAX;
    kemari_checkpoint_init(&sender);
    kemari_checkpoint_init(&receiver);
    kemari_lines_init(&lines_sent);
    kemari_lines_init(&lines_received);
    sender.device = device;
    if (*argc == 3 && strcmp((*argv)[1], "--seeds") == 0) {
        write_seed((*argv)[2]);
        exit(0);
    }
    atexit(report);
    return 0;
}
