/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Fuzz target: delta-encoded checkpoints. The first byte of an input says what
 * the rest is.
 */
#include "qemu/osdep.h"

#include <zlib.h>

#include "mirror.h"
#include "ram_model.h"
#include "script.h"
#include "stream.h"

#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/stream/changes.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/stream.h"
#include "qemu/bswap.h"

enum input {
    COMPRESSED, /* a compressed stream from a peer */
    PLAIN,
    PROGRESS, /* the report of a backlog */
    SCRIPT,   /* see script.h */
    PACKED,   /* like PLAIN, with a dictionary and mirrored reads */
    DIGESTS,  /* the standby's answers to those */
    INPUTS,
};

static QIOChannel plain = { .fd = -1 };
/* With TLS, batches have no checksums, which would stop each mutation. */
static QIOChannel channel = { .master = &plain };
static uint64_t received[INPUTS];

static void receive(const uint8_t *data, size_t size, enum input kind)
{
    KemariCheckpoint c;
    Error *err = NULL;

    fuzz_ram_reset();
    kemari_checkpoint_init(&c);
    kemari_channel_setup(&channel, KEMARI_ROLE_STANDBY, NULL);
    kemari_channel_set_compressed(kind == COMPRESSED);
    if (kind == PACKED) {
        fuzz_mirror_begin_standby();
    }
    fuzz_in = (struct fuzz_stream){ .data = data, .size = size };
    for (;;) {
        uint64_t copied = fuzz_counts[KEMARI_COUNT_COPIED];
        bool good = kemari_stream_recv_checkpoint(&channel, &c, &err);

        check(good == !err, "a checkpoint and an error, or neither");
        if (!good || !fuzz_ram_apply(&c)) {
            break;
        }
        kemari_checkpoint_clear(&c);
        received[kind] +=
            kind != PACKED || fuzz_counts[KEMARI_COUNT_COPIED] > copied;
    }
    fuzz_ram_check("a refused checkpoint has changed guest RAM");
    error_free(err);
    kemari_checkpoint_destroy(&c);
    kemari_stream_end();
    g_byte_array_set_size(fuzz_sent, 0);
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
    receive(copy, size, COMPRESSED);
}

static void receive_progress(const uint8_t *data, size_t size)
{
    KemariProgress progress;
    Error *err = NULL;
    uint32_t limit;

    kemari_channel_setup(&channel, KEMARI_ROLE_PRIMARY, NULL);
    fuzz_in = (struct fuzz_stream){ .data = data, .size = size };
    if (kemari_stream_recv_limit(&channel, &limit, &err) &&
        kemari_stream_recv_progress(&channel, limit, &progress, &err)) {
        check(progress.pending <= limit, "the backlog exceeds its limit");
        received[PROGRESS]++;
    }
    error_free(err);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    enum input kind = size > 0 ? data[0] : INPUTS;

    if (kind == SCRIPT) {
        fuzz_script_run(data + 1, size - 1);
    } else if (kind == COMPRESSED) {
        receive_compressed(data + 1, size - 1);
    } else if (kind == PROGRESS) {
        receive_progress(data + 1, size - 1);
    } else if (kind == DIGESTS) {
        received[DIGESTS] += fuzz_mirror_receive(&channel, data + 1, size - 1);
    } else if (kind < INPUTS) {
        receive(data + 1, size - 1, kind);
    }
    return 0;
}

static void save(const char *directory, uint8_t kind)
{
    g_autofree char *path = g_strdup_printf("%s/seed%d", directory, kind);

    g_byte_array_prepend(fuzz_sent, &kind, 1);
    check(g_file_set_contents(path, (char *)fuzz_sent->data, fuzz_sent->len,
                              NULL),
          "can't write a seed");
    g_byte_array_set_size(fuzz_sent, 0);
}

