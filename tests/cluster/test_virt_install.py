# SPDX-License-Identifier: GPL-2.0-or-later
"""Each distinct machine of virt-install is adopted, and fails over.

The guest is always the test's Linux. fit_to_lab() has all changes to the XML.
"""

import shutil
from pathlib import Path
from xml.etree import ElementTree

import pytest

from kmrtest import build, virt_install
from kmrtest.engine import testbed
from kmrtest.lab import base, cluster, configure, disks, faults, pair, plain
from kmrtest.lab.client import Client, mac
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

IMAGE = f"{disks.IMAGE_DIR}/vm0.qcow2"
NVRAM = "/var/lib/libvirt/qemu/nvram/vm0_VARS.fd"
BOOT_S = 300
LARGE_KIB = 17 << 20


class AdoptedVM(ProtectedVM):
    def create(self, command):
        """`kemarictl adopt` has made the disks and the resource."""


def distribute(path):
    for node in base.nodes():
        pair.on(node, "mkdir", "-p", disks.IMAGE_DIR)
        shutil.copy(path, disks.live_path(node, disks.IMAGE_DIR))
    return f"{disks.IMAGE_DIR}/{Path(path).name}"


def fit_to_lab(root):
    # TCG has no host CPU. It accepts Hyper-V enlightenments, but ignores them.
    root.set("type", "qemu")
    root.remove(root.find("cpu"))
    # On a busy host, emulated vCPUs spin for each other for minutes at boot.
    root.find("vcpu").text = "1"

    nic = root.find("devices/interface")
    nic.set("type", "bridge")
    nic.find("source").attrib = {"bridge": "br-guest"}
    nic.find("mac").set("address", mac("vm0"))

    disk, drive = root.findall("devices/disk")
    disk.find("source").set("file", IMAGE)
    for source in drive.findall("source[@file]"):
        source.set("file", distribute(source.get("file")))

    ElementTree.SubElement(root.find("devices/console"), "log", append="on",
                           file="/var/log/libvirt/qemu/vm0-console.log")
    guest = testbed.generic_guest()
    ours = ElementTree.fromstring(pair.on("node1", "cat", configure.DOMAIN))
    name = disk.find("target").get("dev")
    for tag, text in (
            ("kernel", distribute(f"{guest}/vmlinuz")),
            ("initrd", distribute(f"{guest}/initrd")),
            ("cmdline", ours.findtext("os/cmdline").replace("vda", name)
             + " workload.extra_drivers=1 workload.ata=1 loglevel=6")):
        ElementTree.SubElement(root.find("os"), tag).text = text


def guest_hardware(node):
    """Returns the PCI devices and the firmware of the running domain."""
    xml = ElementTree.fromstring(pair.on(node, "virsh", "dumpxml", "vm0"))
    return xml.findtext("os/loader"), pci_devices(xml)


def pci_devices(root):
    return [(device.tag, device.get("model"), device.find("address").attrib)
            for device in root.findall("devices/*/address[@type='pci']/..")
            if device.find("target[@dev='vdtpm']") is None]


def on_node1(*words):
    return pair.on("node1", *words)


def define_machine(release, system, workdir, memory_kib=None):
    """Defines vm0 in node1's libvirt, and returns its XML."""
    root = ElementTree.fromstring(virt_install.print_xml(
        release, system, virt_install.kvm_uri(on_node1, workdir), workdir))
    fit_to_lab(root)
    if memory_kib:
        for tag in "memory", "currentMemory":
            root.find(tag).text = str(memory_kib)
    if release == "trixie":  # This resolves "q35" as that release's QEMU does.
        root.find("devices/emulator").text = str(build.emulator())
    ElementTree.ElementTree(root).write(disks.live_path("node1", "/run/vm.xml"))
    on_node1("qemu-img", "create", "-f", "qcow2", IMAGE, disks.SIZE)
    on_node1("virsh", "define", "/run/vm.xml")
    return root


