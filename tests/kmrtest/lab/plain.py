# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the lab's guests under plain libvirt, in Debian's QEMU."""

import re

from kmrtest.lab import disks, pair


def write_xml(node, path, vm="vm0", kind="replicated", devices=""):
    """Writes the domain's XML to `path`, with libvirt's default drivers.

    For the kind "replicated", its disk is an image that only this node has.
    """
    if kind == "replicated":
        disks.add_replica(node, vm)
    xml = pair.on(node, "cat", f"/etc/kemari/{vm}.xml")
    if devices:  # They may include a USB controller and a balloon.
        xml = re.sub("<.* model='none'/>", "", xml)
    xml = re.sub("<emulator>.*</emulator>|<driver name='qemu'/>| cache='none'",
                 "", xml).replace("</devices>", devices + "</devices>")
    pair.on(node, "sh", "-ec", 'printf %s "$1" >$0; sync $0', path, xml)


def start(node="node1", vm="vm0", kind="replicated", devices=""):
    """Defines and starts the domain of write_xml()."""
    write_xml(node, "/run/plain.xml", vm, kind, devices)
    pair.shell(node, f"virsh define /run/plain.xml; virsh start {vm}")


def domains(node, *filters):
    """Returns the names that `virsh list` prints."""
    return pair.on(node, "virsh", "list", "--name", *filters).split()


def qemu_pid(node, vm="vm0"):
    return int(pair.on(node, "cat", f"/run/libvirt/qemu/{vm}.pid"))


def emulator(node, vm="vm0"):
    """Returns the path of the program that runs the guest."""
    return pair.on(node, "readlink", f"/proc/{qemu_pid(node, vm)}/exe").strip()
