/*
 * Kemari: lines on the wire
 *
 * They follow a checkpoint that has KEMARI_CKPT_LINES: three counts, the lines,
 * their pieces, their inline data.  All numbers are big endian.
 *
 * Data is inline if the guest has used its buffer again.  A log's writer does
 * that, and changes little between two writes.  So each page of that data
 * travels as its difference to the one before.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari-lines.h"
#include "exec/target_page.h"
#include "migration/misc.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "qemu/memalign.h"
#include "qemu/rcu.h"
#include "ram.h"

#define KEMARI_DATA_PAGE KEMARI_PAGE(UINT16_MAX - 1, 0)

typedef struct QEMU_PACKED {
    uint32_t n_lines;
    uint32_t n_pieces;
    uint32_t data_len;
} KemariWireLines;

GArray *kemari_list_ram(void)
{
    GArray *ram = g_array_new(false, false, sizeof(struct iovec));
    RAMBlock *rb;

    RCU_READ_LOCK_GUARD();
    RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
        struct iovec block = { rb->host, rb->used_length };

        g_array_append_val(ram, block);
    }
    return ram;
}

void kemari_lines_init(KemariLines *l)
{
    l->lines = g_array_new(false, false, sizeof(KemariLine));
    l->pieces = g_array_new(false, false, sizeof(KemariPiece));
    l->data = qemu_memalign(KEMARI_BLOCK_SIZE, KEMARI_MAX_DATA);
    l->data_len = 0;
}

void kemari_lines_reset(KemariLines *l)
{
    g_array_set_size(l->lines, 0);
    g_array_set_size(l->pieces, 0);
    l->data_len = 0;
}

void kemari_lines_destroy(KemariLines *l)
{
    g_array_unref(l->lines);
    g_array_unref(l->pieces);
    qemu_vfree(l->data);
}

void kemari_lines_add_piece(KemariLines *l, KemariPiece piece)
{
    KemariLine *line = &g_array_index(l->lines, KemariLine, l->lines->len - 1);

    if (line->n_pieces) {
        KemariPiece *last = &g_array_index(l->pieces, KemariPiece,
                                           l->pieces->len - 1);

        if (last->block == piece.block &&
            last->offset + last->bytes == piece.offset) {
            last->bytes += piece.bytes;
            return;
        }
    }
    g_array_append_val(l->pieces, piece);
    line->n_pieces++;
}

void kemari_lines_add_data(KemariLines *l, const uint8_t *data, uint32_t bytes)
{
    g_assert(bytes <= KEMARI_MAX_DATA - l->data_len);
    if (data != l->data + l->data_len) {
        memmove(l->data + l->data_len, data, bytes);
    }
    kemari_lines_add_piece(l, (KemariPiece) {
        .block = KEMARI_PIECE_INLINE, .bytes = bytes, .offset = l->data_len,
    });
    l->data_len += bytes;
}

/* To big endian, or back */
static void swap_lines(KemariLines *l)
{
    for (unsigned i = 0; i < l->lines->len; i++) {
        KemariLine *line = &g_array_index(l->lines, KemariLine, i);

        line->disk = cpu_to_be16(line->disk);
        line->n_pieces = cpu_to_be32(line->n_pieces);
        line->offset = cpu_to_be64(line->offset);
        line->bytes = cpu_to_be64(line->bytes);
        line->crc = cpu_to_be32(line->crc);
    }
    for (unsigned i = 0; i < l->pieces->len; i++) {
        KemariPiece *piece = &g_array_index(l->pieces, KemariPiece, i);

        piece->block = cpu_to_be32(piece->block);
        piece->bytes = cpu_to_be32(piece->bytes);
        piece->offset = cpu_to_be64(piece->offset);
    }
}

static void count_bytes(const KemariLines *l, uint64_t data_bytes)
{
    stat64_add(&kemari.bytes, l->lines->len * sizeof(KemariLine) +
               l->pieces->len * sizeof(KemariPiece) + data_bytes);
}

static bool send_data(QIOChannel *ioc, KemariLines *l, KemariDiff *diff,
                      uint64_t *bytes, Error **errp)
{
    size_t page_size = qemu_target_page_size();
    size_t end = ROUND_UP(l->data_len, page_size);

    if (!diff) {
        *bytes += l->data_len;
        return kemari_send(ioc, l->data, l->data_len, errp);
    }
    memset(l->data + l->data_len, 0, end - l->data_len);
    for (size_t at = 0; at < end; at += page_size) {
        if (!kemari_diff_add(diff, KEMARI_DATA_PAGE, l->data + at) ||
            at + page_size == end) {
            struct iovec batch = kemari_diff_take(diff);

            *bytes += batch.iov_len;
            if (!kemari_send_iov(ioc, &batch, 1, errp)) {
                return false;
            }
        }
    }
    return true;
}

static bool recv_data(QIOChannel *ioc, KemariLines *l, KemariDiff *diff,
                      uint64_t *bytes, Error **errp)
{
    if (!diff) {
        *bytes += l->data_len;
        return kemari_recv(ioc, l->data, l->data_len, errp);
    }
    for (size_t at = 0; at < l->data_len; at += qemu_target_page_size()) {
        if (!kemari_diff_recv(ioc, diff, KEMARI_DATA_PAGE, l->data + at, bytes,
                              errp)) {
            return false;
        }
    }
    return kemari_diff_end(diff, errp);
}

