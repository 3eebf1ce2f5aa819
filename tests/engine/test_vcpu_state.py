# SPDX-License-Identifier: GPL-2.0-or-later
"""A takeover restores what KVM holds, with vcpu.S as the guest."""

import re
import struct
from pathlib import Path

import pytest

from kmrtest.engine import bare_metal, devices, saved_state
from kmrtest.engine.chain import Chain
from kmrtest.engine.qtest import TIMEOUT_S
from kmrtest.wait import wait_for

pytestmark = pytest.mark.nested_kvm

MIB = 3
COMMAND_PORT, COUNTERS, MSRS = 0x81, 0x1000, 0x10000
COMMANDS = {f"CMD_{name}": number for number, name in enumerate(
    "LIST CHANGE RESTORE READ TIMER SHADOW FAULT STEP KICK HALT".split(), 1)}
TAKEOVERS = 2


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    """The arguments of each QEMU."""
    firmware = bare_metal.assemble(
        Path(__file__).with_name("vcpu.S"),
        tmp_path_factory.mktemp("vcpu") / "firmware", bare_metal.ROM, MIB=MIB,
        COMMAND_PORT=COMMAND_PORT, COUNTERS=COUNTERS, MSRS=MSRS, **COMMANDS)
    return ("-accel", "kvm", "-cpu", "host", "-bios", firmware, "-m", str(MIB),
            "-global", "apic-common.vapic=off", "-no-reboot")


class Guest(Chain):
    def __init__(self, qemu, *arguments):
        super().__init__(qemu, *arguments)
        self._wait_count(1)

    def _wait_count(self, count):
        wait_for("the guest", lambda: self._count() >= count, TIMEOUT_S, 0.1)

    def _count(self):
        count, errors = bare_metal.counters(self.primary, COUNTERS)
        assert not errors, "the guest has found an error"
        return count

    def protect(self, **settings):
        self.primary.command("stop")  # The guest would take half of the host.
        super().protect(**settings)
        self.primary.command("cont")
        self.primary.wait_committed()

    def assert_iterates(self):
        self._wait_count(self._count() + 2)

    def run(self, command):
        """Returns {index: value} of the MSRs after the command."""
        count = self._count()
        self.primary.hmp(f"o /b {COMMAND_PORT} {COMMANDS[f'CMD_{command}']}")
        self._wait_count(count + 1)
        return {hex(index): value for index, value in struct.iter_unpack(
            "<I8xI", self.primary.memory(0x8000, MSRS)) if index}

    def pause_at_esi(self):
        def is_there():
            self.primary.command("cont")
            self.primary.command("stop")
            self.primary.wait_committed()
            esi, eip = re.findall(r"E(?:SI|IP)=(\w+)",
                                  self.primary.hmp("info registers"))
            return esi == eip

        wait_for("a pause at the address in ESI", is_there, TIMEOUT_S)


def test_msrs(qemu, machine, record_property):
    """The guest changes each MSR that it can, and later changes it back.

    Each standby's trial load has the values from before.
    """
    guest = Guest(qemu, *machine)
    before, wrong = guest.run("LIST"), []
    for command in "CHANGE", "RESTORE":
        guest.protect()
        wanted = guest.run(command)
        changed = len(wanted.items() - before.items())
        record_property(command.lower(), changed)
        assert changed >= 30
        guest.primary.wait_committed()
        guest.fail_over()
        before = guest.run("READ")
        wrong += [f"{command}: {index} is {before[index]:#x}, not {value:#x}"
                  for index, value in wanted.items() if before[index] != value]
    assert not wrong, "\n".join(wrong)


def test_msrs_after_postcopy(qemu, machine):
    def connect(source, target):
        for each in target, source:
            each.command("x-kemari-postcopy", uri="tcp:127.0.0.1:4444",
                         hybrid=False)

    guest = Guest(qemu, *machine)
    guest.run("LIST")
    wanted = guest.run("CHANGE")
    Chain.protect(guest, connect=connect)
    guest.hand_over()
    guest.take_over("running")
    assert guest.run("READ") == wanted


def test_apic_timer_continues(qemu, machine):
    guest = Guest(qemu, *machine)
    guest.run("TIMER")
    guest.protect()
    guest.fail_over()
    guest.assert_iterates()


def test_kick_of_a_spinlock_waiter(qemu, machine):
    """The first HLT shows that this host delivers such a kick at all."""
    guest = Guest(qemu, *machine)
    guest.run("KICK")
    guest.run("HALT")
    guest.run("KICK")
    guest.protect()
    guest.fail_over()
    guest.run("HALT")


@pytest.mark.parametrize("loop", [
    "FAULT", "STEP",
    # With APICv, the loop needs no VM exit, and so hardly pauses in the shadow.
    pytest.param("SHADOW", marks=pytest.mark.nested_kvm("amd"))])
def test_event_in_progress(qemu, machine, loop):
    """The interrupt shadow, an error code and a pending trap survive."""
    guest = Guest(qemu, *machine)
    guest.run(loop)
    for _ in range(TAKEOVERS):
        guest.protect()
        guest.pause_at_esi()
        guest.fail_over()
        guest.primary.command("cont")
        guest.assert_iterates()


def test_trial_loads_leave_nothing_in_kvm(qemu, machine, record_property):
    machine += ("-cpu", "host,hv-time,hv-vpindex,hv-synic,hv-stimer",
                "-smp", "2", *saved_state.ARGUMENTS)
    guest = Guest(qemu, *machine)
    assert not {each["line"] for each in devices.query_table()
                if each["class"] == "kvm"
                } - devices.present_types(guest.primary)
    guest.run("LIST")
    guest.run("CHANGE")
    guest.primary.command("stop")
    record_property("fields", saved_state.assert_trials_leave_nothing(
        qemu, guest.primary, lambda *more: qemu.start(*machine, *more)))
