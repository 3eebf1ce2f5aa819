# SPDX-License-Identifier: GPL-2.0-or-later
"""A resync resumes after an interruption, reads ahead, and skips holes.

In each test, node a is the primary and node b the target.
"""

import random
import shutil

import pytest

from kmrtest.engine.faulty_disk import HANG, ScriptedDisk
from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import (BLOCK, GIB, MIB, OUT, REGION, SECTOR,
                                       TIB, ZEROES, Node, Vm, fill, two_nodes)
from kmrtest.qmp import QemuError

pytestmark = pytest.mark.parallel

SIZE = 96 * MIB
CUT = 80 * MIB  # The target has flushed 64 MiB by then.
SUSPECT = "comparing all blocks"


def interrupt(vm, node, offset, rng=None):
    """Runs a resync until it writes at `offset`, and kills the target."""
    protocol = node.protocol
    node.use_blkdebug("inject-error.0.event=pwritev,"
                      "inject-error.0.iotype=write,"
                      f"inject-error.0.sector={offset // SECTOR}")
    with pytest.raises(QemuError):
        vm.protect(node)
    vm.lose_standby(rng)
    node.protocol = protocol


def boot(node, size=SIZE):
    fill(node, 0, size)
    vm = Vm(node)
    node.machine.command("migrate-set-parameters", max_bandwidth=0)
    return vm


@pytest.mark.ci
def test_resumes_and_copies_the_writes_since(qemu):
    a, b = two_nodes(qemu, SIZE)
    vm = boot(a)
    interrupt(vm, b, CUT)
    vm.complete((OUT, 5 * REGION, BLOCK), (ZEROES, 9 * REGION, BLOCK))
    before = a.bytes_read()
    vm.protect(b)
    # Of 16 flushed regions, two were written and at most six are samples.
    assert a.bytes_read() - before < SIZE - 7 * REGION
    assert a.disk()["done"] == a.disk()["total"] == SIZE
    assert SUSPECT not in a.machine.stderr_text()
    vm.assert_in_sync()


def test_resumes_after_a_power_cut_of_the_target(qemu, seed):
    a, b = Node(qemu, "a", SIZE), Node(qemu, "b", SIZE, volatile_cache=True)
    vm = boot(a)
    interrupt(vm, b, CUT, random.Random(seed))
    assert b.lost
    vm.protect(b)
    assert SUSPECT not in a.machine.stderr_text()
    vm.assert_in_sync()


def test_starts_over_if_the_target_was_rolled_back(qemu):
    a, b = two_nodes(qemu, SIZE)
    vm = boot(a)
    interrupt(vm, b, CUT)
    with open(b.path, "r+b") as file:
        file.truncate(56 * MIB)
        file.truncate(SIZE)
    vm.protect(b)
    assert SUSPECT in a.machine.stderr_text()
    vm.assert_in_sync()


