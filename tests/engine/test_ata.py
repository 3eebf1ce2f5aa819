# SPDX-License-Identifier: GPL-2.0-or-later
"""SATA and IDE disks, with a command in each state that a checkpoint can find.

Until x-kemari-confirm, checkpoints are taken but writes stay held. That also
applies to the first write to a region of a replicated disk.
"""

import contextlib
import os
import random
from pathlib import Path

import pytest

from kmrtest.engine.ata import DRQ, ERR, FUA, LBA, IdeVm, SataVm
from kmrtest.engine.faulty_disk import FAIL, HANG, ScriptedDisk
from kmrtest.engine.machine import assert_same_memory
from kmrtest.engine.qtest import TIMEOUT_S, poll
from kmrtest.engine.replicated import SECTOR, Node, differing

pytestmark = pytest.mark.parallel

CONTROLLERS = {"sata": SataVm, "ide": IdeVm}
OLD = random.Random(1).randbytes(1024 * SECTOR)  # the disk's initial content
FIRST, COUNT = 640, 4  # the sectors of a read or write; PIO needs two blocks
DATA = random.Random(2).randbytes(COUNT * SECTOR)
RANGES = (128, 128), (384, 128), (FIRST, 128)  # of a TRIM
# This is true for a flush, and for the last request of the other commands.
IS_LAST = f"[ $1 = flush -o $end -ge {(FIRST + COUNT) * SECTOR} ]"

WRITES = [("sata", "write_ncq"), *(
    (controller, name) for controller in CONTROLLERS
    for name in ("write_dma", "write_pio", "trim"))]
COMMANDS = [*WRITES, ("sata", "read_ncq"), *(
    (controller, name) for controller in CONTROLLERS
    for name in ("read_dma", "read_pio", "flush"))]

each_controller = pytest.mark.parametrize("controller", CONTROLLERS)
each_storage = pytest.mark.parametrize("storage", ["shared", "replicated"])
each_write = pytest.mark.parametrize("controller, name", WRITES)
each_command = pytest.mark.parametrize("controller, name", COMMANDS)


