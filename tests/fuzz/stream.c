/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Fuzz target: the receiving side of the engine's stream. whole_pages.c
 * replaces the delta encoder.
 *
 * An accepted message must encode to the same bytes again, and guest RAM must
 * match a simple model. A refused one must not change guest RAM. The receiver
 * must not allocate much more than it has received.
 */
#include "qemu/osdep.h"

#include <zlib.h>

#include "ram_model.h"
#include "stream.h"

#include "migration/kemari/base/settings.h"
#include "migration/kemari/stream/changes.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/handshake.h"
#include "migration/kemari/stream/records.h"
#include "migration/kemari/stream/stream.h"
#include "migration/kemari/stream/wire.h"
#include "net/filter-kemari.h"
#include "qemu/bswap.h"
#include "qemu/units.h"

#define ALLOC_SLACK (2 << 20)       /* bytes that may be allocated in advance */
#define ZEROS (3 * ALLOC_SLACK / 2) /* bytes that FUZZ_ENDLESS appends */

size_t LLVMFuzzerMutate(uint8_t *data, size_t size, size_t max_size);

static QIOChannel plain = { .fd = -1 };
static QIOChannel channel = { .fd = -1 };
static KemariCheckpoint c;
static struct {
    uint64_t hellos, checkpoints, acks, with_packets, machines, with_records;
    uint64_t with_changes, with_checks;
} accepted;
static KemariRecords records;
static const QemuUUID own = { .data = "own instance...." };
static const QemuUUID other = { .data = "the other one..." };

static void swap_sides(void)
{
    QemuUUID uuid = fuzz_settings.instance;

    fuzz_settings.instance = fuzz_settings.peer;
    fuzz_settings.peer = uuid;
}

/* Checks that the input read since offset `from` equals the bytes sent. */
static void check_same(size_t from, const char *what)
{
    size_t len = fuzz_sent->len;
    g_autofree uint8_t *received = g_malloc0(len);

    check(fuzz_in.at - from == len, what);
    if (from < fuzz_in.size) { /* Zeros follow the input. */
        memcpy(received, fuzz_in.data + from, MIN(len, fuzz_in.size - from));
    }
    check(memcmp(fuzz_sent->data, received, len) == 0, what);
    g_byte_array_set_size(fuzz_sent, 0);
}

/* Returns the offset after any heartbeats of `size` bytes. */
static size_t skip_heartbeats(size_t from, size_t size)
{
    while (from + size <= fuzz_in.size &&
           ldl_be_p(fuzz_in.data + from) == MAGIC_HEARTBEAT) {
        from += size;
    }
    return from;
}

static void check_records(void)
{
    g_autoptr(GArray) ram = kemari_records_list_ram();
    const int64_t sizes[] = { ALLOC_SLACK, 4096 };
    Error *err = NULL;

    if (!kemari_records_recv(&channel, &records, false, ram, sizes, 2, &err)) {
        error_free(err);
        return;
    }
    for (unsigned i = 0; i < records.headers->len; i++) {
        KemariRecord *record = &g_array_index(records.headers, KemariRecord, i);

        check((__int128)record->offset + record->bytes <= sizes[record->disk],
              "a record exceeds its disk");
    }
    for (unsigned i = 0; i < records.segments->len; i++) {
        KemariSegment *segment =
            &g_array_index(records.segments, KemariSegment, i);
        bool is_inline = segment->block == KEMARI_SEGMENT_INLINE;

        check(is_inline || segment->block < ram->len,
              "a segment has an invalid RAM block");
        check((__int128)segment->offset + segment->bytes <=
                  (is_inline ? records.data_len
                             : g_array_index(ram, struct iovec, segment->block)
                                   .iov_len),
              "a segment exceeds its buffer");
    }
    check(kemari_records_send(&channel, &records, false, &err),
          "sending failed");
    check_same(FUZZ_PRELUDE, "the records encode differently");
    accepted.with_records++;
}

