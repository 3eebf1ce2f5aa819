# SPDX-License-Identifier: GPL-2.0-or-later
"""A guest that powers off leaves its replicated disks in sync."""

import random
import time

import pytest

from kmrtest.engine.qtest import TIMEOUT_S, poll
from kmrtest.engine.replicated import (BLOCK, GIB, MIB, OUT, REGION, SIZE, TIB,
                                       Node, Vm, fill, two_nodes)
from kmrtest.qmp import QemuError

pytestmark = pytest.mark.parallel

PM_BASE = 0x600
IN_SYNC = ["KEMARI_DISKS_IN_SYNC", "SHUTDOWN"]


def power_off(node):
    """Enters S5 by the PIIX4's registers. QEMU stays, as under libvirt."""
    node.machine.command("set-action", shutdown="pause")
    node.bus.write_config(1, 3, {0x40: PM_BASE | 1, 0x80: 1})
    node.bus("outw", PM_BASE + 4, 1 << 13)


def wait_shutdown(node):
    """Waits for SHUTDOWN, and returns which events of IN_SYNC have come."""
    names = node.machine.event_names
    if "SHUTDOWN" not in names:
        node.machine.wait_event("SHUTDOWN", TIMEOUT_S)
    return [name for name in names if name in IN_SYNC]


def reset(node):
    node.machine.command("system_reset")
    poll("the reset", lambda: node.machine.run_state() == "prelaunch")


def bytes_read(node):
    with open(f"/proc/{node.machine.process.pid}/io") as file:
        return int(file.readline().split()[1])


@pytest.mark.quick
def test_both_replicas_survive_a_power_failure_after_shutdown(qemu):
    a, b = (Node(qemu, name, SIZE, "qcow2", volatile_cache=True)
            for name in "ab")
    vm = Vm(a)
    vm.protect(b, interval_ms=1000)
    vm.complete((OUT, 0, 32 * BLOCK))
    b.machine.freeze()
    vm.submit((OUT, REGION, 32 * BLOCK))
    assert vm.is_held()
    power_off(a)
    poll("the guest to stop", lambda: a.machine.run_state() != "running")
    assert a.machine.run_state() != "shutdown", "it must wait for the standby"
    b.machine.thaw()
    assert wait_shutdown(a) == IN_SYNC
    for node in b, a:
        node.kill(random.Random(1))
        lost = [offset for offset, data in vm.requests
                if node.read(offset, len(data)) != data]
        assert not lost, f"node {node.name} did not flush these writes"


@pytest.mark.quick
def test_guest_stays_off_after_reset_and_takeover(qemu):
    a, b = two_nodes(qemu)
    vm = Vm(a)
    vm.protect(b)
    power_off(a)
    wait_shutdown(a)
    vm.take_over()
    reset(a)
    a.machine.command("cont")
    poll("both sides to be shut down",
         lambda: a.machine.run_state() == b.machine.run_state() == "shutdown")


@pytest.mark.ci
def test_not_in_sync_if_the_standby_hangs(qemu):
    a, b = two_nodes(qemu)
    Vm(a).protect(b, timeout_ms=4000)
    b.machine.freeze()
    power_off(a)
    assert wait_shutdown(a) == ["SHUTDOWN"]


@pytest.mark.quick
def test_not_in_sync_after_a_failed_write(qemu):
    a, b = two_nodes(qemu)
    a.use_blkdebug("inject-error.0.event=write_aio,inject-error.0.once=on")
    a.device = b.device = ",werror=report"
    vm = Vm(a)
    vm.protect(b)
    vm.complete((OUT, 0, BLOCK))
    power_off(a)
    assert wait_shutdown(a) == ["SHUTDOWN"]


@pytest.mark.ci
def test_next_boot_reads_little_of_a_terabyte(qemu, record_property):
    a, b = two_nodes(qemu, TIB, "qcow2")
    for number in range(8):
        fill(a, number * (100 * GIB + MIB), 12 * MIB)
    vm = Vm(a)
    began = time.monotonic()
    vm.protect(b)
    record_property("initial_sync_s", round(time.monotonic() - began, 1))
    power_off(a)
    assert wait_shutdown(a) == IN_SYNC
    a.kill()
    b.kill()

    vm.boot(b, "-S")
    b.machine.command("x-kemari-assume-in-sync", data_id=a.data_id)
    b.machine.command("cont")
    vm.complete((OUT, 900 * GIB, BLOCK))
    vm.prepare(a)
    before = bytes_read(a) + bytes_read(b)
    vm.migrate()
    vm.confirm()
    read_mib = (bytes_read(a) + bytes_read(b) - before) / MIB
    record_property("read_mib", round(read_mib, 1))
    vm.assert_in_sync()
    assert read_mib < 64


@pytest.mark.ci
@pytest.mark.parametrize("valid", [True, False])
def test_resync_covers_the_ranges_of_a_restore(qemu, valid):
    a, b = two_nodes(qemu, GIB)
    fill(a, 0, 128 * MIB)
    vm = Vm(a)
    vm.protect(b)
    power_off(a)
    assert wait_shutdown(a) == IN_SYNC
    a.kill()
    b.kill()
    restored = {"filename": str(a.path), "offset": 20 * REGION - BLOCK,
                "bytes": MIB}
    fill(a, restored["offset"], MIB)
    vm.boot(a, "-S")

    def assume(*ranges):
        a.machine.command("x-kemari-assume-in-sync", data_id=b.data_id,
                          dirty=ranges)

    if valid:
        assume(restored)
    else:
        for wrong in ({"filename": str(b.path)}, {"offset": GIB},
                      {"bytes": 2**64 - 1}):
            with pytest.raises(QemuError, match="is no replicated disk with"):
                assume(restored | {"offset": 0}, restored | wrong)
    a.machine.command("cont")
    vm.prepare(b)
    before = bytes_read(b)
    vm.migrate()
    vm.confirm()
    assert (bytes_read(b) - before < 64 * MIB) == valid
    vm.assert_in_sync()


def test_ranges_of_a_restore_outlast_an_interrupted_resync(qemu):
    """There are as many as kemarid sends, and the disk ends within a region."""
    size = 16 * REGION + 512
    a, b = two_nodes(qemu, size)
    ranges = [{"filename": str(a.path), "offset": offset, "bytes": 512}
              for offset in (*range(0, 12 * REGION, 3 * REGION), size - 512)]
    with open(a.path, "r+b") as file:
        for each in ranges:
            file.seek(each["offset"])
            file.write(b"restored")
    vm = Vm(a)
    a.kill()
    vm.boot(a, "-S")
    a.machine.command("x-kemari-assume-in-sync", data_id=b.data_id,
                      dirty=ranges * 205)
    a.machine.command("cont")
    # The first resync fails at its first write.
    b.use_blkdebug("inject-error.0.event=write_aio")
    with pytest.raises(QemuError):
        vm.protect(b)
    b.kill()
    b.protocol = f"file,filename={b.path}"
    vm.complete((OUT, 14 * REGION, BLOCK))
    vm.protect(b)
    vm.assert_in_sync()


@pytest.mark.quick
def test_assume_in_sync_is_refused_once_the_guest_has_run(qemu):
    a, b = two_nodes(qemu)
    Vm(a)
    a.machine.command("stop")
    reset(a)
    with pytest.raises(QemuError, match="first runs"):
        a.machine.command("x-kemari-assume-in-sync", data_id=b.data_id)
