# SPDX-License-Identifier: GPL-2.0-or-later
"""The campaign's detectors find double runs and leaks. Its plans are safe."""

import contextlib
import datetime
import mmap
import random
import struct
import subprocess
import sys
import time

import pytest

from kmrtest.campaign import leaks, plan, records
from kmrtest.campaign.faults import KINDS
from kmrtest.lab import base, pair
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

FRAME = bytes(6) + bytes.fromhex("5254004b6d00") + bytes(48)
OUTPUTS = ("frames", "writes")


class History:
    """Writes a lab's records for vm0. Times are seconds since the start."""

    def __init__(self, directory):
        self.directory = directory
        self.start, self.start_us = time.time(), now_us()
        self.verify = records.Detector(["vm0"]).verify
        for node in plan.NODES:
            self.append(f"guest-{node}.pcap", struct.pack(
                "<IHHiIII", 0xa1b23c4d, 2, 4, 0, 0, 256, 1))

    def append(self, name, data):
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("ab") as file:
            file.write(data)

    def take_over(self, node, at):
        when = datetime.datetime.fromtimestamp(self.start + at)
        line = (f"{when:%b %d %T}.{when.microsecond // 1000:03} warning "
                "pair vm0: CLAIMED -> TAKING_OVER (test)\n")
        self.append(f"nodes/{node}/var/log/kemarid.out", line.encode())

    def output(self, node, at, what):
        at_us = self.start_us + int(at * 1e6)
        if what == "frames":
            self.append(f"guest-{node}.pcap", struct.pack(
                "<IIII", *divmod(at_us * 1000, 10**9), 60, 60) + FRAME)
        else:
            line = f"{at_us} 10.77.3.1{node[-1]} vm0 write 0 512\n"
            self.append("storage.log", line.encode())

    def run(self, node, at):
        """The node takes over, and runs the guest for less than a second."""
        self.take_over(node, at)
        for tick in range(25, 75):
            for what in OUTPUTS:
                self.output(node, at + tick / 100, what)


@pytest.fixture
def history(workdir, monkeypatch):
    for name in "DATA", "LOGS", "RECORDS":
        monkeypatch.setattr(base, name, str(workdir))
    return History(workdir)


@pytest.mark.parametrize("batches", [
    pytest.param([["node1", "node2"]], id="once"),
    pytest.param([["node1"], ["node2"]], id="between-checks"),
    pytest.param([["node1", "node2", "node1"]], id="and-back"),
])
def test_takeover_is_no_double_run(history, batches):
    for index, nodes in enumerate(batches):
        for at, node in enumerate(nodes, 10 * index):
            history.run(node, at)
        history.verify()


@pytest.mark.parametrize("what", OUTPUTS)
@pytest.mark.parametrize("node", [pytest.param("node1", id="old-owner"),
                                  pytest.param("node3", id="never-owner")])
def test_output_of_another_node_is_found(history, node, what):
    history.run("node1", 0)
    history.run("node2", 1)
    history.output(node, 1.5, what)
    with pytest.raises(AssertionError, match=f"{what} came from {node}"):
        history.verify()


@pytest.mark.parametrize("what", OUTPUTS)
def test_output_of_old_owner_is_found_in_a_later_check(history, what):
    for at, node in enumerate(["node1", "node2"]):
        history.run(node, at)
        history.verify()
    history.output("node1", 3, what)
    with pytest.raises(AssertionError, match=f"{what} came from node1"):
        history.verify()


def test_empty_records_are_refused(history):
    history.take_over("node1", 0)
    with pytest.raises(AssertionError, match="no output"):
        history.verify()


@pytest.mark.parametrize("events, expected", [
    pytest.param(["node2 ADOPTING DEGRADED", "node1 TAKING_OVER DEGRADED"],
                 ["node1", "node2", "node1"], id="kemarid-killed-in-takeover"),
    pytest.param(["node1 ADOPTING DEGRADED", "node2 ADOPTING SYNCHRONIZED"],
                 ["node1"], id="kemarid-restarted"),
])
def test_owners_follow_from_events(events, expected):
    owners = ["node1"]
    pair.add_owners(owners, [
        dict(zip(("node", "from", "to"), event.split()), mono_us=1)
        for event in events], 0)
    assert owners == expected


@pytest.mark.parametrize("disks", KINDS)
def test_plans_spare_a_majority_and_one_copy(disks):
    rng = random.Random(1)
    double_faults = 0
    for _ in range(7000):
        placement = {vm: rng.sample(plan.NODES, 2)
                     for vm in ("vm0", "vm1", "vm2")}
        chosen, _ = plan.draw(rng, KINDS[disks], placement)
        double_faults += len(chosen) > 1
        down = {fault.node for fault in chosen if fault.kind.effect == "node"}
        assert len(down) <= 1
        for vm, nodes in placement.items():
            killed = {fault.node for fault in chosen
                      if fault.kind.effect == "qemu" and fault.vm == vm}
            assert set(nodes) - down - killed, list(map(str, chosen))
    assert double_faults > 2000


def test_leak_is_found():
    samples = []
    with contextlib.ExitStack() as leaked:
        for _ in range(9):
            leaked.enter_context(open("/dev/null"))
            memory = mmap.mmap(-1, 4 << 20, mmap.MAP_PRIVATE)
            leaked.enter_context(memory).write(bytes(4 << 20))
            samples.append(leaks.usage("/proc/self"))
    growth = leaks.growth(samples)
    assert growth.fds == 3 and growth.kib > 8 << 10


def test_buffer_counts_before_it_is_filled():
    map_noreserve = 0x4000
    before = leaks.usage("/proc/self").kib
    with mmap.mmap(-1, 32 << 20, mmap.MAP_PRIVATE | map_noreserve) as buffer:
        empty = leaks.usage("/proc/self").kib
        for offset in range(0, len(buffer), mmap.PAGESIZE):
            buffer[offset] = 1
        full = leaks.usage("/proc/self").kib
    assert empty - before > 16 << 10 > full - empty


def test_heap_probe_follows_allocations(tmp_path):
    leaks.build_heap_probe(tmp_path / "probe.so")
    # The probe samples each second, so the first value needs a pause.
    script = ("import time; time.sleep(2); input('?'); "
              "leak = [bytearray(1024) for _ in range(500)]; input()")
    with subprocess.Popen(
            [sys.executable, "-c", script],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0,
            env={"LD_PRELOAD": tmp_path / "probe.so", "HEAP_USAGE_OF": "*",
                 "HEAP_USAGE": tmp_path / "heap"}) as child:
        child.stdout.read(1)
        path = tmp_path / f"heap.{child.pid}"
        before = leaks.heap_kib(path)
        child.stdin.write(b"\n")
        wait_for("the leak", lambda: leaks.heap_kib(path) > before + 400, 60)
        child.kill()


def test_warm_up_and_peaks_are_no_leak():
    assert leaks.growth([(1, 1), (2, 2), (5, 5), (5, 5), (5, 5),
                         (9, 9)]) == leaks.Usage(0, 0)
