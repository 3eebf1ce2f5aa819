/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * After each checkpoint, the standby must have the guest's pages, and each
 * shadow too. Until then, and after a damaged message, it must have those of
 * the previous one.
 *
 * The guest uses 48 pages, the pool has 16 shadows, and the dictionary has 24
 * pages (see build).
 */
#include "qemu/osdep.h"

#include "mirror.h"
#include "script.h"
#include "stream.h"

#include "migration/kemari/base/lazy-alloc.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/ram/discards.h"
#include "migration/kemari/ram/ram-check.h"
#include "migration/kemari/ram/scan.h"
#include "migration/kemari/stream/changes.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/delta.h"
#include "migration/kemari/stream/dictionary.h"
#include "migration/kemari/stream/records.h"
#include "migration/kemari/stream/shadows.h"
#include "migration/kemari/stream/stream.h"
#include "qemu/bswap.h"

#define PAGES 48
#define FAR_STRIDE 512  /* from one pair of far pages to the next */
#define FAR_PAGES 40    /* in the first block */
#define DEVICE_PAGES 34 /* more than a batch */
#define MAX_STEPS 32

struct fuzz_script_counts fuzz_script_counts;

static const size_t block_pages[] = { FAR_PAGES / 2 * FAR_STRIDE,
                                      PAGES - FAR_PAGES };
static uint8_t *guest[2], *standby[2];
static uint8_t committed[PAGES][FUZZ_PAGE];
static uint64_t device[DEVICE_PAGES * FUZZ_PAGE / 8];
static uint64_t dirty, taken, shadowed; /* masks of pages */
static QIOChannel channel = { .fd = -1 };
static KemariCheckpoint sender, receiver;

static uint64_t id_of(unsigned i)
{
    return i < FAR_PAGES ? i / 2 * FAR_STRIDE + (i % 2 ? 6 : 3)
                         : KEMARI_PAGE(1, i - FAR_PAGES);
}

static uint8_t *page_of(uint8_t *const *ram, unsigned i)
{
    return ram[KEMARI_PAGE_BLOCK(id_of(i))] +
           KEMARI_PAGE_NUMBER(id_of(i)) * FUZZ_PAGE;
}

static const uint8_t *shadow_of(unsigned i)
{
    return kemari_shadows_find(KEMARI_PAGE_BLOCK(id_of(i)),
                               KEMARI_PAGE_NUMBER(id_of(i)));
}

/* The engine's scan gets its dirty pages from here. */
void ram_checkpoint_take(RAMCheckpointFunc *func, void *opaque, uint64_t *room)
{
    unsigned long bits = 0;

    for (unsigned i = 0; i < PAGES; i++) {
        uint64_t id = id_of(i);

        if (dirty >> i & 1 && *room > 0) {
            --*room;
            dirty &= ~(1ULL << i);
            taken |= 1ULL << i;
            bits |= 1UL << id % BITS_PER_LONG;
        }
        if (bits && (i + 1 == PAGES ||
                     id_of(i + 1) / BITS_PER_LONG != id / BITS_PER_LONG)) {
            func(opaque, KEMARI_PAGE_BLOCK(id),
                 KEMARI_PAGE_NUMBER(id) / BITS_PER_LONG, bits);
            bits = 0;
        }
    }
}

/* Each page of zeroes counts as a hole. */
unsigned long kemari_discards_take(KemariChanges *changes, uint32_t block,
                                   unsigned long word, unsigned long pages)
{
    static const uint8_t zeroes[FUZZ_PAGE];
    unsigned long holes = 0;

    for (; pages; pages &= pages - 1) {
        uint64_t page = word * BITS_PER_LONG + ctzl(pages);

        if (memcmp(guest[block] + page * FUZZ_PAGE, zeroes, FUZZ_PAGE) == 0) {
            kemari_changes_discard(changes,
                                   (KemariRange){ KEMARI_PAGE(block, page), 1 },
                                   true);
            holes |= BIT_MASK(page);
        }
    }
    return holes;
}

/* The script compares all pages itself, and so sends no checksums. */
void kemari_ram_check_taken(uint32_t block, unsigned long word,
                            unsigned long pages)
{
    (void)block;
    (void)word;
    (void)pages;
}

