/*
 * Kemari: mirrored reads on the wire
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "qemu/memalign.h"
#include "migration/kemari/base/stats.h"
#include "channel.h"
#include "dictionary.h"
#include "read-orders.h"

/* The standby has received a whole header when it sees that it is an order. */
QEMU_BUILD_BUG_ON(sizeof(KemariWireOrder) < sizeof(KemariWireCheckpoint));

/* The reads that are ordered, and neither kept nor dropped */
typedef struct KemariSlots {
    KemariMirrored *read[KEMARI_READ_SLOTS];
    unsigned n_unanswered;
    size_t bytes;
} KemariSlots;

static KemariSlots sent, received;
static const KemariReader *reader;

KemariMirrored *kemari_mirrored_new(unsigned disk, uint64_t offset,
                                    uint32_t bytes, const uint8_t *key)
{
    KemariMirrored *read = g_atomic_rc_box_new0(KemariMirrored);

    read->disk = disk;
    read->offset = offset;
    read->bytes = bytes;
    memcpy(read->key, key, sizeof(read->key));
    read->data = qemu_memalign(KEMARI_PAGE_BYTES, bytes);
    read->began_us = g_get_monotonic_time();
    return read;
}

static void read_clear(void *opaque)
{
    KemariMirrored *read = opaque;

    qemu_vfree(read->data);
}

void kemari_mirrored_unref(void *read)
{
    g_atomic_rc_box_release_full(read, read_clear);
}

static void occupy(KemariSlots *slots, unsigned slot, KemariMirrored *read)
{
    slots->read[slot] = g_atomic_rc_box_acquire(read);
    slots->n_unanswered++;
    slots->bytes += read->bytes;
}

/* Carries out the verdict on an answered read. */
static void conclude(KemariRole role, KemariSlots *slots, unsigned slot,
                     bool keep)
{
    g_autoptr(KemariMirrored) read = g_steal_pointer(&slots->read[slot]);

    if (keep) {
        kemari_dictionary_append(kemari_dictionary_of(role), read->data,
                                 read->bytes);
    }
    kemari_stats_add_count(keep ? KEMARI_COUNT_MIRRORED : KEMARI_COUNT_DROPPED,
                           read->bytes);
    slots->bytes -= read->bytes;
}

/* Returns the slot of @read, or for NULL a free one. */
static unsigned find_slot(const KemariMirrored *read)
{
    for (unsigned slot = 0; slot < KEMARI_READ_SLOTS; slot++) {
        if (sent.read[slot] == read) {
            return slot;
        }
    }
    g_assert_not_reached();
}

bool kemari_orders_send_read(QIOChannel *ioc, KemariMirrored *read,
                             Error **errp)
{
    KemariWireOrder order = {
        .magic = cpu_to_be32(MAGIC_ORDER),
        .kind = KEMARI_ORDER_READ,
        .slot = find_slot(NULL),
        .disk = cpu_to_be16(read->disk),
        .offset = cpu_to_be64(read->offset),
        .bytes = cpu_to_be32(read->bytes),
    };

    memcpy(order.key, read->key, sizeof(order.key));
    occupy(&sent, order.slot, read);
    return kemari_channel_send(ioc, &order, sizeof(order), errp);
}

bool kemari_orders_recv_digest(QIOChannel *ioc, const KemariWireSeq *head,
                               Error **errp)
{
    uint64_t slot = be64_to_cpu(head->seq);
    KemariMirrored *read = slot < KEMARI_READ_SLOTS ? sent.read[slot] : NULL;

    if (!read || read->answered) {
        error_setg(errp, "the standby answers a read that was not ordered");
        return false;
    }
    if (!kemari_channel_recv(ioc, read->gmac, sizeof(read->gmac), errp)) {
        return false;
    }
    read->has_gmac = !head->zero;
    qatomic_set(&read->answered, true);
    sent.n_unanswered--;
    return true;
}

unsigned kemari_orders_digests_due(void)
{
    return sent.n_unanswered;
}

bool kemari_orders_send_verdict(QIOChannel *ioc, KemariMirrored *read,
                                bool keep, Error **errp)
{
    KemariWireOrder order = {
        .magic = cpu_to_be32(MAGIC_ORDER),
        .kind = keep ? KEMARI_ORDER_KEEP : KEMARI_ORDER_DROP,
        .slot = find_slot(read),
    };

    /* The standby appends the data while this side does. */
    if (!kemari_channel_send(ioc, &order, sizeof(order), errp)) {
        return false;
    }
    conclude(KEMARI_ROLE_PRIMARY, &sent, order.slot, keep);
    return true;
}

void kemari_orders_accept(const KemariReader *new_reader)
{
    reader = new_reader;
}