bool kemari_send_lines(QIOChannel *ioc, KemariLines *l, KemariDiff *diff,
                       Error **errp)
{
    KemariWireLines head = {
        .n_lines = cpu_to_be32(l->lines->len),
        .n_pieces = cpu_to_be32(l->pieces->len),
        .data_len = cpu_to_be32(l->data_len),
    };
    struct iovec iov[] = {
        { &head, sizeof(head) },
        { l->lines->data, l->lines->len * sizeof(KemariLine) },
        { l->pieces->data, l->pieces->len * sizeof(KemariPiece) },
    };
    uint64_t data_bytes = 0;
    bool sent;

    swap_lines(l);
    sent = kemari_send_iov(ioc, iov, ARRAY_SIZE(iov), errp) &&
           send_data(ioc, l, diff, &data_bytes, errp);
    swap_lines(l);
    count_bytes(l, data_bytes);
    return sent;
}

static bool is_within(uint64_t offset, uint64_t bytes, uint64_t size)
{
    return offset <= size && bytes <= size - offset;
}

static bool check_piece(const KemariLines *l, const KemariPiece *piece,
                        const GArray *ram)
{
    if (piece->block == KEMARI_PIECE_INLINE) {
        return is_within(piece->offset, piece->bytes, l->data_len);
    }
    return piece->block < ram->len &&
           is_within(piece->offset, piece->bytes,
                     g_array_index(ram, struct iovec, piece->block).iov_len);
}

static bool check_lines(const KemariLines *l, const GArray *ram,
                        const int64_t *sizes, unsigned n_disks)
{
    static const uint64_t most[KEMARI_LINE__MAX] = {
        [KEMARI_LINE_WRITE] = KEMARI_MAX_WRITE,
        [KEMARI_LINE_ZEROES] = KEMARI_MAX_ZEROES,
        [KEMARI_LINE_MARK] = UINT64_MAX,
        [KEMARI_LINE_CLEAR] = UINT64_MAX,
        [KEMARI_LINE_COMPARE] = KEMARI_REGION_SIZE,
    };
    unsigned at = 0;

    for (unsigned i = 0; i < l->lines->len; i++) {
        const KemariLine *line = &g_array_index(l->lines, KemariLine, i);
        uint64_t data = 0;

        if (line->kind >= KEMARI_LINE__MAX || line->bytes > most[line->kind] ||
            line->flags & ~KEMARI_LINE_FLAGS || line->disk >= n_disks ||
            !is_within(line->offset, line->bytes, sizes[line->disk]) ||
            line->n_pieces > l->pieces->len - at ||
            (line->kind == KEMARI_LINE_COMPARE && i + 1 < l->lines->len)) {
            return false;
        }
        for (unsigned end = at + line->n_pieces; at < end; at++) {
            KemariPiece *piece = &g_array_index(l->pieces, KemariPiece, at);

            if (!check_piece(l, piece, ram)) {
                return false;
            }
            data += piece->bytes;
        }
        if (data != (line->kind == KEMARI_LINE_WRITE ? line->bytes : 0)) {
            return false;
        }
    }
    return at == l->pieces->len;
}

/* It grows with what comes, not with what the peer announces. */
static bool recv_array(QIOChannel *ioc, GArray *array, uint32_t n, Error **errp)
{
    size_t size = g_array_get_element_size(array);

    g_array_set_size(array, 0);
    for (uint32_t at = 0; at < n; at = array->len) {
        g_array_set_size(array, MIN(n, at + 4096));
        if (!kemari_recv(ioc, array->data + at * size, (array->len - at) * size,
                         errp)) {
            return false;
        }
    }
    return true;
}

bool kemari_recv_lines(QIOChannel *ioc, KemariLines *l, KemariDiff *diff,
                       const GArray *ram, const int64_t *sizes,
                       unsigned n_disks, Error **errp)
{
    KemariWireLines head;
    uint64_t data_bytes = 0;

    if (!kemari_recv(ioc, &head, sizeof(head), errp)) {
        return false;
    }
    if (be32_to_cpu(head.n_lines) > KEMARI_MAX_LINES ||
        be32_to_cpu(head.n_pieces) > KEMARI_MAX_PIECES ||
        be32_to_cpu(head.data_len) > KEMARI_MAX_DATA) {
        error_setg(errp, "a checkpoint has too many lines for the disks");
        return false;
    }
    l->data_len = be32_to_cpu(head.data_len);
    if (!recv_array(ioc, l->lines, be32_to_cpu(head.n_lines), errp) ||
        !recv_array(ioc, l->pieces, be32_to_cpu(head.n_pieces), errp) ||
        !recv_data(ioc, l, diff, &data_bytes, errp)) {
        return false;
    }
    count_bytes(l, data_bytes);
    swap_lines(l);
    if (!check_lines(l, ram, sizes, n_disks)) {
        error_setg(errp, "a checkpoint has a malformed line for a disk");
        return false;
    }
    return true;
}
