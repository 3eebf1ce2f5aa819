/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Inspects Linux bridges, and sends probes through them. */
#include "hypervisor/bridge.h"

#include <arpa/inet.h>
#include <endian.h>
#include <errno.h>
#include <linux/if_bridge.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <net/if.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "common/file.h"
#include "hypervisor/macvtap.h"

#define DEPTH_MAX 4 /* of stacked devices, such as a VLAN on a bond */
#define OVS_MASTER "ovs-system" /* of all ports of Open vSwitch in the kernel */

struct kmr_bridge_scan {
    const char *net_dir;
    GHashTable *bridges; /* name -> struct kmr_nic without its id */
};

/* Returns -1 if the device has no such attribute. */
static long read_number(const char *net_dir, const char *device,
                        const char *attribute)
{
    char text[32];

    return kmr_file_line(text, sizeof(text), "%s/%s/%s", net_dir, device,
                         attribute)
               ? strtol(text, NULL, 0)
               : -1;
}

static bool read_mac(const char *net_dir, const char *device, uint8_t *ret_mac)
{
    char text[32];

    return kmr_file_line(text, sizeof(text), "%s/%s/address", net_dir,
                         device) &&
           sscanf(text, "%hhx:%hhx:%hhx:%hhx:%hhx:%hhx", &ret_mac[0],
                  &ret_mac[1], &ret_mac[2], &ret_mac[3], &ret_mac[4],
                  &ret_mac[5]) == KMR_MAC_BYTES;
}

/* Returns true if the device is a physical NIC, or is stacked on one. */
static bool is_physical(const char *net_dir, const char *device, unsigned depth)
{
    g_auto(GStrv) files = kmr_file_list("%s/%s", net_dir, device);

    for (char **file = files; *file; file++) {
        if (strcmp(*file, "device") == 0 ||
            (depth < DEPTH_MAX && g_str_has_prefix(*file, "lower_") &&
             is_physical(net_dir, *file + strlen("lower_"), depth + 1))) {
            return true;
        }
    }
    return false;
}

/* The kernel disables a port if it has no carrier or its bridge is down. */
static enum kmr_link port_link(const char *net_dir, const char *port)
{
    long state = read_number(net_dir, port, "brport/state");

    if (state == BR_STATE_FORWARDING) {
        return KMR_LINK_UP;
    }
    return state > BR_STATE_DISABLED ? KMR_LINK_BLOCKED : KMR_LINK_DOWN;
}

/* Returns the best state among the bridge's uplinks. If it has a physical port,
 * virtual ports are ignored: they probably lead to containers. */
static enum kmr_link best_uplink(const char *net_dir, const char *bridge)
{
    g_auto(GStrv) ports = kmr_file_list("%s/%s/brif", net_dir, bridge);
    enum kmr_link physical = KMR_LINK_NO_UPLINK, any = KMR_LINK_NO_UPLINK;

    for (char **port = ports; *port; port++) {
        enum kmr_link link;

        /* Skip TAP devices, and ports that have just been removed. */
        if (read_number(net_dir, *port, "tun_flags") >= 0 ||
            read_number(net_dir, *port, "brport/state") < 0) {
            continue;
        }
        link = port_link(net_dir, *port);
        /* A higher value is a better state. */
        any = MAX(any, link);
        if (is_physical(net_dir, *port, 0)) {
            physical = MAX(physical, link);
        }
    }
    return physical != KMR_LINK_NO_UPLINK ? physical : any;
}

/* Returns the state of a bridge, which is read only once per scan. */
static const struct kmr_nic *find_bridge(struct kmr_bridge_scan *scan,
                                         const char *name)
{
    struct kmr_nic *nic = g_hash_table_lookup(scan->bridges, name);

    if (nic) {
        return nic;
    }
    nic = g_new0(struct kmr_nic, 1);
    g_strlcpy(nic->bridge, name, sizeof(nic->bridge));
    nic->link = (uint8_t)best_uplink(scan->net_dir, name);
    /*
     * With VLAN filtering, a probe would not travel in the guest's VLAN. The
     * address then stays zero.
     */
    if (read_number(scan->net_dir, name, "bridge/vlan_filtering") <= 0) {
        read_mac(scan->net_dir, name, nic->bridge_mac);
    }
    g_hash_table_replace(scan->bridges, nic->bridge, nic);
    return nic;
}

