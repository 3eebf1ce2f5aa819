# SPDX-License-Identifier: GPL-2.0-or-later
"""A guest moves from the last release's emulator, but not from 0.2.0."""

import pytest

from kmrtest import build
from kmrtest.engine import balloon
from kmrtest.engine.kept import FREE, KeepingNode, KeepingVm, keep_for
from kmrtest.engine.machine import PAGE, assert_same_memory
from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import (BLOCK, BUFFERS, IN, MIB, OUT, REGION,
                                       Vm, fill, two_nodes)
from kmrtest.engine.spare import SpareVm
from kmrtest.qmp import QemuError

pytestmark = pytest.mark.timeout(1800)  # The first run builds that emulator.


def test_guest_moves_from_a_release(qemu):
    new, old = qemu.emulator, build.release_emulator(build.RELEASE)
    a, b = two_nodes(qemu, 32 * REGION)
    a.memory_mib = b.memory_mib = 128
    fill(a, 0, MIB)
    qemu.emulator = old
    vm = Vm(a)
    qemu.emulator = new
    vm.prepare(b, clean_ms=300, staging=64 * MIB)
    a.machine.command("x-kemari-compress")
    vm.migrate()
    vm.confirm()
    for region in range(12):
        vm.complete((OUT, region * REGION, BLOCK))
    # The largest burst needs parts.
    for byte, mib in enumerate((8, 40, 8, 100)):
        a.bus("memset", 16 * MIB, mib * MIB, byte)
        a.bus("writeb", 16 * MIB + byte, 0xff)
        vm.assert_in_sync()
        vm.wait_committed()
        assert_same_memory(a.machine, b.machine, a.memory_mib)
    poll("an empty bitmap", lambda: not b.disk()["dirty"])
    assert b.machine.kemari()["compressed"]
    vm.hand_over()

    qemu.emulator = old
    vm.protect(a)
    vm.complete((OUT, 0, BLOCK))
    vm.assert_in_sync()


def test_guest_moves_to_release_0_3_0_and_back(qemu):
    """A standby or a spare of that release takes no discard as such."""
    new, old = qemu.emulator, build.release_emulator("0.3.0")
    vm = SpareVm(qemu, size=MIB, arguments=[*keep_for(), *balloon.DEVICE])
    qemu.emulator = old
    vm.add_spare()
    for step in range(3):
        first = FREE + step * MIB
        balloon.inflate(vm.primary.bus, range(first, first + MIB, PAGE))
        vm.assert_equal()
        if step == 0:
            vm.wait_rounds()
            vm.lose_standby()
            vm.switch()
            qemu.emulator = new
        else:
            vm.hand_over()
            vm.protect(vm.free_node())


def test_standby_of_0_3_0_takes_bulk_data(qemu):
    """It has no dictionary and repeats no read, but knows a zeroed page."""
    a, b = two_nodes(qemu)
    fill(a, 0, 4 * MIB)
    vm = Vm(a)
    qemu.emulator = build.release_emulator("0.3.0")
    vm.protect(b)
    vm.wait_committed()
    vm.complete((IN, 0, MIB), (IN, 0, MIB), (IN, 2 * MIB, MIB))
    vm.wait_committed()
    a.bus("memset", BUFFERS, MIB, 0)
    vm.wait_committed()
    assert_same_memory(a.machine, b.machine, a.memory_mib)


def test_standby_of_0_3_0_is_not_checked(qemu):
    """Its trial loads can change the page of kvmclock."""
    a, b = (KeepingNode(qemu, name, 17) for name in "ab")
    vm = KeepingVm(a)
    a.bus("writeb", FREE, 1)
    qemu.emulator = build.release_emulator("0.3.0")
    vm.protect(b)
    b.poke(FREE, b"\2")
    # That release takes 16 checksums in each checkpoint.
    a.machine.wait_checkpoints(2 * FREE // PAGE // 16)


def test_spare_in_the_old_emulator_is_refused(qemu):
    vm = SpareVm(qemu, size=MIB)
    qemu.emulator = build.release_emulator("0.2.0")
    vm.start_spare()
    vm.feed()
    assert "the spare has an old emulator" in vm.wait_feed("refused")
    vm.assert_in_sync()


def test_old_primary_feeds_a_new_spare(qemu):
    new, qemu.emulator = qemu.emulator, build.release_emulator(build.RELEASE)
    vm = SpareVm(qemu, size=MIB)
    qemu.emulator = new
    vm.add_spare()
    vm.lose_standby()
    vm.switch()
    vm.assert_equal()


@pytest.mark.parametrize("old_side", ["primary", "standby"])
def test_release_0_2_0_is_refused(qemu, old_side):
    emulators = {"primary": qemu.emulator, "standby": qemu.emulator,
                 old_side: build.release_emulator("0.2.0")}
    a, b = two_nodes(qemu)
    qemu.emulator = emulators["primary"]
    vm = Vm(a)
    qemu.emulator = emulators["standby"]
    with pytest.raises(QemuError, match="version 26 .*to Kemari 0.3 first"):
        vm.protect(b)
    vm.complete((OUT, 0, BLOCK))