static void use_ram(uint8_t **ram)
{
    for (size_t i = 0; i < 2; i++) {
        if (!ram[i]) {
            ram[i] = kemari_alloc_lazy(block_pages[i] * FUZZ_PAGE, NULL);
        }
        fuzz_set_block(i, ram[i], block_pages[i]);
    }
}

static void begin(void)
{
    use_ram(guest);
    fuzz_settings.staging = 0; /* The pool gets its minimum. */
    kemari_shadows_init(NULL);
    fuzz_settings.staging = KEMARI_STAGING_MIN;
    kemari_shadows_begin();
    use_ram(standby);
    /* The initial synchronization has copied these contents. */
    for (unsigned i = 0; i < PAGES; i++) {
        memset(committed[i], (int)i, FUZZ_PAGE);
        memset(page_of(guest, i), (int)i, FUZZ_PAGE);
        memset(page_of(standby, i), (int)i, FUZZ_PAGE);
    }
    memset(device, 0, sizeof(device));
    dirty = taken = shadowed = 0;
    sender = (KemariCheckpoint){ .seq = 1, .device = (uint8_t *)device };
    kemari_changes_init(&sender.changes);
    kemari_checkpoint_init(&receiver);
    kemari_channel_setup(&channel, KEMARI_ROLE_STANDBY, NULL);
    kemari_dictionary_begin(KEMARI_ROLE_PRIMARY, NULL);
    kemari_dictionary_begin(KEMARI_ROLE_STANDBY, NULL);
}

static void end(void)
{
    kemari_changes_clear(&sender.changes);
    kemari_checkpoint_destroy(&receiver);
    kemari_shadows_destroy();
    kemari_stream_end();
    fuzz_reset_sender();
}

/* Returns `size` or, more often, a much smaller number. */
static size_t scale(size_t size, uint8_t kind)
{
    return size >> (kind >> 3 & 15);
}

/* Noise repeats at other places and alignments, which the packer finds. */
static void fill(uint8_t *to, size_t size, size_t place, const uint8_t *step)
{
    size_t at = lduw_be_p(step + 2) % FUZZ_PAGE;
    size_t len = MIN(scale(size, step[0]), size - at);

    if (step[0] & FUZZ_NOISE) {
        memcpy(to + at, fuzz_noise() + place + step[2], len);
    } else {
        memset(to + at, step[2], len);
    }
}

static void write_page(unsigned i, const uint8_t *step)
{
    fill(page_of(guest, i), FUZZ_PAGE, (i + step[1]) % PAGES * FUZZ_PAGE, step);
    dirty |= 1ULL << i;
}

static void scan(uint64_t limit)
{
    kemari_scan_take(&sender, limit);
    kemari_scan_run();
}

static void send_changes(uint64_t limit)
{
    Error *err = NULL;
    uint64_t before = shadowed;

    scan(limit);
    shadowed = 0;
    for (unsigned i = 0; i < PAGES; i++) {
        shadowed |= shadow_of(i) ? 1ULL << i : 0;
    }
    /* The journal's data by reference relies on this. */
    check(!kemari_shadows_are_complete() || !(taken & ~shadowed),
          "a page was sent without a shadow, and nothing tells");
    fuzz_script_counts.evicting += (before & ~shadowed) != 0;
    fuzz_script_counts.exceeding += !kemari_shadows_are_complete();
    check(kemari_stream_send_checkpoint(&channel, &sender, NULL, &err),
          "sending failed");
    kemari_changes_init(&sender.changes);
    kemari_shadows_begin();
    taken = 0;
}

static void check_standby(const char *what)
{
    for (unsigned i = 0; i < PAGES; i++) {
        check(memcmp(page_of(standby, i), committed[i], FUZZ_PAGE) == 0, what);
    }
}

static void read_sent(uint8_t kind)
{
    fuzz_in = (struct fuzz_stream){ .data = fuzz_sent->data,
                                    .size = fuzz_sent->len,
                                    .chunking = kind >> 7 };
}

static void end_message(void)
{
    check(fuzz_in.at == fuzz_sent->len, "bytes are left");
    g_byte_array_set_size(fuzz_sent, 0);
}

static void send_message(uint32_t flags, const uint8_t *step)
{
    bool part = flags == KEMARI_CKPT_PART;

    sender.flags = flags;
    sender.device_len =
        part ? 0 : scale(sizeof(device) - lduw_be_p(step + 2), step[0]);
    send_changes(part ? step[1] : UINT64_MAX);
    read_sent(step[0]);
}

