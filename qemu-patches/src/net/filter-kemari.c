/*
 * Network tap of a VM that is protected by Kemari
 *
 * A packet that the guest sends is shown to the world only when the checkpoint
 * that covers it has been acknowledged.  It sits on the network backends, so
 * it does not matter what kind of NIC the guest has.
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

/* As much as the queues of the network layer hold. */
#define FILTER_KEMARI_MAX_PACKETS 10000
/* A packet may have 64 KiB: that many of those would be too much memory. */
#define FILTER_KEMARI_MAX_BYTES (32 * MiB)

OBJECT_DECLARE_SIMPLE_TYPE(FilterKemariState, FILTER_KEMARI)

/* A packet that was saved; the name of its backend and its bytes follow. */
typedef struct QEMU_PACKED SavedPacket {
    uint32_t size;
    uint32_t flags;
    uint8_t name_len;
} SavedPacket;

typedef struct HeldPacket {
    QTAILQ_ENTRY(HeldPacket) next;
    NetClientState *sender;
    uint64_t epoch;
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

/* All protected by BQL */
static QTAILQ_HEAD(, FilterKemariState) taps =
    QTAILQ_HEAD_INITIALIZER(taps);
static FilterKemariHeldFunc *held_cb;
static uint64_t current_epoch;
static uint64_t dropped;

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
    held_cb();
    /* Taken: to the sender it is gone.  Zero would mean that it was not. */
    return MAX(size, 1);
}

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
                /* slirp may have a new socket, which nobody polls yet */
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
        error_setg(errp, "only the protection of a VM makes a "
                   TYPE_FILTER_KEMARI);
        return;
    }
    QTAILQ_INIT(&s->held);
    QTAILQ_INSERT_TAIL(&taps, s, next);
}

static void filter_kemari_cleanup(NetFilterState *nf)
{
    FilterKemariState *s = FILTER_KEMARI(nf);

    if (!QTAILQ_IN_USE(s, next)) {
        return; /* was never set up */
    }
    /* What nobody released must not get out, not even at the end. */
    filter_kemari_flush(s, UINT64_MAX, false);
    QTAILQ_REMOVE(&taps, s, next);
}

/*
 * Held packets belong to the protection: with a tap that is gone or is not
 * asked, they would be lost, and later ones be seen before their checkpoint.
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
         * One that found the backend full is neither in the guest's queue nor
         * in ours.  A VM that stops drops it, too.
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

    QTAILQ_FOREACH(s, &taps, next) {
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

    QTAILQ_FOREACH_SAFE(s, &taps, next, tmp) {
        filter_kemari_flush(s, UINT64_MAX, true);
        object_unparent(OBJECT(s));
    }
}

void filter_kemari_save(GByteArray *to, size_t max)
{
    FilterKemariState *s;
    HeldPacket *packet;

    QTAILQ_FOREACH(s, &taps, next) {
        const char *name = NETFILTER(s)->netdev_id;

        QTAILQ_FOREACH(packet, &s->held, next) {
            SavedPacket head = {
                .size = cpu_to_be32(packet->size),
                .flags = cpu_to_be32(packet->flags),
                .name_len = strlen(name),
            };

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

/* The first packet of @data, and what is behind it; NULL: malformed. */
static const uint8_t *next_saved(const uint8_t *data, size_t len,
                                 SavedPacket *head)
{
    if (len < sizeof(*head)) {
        return NULL;
    }
    memcpy(head, data, sizeof(*head));
    head->size = be32_to_cpu(head->size);
    head->flags = be32_to_cpu(head->flags);
    len -= sizeof(*head);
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
        data = next_saved(data, end - data, &head);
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

        next = next_saved(data, end - data, &head);
        if (!next) {
            return; /* filter_kemari_check() was not asked */
        }
        name = g_strndup((char *)data + sizeof(head), head.name_len);
        netdev = qemu_find_netdev(name);
        if (!netdev || !netdev->peer) {
            continue; /* the two sides are of one configuration */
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

    QTAILQ_FOREACH(s, &taps, next) {
        n += s->n_held;
    }
    return n;
}

uint64_t filter_kemari_dropped(void)
{
    return dropped;
}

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