struct kmr_bridge_scan *kmr_bridge_scan_new(const char *net_dir)
{
    struct kmr_bridge_scan *scan = g_new(struct kmr_bridge_scan, 1);

    scan->net_dir = net_dir;
    scan->bridges =
        g_hash_table_new_full(g_str_hash, g_str_equal, NULL, g_free);
    return scan;
}

void kmr_bridge_scan_free(struct kmr_bridge_scan *scan)
{
    g_hash_table_destroy(scan->bridges);
    g_free(scan);
}

/* With macTableManager='libvirt', only libvirt's resume adds that entry. */
static bool needs_fdb_entry(const char *net_dir, const char *port)
{
    return read_number(net_dir, port, "brport/learning") == 0 &&
           read_number(net_dir, port, "brport/unicast_flood") == 0;
}

/*
 * A standby's macvtap device is down, so probes use the lower device. In
 * passthrough mode, that has the guest's address, which a probe must not use.
 */
static void read_uplink_mac(const char *net_dir,
                            const struct kmr_macvtap *macvtap, uint8_t *ret_mac)
{
    uint8_t guest[KMR_MAC_BYTES], uplink[KMR_MAC_BYTES];

    if (macvtap->uplink[0] && read_mac(net_dir, macvtap->name, guest) &&
        read_mac(net_dir, macvtap->uplink, uplink) &&
        memcmp(guest, uplink, KMR_MAC_BYTES) != 0) {
        memcpy(ret_mac, uplink, KMR_MAC_BYTES);
    }
}

int kmr_bridge_inspect(struct kmr_bridge_scan *scan, const char *tap,
                       bool has_guest, struct kmr_nic *ret_nic)
{
    g_autofree char *path =
        g_strdup_printf("%s/%s/brport/bridge", scan->net_dir, tap);
    g_autofree char *bridge = g_file_read_link(path, NULL);
    struct kmr_nic nic = { .link = KMR_LINK_NO_BRIDGE };
    struct kmr_macvtap macvtap;

    if (bridge) {
        nic = *find_bridge(scan, basename(bridge));
        /* The guest's own port must forward, too. STP blocks it at first. */
        if (nic.link == KMR_LINK_UP &&
            (port_link(scan->net_dir, tap) != KMR_LINK_UP ||
             (!has_guest && needs_fdb_entry(scan->net_dir, tap)))) {
            nic.link = KMR_LINK_BLOCKED;
        }
    } else if (kmr_macvtap_read(scan->net_dir, tap, &macvtap)) {
        nic.link = macvtap.uplink_up && (macvtap.up || !has_guest)
                       ? KMR_LINK_UP
                       : KMR_LINK_DOWN;
        read_uplink_mac(scan->net_dir, &macvtap, nic.bridge_mac);
    }
    if (!bridge &&
        read_number(scan->net_dir, tap, "upper_" OVS_MASTER "/ifindex") > 0) {
        strcpy(nic.bridge, OVS_MASTER);
    }
    if (!read_mac(scan->net_dir, tap, nic.id)) {
        return -ENODEV;
    }
    *ret_nic = nic;
    return 0;
}

bool kmr_bridge_uplinks_are_down(const char *net_dir, char *const *ports)
{
    enum kmr_link physical = KMR_LINK_NO_UPLINK, any = KMR_LINK_NO_UPLINK;

    for (; ports && *ports; ports++) {
        enum kmr_link link;
        char state[32];

        /* libvirt's ports outlive their TAP devices, as after a power cut. */
        if (g_str_has_prefix(*ports, "vnet") ||
            read_number(net_dir, *ports, "tun_flags") >= 0) {
            continue;
        }
        if (!kmr_file_line(state, sizeof(state), "%s/%s/operstate", net_dir,
                           *ports)) {
            return false;
        }
        link = g_str_has_suffix(state, "down") ? KMR_LINK_DOWN : KMR_LINK_UP;
        any = MAX(any, link);
        if (is_physical(net_dir, *ports, 0)) {
            physical = MAX(physical, link);
        }
    }
    return (physical != KMR_LINK_NO_UPLINK ? physical : any) == KMR_LINK_DOWN;
}

