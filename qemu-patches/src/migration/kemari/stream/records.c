/*
 * Kemari: encoding and validation of journal records
 *
 * The records follow a checkpoint that has KEMARI_CKPT_RECORDS: three counts,
 * the record headers, the segments, and the inline data.  All numbers are
 * big-endian.
 *
 * Write data normally refers to guest RAM, which the checkpoint carries anyway.
 * It is inline if the guest has reused its buffer.  That is typical of a
 * database log, which changes little between writes.  So each page of inline
 * data is delta-encoded against the previous one.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/misc.h"
#include "migration/ram.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "qemu/rcu.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/lazy-alloc.h"
#include "channel.h"
#include "delta.h"
#include "records.h"

typedef struct QEMU_PACKED {
    uint32_t n_records;
    uint32_t n_segments;
    uint32_t data_len;
} KemariWireRecords;

GArray *kemari_records_list_ram(void)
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

bool kemari_records_init(KemariRecords *l, Error **errp)
{
    l->headers = g_array_new(false, false, sizeof(KemariRecord));
    l->segments = g_array_new(false, false, sizeof(KemariSegment));
    l->data = kemari_alloc_lazy(KEMARI_MAX_DATA, errp);
    l->data_len = 0;
    return l->data;
}

void kemari_records_reset(KemariRecords *l)
{
    g_array_set_size(l->headers, 0);
    g_array_set_size(l->segments, 0);
    l->data_len = 0;
}

void kemari_records_destroy(KemariRecords *l)
{
    g_array_unref(l->headers);
    g_array_unref(l->segments);
    kemari_free_lazy(l->data, KEMARI_MAX_DATA);
}

void kemari_records_add_segment(KemariRecords *l, KemariSegment segment)
{
    KemariRecord *record = &g_array_index(l->headers, KemariRecord,
                                          l->headers->len - 1);

    if (record->n_segments) {
        KemariSegment *last = &g_array_index(l->segments, KemariSegment,
                                             l->segments->len - 1);

        if (last->block == segment.block &&
            last->offset + last->bytes == segment.offset) {
            last->bytes += segment.bytes;
            return;
        }
    }
    g_array_append_val(l->segments, segment);
    record->n_segments++;
}

void kemari_records_add_data(KemariRecords *l, const uint8_t *data,
                             uint32_t bytes)
{
    g_assert(bytes <= KEMARI_MAX_DATA - l->data_len);
    if (data != l->data + l->data_len) {
        memmove(l->data + l->data_len, data, bytes);
    }
    kemari_records_add_segment(l, (KemariSegment) {
                                      .block = KEMARI_SEGMENT_INLINE,
                                      .bytes = bytes,
                                      .offset = l->data_len,
                                  });
    l->data_len += bytes;
}

/* Converts between host and big-endian byte order. */
static void swap_records(KemariRecords *l)
{
    for (unsigned i = 0; i < l->headers->len; i++) {
        KemariRecord *record = &g_array_index(l->headers, KemariRecord, i);

        record->disk = cpu_to_be16(record->disk);
        record->n_segments = cpu_to_be32(record->n_segments);
        record->offset = cpu_to_be64(record->offset);
        record->bytes = cpu_to_be64(record->bytes);
        record->crc = cpu_to_be32(record->crc);
    }
    for (unsigned i = 0; i < l->segments->len; i++) {
        KemariSegment *segment = &g_array_index(l->segments, KemariSegment, i);

        segment->block = cpu_to_be32(segment->block);
        segment->bytes = cpu_to_be32(segment->bytes);
        segment->offset = cpu_to_be64(segment->offset);
    }
}

static bool send_data(QIOChannel *ioc, KemariRecords *l, bool delta,
                      Error **errp)
{
    return delta ? kemari_delta_send(ioc, KEMARI_DELTA_WRITES, l->data,
                                     l->data_len, errp) :
                   kemari_channel_send(ioc, l->data, l->data_len, errp);
}

static bool recv_data(QIOChannel *ioc, KemariRecords *l, bool delta,
                      Error **errp)
{
    return delta ? kemari_delta_recv(ioc, KEMARI_DELTA_WRITES, l->data,
                                     l->data_len, errp) :
                   kemari_channel_recv(ioc, l->data, l->data_len, errp);
}

bool kemari_records_send(QIOChannel *ioc, KemariRecords *l, bool delta,
                         Error **errp)
{
    KemariWireRecords head = {
        .n_records = cpu_to_be32(l->headers->len),
        .n_segments = cpu_to_be32(l->segments->len),
        .data_len = cpu_to_be32(l->data_len),
    };
    struct iovec iov[] = {
        { &head, sizeof(head) },
        { l->headers->data, l->headers->len * sizeof(KemariRecord) },
        { l->segments->data, l->segments->len * sizeof(KemariSegment) },
    };
    bool sent;

    swap_records(l);
    sent = kemari_channel_send_iov(ioc, iov, ARRAY_SIZE(iov), errp) &&
           send_data(ioc, l, delta, errp);
    swap_records(l);
    return sent;
}

