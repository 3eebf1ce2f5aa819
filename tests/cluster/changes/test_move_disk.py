# SPDX-License-Identifier: GPL-2.0-or-later
"""A running guest's replicas move to other storage."""

import pytest

from kmrtest.lab import base, disks, ledger, pair
from kmrtest.lab.backups import fill
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.wait import now_us

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]


def move(clone, path, *outcome):
    assert_kemarictl("node3", f"move-disk {clone.name} vda {path}", *outcome)


def kill_move(clone, path, line):
    pair.shell("node3", f"""
        exec 3< <(exec kemarictl move-disk {clone.name} vda {path})
        grep -q '{line}' <&3; kill -KILL $!""")


def new_storage(clone):
    """Mounts a small file system on each host. Returns an image's path."""
    directory = f"{clone.directory}/new"
    for node in ledger.NODES:
        pair.shell(node, f"mkdir {directory}; "
                   f"mount -t tmpfs -o size=8m none {directory}")
    return f"{directory}/root.qcow2"


def assert_is_back(clone, path):
    """The old images are in sync, and the VM boots without the new ones."""
    assert_kemarictl("node2", f"status {clone.name}", 0)
    assert not clone.kept()
    clone.write()
    clone.kemarictl("node2", "verify")
    clone.stop()
    directory = path.rpartition("/")[0]
    for node in ledger.NODES:
        assert not pair.on(node, "find", directory, "-type", "f", "-name",
                           "root*")
        pair.on(node, "umount", directory)
    clone.start()
    clone.write()


def read_ledger_from(clone, path):
    reader = ledger.VMNodeLedgerVM(clone.name)
    reader.image = lambda node: path
    clone.ledger_on = reader.ledger_on


def delete_old_images(clone):
    for node in ledger.NODES:
        clone.file(node).unlink()


def test_disk_moves(clone):
    directory = f"{clone.directory}/new"
    path = f"{directory}/root.qcow2"
    fill(clone, 7, 20, 1, disk=1)
    since_us = now_us()
    move(clone, path, 1, f"there is no directory {directory}")
    for node in ledger.NODES:
        pair.shell(node, f"mkdir {directory}; mount -t tmpfs none {directory}")
    move(clone, clone.image("node1", 1), 1, "exists")
    move(clone, f"{base.SHARED}/root.qcow2", 1)
    move(clone, f"{path} --dry-run", 0, "node1: will get")
    assert not pair.on("node1", "ls", "-A", directory)
    assert not pair.transitions(since_us, vm=clone.name)

    move(clone, path, 0, "has moved")
    read_ledger_from(clone, path)
    delete_old_images(clone)
    clone.write()
    assert not pair.transitions(since_us, "BOOTING", vm=clone.name)
    clone.stop()
    clone.start()
    clone.write()
    assert not clone.kept()
    for node in clone.wait_protected():
        disks.qemu_io(node, clone.image(node, 1), "read -P 7 20M 1M", "-rU")
        assert pair.on(node, "ls", "-A", directory).split() == ["root.qcow2"]


def test_guest_crashes_at_each_step(clone):
    path = f"{clone.directory}/root.qcow2"
    # The second suspension comes after the handover.
    for line in "Updating", "Suspending", "no longer uses", "Suspending":
        kill_move(clone, path, line)
        read_ledger_from(clone, path)
        assert_kemarictl("node2", f"status {clone.name}", 1, "move-disk")
        clone.kemarictl("node2", "protect")
        clone.write()
        since_us = now_us()
        for node in reversed(clone.wait_protected()):
            clone.kill(node)
        clone.wait("to boot", lambda: pair.transitions(
            since_us, "BOOTING", vm=clone.name))
        clone.write()
    move(clone, path, 0, "has moved")
    delete_old_images(clone)
    clone.write()
    assert_kemarictl("node2", f"status {clone.name}", 0)


def test_cancel_returns_to_the_old_images(clone):
    """The guest already runs on a new image."""
    path = new_storage(clone)
    since_us = now_us()
    for line in "Handing", "no longer uses":
        kill_move(clone, path, line)
    clone.kemarictl("node2", "protect")
    assert_kemarictl("node2", f"cancel {clone.name}", 0, "is back in")
    assert not pair.transitions(since_us, "BOOTING", vm=clone.name)
    assert_is_back(clone, path)


def test_old_path_reverses_a_move_that_was_given_up(clone):
    path = new_storage(clone)
    kill_move(clone, path, "no longer uses")
    clone.stop()
    assert_kemarictl("node2", f"cancel {clone.name}", 0, "cannot be undone")
    clone.start()
    clone.wait_running()
    move(clone, clone.image("node1"), 0, "is back in")
    assert_is_back(clone, path)


def test_undone_move_can_be_made_again(clone):
    """The guest has its old image open by the link, which has to stay."""
    path = new_storage(clone)
    for line in "Handing", "no longer uses":
        kill_move(clone, path, line)
    assert_kemarictl("node2", f"cancel {clone.name}", 0, "Keep the link")
    primary, _ = clone.wait_protected()
    link = disks.live_path(primary, path).lstat()
    kill_move(clone, path, "Suspending")
    assert disks.live_path(primary, path).lstat().st_ino == link.st_ino
    move(clone, path, 0, "has moved")
    read_ledger_from(clone, path)
    delete_old_images(clone)
    clone.write()


def test_move_to_full_storage_is_undone(clone):
    path = new_storage(clone)
    kill_move(clone, path, "Suspending")
    for node in ledger.NODES:
        pair.shell(node, f"! cat /dev/zero >{clone.directory}/new/other")
    move(clone, path, 1, "was undone")
    assert_is_back(clone, path)
