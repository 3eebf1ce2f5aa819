# SPDX-License-Identifier: GPL-2.0-or-later
"""Makes the files for `kemarictl attach` and `cd`, and lists a VM's devices."""

from xml.etree import ElementTree

from kmrtest.lab import base, disks, pair

CD_DRIVE = ("<disk type='file' device='cdrom'><target dev='sda' bus='sata'/>"
            "</disk>")
DATA = "-P 0x5a 1M 64k"  # Each image of disk_file() has this data.


def nic(mac="", bridge="br-guest"):
    address = f"<mac address='{mac}'/>" if mac else ""
    return (f"<interface type='bridge'>{address}<source bridge='{bridge}'/>"
            "</interface>")


def xml_file(node, text):
    disks.live_path(node, "/run/device.xml").write_text(text)
    return "/run/device.xml"


def disk_file(node, image, target, bus="virtio"):
    """Creates the qcow2 `image` on one node, and returns its XML's path."""
    pair.on(node, "qemu-img", "create", "-q", "-f", "qcow2", image, "8M")
    disks.qemu_io(node, image, f"write {DATA}")
    return xml_file(node, "<disk type='file'><driver type='qcow2'/>"
                    f"<source file='{image}'/>"
                    f"<target dev='{target}' bus='{bus}'/></disk>")


def iso(name, nodes=None):
    path = f"{disks.IMAGE_DIR}/{name}.iso"
    for node in nodes or base.nodes():
        pair.shell(node, f"mkdir -p {disks.IMAGE_DIR}; truncate -s 1M {path}")
    return path


def listed(node, vm, program="virsh"):
    """Maps each disk's target to its file, and each MAC to its PCI bus.

    With the `program` kemarictl, this describes the definition.
    """
    def value(device, child, attribute):
        found = device.find(child)
        return None if found is None else found.get(attribute)

    root = ElementTree.fromstring(pair.on(node, program, "dumpxml", vm))
    return {value(disk, "target", "dev"): value(disk, "source", "file")
            for disk in root.iter("disk")} | {
        value(nic, "mac", "address"): value(nic, "address", "bus")
        for nic in root.iter("interface")}


def capacity_mib(node, vm):
    return int(pair.on(node, "virsh", "domblkinfo", vm, "vda").split()[1]) >> 20
