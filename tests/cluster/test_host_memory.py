# SPDX-License-Identifier: GPL-2.0-or-later
"""Kemari shares a host's memory with other guests and programs."""

import os
import re

import pytest

from kmrtest.engine import kept
from kmrtest.lab import admin, cluster, disks, faults, pair, plain, spares
from kmrtest.lab.client import Client
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.lab(
    why="load must cause no failover",
    token_ms=cluster.RELAXED_TIMEOUTS["token_ms"],
    settings=cluster.RELAXED_TIMEOUTS["settings"] + spares.PERMANENT)]

HOST_MIB = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE") >> 20
PLAIN = f"""<domain type='qemu'><name>plain</name>
<memory unit='MiB'>{HOST_MIB * 19 // 20}</memory>
<os><type arch='x86_64' machine='q35'>hvm</type></os></domain>"""


@pytest.fixture
def vm_class():
    return spares.ThreeHostVM


def oom_score(node, pid=None):
    path = f"/proc/{pid or pair.qemu_pid(node)}/oom_score_adj"
    return int(pair.on(node, "cat", path))


def wait_for_score(node, score):
    wait_for(f"the OOM score {score} on {node}",
             lambda: oom_score(node) == score, 60, 0.2)


def limit_mib(node):
    table = pair.output(node, "kemarictl rebalance --dry-run")
    return int(re.search(rf"{node} +\d+ +\d+ +\d+ +(\d+)", table)[1])


def test_first_victims_end_no_guest(vm):
    spares.wait()
    original = oom_score(vm.primary)
    assert original < oom_score(vm.standby) < oom_score(vm.third) == 1000

    # Only a first victim may have the memory, or a kill would not free it.
    keeper, = pair.memory_keepers(vm.standby)
    assert oom_score(vm.standby, keeper) == 1000
    files = pair.output(
        vm.standby, "read -r pid _ </run/lab/kemarid; ls -l /proc/$pid/fd")
    assert "socket:" in files and "kemari-ram" not in files
    pair.on(vm.standby, "kill", "-KILL", str(keeper))
    wait_for("a new keeper", lambda: pair.memory_keepers(vm.standby)
             not in ([], [keeper]), 60, 0.2)

    # This node's QEMUs inherit another score, as from OOMScoreAdjust.
    pair.shell(vm.third, "echo 7 >/proc/$(pidof libvirtd)/oom_score_adj")
    before = spares.wait()
    faults.signal_qemu(vm.third)
    spares.wait(unlike=before)
    since_us = now_us()
    faults.signal_qemu(vm.primary)
    pair.wait_protected_again(since_us)
    assert pair.sides() == (vm.standby, vm.third)
    assert oom_score(vm.standby) == original

    faults.signal_service(vm.third, "kemarid")
    wait_for("the keeper to end with kemarid",
             lambda: not pair.memory_keepers(vm.third), 30, 0.2)
    faults.systemctl(vm.third, "start", "kemarid")
    pair.assert_kemarictl(vm.third, "protect vm0", 0)
    wait_for_score(vm.third, 900)

    # After a downgrade, the next kemarid would never lower the score.
    faults.systemctl(vm.third, "stop", "kemarid")
    assert oom_score(vm.third) == 7
    faults.systemctl(vm.third, "start", "kemarid")
    pair.assert_kemarictl(vm.third, "protect vm0", 0)
    wait_for_score(vm.third, 900)
    faults.signal_qemu(vm.standby)
    wait_for_score(vm.third, 7)
    vm.client.wait_for_answers()


def test_untouched_plain_guest_counts(vm):
    def start_plain(node):
        disks.live_path(node, "/run/plain.xml").write_text(PLAIN)
        pair.on(node, "virsh", "create", "--paused", "/run/plain.xml")
        wait_for("the limit to fall", lambda: limit_mib(node) == 1, 60, 1)

    spares.wait()
    start_plain(vm.primary)
    # That host would admit no standby in place of the primary.
    for command in "drill vm0", "move-disk vm0 vda /var/tmp/moved.img":
        pair.assert_kemarictl(vm.third, f"{command} --dry-run", 1,
                              f"{vm.primary} lacks")
    for node in vm.third, vm.standby:
        start_plain(node)
    wait_for("the spare to give way", lambda: pair.transitions(
        vm.since_us, reason="other VMs need its memory"), 60, 0.5)
    assert pair.sides() == (vm.primary, vm.standby)

    faults.signal_qemu(vm.primary)
    vm.wait_for_failover()
    admin.wait_for_reason("lacks", "MiB of memory")
    pair.wait_for_output(vm.standby, "kemarictl status", "outside Kemari")
    vm.client.wait_for_answers()

    pair.on(vm.third, "virsh", "destroy", "plain")
    pair.wait_protected()
    assert pair.sides() == (vm.standby, vm.third)


def test_guest_has_huge_pages_from_adoption_to_release(lab):
    def assert_huge_pages(node):
        smaps = pair.on(node, "cat",
                        f"/proc/{plain.qemu_pid(node)}/smaps_rollup")
        assert kept.huge_bytes(smaps) > 0, smaps
        # Otherwise an unprivileged QEMU cannot see the file's holes.
        assert pair.on(node, "find", f"/proc/{plain.qemu_pid(node)}/fd",
                       "-lname", "*/kemari-ram-*", "-exec", "stat", "-Lc", "%a",
                       "{}", "+").split() == ["666"]

    spares.configure_all("[replication]", "spare = no")
    plain.start("node1")
    client = Client()
    client.start()
    pair.assert_kemarictl("node1", "adopt vm0", 0)
    pair.wait_protected()
    primary, standby = pair.sides()
    assert_huge_pages(primary)
    assert_huge_pages(standby)

    # A new kemarid finds a file that has outlived its first QEMU.
    for _ in range(2):
        wait_for("a keeper", lambda: pair.memory_keepers(standby), 60, 0.2)
        since_us = now_us()
        faults.signal_qemu(standby)
        pair.wait_protected_again(since_us)
        assert pair.transitions(since_us, "reused")
        faults.systemctl(standby, "restart", "kemarid")
        pair.assert_kemarictl(standby, "protect vm0", 0)

    pair.assert_kemarictl(primary, "release vm0", 0)
    assert_huge_pages(primary)
    client.wait_for_answers()
    client.verify()
