# SPDX-License-Identifier: GPL-2.0-or-later
"""`kemarictl restore` boots a backup, and keeps what it replaces."""

import os

import pytest

from kmrtest.lab import base, cluster, ledger, pacemaker, pair
from kmrtest.lab.backups import (MIB, Backup, assert_same, edit_xml, fill,
                                 intercept, outside, restore, snapshot)
from kmrtest.lab.disks import live_path
from kmrtest.lab.protected import create_command

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

HOSTS = ledger.NODES[:2]


def kill_restore_at(guest, step):
    """Returns what the command has printed."""
    with cluster.spawn(
            "node1", "bash", "-c", f"exec > >(sed -u '/{step}/q'; kill -9 $$); "
            f"exec kemarictl restore {guest.name} {base.SHARED} "
            "--accept-data-loss") as process:
        printed = process.stdout.read()
    assert process.returncode != 0, printed
    return printed


def test_killed_restore_can_be_repeated(guest):
    guest.formats = dict.fromkeys(ledger.NODES, "raw")
    guest.define(("vda", "vdb"))
    for node in HOSTS:
        guest.create_image(node)
        guest.create_image(node, disk=1)
    guest.install("node1")
    guest.create()
    guest.write()
    Backup("node1", guest.name)
    fill(guest, 1, 20, 1, disk=1)
    backup, old_ledger = Backup("node1", guest.name), guest.ledger
    guest.write()
    fill(guest, 2, 20, 2, disk=1)
    newest = [snapshot(guest, "node1", disk) for disk in (0, 1)]

    for step in ("shutting down", "comparing", "old data is kept", "replacing",
                 "rolling back", "selecting"):
        printed = kill_restore_at(guest, step)
        # kemarid may notice a replaced image only after the next plan.
        if "to accept it, repeat the command" in printed:
            printed = kill_restore_at(guest, step)
        assert step in printed, printed
    restore("node1", guest.name)
    guest.ledger = old_ledger
    guest.write()
    assert_same(guest.file("node2", 1), backup.path / "vdb.qcow2")
    restore("node1", guest.name, "--undo")
    for node in guest.wait_protected():
        for disk, state in enumerate(newest):
            assert_same(guest.file(node, disk), state)
    assert "restore" not in pair.on("node1", "ls", guest.directory)
    assert not list(backup.path.parent.glob("*.partial"))


def test_chain_and_restore_across_a_resize(guest):
    guest.define()
    for node in ledger.NODES:
        guest.create_image(node)
    guest.install("node1")
    pair.shell("node1", f"""
        kemarictl define {guest.xml} --disks=replicated
        pcs resource create {guest.name} ocf:kemari:vm promotable""")
    guest.write()
    small = Backup("node1", guest.name)
    guest.kemarictl("node1", "grow", "vda", "96M")
    fill(guest, 1, 80, 1)
    large = Backup("node1", guest.name)
    assert large.name.endswith("inc")
    assert_same(large.image, guest.file("node1"))
    restore("node1", guest.name, f"--from={small.name}")
    for node in guest.wait_protected():
        assert_same(small.image, guest.file(node))
    restore("node1", guest.name, "--undo")
    for node in guest.wait_protected():
        assert_same(large.image, guest.file(node))


def test_restore_into_a_vm_that_never_ran(guest):
    """The new VM has an overlay, whose backing image must not show through."""
    guest.deploy()
    backup = Backup("node1", guest.name)
    guest.delete()
    guest.__init__(guest.name + "new")
    store = backup.path.parent.rename(outside(base.SHARED) / guest.name)
    guest.define()
    below = guest.directory + "/base"
    for node in HOSTS:
        live_path(node, below).write_bytes(b"x" * MIB)
    pair.on("node2", "qemu-img", "create", "-f", "qcow2", "-b", below, "-F",
            "raw", guest.image("node2"), guest.size)
    edit_xml(guest, "</disk>", "<backingStore type='file'><format type='raw'/>"
             f"<source file='{below}'/></backingStore></disk>")
    pair.on("node1", *create_command("replicated", guest.name), "--disabled")
    pacemaker.settle()
    restore("node2", guest.name, status=1, text="on its origin, node1")
    saved = live_path("node1", f"/var/lib/kemari/{guest.name}.save")
    saved.touch()
    restore("node1", guest.name, status=1, text="has a saved state")
    saved.unlink()
    pair.shell("node1", f"mount -t tmpfs -o size=64k x {guest.directory}\n"
                        f"truncate -s 1M {below}")
    restore("node1", guest.name, status=1, text="another UUID")
    chosen = f"--from={backup.name}"
    restore("node1", guest.name, chosen, 1, "not enough space")
    pair.on("node1", "umount", guest.directory)
    assert restore("node1", guest.name, chosen) == []
    guest.wait_protected()
    pair.assert_kemarictl(
        "node1", f"backup {guest.name} {base.SHARED} --full --keep=1", 1,
        "another UUID")
    pair.on("node2", "qemu-img", "compare", "-U", guest.image("node2"),
            f"{base.SHARED}/{store.name}/{backup.name}/vda.qcow2")


