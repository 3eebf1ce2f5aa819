# SPDX-License-Identifier: GPL-2.0-or-later
"""Replicated disks: what a resync copies, how writes travel, what is refused.

In each test, node a begins as the primary and node b as the standby.
"""

import shutil
import time

import pytest

from kmrtest.engine.faulty_disk import FailingDisk
from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import (BLOCK, BUFFERS, DISCARD, GIB, MIB, OUT,
                                       REGION, SIZE, Node, Vm, differing, fill,
                                       two_nodes)
from kmrtest.qmp import QemuError
from kmrtest.wait import assert_stays

pytestmark = pytest.mark.parallel


@pytest.mark.ci
def test_resync_copies_only_what_the_standby_missed(qemu, record_property):
    a, b = two_nodes(qemu, 8 * GIB, "qcow2")
    fill(a, 0, 96 * MIB)
    vm = Vm(a)
    vm.protect(b)
    vm.lose_standby()
    for number in range(64):
        vm.complete((OUT, number * 100 * MIB + BLOCK, MIB))
    assert a.disk()["state"] == "stale"
    vm.protect(b)
    vm.assert_in_sync()
    disk = a.disk()
    record_property("compared_mib", disk["total"] // MIB)
    record_property("copied_mib", disk["copied"] // MIB)
    assert disk["state"] == "equal"
    assert 64 * MIB <= disk["copied"] <= 80 * MIB
    assert disk["total"] <= 81 * REGION


@pytest.mark.ci
def test_resync_after_boot_finds_offline_changes(qemu):
    a, b = two_nodes(qemu, 8 * GIB, "qcow2")
    fill(a, 0, 96 * MIB)
    vm = Vm(a)
    vm.protect(b)
    vm.lose_standby()
    for number in range(63):
        vm.complete((OUT, number * 100 * MIB, MIB))
    a.kill()
    fill(a, 7 * GIB, MIB)
    vm.boot(a)
    vm.protect(b)
    vm.assert_in_sync()
    assert a.disk()["copied"] == 64 * MIB


@pytest.mark.quick
def test_old_primary_resyncs_by_the_write_intent_bitmap(qemu):
    a, b = two_nodes(qemu, GIB)
    vm = Vm(a)
    vm.protect(b)
    vm.complete((OUT, 500 * MIB, BLOCK))
    vm.wait_committed()
    vm.take_over()
    vm.complete((OUT, 501 * MIB, BLOCK))  # The old primary is still alive.
    vm.submit((OUT, 700 * MIB, BLOCK))
    assert_stays("a write outside the standby's write-intent bitmap is held",
                 lambda: not vm.is_done(), 0.2)
    a.kill()
    vm.swap_roles()
    vm.protect(a)
    vm.assert_in_sync()
    assert b.disk()["total"] <= 18 * REGION


@pytest.mark.ci
def test_restored_old_image_is_detected_and_repaired(qemu):
    a, b = two_nodes(qemu, GIB, "qcow2")
    vm = Vm(a)
    shutil.copy(b.path, b.path + ".old")
    vm.protect(b, clean_ms=10)
    for number in range(1, 20):
        vm.complete((OUT, number * 50 * MIB, BLOCK))
    poll("empty write-intent bitmaps",
         lambda: not a.disk()["dirty"] and not b.disk()["dirty"])
    vm.lose_standby()
    shutil.copy(b.path + ".old", b.path)
    vm.protect(b)
    a.machine.command("x-kemari-verify", action="repair")
    poll("the repair",
         lambda: a.machine.command("query-kemari-verify")["state"] == "done")
    vm.assert_in_sync()
    assert "differ where the guest has not written" in a.machine.stderr_text()


@pytest.mark.ci
def test_resync_is_rate_limited_and_allows_no_takeover(qemu):
    a, b = two_nodes(qemu)
    fill(a, 0, SIZE)
    vm = Vm(a)
    a.machine.command("migrate-set-parameters", max_bandwidth=SIZE // 4)
    began = time.monotonic()
    vm.start_sync(b)
    poll("the resync to make progress", lambda: a.disk()["done"])
    disk = a.disk()
    assert disk["state"] == "copying"
    assert disk["left-ms"] > 0
    with pytest.raises(QemuError):
        vm.take_over()
    vm.confirm()
    assert time.monotonic() - began >= 3


@pytest.mark.quick
def test_written_data_is_sent_once(qemu):
    """The data travels as guest memory, and not again as a disk write."""
    a, b = two_nodes(qemu)
    vm = Vm(a)
    vm.protect(b, interval_ms=100)
    before = a.machine.kemari()["bytes"]
    vm.complete(*((OUT, number * 2 * MIB, MIB) for number in range(8)))
    vm.assert_in_sync()
    assert 8 * MIB < a.machine.kemari()["bytes"] - before < 10 * MIB


@pytest.mark.ci
def test_reused_buffer_is_sent_as_a_delta(qemu, record_property):
    a, b = two_nodes(qemu)
    vm = Vm(a)
    vm.protect(b, interval_ms=100)
    vm.complete((OUT, 0, BLOCK))
    vm.wait_committed()
    before = a.machine.kemari()["bytes"]
    for number in range(100):
        vm.complete((OUT, number * BLOCK, BLOCK), filler=1)
    vm.assert_in_sync()
    sent = a.machine.kemari()["bytes"] - before
    record_property("bytes", sent)
    assert sent <= 25 * BLOCK


@pytest.mark.quick
def test_overlapping_writes_from_changing_buffers(qemu):
    a, b = two_nodes(qemu)
    with FailingDisk.attach(a) as disk:
        vm = Vm(a)
        vm.protect(b)
        vm.complete((OUT, 0, BLOCK))
        disk.freeze()
        vm.submit(*((OUT, number * BLOCK, 8 * BLOCK) for number in range(4)))
        vm.wait_committed()
        a.bus("memset", BUFFERS, BLOCK, 0xee)
        vm.wait_committed()
        disk.thaw()
        vm.wait_done()
        vm.assert_in_sync()


@pytest.mark.quick
def test_device_reset_drops_a_held_write_on_both_sides(qemu):
    a, b = two_nodes(qemu)
    vm = Vm(a)
    vm.protect(b)
    b.machine.freeze()
    vm.submit((OUT, 0, BLOCK))
    assert vm.is_held()
    vm.reset()
    b.machine.thaw()
    vm.assert_in_sync()
    assert a.read(0, BLOCK) == bytes(BLOCK)


@pytest.mark.ci
def test_device_reset_drops_the_rest_of_a_long_discard(qemu):
    a, b = two_nodes(qemu, 128 * MIB)
    a.use_blkdebug("max-write-zero=4096")  # This slows the first part down.
    a.device = b.device = ",ioeventfd=off"
    fill(a, 127 * MIB, MIB)
    vm = Vm(a)
    vm.protect(b)
    vm.complete((DISCARD, 0, BLOCK))  # A pair's first discard is a probe.
    for offset in range(0, 64 * MIB, REGION):
        vm.complete((OUT, offset, BLOCK))
    b.machine.freeze()
    vm.submit((DISCARD, 0, 128 * MIB))
    vm.reset()
    assert a.machine.kemari()["held-requests"] == 0


@pytest.mark.quick
def test_unacknowledged_journal_is_limited_to_32_mib(qemu):
    a, b = two_nodes(qemu)
    vm = Vm(a)
    vm.protect(b)
    vm.complete((OUT, 0, BLOCK))
    b.kill()
    a.machine.wait_state("holding")
    for _ in range(34):
        vm.submit((OUT, 0, MIB))
        if vm.is_held():
            break
    else:
        pytest.fail("no write was held")
    vm.release()
    vm.wait_done()


@pytest.mark.quick
def test_standby_reports_the_time_since_the_last_heartbeat(qemu):
    def silent_ms():
        return b.machine.kemari().get("silent-ms", 0)

    a, b = two_nodes(qemu)
    Vm(a).protect(b, heartbeat_ms=10)
    a.machine.freeze()
    poll("silent-ms to grow", lambda: silent_ms() > 200)
    a.machine.thaw()
    poll("silent-ms to drop", lambda: silent_ms() < 200)


def assert_refused(vm, node, message):
    """The standby's image must be untouched, and the guest must continue."""
    before = node.content()
    with pytest.raises(QemuError, match=message):
        vm.protect(node)
    overwritten = differing(node.content(), before)
    assert not overwritten
    vm.complete((OUT, 0, BLOCK))


@pytest.mark.quick
def test_refuses_a_disk_of_another_size(qemu):
    a, b = Node(qemu, "a", SIZE), Node(qemu, "b", 2 * SIZE)
    fill(a, 0, MIB)
    assert_refused(Vm(a), b, f"vda/virtio-backend' is '{SIZE}, discard' in"
                   ".*; use qemu-img resize")
    assert a.machine.kemari()["cause"] == "other"


@pytest.mark.quick
def test_refuses_an_image_that_another_vm_uses(qemu):
    a, b = two_nodes(qemu)
    fill(a, 0, MIB)
    b.start()
    assert_refused(Vm(a), b, "disk 'vda' is in use")


@pytest.mark.quick
def test_refuses_an_image_that_another_standby_uses(qemu):
    a, b = two_nodes(qemu)
    Vm(a).protect(b)
    assert_refused(Vm(Node(qemu, "c", SIZE)), b, "disk 'vda' is in use")


@pytest.mark.quick
def test_refuses_an_image_that_ignores_flushes(qemu):
    a, b = two_nodes(qemu)
    b.protocol += ",cache.no-flush=on"
    assert_refused(Vm(a), b, "cache=unsafe")


@pytest.mark.quick
def test_refuses_a_standby_that_expects_a_shared_disk(qemu):
    a, b = two_nodes(qemu)
    b.data_id = None
    with FailingDisk.attach(b):
        assert_refused(Vm(a), b, "in the primary, and missing here")


@pytest.mark.quick
def test_refuses_a_standby_whose_disk_is_full(qemu):
    a, b = two_nodes(qemu)
    fill(a, 0, MIB)
    with FailingDisk.attach(b, "pwrite", "ENOSPC") as disk:
        disk.fail()
        assert_refused(Vm(a), b, "'vda' can't be written: No space left")
        assert a.machine.kemari()["cause"] == "standby-disk"
