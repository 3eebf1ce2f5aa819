# SPDX-License-Identifier: GPL-2.0-or-later
"""Disk writes and the power button wait until kemarid has stored a change."""

import pytest

from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import BLOCK, OUT, Vm, read, two_nodes
from kmrtest.engine.vmconfig import BIOS, FLASH_ADDRESS, FLASH_SIZE

pytestmark = pytest.mark.parallel

WRITE = OUT, 0, BLOCK
PM_BASE = 0x600
PM1_STATUS, PM1_ENABLE, POWER_BUTTON = PM_BASE, PM_BASE + 2, 1 << 8


@pytest.fixture
def nodes(qemu):
    """Two hosts with one shared disk, and a flash image each."""
    a, b = two_nodes(qemu)
    b.path = a.path
    for node in a, b:
        node.data_id = None
        node.protocol = f"file,filename={a.path},locking=off,cache.direct=on"
        node.flash = qemu.image(f"{node.name}.fd", FLASH_SIZE)
        node.arguments = [
            "-blockdev", f"file,filename={BIOS},read-only=on,node-name=code",
            "-blockdev", f"file,filename={node.flash},node-name=variables",
            "-machine", "pflash0=code,pflash1=variables"]
    return a, b


def change_variable(node, value):
    """Returns when the event says that the image has the change."""
    def events():
        node.machine.kemari()  # This also reads the events.
        return node.machine.event_names.count("KEMARI_FLASH_WRITTEN")

    before = events()
    for byte in 0x10, value, 0xff:  # CFI: program, the data, read array
        node.bus("writeb", FLASH_ADDRESS, byte)
    poll("the event", lambda: events() > before)
    assert read(node.flash)[0] == value


def stored(node, changes):
    node.machine.command("x-kemari-flash-stored", changes=changes)


def begin_waiting_write(vm):
    stored(vm.primary, 0)
    change_variable(vm.primary, 75)
    vm.submit(WRITE)
    assert vm.is_held()


def assert_no_timeout(node):
    assert "not copied in time" not in node.machine.stderr_text()


@pytest.mark.parametrize("protected", [False, True])
def test_write_waits_for_the_last_change(nodes, protected):
    a, b = nodes
    vm = Vm(a)
    if protected:
        vm.protect(b)
    begin_waiting_write(vm)
    change_variable(a, 74)
    stored(a, 1)
    if protected:
        vm.wait_committed()
    assert vm.is_held() and not any(a.read(0, BLOCK))
    stored(a, 2)
    vm.wait_done()
    assert any(a.read(0, BLOCK))
    assert_no_timeout(a)


def test_guest_outlasts_kemarid(nodes):
    a, _ = nodes
    vm = Vm(a)
    begin_waiting_write(vm)
    vm.wait_done()
    change_variable(a, 74)
    vm.submit(WRITE)
    assert not vm.is_held()

    stored(a, 2)
    change_variable(a, 73)
    vm.submit(WRITE)
    assert vm.is_held()


def test_stop_leaves_no_write_behind(nodes):
    a, _ = nodes
    vm = Vm(a)
    begin_waiting_write(vm)
    a.machine.command("stop")
    assert any(a.read(0, BLOCK))
    assert_no_timeout(a)


def test_write_waits_without_its_standby(nodes):
    a, b = nodes
    vm = Vm(a)
    vm.protect(b)
    begin_waiting_write(vm)
    vm.lose_standby()
    assert vm.is_held()
    stored(a, 1)
    vm.wait_done()
    assert_no_timeout(a)


@pytest.mark.parametrize("move", [Vm.fail_over, Vm.hand_over])
def test_waiting_write_follows_the_guest(nodes, move):
    a, b = nodes
    vm = Vm(a)
    vm.protect(b)
    begin_waiting_write(vm)
    vm.wait_committed()
    move(vm)
    assert read(b.flash)[0] == 75 and any(b.read(0, BLOCK))


def test_power_button_waits(qemu):
    def is_pressed():
        return node.bus("inw", PM1_STATUS) & POWER_BUTTON

    def press():
        node.bus("outw", PM1_STATUS, POWER_BUTTON)
        before = machine.event_names.count("POWERDOWN")
        machine.command("system_powerdown")
        poll("the event", lambda: machine.kemari() and
             machine.event_names.count("POWERDOWN") > before)

    node, _ = two_nodes(qemu)
    machine = node.start()
    node.bus.write_config(1, 3, {0x40: PM_BASE | 1, 0x80: 1})  # PIIX4's ACPI
    node.bus("outw", PM1_ENABLE, POWER_BUTTON)
    press()
    assert is_pressed()

    machine.command("x-kemari-pass-powerdown")
    press()
    assert not is_pressed()
    machine.command("x-kemari-pass-powerdown")
    assert is_pressed()

    press()
    assert not is_pressed()
    poll("the button to work without kemarid", is_pressed)
