# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM whose TPM shows whether it has lost a command."""

import contextlib
import re
import socket

from kmrtest.engine import qtest, tpm
from kmrtest.lab import ledger, pair, plain
from kmrtest.lab.disks import live_path
from kmrtest.lab.pair import assert_kemarictl

TPM = """<tpm model='tpm-crb'><backend type='emulator'/></tpm></devices>
<commandline xmlns='http://libvirt.org/schemas/domain/qemu/1.0'>
<arg value='-qtest'/><arg value='unix:/run/{}.qtest,server=on,wait=off'/>
<arg value='-qtest-log'/><arg value='none'/></commandline>"""


class ClientBus(qtest.Bus):
    """Connects to a QEMU that libvirt has started."""

    def __init__(self, path):
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.connect(str(path))
        self._file = self._socket.makefile("rw")


class TpmVM:
    """Gives a LedgerVM a TPM, whose counter the test steps through qtest."""

    def __init__(self, guest):
        self.guest = guest
        self.name = guest.name
        self.image = f"{guest.directory}/{guest.name}.tpm"
        self.counter = 0
        self.driver = tpm.Crb
        guest.define()
        guest.install("node1")
        xml = self.edit("</devices>", TPM.format(self.name))
        self.cache = ("/var/lib/libvirt/swtpm/"
                      + re.search("<uuid>(.*)</uuid>", xml)[1])

    def edit(self, pattern, replacement):
        for node in ledger.NODES:
            path = live_path(node, self.guest.xml)
            path.write_text(re.sub(pattern, replacement, path.read_text()))
        return path.read_text()

    @contextlib.contextmanager
    def device(self, node):
        path = live_path(node, f"/run/{self.name}.qtest")
        with contextlib.closing(ClientBus(path)) as bus:
            yield self.driver(bus)

    def step(self, node):
        """Asserts that the counter has its last value, and increments it."""
        self.guest.wait(f"to run on {node}", lambda: (
            self.name in plain.domains(node, "--state-running")
            and self.guest.written(node) >= 0))
        with self.device(node) as device:
            device.create_counter()
            self.counter += 1
            assert device.counter() == self.counter

    def start_in_libvirt(self):
        pair.shell("node1", f"virsh define {self.guest.xml}; "
                   f"virsh start {self.name}")
        self.step("node1")

    def leave_libvirt(self):
        pair.shell("node1", f"virsh destroy {self.name}; "
                   f"virsh undefine --keep-tpm {self.name}")

    def deploy(self):
        """Protects the VM from a file on each node."""
        self.guest.create_image("node2")
        self.guest.create()
        self.step(self.guest.wait_protected()[0])

    def run(self, command, status=0, text="", node="node1"):
        verb, _, rest = command.partition(" ")
        return assert_kemarictl(node, f"{verb} {self.name} {rest}", status,
                                text)

    def pci_devices(self):
        return re.findall(".* device .*",
                          self.guest.monitor("node1", "info pci"))

    def swtpms(self, node):
        return pair.output(node, f"pgrep -f [d]ir={self.cache}/").split()