static void write_stream(const char *directory, enum input kind)
{
    uint64_t data[2 * FUZZ_PAGE / 8] = { 0 }, base[FUZZ_PAGE / 8];
    KemariCheckpoint c = { .device = (uint8_t *)data };
    KemariPagePair pair = { data, base };
    const uint64_t page_id = KEMARI_PAGE(1, 2);
    Error *err = NULL;

    fuzz_reset_sender();
    kemari_channel_setup(&channel, KEMARI_ROLE_PRIMARY, NULL);
    kemari_channel_set_compressed(kind == COMPRESSED);
    for (c.seq = 1; c.seq <= 3; c.seq++) {
        memset(c.device + 61 * c.seq, (int)c.seq, 70);
        c.device_len = c.seq / 2 * FUZZ_PAGE + 5;
        kemari_changes_init(&c.changes);
        kemari_changes_add(&c.changes,
                           page_id | (c.seq == 1 ? KEMARI_PAGE_CLEARED : 0),
                           pair, pair);
        kemari_changes_discard(&c.changes, (KemariRange){ 0, c.seq }, false);
        c.checks[0].page_id = cpu_to_be64(page_id);
        c.checks[0].crc = cpu_to_be32(crc32(0, c.device, FUZZ_PAGE));
        c.n_checks = c.seq == 3;
        check(kemari_stream_send_checkpoint(&channel, &c, NULL, &err),
              "sending failed");
    }
    save(directory, kind);
}

static void write_seeds(const char *directory)
{
    static const uint8_t script[][4] = {
        { FUZZ_WRITE_PAGES, 9, 1, 0 },
        { FUZZ_CHECKPOINT + 64, 0, 0, 0 },
        { FUZZ_WRITE_PAGES, 39, 2, 20 },
        { FUZZ_LIVE_ROUND, 5, 0, 0 },
        { FUZZ_WRITE_PAGE + 64, 2, 3, 9 },
        { FUZZ_PART, 20, 0, 0 },
        { FUZZ_WRITE_DEVICE, 0, 4, 0 },
        { FUZZ_CHECKPOINT, 0, 0, 3 },
        { FUZZ_WRITE_DISK + 32, 0, 0, 0 },
        { FUZZ_WRITE_PAGES + 64, 47, 5, 0 },
        { FUZZ_CHECKPOINT + 64, 0, 0, 0 },
        { FUZZ_WRITE_PAGE, 7, 6, 0 },
        { FUZZ_WRITE_PAGES + FUZZ_NOISE, 9, 0, 0 },
        { FUZZ_CHECKPOINT + 64, 0, 0, 0 },
        { FUZZ_WRITE_PAGES + FUZZ_NOISE, 12, 1, 3 },
        { FUZZ_CHECKPOINT + 64, 0, 0, 0 },
        { FUZZ_DAMAGE + 64, 1, 0, 30 },
    };
    Error *err = NULL;

    write_stream(directory, COMPRESSED);
    write_stream(directory, PLAIN);
    kemari_stream_send_limit(&channel, 2, &err);
    kemari_stream_send_progress(&channel, (KemariProgress){ 1, 2, 3 }, &err);
    save(directory, PROGRESS);
    g_byte_array_append(fuzz_sent, (const uint8_t *)script, sizeof(script));
    save(directory, SCRIPT);
    fuzz_mirror_write_stream(&channel);
    save(directory, PACKED);
    fuzz_mirror_write_digests();
    save(directory, DIGESTS);
}

static void report(void)
{
    const struct fuzz_script_counts *ours = &fuzz_script_counts;

    fprintf(stderr,
            "accepted: %" PRIu64 " of a peer, %" PRIu64 " compressed, %" PRIu64
            " reports, %" PRIu64 " of ours, %" PRIu64
            " with evictions, %" PRIu64 " beyond the pool, %" PRIu64
            " of ours with references, %" PRIu64
            " of a peer with references, %" PRIu64 " digests; %" PRIu64
            " damaged ones refused\n",
            received[PLAIN], received[COMPRESSED], received[PROGRESS],
            ours->intact, ours->evicting, ours->exceeding, ours->referring,
            received[PACKED], received[DIGESTS], ours->damaged);
}

int LLVMFuzzerInitialize(int *argc, char ***argv);

int LLVMFuzzerInitialize(int *argc, char ***argv)
{
    fuzz_sent = g_byte_array_new();
    fuzz_settings.timeout_ms = 1000;
    fuzz_settings.staging = KEMARI_STAGING_MIN;
    if (*argc == 3 && strcmp((*argv)[1], "--seeds") == 0) {
        write_seeds((*argv)[2]);
        exit(0);
    }
    atexit(report);
    return 0;
}
