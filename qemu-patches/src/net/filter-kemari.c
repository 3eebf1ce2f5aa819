/*
 * Output buffer for the network packets of a VM that Kemari protects
 *
 * A packet from the guest leaves the host only after the standby has
 * acknowledged the checkpoint that covers it.  This is the network buffering
 * of Remus (Cully et al., NSDI 2008).  The filter sits on the backends, so it
 * works with any NIC model.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "net/filter.h"
#include "net/filter-kemari.h"
#include "net/net.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "qemu/iov.h"
#include "qemu/main-loop.h"
#include "qemu/units.h"
#include "qom/object.h"
#include "qom/object_interfaces.h"
#include "trace.h"

#define TYPE_FILTER_KEMARI "filter-kemari"

/* This equals the queue length in net/queue.c. */
#define FILTER_KEMARI_MAX_PACKETS 10000
/* A packet may have 64 KiB, so the count alone would allow too much memory. */
#define FILTER_KEMARI_MAX_BYTES (32 * MiB)

/*
 * Saving a packet only spares a retransmission after a takeover.  That is not
 * worth sending a bulk transfer twice, so a token bucket limits the packets
 * that reach the smallest MTU of IPv6.
 */
#define BULK_PACKET_BYTES 1280
#define BULK_BURST_BYTES (256 * KiB)
#define BULK_BYTES_PER_US 1

OBJECT_DECLARE_SIMPLE_TYPE(FilterKemariState, FILTER_KEMARI)

/* The header of a saved packet.  The backend's name and the payload follow. */
typedef struct QEMU_PACKED SavedPacket {
    uint32_t size;
    uint32_t flags;
    uint8_t name_len;
} SavedPacket;

typedef struct HeldPacket {
    QTAILQ_ENTRY(HeldPacket) next;
    NetClientState *sender;
    uint64_t epoch; /* the checkpoint interval in which the guest sent it */
    unsigned flags;
    size_t size;
    uint8_t data[];
} HeldPacket;

struct FilterKemariState {
    NetFilterState parent_obj;

    QTAILQ_HEAD(, HeldPacket) held;
    unsigned n_held;
    size_t held_bytes;
    QTAILQ_ENTRY(FilterKemariState) next;
};

/* The BQL protects these variables. */
static QTAILQ_HEAD(, FilterKemariState) filters =
    QTAILQ_HEAD_INITIALIZER(filters);
static FilterKemariHeldFunc *held_cb; /* called for each buffered packet */
static uint64_t current_epoch;
static uint64_t dropped;

/* Holds a packet from the guest, or drops it if the buffer is full. */
static ssize_t filter_kemari_receive_iov(NetFilterState *nf,
                                         NetClientState *sender,
                                         unsigned flags,
                                         const struct iovec *iov,
                                         int iovcnt,
                                         NetPacketSent *sent_cb)
{
    FilterKemariState *s = FILTER_KEMARI(nf);
    size_t size = iov_size(iov, iovcnt);
    HeldPacket *packet;

    if (s->n_held >= FILTER_KEMARI_MAX_PACKETS ||
        s->held_bytes + size > FILTER_KEMARI_MAX_BYTES) {
        dropped++;
        return MAX(size, 1);
    }

    packet = g_malloc(sizeof(*packet) + size);
    packet->sender = sender;
    packet->epoch = current_epoch;
    packet->flags = flags;
    packet->size = iov_to_buf(iov, iovcnt, 0, packet->data, size);
    QTAILQ_INSERT_TAIL(&s->held, packet, next);
    s->n_held++;
    s->held_bytes += size;
    trace_filter_kemari_hold(nf->netdev_id, packet->epoch, size);
    held_cb(iov, iovcnt,
            flags & QEMU_NET_PACKET_FLAG_RAW ? 0 : nf->netdev->vnet_hdr_len);
    /* Report the packet as consumed.  Zero would pass it on. */
    return MAX(size, 1);
}

/* Removes the packets up to @epoch from the buffer, and sends or drops them. */
static void filter_kemari_flush(FilterKemariState *s, uint64_t epoch,
                                bool send)
{
    NetFilterState *nf = NETFILTER(s);
    HeldPacket *packet;

    while ((packet = QTAILQ_FIRST(&s->held)) && packet->epoch <= epoch) {
        QTAILQ_REMOVE(&s->held, packet, next);
        s->n_held--;
        s->held_bytes -= packet->size;
        if (send) {
            struct iovec iov = {
                .iov_base = packet->data,
                .iov_len = packet->size,
            };

            qemu_netfilter_pass_to_next(packet->sender, packet->flags, &iov, 1,
                                        nf);
            if (nf->netdev->info->type != NET_CLIENT_DRIVER_TAP) {
                /* slirp may have opened a socket that is not polled yet. */
                qemu_notify_event();
            }
        }
        g_free(packet);
    }
}

