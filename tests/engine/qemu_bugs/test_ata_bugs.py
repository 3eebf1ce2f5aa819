# SPDX-License-Identifier: GPL-2.0-or-later
"""Bugs of IDE and SATA disks that can lose data."""

import pytest

from kmrtest.engine.ata import FUA, LBA, SataVm
from kmrtest.engine.faulty_disk import HANG, FailingDisk, ScriptedDisk
from kmrtest.engine.qtest import INCOMING, poll
from kmrtest.engine.replicated import MIB, SECTOR, Node

pytestmark = pytest.mark.parallel

DATA = b"x" * SECTOR


def sata_node(qemu, name="a"):
    node = Node(qemu, name, MIB)
    SataVm.equip(node)
    return node


def test_migrated_write_cache(qemu, bug):
    source, target = sata_node(qemu), sata_node(qemu, "b")
    source.device = target.device = ",write-cache=off"
    vm = SataVm(source)
    vm.run("identify")
    vm.standby, machine = target, target.start(*INCOMING)
    vm.migrate()
    poll("the migration", lambda: machine.run_state() == "running")
    [disk] = machine.command("query-block")
    with bug():
        assert not disk["inserted"]["cache"]["writeback"]


def test_ignored_fua(qemu, bug, workdir):
    node = sata_node(qemu)
    with ScriptedDisk.attach(node) as disk:
        vm = SataVm(node)
        disk.set_rule(f"echo $1 >>{workdir}/requests")
        vm.run("write_ncq", 0, 1, DATA, device=LBA | FUA)
    with bug():
        assert (workdir / "requests").read_text() == "pwrite\nflush\n"


def test_retry_after_reset(qemu, bug):
    node = sata_node(qemu)
    with FailingDisk.attach(node) as disk:
        vm = SataVm(node)
        disk.fail()
        vm.issue("write_dma", 8, 1, DATA)
        node.machine.wait_event("STOP")
        disk.repair()
        vm.system_reset()
        vm.set_bus_master(True)
        for command in "cont", "query-status", "stop":
            node.machine.command(command)
    with bug():
        assert not any(node.content()), "the write was retried"


def test_late_completion(qemu, bug):
    """AHCI reports a queued command late if it completes during a reset."""
    node = sata_node(qemu)
    with ScriptedDisk.attach(node) as disk:
        vm = SataVm(node)
        # The read ends only when QEMU's trace shows that the reset has begun.
        node.machine.command("trace-event-set-state", name="ahci_reset",
                             enable=True)
        trace = qemu.path(f"{node.machine.name}.stderr")
        disk.set_rule(f"while [ -s $f.rule ] && ! grep -q ahci_reset {trace}; "
                      "do sleep 0.05; done")
        vm.issue("read_ncq", 0, 1, slot=0)
        vm.reset()
        disk.set_rule(f"[ $1 != pwrite ] || {HANG}")
        vm.issue("write_ncq", 0, 1, DATA, slot=0)
        disk.wait_hung()
        vm.issue("read_ncq", 8, 1, slot=1)
        poll("the read to complete", lambda: not vm.is_busy() & 1 << 1)
        write_is_pending = vm.is_busy()
        disk.resume()
        node.machine.command("stop")  # This waits for the write.
    with bug():
        assert write_is_pending, "AHCI reports the hung write as complete"
