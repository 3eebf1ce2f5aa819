# SPDX-License-Identifier: GPL-2.0-or-later
"""No command lets a guest see old, damaged or another guest's data."""

import os

import pytest

from kmrtest.lab import admin, base, devices, faults, ledger, pacemaker, pair
from kmrtest.lab.disks import live_path
from kmrtest.lab.pair import assert_kemarictl

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

SCSI = "<controller type='scsi' model='virtio-scsi'/>"
EXPORT = """<disk type='network'><source protocol='nbd' name='{}'>
<host name='10.77.3.100' port='10809'/></source>
<target dev='vda' bus='virtio'/></disk>"""


def run(guest, command, status=0, text="", node="node1"):
    __tracebackhide__ = True
    return assert_kemarictl(node, command.replace("VM", guest.name), status,
                            text)


def replace(guest, old, new):
    file = live_path("node1", guest.xml)
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


def create_resource(guest):
    admin.pcs(f"resource create {guest.name} ocf:kemari:vm promotable")


@pytest.fixture
def protected(guest):
    """A defined VM whose primary is on node1, and its standby on node2."""
    guest.define()
    guest.install("node1")
    guest.create_image("node2")
    replace(guest, "</devices>", f"{SCSI}{devices.CD_DRIVE}</devices>")
    run(guest, f"define {guest.xml} --disks=replicated")
    create_resource(guest)
    guest.write()
    return guest


def test_emptied_replica_is_not_released(protected):
    guest = protected
    guest.stop()
    run(guest, "release VM --dry-run")
    guest.create_image("node1")
    run(guest, "release VM", 1, "run this command on node2")
    for node in "node1", "node2":
        faults.systemctl(node, "restart", "kemarid")
    run(guest, "release VM --dry-run", node="node2")
    for node in "node1", "node3":
        run(guest, "release VM", 1, "run this command on node2", node)
    guest.qemu_io("node2", "write 60M 4k")
    run(guest, "release VM", 1, "changed outside Kemari", "node2")


def test_guest_is_not_released_onto_a_replaced_image(protected):
    guest = protected
    pacemaker.ban(guest.resource, "node2")
    guest.wait_only_on("node1")
    guest.file("node1").unlink()
    guest.create_image("node1")
    run(guest, "release VM", 1, "was replaced or deleted")
    assert guest.written("node1") == len(guest.ledger)


def test_partly_restored_vm_is_not_released(protected):
    protected.stop()
    admin.run(f"crm_resource -r {protected.name} -p restoring -v node1")
    run(protected, "release VM", 1, "is unfinished")


def test_released_vm_does_not_boot_its_older_replica(protected):
    guest = protected
    guest.stop()
    run(guest, "release VM")
    pair.on("node1", "virsh", "start", guest.name)
    guest.wait("to run", lambda: guest.written("node1") == 1)
    guest.ledger += "z"
    guest.monitor("node1", "sendkey z 1")
    guest.wait("to write", lambda: guest.written("node1") == 2)
    admin.run(f"virsh destroy {guest.name}; virsh undefine {guest.name}")

    printed = run(guest, f"define {guest.xml} --disks=replicated")
    create_resource(guest)
    guest.assert_stays_down("node2", "the current replica is on node1")
    assert "overrides the origin" in printed
    run(guest, "force-boot VM --accept-data-loss")
    guest.write()


def test_origin_without_the_data_is_named(guest):
    guest.define()
    guest.install("node1")
    define = f"define {guest.xml} --disks=replicated"
    run(guest, define, 0, "on node2, which lacks", "node2")
    assert "lacks" not in run(guest, f"{define} --origin=node1", node="node2")
    run(guest, "start VM", 0, "runs on node1", "node2")


def test_plain_domain_is_not_reported_as_stopped(guest):
    guest.define()
    guest.install("node1")
    pair.on("node1", "virsh", "create", guest.xml)
    run(guest, f"define {guest.xml} --disks=replicated")
    create_resource(guest)
    guest.wait_for_output("node2", "status", "an unmanaged domain")
    run(guest, "stop VM", 1, "on node1, run: virsh shutdown", "node2")
    assert "on node1, outside Kemari" in guest.output("node2", "status")
    pair.on("node1", "virsh", "destroy", guest.name)
    run(guest, "stop VM", 0, "is stopped", "node2")


