# SPDX-License-Identifier: GPL-2.0-or-later
"""All nodes lose their power under a client, and come back one by one.

The nodes share the machine's page cache, so a missing flush shows only in the
test that gives them drives of their own.
"""

import contextlib
import itertools
import os
import signal
import struct
import subprocess
import time

import pytest

from kmrtest.lab import (backups, base, cluster, disks, faults, net, pacemaker,
                         pair)
from kmrtest.lab.protected import ProtectedVM
from kmrtest.lab.site_scenario import at_each_boot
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
    with open(disks.live_path(node, disks.image(node)), "rb") as file:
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
    stale = records_on(vm.third)
    faults.blackout(vm.primary, vm.standby, vm.third)
    acknowledged = kill_client(vm)
    assert acknowledged - stale, "no replica is stale"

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


class Drive:
    """Holds a node's images and state, on ext4 and behind a write cache."""

    def __init__(self, node, directory, stack):
        self.stack = stack
        self.medium = directory / node
        self.link = directory / f"{node}.device"
        served, ready = directory / f"{node}.served", directory / f"{node}.pid"
        base.run(["mke2fs", "-t", "ext4", "-b", "4096", self.medium, "160M"])
        served.touch()
        self.server = stack.enter_context(subprocess.Popen(
            ["nbdfuse", "-P", ready, served, "--command", "nbdkit", "-s",
             "--filter=cache", "file", self.medium, "cache-min-block-size=4K"],
            start_new_session=True))
        stack.callback(os.killpg, self.server.pid, signal.SIGKILL)
        wait_for("the drive", ready.exists, 30)
        stack.callback(base.run, ["umount", "--lazy", served])
        self.attach(served)
        at_each_boot(node, f"""
            mount --mkdir {base.SHARED}/{self.link.name} /run/drive
            for path in /var/lib/kemari {disks.IMAGE_DIR}; do
                mkdir -p /run/drive$path; mount --bind /run/drive$path $path
            done""")

    def attach(self, path):
        self.link.unlink(missing_ok=True)
        self.link.symlink_to(self.stack.enter_context(disks.loop_device(path)))

    def keep_only_the_medium(self):
        """The next boot gets a copy, because the node's end unmounts ext4."""
        copy = self.medium.with_suffix(".copy")
        base.run(["cp", self.medium, copy])
        self.attach(copy)


@pytest.mark.disks("shared")  # Other markers give the test a new cluster.
def test_blackout_loses_the_caches(lab):
    lab.discard()
    unsynced = "/run/drive/unsynced"
    with contextlib.ExitStack() as stack:
        drives = [Drive(node, backups.outside(base.SHARED), stack)
                  for node in base.nodes()]
        vm = RawVM()
        for node in base.nodes():
            pair.on(node, "sync", "--file-system", "/run/drive")
        vm.start_client()
        disks.live_path(vm.primary, unsynced).write_text("cached")
        for drive in drives:
            os.killpg(drive.server.pid, signal.SIGSTOP)
        for node in base.nodes():
            net.silence(node)
        for drive in drives:
            drive.keep_only_the_medium()
            os.killpg(drive.server.pid, signal.SIGCONT)
        faults.blackout(*base.nodes())
        acknowledged = kill_client(vm)

        faults.repair()
        pair.wait_protected()
        assert "cached" not in pair.shell(
            vm.primary, f"[ ! -e {unsynced} ] || cat {unsynced}")
        for node in pair.sides():
            assert acknowledged and not acknowledged - records_on(node)
        vm.start_client()
        assert not disks.difference(vm.client, pair.sides())
        vm.verify()
