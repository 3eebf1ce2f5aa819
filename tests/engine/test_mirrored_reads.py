# SPDX-License-Identifier: GPL-2.0-or-later
"""The standby repeats the guest's reads, so that their data need not be sent.

Whatever its replica does, the guest gets the data of the primary's, and a
takeover has that data too.
"""

import os
import random

import pytest

from kmrtest.engine import image, link, tls
from kmrtest.engine.faulty_disk import FAIL, HANG, ScriptedDisk, SlowDisk
from kmrtest.engine.machine import assert_same_memory
from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import (BUFFER, BUFFERS, DISCARD, HEADERS, IN,
                                       KIB, MIB, OUT, SECTOR, ZEROES, Vm, fill,
                                       two_nodes)

pytestmark = [pytest.mark.parallel, pytest.mark.ci]

DISK = 16 * MIB
# On such a link, a read waits so long that a busy standby is still in time.
LINK_MBIT = 20
READS = [(IN, mib * MIB, MIB) for mib in (0, 2, 4)]  # The gaps prevent a merge.
SIZE = len(READS) * MIB
ON_READ = "[ $1 != pread ] || "


class SlowVm(Vm):
    """Has equal replicas with random data, and a slow link."""

    def __init__(self, qemu, device="", memory_mib=16, size=DISK, fmt="raw"):
        a, self.other = two_nodes(qemu, size, fmt)
        fill(a, 0, size)
        image.run("qemu-img", "convert", "-f", "raw", "-O", fmt, a.path,
                  self.other.path)
        for node in a, self.other:
            node.device, node.memory_mib = device, memory_mib
        super().__init__(a)

    def migrate(self):
        standby = self.standby.machine
        standby.command("migrate-incoming", uri="tcp:127.0.0.1:0")
        port = standby.command("query-migrate")["socket-address"][0]["port"]
        port = link.shape(int(port), LINK_MBIT)
        self.primary.machine.command("migrate", uri=f"tcp:127.0.0.1:{port}")

    def connect(self):
        """Completes the pair, and lets the primary measure its link."""
        self.migrate()
        self.confirm()
        self.primary.bus.write(14 * MIB, os.urandom(MIB))
        self.wait_committed()

    def pair(self, **settings):
        self.prepare(self.other, **{"interval_ms": 50, **settings})
        self.connect()

    def count(self, name):
        return self.primary.machine.kemari()["dictionary"][name]

    def assert_read(self, node, requests):
        """Asserts that the RAM of `node` has the result of the `requests`."""
        for slot, (_, offset, size) in enumerate(requests):
            assert node.machine.memory(1, HEADERS + 64 * slot + 32) == b"\0"
            assert node.machine.memory(size, BUFFERS + slot * BUFFER) == \
                self.data[offset:offset + size]

    def read(self, requests=READS):
        """Checks the reads on both sides, and returns the link's bytes."""
        machine = self.primary.machine
        self.data = self.primary.content()
        before = machine.kemari()["bytes"]
        self.complete(*requests)
        self.assert_read(self.primary, requests)
        self.wait_committed()
        sent = machine.kemari()["bytes"] - before
        end = max(16 * MIB, BUFFERS + requests[0][2])
        assert_same_memory(machine, self.standby.machine, end // MIB)
        return sent


@pytest.fixture
def vm(qemu):
    return SlowVm(qemu)


@pytest.fixture
def standby_disk(vm):
    with ScriptedDisk.attach(vm.other) as disk:
        yield disk


@pytest.mark.parametrize("kind", ["plain", "tls", "zstd", "iothread"])
def test_read_is_not_sent(qemu, kind):
    vm = SlowVm(qemu, ",iothread=io" * (kind == "iothread"))
    vm.prepare(vm.other, interval_ms=50)
    if kind in ("tls", "zstd"):
        keys = tls.Keys("psk", qemu.path("keys"))
        keys.use(vm.standby.machine, "server")
        keys.use(vm.primary.machine, "client")
    if kind == "zstd":
        vm.primary.machine.command("x-kemari-compress")
    vm.connect()

    assert vm.read() < SIZE // 20

    assert (vm.count("mirrored"), vm.count("dropped")) == (SIZE, 0)
    vm.fail_over()
    vm.assert_read(vm.primary, READS)


@pytest.mark.parametrize("offset, size", [
    (SECTOR, 255 * KIB), (DISK - MIB, MIB), (3 * SECTOR, 9 * MIB + SECTOR)],
    ids=["unaligned", "last", "several_parts"])
def test_read_of_any_range_is_not_sent(vm, offset, size):
    vm.pair()
    assert vm.read([(IN, offset, size)]) < size // 8
    assert vm.count("mirrored") == size


def test_large_read_is_sent_before_it_leaves_the_dictionary(qemu):
    """The guest is so large that its shadows hold the whole buffer."""
    size = 56 * MIB
    vm = SlowVm(qemu, memory_mib=512, size=size)
    vm.pair()
    sent = vm.read([(IN, 0, size)])
    # On a busy host, the end of the request is too late to be mirrored.
    mirrored = vm.count("mirrored")
    assert mirrored and sent < size - mirrored + size // 8


def test_small_read_is_not_mirrored(vm):
    vm.pair()
    vm.read([(IN, 0, 16 * KIB)])
    assert vm.count("mirrored") == vm.count("dropped") == 0


def test_copy_is_not_sent(vm):
    vm.pair()
    before = vm.primary.machine.kemari()["bytes"]
    vm.read([(IN, 0, MIB)])
    vm.complete((OUT, 8 * MIB, MIB), source=BUFFERS)
    vm.assert_in_sync()
    assert vm.primary.machine.kemari()["bytes"] - before < MIB // 10


def test_replica_that_differs_costs_only_bandwidth(vm):
    vm.pair()
    with open(vm.standby.path, "r+b") as file:
        file.seek(2 * MIB + 12345)
        byte = file.read(1)[0]
        file.seek(-1, os.SEEK_CUR)
        file.write(bytes([byte ^ 1]))

    assert MIB < vm.read() < 2 * MIB

    assert (vm.count("mirrored"), vm.count("dropped")) == (2 * MIB, MIB)
    vm.fail_over()
    vm.assert_read(vm.primary, READS)


def test_read_that_overtakes_a_write_gets_the_new_data(vm):
    vm.pair(interval_ms=1000)
    for _ in range(3):
        vm.complete((OUT, 0, 4 * KIB))
        vm.read([(IN, 0, MIB)])
    assert vm.count("dropped")


def test_overlapping_requests(qemu, seed):
    rng = random.Random(seed)
    vm = SlowVm(qemu, ",iothread=io", fmt="qcow2")
    vm.pair(interval_ms=5, max_in_flight=4, trial_ms=100)
    for _ in range(8):
        vm.complete(*((rng.choice((IN, IN, IN, OUT, ZEROES, DISCARD)),
                       rng.randrange(0, MIB, SECTOR),
                       rng.randrange(32 * KIB, 256 * KIB, SECTOR))
                      for _ in range(8)))
        vm.complete((OUT, rng.randrange(0, MIB, SECTOR), 64 * KIB),
                    source=BUFFERS + rng.randrange(32 * KIB))
    vm.assert_in_sync()
    assert_same_memory(vm.primary.machine, vm.standby.machine, 16)
    assert vm.count("mirrored") + vm.count("dropped")


def test_grown_part_of_a_disk_is_mirrored(vm):
    vm.pair()
    vm.lose_standby()
    vm.wait_unpaired()
    vm.primary.machine.command("block_resize", node_name="d", size=DISK + MIB)
    os.truncate(vm.other.path, DISK + MIB)
    vm.pair()
    vm.read([(IN, DISK - MIB, 2 * MIB)])
    assert vm.count("mirrored") == 2 * MIB


def test_replica_that_fails_costs_only_bandwidth(vm, standby_disk):
    vm.pair()
    standby_disk.set_rule(ON_READ + FAIL)

    assert vm.read() > SIZE

    assert vm.count("dropped") and not vm.count("mirrored")
    vm.fail_over()
    vm.assert_read(vm.primary, READS)


def test_replica_that_hangs_costs_only_bandwidth(vm, standby_disk):
    """Neither trial loads nor writes wait for the hung reads."""
    vm.pair(trial_ms=100, timeout_ms=8000)
    standby_disk.set_rule(ON_READ + HANG)

    assert vm.read() > SIZE

    assert standby_disk.is_hung() and not vm.count("mirrored")
    vm.read([(IN, 8 * MIB, MIB)])
    vm.complete((OUT, 12 * MIB, 4 * KIB))
    vm.assert_in_sync()
    standby_disk.set_rule("")
    poll("the late answers", lambda: vm.count("mirrored") == SIZE)
    trials = vm.standby.machine.kemari()["trial-us"]["count"]
    poll("a trial load", lambda:
         vm.standby.machine.kemari()["trial-us"]["count"] > trials)
    assert vm.read([(IN, 10 * MIB, MIB)]) < MIB // 10


@pytest.mark.parametrize("writes", [1, 0], ids=["write", "handover"])
def test_reads_do_not_clog_a_slow_replica(qemu, writes):
    """The guest does not wait for that replica, which would need 11 s."""
    vm = SlowVm(qemu, memory_mib=64)
    with SlowDisk.attach(vm.other, 200):
        vm.pair(timeout_ms=6000)
        vm.complete(*((IN, i * 256 * KIB, 32 * KIB) for i in range(56)))
        for _ in range(writes):
            vm.complete((OUT, 0, 4 * KIB))
            vm.flush()
            vm.wait_committed()
        vm.command(vm.primary, "handover")
        event = vm.primary.machine.wait_state("holding", "handed-over")
        assert event["state"] == "handed-over", event["reason"]


def test_repeated_read_is_no_stall(vm, standby_disk):
    """Each query finds a read of the same sectors in progress."""
    vm.pair()
    standby_disk.set_rule(ON_READ + HANG)
    for mib in 1, 2:
        vm.submit((IN, 0, MIB))
        standby_disk.wait_hung()
        progress = vm.standby.machine.command("query-kemari-progress")
        assert "stalled-disk" not in progress
        standby_disk.resume()
        vm.wait_done()
        poll("the verdict", lambda: vm.count("mirrored") == mib * MIB)


@pytest.mark.parametrize("fmt", ["raw", "qcow2"])
def test_takeover_needs_no_hung_read(qemu, fmt):
    vm = SlowVm(qemu, fmt=fmt)
    with ScriptedDisk.attach(vm.other) as standby_disk:
        vm.pair()
        standby_disk.set_rule(ON_READ + HANG)
        vm.read()
        vm.fail_over()
        vm.assert_read(vm.primary, READS)


def test_takeover_to_an_iothread_reports_a_hung_read(qemu):
    """The device's start drains its disk, which must not block the monitor."""
    vm = SlowVm(qemu, ",iothread=io")
    with ScriptedDisk.attach(vm.other) as standby_disk:
        vm.pair()
        standby_disk.set_rule(ON_READ + HANG)
        vm.read()
        vm.primary.kill()
        standby = vm.standby.machine
        vm.command(vm.standby, "takeover")
        poll("the cause of the delay", lambda:
             "'vda' is not responding" in standby.kemari()["reason"])
        standby_disk.set_rule("")
        standby.wait_state("running")
        vm.assert_read(vm.standby, READS)


def test_takeover_repeats_a_waiting_read(vm, standby_disk):
    vm.pair()
    vm.data = vm.primary.content()
    standby_disk.set_rule(ON_READ + HANG)
    vm.submit(*READS)
    standby_disk.wait_hung()
    vm.primary.machine.wait_checkpoints(2)
    vm.primary.kill()
    standby_disk.set_rule("")
    vm.take_over()
    vm.swap_roles()
    assert len(vm.requests) == len(READS)
    vm.assert_read(vm.primary, READS)


def test_no_handover_to_a_hung_replica(vm, standby_disk):
    vm.pair(timeout_ms=8000)
    standby_disk.set_rule(ON_READ + HANG)
    vm.read()
    vm.command(vm.primary, "handover")
    event = vm.primary.machine.wait_state("holding", "handed-over")
    assert "its disk 'vda' is too slow" in event["reason"]
    vm.release()
    vm.complete(*READS)
    vm.assert_read(vm.primary, READS)


def test_waiting_read_survives_the_standby(vm, standby_disk):
    vm.pair()
    vm.data = vm.primary.content()
    standby_disk.set_rule(ON_READ + HANG)
    vm.submit(*READS)
    standby_disk.wait_hung()
    vm.lose_standby()
    vm.wait_done()
    vm.assert_read(vm.primary, READS)
    standby_disk.set_rule("")
    vm.pair()
    assert vm.read([(IN, 8 * MIB, MIB)]) < MIB // 10


def test_device_reset_needs_no_answer(qemu):
    vm = SlowVm(qemu, ",iothread=io")
    vm.pair()
    vm.standby.machine.freeze()
    vm.submit(*READS)
    vm.reset()
    vm.standby.machine.thaw()
    vm.read()


def test_error_of_the_primary_reaches_the_guest(vm):
    """The standby's data is no substitute, because nothing has confirmed it."""
    node = vm.primary
    node.kill()
    with ScriptedDisk.attach(node) as disk:
        vm.boot(node)
        vm.pair()
        disk.set_rule(ON_READ + FAIL)
        vm.complete((IN, 0, MIB))
        assert node.machine.memory(1, HEADERS + 32) == b"\1"
        poll("the verdict", lambda: vm.count("dropped") == MIB)
        disk.set_rule("")
        assert vm.read() < SIZE // 20