def test_shared_disk_of_a_running_guest_is_not_given_away(guest):
    def define(vm, disks, *outcome):
        live_path("node1", "/run/vm.xml").write_text(
            ledger.DOMAIN.replace("<uuid>{uuid}</uuid>", "").format(
                name=vm, disks=disks))
        run(guest, "define /run/vm.xml", *outcome)

    guest.define()
    guest.install("node1")
    pair.on("node1", "qemu-img", "convert", "-n", guest.image("node1"),
            f"nbd://10.77.3.100/{guest.name}")
    disk = EXPORT.format(guest.name)
    define(guest.name, disk)
    create_resource(guest)
    guest.wait_protected()
    for disks in "", EXPORT.format("another"):
        define(guest.name, disks, 1, f"kemarictl stop {guest.name}")
    define("heir", disk, 1, f"belongs to the VM {guest.name}")
    run(guest, "stop VM")
    define(guest.name, EXPORT.format("another"))
    define("heir", disk)


@pytest.mark.parametrize("use", ["config", "base", "overlay"])
def test_image_of_another_vm_is_refused(guest, use):
    def put_on(upper, lower):
        replace(upper, "</disk>", "<backingStore type='file'><format "
                f"type='qcow2'/><source file='{lower.image('node1')}'/>"
                "<backingStore/></backingStore></disk>")

    other = ledger.LedgerVM(f"other{guest.name}")
    for each in guest, other:
        each.define()
        each.install("node1")
    if use == "config":
        guest.create()
        guest.wait_running()
        replace(other, other.image("node1"), guest.image("node1"))
    else:
        put_on(*((guest, other) if use == "base" else (other, guest)))
        run(guest, f"define {guest.xml} --disks=replicated")
    run(guest, f"define {other.xml} --disks=replicated", 1,
        f"belongs to the VM {guest.name}")


def unequal_iso(guest):
    """The copy on node3 differs in one byte, beyond a node's first task."""
    path = devices.iso(guest.name)
    for node in base.nodes():
        os.truncate(live_path(node, path), 256 << 20)
        with live_path(node, path).open("ab") as file:
            file.write(b"b" if node == "node3" else b"a")
    return path


def test_unequal_iso_is_not_inserted(protected):
    path = unequal_iso(protected)
    run(protected, f"cd VM sda {path}", 1, "differs between node1 and node3")
    run(protected, f"cd VM sda {devices.iso(protected.name)}")


@pytest.mark.parametrize("command", ["define", "adopt"])
def test_vm_with_unequal_iso_is_refused(guest, command):
    guest.define()
    guest.install("node1")
    replace(guest, "</devices>", devices.CD_DRIVE.replace(
        "<t", f"<source file='{unequal_iso(guest)}'/><t") + "</devices>")
    if command == "adopt":
        pair.on("node1", "virsh", "define", guest.xml)
    line = (f"{command} {'VM' if command == 'adopt' else guest.xml} "
            "--disks=replicated")
    run(guest, line, 1, "differs between node1 and node3")
    devices.iso(guest.name)
    run(guest, f"{line} --dry-run")
    run(guest, "dumpxml VM", 1, "is not defined")


@pytest.mark.parametrize("mode, text", [
    ("<readonly/>", "differs between node1 and node2"),
    ("", "copy it from node2 to node1")], ids=["readonly", "writable"])
def test_empty_copy_of_a_disk_is_not_attached(protected, mode, text):
    """A detach leaves an empty image where the VM had no standby."""
    guest = protected
    for node in ledger.NODES:
        guest.create_image(node, 1)
    guest.qemu_io("node2", "write 0 4k", disk=1)
    disk = ledger.DISK.format(form="qcow2", path=guest.image("node1", 1),
                              target="sdb")
    xml = devices.xml_file("node1", disk.replace("virtio'/>", f"scsi'/>{mode}"))
    run(guest, f"attach VM {xml}", 1, text)
