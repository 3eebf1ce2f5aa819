# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM with replicated disks, whose guest is the boot sector ledger.S.

The guest boots at once, and appends each key press to a ledger on its disk.
"""

import base64
import contextlib
import hashlib
import random
import re
import shlex
import string
import uuid
from pathlib import Path

from kmrtest.lab import base, cluster, disks, faults, nested, pacemaker, pair
from kmrtest.lab.disks import live_path
from kmrtest.lab.protected import create_command
from kmrtest.wait import wait_for

NODES = ("node1", "node2", "node3")
LAB_OPTIONS = cluster.RELAXED_TIMEOUTS | {
    "why": cluster.RELAXED_TIMEOUTS["why"]
    + ", and a third node has to replace a lost standby soon",
    "settings": cluster.RELAXED_TIMEOUTS["settings"]
    + "[timeouts]\nrebuild_delay_ms = 5000\nnode_return_ms = 0\n"}
TIMEOUT_S = 120
LEDGER_OFFSET = 0x8000 * 512
WRITTEN_ADDRESS = 0x8200
BOOTED_ADDRESS = 0x8204
BOOT_SECTOR = f"{base.DATA}/ledger"
DOMAIN = """<domain type='qemu'><name>{name}</name><uuid>{uuid}</uuid>
<memory unit='MiB'>16</memory><vcpu>1</vcpu>
<os><type arch='x86_64' machine='q35'>hvm</type></os>
<features><acpi/></features>
<devices>{disks}
<controller type='usb' model='none'/><memballoon model='none'/>
</devices></domain>"""
DISK = """
<disk type='file' device='disk'><driver name='qemu' type='{form}' cache='none'/>
<source file='{path}'/><target dev='{target}' bus='virtio'/></disk>"""
DEVICE = DISK.replace("'file'", "'block'").replace("file=", "dev=")
CD = """<disk type='file' device='cdrom'><source file='{}/cd.iso'/>
<target dev='sda' bus='sata'/></disk>"""
BASE = """<backingStore type='file'><format type='raw'/>
<source file='{}/base'/></backingStore>"""


def assemble():
    base.run(["as", "--32", "-o", BOOT_SECTOR + ".o",
              Path(__file__).with_suffix(".S")])
    base.run(["ld", "-m", "elf_i386", "--oformat=binary", "-Ttext=0x7c00",
              "-o", BOOT_SECTOR, BOOT_SECTOR + ".o"])


class LedgerVM:
    """`ledger` is what the guest has acknowledged. The origin is node1.

    A test may change `size` and `formats` before it defines the VM. Disk 0 has
    the boot sector and the ledger.
    """

    def __init__(self, name):
        self.name = name
        self.resource = f"{name}-clone"
        self.xml = f"/etc/kemari/{name}.xml"
        self.directory = f"{disks.IMAGE_DIR}/{name}"
        self.formats = dict.fromkeys(NODES, "qcow2")
        self.size = "64M"
        self.ledger = ""

    # Files

    def image(self, node, disk=0):
        """Returns the path of an image, as the node sees it."""
        return f"{self.directory}/disk{disk}.{self.formats[node]}"

    def file(self, node, disk=0):
        """Returns the path of an image, as the test sees it."""
        return live_path(node, self.image(node, disk))

    def define(self, targets=("vda",)):
        """Writes the domain's XML on all nodes, with a new UUID."""
        identifier = uuid.uuid4()
        for node in NODES:
            devices = "".join(
                DISK.format(form=self.formats[node], target=target,
                            path=self.image(node, disk))
                for disk, target in enumerate(targets))
            live_path(node, self.directory).mkdir(parents=True, exist_ok=True)
            live_path(node, self.xml).write_text(
                DOMAIN.format(name=self.name, uuid=identifier, disks=devices))

    def create_image(self, node, disk=0, size=None):
        """Makes an empty image. An existing one is emptied in place."""
        base.run(["qemu-img", "create", "-q", "-f", self.formats[node],
                  self.file(node, disk), size or self.size])

    def qemu_io(self, node, command, *options, disk=0):
        done = base.run(["qemu-io", "-f", self.formats[node], *options, "-c",
                         command, self.file(node, disk)], check=False)
        assert done.returncode == 0, \
            f"`{command}` failed on {node}: {done.stdout}{done.stderr}"
        return done.stdout

    def install(self, node):
        self.create_image(node)
        self.qemu_io(node, f"write -s {BOOT_SECTOR} 0 512")
        self.ledger = ""

    @contextlib.contextmanager
    def block_devices(self):
        """Puts a loop device between the VM and each raw image of disk 0."""
        link = f"{self.directory}/device"
        with contextlib.ExitStack() as stack:
            for node in NODES:
                if not self.file(node).exists():
                    self.create_image(node)
                live_path(node, link).symlink_to(
                    stack.enter_context(disks.loop_device(self.file(node))))
                xml = live_path(node, self.xml)
                xml.write_text(
                    xml.read_text().replace("'file'", "'block'", 1).replace(
                        f"file='{self.image(node)}'", f"dev='{link}'"))
            yield

    def ledger_on(self, node):
        dump = self.qemu_io(node, f"read -v {LEDGER_OFFSET} 512", "-rU")
        lines = re.findall(r"^\w+:  ((?:\w\w ){16})", dump, re.MULTILINE)
        return bytes.fromhex("".join(lines)).rstrip(b"\0").decode()

    def digest(self, node):
        return hashlib.sha256(self.file(node).read_bytes()).hexdigest()

    def backup(self, node):
        """Returns a function that restores the image on any node, in place."""
        path = f"{base.DATA}/{uuid.uuid4()}"
        base.run(["cp", "-p", self.file(node), path])
        return lambda target: base.run(["cp", "-p", path, self.file(target)])

    # Pacemaker

    def create(self):
        pair.on("node1", *create_command("replicated", self.name))

    def deploy(self, nodes=NODES[:2]):
        """Leaves the VM protected on `nodes`, with one entry in its ledger."""
        self.define()
        for node in nodes:
            self.create_image(node)
        self.install("node1")
        self.create()
        self.write()

    def stop(self):
        pacemaker.settle()
        pacemaker.disable(self.resource)
        self.wait("to stop", lambda: not self.qemu_nodes() and not any(
            "in use" in item["text"] for item in self.replicas()))

    def start(self):
        pacemaker.enable(self.resource)

    def delete(self):
        self.stop()
        pacemaker.delete(self.resource)

    # Kemari

    def wait(self, what, condition):
        __tracebackhide__ = True
        return wait_for(f"{self.name} {what}", condition, TIMEOUT_S, 0.25)

    def kemarictl(self, node, command, *options):
        """Runs a command about this VM, which has to succeed."""
        return pair.on(node, "kemarictl", command, self.name, *options)

    def output(self, node, command, options=""):
        """Returns what kemarictl prints about this VM, even if it fails."""
        return pair.output(node, f"kemarictl {command} {self.name} {options}")

    def wait_for_output(self, node, command, text):
        __tracebackhide__ = True
        pair.wait_for_output(node, f"kemarictl {command} {self.name}", text)

    def status(self):
        answer = pair.kemarictl(pair.powered_nodes()[0], "status", self.name)
        return answer["pairs"][0] if answer else {}

    def replicas(self):
        return (self.status().get("replicated_disks") or {}).get("replicas", [])

    def kept(self):
        """Returns the nodes whose replica Kemari refuses to overwrite."""
        return {item["node"] for item in self.replicas() if item["kept"]}

    def qemu_nodes(self):
        return [node for node in pair.powered_nodes()
                if pair.output(node, f"pgrep -f [g]uest={self.name},")]

    def wait_protected(self):
        """Returns the nodes of the primary and of the standby."""
        return self.wait("to be protected", lambda: pair.roles(self.name))

    def wait_only_on(self, node):
        self.wait(f"to have a QEMU only on {node}",
                  lambda: self.qemu_nodes() == [node])

    def kill(self, node):
        faults.signal_qemu(node, vm=self.name)

    def assert_stays_down(self, node, reason):
        """Asserts that the node's status gives a reason, and nothing boots."""
        self.wait(f"to show {reason!r} on {node}", lambda: self.qemu_nodes()
                  or reason in self.output(node, "status"))
        pacemaker.settle()
        assert not self.qemu_nodes(), "a replica has booted that must not"

    # The guest

    def monitor(self, node, command):
        return pair.output(node, "virsh qemu-monitor-command --hmp "
                           f"{self.name} {shlex.quote(command)}")

    def written(self, node):
        """Returns the length of the guest's ledger, or -1 while it boots."""
        found = re.search(r": +(\d+)\s*$",
                          self.monitor(node, f"xp /1uh {WRITTEN_ADDRESS}"))
        return int(found.group(1)) - 1 if found else -1

    def wait_running(self):
        """Waits for the guest, checks its ledger, and returns its node."""
        def find():
            node = (self.status().get("primary") or {}).get("node")
            return (node in pair.powered_nodes() and self.written(node) >= 0
                    and node)

        node = self.wait("to run", find)
        assert self.ledger_on(node) == self.ledger, \
            f"the guest runs on {node} without its acknowledged writes"
        return node

    def write(self, protected=True):
        """Checks the ledger, appends to it, and finds that on both replicas."""
        nodes = self.wait_protected() if protected else ()
        node = self.wait_running()
        self.ledger += random.choice(string.ascii_lowercase)
        self.monitor(node, f"sendkey {self.ledger[-1]} 1")
        self.wait("to write", lambda: self.written(node) == len(self.ledger))
        self.wait("to have the write on both replicas", lambda: all(
            self.ledger_on(each) == self.ledger for each in nodes))