class Rig:
    """A VM on two nodes. The first primary's storage is the ScriptedDisk."""

    def __init__(self, qemu, stack, controller, storage="shared", device=""):
        self.nodes = a, b = [Node(qemu, name, len(OLD)) for name in "ab"]
        Path(a.path).write_bytes(OLD)
        self.disk = stack.enter_context(ScriptedDisk.attach(a))
        if storage == "shared":
            a.data_id = b.data_id = None
            b.path, b.protocol = a.path, a.protocol
        for node in a, b:
            CONTROLLERS[controller].equip(node)
            node.device = device
        self.vm = CONTROLLERS[controller](a)
        self.vm.run("set_multiple", count=COUNT // 2)
        self.synchronize()

    def synchronize(self):
        vm = self.vm
        [other] = (node for node in self.nodes if node is not vm.primary)
        vm.start_sync(other, trial_ms=100)
        vm.primary.machine.wait_state("in-sync", timeout=TIMEOUT_S)

    def issue(self, name):
        if name == "trim":
            self.vm.trim(*RANGES)
        else:
            self.vm.issue(name, FIRST, COUNT, DATA if "write" in name else b"")

    def issue_until(self, name, action, condition):
        """Runs a command whose last request meets `action` on the storage."""
        self.vm.confirm()
        if name == "flush":  # QEMU does not flush a clean disk.
            self.vm.run("write_dma", 0, 1, OLD[:SECTOR])
        self.disk.set_rule(f"if {IS_LAST}; then {action}; fi")
        self.issue(name)
        poll("the last request", lambda: self.vm.transfer() or condition())
        assert self.vm.is_busy()

    def issue_failing(self, name):
        machine = self.vm.primary.machine
        self.issue_until(name, FAIL, lambda: machine.run_state() == "io-error")
        self.disk.set_rule("")

    def wait_trial_load(self):
        """Waits until the standby has test-loaded the present state."""
        def count():
            return self.vm.standby.machine.kemari()["trial-us"]["count"]

        self.vm.wait_committed()
        before = count()
        poll("a trial load", lambda: count() > before)

    def fail_over(self):
        self.vm.wait_committed()
        self.vm.primary.kill()
        self.disk.set_rule("")
        self.vm.take_over()
        self.vm.swap_roles()

    def flushes(self):
        [disk] = self.vm.primary.machine.command("query-blockstats")
        return disk["stats"]["flush_operations"]

    def assert_unchanged(self):
        assert not differing(self.vm.primary.content(), OLD)

    def assert_completes(self, name):
        self.vm.wait_done()
        expected = bytearray(OLD)
        sectors = slice(FIRST * SECTOR, (FIRST + COUNT) * SECTOR)
        if name == "trim":
            for first, count in RANGES:
                size = count * SECTOR
                expected[first * SECTOR:first * SECTOR + size] = bytes(size)
        elif name == "flush":
            assert self.flushes() == 1
        elif "write" in name:
            expected[sectors] = DATA
        else:
            assert self.vm.received(COUNT) == OLD[sectors]
        assert not differing(self.vm.primary.content(), expected)


@pytest.fixture
def start(qemu):
    """A function that returns a Rig whose writes are held."""
    with contextlib.ExitStack() as stack:
        yield lambda *arguments, **more: Rig(qemu, stack, *arguments, **more)


@each_storage
@each_command
def test_takeover_continues_a_running_command(start, controller, name, storage):
    rig = start(controller, storage)
    rig.issue_until(name, f"{HANG}; {FAIL}", rig.disk.is_hung)
    rig.wait_trial_load()
    assert_same_memory(*(node.machine for node in rig.nodes), 5)
    rig.fail_over()
    rig.assert_completes(name)


@pytest.mark.ci
@each_write
def test_held_write_survives_a_pause_and_two_takeovers(start, controller, name):
    rig = start(controller)
    rig.issue(name)
    assert rig.vm.is_held()
    rig.vm.primary.machine.command("stop")  # This drains the disk.
    rig.fail_over()
    rig.synchronize()
    rig.fail_over()
    rig.assert_unchanged()
    rig.vm.primary.machine.command("cont")
    rig.assert_completes(name)


@pytest.mark.quick
def test_takeover_with_a_full_queue(start):
    rig = start("sata")
    sectors = [os.urandom(SECTOR) for _ in range(32)]
    for slot, data in enumerate(sectors):
        rig.vm.issue("write_ncq", slot, 1, data, slot=slot)
    assert rig.vm.primary.machine.kemari()["held-requests"] == 32
    rig.wait_trial_load()
    rig.assert_unchanged()
    rig.fail_over()
    rig.vm.wait_done()
    assert rig.vm.primary.read(0, 32 * SECTOR) == b"".join(sectors)


@pytest.mark.parametrize("end", ["confirm", "release", "takeover", "reset"])
def test_guest_is_paused_during_a_long_hold(start, end):
    rig = start("sata")
    vm = rig.vm
    rig.issue("write_ncq")
    poll("the pause", lambda: vm.primary.machine.run_state() == "paused")
    {"confirm": vm.confirm, "release": vm.lose_standby,
     "takeover": rig.fail_over, "reset": vm.system_reset}[end]()
    poll("the guest to resume",
         lambda: vm.primary.machine.run_state() == "running")
    if end != "reset":
        rig.assert_completes("write_ncq")


def test_command_behind_a_running_one(start):
    rig = start("sata")
    rig.issue("write_dma")
    rig.vm.issue("flush", slot=1)
    rig.fail_over()
    rig.assert_completes("write_dma")
    assert rig.flushes() == 1


@each_write
def test_trial_load_leaves_no_command(start, controller, name):
    rig = start(controller)
    rig.issue(name)
    assert rig.vm.is_held()
    rig.wait_trial_load()
    rig.vm.confirm()
    rig.assert_completes(name)
    Path(rig.vm.primary.path).write_bytes(OLD)
    rig.fail_over()
    rig.issue("read_dma")
    rig.assert_completes("read_dma")


@pytest.mark.parametrize("controller, name, how, storage", [
    pytest.param(controller, name, how, storage,
                 marks=pytest.mark.ci if how == "stop_dma" else ())
    for controller, name in WRITES
    for how, storage in (("stop_dma", "shared"), ("reset_drive", "shared"),
                         ("system_reset", "replicated"))
    if (controller, name, how) != ("ide", "write_pio", "stop_dma")])
def test_guest_gives_up_a_held_write(start, controller, name, how, storage):
    rig = start(controller, storage)
    vm, machine = rig.vm, rig.vm.primary.machine
    rig.issue(name)
    assert vm.is_held()
    getattr(vm, how)()
    assert machine.kemari()["held-requests"] == 0
    assert "BLOCK_IO_ERROR" not in machine.event_names
    if how == "stop_dma" and name != "write_ncq":
        assert vm.status() & ERR, "the guest takes the write for complete"
    vm.confirm()
    rig.fail_over()
    vm.reset()
    rig.assert_unchanged()
    rig.issue(name)
    rig.assert_completes(name)


@each_command
def test_takeover_retries_a_failed_command(start, controller, name):
    rig = start(controller)
    rig.issue_failing(name)
    rig.fail_over()
    rig.vm.primary.machine.command("cont")
    rig.assert_completes(name)


@each_controller
def test_error_is_reported_on_request(start, controller):
    rig = start(controller)
    rig.issue_failing("write_dma")
    rig.disk.set_rule(FAIL)
    rig.vm.command(rig.vm.primary, "retry", report=True)
    poll("the error", lambda: rig.vm.status() & ERR)
    rig.fail_over()
    assert rig.vm.status() & ERR
    rig.assert_unchanged()


@each_storage
def test_pause_completes_the_trim_of_an_unprotected_guest(start, storage):
    """An ordinary migration cannot save the remaining ranges."""
    rig = start("sata", storage)
    rig.vm.lose_standby()
    rig.disk.set_rule("[ $1 != trim ] || sleep 0.3")
    rig.issue("trim")
    rig.vm.primary.machine.command("stop")
    assert not rig.vm.is_busy()
    rig.assert_completes("trim")


@pytest.mark.parametrize("name", ["read_pio", "write_pio"])
def test_takeover_within_a_pio_block(start, name):
    rig = start("ide")
    rig.issue(name)
    poll("the drive to be ready", lambda: rig.vm.status() & DRQ)
    rig.vm.transfer()
    rig.fail_over()
    rig.assert_completes(name)


@pytest.mark.parametrize("order", [1, -1], ids=["command", "bus_master"])
def test_takeover_after_the_first_step_of_dma(start, order):
    rig = start("ide")
    first, second = (
        lambda: rig.vm.send_command("write_dma", FIRST, COUNT, DATA),
        rig.vm.start_dma)[::order]
    first()
    rig.fail_over()
    second()
    rig.assert_completes("write_dma")


def test_started_port_without_bus_mastering(start):
    """The firmware leaves the port started while the OS configures PCI."""
    rig = start("sata")
    rig.vm.set_bus_master(False)
    rig.wait_trial_load()
    rig.vm.set_bus_master(True)
    rig.vm.run("read_dma", 0, 1)
    rig.wait_trial_load()
    assert_same_memory(*(node.machine for node in rig.nodes), 5)
    rig.vm.set_bus_master(False)
    rig.fail_over()
    rig.vm.set_bus_master(True)
    rig.issue("write_ncq")
    rig.assert_completes("write_ncq")


@pytest.mark.parametrize("identify", [False, True])
@pytest.mark.parametrize("on", [False, True])
def test_takeover_keeps_the_write_cache_setting(start, on, identify):
    rig = start("sata", device=f",write-cache={'off' if on else 'on'}")
    if identify:
        rig.vm.run("identify")
    rig.vm.run("set_features", feature=0x02 if on else 0x82)
    rig.fail_over()
    [disk] = rig.vm.primary.machine.command("query-block")
    assert disk["inserted"]["cache"]["writeback"] == on


def test_takeover_keeps_the_geometry(start):
    rig = start("ide")
    rig.vm.run("set_geometry", count=32, device=3)  # 4 heads, 32 sectors
    rig.fail_over()
    rig.vm.issue("write_dma", FIRST // 128 << 8 | 1, COUNT, DATA, device=0)
    rig.assert_completes("write_dma")


def test_takeover_keeps_the_fua_bit(start, workdir):
    rig = start("sata")
    rig.vm.issue("write_ncq", FIRST, COUNT, DATA, device=LBA | FUA)
    rig.vm.primary.machine.command("stop")
    rig.fail_over()
    rig.disk.set_rule(f"echo $1 >>{workdir}/requests")
    rig.vm.primary.machine.command("cont")
    rig.assert_completes("write_ncq")
    assert (workdir / "requests").read_text().endswith("pwrite\nflush\n")
