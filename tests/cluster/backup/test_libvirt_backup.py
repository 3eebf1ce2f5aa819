# SPDX-License-Identifier: GPL-2.0-or-later
"""virsh and Debian's virtnbdbackup back up a protected VM."""

import pytest

from kmrtest.lab import base, ledger, pair
from kmrtest.lab.backups import MIB, assert_same, fill, outside, snapshot
from kmrtest.lab.disks import live_path

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]


def test_virsh_backup_begin(guest):
    guest.deploy()
    generation = guest.status()["generation"]
    with pytest.raises(base.LabError, match="inactive node"):
        pair.on("node2", "virsh", "backup-begin", guest.name)
    pair.on("node1", "virsh", "backup-begin", guest.name)
    pair.wait_for_output("node1", f"virsh domjobinfo {guest.name} --completed",
                         "Completed", 30)
    copy, = live_path("node1", guest.directory).glob("disk0.qcow2.*")
    assert_same(copy, guest.file("node1"))
    guest.write()
    assert guest.status()["generation"] == generation


def test_virtnbdbackup_chain_survives_failovers(guest, record_property):
    chain, states = f"{base.SHARED}/chain", []

    def back_up(node, directory=chain):
        pair.on(node, "virtnbdbackup", "-n", "-d", guest.name, "-l", "auto",
                "-o", directory)
        states.append(snapshot(guest, node))

    guest.size = "128M"
    guest.deploy()
    generation = guest.status()["generation"]
    back_up("node1")
    fill(guest, 1, 32, 64)
    back_up("node1")
    size = outside(f"{chain}/vda.inc.virtnbdbackup.1.data").stat().st_size
    record_property("increment_mib", round(size / MIB, 1))
    assert size <= 80 * MIB
    assert guest.status()["generation"] == generation

    fill(guest, 2, 40, 1)
    guest.kill("node1")
    guest.wait("to move", lambda: pair.roles(guest.name) == ("node2", "node1"))
    guest.write()
    back_up("node2")
    for number, state in enumerate(states):
        restored = f"{base.SHARED}/restored{number}"
        pair.on("node3", "virtnbdrestore", "-n", "-i", chain, "-o", restored,
                "--until", f"virtnbdbackup.{number}", "--logfile", "/dev/null")
        # virtnbdrestore exits before its qemu-nbd has flushed the image.
        pair.wait_for_output("node3", f"qemu-img check {restored}/disk0.qcow2",
                             "No errors", 60)
        assert_same(outside(restored) / "disk0.qcow2", state)

    # A new chain reuses the names of bitmaps that this libvirt does not know.
    guest.kemarictl("node2", "handover")
    guest.wait("to move", lambda: pair.roles(guest.name) == ("node1", "node2"))
    back_up("node1", chain + "2")
