# SPDX-License-Identifier: GPL-2.0-or-later
"""The standby's RAM is checked against the guest's, page by page.

A write to the memfd of a guest's RAM is one that the dirty log misses.
"""

import os

import pytest

from kmrtest.engine import qtest
from kmrtest.engine.ata import SataVm
from kmrtest.engine.chain import Chain
from kmrtest.engine.faulty_disk import FAIL, HANG, ScriptedDisk
from kmrtest.engine.kept import FREE, KeepingNode, KeepingVm, open_ram
from kmrtest.engine.machine import PAGE
from kmrtest.engine.qtest import TIMEOUT_S, poll
from kmrtest.engine.replicated import BLOCK, BUFFERS, IN, MIB
from kmrtest.engine.spare import SpareVm
from kmrtest.qmp import QemuError
from kmrtest.wait import Timeout, wait_for

pytestmark = pytest.mark.parallel

MEMORY_MIB = 17
VRAM = 0xe0000000


def two_nodes(qemu, *arguments):
    return (KeepingNode(qemu, name, MEMORY_MIB, *arguments) for name in "ab")


def assert_passes(primary, standby, mib=MEMORY_MIB + 1):
    """Waits until each page was checked once more. The ROMs have 1 MiB."""
    def checked():
        info = primary.kemari()
        assert info["state"] == "protected", info["reason"]
        return standby.kemari()["shadows"]["checked"]

    end = checked() + mib * MIB // PAGE
    wait_for("a pass of the check", lambda: checked() > end, TIMEOUT_S, 0.1)


def wait_cooled(primary):
    """Until then, each checkpoint compares a hot page with its shadow."""
    def protections():
        return primary.kemari()["shadows"]["protections"]

    before = protections()
    poll("the pages to be protected", lambda: protections() > before)
    primary.wait_checkpoints(2)


def assert_found(vm, address):
    """The pair ends, and allows no takeover."""
    text = f"page {address // PAGE} of RAM block 0 has a wrong checksum"
    for node, state in (vm.primary, "holding"), (vm.standby, "failed"):
        assert text in node.machine.wait_state(state, timeout=60)["reason"]
    with pytest.raises(QemuError):
        vm.command(vm.standby, "takeover")


@pytest.mark.parametrize("side, page", [
    pytest.param("primary", "unused", marks=pytest.mark.ci),
    ("primary", "copied"), ("primary", "shadowed"),
    pytest.param("standby", "shadowed", marks=pytest.mark.ci),
    ("standby", "unused")])
def test_difference_is_found_and_repaired(qemu, side, page):
    a, b = two_nodes(qemu)
    vm = KeepingVm(a)
    if page == "copied":
        a.bus("memset", FREE, PAGE, 1)
    vm.protect(b, interval_ms=50)
    if page == "shadowed":
        a.bus("memset", FREE, PAGE, 1)
    a.machine.wait_checkpoints(3)
    if (side, page) == ("primary", "shadowed"):
        wait_cooled(a.machine)
    getattr(vm, side).poke(FREE + 8, b"\2")

    assert_found(vm, FREE)
    vm.lose_standby()
    vm.protect(b)
    assert a.machine.compared["scope"] != "logged"
    vm.assert_equal()


def test_page_that_is_always_dirty_is_checked(qemu):
    a, b = two_nodes(qemu)
    vm = KeepingVm(a)
    vm.protect(b, interval_ms=100)
    a.bus("memset", FREE, PAGE, 1)
    a.machine.wait_checkpoints(3)
    b.poke(FREE + 8, b"\2")

    def write_until_found():
        a.bus("writeb", FREE, 3)
        return a.machine.kemari()["state"] == "holding"

    wait_for("the pair to end", write_until_found, 60, 0.01)
    assert_found(vm, FREE)


