# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM with replicated disks whose guest keeps a ledger (ledger.S)."""

import contextlib
import hashlib
import os
import random
import re
import string
import sys
import time
import uuid

sys.dont_write_bytecode = True
os.environ.setdefault("KEMARI_LAB", "replicas")
HERE = os.path.dirname(os.path.realpath(__file__))
sys.path[:0] = [HERE + "/../lab", HERE + "/../demo"]

from kmrtest.lab import base, cluster, power, tap  # noqa: E402
from kmrtest.lab import disks  # noqa: E402
from kmrtest.lab import pair  # noqa: E402

NODES = ("node1", "node2", "node3")
LIMIT_S = 120
LEDGER_OFFSET = 0x8000 * 512
WRITTEN_ADDRESS = 0x8200
# These tests are about data. A busy machine must not add takeovers of its own.
SETTINGS = "[limits]\nsilent_ms = 2000\nlost_ms = 5000\nrebuild_ms = 5000\n"
TOKEN_MS = 3000
DOMAIN = """<domain type='qemu'><name>{name}</name><uuid>{uuid}</uuid>
<memory unit='MiB'>16</memory><vcpu>1</vcpu>
<os><type arch='x86_64' machine='q35'>hvm</type></os>
<features><acpi/></features>
<devices>{disks}
<controller type='usb' model='none'/><memballoon model='none'/>
</devices></domain>"""
DISK = """
<disk type='file' device='disk'><driver name='qemu' type='qcow2' cache='none'/>
<source file='{path}'/><target dev='{target}' bus='virtio'/></disk>"""


def path_in(node, path):
    """Unlike disks.host_path(), this leads through the node's own overlay."""
    return f"/proc/{base.pid_of(node)}/root{path}"


def shell(node, script):
    return pair.on(node, "sh", "-ec", script)


def says(node, script):
    done = cluster.in_node(node, "sh", "-c", script)
    return done.stdout + done.stderr


@contextlib.contextmanager
def lab():
    cluster.check_free()
    try:
        cluster.up(3, token_ms=TOKEN_MS)
        sector = base.DATA + "/ledger"
        base.run(["as", "--32", "-o", sector + ".o", HERE + "/ledger.S"])
        base.run(["ld", "-m", "elf_i386", "--oformat=binary", "-Ttext=0x7c00",
                  "-o", sector, sector + ".o"])
        for node in NODES:
            shell(node, f'mkdir -p {disks.FOLDER}; printf "{SETTINGS}" | '
                  "tee /etc/kemari/lab.conf >>/etc/kemari/kemari.conf; "
                  "systemctl restart kemarid")
        yield
    finally:
        cluster.down()


def explain(vm):
    for node in pair.powered_nodes():
        tap.note(says(node, f"hostname; kemarictl status {vm.name}; "
                      f"grep {vm.name} /var/log/kemarid.out | tail -n 25"))
    tap.note(says(pair.powered_nodes()[0], "crm_mon -1Af"))


@contextlib.contextmanager
def switched_off(*nodes):
    """Cuts the power. Nobody can boot the nodes until the block ends."""
    for node in nodes:
        power.command(f"vanish {node}")
    try:
        yield
    finally:
        for node in nodes:
            power.command(f"on {node}")
        cluster.wait_for_cluster()


