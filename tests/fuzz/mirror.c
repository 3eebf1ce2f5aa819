/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A mirrored read fills the dictionary with a few bytes of input, so that even
 * a short one has pages to refer to.
 */
#include "qemu/osdep.h"

#include "mirror.h"

#include "migration/kemari/stream/changes.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/dictionary.h"
#include "migration/kemari/stream/read-orders.h"
#include "migration/kemari/stream/stream.h"
#include "qemu/bswap.h"

#define READ_PAGES 6
#define BAD_OFFSET 512 /* A read from here fails. */

static const uint8_t key[KEMARI_GMAC_KEY_BYTES];

const uint8_t *fuzz_noise(void)
{
    static uint32_t words[FUZZ_NOISE_BYTES / sizeof(uint32_t)];

    if (!words[0]) {
        g_autoptr(GRand) generator = g_rand_new_with_seed(1);

        for (size_t i = 0; i < G_N_ELEMENTS(words); i++) {
            /* Every other page gets a diff with gaps. */
            bool gap = i * sizeof(uint32_t) / FUZZ_PAGE % 2 && i % 23 == 0;

            words[i] = gap ? 0 : g_rand_int(generator) | 1;
        }
    }
    return (const uint8_t *)words;
}

static void read_noise(KemariMirrored *read)
{
    check(read->disk == 0 && read->offset < FUZZ_NOISE_BYTES &&
              read->bytes <= FUZZ_NOISE_BYTES - read->offset,
          "a mirrored read exceeds its disk");
    memcpy(read->data, fuzz_noise() + read->offset, read->bytes);
    read->has_gmac = read->offset != BAD_OFFSET;
    read->done = true;
}

void fuzz_mirror_begin_standby(void)
{
    static const int64_t size = FUZZ_NOISE_BYTES;
    static const KemariReader reader = { 1, &size, read_noise, NULL };

    kemari_dictionary_begin(KEMARI_ROLE_STANDBY, NULL);
    kemari_orders_accept(&reader);
}

static KemariMirrored *order(QIOChannel *channel, uint64_t offset)
{
    KemariMirrored *read =
        kemari_mirrored_new(0, offset, READ_PAGES * FUZZ_PAGE, key);
    Error *err = NULL;

    read_noise(read);
    check(kemari_orders_send_read(channel, read, &err), "sending failed");
    return read;
}

unsigned fuzz_mirror_receive(QIOChannel *channel, const uint8_t *data,
                             size_t size)
{
    g_autoptr(KemariMirrored) first = NULL;
    g_autoptr(KemariMirrored) second = NULL;
    Error *err = NULL;
    unsigned answered;

    kemari_channel_setup(channel, KEMARI_ROLE_PRIMARY, NULL);
    fuzz_in = (struct fuzz_stream){ .data = data, .size = size };
    first = order(channel, 0);
    second = order(channel, BAD_OFFSET);
    kemari_stream_recv_ack(channel, 1, &err);
    answered = first->answered + second->answered;
    check(kemari_orders_digests_due() == 2 - answered,
          "the digests are not counted right");
    error_free(err);
    kemari_stream_end();
    g_byte_array_set_size(fuzz_sent, 0);
    return answered;
}

/* The first page also has new data, which both sides keep. */
static void write_checkpoint(QIOChannel *channel, uint64_t seq)
{
    uint64_t page[FUZZ_PAGE / 8], base[FUZZ_PAGE / 8];
    KemariCheckpoint c = { .seq = seq };
    KemariPagePair pair = { page, base };
    Error *err = NULL;

    kemari_changes_init(&c.changes);
    for (size_t i = 0; i < READ_PAGES - 1; i++) {
        memcpy(page, fuzz_noise() + i * FUZZ_PAGE + seq - 1, FUZZ_PAGE);
        memset(page + 100, (int)seq, i == 0 ? 260 : 0);
        kemari_changes_add(&c.changes, KEMARI_PAGE(1, 2) | KEMARI_PAGE_CLEARED,
                           pair, pair);
    }
    check(kemari_stream_send_checkpoint(channel, &c, NULL, &err),
          "sending failed");
}

void fuzz_mirror_write_stream(QIOChannel *channel)
{
    g_autoptr(KemariMirrored) good = NULL;
    g_autoptr(KemariMirrored) bad = NULL;
    Error *err = NULL;

    kemari_channel_setup(channel, KEMARI_ROLE_PRIMARY, NULL);
    kemari_dictionary_begin(KEMARI_ROLE_PRIMARY, NULL);
    good = order(channel, 0);
    bad = order(channel, BAD_OFFSET);
    kemari_orders_send_verdict(channel, good, true, &err);
    write_checkpoint(channel, 1);
    kemari_orders_send_verdict(channel, bad, false, &err);
    write_checkpoint(channel, 2);
    kemari_stream_end();
}

void fuzz_mirror_write_digests(void)
{
    for (uint32_t slot = 0; slot < 2; slot++) {
        KemariWireDigest digest = {
            .head = { cpu_to_be32(MAGIC_DIGEST), cpu_to_be32(slot),
                      cpu_to_be64(slot) },
        };

        g_byte_array_append(fuzz_sent, (uint8_t *)&digest, sizeof(digest));
    }
}
