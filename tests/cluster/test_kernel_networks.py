# SPDX-License-Identifier: GPL-2.0-or-later
"""A host has Open vSwitch in its kernel, over a bond with LACP."""

import pytest

from kmrtest.lab import ledger, nfs, ovs, pair
from kmrtest.wait import assert_stays

pytestmark = [pytest.mark.timeout(1200), pytest.mark.lab(**nfs.ONE_CLIENT)]

NIC = ("<interface type='bridge'><mac address='52:54:00:00:77:01'/>"
       f"{ovs.SOURCE}<model type='virtio'/><driver name='qemu'/></interface>")
# The bond replaces the guests' link. Its partner is a switch in a namespace.
BOND = "type bond mode 802.3ad miimon 100 lacp_rate fast"
NETWORK = f"""
modprobe -a bonding veth
ip -batch - <<END
netns add rack
link set guest netns rack
link add guest up {BOND}
link add eth1 master guest type veth peer name cable1 netns rack
link add eth2 master guest type veth peer name cable2 netns rack
END
ip -n rack -batch - <<END
link add switch up type bridge
link add lag master switch up {BOND}
link set cable1 master lag
link set cable2 master lag
link set guest master switch up
END
"""


def set_cable(number, state):
    pair.shell("node1", f"ip -n rack link set cable{number} {state}")


def test_probe_and_handovers(lab):
    def is_connected():
        return pair.status(guest.name, ["node2"])["network"]["state"] == "ok"

    pair.shell("node1", NETWORK)
    for node in "node1", "node2":
        ovs.start(node, "trunks=7")
    pair.wait_for_output("node1", "cat /proc/net/bonding/guest",
                         "Number of ports: 2")
    guest = ledger.VMNodeLedgerVM("ledger")
    guest.deploy(NIC)
    guest.wait("to probe its network", is_connected)
    guest.kemarictl("node2", "handover")
    guest.write()
    guest.wait("to probe its network again", is_connected)

    set_cable(1, "down")
    assert_stays("the network is connected", is_connected, 20, 2)
    set_cable(2, "down")
    guest.wait("to lose its network", lambda: not is_connected())
    set_cable(1, "up")
    guest.wait("to regain its network", is_connected)
    guest.kemarictl("node2", "handover")
    guest.write()
