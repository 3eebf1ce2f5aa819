# SPDX-License-Identifier: GPL-2.0-or-later
"""A node keeps a guest's memory, so its next standby needs few pages."""

import fcntl
import os
import re
import signal
import threading
import time

import pytest

from kmrtest.lab import (admin, cluster, detector, disks, faults, ledger, net,
                         pair)
from kmrtest.lab.spares import ThreeHostVM
from kmrtest.wait import now_us, wait_for

pytestmark = pytest.mark.lab(
    why="no false alarm may move the standby",
    token_ms=cluster.RELAXED_TIMEOUTS["token_ms"],
    settings=cluster.RELAXED_TIMEOUTS["settings"] + "kept_memory_ms = 600000\n"
    "[node]\nvm_memory_mib = 484\n")  # vm0 and its buffers need 480 MiB.


@pytest.fixture
def vm_class():
    return ThreeHostVM  # The third node competes for the standby.


def hand_over(primary, standby):
    admin.run("kemarictl handover vm0", primary)


def cut_link(primary, standby):
    since_us = now_us()
    net.cut(standby, "repl")
    admin.wait_for_phase(since_us, "DEGRADED")
    net.heal(standby, "repl")


def pause_primary(primary, standby):
    faults.pause(primary, 2.5)  # between the heartbeat's and the token's limit


def hang_primary(primary, standby):
    faults.signal_qemu(primary, signal.SIGSTOP)


def kill_standby(primary, standby):
    faults.signal_qemu(standby)


def keeps_memory(node):
    return bool(pair.memory_keepers(node))


def assert_memory_is_reused(vm, fault):
    since_us = now_us()
    fault(*pair.sides())
    pair.wait_protected_again(since_us)
    events = pair.transitions(since_us, "reused")
    assert events, f"all memory was copied after {fault.__name__}"
    reason = events[-1]["reason"]
    print(f"{fault.__name__}: {reason}")
    assert f"vm0: {reason}" in pair.output(vm.third, "kemarictl events vm0")
    differing, total = re.search(r"(\S+) of (\d+) MiB", reason).groups()
    assert float(differing) < int(total) / 10
    assert ("dirty log is missing" in reason) == (fault is hang_primary)
    assert "outside the dirty logs" not in reason
    assert set(pair.sides()) == {vm.primary, vm.standby}
    vm.client.wait_for_answers()


def assert_discarded(since_us, node, reason):
    wait_for("the event", lambda: pair.transitions(
        since_us, reason=f"on {node} discarded: {reason}"), 120, 0.5)
    wait_for("the memory to be freed", lambda: not keeps_memory(node), 30)


@pytest.mark.disks("replicated")
def test_memory_is_reused_after_each_fault(vm):
    # The cut makes the standby's node yellow, and the third one preferable.
    admin.pcs(f"node standby {vm.third}")
    for fault in hand_over, kill_standby, pause_primary, cut_link:
        assert_memory_is_reused(vm, fault)
    vm.verify(detector.distinct_frames)


@pytest.mark.disks("replicated")
def test_flapping_link_costs_no_full_copy(vm):
    """The link fails in turn in a pair, and while the next standby starts."""
    admin.pcs(f"node standby {vm.third}")
    for _ in range(3):
        since_us = now_us()
        cut_link(*pair.sides())
        admin.wait_for_phase(since_us, "STANDBY_STARTING")
        net.cut(vm.standby, "repl")
        time.sleep(2)
        net.heal(vm.standby, "repl")
        pair.wait_protected_again(since_us)
        assert pair.transitions(since_us, "reused")
    assert not pair.transitions(vm.since_us, "discarded", "overwritten")


@pytest.mark.disks("shared")
def test_pair_stays_on_its_nodes_until_one_is_drained(vm):
    for fault in hand_over, kill_standby, hang_primary:
        assert_memory_is_reused(vm, fault)
    assert keeps_memory(vm.primary)
    since_us = now_us()
    admin.pcs(f"node standby {vm.primary}")
    pair.wait_protected_again(since_us)
    assert_discarded(since_us, vm.primary, "another node has the standby")


@pytest.mark.disks("replicated")
def test_memory_yields_to_another_vm(vm):
    admin.pcs(f"node standby {vm.third}")
    admin.pcs("resource ban vm0-clone node1")
    admin.wait_for_phase(vm.since_us, "KILLING")
    assert keeps_memory("node1")
    ledger.assemble()
    other = ledger.LedgerVM("vm1")
    other.define()
    other.install("node1")
    other.create()
    assert_discarded(vm.since_us, "node1", "other VMs need the memory")


def test_memory_is_not_kept_under_pressure(vm):
    """An OOM kill has to free the memory of a QEMU that runs now."""
    pair.shell(vm.standby, "sed 's/^MemAvailable:.*/MemAvailable: 1 kB/' "
               "/proc/meminfo >/run/meminfo; "
               "mount --bind /run/meminfo /proc/meminfo")
    try:
        assert_discarded(vm.since_us, vm.standby, "the host is short of memory")
    finally:
        pair.on(vm.standby, "umount", "/proc/meminfo")
    wait_for("the memory to be kept", lambda: keeps_memory(vm.standby), 30)
    assert_memory_is_reused(vm, kill_standby)


def test_refused_memory_gets_a_whole_copy(vm):
    """The test's lock stands for a disk read that has outlived its QEMU."""
    fds = disks.live_path(vm.standby, f"/proc/{pair.qemu_pid(vm.standby)}/fd")
    link, = (each for each in fds.iterdir()
             if "kemari-ram" in os.readlink(each))
    with open(link, "r+b") as ram:
        threading.Thread(target=fcntl.lockf, args=(ram, fcntl.LOCK_EX),
                         daemon=True).start()
        faults.signal_qemu(vm.standby)
        pair.wait_protected_again(vm.since_us)
    assert pair.transitions(vm.since_us, "discarded", reason="can still write")
    assert not pair.transitions(vm.since_us, "reused")
    assert_memory_is_reused(vm, kill_standby)
