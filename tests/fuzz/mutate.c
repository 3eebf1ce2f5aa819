/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Fixes up mutated streams: magic numbers, trailers, oversized counts, page
 * IDs, masks and checksums. Each fix is skipped at random, so that invalid
 * inputs still occur.
 */
#include "qemu/osdep.h"

#include <zlib.h>

#include "ram_model.h"
#include "stream.h"

#include "migration/kemari/stream/wire.h"
#include "qemu/bswap.h"

#define BATCH_HEAD 8   /* bytes of its length and its checksum */
#define CHANGE_HEAD 16 /* bytes of a page ID and a mask of lines */
#define FEW_CHECKS 16  /* So many checksums fit into a small input. */

GByteArray *fuzz_hello, *fuzz_ready;

struct repair {
    uint8_t *data;
    size_t size, at;
    uint32_t random_state;
    uint64_t seq;
};

static unsigned next_random(struct repair *r, unsigned sides)
{
    r->random_state = r->random_state * 1664525u + 1013904223u;
    return (r->random_state >> 8) % sides;
}

static bool mostly(struct repair *r)
{
    return next_random(r, 32) != 0;
}

static void limit(struct repair *r, uint8_t *number, uint32_t max)
{
    uint32_t value = ldl_be_p(number);

    if (value > max && mostly(r)) {
        stl_be_p(number, value % (max + 1));
    }
}

static void repair_page(struct repair *r, uint8_t *entry)
{
    uint64_t page = ldq_be_p(entry), block = (page >> 48) % 2;
    uint64_t pages = block ? FUZZ_BLOCK1 : FUZZ_BLOCK0;

    /* Choose a page around the end of a RAM block. */
    if (next_random(r, 32) == 0) {
        stq_be_p(entry, KEMARI_PAGE(block, pages - 1 + next_random(r, 3)));
    } else if (mostly(r)) {
        stq_be_p(entry, KEMARI_PAGE(block, (uint32_t)page % pages));
    }
}

/* Trims the masks of a change until it fits into `room`. Returns its size. */
static size_t repair_change(struct repair *r, uint8_t *change, size_t room)
{
    uint8_t cleared = change[0] & 0x80, discarded = change[0] & 0x40;
    uint64_t lines = ldq_le_p(change + 8);
    size_t size;

    repair_page(r, change);
    if (discarded) {
        change[0] |= discarded;
        if (mostly(r)) {
            stq_be_p(change + 8, lines % 3);
        }
        return CHANGE_HEAD;
    }
    change[0] |= cleared;
    while (CHANGE_HEAD + 2 * (size_t)ctpop64(lines) > room) {
        lines &= lines - 1;
    }
    stq_le_p(change + 8, lines);
    size = CHANGE_HEAD + 2 * ctpop64(lines);
    for (int i = 0; i < 2 * ctpop64(lines); i++) {
        uint8_t *mask = change + CHANGE_HEAD + i;

        while (size + 4 * ctpop64(*mask) > room) {
            *mask &= *mask - 1;
        }
        size += 4 * ctpop64(*mask);
    }
    return size;
}

/* Returns the size of the batch, or 0 if `room` is too small for one. */
static size_t repair_batch(struct repair *r, uint8_t *batch, size_t room)
{
    uint8_t *data = batch + BATCH_HEAD;
    size_t len = 0, wanted;

    if (room < BATCH_HEAD + CHANGE_HEAD) {
        return 0;
    }
    room -= BATCH_HEAD;
    limit(r, batch, room);
    wanted = CLAMP((uint32_t)ldl_be_p(batch), CHANGE_HEAD, room);
    while (len + CHANGE_HEAD <= wanted) {
        len += repair_change(r, data + len, wanted - len);
    }
    /* A truncated change must get past the checksum, too. */
    len -= mostly(r) ? 0 : next_random(r, CHANGE_HEAD);
    if (mostly(r)) {
        stl_be_p(batch, len);
    }
    if (mostly(r)) {
        stl_be_p(batch + 4, r->data[1] & FUZZ_TLS ? 0 : crc32(0, data, len));
    }
    return BATCH_HEAD + len;
}

/* Returns the size of the batches and checksums, or 0 if they exceed `room`. */
static size_t repair_ram(struct repair *r, uint8_t *head, size_t room)
{
    uint8_t *body = head + FUZZ_HEADER;
    size_t at = 0, checks;

    limit(r, head + 16, 3);
    for (uint32_t n = ldl_be_p(head + 16); n > 0; n--) {
        size_t size = repair_batch(r, body + at, room - at);

        if (size == 0) {
            return 0;
        }
        at += size;
    }
    if (room - at < 4) {
        return 0;
    }
    /* A wrong checksum ends the stream, so most checkpoints have none. */
    limit(r, body + at, next_random(r, 4) ? 0 : FEW_CHECKS);
    checks = (uint32_t)ldl_be_p(body + at);
    at += 4;
    if (checks > (room - at) / sizeof(KemariWireCheck)) {
        return 0;
    }
    for (; checks > 0; checks--, at += sizeof(KemariWireCheck)) {
        repair_page(r, body + at);
    }
    return at;
}

