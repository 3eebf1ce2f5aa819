# SPDX-License-Identifier: GPL-2.0-or-later
"""Replication uses whichever of its links reaches the peer."""

import re

import pytest

from kmrtest.lab import base, cluster, configure, faults, net, pacemaker, pair
from kmrtest.lab.protected import ProtectedVM

pytestmark = [pytest.mark.parallel,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS, two_links=True)]


def listened_at(node):
    return re.findall(r"listens at tcp:([\d.]+)",
                      pair.on(node, "cat", "/var/log/kemarid.out"))


def address(node, link):
    return base.address(link, 10 + base.number_of(node))


class TwoHostVM(ProtectedVM):
    """The nodes have the default, which is both of Corosync's links."""

    def create(self, command):
        for node in base.nodes():
            pair.on(node, "sed", "-i", "/^replication_address/d",
                    "/etc/kemari/kemari.conf")
            faults.systemctl(node, "reload", "kemarid")
            faults.systemctl(node, "reload", "kemari-mced")
        super().create([*command, "--disabled"])
        pacemaker.ban("vm0-clone", "node3")
        pacemaker.enable()


@pytest.fixture
def vm_class():
    return TwoHostVM


def test_first_link_stays_cut(vm, record_property):
    assert listened_at(vm.standby) == [address(vm.standby, "cluster")]
    net.cut(vm.standby, "cluster")
    pair.wait_protected_again(vm.since_us)
    _, standby = pair.sides()
    assert listened_at(standby)[-1] == address(standby, "repl")
    assert len(pair.transitions(vm.since_us, "STANDBY_READY")) == 1
    lost, *_, protected = pair.transitions(vm.since_us, "HOLDING", "PROTECTED",
                                           "PRIMARY_LOST")
    record_property("unprotected_ms",
                    (protected["mono_us"] - lost["mono_us"]) // 1000)
    disk, = pair.status()["replicated_disks"]["disks"]
    record_property("resync", disk)
    assert disk["copied"] < 8 << 20
    pair.wait_for_output(vm.standby, "kemarictl health", "interface cluster")


def test_directly_cabled_hosts(guest):
    """Each host has one subnet for each other host, in any order."""
    addresses = {node: [] for node in base.nodes()}
    for a, b in (2, 3), (1, 3), (1, 2):
        net.ip_batch(f"node{a}", [f"link add to{b} type veth peer name to{a} "
                                  f"netns {base.pid_of(f'node{b}')}"])
        for own, other in (a, b), (b, a):
            addresses[f"node{own}"].append(f"10.9.{a}{b}.{own}")
            net.ip_batch(f"node{own}", [
                f"address add 10.9.{a}{b}.{own}/24 dev to{other}",
                f"link set to{other} up"])
    for node, own in addresses.items():
        configure.kemarid(node, "[node]",
                          "replication_address = " + " ".join(own))
    guest.deploy()
    assert listened_at("node2") == ["10.9.12.2"]
