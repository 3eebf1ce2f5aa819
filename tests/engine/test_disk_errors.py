# SPDX-License-Identifier: GPL-2.0-or-later
"""Replicated disks that fail or hang, during a resync and under protection.

In each test, node a begins as the primary and node b as the standby.
"""

import random
import shutil
import time

import pytest

from kmrtest.engine import image, trial
from kmrtest.engine.faulty_disk import FAIL, HANG, FailingDisk, ScriptedDisk
from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import (BLOCK, BUFFERS, FLUSH, IN, KIB, MIB,
                                       OUT, REGION, SECTOR, SIZE, Vm, differing,
                                       fill, two_nodes)
from kmrtest.qmp import QemuError
from kmrtest.wait import assert_stays

pytestmark = pytest.mark.parallel

BAD = 5 * MIB + 3 * SECTOR
READS_BAD = f"[ $1 = pread -a $at -le {BAD} -a $end -gt {BAD} ]"


@pytest.mark.quick
@pytest.mark.parametrize("operation, error, message", [
    pytest.param("pwrite", "EIO", "written: Input/output error", id="write"),
    pytest.param("pwrite", "ENOSPC", "written: No space left", id="full"),
    pytest.param("flush", "EIO", "flushed: Input/output error", id="flush")])
def test_standby_with_a_disk_error_cannot_take_over(qemu, operation, error,
                                                    message):
    a, b = two_nodes(qemu)
    with FailingDisk.attach(b, operation, error) as disk:
        vm = Vm(a)
        vm.protect(b)
        disk.fail()
        vm.complete((OUT, REGION, BLOCK))
        vm.flush()
        reason = a.machine.wait_state("holding")["reason"]
        assert f"'vda' can't be {message}" in reason
        with pytest.raises(QemuError):
            vm.take_over()
        vm.lose_standby()
        disk.repair()
        vm.protect(b)
        vm.assert_in_sync()


@pytest.mark.ci
def test_takeover_waits_for_a_hung_standby_disk(qemu):
    a, b = two_nodes(qemu)
    with FailingDisk.attach(b) as disk:
        vm = Vm(a)
        vm.protect(b, timeout_ms=4000)
        disk.freeze()
        vm.complete((OUT, 0, BLOCK))
        assert "'vda' is too slow" in a.machine.wait_state("holding")["reason"]
        assert a.machine.wait_state("holding")["cause"] == "standby-disk"
        a.kill()
        vm.command(b, "takeover")
        b.machine.wait_state("taking-over")
        assert_stays("the takeover waits for the disk",
                     lambda: b.machine.kemari()["state"] == "taking-over", 0.2)
        disk.thaw()
        b.machine.wait_state("none")
        image.run("qemu-img", "compare", "-U", a.path, b.path)


@pytest.mark.parametrize("first, awaited", [
    ("primary", False), ("primary", True), ("standby", False),
    pytest.param("standby", True, marks=pytest.mark.ci)])
def test_guest_goes_on_with_the_disk_that_returns_first(qemu, first, awaited):
    """The primary's disk hangs before the guest has another request for it."""
    a, b = two_nodes(qemu)
    with ScriptedDisk.attach(a) as own, FailingDisk.attach(b) as other:
        vm = Vm(a)
        vm.protect(b, timeout_ms=4000)
        own.set_rule(f"[ $1 = pread ] && {HANG}")
        other.freeze()
        vm.complete((OUT, 0, BLOCK))
        if awaited:
            vm.flush()
        poll("the primary to test its disk, or to drop the standby",
             lambda: own.is_hung() or a.machine.kemari()["state"] == "holding")
        info = a.machine.assert_state_stays("protected", 0.5)
        assert info["peer-busy-ms"] == 0, "kemarid would drop the standby"
        if first == "primary":
            own.set_rule("")
            assert a.machine.wait_state("holding")["cause"] == "standby-disk"
        else:
            other.thaw()
            vm.wait_committed()
            vm.fail_over()
            assert b.read(0, BLOCK) == vm.requests[0][1]


def test_stalled_standby_stays_while_the_primary_can_only_read(qemu):
    a, b = two_nodes(qemu)
    with ScriptedDisk.attach(a) as own, FailingDisk.attach(b) as other:
        vm = Vm(a)
        vm.protect(b, timeout_ms=4000)
        own.set_rule(f"[ $1 = flush ] && {HANG}")
        other.freeze()
        vm.complete((OUT, 0, BLOCK))
        vm.submit((FLUSH, 0, 0))
        own.wait_hung()
        a.machine.assert_state_stays("protected", 6)
        own.set_rule("")
        assert "'vda' is too slow" in a.machine.wait_state("holding")["reason"]


