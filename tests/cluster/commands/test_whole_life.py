# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM from its installation to its removal, by the manual's commands.

virt-install is the real one. Its CD installs the guest of a LedgerVM.
"""

import re
import struct
from pathlib import Path
from xml.etree import ElementTree

import pytest

from kmrtest import virt_install
from kmrtest.hosts.install import code_blocks
from kmrtest.lab import (base, cluster, disks, faults, ledger, leftovers,
                         pacemaker, pair)
from kmrtest.lab.disks import live_path

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

SECTOR = 2048
ISO = f"{disks.IMAGE_DIR}/debian.iso"
IN_THE_LAB = {"--memory 4096": "--memory 64", "size=20": "size=0.0625",
              "br0": "br-guest", "/backup": base.SHARED}


class InstalledVM(ledger.LedgerVM):
    def image(self, node, disk=0):
        return f"{disks.IMAGE_DIR}/{self.name}.qcow2"


def installation_cd(directory):
    """Returns a CD as in the El Torito specification, without emulation."""
    ledger.assemble()
    base.run(["as", "--32", "-o", directory / "installer.o",
              Path(__file__).with_name("installer.S")])
    base.run(["ld", "-m", "elf_i386", "--oformat=binary", "-Ttext=0x7c00",
              "-o", directory / "installer", directory / "installer.o"])
    record = (b"\0CD001\1EL TORITO SPECIFICATION".ljust(0x47, b"\0")
              + struct.pack("<I", 18))
    catalog = (struct.pack("<H26xHH", 1, 0x55aa, 0xaa55)
               + struct.pack("<BxHxxHI", 0x88, 0, 2, 19))
    program = ((directory / "installer").read_bytes()
               + Path(ledger.BOOT_SECTOR).read_bytes())
    return bytes(17 * SECTOR) + b"".join(
        part.ljust(SECTOR, b"\0") for part in (record, catalog, program))


def follow(node, page, heading, block=0):
    script = code_blocks(f"docs/{page}.md", heading)[block]
    for old, new in IN_THE_LAB.items():
        script = script.replace(old, new)
    printed = pair.shell(node, f"set -o pipefail\n{script}")
    print(script, printed)
    return printed


def set_up(directory):
    share = virt_install.unpack("bookworm")
    faults.install_wrapper("node1", "virt-install", f"""#!/bin/sh
        export PYTHONPATH={share}/virt-manager XDG_CACHE_HOME=/run
        export OSINFO_SYSTEM_DIR={share}/osinfo
        exec /usr/bin/python3 -c "from virtinst import virtinstall
virtinstall.runcli()" --connect qemu:///system --virt-type qemu "$@" """)
    for node in ledger.NODES:
        pair.on(node, "mkdir", "-p", disks.IMAGE_DIR)
    live_path("node1", ISO).write_bytes(installation_cd(directory))


@pytest.fixture(autouse=True)
def host(lab, tmp_path):
    if not live_path("node1", ISO).exists():
        set_up(tmp_path)


@pytest.mark.timeout(600)
def test_whole_life():
    vm = InstalledVM("vm0")

    assert "is protected" in follow("node1", "protect", "Creating a new VM")
    assert all(vm.file(node).exists() for node in ledger.NODES)
    vm.write()
    follow("node3", "protect", "Creating a new VM", 1)
    xml = vm.kemarictl("node2", "dumpxml")
    assert ISO not in xml

    primary, _ = vm.wait_protected()
    follow(primary, "backup", "Before a risky update")
    before = vm.ledger
    vm.write()
    follow(primary, "backup", "Before a risky update", 1)
    vm.ledger = before
    vm.write()

    primary, standby = vm.wait_protected()
    faults.power_off(primary)
    vm.wait("to fail over", lambda: vm.status().get("primary", {})
            and vm.status()["primary"]["node"] == standby)
    vm.write(protected=False)
    faults.wait_rebooted()
    faults.repair()
    pacemaker.settle()

    follow(primary, "vms", "Removing a VM")
    assert not leftovers.find("vm0", re.search("<uuid>(.*)</uuid>", xml)[1])
    assert all(live_path(node, ISO).exists() for node in ledger.NODES)


def print_xml(options):
    """With --dry-run, virt-install creates no image."""
    return pair.shell(
        "node1", "virt-install --name new --memory 64 --network bridge=br-guest"
        f" --disk size=1 --dry-run {options}")


def define(xml, options):
    done = cluster.in_node("node1", "kemarictl", "define", "-",
                           *options.split(), text=xml)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize("options, order", [
    (f"--osinfo win11 --cdrom {ISO} --print-xml", ["hd", "cdrom"]),
    (f"--osinfo centos6.10 --cdrom {ISO} --print-xml", ["hd", "cdrom"]),
    ("--osinfo debian11 --pxe --print-xml", ["hd", "network"])],
    ids=["win11", "centos6", "pxe"])
def test_both_domains_are_merged(options, order):
    xml = print_xml(options)
    assert xml.count("</domain>") == 2
    status, text = define(xml, "--start")
    assert status == 1 and "add --size" in text, text
    status, text = define(xml, "--start --size=1G --dry-run")
    assert status == 0 and text.count("will get the empty image "
                                      f"{disks.IMAGE_DIR}/new.qcow2") == 3, text
    status, text = define("\ufeff" + xml.replace("\n", "\r\n"), "")
    assert status == 0, text
    root = ElementTree.fromstring(pair.shell("node1", "kemarictl dumpxml new"))
    assert [each.get("dev") for each in root.findall("os/boot")] == order
    assert root.findtext("on_reboot") != "destroy"
    assert ("cdrom" in order) == (
        root.find(f"devices/disk/source[@file='{ISO}']") is not None)
    pair.shell("node1", "kemarictl undefine new")


def test_other_input_is_explained():
    xml = print_xml(f"--osinfo debian11 --cdrom {ISO} --print-xml")
    first, second, _ = (part + "</domain>" for part in xml.split("</domain>"))
    for text, status, message in (
            (first, 0, "only until its disk has a system"),
            (first.replace("<os>", "<os><kernel>/gone</kernel>") + second, 1,
             "--location"),
            (first + re.sub("<uuid>.{8}", "<uuid>00000000", second), 1,
             "define one at a time"),
            (xml[:-20], 1, "the standard input:"),
            (xml * 1000, 1, "is larger than"),
            ("", 1, "the standard input: the XML is empty")):
        result = define(text, "--start --size=1G --dry-run")
        assert result[0] == status and message in result[1], result
