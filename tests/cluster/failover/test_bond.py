# SPDX-License-Identifier: GPL-2.0-or-later
"""The default timeouts outlast a pulled cable of a host's only bond."""

import pytest

from kmrtest.lab import base, pair
from kmrtest.lab.protected import ProtectedVM

pytestmark = [pytest.mark.disks("replicated"), pytest.mark.lab(
    why="Corosync's default token outlasts the pause, too", token_ms=3000)]

# The bond exists only in sysfs, because the kernel may have no driver.
FAKE_BOND = """
    mkdir -p /run/bond/{bonding,lower_eth0,lower_eth1}
    echo 100 >/run/bond/bonding/miimon
    mount --bind /run/bond /sys/class/net/cluster
    systemctl restart kemarid"""
PAUSE = """
    nft 'table inet cable {
        chain in { type filter hook input priority 0; iif != lo drop; }
        chain out { type filter hook output priority 0; oif != lo drop; }
    }'
    sleep 0.5
    nft delete table inet cable"""


class BondedVM(ProtectedVM):
    def create(self, command):
        for node in "node1", "node2":
            pair.shell(node, FAKE_BOND)
        for node in base.nodes():
            pair.wait_for_output(node, "cat /var/log/kemarid.out",
                                 "heartbeat_ms is 910", 60)
        super().create(command)


@pytest.fixture
def vm_class():
    return BondedVM


def test_pulled_cable_moves_nothing(vm):
    generation = pair.status()["generation"]
    for node in vm.primary, vm.standby:
        pair.shell(node, PAUSE)
        vm.client.wait_for_answers()
    pair.assert_kemarictl("node1", "doctor --here", None,
                          "a takeover waits for a heartbeat_ms of 910")
    status = pair.status()
    assert (status["state"], status["generation"]) == ("protected", generation)


def test_bond_below_the_stream_keeps_takeovers_fast(lab):
    lab.discard()
    pair.shell("node1", FAKE_BOND.replace("net/cluster", "net/repl"))
    for node in base.nodes():
        pair.wait_for_output(node, "cat /var/log/kemarid.out",
                             "heartbeat_ms is 60, and stream_ms is 2020", 60)