static void check_machine(void)
{
    Error *err = NULL;
    GHashTable *machine = kemari_handshake_recv_machine(&channel, &err);

    check(!machine == !!err, "a machine and an error, or neither");
    if (machine) {
        size_t len = fuzz_in.at - FUZZ_PRELUDE;

        check(kemari_handshake_send_machine(&channel, machine, &err),
              "sending failed");
        check(fuzz_sent->len <= len, "the description has grown");
        g_byte_array_set_size(fuzz_sent, 0);
        g_hash_table_unref(machine);
        accepted.machines++;
    }
    error_free(err);
}

/* A hello of another version cannot encode to the same bytes. */
static void check_same_hello(size_t from, const char *what)
{
    if (ldl_be_p(fuzz_in.data + from + 4) == ldl_be_p(fuzz_sent->data + 4)) {
        check_same(from, what);
    }
    g_byte_array_set_size(fuzz_sent, 0);
}

static void check_hello(void)
{
    size_t from = fuzz_in.at;
    Error *err = NULL;

    if (kemari_handshake_recv_hello(NULL, &err)) {
        check(!err, "success with an error set");
        swap_sides();
        kemari_handshake_send_hello(&channel, &err);
        swap_sides();
        check_same_hello(from, "the HELLO encodes differently");
        accepted.hellos++;
        check(kemari_handshake_send_ready(&channel, &err), "ready is not sent");
        g_byte_array_set_size(fuzz_sent, 0);
    } else {
        check(err, "failure without an error set");
        kemari_stream_send_refusal(&channel, "a reason");
        g_byte_array_set_size(fuzz_sent, 0);
    }
    error_free(err);
}

/* Checks that nothing was read after a header that exceeds a limit. */
static void check_refusal(size_t from)
{
    bool oversized = c.device_len > KEMARI_MAX_DEVICE_STATE ||
                     c.packets_len > KEMARI_MAX_PACKETS;

    from = skip_heartbeats(from, FUZZ_HEADER);
    if (from + FUZZ_HEADER <= fuzz_in.size) {
        oversized |= (uint32_t)ldl_be_p(fuzz_in.data + from + 16) >
                     fuzz_settings.staging / KEMARI_BATCH_SIZE;
    }
    fuzz_ram_check("a refused checkpoint has changed guest RAM");
    check(!oversized || fuzz_in.at - from <= FUZZ_HEADER,
          "an oversized checkpoint was read");
}

/* Returns false if a page has a wrong checksum, which ends the stream. */
static bool check_checkpoint(size_t from, uint64_t seq)
{
    bool equal = fuzz_ram_apply(&c);
    Error *err = NULL;

    check(c.seq == seq, "a checkpoint out of order");
    accepted.with_changes += c.changes.n_pages > 0;
    accepted.with_checks += equal && c.n_checks > 0;
    check(kemari_stream_send_checkpoint(&channel, &c, NULL, &err) && !err,
          "sending failed");
    check_same(from, "the checkpoint encodes differently");
    kemari_checkpoint_clear(&c);
    return equal;
}

static void check_packets(void)
{
    size_t at = 0;

    if (c.packets_len == 0) {
        return;
    }
    /* Parse the packets independently of filter_kemari_check(). */
    while (at < c.packets_len) {
        const uint8_t *head = c.packets + at;

        check(c.packets_len - at >= 9, "truncated packet header");
        check(ldl_be_p(head) <= NET_BUFSIZE, "too large a packet");
        check(!(ldl_be_p(head + 4) & ~QEMU_NET_PACKET_FLAG_RAW),
              "unknown packet flag");
        check(!memchr(head + 9, 0, MIN(head[8], c.packets_len - at - 9)),
              "a name with a NUL");
        at += 9 + head[8] + (size_t)ldl_be_p(head);
    }
    check(at == c.packets_len, "a packet exceeds the buffer");
    fuzz_packets = c.packets;
    fuzz_packets_end = c.packets + c.packets_len;
    filter_kemari_resend(c.packets, c.packets_len);
    accepted.with_packets++;
}