def test_restore_of_a_block_device_and_uefi_variables(guest):
    guest.define()
    guest.create_image("node2")
    guest.install("node1")
    os.truncate(guest.file("node1"), 80 * MIB)
    device = base.run(["losetup", "--find", "--show",
                       guest.file("node1")]).stdout.strip()
    with open(device, "rb"):
        base.run(["losetup", "--detach", device])  # It ends with its last user.
        edit_xml(guest, "disk type='file'", "disk type='block'", ["node1"])
        edit_xml(guest, f"file='{guest.image('node1')}'", f"dev='{device}'",
                 ["node1"])
        # SeaBIOS boots from flash, too, and much faster than OVMF.
        nvram = guest.directory + "/nvram"
        edit_xml(guest, "</os>", "<loader readonly='yes' type='pflash'>"
                 f"/usr/share/seabios/bios.bin</loader><nvram>{nvram}</nvram>"
                 "</os>")
        variables = os.urandom(128 << 10)
        for node in HOSTS:
            live_path(node, nvram).write_bytes(variables)
        guest.create()
        guest.write()
        backup = Backup("node1", guest.name)
        assert (backup.path / "nvram.fd").read_bytes() == variables
        guest.write()
        newest = snapshot(guest, "node2")
        (backup.path / "nvram.fd").write_bytes(saved := os.urandom(128 << 10))
        base.run(["sh", "-ec", 'cd "$0"; sums=$(cut -c67- SHA256SUMS | xargs '
                  'sha256sum); echo "$sums" >SHA256SUMS', backup.path])

        kept, = restore("node1", guest.name)
        guest.wait_protected()
        assert_same(outside(kept) / "vda.qcow2", newest)
        assert_same(guest.file("node2"), backup.image)
        restored = live_path("node1", nvram)
        assert restored.read_bytes() == saved
        restore("node1", guest.name, "--undo")
        guest.wait_protected()
        assert_same(guest.file("node2"), newest)
        assert restored.read_bytes() == variables
        guest.stop()


def test_shared_file_boots_only_when_it_is_fully_restored(guest):
    guest.directory = f"{base.SHARED}/images"
    guest.define(("vda", "vdb"))
    edit_xml(guest, "<target dev='vdb'", "<shareable/><target dev='vdb'")
    source = f"' cache='none'/>\n<source file='{guest.image('node1', 1)}"
    edit_xml(guest, "qcow2" + source, "raw" + source)
    edit_xml(guest, "cache='none'", "cache='directsync'")
    guest.install("node1")
    image, shareable = guest.file("node1"), guest.file("node1", 1)
    shareable.write_bytes(bytes(MIB))
    pair.on("node1", *create_command("shared", guest.name))
    guest.write()
    node, _ = guest.wait_protected()
    Backup(node, guest.name)
    old_ledger, inode = guest.ledger, image.stat().st_ino
    guest.write()
    with open(shareable, "r+b") as file:
        file.write(b"another VM")
    command = f"restore {guest.name} {base.SHARED} --accept-data-loss"

    done = intercept("node3", command, "qemu-img", "create",
                     f"pcs resource enable {guest.resource}")
    assert "enabled during the restore" in done.stderr
    guest.write()
    newest = snapshot(guest, node)

    # The first writable image is that of the undo point.
    done = intercept("node3", command, "qemu-nbd", "qcow2?--detect-zeroes",
                     "mkdir /run/first-write || { kill -9 $KEMARICTL; exit; }")
    assert "replacing" in done.stdout and done.returncode != 0
    kept = max(outside(base.SHARED).glob(f"{guest.name}/*-undo"))
    assert_same(kept / "vda.qcow2", newest)
    guest.start()
    pair.wait_for_output("node1", "crm_mon -1", "only partly restored", 30)
    assert not guest.qemu_nodes()

    assert list(map(outside, restore("node1", guest.name))) == [kept]
    guest.ledger = old_ledger
    guest.write()
    assert image.stat().st_ino == inode, "NFS clients would open the old file"
    assert shareable.read_bytes().startswith(b"another VM")


@pytest.mark.disks("shared")
def test_backup_and_restore_of_a_shared_disk(vm):
    generation = pair.status()["generation"]
    Backup(vm.primary, vm.name)
    vm.client.wait_for_answers()
    vm.verify()
    assert pair.status()["generation"] == generation
    backup = Backup(vm.primary, vm.name)
    export = "nbd://10.77.3.100/vm0"
    compare = ("qemu-img", "compare", export,
               f"{base.SHARED}/vm0/{backup.name}/vda.qcow2")
    pair.on(vm.third, *compare)
    pair.on(vm.third, "qemu-io", "-f", "raw", "-c", "write -P 7 60M 1M", export)
    kept, = restore(vm.third, vm.name)
    pair.on(vm.third, "qemu-io", "-r", "-c", "read -P 7 60M 1M",
            f"{kept}/vda.qcow2")
    pair.on(vm.third, *compare)
    pair.wait_protected()
