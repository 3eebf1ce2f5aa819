# SPDX-License-Identifier: GPL-2.0-or-later
"""The BIOS boots from a SATA or IDE disk, and the disk commands work on it."""

import pytest

from kmrtest.lab import ledger, pair
from kmrtest.lab.backups import Backup, assert_same
from kmrtest.lab.disks import live_path

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]


@pytest.mark.parametrize("board, bus, target", [
    ("q35", "sata", "sda"), ("pc", "ide", "hda")], ids=["sata", "ide"])
def test_grow_failover_backup_and_cold_boot(guest, board, bus, target):
    guest.define([target])
    for node in ledger.NODES:
        xml = live_path(node, guest.xml)
        xml.write_text(xml.read_text().replace("'virtio'", f"'{bus}'")
                       .replace("'q35'", f"'{board}'"))
        guest.create_image(node)
    guest.install("node1")
    pair.shell("node1", f"""
        kemarictl define {guest.xml} --disks=replicated
        pcs resource create {guest.name} ocf:kemari:vm promotable""")
    guest.write()

    guest.kemarictl("node1", "grow", target, "96M")
    guest.write()

    _, standby = guest.wait_protected()
    guest.kill("node1")
    guest.wait("to move",
               lambda: (pair.roles(guest.name) or [""])[0] == standby)
    guest.write()
    assert str(96 << 20) in pair.on(standby, "virsh", "domblkinfo", guest.name,
                                    target)
    backup = Backup(standby, guest.name)
    assert_same(backup.path / f"{target}.qcow2", guest.file(standby))

    guest.stop()
    guest.start()
    guest.write()