/* Mirrors receive_loop() and keep_device_state() in standby.c. */
static void receive(void)
{
    uint8_t *kept = NULL;
    uint32_t kept_alloc = 0;
    uint64_t seq = 0;
    Error *err = NULL;

    for (;;) {
        size_t from = fuzz_in.at;
        bool good = kemari_stream_recv_checkpoint(&channel, &c, &err);
        uint8_t *device = c.device;
        uint32_t alloc = c.device_alloc;

        check(alloc <= ALLOC_SLACK + 2 * fuzz_in.at,
              "too much memory was allocated");
        if (!good) {
            check(err, "failure without an error set");
            check_refusal(from);
            break;
        }
        check(!err, "success with an error set");
        if (!check_checkpoint(skip_heartbeats(from, FUZZ_HEADER), ++seq)) {
            break;
        }
        check_packets();
        check(kemari_stream_send_ack(&channel, c.seq, &err) && !err, "no ack");
        check(fuzz_sent->len == FUZZ_TRAILER, "the ACK has the wrong length");
        g_byte_array_set_size(fuzz_sent, 0);
        accepted.checkpoints++;
        c.device = kept;
        c.device_alloc = kept_alloc;
        kept = device;
        kept_alloc = alloc;
    }
    error_free(err);
    g_free(kept);
    kemari_checkpoint_destroy(&c);
    kemari_checkpoint_init(&c);
}

static void run_primary(void)
{
    Error *err = NULL;
    size_t from = fuzz_in.at;

    if (kemari_handshake_recv_ready(&channel, &err)) {
        swap_sides();
        kemari_handshake_send_ready(&channel, &err);
        swap_sides();
        check_same_hello(from, "the READY encodes differently");
        for (uint64_t seq = 1;; seq++) {
            from = fuzz_in.at;
            if (!kemari_stream_recv_ack(&channel, seq, &err)) {
                break;
            }
            accepted.acks++;
            kemari_stream_send_ack(&channel, seq, &err);
            check_same(skip_heartbeats(from, FUZZ_TRAILER),
                       "the ACK encodes differently");
        }
    }
    check(err, "failure without an error set");
    error_free(err);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < FUZZ_PRELUDE) {
        return 0;
    }
    fuzz_in = (struct fuzz_stream){ .data = data,
                                    .size = size,
                                    .at = FUZZ_PRELUDE,
                                    .chunking = data[1] & 0x7f,
                                    .faults = data[2] & 0x80 ? data[2] : 0 };
    fuzz_in.zeros = data[0] & FUZZ_ENDLESS ? ZEROS : 0;
    fuzz_settings.instance = own;
    fuzz_settings.peer = other;
    /* The peer's smaller size then applies. */
    fuzz_settings.staging = KEMARI_STAGING_MAX;
    g_byte_array_set_size(fuzz_sent, 0);
    fuzz_ram_reset();
    channel.master = data[1] & FUZZ_TLS ? &plain : NULL;
    kemari_channel_setup(&channel, KEMARI_ROLE_STANDBY, NULL);
    if (data[0] == FUZZ_RECORDS) {
        check_records();
        return 0;
    }
    if (data[0] & FUZZ_MACHINE) {
        check_machine();
        return 0;
    }
    if (data[0] & FUZZ_PRIMARY) {
        run_primary();
        return 0;
    }
    if (data[0] & FUZZ_HELLO) {
        check_hello();
    }
    receive();
    return 0;
}

size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t max_size,
                               unsigned seed)
{
    size = LLVMFuzzerMutate(data, size, max_size);
    if (size > 0 && seed % 256 != 0) {
        /* Such inputs are 100 times slower. */
        data[0] &= (uint8_t)~FUZZ_ENDLESS;
    }
    if (seed % 4 != 0) {
        fuzz_repair(data, size, seed);
    }
    return size;
}

/* ---- seeds and initialization ---- */

