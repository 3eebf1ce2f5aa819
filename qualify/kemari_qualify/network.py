# SPDX-License-Identifier: GPL-2.0-or-later
"""Connects a private network namespace to the guests' bridge, for the client.

The host gets no address and no route. The namespace belongs to a thread, so the
kernel removes it and its bridge port even if this process is killed.
"""

import ctypes
import ipaddress
import os
import random
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import Failure, arp
from .cluster import run

CLONE_NEWNET = 0x40000000
# RFC 2544 reserves these addresses for benchmarks.
ADDRESSES = ipaddress.ip_network("198.18.0.0/15")
PORT = 7000


def random_mac(prefix):
    return ":".join([prefix, random.randbytes(4).hex(":")])


def is_used(bridge, address):
    with arp.Probe(bridge, address) as probe:
        return probe.is_answered(1)


def free_addresses(bridge):
    for _ in range(5):
        subnet = random.randrange(0, ADDRESSES.num_addresses, 4)
        pair = str(ADDRESSES[subnet + 1]), str(ADDRESSES[subnet + 2])
        if not any(is_used(bridge, address) for address in pair):
            return pair
    raise Failure(f"{ADDRESSES} is in use on {bridge}; select another --bridge")


class Network:
    def __init__(self, bridge):
        self.bridge = bridge
        self.guest, self._client = free_addresses(bridge)
        self.guest_mac = random_mac("52:4b")
        self._port = f"kmrq{os.getpid()}"
        self._thread = ThreadPoolExecutor(max_workers=1)

    def call(self, function, *arguments, **options):
        """Calls a function in the namespace, to make a socket or a process."""
        return self._thread.submit(function, *arguments, **options).result()

    def __enter__(self):
        if self.call(ctypes.CDLL(None).unshare, CLONE_NEWNET) != 0:
            raise Failure("cannot create a network namespace")
        # A bridge takes the lowest MTU and MAC address of its ports.
        mtu = int(Path("/sys/class/net", self.bridge, "mtu").read_text())
        self.call(run, "ip", "-batch", "-", text=(
            f"link add client type veth peer name {self._port} mtu {mtu} "
            f"address {random_mac('fe:ff')} netns {os.getpid()}\n"
            f"address add {self._client}/30 dev client\n"
            "link set client up\n"))
        run("ip", "link", "set", self._port, "master", self.bridge, "up")
        return self

    def __exit__(self, *_):
        run("ip", "link", "delete", self._port, check=False)
        self._thread.shutdown()