static void filter_kemari_setup(NetFilterState *nf, Error **errp)
{
    FilterKemariState *s = FILTER_KEMARI(nf);

    if (!held_cb) {
        error_setg(errp, "only x-kemari can create an object of "
                         "type " TYPE_FILTER_KEMARI);
        return;
    }
    QTAILQ_INIT(&s->held);
    QTAILQ_INSERT_TAIL(&filters, s, next);
}

static void filter_kemari_cleanup(NetFilterState *nf)
{
    FilterKemariState *s = FILTER_KEMARI(nf);

    if (!QTAILQ_IN_USE(s, next)) {
        return; /* The setup has failed. */
    }
    /* Uncommitted packets must never be sent, not even at exit. */
    filter_kemari_flush(s, UINT64_MAX, false);
    QTAILQ_REMOVE(&filters, s, next);
}

/*
 * If the user disabled or removed the filter, the buffered packets would be
 * lost, and later ones would leave before their checkpoint.
 */
static bool filter_kemari_may_change(NetFilterState *nf, Error **errp)
{
    error_setg(errp, "the packets of network backend '%s' are held: the VM is "
               "protected (x-kemari)", nf->netdev_id);
    return false;
}

static bool filter_kemari_can_be_deleted(UserCreatable *uc)
{
    return !QTAILQ_IN_USE(FILTER_KEMARI(uc), next);
}

static void filter_kemari_install_one(NICState *nic, void *opaque)
{
    Error **errp = opaque;
    NetClientState *netdev = qemu_get_queue(nic)->peer;

    if (!netdev) {
        return;
    }
    for (int i = 0; i < nic->conf->peers.queues && !*errp; i++) {
        g_autofree char *id = g_strdup_printf("kemari-tap-%s-%d",
                                              netdev->name, i);

        if (!netfilter_new_on_queue(TYPE_FILTER_KEMARI, id, netdev->name, i,
                                    errp)) {
            error_prepend(errp, "the packets of network backend '%s' can't be "
                          "held: ", netdev->name);
        }
        /*
         * A packet that is queued for a full backend is neither in the guest's
         * ring nor in our buffer.  Drop it, as vm_stop() does.
         */
        qemu_purge_queued_packets(qemu_get_subqueue(nic, i));
    }
}

bool filter_kemari_install(FilterKemariHeldFunc *held, Error **errp)
{
    Error *err = NULL;

    held_cb = held;
    qemu_foreach_nic(filter_kemari_install_one, &err);
    if (err) {
        filter_kemari_remove();
        error_propagate(errp, err);
        return false;
    }
    return true;
}

void filter_kemari_begin_epoch(uint64_t epoch)
{
    current_epoch = epoch;
}

void filter_kemari_release(uint64_t epoch)
{
    FilterKemariState *s;

    QTAILQ_FOREACH(s, &filters, next) {
        filter_kemari_flush(s, epoch, true);
    }
}

static void filter_kemari_listen_one(NICState *nic, void *opaque)
{
    bool *listen = opaque;

    for (int i = 0; i < nic->conf->peers.queues; i++) {
        NetClientState *netdev = qemu_get_subqueue(nic, i)->peer;

        if (netdev && netdev->info->poll) {
            netdev->info->poll(netdev, *listen);
        }
    }
}

void filter_kemari_listen(bool listen)
{
    qemu_foreach_nic(filter_kemari_listen_one, &listen);
}

void filter_kemari_remove(void)
{
    FilterKemariState *s, *tmp;

    QTAILQ_FOREACH_SAFE(s, &filters, next, tmp) {
        filter_kemari_flush(s, UINT64_MAX, true);
        object_unparent(OBJECT(s));
    }
}

static bool is_worth_saving(const HeldPacket *packet)
{
    static int64_t empty_us; /* The bucket has been filling since then. */
    int64_t now_us, until_us;

    if (packet->size < BULK_PACKET_BYTES) {
        return true;
    }
    now_us = g_get_monotonic_time();
    until_us = MAX(empty_us, now_us - BULK_BURST_BYTES / BULK_BYTES_PER_US) +
               packet->size / BULK_BYTES_PER_US;
    if (until_us > now_us) {
        return false;
    }
    empty_us = until_us;
    return true;
}