def test_spare_gets_a_missed_write(qemu):
    vm = SpareVm(qemu, size=MIB, memory_mib=MEMORY_MIB)
    vm.add_spare()
    with open_ram(vm.primary.machine) as ram:
        os.pwrite(ram.fileno(), b"\2", FREE + 8)

    assert_found(vm, FREE)
    vm.lose_standby()
    vm.switch()
    vm.assert_equal()


def test_holes_are_not_allocated(qemu):
    a, b = two_nodes(qemu)
    vm = KeepingVm(a)
    vm.protect(b, interval_ms=50)
    assert_passes(a.machine, b.machine)
    assert max(a.resident_bytes(), b.resident_bytes()) < 8 * MIB


class KeepingSataVm(SataVm, KeepingVm):
    def start_read(self):
        self.issue("read_dma", 0, 8)


class KeepingVirtioVm(KeepingVm):
    @staticmethod
    def equip(node):
        node.device = ",rerror=stop"

    def start_read(self):
        self.submit((IN, 0, BLOCK))


@pytest.mark.parametrize("driver", [
    pytest.param(KeepingVirtioVm, marks=pytest.mark.ci), KeepingSataVm])
def test_read_in_flight_is_no_difference(qemu, driver):
    a, b = two_nodes(qemu)
    for node in a, b:
        driver.equip(node)
    with ScriptedDisk.attach(a) as disk:
        vm = driver(a)
        vm.protect(b, interval_ms=50)
        disk.set_rule("[ $1 != pread ] || " + HANG)
        vm.start_read()
        disk.wait_hung()
        a.poke(BUFFERS, b"the first part of the data")
        assert_passes(a.machine, b.machine)


def test_failed_read_that_is_dropped_is_no_difference(qemu):
    a, b = two_nodes(qemu)
    for node in a, b:
        KeepingVirtioVm.equip(node)
    with ScriptedDisk.attach(a) as disk:
        vm = KeepingVirtioVm(a)
        vm.protect(b, interval_ms=50)
        disk.set_rule("[ $1 != pread ] || " + FAIL)
        vm.start_read()
        poll("the guest to stop", lambda: a.machine.run_state() == "io-error")
        a.poke(BUFFERS, b"the first part of the data")
        vm.reset()
        assert_passes(a.machine, b.machine)


def test_video_modes_are_no_difference(qemu):
    a, b = two_nodes(qemu, "-device", "VGA,addr=6,romfile=,vgamem_mb=1")
    vm = KeepingVm(a)
    a.bus.write_config(6, 0, {0x10: VRAM, 0x04: 3})
    a.bus("memset", VRAM, MIB, 1)
    vm.protect(b, interval_ms=50)
    qtest.enable_vbe(a.bus)
    # QEMU emulates a write in chain-4 mode if only some planes are enabled.
    for port, value in ((0x1ce, 4), (0x1cf, 0), (0x3c4, 0x0804),
                        (0x3c4, 0x0102), (0x3ce, 0x0006), (0x3b4, 0x4014)):
        a.bus("outw", port, value)
    wait_cooled(a.machine)
    a.bus("writeb", 0xa8000, 2)
    assert (a.bus("readb", VRAM), a.bus("readb", VRAM + 0x8000)) == (0, 2)
    assert_passes(a.machine, b.machine, MEMORY_MIB + 2)


@pytest.mark.parametrize("accel", ["tcg", "kvm"])
def test_trial_and_reset_are_no_difference(qemu, accel):
    """KVM updates the BIOS's kvmclock, and a reset restores the ACPI tables."""
    try:
        guest = Chain(qemu, "-accel", accel, "-M", "q35", "-m", "4",
                      *qtest.FIRMWARE)
        wait_for("the BIOS to start its timer",
                 lambda: any(guest.primary.memory(4, qtest.BIOS_TICKS)), 30)
    except (QemuError, Timeout) as error:
        if accel == "tcg":
            raise
        pytest.skip(f"this machine's KVM runs no BIOS: {error}")
    guest.primary.command("stop")
    guest.protect(interval_ms=50)
    guest.primary.command("system_reset")
    assert_passes(guest.primary, guest.standby, 6)
