# SPDX-License-Identifier: GPL-2.0-or-later
"""The network between a guest and its clients."""

import contextlib
import ctypes
import itertools
import os
import select
import socket
import struct
import subprocess
import time
from pathlib import Path

# Each NIC of the guest has a bridge and a subnet.
GUEST_IPS = "10.77.4.50", "10.77.5.50"
CLIENT_IPS = "10.77.4.200", "10.77.5.200"
GUEST_IP, CLIENT_IP = GUEST_IPS[0], CLIENT_IPS[0]
WORKLOAD_PORT = 7000
CLONE_NEWNET = 0x40000000
ECHO_REPLY, ECHO_REQUEST = 0, 8


def ip(*commands):
    """Runs commands of ip(8)."""
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True,
                   check=True)


def call_libc(name, *arguments):
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments) != 0:
        error = ctypes.get_errno()
        raise OSError(error, f"{name}: {os.strerror(error)}")


@contextlib.contextmanager
def namespace(pid=None):
    """Moves this thread and its future children to another network namespace.

    It is that of the process `pid`, or else a new one.
    """
    with open("/proc/thread-self/ns/net") as original:
        if pid:
            with open(f"/proc/{pid}/ns/net") as other:
                call_libc("setns", other.fileno(), CLONE_NEWNET)
        else:
            call_libc("unshare", CLONE_NEWNET)
        try:
            ip("link set lo up")
            yield
        finally:
            call_libc("setns", original.fileno(), CLONE_NEWNET)


def tap_name(nic, side):
    return f"tap{2 * nic + side}"


def add_bridge(nic, multi_queue=False, default_tcp=False):
    """Adds the bridge for NIC number `nic`, with a TAP device for each side."""
    bridge, address = f"br{nic}", CLIENT_IPS[nic]
    Path("/proc/sys/net/ipv6/conf/default/disable_ipv6").write_text("1")
    commands = [
        f"link add {bridge} type bridge forward_delay 0 mcast_snooping 0",
        f"address add {address}/24 dev {bridge}"]
    for tap in tap_name(nic, 0), tap_name(nic, 1):
        commands += [f"tuntap add {tap} mode tap{' multi_queue' * multi_queue}",
                     f"link set {tap} master {bridge} up"]
    commands.append(f"link set {bridge} up")
    if not default_tcp:
        # The guest does the same. By default, a lost segment costs 200 ms.
        commands.append(f"route change {address.rpartition('.')[0]}.0/24 "
                        f"dev {bridge} src {address} rto_min 20ms")
    ip(*commands)


def limit_stream(mbit):
    """Limits the rate of the loopback device, which only the stream uses."""
    subprocess.run(["tc", "qdisc", "replace", "dev", "lo", "root", "tbf",
                    "rate", f"{mbit}mbit", "burst", "256kb", "latency", "20ms"],
                   check=True)


class Ping:
    """Sends one ICMP echo request. Neither it nor its reply is repeated."""

    _sequence = itertools.count()

    def __init__(self):
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_RAW,
                                     socket.IPPROTO_ICMP)
        tag = os.getpid() & 0xffff, next(self._sequence) & 0xffff
        self._tag = struct.pack(">HH", *tag)
        checksum = -sum(tag, ECHO_REQUEST << 8) % 0xffff
        self._socket.sendto(
            struct.pack(">BxH", ECHO_REQUEST, checksum) + self._tag,
            (GUEST_IP, 0))

    def __enter__(self):
        return self

    def __exit__(self, *exception):
        self._socket.close()

    def is_answered(self, timeout):
        deadline = time.monotonic() + timeout
        while select.select([self._socket], [], [],
                            max(0, deadline - time.monotonic()))[0]:
            packet, (sender, _) = self._socket.recvfrom(2048)
            icmp = packet[(packet[0] & 15) * 4:]
            if (sender, icmp[0], icmp[4:8]) == (GUEST_IP, ECHO_REPLY,
                                                self._tag):
                return True
        return False
