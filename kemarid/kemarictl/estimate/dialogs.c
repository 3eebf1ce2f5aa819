/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads the headers of a guest's packets; see dialogs.h. */
#include "kemarictl/estimate/dialogs.h"

#include <net/ethernet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>

#define BURST_S 100e-6 /* The engine takes about this long to freeze. */

/* These are the sizes of headers, and the offsets of their fields. */
#define VLAN_BYTES 4
#define VLAN_TYPE 2
#define IPV4_BYTES 20
#define IPV4_LENGTH 2
#define IPV4_PROTOCOL 9
#define IPV4_ADDRESSES 12
#define IPV6_BYTES 40
#define IPV6_NEXT_HEADER 6
#define IPV6_ADDRESSES 8
#define TCP_BYTES 20
#define TCP_DATA_OFFSET 12
#define TCP_FLAGS 13
#define PORTS_BYTES 4

/* What an IP header says about its payload. */
struct payload {
    size_t start, end; /* offsets in the packet */
    uint8_t protocol;
    uint32_t hosts; /* a hash of both addresses */
};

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

static uint16_t read_be16(const uint8_t *data)
{
    return (uint16_t)(data[0] << 8 | data[1]);
}

/* Returns false unless a whole IP header was captured. */
static bool parse_ip(const struct kmr_ctl_dialogs_packet *packet,
                     struct payload *ret_payload)
{
    uint16_t type = packet->protocol;
    size_t at = 0;

    if (type == ETHERTYPE_VLAN && packet->captured >= VLAN_BYTES) {
        type = read_be16(packet->data + VLAN_TYPE);
        at = VLAN_BYTES;
    }
    const uint8_t *ip = packet->data + at;

    if (type == ETHERTYPE_IP && packet->captured >= at + IPV4_BYTES) {
        size_t length = read_be16(ip + IPV4_LENGTH);

        *ret_payload = (struct payload){
            .start = at + (size_t)(ip[0] & 0xf) * 4,
            /* An offloaded packet of more than 64 KiB has the length 0. */
            .end = length ? at + length : packet->bytes,
            .protocol = ip[IPV4_PROTOCOL],
            .hosts = hash_pair(ip + IPV4_ADDRESSES, sizeof(struct in_addr)),
        };
        return true;
    }
    if (type == ETHERTYPE_IPV6 && packet->captured >= at + IPV6_BYTES) {
        *ret_payload = (struct payload){
            .start = at + IPV6_BYTES,
            .end = packet->bytes,
            .protocol = ip[IPV6_NEXT_HEADER],
            .hosts = hash_pair(ip + IPV6_ADDRESSES, sizeof(struct in6_addr)),
        };
        return true;
    }
    return false;
}

static bool is_bare_ack(const struct kmr_ctl_dialogs_packet *packet,
                        const struct payload *payload)
{
    if (payload->protocol != IPPROTO_TCP ||
        packet->captured < payload->start + TCP_BYTES) {
        return false;
    }
    const uint8_t *tcp = packet->data + payload->start;
    size_t header_bytes = (size_t)(tcp[TCP_DATA_OFFSET] >> 4) * 4;

    return !(tcp[TCP_FLAGS] & TH_SYN) &&
           payload->end <= payload->start + header_bytes;
}

/* Returns the same key for both directions of a flow. */
static uint32_t flow_key(const struct kmr_ctl_dialogs_packet *packet,
                         const struct payload *payload)
{
    bool has_ports =
        payload->protocol == IPPROTO_TCP || payload->protocol == IPPROTO_UDP;

    if (!has_ports || packet->captured < payload->start + PORTS_BYTES) {
        return payload->hosts;
    }
    return payload->hosts * 31 +
           hash_pair(packet->data + payload->start, PORTS_BYTES / 2);
}

void kmr_ctl_dialogs_add(struct kmr_ctl_dialogs *dialogs,
                         const struct kmr_ctl_dialogs_packet *packet)
{
    struct payload payload;

    if (packet->from_guest && packet->time_s > dialogs->burst_s + BURST_S) {
        dialogs->bursts++;
        dialogs->burst_s = packet->time_s;
    }
    /* Nobody waits for a bare acknowledgment. */
    if (!parse_ip(packet, &payload) || is_bare_ack(packet, &payload)) {
        return;
    }
    if (!dialogs->flows) {
        dialogs->flows = g_hash_table_new_full(NULL, NULL, NULL, g_free);
    }
    uint32_t key = flow_key(packet, &payload);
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
        /* A dialog that lasts for the whole window has gaps of that length. */
        sample->dialogs += dialogs->gaps_s / window_s;
    }
    g_clear_pointer(&dialogs->flows, g_hash_table_destroy);
}
