# SPDX-License-Identifier: GPL-2.0-or-later
"""A site departs from the defaults, or changes its network under a guest."""

import sys
import time

import pytest

from kmrtest.lab import (base, configure, faults, health, kemarid, ledger, net,
                         pair)
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import assert_stays, now_us

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

MTU = 9000
# A packet socket sees the reply before any reassembly.
FULL_SIZE_PING = f"""
import sys
from socket import *
setdefaulttimeout(30)
frames = socket(AF_PACKET, SOCK_DGRAM, htons(0x800))
socket(AF_INET, SOCK_RAW, IPPROTO_ICMP).sendto(
    bytes.fromhex("0800f7ff").ljust({MTU} - 20, bytes(1)), (sys.argv[1], 0))
while len(frames.recv(65536)) != {MTU}:
    pass"""
POLL_S = 10  # kemarid has read Corosync's addresses again after this time.


def test_long_checkpoint_interval_is_no_lag(guest):
    def lag():
        return health.attribute("node1", f"kemari-{guest.name}-lag")

    for node in base.nodes():
        configure.kemarid(node, f"[replication {guest.name}]",
                          "checkpoint_interval_ms = 10000")
    guest.deploy()
    since_us = now_us()
    guest.wait("to publish its lag", lag)
    assert_stays("no lag", lambda: lag() == "0s", 15)
    guest.wait("to have an old checkpoint",
               lambda: guest.status()["lag_ms"] > 4000)
    assert not pair.transitions(since_us, "HOLDING", vm=guest.name)
    guest.kill("node1")
    guest.wait("to move", lambda: pair.roles(guest.name) == ("node2", "node1"))
    guest.write()


def edit_corosync(script):
    for node in base.nodes():
        pair.on(node, "sed", "-Ei", script, "/etc/corosync/corosync.conf")
    pair.on("node1", "corosync-cfgtool", "-R")
    time.sleep(POLL_S)


def test_corosync_link_is_replaced(guest):
    """Link 1 replaces link 0, and then link 0 replaces it again.

    The new links have host names, as pcs writes them.
    """
    guest.deploy()
    logs, since_us = kemarid.Logs(), now_us()
    links = "cluster", "storage"
    for old, new in (0, 1), (1, 0):
        hosts = "".join(f"{base.address(links[new], 10 + n)} link{new}-{n}\n"
                        for n in (1, 2, 3))
        for node in base.nodes():
            pair.shell(node, f"printf '{hosts}' >>/etc/hosts")
        edit_corosync(rf"s/ring{old}_addr.*(.)/&\nring{new}_addr: "
                      rf"link{new}-\1/")
        edit_corosync(f"/ring{old}_addr/d")
        net.cut("node1", links[old])
        assert_stays("heartbeats", lambda: not logs.nodes_with("no heartbeat"),
                     5)
        guest.write()
        net.heal("node1", links[old])
    assert not pair.transitions(since_us, "HOLDING", vm=guest.name)


def test_guest_keeps_its_jumbo_frames(lab):
    def ping():
        base.run([*net.namespace("client"), sys.executable, "-c",
                  FULL_SIZE_PING, vm.client.host], timeout=60)

    lab.discard()
    for name in *base.nodes(), "client":
        net.ip_batch(name, [f"link set guest mtu {MTU}"])
        net.ip_batch("switch",
                     [f"link set {net.port_name(name, 'guest')} mtu {MTU}"])
    configure.domain("</interface>", f"<mtu size='{MTU}'/>&")
    vm = ProtectedVM()
    vm.start_client()
    ping()
    faults.signal_qemu(vm.primary)
    vm.assert_recovers(on=vm.standby)
    ping()
    pair.assert_kemarictl(vm.standby, "handover vm0", 0)
    vm.client.wait_for_answers()
    ping()
    vm.verify()
