# SPDX-License-Identifier: GPL-2.0-or-later
"""kemarictl verify finds a damaged block: docs/recovery.md.

Both versions of the block stay, whatever happens to the pair, until the
administrator chooses one.
"""

import mmap
import os

import pytest

from kmrtest.lab import cluster, disks, faults, pacemaker, pair
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.lab.two_hosts import DATA_BYTE, HOSTS, VOTER, TwoHostVM
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

OFFSET = 60 << 20
GOOD, BAD = bytes([DATA_BYTE]) * 4096, b"\xbd" * 4096


class RawVM(TwoHostVM):
    formats = dict.fromkeys(HOSTS, "raw")


def open_image(node, mode):
    return open(disks.host_path(node, disks.image(node)), mode)


def block(node):
    with open_image(node, "rb") as file:
        data = os.pread(file.fileno(), len(GOOD), OFFSET)
    return {GOOD: "good", BAD: "bad"}.get(data, data)


def damaged_node():
    return next((node for node in HOSTS if block(node) == "bad"), None)


def instances():
    """Identifies the two QEMUs of the pair, if it is protected."""
    status = pair.status(nodes=[VOTER])
    if status and status["state"] == "protected" and status["standby"]:
        return status["primary"]["instance"], status["standby"]["instance"]
    return None


def wait_for_pair(other_than=None):
    wait_for("a protected pair", lambda: instances() not in (None, other_than),
             120, 0.25)
    pacemaker.wait_promoted(pair.primary())


def assert_both_versions_stay():
    def reported_bytes():
        answer = pair.kemarictl(VOTER, "status", "vm0")
        return answer and answer["pairs"][0]["verify"]["mismatch_bytes"]

    assert set(map(block, HOSTS)) == {"good", "bad"}
    wait_for("the mismatch in the status", lambda: reported_bytes() == 65536,
             120, 0.25)


def hand_over():
    before = instances()
    pair.on(VOTER, "kemarictl", "handover", "vm0", "--accept-data-loss")
    wait_for_pair(other_than=before)
    assert_both_versions_stay()


def repair_from(node):
    repair = f"verify vm0 --keep={node}"
    assert_kemarictl(VOTER, repair, 2, "To be overwritten")
    assert_kemarictl(VOTER, f"{repair} --accept-data-loss", 0,
                     f"blocks of {node}")
    wait_for_pair()
    assert set(map(block, HOSTS)) == {"good"}
    assert_kemarictl(node, "verify vm0", 0, "are equal")


@pytest.fixture
def idle_vm(lab):
    """The protected VM, without a client."""
    vm = lab.once(RawVM, "replicated")
    wait_for_pair()
    return vm


@pytest.fixture
def intact(idle_vm):
    """The VM, whose replicas are in sync."""
    if damaged_node():
        repair_from(next(node for node in HOSTS if block(node) == "good"))
    return idle_vm


@pytest.fixture
def damaged(idle_vm):
    """The node with a bad block, which verify has found."""
    if not damaged_node():
        # Like bit rot, a write through mmap causes no event of fanotify.
        with open_image(pair.sides()[1], "r+b") as file, \
                mmap.mmap(file.fileno(), 0) as memory:
            memory[OFFSET:OFFSET + len(BAD)] = BAD
            memory.flush()
        assert_kemarictl(VOTER, "verify vm0", 1,
                         f"64 KiB, from byte {OFFSET} of virtio-disk0")
    return damaged_node()


def test_writing_guest_has_equal_replicas(intact):
    before = instances()
    intact.start_client(first_s=120)
    printed = assert_kemarictl(VOTER, "verify --all --bandwidth=8", 0,
                               "are equal")
    assert "% of 64.0 MiB" in printed
    intact.verify()
    assert instances() == before
    assert_kemarictl(VOTER, "status vm0", 0, "verified")


def test_timer_of_node_without_guests_does_nothing(intact):
    assert assert_kemarictl(VOTER, "verify --all --here", 0) == ""


def test_cancel(intact):
    pair.output(VOTER, "timeout 3 kemarictl verify vm0 --bandwidth=1")
    pair.on(VOTER, "kemarictl", "verify", "--cancel", "vm0")
    assert_kemarictl(VOTER, "events vm0", 0, "was aborted")


def test_mismatch_is_reported(damaged):
    assert_kemarictl(VOTER, "status", 1, "1 with replicas that differ")
    assert_kemarictl(VOTER, "status vm0", 1, "--keep=NODE")
    assert_kemarictl(VOTER, "metrics", 0,
                     'kemari_vm_mismatch_bytes{vm="vm0"} 65536')


def test_node_without_replica_cannot_be_chosen(damaged):
    assert_kemarictl(VOTER, f"verify vm0 --keep={VOTER}", 1, "has no replica")


def test_mismatch_survives_handover(damaged):
    hand_over()


def test_mismatch_survives_stop_and_boot(damaged):
    pacemaker.disable()
    assert_both_versions_stay()
    pacemaker.enable()
    wait_for_pair()
    assert_both_versions_stay()


def test_mismatch_survives_loss_of_all_processes(damaged):
    """Only the files are left, and the next resync compares everything."""
    before = instances()
    pids = {node: pair.qemu_pid(node) for node in HOSTS}
    for node in HOSTS:
        faults.systemctl(node, "restart", "kemarid")
    wait_for_pair()
    assert_both_versions_stay()

    for name in "STOP", "KILL":
        for node, pid in pids.items():
            pair.output(node, f"kill -{name} {pid}")
    wait_for_pair(other_than=before)
    assert_both_versions_stay()


def test_repair_from_standby(damaged):
    if damaged != pair.primary():
        hand_over()
    repair_from(pair.sides()[1])


def test_repair_from_primary_keeps_the_pair(damaged):
    if damaged == pair.primary():
        hand_over()
    before = instances()
    repair_from(pair.primary())
    assert instances() == before


def test_new_image_gets_the_mismatched_block(damaged):
    if damaged == pair.primary():
        hand_over()
    before = instances()
    image = disks.image(damaged)
    pair.shell(damaged, f"rm {image}; truncate -s {disks.SIZE} {image}")
    wait_for_pair(other_than=before)
    assert block(damaged) == "good"
    repair_from(pair.primary())