/* A packet has a u32 size, u32 flags, a u8 name length, the name and data. */
static void repair_packets(struct repair *r, uint8_t *data, size_t len)
{
    static const char *const names[] = { "net0", "bare", "net1" };

    if (!mostly(r)) {
        return;
    }
    while (len >= 9) {
        size_t left = len - 9, name, size;

        if (left >= 4 && next_random(r, 4) != 0) {
            data[8] = 4;
            memcpy(data + 9, names[next_random(r, 3)], 4);
        }
        name = data[8];
        if (name > left) {
            name = data[8] = (uint8_t)left;
        }
        left -= name;
        stl_be_p(data + 4, ldl_be_p(data + 4) & 1);
        size = ldl_be_p(data);
        /* The last packet fills the buffer, or slightly overruns it. */
        if (size > left || left - size < 9) {
            size = left;
            stl_be_p(data,
                     (uint32_t)(size + (next_random(r, 16) == 0 ? name : 0)));
        }
        data += 9 + name + size;
        len = left - size;
    }
}

/* Returns false if the input is too short for another checkpoint. */
static bool repair_checkpoint(struct repair *r)
{
    uint8_t *head = r->data + r->at, *end;
    size_t left = r->size - r->at, body, device, packets = 0;

    if (left < FUZZ_HEADER + FUZZ_TRAILER) {
        return false;
    }
    if (mostly(r)) {
        stl_be_p(head, MAGIC_CKPT);
    }
    if (mostly(r)) {
        stl_be_p(head + 4, ldl_be_p(head + 4) & 3);
    }
    r->seq++;
    if (mostly(r)) {
        stq_be_p(head + 8, r->seq);
    }
    left -= FUZZ_HEADER + FUZZ_TRAILER;
    body = repair_ram(r, head, left);
    if (body == 0) {
        return false;
    }
    left -= body;
    limit(r, head + 20, MIN(200, left));
    device = ldl_be_p(head + 20);
    if (device > left) {
        return false;
    }
    left -= device;
    limit(r, head + 24, MIN(200, left));
    packets = ldl_be_p(head + 24);
    if (packets > left) {
        return false;
    }
    body += device;
    repair_packets(r, head + FUZZ_HEADER + body, packets);
    end = head + FUZZ_HEADER + body + packets;
    if (mostly(r)) {
        stl_be_p(end, MAGIC_COMMIT);
        stl_be_p(end + 4, 0);
        memcpy(end + 8, head + 8, 8);
    }
    r->at += FUZZ_HEADER + body + packets + FUZZ_TRAILER;
    return true;
}

/* A fuzzer cannot guess a handshake, so usually copy a valid one. */
static bool repair_handshake(struct repair *r, const GByteArray *valid)
{
    if (valid->len > r->size - r->at || next_random(r, 4) == 0) {
        return false;
    }
    memcpy(r->data + r->at, valid->data, valid->len);
    if (next_random(r, 8) == 0) {
        r->data[r->at + next_random(r, valid->len)] ^=
            (uint8_t)(1 << next_random(r, 8));
    }
    r->at += valid->len;
    return true;
}

static void repair_machine(struct repair *r)
{
    if (r->size - r->at >= 8 && mostly(r)) {
        stl_be_p(r->data + r->at, MAGIC_MACHINE);
        stl_be_p(r->data + r->at + 4, (uint32_t)(r->size - r->at - 8));
    }
}

static void repair_acks(struct repair *r)
{
    for (; r->size - r->at >= FUZZ_TRAILER; r->at += FUZZ_TRAILER) {
        uint8_t *ack = r->data + r->at;

        r->seq++;
        if (mostly(r)) {
            stl_be_p(ack, MAGIC_ACK);
            stl_be_p(ack + 4, 0);
            stq_be_p(ack + 8, r->seq);
        }
    }
}

void fuzz_repair(uint8_t *data, size_t size, unsigned seed)
{
    struct repair r = { data, size, FUZZ_PRELUDE, seed | 1, 0 };

    if (size < FUZZ_PRELUDE || data[0] == FUZZ_RECORDS) {
        return;
    }
    if (data[0] & FUZZ_MACHINE) {
        repair_machine(&r);
        return;
    }
    if (data[0] & FUZZ_PRIMARY) {
        if (repair_handshake(&r, fuzz_ready)) {
            repair_acks(&r);
        }
        return;
    }
    if ((data[0] & FUZZ_HELLO) && !repair_handshake(&r, fuzz_hello)) {
        return;
    }
    while (repair_checkpoint(&r)) {
    }
}
