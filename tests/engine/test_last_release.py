# SPDX-License-Identifier: GPL-2.0-or-later
"""This build pairs with the last release's emulator, and refuses 0.1.0."""

import pytest

from kmrtest import build
from kmrtest.engine.machine import assert_same_memory
from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import (BLOCK, MIB, OUT, REGION, Vm, fill,
                                       two_nodes)
from kmrtest.qmp import QemuError

pytestmark = pytest.mark.timeout(1800)  # The first run builds that emulator.


@pytest.mark.parametrize("release", sorted(build.RELEASES.keys() - {"0.1.0"}))
def test_guest_moves_to_a_release_and_back(qemu, release):
    old = build.release_emulator(release)
    a, b = two_nodes(qemu, 32 * REGION)
    fill(a, 0, MIB)
    vm = Vm(a)
    for standby, emulator in (b, old), (a, qemu.emulator):
        qemu.emulator = emulator
        vm.prepare(standby, clean_ms=300)
        if standby is b:
            a.machine.command("x-kemari-compress")
        vm.migrate()
        vm.confirm()
        for region in range(12):
            vm.complete((OUT, region * REGION, BLOCK))
        vm.assert_in_sync()
        assert_same_memory(a.machine, b.machine, a.memory_mib)
        poll("an empty bitmap", lambda: not standby.disk()["dirty"])
        assert standby.machine.kemari()["compressed"] == (standby is b)
        vm.primary.kill()
        vm.take_over()
        vm.swap_roles()


@pytest.mark.parametrize("old_side", ["primary", "standby"])
def test_release_0_1_0_is_refused(qemu, old_side):
    emulators = {"primary": qemu.emulator, "standby": qemu.emulator,
                 old_side: build.release_emulator("0.1.0")}
    a, b = two_nodes(qemu)
    qemu.emulator = emulators["primary"]
    vm = Vm(a)
    qemu.emulator = emulators["standby"]
    with pytest.raises(QemuError, match="version 22 .*to Kemari 0.2 first"):
        vm.protect(b)
    vm.complete((OUT, 0, BLOCK))