static bool is_within(uint64_t offset, uint64_t bytes, uint64_t size)
{
    return offset <= size && bytes <= size - offset;
}

static bool check_segment(const KemariRecords *l, const KemariSegment *segment,
                          const GArray *ram)
{
    if (segment->block == KEMARI_SEGMENT_INLINE) {
        return is_within(segment->offset, segment->bytes, l->data_len);
    }
    return segment->block < ram->len &&
           is_within(segment->offset, segment->bytes,
                     g_array_index(ram, struct iovec, segment->block).iov_len);
}

/*
 * Returns true if the received records are safe to replay:
 * - each has a known kind and flags, and at most the size for its kind;
 * - its range lies within an existing disk;
 * - the standby's copy of their data fits into KEMARI_MAX_DATA;
 * - a COMPARE record comes last;
 * - a write's segments are valid and add up to its size, and other kinds have
 *   no data;
 * - the records use up exactly the segments received.  @at is the next one.
 */
static bool check_records(const KemariRecords *l, const GArray *ram,
                          const int64_t *sizes, unsigned n_disks)
{
    static const uint64_t max_bytes[KEMARI_RECORD__MAX] = {
        [KEMARI_RECORD_WRITE] = KEMARI_MAX_WRITE,
        [KEMARI_RECORD_ZEROES] = KEMARI_MAX_ZEROES,
        [KEMARI_RECORD_MARK] = UINT64_MAX,
        [KEMARI_RECORD_CLEAR] = UINT64_MAX,
        [KEMARI_RECORD_COMPARE] = KEMARI_REGION_SIZE,
        [KEMARI_RECORD_REVOKE] = KEMARI_REGION_SIZE,
    };
    uint64_t total = 0;
    unsigned at = 0;

    for (unsigned i = 0; i < l->headers->len; i++) {
        const KemariRecord *record = &g_array_index(l->headers, KemariRecord,
                                                    i);
        uint64_t data = 0;

        if (record->kind >= KEMARI_RECORD__MAX ||
            record->bytes > max_bytes[record->kind] ||
            record->flags & ~KEMARI_RECORD_FLAGS || record->disk >= n_disks ||
            !is_within(record->offset, record->bytes, sizes[record->disk]) ||
            record->n_segments > l->segments->len - at ||
            (record->kind == KEMARI_RECORD_COMPARE &&
             i + 1 < l->headers->len)) {
            return false;
        }
        for (unsigned end = at + record->n_segments; at < end; at++) {
            KemariSegment *segment = &g_array_index(l->segments, KemariSegment,
                                                    at);

            if (!check_segment(l, segment, ram)) {
                return false;
            }
            data += segment->bytes;
        }
        if (data != (record->kind == KEMARI_RECORD_WRITE ? record->bytes : 0)) {
            return false;
        }
        total += data;
    }
    return at == l->segments->len && total <= KEMARI_MAX_DATA;
}

/* The array grows as data arrives, so a corrupt count cannot exhaust memory. */
static bool recv_array(QIOChannel *ioc, GArray *array, uint32_t n, Error **errp)
{
    size_t size = g_array_get_element_size(array);

    g_array_set_size(array, 0);
    for (uint32_t at = 0; at < n; at = array->len) {
        g_array_set_size(array, MIN(n, at + 4096));
        if (!kemari_channel_recv(ioc, array->data + at * size,
                                 (array->len - at) * size, errp)) {
            return false;
        }
    }
    return true;
}

bool kemari_records_recv(QIOChannel *ioc, KemariRecords *l, bool delta,
                         const GArray *ram, const int64_t *sizes,
                         unsigned n_disks, Error **errp)
{
    KemariWireRecords head;

    if (!kemari_channel_recv(ioc, &head, sizeof(head), errp)) {
        return false;
    }
    if (be32_to_cpu(head.n_records) > KEMARI_MAX_RECORDS ||
        be32_to_cpu(head.n_segments) > KEMARI_MAX_SEGMENTS ||
        be32_to_cpu(head.data_len) > KEMARI_MAX_DATA) {
        error_setg(errp, "the disk journal of a checkpoint is too large");
        return false;
    }
    l->data_len = be32_to_cpu(head.data_len);
    if (!recv_array(ioc, l->headers, be32_to_cpu(head.n_records), errp) ||
        !recv_array(ioc, l->segments, be32_to_cpu(head.n_segments), errp) ||
        !recv_data(ioc, l, delta, errp)) {
        return false;
    }
    swap_records(l);
    if (!check_records(l, ram, sizes, n_disks)) {
        error_setg(errp, "a checkpoint has a malformed journal record of a "
                         "disk write");
        return false;
    }
    return true;
}
