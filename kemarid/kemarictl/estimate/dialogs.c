/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads the headers of a guest's packets; see dialogs.h. */
#include "kemarictl/estimate/dialogs.h"

#include <net/ethernet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>

#define BURST_S 100e-6 /* The engine takes about this long to freeze. */

#define VLAN_BYTES 4
#define IPV4_BYTES 20
#define IPV4_ADDRESSES 12
#define IPV6_BYTES 40
#define IPV6_ADDRESSES 8
#define TCP_BYTES 20
#define PORTS_BYTES 4

struct flow {
    bool asked;    /* The peer has spoken last. */
    double turn_s; /* when the guest has last answered, or 0 */
};

/* Hashes two fields of `bytes` each, whichever of them comes first. */
static uint32_t hash_pair(const uint8_t *data, size_t bytes)
{
    uint32_t first = 0, second = 0;

    for (size_t i = 0; i < bytes; i++) {
        first = first * 257 + data[i];
        second = second * 257 + data[bytes + i];
    }
    return MIN(first, second) * 65599 + MAX(first, second);
}

/* Gets the packet's flow. Returns false unless the packet says something. */
static bool parse(const struct kmr_ctl_dialogs_packet *packet,
                  uint32_t *ret_key)
{
    const uint8_t *data = packet->data;
    uint16_t type = packet->protocol;
    size_t at = 0, size = packet->captured, end;
    uint8_t protocol;
    uint32_t key;

    if (type == ETHERTYPE_VLAN && size >= VLAN_BYTES) {
        type = (uint16_t)(data[2] << 8 | data[3]);
        at = VLAN_BYTES;
    }
    /* A length of 0 stands for an offloaded packet of more than 64 KiB. */
    if (type == ETHERTYPE_IP && size >= at + IPV4_BYTES) {
        end = (size_t)(data[at + 2] << 8 | data[at + 3]);
        end = end ? at + end : packet->bytes;
        protocol = data[at + 9];
        key = hash_pair(data + at + IPV4_ADDRESSES, sizeof(struct in_addr));
        at += (size_t)(data[at] & 0xf) * 4;
    } else if (type == ETHERTYPE_IPV6 && size >= at + IPV6_BYTES) {
        end = packet->bytes;
        protocol = data[at + 6];
        key = hash_pair(data + at + IPV6_ADDRESSES, sizeof(struct in6_addr));
        at += IPV6_BYTES;
    } else {
        return false;
    }
    if ((protocol == IPPROTO_TCP || protocol == IPPROTO_UDP) &&
        size >= at + PORTS_BYTES) {
        key = key * 31 + hash_pair(data + at, PORTS_BYTES / 2);
    }
    *ret_key = key;
    /* Nobody waits for a bare acknowledgment. */
    return protocol != IPPROTO_TCP || size < at + TCP_BYTES ||
           data[at + 13] & TH_SYN ||
           end > at + (size_t)(data[at + 12] >> 4) * 4;
}

void kmr_ctl_dialogs_add(struct kmr_ctl_dialogs *dialogs,
                         const struct kmr_ctl_dialogs_packet *packet)
{
    uint32_t key;

    if (packet->from_guest && packet->time_s > dialogs->burst_s + BURST_S) {
        dialogs->bursts++;
        dialogs->burst_s = packet->time_s;
    }
    if (!parse(packet, &key)) {
        return;
    }
    if (!dialogs->flows) {
        dialogs->flows = g_hash_table_new_full(NULL, NULL, NULL, g_free);
    }
    struct flow *flow =
        g_hash_table_lookup(dialogs->flows, GUINT_TO_POINTER(key));

    if (!flow) {
        flow = g_new0(struct flow, 1);
        g_hash_table_insert(dialogs->flows, GUINT_TO_POINTER(key), flow);
    }
    if (packet->from_guest && flow->asked) {
        if (flow->turn_s > 0) {
            dialogs->turns++;
            dialogs->gaps_s += MAX(packet->time_s - flow->turn_s, 0);
        }
        flow->turn_s = packet->time_s;
    }
    flow->asked = !packet->from_guest;
}

void kmr_ctl_dialogs_finish(struct kmr_ctl_dialogs *dialogs, double window_s,
                            struct kmr_ctl_cost_sample *sample)
{
    if (window_s > 0) {
        sample->bursts_per_s += dialogs->bursts / window_s;
        sample->turns_per_s += dialogs->turns / window_s;
        sample->dialogs += dialogs->gaps_s / window_s;
    }
    g_clear_pointer(&dialogs->flows, g_hash_table_destroy);
}