static void save(const char *directory, const char *name, uint8_t mode)
{
    g_autofree char *path = g_strdup_printf("%s/%s", directory, name);
    const uint8_t prelude[FUZZ_PRELUDE] = { mode, 0, 0 };

    g_byte_array_prepend(fuzz_sent, prelude, sizeof(prelude));
    check(g_file_set_contents(path, (char *)fuzz_sent->data, fuzz_sent->len,
                              NULL),
          "can't write a seed");
    g_byte_array_set_size(fuzz_sent, 0);
}

static void send_some(void)
{
    /* Two packets follow the device state; the second one is empty. */
    static uint8_t tail[] = "state of the devices"
                            "\0\0\0\5\0\0\0\1\4net0hello"
                            "\0\0\0\0\0\0\0\0\4bare";
    uint64_t page[FUZZ_PAGE / 8] = { 0 }, base[FUZZ_PAGE / 8];
    KemariPagePair pair = { page, base };
    Error *err = NULL;

    for (c.seq = 1; c.seq <= 3; c.seq++) {
        c.flags = c.seq == 3 ? KEMARI_CKPT_FINAL : KEMARI_CKPT_RUNNING;
        memset((uint8_t *)page + 61 * c.seq, (int)c.seq, 70);
        kemari_changes_add(&c.changes,
                           KEMARI_PAGE(1, 2) |
                               (c.seq == 1 ? KEMARI_PAGE_CLEARED : 0),
                           pair, pair);
        c.checks[0].page_id = cpu_to_be64(KEMARI_PAGE(1, 2));
        c.checks[0].crc = cpu_to_be32(crc32(0, (uint8_t *)page, FUZZ_PAGE));
        c.n_checks = c.seq == 3;
        c.device = tail;
        c.device_len = 20;
        c.packets = tail + 20;
        c.packets_len = c.seq == 1 ? 0 : sizeof(tail) - 1 - 20;
        kemari_stream_send_checkpoint(&channel, &c, NULL, &err);
        kemari_changes_clear(&c.changes);
    }
    c.n_checks = 0;
    c.device = NULL;
    c.device_len = 0;
    c.seq = 0;
}

/* Sends device states that outgrow the receiver's initial buffer. */
static void send_large(void)
{
    const uint32_t sizes[] = { 150 * 1000, 100, 70 * 1000, 300 * 1000 };
    Error *err = NULL;

    c.packets_len = 0;
    for (c.seq = 1; c.seq <= G_N_ELEMENTS(sizes); c.seq++) {
        c.device_len = sizes[c.seq - 1];
        c.device = g_malloc(c.device_len);
        for (uint32_t i = 0; i < c.device_len; i++) {
            c.device[i] = (uint8_t)(i * 7 + i / 256);
        }
        kemari_stream_send_checkpoint(&channel, &c, NULL, &err);
        g_free(c.device);
    }
    c.device = NULL;
    c.device_len = 0;
    c.seq = 0;
}

/* Saves a header with `value` at offset `field`. Only zeros follow it. */
static void save_large_header(const char *directory, const char *name,
                              size_t field, uint32_t value)
{
    Error *err = NULL;

    c.seq = 1;
    kemari_stream_send_checkpoint(&channel, &c, NULL, &err);
    stl_be_p(fuzz_sent->data + field, value);
    g_byte_array_set_size(fuzz_sent, FUZZ_HEADER);
    save(directory, name, FUZZ_ENDLESS);
    c.seq = 0;
}

static void send_records(void)
{
    KemariRecord record = { .kind = KEMARI_RECORD_WRITE,
                            .disk = 1,
                            .bytes = 64 + 4 };
    Error *err = NULL;

    g_array_append_val(records.headers, record);
    kemari_records_add_segment(&records, (KemariSegment){ 1, 64, FUZZ_PAGE });
    kemari_records_add_data(&records, (const uint8_t *)"data", 4);
    record.kind = KEMARI_RECORD_COMPARE;
    g_array_append_val(records.headers, record);
    kemari_records_send(&channel, &records, false, &err);
}

/*
 * The engine's own sender writes the seeds, so they fit every stream version.
 */
