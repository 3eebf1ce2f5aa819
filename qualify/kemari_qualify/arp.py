# SPDX-License-Identifier: GPL-2.0-or-later
"""Sends ARP probes (RFC 5227), which need no IP address on the bridge."""

import select
import socket
import struct
import time

ETH_P_ARP = 0x0806
HEADER = struct.pack("!HHBB", 1, 0x0800, 6, 4)  # IPv4 over Ethernet
REQUEST, REPLY = b"\0\1", b"\0\2"


class Probe(socket.socket):
    """Asks for an address once. It sees no frame that has arrived before."""

    def __init__(self, bridge, address, mac="ff:ff:ff:ff:ff:ff"):
        super().__init__(socket.AF_PACKET, socket.SOCK_DGRAM)
        self.bind((bridge, ETH_P_ARP))
        self._address = socket.inet_aton(address)
        own_mac = self.getsockname()[4]
        self.sendto(
            HEADER + REQUEST + own_mac + bytes(10) + self._address,
            (bridge, ETH_P_ARP, 0, 0, bytes.fromhex(mac.replace(":", ""))))

    def is_answered(self, timeout_s):
        deadline = time.monotonic() + timeout_s
        while ((left := deadline - time.monotonic()) > 0
               and select.select([self], [], [], left)[0]):
            packet = self.recv(28)
            # Only the reply to a probe has the target address 0.0.0.0.
            if (packet[:8] == HEADER + REPLY and packet[14:18] == self._address
                    and packet[24:28] == bytes(4)):
                return True
        return False
