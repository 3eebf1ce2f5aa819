# SPDX-License-Identifier: GPL-2.0-or-later
"""After the loss of nodes, a replica with all acknowledged writes boots."""

import os

import pytest

from kmrtest.lab import disks, faults, ledger, pacemaker, pair
from kmrtest.wait import now_us

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**ledger.LAB_OPTIONS)]


def rebuild_on_node3(guest):
    """Makes the standby's node vanish. No command asks for the new copy."""
    guest.deploy()
    guest.create_image("node3")
    pacemaker.settle()
    faults.vanish("node2")
    guest.wait("to have its standby on node3",
               lambda: pair.roles(guest.name) == ("node1", "node3"))
    guest.write()


def test_third_node_gets_a_copy_after_rebuild_timeout(guest):
    rebuild_on_node3(guest)


@pytest.mark.quick
def test_only_intact_current_replica_boots_after_double_crash(guest):
    """node2 is stale and node1 loses its disk, so only node3 has the data."""
    guest.formats["node1"] = "raw"
    rebuild_on_node3(guest)
    faults.blackout("node1", "node3")
    image = disks.host_path("node1", guest.image("node1"))
    size = os.path.getsize(image)
    os.truncate(image, 0)
    os.truncate(image, size)

    since_us = now_us()
    faults.power_on("node2")
    faults.power_on("node1")
    guest.wait_for_output("node2", "status",
                          "up to date on node1 and node3")
    faults.wait_fencing_failed("node3", since_us)
    pacemaker.confirm_fenced("node3")
    guest.assert_stays_down("node1", "images are empty")

    faults.power_on("node3")
    guest.write()
    assert guest.wait_protected()[0] == "node3"


def test_guest_boots_unattended_after_power_cut(guest):
    guest.deploy()
    for node in reversed(ledger.NODES):
        faults.vanish(node)
    for node in reversed(ledger.NODES):
        faults.power_on(node)
    guest.write()


def test_force_boot_after_most_state_files_are_lost(guest):
    """The promote that waits for a majority must succeed, and not time out."""
    def promoted_nodes():
        """All nodes have the advice. The others say whose boot waits."""
        texts = {node: guest.output(node, "status") for node in ledger.NODES}
        return all("lost its state file" in each for each in texts.values()) \
            and [node for node in texts if "] waits to boot" in texts[node]]

    guest.deploy()
    guest.stop()
    for node in ledger.NODES:
        faults.systemctl(node, "stop", "kemarid")
    for node in "node1", "node3":
        pair.on(node, "rm", f"/var/lib/kemari/{guest.name}.state")
    for node in reversed(ledger.NODES):
        faults.systemctl(node, "start", "kemarid")
    guest.start()
    node = guest.wait("to advise force-boot", promoted_nodes)[0]

    guest.kemarictl(node, "force-boot", "--accept-data-loss")

    guest.write()
    assert not pair.failed_actions()
