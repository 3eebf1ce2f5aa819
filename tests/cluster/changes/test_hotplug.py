# SPDX-License-Identifier: GPL-2.0-or-later
"""Devices change under a Linux guest and its client.

See docs/vms.md.
"""

import json

import pytest

from kmrtest.lab import cluster, configure, devices, disks, faults
from kmrtest.lab import pacemaker, pair
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import now_us

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

# The workload uses the NIC with the lowest address.
SECOND, THIRD, ADDED = (f"52:54:00:ff:00:0{n}" for n in (1, 2, 3))
IMAGE = f"{disks.IMAGE_DIR}/added.qcow2"
PORTS = "<controller type='pci' model='pcie-root'/>" + \
    6 * "<controller type='pci' model='pcie-root-port'/>"


class HotplugVM(ProtectedVM):
    """Has three NICs, a CD drive, and two free PCIe ports."""

    def create(self, command):
        disks.prepare(self.kind)
        nics = (devices.nic(SECOND) + devices.nic(THIRD)).replace(
            "<source", "<model type='virtio'/><driver name='qemu'/><source")
        configure.domain("</devices>", f"{nics}{devices.CD_DRIVE}{PORTS}&")
        self.create_resource(command)


@pytest.fixture
def vm_class():
    return HotplugVM


def change(vm, command):
    print(pair.assert_kemarictl(vm.primary, command, 0, "vm0 is protected"))


def assert_survives_takeover_and_boot(vm):
    """Returns the devices, which are the same at each step."""
    expected = devices.listed(vm.primary, "vm0")
    vm.standby = pair.sides()[1]
    since_us = now_us()
    faults.signal_qemu(vm.primary)
    vm.wait_for_failover()
    pair.wait_protected_again(since_us)
    assert devices.listed(vm.standby, "vm0") == expected
    if vm.kind == "replicated":
        assert pair.sides() == (vm.standby, vm.primary)
        assert not disks.difference(vm.client, pair.sides())
    vm.verify()

    pacemaker.wait_promoted(vm.standby)
    pacemaker.disable()
    pacemaker.enable()
    vm.start_client()
    assert devices.listed(vm.primary, "vm0") == expected
    return expected


@pytest.mark.disks("replicated")
def test_added_devices_survive_takeover_and_boot(vm):
    change(vm, "grow vm0 vda 96M")
    change(vm, f"attach vm0 {devices.disk_file(vm.primary, IMAGE, 'vdb')}")
    change(vm, f"attach vm0 {devices.xml_file(vm.primary, devices.nic(ADDED))}")
    iso = devices.iso("first")
    change(vm, f"cd vm0 sda {iso}")
    found = assert_survives_takeover_and_boot(vm)
    assert (found["vdb"], found["sda"]) == (IMAGE, iso) and ADDED in found
    assert devices.capacity_mib(vm.primary, "vm0") == 96
    for node in pair.sides():
        disks.qemu_io(node, IMAGE, f"read {devices.DATA}", "-rU")


@pytest.mark.disks("replicated")
def test_removed_devices_stay_away(vm):
    def taps():
        return pair.on(vm.primary, "ls", "/sys/class/net").count("vnet")

    before = taps()
    change(vm, f"detach vm0 {SECOND}")
    assert taps() == before - 1
    image = f"{disks.IMAGE_DIR}/removed.qcow2"
    change(vm, f"attach vm0 {devices.disk_file(vm.primary, image, 'vdc')}")
    change(vm, "detach vm0 vdc")
    for node in pair.sides():
        disks.qemu_io(node, image, "write 0 4k")
        pair.on(node, "rm", image)
    change(vm, "cd vm0 sda --eject")
    found = assert_survives_takeover_and_boot(vm)
    assert not found.keys() & {SECOND, "vdc"} and not found["sda"]


@pytest.mark.disks("replicated")
def test_open_tray_takes_a_cd_after_a_takeover(vm):
    """The new primary's libvirt has not seen the tray open."""
    drive, = (each for each in pair.qmp(vm.primary, "query-block")
              if each["removable"])
    pair.on(vm.primary, "virsh", "qemu-monitor-command", "vm0", json.dumps(
        {"execute": "blockdev-open-tray", "arguments": {"id": drive["qdev"]}}))
    vm.client.wait_for_answers()  # A checkpoint now has the open tray.
    faults.signal_qemu(vm.primary)
    vm.assert_recovers(on=vm.standby)
    vm.start_client()
    assert any(each.get("tray_open")
               for each in pair.qmp(vm.primary, "query-block"))
    iso = devices.iso("after_takeover")
    change(vm, f"cd vm0 sda {iso}")
    assert devices.listed(vm.primary, "vm0")["sda"] == iso


@pytest.mark.disks("replicated")
def test_first_scsi_disk_gets_a_controller(vm):
    image = f"{disks.IMAGE_DIR}/scsi.qcow2"
    disk = devices.disk_file(vm.primary, image, "sdh", "scsi")
    change(vm, f"attach vm0 {disk}")
    assert assert_survives_takeover_and_boot(vm)["sdh"] == image


@pytest.mark.parametrize("reserved", [
    pytest.param(False, id="shared", marks=pytest.mark.disks("shared")),
    pytest.param(True, id="reserved", marks=pytest.mark.disks("reserved"))])
def test_changes_with_shared_disks(vm, reserved):
    pair.assert_kemarictl(vm.primary, "grow vm0 vda 1G", 1, "storage server")
    port = disks.PORT if reserved else 10809
    disk = devices.xml_file(
        vm.primary, "<disk type='network'><source protocol='nbd' name='added'>"
        f"<host name='10.77.3.100' port='{port}'/></source>"
        "<target dev='vdb' bus='virtio'/></disk>")
    change(vm, f"attach vm0 {disk}")
    if reserved:
        holder = "added@" + pair.status()["primary"]["instance"]
        assert holder in pair.on(vm.primary, "virsh", "dumpxml", "vm0")
        pair.on(vm.primary, "qemu-io", "-f", "raw", "-c", "write 0 4k",
                f"nbd://10.77.3.100:{port}/{holder}")
    change(vm, f"detach vm0 {SECOND}")
    found = assert_survives_takeover_and_boot(vm)
    assert "vdb" in found and SECOND not in found
    vm.verify()
    change(vm, "detach vm0 vdb")
    pair.assert_kemarictl(vm.primary, "detach vm0 vda", int(reserved))