def test_rollback_is_found_if_the_guest_rewrites_the_sample(qemu):
    a, b = two_nodes(qemu, SIZE)
    vm = boot(a)
    interrupt(vm, b, CUT)
    vm.complete(*((OUT, region * REGION, BLOCK) for region in range(3)))
    with open(b.path, "r+b") as file:
        file.write(bytes(3 * REGION))  # These regions delay the sample.
        file.truncate(14 * REGION)
        file.truncate(SIZE)
    a.machine.command("migrate-set-parameters", max_bandwidth=REGION // 2)
    vm.start_sync(b)
    poll("the plan", lambda: a.disk()["done"])
    vm.complete((OUT, 15 * REGION, BLOCK))
    a.machine.command("migrate-set-parameters", max_bandwidth=0)
    vm.confirm()
    vm.assert_in_sync()


def test_rollback_is_found_after_a_second_interruption(qemu):
    a, b = two_nodes(qemu, SIZE)
    vm = boot(a)
    interrupt(vm, b, CUT)
    for region in range(14):
        vm.complete((OUT, region * REGION, BLOCK))
    with open(b.path, "r+b") as file:
        file.write(bytes(14 * REGION))  # The next attempt flushes some of this.
        file.truncate(15 * REGION)
        file.truncate(SIZE)
    interrupt(vm, b, 12 * REGION)
    vm.protect(b)
    vm.assert_in_sync()


def test_full_comparison_continues_after_an_interruption(qemu):
    a, b = two_nodes(qemu, SIZE)
    vm = boot(a)
    vm.protect(b)
    vm.lose_standby()
    with open(b.path, "r+b") as file:
        file.write(bytes(BLOCK))
    vm.complete((OUT, REGION, BLOCK))
    interrupt(vm, b, REGION)
    assert SUSPECT in a.machine.stderr_text()
    before = a.bytes_read()
    vm.protect(b)
    assert a.bytes_read() - before >= SIZE - 4 * REGION


def test_starts_over_with_another_target(qemu):
    a, b = two_nodes(qemu, SIZE)
    vm = boot(a)
    interrupt(vm, b, CUT)
    vm.protect(Node(qemu, "c", SIZE))
    assert SUSPECT not in a.machine.stderr_text()
    vm.assert_in_sync()


@pytest.mark.seeds(full=3)
def test_random_interruptions_under_writes(qemu, seed):
    """The guest writes around the region that is being compared."""
    rng, size = random.Random(seed), 2 * SIZE
    a, b = two_nodes(qemu, size)
    fill(b, 0, rng.choice((0, SIZE, size)))
    vm = boot(a, size)

    def write_until(end):
        nonlocal last
        if a.machine.kemari()["state"] != "syncing":
            return True
        done = a.disk()["done"]
        if done != last and vm.is_done() and rng.randrange(3) == 0:
            offset = done + rng.randrange(-2 * REGION, 4 * REGION, BLOCK)
            vm.submit((OUT, offset % size, BLOCK))
        last = done
        return done >= end

    last = 0
    for end in *sorted(rng.sample(range(size), 3)), TIB:
        if vm.standby:
            vm.lose_standby()
        vm.start_sync(b, interval_ms=2)
        a.machine.wait_state("syncing")
        poll("the resync to advance", lambda: write_until(end))
    vm.confirm()
    vm.wait_done()
    assert SUSPECT not in a.machine.stderr_text()
    vm.assert_in_sync()


@pytest.mark.ci
def test_write_to_a_region_that_was_read_ahead(qemu):
    a, b = two_nodes(qemu, 4 * REGION)
    vm = boot(a, 4 * REGION)
    with ScriptedDisk.attach(b) as disk:
        vm.prepare(b, interval_ms=1)  # A checkpoint follows each region.
        disk.set_rule(f"[ $1 = pread ] && {HANG}")
        before = a.bytes_read()
        vm.migrate()
        poll("four regions to be read",
             lambda: a.bytes_read() - before >= 4 * REGION)
        vm.complete((OUT, 3 * REGION, BLOCK))
        disk.set_rule("")
        vm.confirm()
        vm.assert_in_sync()


def test_target_reads_several_regions_at_a_time(qemu):
    a, b = two_nodes(qemu, 5 * REGION)
    vm = boot(a, 5 * REGION)
    shutil.copy(a.path, b.path)
    with ScriptedDisk.attach(b) as disk:
        # The third region is delayed until the fifth has been requested.
        disk.set_rule(f"[ $at = {4 * REGION} ] && : >$f.rule; "
                      f"[ $at = {2 * REGION} ] && {HANG}")
        vm.protect(b)
        assert a.disk()["copied"] == 0


@pytest.mark.ci
def test_holes_are_not_read(qemu, record_property):
    extents, size = 16, 2 * TIB
    a, b = two_nodes(qemu, size)
    for number in range(extents):
        fill(a, number * (100 * GIB + MIB), MIB)
    vm = boot(a, 0)
    before = a.bytes_read()
    vm.protect(b, interval_ms=100)
    info = a.machine.kemari()
    messages = info["checkpoint"] - info["checkpoints"]
    record_property("messages", messages)
    assert a.bytes_read() - before < (extents + 1) * MIB
    assert messages < size // (16 * GIB) + 4 * extents
    vm.assert_in_sync()
