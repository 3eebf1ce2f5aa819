# SPDX-License-Identifier: GPL-2.0-or-later
"""A restore writes only what differs, and can be undone. Labels name points."""

import struct

import pytest

from kmrtest.lab import cluster, faults, ledger, pair
from kmrtest.lab.backups import (MIB, Backup, assert_same, edit_xml, fill,
                                 intercept, listing, measure_restore, outside,
                                 restore, snapshot)
from kmrtest.lab.base import SHARED
from kmrtest.lab.disks import live_path
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.lab.protected import create_command

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

LABEL = "../$(touch${IFS}/run/owned)<&\"'>%s#default;größer"


def backup(guest, node, options, status=0, text=""):
    return assert_kemarictl(node, f"backup {guest.name} {SHARED} {options}",
                            status, text)


@pytest.mark.ci
def test_rollback_moves_only_the_changes_and_is_undone(guest, record_property):
    # The empty replica on node2 must not attract the next standby.
    guest.deploy(("node1", "node3"))
    guest.create_image("node2")
    fill(guest, 1, 20, 40)
    before = Backup("node2", guest.name, f"--label {LABEL}")
    assert "the backup runs on node1" in before.text
    old_ledger, inode = guest.ledger, guest.file("node1").stat().st_ino
    restore("node1", guest.name, "--undo", 1, "has no undo point")
    fill(guest, 2, 52, 10)  # The last 2 MiB were a hole.
    guest.write()
    new_ledger, newest = guest.ledger, snapshot(guest, "node1")

    cost = measure_restore(guest, "node1", f"--from={LABEL}")
    assert guest.wait_protected() == ("node1", "node3")
    record_property("cost", str(cost))
    for mib in (cost.kept_mib, cost.written_mib - cost.kept_mib,
                cost.replicated_mib, cost.standby_mib):
        assert 7 <= mib <= 15, cost
    assert guest.file("node1").stat().st_ino == inode
    for node in "node1", "node3":
        assert_same(before.image, guest.file(node))
        assert not live_path(node, "/run/owned").exists()
    full, point = listing("node2", guest.name)
    assert (full["label"], full["name"]) == (LABEL, before.name)
    assert (point["kind"], point["parent"]) == ("undo", before.name)

    guest.ledger = old_ledger
    guest.write()
    restore("node3", guest.name, "--undo", text=f"from {point['name']}")
    for node in guest.wait_protected():
        assert_same(newest, guest.file(node))
    guest.ledger = new_ledger
    guest.wait_running()
    # Neither a second undo nor the default goes to the newer undo point.
    for option, name in ("--undo", point["name"]), ("", before.name):
        assert_kemarictl("node3", f"restore {guest.name} {SHARED} {option}", 2,
                         f"the backup {name} is intact")


def test_pruning_spares_labels_and_what_they_need(guest):
    def names():
        return [item["name"] for item in listing("node1", guest.name)]

    guest.deploy()
    full = Backup("node1", guest.name)
    wanted = Backup("node1", guest.name, "--label one")
    later = Backup("node1", guest.name)
    backup(guest, "node3", "--label one", 1, "has the label 'one' already")
    backup(guest, "node3", f"--label one --from {later.name}", 1, "already")
    backup(guest, "node3", "--unlabel two", 1, "there is no backup 'two'")
    backup(guest, "node3", "--unlabel one --dry-run")
    second = Backup("node1", guest.name, "--full --keep=1")
    assert names() == [full.name, wanted.name, second.name]
    assert_kemarictl("node1", f"recover {guest.name} {SHARED} --from=one "
                     "--as=trial --dry-run", 0, wanted.name)

    # An undo point needs the backup that was restored, but only for a while.
    point, = restore("node1", guest.name, "--from=one")
    point = outside(point).name
    backup(guest, "node3", "--unlabel one")
    third = Backup("node1", guest.name, "--keep=1")
    fourth = Backup("node1", guest.name, "--full --keep=2")
    assert names() == [full.name, wanted.name, second.name, point, third.name,
                       fourth.name]
    guest.kemarictl("node3", "backup", SHARED, "--label", "-t w o", "--from",
                    point)
    fifth = Backup("node1", guest.name, "--full --keep=1")
    assert names() == [full.name, wanted.name, point, fifth.name]
    guest.kemarictl("node3", "backup", SHARED, "--unlabel", "-t w o")
    backup(guest, "node3", "--keep=1 --dry-run", 0, f"{point} may be removed")
    sixth = Backup("node1", guest.name, "--keep=1")
    assert names()[-2:] == [fifth.name, sixth.name] and len(names()) == 2
    restore("node1", guest.name, "--undo", 1, "has no undo point")
    for node in ledger.NODES:
        assert "forward" not in pair.on(node, "ls", "/run/kemari")