void filter_kemari_save(GByteArray *to, size_t max)
{
    FilterKemariState *s;
    HeldPacket *packet;

    QTAILQ_FOREACH(s, &filters, next) {
        const char *name = NETFILTER(s)->netdev_id;

        QTAILQ_FOREACH(packet, &s->held, next) {
            SavedPacket head = {
                .size = cpu_to_be32(packet->size),
                .flags = cpu_to_be32(packet->flags),
                .name_len = strlen(name),
            };

            if (!is_worth_saving(packet)) {
                continue;
            }
            /* Stop if the name overflows its 8-bit length, or @to is full. */
            if (head.name_len != strlen(name) ||
                to->len + sizeof(head) + head.name_len + packet->size > max) {
                return;
            }
            g_byte_array_append(to, (uint8_t *)&head, sizeof(head));
            g_byte_array_append(to, (uint8_t *)name, head.name_len);
            g_byte_array_append(to, packet->data, packet->size);
        }
    }
}

/*
 * Parses the first packet of @data into @head.  Returns the start of the next
 * packet, or NULL if @data is malformed.
 */
static const uint8_t *parse_saved_packet(const uint8_t *data, size_t len,
                                         SavedPacket *head)
{
    if (len < sizeof(*head)) {
        return NULL;
    }
    memcpy(head, data, sizeof(*head));
    head->size = be32_to_cpu(head->size);
    head->flags = be32_to_cpu(head->flags);
    len -= sizeof(*head);
    /*
     * The name and the payload must lie within @data.  Also reject an oversized
     * packet, unknown flags, and a NUL in the name.
     */
    if (head->name_len > len || head->size > len - head->name_len ||
        head->size > NET_BUFSIZE || head->flags & ~QEMU_NET_PACKET_FLAG_RAW ||
        memchr(data + sizeof(*head), 0, head->name_len)) {
        return NULL;
    }
    return data + sizeof(*head) + head->name_len + head->size;
}

bool filter_kemari_check(const uint8_t *data, size_t len)
{
    const uint8_t *end = data + len;
    SavedPacket head;

    while (data && data < end) {
        data = parse_saved_packet(data, end - data, &head);
    }
    return data == end;
}

void filter_kemari_resend(const uint8_t *data, size_t len)
{
    const uint8_t *end = data + len, *next;
    SavedPacket head;

    for (; data < end; data = next) {
        g_autofree char *name = NULL;
        NetClientState *netdev;

        next = parse_saved_packet(data, end - data, &head);
        if (!next) {
            return; /* filter_kemari_check() rejects such data. */
        }
        name = g_strndup((char *)data + sizeof(head), head.name_len);
        netdev = qemu_find_netdev(name);
        if (!netdev || !netdev->peer) {
            continue; /* Both sides should have the same backends. */
        }
        trace_filter_kemari_resend(name, head.size);
        if (head.flags & QEMU_NET_PACKET_FLAG_RAW) {
            qemu_send_packet_raw(netdev->peer, next - head.size, head.size);
        } else {
            qemu_send_packet(netdev->peer, next - head.size, head.size);
        }
    }
}

unsigned filter_kemari_held(void)
{
    FilterKemariState *s;
    unsigned n = 0;

    QTAILQ_FOREACH(s, &filters, next) {
        n += s->n_held;
    }
    return n;
}

uint64_t filter_kemari_dropped(void)
{
    return dropped;
}

/* The signature of class_init changed after QEMU 10.0. */
#if QEMU_VERSION_MAJOR == 10 && QEMU_VERSION_MINOR == 0
typedef void KemariClassData;
#else
typedef const void KemariClassData;
#endif

static void filter_kemari_class_init(ObjectClass *oc, KemariClassData *data)
{
    NetFilterClass *nfc = NETFILTER_CLASS(oc);
    UserCreatableClass *ucc = USER_CREATABLE_CLASS(oc);

    ucc->can_be_deleted = filter_kemari_can_be_deleted;
    nfc->setup = filter_kemari_setup;
    nfc->cleanup = filter_kemari_cleanup;
    nfc->may_change = filter_kemari_may_change;
    nfc->receive_iov = filter_kemari_receive_iov;
    nfc->per_queue = true;
}

static const TypeInfo filter_kemari_info = {
    .name = TYPE_FILTER_KEMARI,
    .parent = TYPE_NETFILTER,
    .class_init = filter_kemari_class_init,
    .instance_size = sizeof(FilterKemariState),
};

static void filter_kemari_register_types(void)
{
    type_register_static(&filter_kemari_info);
}

type_init(filter_kemari_register_types);