class VMNodeLedgerVM(LedgerVM):
    """Uses commands on the nodes, because a VM node's files are not visible."""

    def qemu_io(self, node, command, *options):
        return disks.qemu_io(node, self.image(node), command, *options)

    def install_on(self, nodes):
        """Makes the replicas, and returns the domain's XML."""
        assemble()
        sector = base64.b64encode(Path(BOOT_SECTOR).read_bytes())
        for node in nodes:
            pair.shell(node, f"mkdir -p {self.directory}; qemu-img create "
                       f"-f qcow2 {self.image(node)} {self.size}")
        pair.shell("node1", f"echo {sector.decode()} | base64 -d >/run/sector")
        self.qemu_io("node1", "write -s /run/sector 0 512")
        disk = DISK.format(form="qcow2", target="vda", path=self.image("node1"))
        return DOMAIN.format(name=self.name, uuid=uuid.uuid4(), disks=disk)

    def deploy(self, devices=""):
        """Protects the VM on the VM node node1, and on node2."""
        faults.install_wrapper("node1", "attrd_updater",
                               nested.SERIAL_ATTRD_UPDATER)
        live_path("node2", self.xml).write_text(self.install_on(
            base.nodes()).replace("</devices>", devices + "</devices>"))
        pair.shell("node2", f"""
            kemarictl define {self.xml} --disks=replicated --origin=node1
            pcs resource create {self.name} ocf:kemari:vm op promote \\
                timeout=300s op notify timeout=90s op monitor interval=0s \\
                timeout=90s promotable""")
        pair.wait_protected(300, self.name, ["node2"])
        self.write()


class LinkedClone(LedgerVM):
    """Has a base image, a second disk and a CD."""

    def ledger_on(self, node):
        """Only a node finds its base image."""
        return VMNodeLedgerVM(self.name).ledger_on(node)

    def install(self, node):
        """Makes the XML and all files, on one node only."""
        self.define(("vda", "vdb"))
        xml = live_path(node, self.xml)
        xml.write_text(xml.read_text().replace(
            "</devices>", CD.format(self.directory) + "</devices>").replace(
            "</disk>", BASE.format(self.directory) + "</disk>", 1))
        base.run(["cp", BOOT_SECTOR, live_path(node, self.directory) / "base"])
        pair.shell(node, f"""
            cd {self.directory}
            truncate -s 1M base cd.iso
            qemu-img create -f qcow2 -b $PWD/base -F raw disk0.qcow2 64M
            qemu-img create -f qcow2 disk1.qcow2 64M""")

    def deploy(self):
        self.install("node1")
        pair.on("node1", "kemarictl", "define", self.xml, "--disks=replicated")
        self.kemarictl("node1", "provision")
        self.kemarictl("node1", "start")
        self.write()