class VM:
    """`ledger` is what the guest has acknowledged."""

    def __init__(self, name):
        self.name = name
        self.xml = f"/etc/kemari/{name}.xml"
        self.image = f"{disks.FOLDER}/{name}.qcow2"
        self.second = f"{disks.FOLDER}/{name}-data.qcow2"
        self.size = "64M"
        self.ledger = ""

    # ---- files ----

    def define(self, two_disks=False):
        """Gives the VM a new UUID."""
        text = DISK.format(path=self.image, target="vda")
        if two_disks:
            text += DISK.format(path=self.second, target="vdb")
        text = DOMAIN.format(name=self.name, uuid=uuid.uuid4(), disks=text)
        for node in NODES:
            pair.on(node, "sh", "-c", 'echo "$1" >$0', self.xml, text)

    def empty(self, node, path=None):
        base.run(["qemu-img", "create", "-q", "-f", "qcow2",
                  path_in(node, path or self.image), self.size])

    def qemu_io(self, node, command, *options, path=None):
        return base.run(["qemu-io", "-f", "qcow2", *options, "-c", command,
                         path_in(node, path or self.image)]).stdout

    def install(self, node):
        self.empty(node)
        self.qemu_io(node, f"write -s {base.DATA}/ledger 0 512")
        self.ledger = ""

    def ledger_on(self, node):
        dump = self.qemu_io(node, f"read -v {LEDGER_OFFSET} 512", "-rU")
        rows = re.findall(r"^\w+:  ((?:\w\w ){16})", dump, re.MULTILINE)
        return bytes.fromhex("".join(rows)).rstrip(b"\0").decode()

    def digest(self, node):
        with open(path_in(node, self.image), "rb") as file:
            return hashlib.sha256(file.read()).hexdigest()

    def backup(self, node):
        """Returns a function that restores it on any node, in place."""
        path = f"{base.DATA}/{uuid.uuid4()}"
        base.run(["cp", "-p", path_in(node, self.image), path])
        return lambda to: base.run(["cp", "-p", path, path_in(to, self.image)])

    # ---- Pacemaker ----

    def pcs(self, words):
        shell(pair.powered_nodes()[0], "pcs " + words)

    def create(self):
        self.pcs(f"resource create {self.name} ocf:kemari:vm "
                 f"config={self.xml} disks=own origin=node1 promotable "
                 "promoted-max=1 notify=true interleave=true "
                 "failure-timeout=60s resource-stickiness=INFINITY")

    def begin(self, nodes=NODES[:2]):
        """Leaves it protected, with its primary on node1."""
        self.define()
        for node in nodes:
            self.empty(node)
        self.install("node1")
        self.create()
        self.write()

    def set_role(self, role):
        shell(pair.powered_nodes()[0], f"crm_resource -r {self.name}-clone --meta "
              f"-p target-role {role}")

    def settle(self):
        shell(pair.powered_nodes()[0], f"crm_resource --wait --timeout={LIMIT_S}s")

    def stop(self):
        self.settle()
        self.set_role("-v Stopped")
        self.settle()
        self.wait("is stopped", lambda: not self.qemus() and not any(
            "in use" in item["text"] for item in self.replicas()))

    def start(self):
        self.set_role("-v Promoted")

    def delete(self):
        self.stop()
        self.pcs(f"resource delete {self.name} --force")

    # ---- Kemari ----

    def wait(self, what, condition):
        end = time.monotonic() + LIMIT_S
        while time.monotonic() < end:
            result = condition()
            if result:
                return result
            time.sleep(0.3)
        raise tap.Broken(f"timeout: {self.name} {what}")

    def status(self, node=None):
        answer = pair.kemarictl(node or pair.powered_nodes()[0], "status", self.name)
        return answer["pairs"][0] if answer else {}

    def replicas(self):
        return (self.status().get("own_disks") or {}).get("replicas", [])

    def kept(self):
        return {item["node"] for item in self.replicas() if item["kept"]}

    def qemus(self):
        return [node for node in pair.powered_nodes()
                if says(node, f"pgrep -f [g]uest={self.name},")]

    def protected(self):
        """Returns the nodes of the primary and of the standby."""
        return self.wait("is protected", lambda: pair.roles(self.name))

    def shows(self, node, words, command="status"):
        self.wait(f'shows "{words}" on {node}', lambda: words in says(
            node, f"kemarictl {command} {self.name}"))

    def choose(self, command, node):
        shell(node, f"kemarictl {command} {self.name} --accept-data-loss")

    def kill(self, node):
        pair.on(node, "kill", "-9", str(pair.qemu_pid(node, self.name)))

    # ---- the guest ----

    def monitor(self, node, command):
        return says(node, f"virsh qemu-monitor-command --hmp {self.name} "
                    f'"{command}"')

    def written(self, node):
        """Returns the length of the guest's ledger; -1 while it boots."""
        found = re.search(r": +(\d+)\s*$",
                          self.monitor(node, f"xp /1uh {WRITTEN_ADDRESS}"))
        return int(found.group(1)) - 1 if found else -1

    def running(self):
        """Waits for the guest, checks its ledger, and returns its node."""
        def find():
            node = (self.status().get("primary") or {}).get("node")
            return node in pair.powered_nodes() and self.written(node) >= 0 and node

        node = self.wait("runs", find)
        self.expect_ledger(node)
        return node

    def expect_ledger(self, node):
        found = self.ledger_on(node)
        if found != self.ledger:
            raise tap.Broken(f'{node} has the ledger "{found}", and '
                             f'"{self.ledger}" was acknowledged')

    def write(self, protected=True):
        nodes = self.protected() if protected else ()
        node = self.running()
        self.ledger += random.choice(string.ascii_lowercase)
        self.monitor(node, f"sendkey {self.ledger[-1]} 1")
        self.wait("writes", lambda: self.written(node) == len(self.ledger))
        self.wait("has the write on both nodes", lambda: all(
            self.ledger_on(each) == self.ledger for each in nodes))
