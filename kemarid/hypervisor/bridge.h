/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_BRIDGE_H
#define KMR_HYPERVISOR_BRIDGE_H

/*
 * The Linux bridges that guests are attached to: the state of their ports, and
 * probe frames from one node's bridge to another's. Nothing here blocks: only
 * attributes are read that the kernel shows without its RTNL lock.
 *
 * kemarid uses both to check that a guest would still reach its network after a
 * failover. The nodes of a VM's primary and standby send each other probes,
 * whose tokens identify that exchange. core/network.h evaluates the results.
 */

#include <linux/if_ether.h>

#include "core/network.h"

#define KMR_SYS_NET "/sys/class/net"
#define KMR_BRIDGE_PROBE_TYPE ETH_P_802_EX1

/*
 * Caches each bridge's state, so that many guests cost one walk of its ports.
 */
struct kmr_bridge_scan;

/* Starts a scan. `net_dir` is KMR_SYS_NET except in tests, and must outlive the
 * scan. Free the result with kmr_bridge_scan_free(). */
struct kmr_bridge_scan *kmr_bridge_scan_new(const char *net_dir);
void kmr_bridge_scan_free(struct kmr_bridge_scan *scan);

/*
 * Describes the path from the TAP or macvtap device `tap` to the wire.
 * `has_guest` is true if the guest runs on this node. Returns 0, or -ENODEV if
 * there is no such device.
 */
int kmr_bridge_inspect(struct kmr_bridge_scan *scan, const char *tap,
                       bool has_guest, struct kmr_nic *ret_nic);

/*
 * Judges an Open vSwitch bridge by its `ports` (ovs.h). One that is no network
 * device, such as a patch port or a tunnel, counts as an uplink that works.
 */
bool kmr_bridge_uplinks_are_down(const char *net_dir, char *const *ports);

/* Returns a socket for the probes of all bridges, or -errno (-EPERM without
 * CAP_NET_RAW). */
int kmr_bridge_probe_open(void);

/* Builds the Ethernet frame of a probe. */
void kmr_bridge_probe_format(const uint8_t from[KMR_MAC_BYTES],
                             const uint8_t to[KMR_MAC_BYTES],
                             const struct kmr_network_probe *probe,
                             uint8_t ret_frame[ETH_ZLEN]);

/* Sends a unicast frame from the own address of a bridge or a macvtap's lower
 * device, never from the guest's. A probe that can't be sent is simply lost. */
void kmr_bridge_probe_send(int fd, const char *bridge,
                           const uint8_t frame[ETH_ZLEN]);

/* Reads one frame, also from kmr_taps_capture(). Returns 0, -EBADMSG if it is
 * no probe for this host, or another -errno (-EAGAIN: none is left). */
int kmr_bridge_probe_receive(int fd, struct kmr_network_probe *ret_probe);

#endif
