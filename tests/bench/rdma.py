# SPDX-License-Identifier: GPL-2.0-or-later
"""Shows whether the stream works over RDMA, but not how fast.

Two emulated hosts with soft-RoCE run a pair whose stream is an SMC-R socket.
"""

import argparse
import contextlib
import os
import socket
import struct
import sys
import tempfile
import uuid

from bench.common import argument_parser, guestless, run
from kmrtest.engine import nested
from kmrtest.engine.machine import Machine
from kmrtest.lab import base
from kmrtest.wait import wait_for

ADDRESSES = {"primary": "10.77.0.1", "standby": "10.77.0.2"}
PORT = 49300
AF_SMC = 43
NETLINK_GENERIC, CONTROLLER, GET_FAMILY = 16, 16, 3
ADD_PNETID, ADD_UEID = 2, 10  # linux/smc.h
REQUEST = 5  # NLM_F_REQUEST | NLM_F_ACK
CHECKPOINTS = 100
TIMEOUT = 300
LISTENING = "standby: listening"
# With Linux 6.1 of Debian 12, connect() hangs in smc_wr_drain_cq().
KERNEL = "linux-image-6.12-amd64"


def instance(side):
    return str(uuid.uuid5(uuid.NAMESPACE_DNS, side))


def netlink(family, command, *attributes):
    """The attributes have the numbers 1, 2, ...; None is left out."""
    body = struct.pack("BBH", command, 1, 0)
    for number, value in enumerate(attributes, 1):
        if value:
            body += struct.pack("HH", 4 + len(value), number) + value
            body += bytes(-len(body) % 4)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW,
                       NETLINK_GENERIC) as link:
        link.send(struct.pack("IHHII", 16 + len(body), family, REQUEST, 0, 0)
                  + body)
        return link.recv(65536)


def find_family(name):
    answer = netlink(CONTROLLER, GET_FAMILY, None, name + b"\0")
    at = answer.index(struct.pack("HH", 6, 1), 20)  # attribute 1: its number
    return struct.unpack_from("H", answer, at + 4)[0]


def set_up_smc():
    """Does the work of smc-tools, which Debian 12 lacks.

    `smc_pnet -a NET -I eth0 -D rxe0`: SMC does not find soft-RoCE's NIC itself.
    `smcr ueid add KEMARI`: only SMC-R version 2 works on RoCE version 2.
    """
    netlink(find_family(b"SMC_PNETID"), ADD_PNETID,
            b"NET\0", b"eth0\0", b"rxe0\0", b"\1")
    netlink(find_family(b"SMC_GEN_NETLINK"), ADD_UEID,
            b"KEMARI".ljust(32) + b"\0")


def connect(side):
    # Python knows no addresses of AF_SMC. They are those of AF_INET.
    link = socket.socket(socket.AF_INET, socket.SOCK_STREAM, 0,
                         socket.socket(AF_SMC).detach())
    address = ADDRESSES["standby"], PORT
    if side == "primary":
        link.connect(address)
        return link
    link.bind(address)
    link.listen()
    print(LISTENING)
    return link.accept()[0]


def rdma_packets():
    counters = "/sys/class/infiniband/rxe0/ports/1/hw_counters"
    with open(counters + "/sent_pkts") as file:
        return int(file.read())


def run_primary(machine):
    machine.command("migrate", uri="fd:stream")
    machine.wait_state("protected", timeout=TIMEOUT)
    before = rdma_packets()
    wait_for("the checkpoints",
             lambda: machine.kemari()["checkpoints"] >= CHECKPOINTS, TIMEOUT)
    packets = rdma_packets() - before
    print(f"primary: {CHECKPOINTS} checkpoints, {packets} packets of RDMA")
    machine.kill()
    return packets >= CHECKPOINTS  # SMC silently falls back to TCP.


def run_standby(machine):
    machine.command("migrate-incoming", uri="fd:stream")
    machine.wait_state("primary-lost", timeout=TIMEOUT)
    machine.command("x-kemari-takeover", instance=machine.instance,
                    generation=2)
    print("standby:", machine.wait_state("running", timeout=TIMEOUT)["reason"])
    return True


def inside(side):
    for module in "virtio_net", "crc32_generic", "rdma_rxe", "smc":
        run("modprobe", module)
    run("ip", "address", "add", ADDRESSES[side] + "/24", "dev", "eth0")
    run("ip", "link", "set", "eth0", "up")
    run("rdma", "link", "add", "rxe0", "type", "rxe", "netdev", "eth0")
    set_up_smc()
    machine = Machine(side, "/tmp", guestless() +
                      ["-incoming", "defer"] * (side == "standby"))
    machine.instance = instance(side)
    peer, = set(ADDRESSES) - {side}
    machine.command("x-kemari-prepare", instance=machine.instance,
                    peer=instance(peer), generation=1, timeout_ms=20000)
    machine.enable_kemari()
    with connect(side) as link:
        machine.pass_fd("stream", link)
    return not (run_primary if side == "primary" else run_standby)(machine)


def start_host(stack, side, cable):
    """Boots a host. `cable` connects its NIC to the other host's."""
    host = nested.Host(
        stack.enter_context(tempfile.TemporaryDirectory()),
        [sys.executable, "-m", "bench.rdma", "--inside", side],
        ["-netdev", f"stream,id=net,addr.type=unix,addr.path={cable},"
                    f"server={'on' if side == 'standby' else 'off'}",
         "-device", "virtio-net-pci,netdev=net,romfile=,"
                    f"mac=52:54:00:00:00:0{ADDRESSES[side][-1]}"])
    stack.callback(host.close)
    stack.callback(lambda: print(host.output.read_text(), end=""))
    return host


def main():
    parser = argument_parser("rdma", __doc__)
    parser.add_argument("--inside", help=argparse.SUPPRESS)
    if side := parser.parse_args().inside:
        return inside(side)
    if base.run(["apt-cache", "show", KERNEL], check=False).returncode == 0:
        os.environ.setdefault("KEMARI_VM_KERNEL", KERNEL)
    print("rdma: two hosts boot, which takes a few minutes")
    with contextlib.ExitStack() as stack:
        cable = stack.enter_context(tempfile.TemporaryDirectory()) + "/cable"
        standby = start_host(stack, "standby", cable)
        wait_for("the standby to listen", lambda: standby.poll() is None
                 and LISTENING in standby.output.read_text(), TIMEOUT)
        primary = start_host(stack, "primary", cable)
        wait_for("both hosts to finish",
                 lambda: None not in (primary.poll(), standby.poll()), TIMEOUT)
        works = primary.poll() == standby.poll() == 0
    print("rdma: it works" if works else "rdma: it does not work")
    return 0 if works else 1


if __name__ == "__main__":
    sys.exit(main())