@pytest.mark.quick
@pytest.mark.parametrize("operation, error", [
    pytest.param("pwrite", "EIO", id="write"),
    pytest.param("pwrite", "ENOSPC", id="full"),
    pytest.param("flush", "EIO", id="flush")])
def test_handover_completes_a_request_that_failed(qemu, operation, error):
    a, b = two_nodes(qemu)
    with FailingDisk.attach(a, operation, error) as disk:
        vm = Vm(a)
        vm.protect(b)
        disk.fail()
        vm.submit((OUT, 0, BLOCK))
        if operation == "flush":
            vm.wait_done()
            vm.submit((FLUSH, 0, 0))
        poll("the I/O error to stop the guest",
             lambda: a.machine.run_state() == "io-error" or vm.is_done())
        assert not vm.is_done(), f"the guest saw a failed {operation} complete"
        vm.command(a, "handover")
        a.machine.wait_state("handed-over")
        vm.take_over()
        vm.swap_roles()
        assert b.read(0, BLOCK) == vm.requests[0][1]
        a.kill()
        disk.repair()
        vm.protect(a)
        vm.assert_in_sync()


@pytest.mark.quick
def test_error_in_the_last_blocks_of_a_resync_holds_no_output(qemu):
    a, b = two_nodes(qemu, REGION)
    fill(a, 0, MIB)
    with FailingDisk.attach(b) as disk:
        disk.fail()
        Vm(a).start_sync(b, confirm=False, interval_ms=100)
        state = a.machine.wait_state("none", "holding")
        assert "synchronization failed" in state["reason"]


@pytest.mark.ci
@pytest.mark.parametrize("operation", ["pread", "flush"])
@pytest.mark.parametrize("side", ["source", "target"])
def test_failed_resync_names_the_disk_and_can_be_retried(qemu, side, operation):
    a, b = two_nodes(qemu)
    node, whose = (a, "primary's") if side == "source" else (b, "its")
    verb = "read" if operation == "pread" else "flushed"
    fill(a, 0, MIB)
    fill(b, 0, MIB)
    with FailingDisk.attach(node, operation) as disk:
        vm = Vm(a)
        vm.complete((OUT, 0, BLOCK))
        vm.prepare(b)  # QEMU must open the image before it fails.
        disk.fail()
        vm.migrate()
        reason = a.machine.wait_state("none", "in-sync")["reason"]
        assert f"{whose} disk 'vda' can't be {verb}" in reason
        vm.complete((OUT, REGION, BLOCK))
        b.kill()
        disk.repair()
        vm.protect(b)
        vm.assert_in_sync()


@pytest.mark.ci
def test_hung_resync_target_holds_no_write(qemu):
    a, b = two_nodes(qemu)
    fill(a, 0, SIZE)
    with ScriptedDisk.attach(b) as disk:
        vm = Vm(a)
        disk.set_rule(f"[ $1 = pwrite -a $at -ge {8 * MIB} ] && {HANG}")
        vm.start_sync(b)
        disk.wait_hung()
        # Each offset gets a journaled write, and then one that is skipped.
        for number in range(48):
            vm.submit((OUT, number % 16 * MIB, MIB))
            assert not vm.is_held(), f"write {number} is held"
        disk.set_rule("")
        vm.confirm()
        vm.assert_in_sync()


