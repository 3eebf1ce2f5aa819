# SPDX-License-Identifier: GPL-2.0-or-later
"""A replica is copied, runs out of space, or is lost.

See docs/design/disks.md.
"""

import re

import pytest

from kmrtest.lab import cluster, configure, disks, faults, pacemaker, pair
from kmrtest.lab import two_hosts
from kmrtest.lab.two_hosts import VOTER, TwoHostVM, wait_for_sides
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.disks("replicated"),
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

STATUS = "kemarictl status vm0"
EVENTS = "kemarictl events vm0"
ATTRIBUTES = "crm_mon -1A | grep vm0-disks"
FILLER = f"{disks.IMAGE_DIR}/filler"


class SmallDiskVM(TwoHostVM):
    """node1 has its replica on a small file system."""

    def create(self, command):
        pair.shell("node1", f"mkdir -p {disks.IMAGE_DIR}; "
                   f"mount -t tmpfs -o size=96m small {disks.IMAGE_DIR}")
        super().create(command)

    def add_replica(self, node):
        super().add_replica(node)
        # Before Linux 6.6 tmpfs has no O_DIRECT.
        configure.domain("cache='none'", "cache='writeback'", ["node1"])


@pytest.fixture
def vm_class():
    return SmallDiskVM


def fill_node1(vm):
    """Also starts a new client, because that one writes to new blocks.

    The workload has new blocks for only eight clients in each boot.
    """
    vm.verify()
    assert "No space left" in pair.output("node1", f"cat /dev/zero >{FILLER}")
    vm.start_client()


def resync_node1():
    pair.on("node2", "kemarictl", "resync", "vm0")
    wait_for_sides("node2", "node1")
    pacemaker.settle()


def count_events(text):
    return pair.output(VOTER, EVENTS).count(text)


def published_percentages():
    """Returns each progress that node1's attribute has had, oldest first."""
    log = pair.output(VOTER, "grep -F 'Setting kemari-vm0-disks[node1]' "
                      "/var/log/pacemaker/pacemaker.log")
    return [int(percent) for percent in re.findall(r"-> resyncing (\d+)%", log)]


@pytest.mark.ci
def test_qcow2_and_raw_replicas_are_in_sync(vm):
    vm.assert_in_sync()
    disks.qemu_io("node1", disks.image("node1"), f"read {two_hosts.DATA}",
                  "-rU")
    pair.wait_for_output(VOTER, STATUS, "is in sync (")
    pair.wait_for_output(VOTER, ATTRIBUTES, "in-sync")


@pytest.mark.ci
def test_full_standby_disk_ends_the_pair(vm):
    earlier = count_events("No space left")
    fill_node1(vm)
    wait_for("an event about the full disk",
             lambda: count_events("No space left") > earlier, 90, 0.3)
    pair.wait_for_output(VOTER, "crm_mon -1A | grep vm0-state", "degraded")
    vm.verify()
    pair.on("node1", "rm", FILLER)
    resync_node1()


@pytest.mark.ci
def test_full_primary_disk_moves_the_guest(vm):
    pacemaker.settle()
    pair.on(VOTER, "kemarictl", "handover", "vm0")
    wait_for_sides("node1", "node2")
    pacemaker.wait_promoted("node1")
    fill_node1(vm)
    assert pair.primary(nodes=["node2"]) == "node2"
    vm.verify()
    pair.on("node1", "rm", FILLER)
    resync_node1()


def test_slow_copy_shows_progress_and_interruption(vm):
    vm.verify()
    image = disks.image("node1")
    copy_memory = "[timeouts]", "kept_memory_ms = 0"
    configure.kemarid("node2", *copy_memory,
                      "[replication]", "sync_rate_mib_s = 4")
    # Copying the memory takes longer, and the standby has to wait for it.
    configure.kemarid("node1", *copy_memory, "standby_ready_ms = 5000")
    pair.on("node1", "rm", image)
    wait_for("the end of the pair", lambda: not pair.roles(), 90, 0.3)
    earlier = count_events("is resynchronizing")
    earlier_steps = len(published_percentages())
    vm.add_replica("node1")
    pair.on("node2", "kemarictl", "resync", "vm0")
    assert "% of 64.0 MiB" in pair.wait_for_output(VOTER, ATTRIBUTES,
                                                   "about 1 min left")
    pair.wait_for_output(VOTER, STATUS, "s left")
    wait_for("an event about the copy",
             lambda: count_events("is resynchronizing") > earlier, 90, 0.3)
    pair.wait_for_output(VOTER, ATTRIBUTES, "newest")
    # The previous resync's 100% must not appear at the start of this one.
    steps = published_percentages()[earlier_steps:]
    assert steps and steps == sorted(steps)

    pair.on("node1", "mv", image, image + ".away")
    pair.wait_for_output(VOTER, ATTRIBUTES, "stale, inconsistent")

    for node in two_hosts.HOSTS:
        configure.kemarid(node)
    pair.on("node1", "mv", image + ".away", image)
    resync_node1()
    vm.start_client()
    vm.assert_in_sync()


@pytest.mark.ci
def test_third_node_replaces_lost_standby_on_resync(vm, lab):
    lab.discard()
    configure.kemarid("node2", "[timeouts]", "node_return_ms = 0")
    disks.add_replica(VOTER)
    pair.on(VOTER, "pcs", "constraint", "remove", two_hosts.CONSTRAINT)
    pair.wait_for_output(
        VOTER, f"attrd_updater -Q -N {VOTER} -n kemari-vm0-disks", "stale")
    pacemaker.settle()
    faults.vanish("node1")
    pair.wait_for_output("node2", STATUS, "waits for node1")
    faults.systemctl("node2", "restart", "kemarid")
    pair.wait_for_output("node2", STATUS, "waits for node1")
    pair.on("node2", "kemarictl", "resync", "vm0")
    wait_for_sides("node2", VOTER)
    vm.assert_in_sync()