def test_interrupted_rollback_boots_no_mixture(guest):
    def interrupt(options=""):
        """Ends the restore between its two disks."""
        flag = "/run/first-disk-is-written"
        pair.on("node1", "rm", "-f", flag)
        done = intercept(
            "node1", f"{command} --accept-data-loss {options}", "qemu-nbd",
            "raw?--detect-zeroes",
            f"[ ! -e {flag} ] || {{ kill -9 $KEMARICTL; exit; }}; touch {flag}")
        assert done.returncode == -9, done.stdout + done.stderr

    def assert_disks(images, entries):
        for node in guest.wait_protected():
            for disk, image in enumerate(images):
                assert_same(image, guest.file(node, disk))
        guest.ledger = entries
        guest.wait_running()

    command = f"restore {guest.name} {SHARED}"
    guest.formats = dict.fromkeys(ledger.NODES, "raw")
    guest.define(("vda", "vdb"))
    for node in ledger.NODES[:2]:
        guest.create_image(node)
        guest.create_image(node, disk=1)
    guest.install("node1")
    guest.create()
    guest.write()
    saved = Backup("node1", guest.name)
    old = [saved.image, saved.path / "vdb.qcow2"], guest.ledger
    guest.write()
    fill(guest, 2, 20, 2, disk=1)
    new = [snapshot(guest, "node1", disk) for disk in (0, 1)], guest.ledger

    interrupt()
    assert_same(old[0][0], guest.file("node1"))
    assert_same(new[0][1], guest.file("node1", 1))
    faults.power_off("node1")
    faults.power_on("node1")
    cluster.wait_for_cluster()
    assert_kemarictl("node2", f"start {guest.name}", 1,
                     f"to give it up, there: kemarictl {command} --from=")
    guest.start()
    pair.wait_for_output("node1", "crm_mon -1", "only partly restored", 60)
    assert not guest.qemu_nodes()
    restore("node1", guest.name, "--disk=vdb", 1, "is unfinished")
    restore("node1", guest.name, "--undo")
    assert_disks(*new)

    interrupt()
    restore("node1", guest.name)
    assert_disks(*old)
    interrupt("--undo")
    restore("node1", guest.name, "--undo")
    assert_disks(*new)
    # Each was made before a disk changed, and none during a repetition.
    assert [item["kind"] for item in listing("node1", guest.name)] == [
        "full", "undo", "undo", "undo"]


def test_damaged_image_is_recreated(guest):
    """Its data can still be read, but a write would destroy more of it."""
    guest.directory = f"{SHARED}/images-{guest.name}"
    guest.define()
    edit_xml(guest, "cache='none'", "cache='directsync'")
    guest.install("node1")
    pair.on("node1", *create_command("shared", guest.name))
    guest.write()
    Backup("node1", guest.name)
    assert restore("node1", guest.name)[0].endswith("-undo")
    guest.stop()
    with open(guest.file("node1"), "r+b") as image:
        table, = struct.unpack_from(">Q", image.read(56), 48)
        image.seek(table)
        image.seek(*struct.unpack(">Q", image.read(8)))
        image.write(bytes(512))  # These are reference counts.
    damaged = guest.file("node1").read_bytes()

    kept, = restore("node1", guest.name, text="without an undo point")
    assert outside(kept).read_bytes().startswith(damaged)
    guest.stop()
    pair.on("node1", "qemu-img", "check", guest.image("node1"))
    restore("node1", guest.name, "--undo", 1, "has no undo point")

    guest.file("node1").unlink()
    assert restore("node1", guest.name) == []
    guest.write()


def test_restore_from_a_read_only_or_full_directory(guest):
    guest.deploy()
    store = f"{SHARED}/{guest.name}"
    saved = Backup("node1", guest.name)
    for mount in (f"mount --bind -o ro {store} {store}",
                  f"cp -a {store} /run/; mount -t tmpfs -o size=2m,mode=700 x "
                  f"{store}; cp -a /run/{guest.name}/* {store}"):
        fill(guest, 1, 20, 4)
        newest = snapshot(guest, "node1")
        pair.shell("node1", mount)
        kept, = restore("node1", guest.name)
        assert pair.on("node1", "ls", store).split() == [saved.name]
        pair.on("node1", "umount", store)
        assert_same(live_path("node1", kept), newest)
        assert guest.file("node1").stat().st_size < 4 * MIB
        assert_same(guest.file("node1"), saved.image)