static void write_seeds(const char *directory)
{
    GHashTable *machine =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, g_free);
    Error *err = NULL;

    send_some();
    save(directory, "checkpoints", 0);
    g_byte_array_append(fuzz_sent, fuzz_hello->data, fuzz_hello->len);
    send_some();
    save(directory, "whole", FUZZ_HELLO);
    g_byte_array_append(fuzz_sent, fuzz_ready->data, fuzz_ready->len);
    for (uint64_t seq = 1; seq <= 3; seq++) {
        kemari_stream_send_ack(&channel, seq, &err);
    }
    save(directory, "primary", FUZZ_PRIMARY);
    kemari_stream_send_refusal(&channel,
                               "instance \1 is not the expected peer");
    save(directory, "refused", FUZZ_PRIMARY);
    kemari_stream_send_heartbeat(&channel, KEMARI_ROLE_PRIMARY, 20, &err);
    send_large();
    save(directory, "large", 0);
    g_hash_table_insert(machine, g_strdup("disk0"), g_strdup("virtio-blk"));
    g_hash_table_insert(machine, g_strdup("disk0.serial"), g_strdup(""));
    kemari_handshake_send_machine(&channel, machine, &err);
    save(directory, "machine", FUZZ_MACHINE);
    g_hash_table_unref(machine);
    send_records();
    save(directory, "records", FUZZ_RECORDS);
    save_large_header(directory, "most-batches", 16,
                      KEMARI_STAGING_MAX / KEMARI_BATCH_SIZE);
    save_large_header(directory, "too-many-batches", 16, UINT32_MAX);
    save_large_header(directory, "most-devices", 20, KEMARI_MAX_DEVICE_STATE);
    save_large_header(directory, "too-many-devices", 20, UINT32_MAX);
    save_large_header(directory, "most-packets", 24, KEMARI_MAX_PACKETS);
    save_large_header(directory, "too-many-packets", 24, UINT32_MAX);
}

/* Records the first message of each kind of peer. */
static void record_handshake(void)
{
    Error *err = NULL;

    swap_sides();
    kemari_handshake_send_hello(&channel, &err);
    fuzz_hello = fuzz_sent;
    fuzz_sent = g_byte_array_new();
    /* A READY repeats the QEMU release of the HELLO that it answers. */
    fuzz_in = (struct fuzz_stream){ .data = fuzz_hello->data,
                                    .size = fuzz_hello->len };
    swap_sides();
    check(kemari_handshake_recv_hello(NULL, &err), "our HELLO is refused");
    swap_sides();
    kemari_handshake_send_ready(&channel, &err);
    fuzz_ready = fuzz_sent;
    fuzz_sent = g_byte_array_new();
    swap_sides();
}

static void report(void)
{
    fprintf(stderr,
            "accepted: %" PRIu64 " hellos, %" PRIu64 " checkpoints, %" PRIu64
            " acknowledgements, %" PRIu64 " with packets, %" PRIu64
            " machines, %" PRIu64 " with records, %" PRIu64
            " with changes, %" PRIu64 " with checksums\n",
            accepted.hellos, accepted.checkpoints, accepted.acks,
            accepted.with_packets, accepted.machines, accepted.with_records,
            accepted.with_changes, accepted.with_checks);
}

int LLVMFuzzerInitialize(int *argc, char ***argv);

int LLVMFuzzerInitialize(int *argc, char ***argv)
{
    fuzz_ram_reset();
    fuzz_sent = g_byte_array_new();
    fuzz_settings.timeout_ms = 1000;
    fuzz_settings.instance = own;
    fuzz_settings.peer = other;
    fuzz_settings.staging = KEMARI_STAGING_MAX;
    kemari_checkpoint_init(&c);
    kemari_records_init(&records, NULL);
    record_handshake();
    if (*argc == 3 && strcmp((*argv)[1], "--seeds") == 0) {
        write_seeds((*argv)[2]);
        exit(0);
    }
    atexit(report);
    return 0;
}