/*
 * A probe has IEEE 802's first local experimental EtherType. Its payload is
 * "KMRP", the two tokens and the sequence number (each u64, big-endian), and
 * the id of the NIC.
 */
#define MAGIC "KMRP"
#define NUMBERS_AT 4
#define NIC_AT (NUMBERS_AT + 3 * 8)
#define PROBE_BYTES (NIC_AT + KMR_MAC_BYTES)
#define QUEUE_BYTES (4 << 20) /* the probes of 256 guests for over 10 s */

int kmr_bridge_probe_open(void)
{
    int fd = socket(AF_PACKET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK,
                    htons(KMR_BRIDGE_PROBE_TYPE));
    int bytes = QUEUE_BYTES;

    if (fd < 0) {
        return -errno;
    }
    setsockopt(fd, SOL_SOCKET, SO_RCVBUFFORCE, &bytes, sizeof(bytes));
    setsockopt(fd, SOL_SOCKET, SO_SNDBUFFORCE, &bytes, sizeof(bytes));
    return fd;
}

void kmr_bridge_probe_format(const uint8_t from[KMR_MAC_BYTES],
                             const uint8_t to[KMR_MAC_BYTES],
                             const struct kmr_network_probe *probe,
                             uint8_t ret_frame[ETH_ZLEN])
{
    uint64_t numbers[3] = { htobe64(probe->from_token),
                            htobe64(probe->to_token),
                            htobe64(probe->sequence) };
    struct ethhdr header = { .h_proto = htons(KMR_BRIDGE_PROBE_TYPE) };
    uint8_t payload[ETH_ZLEN - ETH_HLEN] = MAGIC;

    memcpy(header.h_dest, to, KMR_MAC_BYTES);
    memcpy(header.h_source, from, KMR_MAC_BYTES);
    memcpy(payload + NUMBERS_AT, numbers, sizeof(numbers));
    memcpy(payload + NIC_AT, probe->nic, KMR_MAC_BYTES);
    memcpy(mempcpy(ret_frame, &header, ETH_HLEN), payload, sizeof(payload));
}

void kmr_bridge_probe_send(int fd, const char *bridge,
                           const uint8_t frame[ETH_ZLEN])
{
    struct sockaddr_ll address = {
        .sll_family = AF_PACKET,
        .sll_protocol = htons(KMR_BRIDGE_PROBE_TYPE),
        .sll_ifindex = (int)read_number(KMR_SYS_NET, bridge, "ifindex"),
        .sll_halen = KMR_MAC_BYTES,
    };

    memcpy(address.sll_addr, frame, KMR_MAC_BYTES);
    sendto(fd, frame + ETH_HLEN, ETH_ZLEN - ETH_HLEN, 0,
           (struct sockaddr *)&address, sizeof(address));
}

int kmr_bridge_probe_receive(int fd, struct kmr_network_probe *ret_probe)
{
    struct sockaddr_ll address = { .sll_family = AF_PACKET };
    socklen_t size = sizeof(address);
    uint8_t payload[PROBE_BYTES];
    uint64_t numbers[3];
    ssize_t len = recvfrom(fd, payload, sizeof(payload), 0,
                           (struct sockaddr *)&address, &size);

    if (len < 0) {
        return -errno;
    }
    if (len != PROBE_BYTES ||
        (address.sll_pkttype != PACKET_HOST &&
         address.sll_pkttype != PACKET_OUTGOING) ||
        memcmp(payload, MAGIC, NUMBERS_AT) != 0) {
        return -EBADMSG;
    }
    memcpy(numbers, payload + NUMBERS_AT, sizeof(numbers));
    ret_probe->from_token = be64toh(numbers[0]);
    ret_probe->to_token = be64toh(numbers[1]);
    ret_probe->sequence = be64toh(numbers[2]);
    memcpy(ret_probe->nic, payload + NIC_AT, KMR_MAC_BYTES);
    ret_probe->bridge[0] = '\0';
    if_indextoname((unsigned)address.sll_ifindex, ret_probe->bridge);
    return 0;
}
