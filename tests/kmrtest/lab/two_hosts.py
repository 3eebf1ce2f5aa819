# SPDX-License-Identifier: GPL-2.0-or-later
"""The smallest recommended cluster with replicated disks.

See docs/two-hosts.md.
"""

from kmrtest.lab import disks, pacemaker, pair
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import assert_stays, wait_for

HOSTS = ("node1", "node2")
VOTER = "node3"
CONSTRAINT = "voter-only"
# The origin's image has this data, where the workload does not write.
DATA_BYTE = 0x4b
DATA = f"-P {DATA_BYTE} 32M 29M"


def wait_for_sides(primary, standby):
    __tracebackhide__ = True
    wait_for(f"the primary on {primary} and its standby on {standby}",
             lambda: pair.roles() == (primary, standby), 120, 0.25)


class TwoHostVM(ProtectedVM):
    """Boots on node2, and has its standby on node1. node3 only votes."""

    formats = {"node1": "raw", "node2": "qcow2"}
    config_file = True  # Each host has its own XML.

    def add_replica(self, node):
        disks.add_replica(node, form=self.formats[node])

    def create(self, command):
        for node in HOSTS:
            self.add_replica(node)
        disks.qemu_io("node2", disks.image("node2"), f"write {DATA}")
        pair.on(VOTER, *(word.replace("origin=node1", "origin=node2")
                         for word in command), "--disabled")
        pair.shell(VOTER, f"pcs constraint location add {CONSTRAINT} vm0-clone "
                   f"{VOTER} -- -INFINITY resource-discovery=never")
        pacemaker.enable()
        wait_for_sides("node2", "node1")

    def assert_in_sync(self):
        assert not disks.difference(self.client, pair.sides())


def assert_standby_waits(vm):
    """The standby's host is the last machine, so it must not take over."""
    pair.wait_for_output(vm.standby, "crm_mon -1", "WITHOUT quorum")
    assert_stays("no takeover",
                 lambda: not pair.transitions(vm.since_us, "TAKING_OVER"), 5, 1)
