# SPDX-License-Identifier: GPL-2.0-or-later
"""Backups of a stopped VM, single disks, trial copies, and a lost VM."""

import pytest

from kmrtest.lab import base, disks, ledger, pacemaker, pair
from kmrtest.lab.backups import (Backup, assert_same, fill, intercept, restore,
                                 snapshot)
from kmrtest.lab.disks import live_path
from kmrtest.lab.pair import assert_kemarictl

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

CD = """<disk type='file' device='cdrom'><source file='{}/cd.iso'/>
<target dev='sda' bus='sata'/></disk></devices>"""
BASE = """<backingStore type='file'><format type='raw'/>
<source file='{}/base'/></backingStore><target dev='vda'"""


class RecoveredVM(ledger.LedgerVM):
    def __init__(self, name, entries):
        super().__init__(name)
        self.ledger = entries

    def image(self, node, disk=0):
        return f"{disks.IMAGE_DIR}/{self.name}-vd{'ab'[disk]}.qcow2"


def remove(vm, files):
    vm.delete()
    vm.kemarictl("node1", "undefine")
    for node in ledger.NODES:
        pair.shell(node, f"rm {files}")


@pytest.fixture
def clone(guest):
    """A running linked clone, with a second disk and a CD."""
    guest.define(("vda", "vdb"))
    xml = live_path("node1", guest.xml)
    xml.write_text(xml.read_text().replace(
        "</devices>", CD.format(guest.directory)).replace(
        "<target dev='vda'", BASE.format(guest.directory)))
    for node in ledger.NODES:
        base.run(["cp", ledger.BOOT_SECTOR,
                  live_path(node, guest.directory) / "base"])
        pair.shell(node, f"cd {guest.directory}; truncate -s 1M base cd.iso")
    pair.shell("node1", f"""
        cd {guest.directory}
        qemu-img create -f qcow2 -b base -F raw disk0.qcow2 64M
        qemu-img create -f qcow2 disk1.qcow2 64M
        kemarictl define {guest.xml} --disks=replicated
        kemarictl provision {guest.name}
        kemarictl start {guest.name}""")
    guest.ledger_on = lambda node: ledger.VMNodeLedgerVM(
        guest.name).ledger_on(node)  # Only a node finds its base image.
    guest.write()
    return guest


def test_stopped_vm_is_recovered_from_its_backup_alone(clone):
    stale, = set(ledger.NODES) - set(clone.wait_protected())
    clone.stop()
    assert_kemarictl(stale, f"backup {clone.name} {base.SHARED}", 1,
                     "run this command on node")
    made = [assert_kemarictl(node, f"backup --all {base.SHARED}", 0)
            for node in ledger.NODES]
    assert "".join(made).count(f"{clone.name}: backed up") == 1
    command = f"recover {clone.name} {base.SHARED}"
    assert_kemarictl(stale, command, 1, "choose a new name with --as")

    remove(clone, f"{clone.directory}/*")
    assert_kemarictl(stale, command, 0, "its drive is empty")
    recovered = RecoveredVM(clone.name, clone.ledger)
    recovered.kemarictl("node1", "start")
    recovered.write()


def test_trial_copy_runs_beside_the_original(clone):
    """The next trial uses the same name again."""
    for node in "node3", "node1":
        Backup("node1", clone.name)
        trial = RecoveredVM("trial", clone.ledger)
        command = f"recover {clone.name} {base.SHARED} --as=trial"
        trial.create_image(node)
        assert_kemarictl(node, command, 1, "is not overwritten")
        trial.file(node).unlink()
        assert_kemarictl(node, command, 0)
        trial.kemarictl(node, "start")
        trial.write()
        clone.write()
        remove(trial, f"{disks.IMAGE_DIR}/trial-*")


def test_one_disk_is_restored(clone):
    fill(clone, 1, 20, 1, disk=1)
    old = snapshot(clone, "node1", 1)
    Backup("node1", clone.name)
    fill(clone, 2, 20, 2, disk=1)
    clone.write()
    assert_kemarictl("node1", f"restore {clone.name} {base.SHARED} --disk=vdc",
                     1, "has no disk vdc")
    restore("node1", clone.name, "--disk=vdb")
    clone.write()
    for node in clone.wait_protected():
        assert_same(clone.file(node, 1), old)


def test_backup_fails_if_the_vm_starts_meanwhile(clone):
    clone.stop()
    role = f"crm_resource -r {clone.resource} --meta"
    done = intercept(
        "node1", f"backup {clone.name} {base.SHARED}", "qemu-img",
        "create", f"{role} -d target-role >&2; "
        f"kemarictl protect {clone.name} >&2; "
        f"{role} -p target-role -v Stopped >&2; crm_resource --wait")
    assert done.returncode == 1 and "started meanwhile" in done.stderr
    pacemaker.settle()