static void transfer(uint32_t flags, const uint8_t *step)
{
    Error *err = NULL;
    uint64_t copied = fuzz_counts[KEMARI_COUNT_COPIED];

    send_message(flags, step);
    fuzz_script_counts.referring += fuzz_counts[KEMARI_COUNT_COPIED] > copied;
    check(kemari_stream_recv_checkpoint(&channel, &receiver, &err), "refused");
    end_message();
    check_standby("guest RAM has changed before the commit");
    check(receiver.device_len == sender.device_len &&
              memcmp(receiver.device, device, sender.device_len) == 0,
          "the device state differs");
}

static void commit(void)
{
    kemari_stream_apply_checkpoint(&receiver, NULL);
    kemari_checkpoint_clear(&receiver);
    sender.seq++;
    for (unsigned i = 0; i < PAGES; i++) {
        const uint8_t *shadow = shadow_of(i);

        memcpy(committed[i], page_of(guest, i), FUZZ_PAGE);
        check(!shadow || memcmp(shadow, committed[i], FUZZ_PAGE) == 0,
              "a shadow differs from its page");
    }
    check_standby("the pages differ");
    fuzz_script_counts.intact++;
}

/* The inline data of the write is the start of the device state. */
static void transfer_data(const uint8_t *step)
{
    size_t len = scale(sizeof(device) - lduw_be_p(step + 2), step[0]);
    g_autofree uint8_t *data = g_malloc(len);
    Error *err = NULL;

    check(kemari_delta_send(&channel, KEMARI_DELTA_WRITES, sender.device, len,
                            &err),
          "sending data failed");
    read_sent(step[0]);
    check(kemari_delta_recv(&channel, KEMARI_DELTA_WRITES, data, len, &err),
          "data was refused");
    end_message();
    check(len == 0 || memcmp(data, device, len) == 0, "the data differs");
}

/* Flips a bit in the first batch, or cuts the message short. */
static void transfer_damaged(const uint8_t *step)
{
    size_t at = lduw_be_p(step + 2);
    Error *err = NULL;
    uint8_t *batch;

    send_message(KEMARI_CKPT_RUNNING, step);
    batch = fuzz_sent->data + FUZZ_HEADER;
    if (step[1] % 2 &&
        ldl_be_p(fuzz_sent->data + offsetof(KemariWireCheckpoint, n_batches))) {
        batch[at % (8 + (ldl_be_p(batch) & INT32_MAX))] ^= 1 << step[1] / 32;
    } else {
        fuzz_in.size -= 1 + at % fuzz_in.size;
    }
    check(!kemari_stream_recv_checkpoint(&channel, &receiver, &err) && err,
          "a damaged checkpoint was accepted");
    check_standby("a damaged checkpoint has changed guest RAM");
    error_free(err);
    g_byte_array_set_size(fuzz_sent, 0);
    fuzz_script_counts.damaged++;
}

/* Returns false if the stream has ended. */
static bool take_step(const uint8_t *step)
{
    switch ((enum fuzz_step)(step[0] % 8)) {
    case FUZZ_WRITE_PAGE:
        write_page(step[1] % PAGES, step);
        break;
    case FUZZ_WRITE_PAGES:
        for (unsigned i = 0; i <= step[1] % PAGES; i++) {
            write_page((step[3] + i) % PAGES, step);
        }
        break;
    case FUZZ_WRITE_DEVICE:
        fill(sender.device, sizeof(device), 0, step);
        break;
    case FUZZ_LIVE_ROUND:
        scan(step[1]);
        break;
    case FUZZ_PART:
        transfer(KEMARI_CKPT_PART, step);
        receiver.seq--;
        break;
    case FUZZ_CHECKPOINT:
        transfer(KEMARI_CKPT_RUNNING, step);
        commit();
        break;
    case FUZZ_WRITE_DISK:
        transfer_data(step);
        break;
    case FUZZ_DAMAGE:
        transfer_damaged(step);
        return false;
    }
    return true;
}

void fuzz_script_run(const uint8_t *data, size_t size)
{
    size_t steps = MIN(size / 4, MAX_STEPS);

    begin();
    for (size_t i = 0; i < steps && take_step(data + 4 * i); i++) {
    }
    end();
}