@pytest.mark.ci
def test_hung_resync_target_does_not_throttle_the_vcpus(qemu):
    """The guest dirties more memory than one checkpoint can hold."""
    a, b = two_nodes(qemu)
    a.memory_mib = b.memory_mib = 192
    fill(a, 0, MIB)
    with ScriptedDisk.attach(b) as disk:
        vm = Vm(a)
        disk.set_rule(f"[ $1 = pwrite ] && {HANG}")
        vm.start_sync(b, staging=64 * MIB, trial_ms=100)
        disk.wait_hung()
        for mib in range(16, 192, 8):
            a.bus("memset", mib * MIB, 8 * MIB, mib)
        vm.complete((OUT, 0, BLOCK), source=100 * MIB)
        time.sleep(2.2)  # The throttle figure covers the last whole second.
        assert a.assert_state("syncing")["throttle"] == 0
        disk.set_rule("")
        vm.confirm()
        vm.assert_in_sync()
        vm.take_over()
        stale_mib = [mib for mib in range(16, 192)
                     if b.bus("readb", mib * MIB) != mib // 8 * 8]
        assert not stale_mib, "the standby lacks guest memory"


@pytest.mark.ci
def test_guest_that_outruns_the_resync_is_throttled_late(qemu):
    a, b = two_nodes(qemu)
    rng = random.Random(1)

    def write_is_held():
        vm.submit(*((OUT, stripe * 2 * MIB + rng.randrange(256) * BLOCK, MIB)
                    for stripe in range(8)))
        return vm.is_held()

    def ends_under_load():
        if vm.is_done():
            write_is_held()
        return a.machine.kemari()["state"] != "syncing"

    fill(a, 0, MIB)
    with ScriptedDisk.attach(b) as disk:
        vm = Vm(a)
        # Each pass ends with a flush, which hangs until the guest has written.
        disk.set_rule(f"[ $1 = flush ] && {HANG}")
        vm.start_sync(b, timeout_ms=10000, busy_timeout_ms=120000)
        for _ in range(20):
            disk.wait_hung()
            if any(write_is_held() for _ in range(6)):
                break
            disk.resume()
        else:
            pytest.fail("the guest is never throttled")
        assert a.disk()["done"] >= 2 * SIZE, "the guest is throttled too early"
        vm.wait_done()  # A stalled target must not hold the writes for ever.
        a.assert_state("syncing")
        disk.set_rule("")
        poll("the resync to end under load", ends_under_load)
        vm.confirm()
        vm.wait_done()
        vm.assert_in_sync()


@pytest.mark.ci
def test_resync_skips_and_reports_an_unreadable_sector(qemu):
    a, b = two_nodes(qemu)
    fill(a, 0, SIZE)
    fill(b, 0, SIZE)
    expected = a.content()
    expected[BAD:BAD + SECTOR] = b.read(BAD, SECTOR)
    with ScriptedDisk.attach(a) as disk:
        disk.set_rule(f"{READS_BAD} && {FAIL}")
        vm = Vm(a)
        vm.protect(b, clean_ms=10)
        wrong_blocks = differing(b.content(), expected)
        assert not wrong_blocks
        assert a.disk()["unreadable"] == SECTOR
        assert f"offset {BAD}" in a.machine.stderr_text()
        disk.set_rule("")
        vm.lose_standby()
        vm.protect(b)
        vm.assert_in_sync()
        assert a.disk()["unreadable"] == 0


@pytest.mark.ci
def test_resync_rewrites_only_the_unreadable_target_block(qemu):
    chunk = 64 * KIB
    a, b = two_nodes(qemu)
    fill(a, 0, SIZE)
    shutil.copy(a.path, b.path)
    with ScriptedDisk.attach(b) as disk:
        disk.set_rule(f"{READS_BAD} && {FAIL}")
        vm = Vm(a)
        vm.protect(b)
        vm.assert_in_sync()
        assert a.disk()["copied"] == chunk
        assert f"offset {BAD - BAD % chunk}" in b.machine.stderr_text()


@pytest.mark.ci
def test_resync_retries_a_transient_read_error(qemu):
    a, b = two_nodes(qemu)
    fill(a, 0, SIZE)
    with ScriptedDisk.attach(a) as disk:
        disk.set_rule(f"{READS_BAD} && {{ [ $3 = {SECTOR} ] && : >$f.rule; "
                      f"{FAIL}; }}")
        vm = Vm(a)
        vm.protect(b)
        vm.assert_in_sync()
        assert a.disk()["unreadable"] == 0


@pytest.mark.ci
def test_trial_load_does_not_copy_the_buffers_of_hung_reads(qemu):
    a, b = two_nodes(qemu)
    a.memory_mib = b.memory_mib = 128
    reads = 64
    with ScriptedDisk.attach(a) as disk:
        vm = Vm(a)
        a.bus("memset", BUFFERS, reads * MIB, 1)
        vm.protect(b, trial_ms=trial.TRIAL_MS)
        before = trial.peak_bytes(b.machine)
        disk.set_rule(f"[ $1 = pread ] && {HANG}")
        vm.submit(*[(IN, 0, MIB)] * reads)
        disk.wait_hung()
        # The standby has buffers of its own for the reads that it mirrors.
        assert trial.peak_bytes(b.machine) - before < reads * MIB // 2
        poll("equal memory",
             lambda: not trial.differing_pages(a.machine, b.machine))
        vm.fail_over()
        assert b.machine.memory(reads * MIB, BUFFERS) == bytes(reads * MIB)
