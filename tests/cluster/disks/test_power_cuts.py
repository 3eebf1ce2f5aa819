# SPDX-License-Identifier: GPL-2.0-or-later
"""All nodes lose their power under a client, and come back one by one.

The nodes share the machine's page cache, so a missing flush does not show
here. The engine's tests of disk faults find that.
"""

import itertools
import struct
import time

import pytest

from kmrtest.lab import base, cluster, disks, faults, pacemaker, pair
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.disks("replicated"),
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

BLOCK = 4096
# These are the connection, sequence number and checksum of a workload's record.
RECORD = struct.Struct("<4xI8xQ24xI")


class RawVM(ProtectedVM):
    def create(self, command):
        for node in base.nodes():
            disks.add_replica(node, form="raw")
        self.create_resource(command)


@pytest.fixture
def vm_class():
    return RawVM


def records_on(node):
    with open(disks.host_path(node, disks.image(node)), "rb") as file:
        return set(map(RECORD.unpack_from, iter(lambda: file.read(BLOCK), b"")))


def kill_client(vm):
    """Returns the acknowledged records. Without a guest it can't check them."""
    time.sleep(1)  # The client writes its ledger each 50 ms.
    vm.client.child.kill()
    vm.client.child.wait()
    vm.client = None
    with open(f"{base.RECORDS}/client-vm0.ledger", encoding="ascii") as file:
        return {tuple(map(int, line.split()[:3])) for line in file}


def boot(node):
    faults.power_on(node)
    wait_for(f"kemarid and Pacemaker on {node}",
             lambda: cluster.in_node(node, "kemarictl", "status").stdout
             and cluster.in_node(node, "cibadmin", "-Q").returncode == 0,
             120, 0.3)


def runs_guest(node):
    return pair.output(node, "virsh domstate vm0").startswith("running")


@pytest.mark.parametrize(
    "order", itertools.permutations(["primary", "standby", "third"]),
    ids="-".join)
def test_booted_replica_has_all_acknowledged_writes(vm, order):
    first, second, last = (getattr(vm, role) for role in order)
    faults.blackout(vm.primary, vm.standby, vm.third)
    acknowledged = kill_client(vm)
    assert acknowledged - records_on(vm.third), "no replica is stale"

    boot(first)
    since_us = now_us()
    boot(second)
    faults.wait_fencing_failed(last, since_us)
    pacemaker.confirm_fenced(last)
    booted = wait_for("the guest to boot", lambda: next(
        filter(runs_guest, (first, second)), None), 120, 0.5)
    lost = acknowledged - records_on(booted)
    assert not lost, f"{booted} has booted without acknowledged writes"
    faults.repair()
    pair.wait_protected()


def test_resync_after_a_blackout_follows_the_bitmap_files(vm):
    nodes = {vm.primary, vm.standby}
    faults.blackout(vm.primary, vm.standby, vm.third)
    kill_client(vm)
    since_us = now_us()
    faults.repair()
    pair.wait_protected()
    assert set(pair.sides()) == nodes
    assert [event["to"] for event in pair.events()
            if event["from"] == "bitmap" and event["mono_us"] > since_us
            ] == ["used"]
    vm.start_client()
    assert not disks.difference(vm.client, nodes)
