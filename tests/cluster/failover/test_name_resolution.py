# SPDX-License-Identifier: GPL-2.0-or-later
"""Protection needs no resolver, although Corosync's links have names."""

import pytest

from kmrtest.lab import base, cluster, faults, pair
from kmrtest.lab.disks import live_path
from kmrtest.lab.protected import ProtectedVM

pytestmark = [pytest.mark.parallel,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


class VMWithNamedLinks(ProtectedVM):
    """As with `pcs cluster setup`, each link is a name. Then the names go."""

    def create(self, command):
        links = {f"{node}-ring": base.address("cluster",
                                              10 + base.number_of(node))
                 for node in base.nodes()}
        for node in base.nodes():
            faults.systemctl(node, "stop", "corosync")
        for node in base.nodes():
            config = live_path(node, "/etc/corosync/corosync.conf")
            for name, address in links.items():
                config.write_text(config.read_text().replace(address, name))
                pair.shell(node, f"echo {address} {name} >>/etc/hosts")
            pair.on(node, "sed", "-i", "/^replication_address/d",
                    "/etc/kemari/kemari.conf")
            faults.systemctl(node, "start", "corosync")
        for node in base.nodes():
            faults.systemctl(node, "start", "pacemaker")
        cluster.wait_for_cluster()
        for node in base.nodes():
            pair.on(node, "sed", "-i", "/-ring$/d", "/etc/hosts")
        super().create(command)


@pytest.fixture
def vm_class():
    return VMWithNamedLinks


def test_new_standby_without_a_resolver(vm):
    assert "ring0_addr: node1-ring" in pair.on(
        "node1", "cat", "/etc/corosync/corosync.conf")
    faults.signal_qemu(vm.primary)
    vm.assert_recovers(on=vm.standby)