/* Returns false if the @order for a free slot is invalid. */
static bool start_read(const KemariWireOrder *order)
{
    unsigned disk = be16_to_cpu(order->disk);
    uint64_t offset = be64_to_cpu(order->offset);
    uint32_t bytes = be32_to_cpu(order->bytes);
    g_autoptr(KemariMirrored) read = NULL;

    if (!bytes || bytes > KEMARI_READ_MAX_BYTES ||
        received.bytes + bytes > KEMARI_READ_WINDOW ||
        disk >= reader->n_disks || offset > reader->sizes[disk] ||
        bytes > reader->sizes[disk] - offset) {
        return false;
    }
    read = kemari_mirrored_new(disk, offset, bytes, order->key);
    occupy(&received, order->slot, read);
    reader->start(read);
    return true;
}

/* Returns false if the untrusted @order is invalid. */
static bool obey(const KemariWireOrder *order)
{
    bool keep = order->kind == KEMARI_ORDER_KEEP;
    const KemariMirrored *read;

    if (order->slot >= KEMARI_READ_SLOTS || order->kind > KEMARI_ORDER_DROP) {
        return false;
    }
    read = received.read[order->slot];
    if (order->kind == KEMARI_ORDER_READ) {
        return !read && start_read(order);
    }
    if (!read || !read->answered || (keep && !read->has_gmac)) {
        return false;
    }
    conclude(KEMARI_ROLE_STANDBY, &received, order->slot, keep);
    return true;
}

/* Each digest has its own TLS record, or the primary's poll would miss it. */
static bool send_digests(QIOChannel *ioc, Error **errp)
{
    for (unsigned slot = 0; slot < KEMARI_READ_SLOTS && received.n_unanswered;
         slot++) {
        KemariMirrored *read = received.read[slot];
        KemariWireDigest digest = {
            .head.magic = cpu_to_be32(MAGIC_DIGEST),
            .head.seq = cpu_to_be64(slot),
        };

        if (!read || read->answered || !qatomic_load_acquire(&read->done)) {
            continue;
        }
        digest.head.zero = cpu_to_be32(!read->has_gmac);
        memcpy(digest.gmac, read->gmac, sizeof(digest.gmac));
        read->answered = true;
        received.n_unanswered--;
        if (!kemari_channel_send(ioc, &digest, sizeof(digest), errp)) {
            return false;
        }
    }
    return true;
}

/*
 * Sends the digests as they become ready, until there is input.  This is one
 * silence of the primary, so it goes on after the last digest.
 */
static bool answer_until_input(QIOChannel *ioc, Error **errp)
{
    int64_t since_us = g_get_monotonic_time();
    int64_t end_us = since_us + kemari_channel_timeout_ms() * 1000LL;
    bool ok = true;

    kemari_channel_expect_input(since_us);
    while (ok && !kemari_channel_peek(ioc)) {
        if (!kemari_channel_await_input(ioc, reader->finished, end_us) &&
            g_get_monotonic_time() >= end_us) {
            ok = kemari_channel_time_out(errp);
        } else {
            ok = send_digests(ioc, errp);
        }
    }
    kemari_channel_expect_input(0);
    return ok;
}

bool kemari_orders_recv_head(QIOChannel *ioc, void *head, size_t size,
                             Error **errp)
{
    KemariWireOrder order;

    for (;;) {
        if (!send_digests(ioc, errp) ||
            (received.n_unanswered && !answer_until_input(ioc, errp)) ||
            !kemari_channel_recv(ioc, head, size, errp)) {
            return false;
        }
        if (!reader || ldl_be_p(head) != MAGIC_ORDER) {
            return true;
        }
        memcpy(&order, head, size);
        if (!kemari_channel_recv(ioc, (uint8_t *)&order + size,
                                 sizeof(order) - size, errp)) {
            return false;
        }
        if (!obey(&order)) {
            error_setg(errp, "the primary has sent a malformed order about a "
                       "mirrored read");
            return false;
        }
    }
}

const KemariMirrored *kemari_orders_oldest_running(void)
{
    const KemariMirrored *oldest = NULL;

    for (unsigned slot = 0; slot < KEMARI_READ_SLOTS; slot++) {
        const KemariMirrored *read = received.read[slot];

        if (read && !qatomic_load_acquire(&read->done) &&
            (!oldest || read->began_us < oldest->began_us)) {
            oldest = read;
        }
    }
    return oldest;
}

static void clear(KemariSlots *slots)
{
    for (unsigned slot = 0; slot < KEMARI_READ_SLOTS; slot++) {
        g_clear_pointer(&slots->read[slot], kemari_mirrored_unref);
    }
    *slots = (KemariSlots) {};
}

void kemari_orders_end(void)
{
    clear(&sent);
    clear(&received);
    reader = NULL;
}
