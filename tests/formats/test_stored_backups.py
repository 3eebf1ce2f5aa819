# SPDX-License-Identifier: GPL-2.0-or-later
"""Today's cluster restores each release's backup, and ends its adoption."""

import json
import re

import pytest

from kmrtest import digest_lists
from kmrtest.formats import UNRELEASED, each_release
from kmrtest.lab import backups, base, ledger, pair, plain, tpm_vm
from kmrtest.lab.disks import live_path
from kmrtest.lab.pair import assert_kemarictl

pytestmark = [pytest.mark.ci, pytest.mark.parallel,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

STATE = "/var/lib/kemari"
UNKNOWN = "has format version 9, which this release of Kemari cannot read"


def add_to_cib(stored, section, *identifiers):
    for xml in filter(None, map(stored.cib_element, identifiers)):
        pair.on("node1", "cibadmin", "--create", "--scope", section,
                "--xml-text", xml)


def restore_incremental_backup(stored):
    ledger.assemble()
    guest = ledger.LedgerVM("vm0")
    machine = tpm_vm.TpmVM(guest)
    add_to_cib(stored, "resources", "kemari-definition-vm0")
    guest.kemarictl("node1", "provision")
    pair.shell("node1", "pcs resource create vm0 ocf:kemari:vm promotable "
               "--disabled")
    store = backups.outside(f"{base.SHARED}/vm0")
    base.run(["tar", "-xf", stored.directory / "backups.tar.gz",
              "-C", store.parent])

    version = min(store.iterdir()) / "format"
    old = version.read_text() if version.exists() else None
    version.write_text("9\n")
    backups.restore("node1", "vm0", status=1, text=UNKNOWN)
    if old:
        version.write_text(old)
    else:
        version.unlink()

    backups.restore("node1", "vm0")
    guest.start()
    guest.ledger = stored.facts["vm0"]["ledger"]
    machine.counter = stored.facts["vm0"]["counter"]
    node = guest.wait_running()
    machine.step(node)
    for offset_mib in 32, 33:  # One is in each backup.
        guest.qemu_io(node, f"read -P {offset_mib} {offset_mib}M 1M", "-rU")

    # The chain goes on, and gets a list of digests only if it has them.
    has_lists = any(store.glob("*-full/vda.digests"))
    backups.fill(guest, 0, 32, 1)
    later = backups.Backup(node, "vm0")
    assert later.name.endswith("-inc")
    assert (later.path / "vda.digests").exists() == has_lists
    backups.assert_same(later.image, guest.file(node))


def undo_killed_adoption(stored):
    guest = ledger.LedgerVM("adopted")
    stored.install("disk0.qcow2", live_path("node1", guest.directory))
    saved, path = (stored.install(f"adopted.{name}", live_path("node1", STATE))
                   for name in ("save", "transfer"))
    add_to_cib(stored, "resources", "kemari-operation-adopted",
               "kemari-definition-adopted", "adopted-clone")
    add_to_cib(stored, "constraints", "kemari-transfer-adopted")
    transfer = json.loads(path.read_text())

    path.write_text(json.dumps(transfer | {"format": 9}))
    assert_kemarictl("node1", "release adopted", 1, UNKNOWN)
    path.write_text(json.dumps(transfer | {"format": 2, "step": "flying"}))
    assert_kemarictl("node1", "release adopted", 1, "no known step")
    stored.install(path.name, path.parent)

    # The transfer's evidence names the inode of the original image. Only an
    # adoption that goes on, rather than back, leaves the file as it is.
    assert_kemarictl("node1", "adopt adopted", 1,
                     "disk0.qcow2 has changed since")
    assert json.loads(path.read_text()) == transfer
    assert_kemarictl("node1", "release adopted", 1,
                     "disk0.qcow2 has changed since")
    pair.on("node1", "virsh", "restore", f"{STATE}/adopted.save")
    assert guest.written("node1") == len(stored.facts["adopted"]["ledger"])
    pair.on("node1", "virsh", "destroy", "adopted")

    saved.unlink()
    assert_kemarictl("node1", "release adopted", 0)
    assert "adopted" in plain.domains("node1", "--state-running")
    assert re.search("<uuid>.*", transfer["libvirt_xml"])[0] in pair.on(
        "node1", "virsh", "dumpxml", "--inactive", "adopted")


@each_release
def test_backup_and_adoption(lab, stored):
    restore_incremental_backup(stored)
    undo_killed_adoption(stored)


def test_chain_with_digests(lab):
    store = backups.outside(f"{base.SHARED}/listed")
    base.run(["tar", "-xf", UNRELEASED / "listed.tar.gz", "-C", store.parent])
    image, = store.glob("*-inc/vda.qcow2")
    digest_lists.assert_describe(image)
    ledger.assemble()
    guest = ledger.LedgerVM("listed")
    guest.deploy()
    backups.fill(guest, 9, 32, 1)
    before = backups.snapshot(guest, "node1")

    kept, = backups.restore("node1", "listed", f"--from={image.parent.name}")
    backups.assert_same(image, guest.file("node1"))
    # The undo point has a list only if the stored ones were used.
    digest_lists.assert_describe(backups.outside(kept) / "vda.qcow2")
    backups.assert_same(backups.outside(kept) / "vda.qcow2", before)