@pytest.mark.parametrize("release, system", virt_install.DISTINCT)
def test_default_machine_fails_over(lab, release, system, workdir):
    root = define_machine(release, system, workdir)
    _, devices = guest_hardware("node1")

    if root.find("devices/video/model[@type='qxl']") is None:
        on_node1("virsh", "start", "vm0")
        client = Client(first_s=BOOT_S)
        client.start()
        pair.assert_kemarictl("node1", "adopt vm0", 0, "The guest pauses")
        client.wait_for_answers()
        client.verify()
    else:
        pair.assert_kemarictl("node1", "adopt vm0", 1, "changes of: video. ")
        pair.assert_kemarictl("node1", "adopt vm0 --allow-guest-changes", 0)
    vm = AdoptedVM("replicated")
    vm.start_client(first_s=BOOT_S)
    pinned = ElementTree.fromstring(on_node1("kemarictl", "dumpxml", "vm0"))
    if root.find("os[@firmware='efi']") is not None:
        assert pinned.find("os/loader").get("secure") == "yes"
        assert (pair.on(vm.standby, "sha256sum", NVRAM)
                == pair.on(vm.primary, "sha256sum", NVRAM))

    faults.signal_qemu(vm.primary)
    vm.wait_for_failover()
    assert guest_hardware(vm.standby) == (pinned.findtext("os/loader"), devices)
    pair.wait_protected()
    vm.verify()


def reset_and_serve(vm):
    """The guest reboots, and keeps its standby. The client starts again."""
    vm.verify()
    since_us = now_us()
    pair.assert_kemarictl(pair.sides()[0], "reset vm0", 0)
    vm.start_client(first_s=BOOT_S)
    assert not pair.transitions(since_us, "DEGRADED")


@pytest.mark.timeout(1800)
def test_life_of_a_large_guest(lab, workdir):
    """kemarid chooses by the real size. The guest uses little of its memory."""
    def balloon_kib(node):
        return pair.qmp(node, "query-balloon")["actual"] >> 10

    for node in base.nodes():  # The nodes share this machine's memory.
        configure.kemarid(node, "[node]", "vm_memory_mib = 65536")
    define_machine("bookworm", "debian11", workdir, LARGE_KIB)
    pair.assert_kemarictl("node1", "adopt vm0", 0)
    vm = AdoptedVM("replicated")
    vm.start_client(first_s=BOOT_S)
    assert pair.qmp(vm.primary, "query-migrate")["ram"]["multifd-bytes"] > 0
    staging = pair.qmp(vm.primary, "query-kemari")["overload"]["staging"]
    assert staging == (LARGE_KIB << 10) // 128
    reset_and_serve(vm)

    smaller_kib = LARGE_KIB - (256 << 10)
    pair.on(vm.primary, "virsh", "setmem", "vm0", str(smaller_kib), "--live")
    wait_for("the balloon to inflate",
             lambda: balloon_kib(vm.primary) == smaller_kib, BOOT_S, 1)
    vm.client.wait_for_answers()
    faults.signal_qemu(vm.primary)
    vm.wait_for_failover()
    vm.assert_recovers(on=vm.standby)
    assert balloon_kib(vm.standby) == smaller_kib

    reset_and_serve(vm)
    pair.assert_kemarictl(vm.primary, "handover vm0", 0)
    vm.assert_recovers(on=vm.standby)
    vm.verify()


def test_tuned_machine_fails_over(lab):
    """Managers such as oVirt leave room for hot-plug, and fix the ports."""
    display = "<graphics type='vnc' port='5977' autoport='no'/>"
    configure.domain(
        "<vcpu>1</vcpu>",
        "<vcpu current='2'>128</vcpu><iothreads>1</iothreads>"
        "<maxMemory slots='4' unit='GiB'>4</maxMemory>"
        "<cpu><numa><cell cpus='0-127' memory='262144'/></numa></cpu>")
    configure.domain("<driver name='qemu'/>", "<driver name='vhost'/>")
    configure.domain("</devices>",
                     f"{display}<audio id='1' type='pipewire'/>"
                     "<controller type='scsi' model='virtio-scsi'>"
                     "<driver iothread='1'/></controller>&")
    for node in "node2", "node3":
        disks.live_path(node, "/run/other.xml").write_text(
            "<domain type='qemu'><name>other</name><memory>16384</memory>"
            f"<os><type>hvm</type></os><devices>{display}</devices></domain>")
        pair.on(node, "virsh", "create", "--paused", "/run/other.xml")
    pair.assert_kemarictl("node1", f"check {configure.DOMAIN}", 0)
    vm = ProtectedVM("replicated")
    vm.start_client(first_s=BOOT_S)
    assert ":77" in pair.on(vm.primary, "virsh", "vncdisplay", "vm0")

    faults.signal_qemu(vm.primary)
    vm.wait_for_failover()
    assert "other" in plain.domains(vm.standby)
    vm.verify()
