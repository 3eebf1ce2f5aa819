# SPDX-License-Identifier: GPL-2.0-or-later
"""Each name that libvirt accepts can be adopted and defined."""

import hashlib
import json
import re
import shlex
from xml.sax.saxutils import escape

import pytest

from kmrtest.lab import cluster, faults, ledger, pacemaker, pair
from kmrtest.lab.disks import IMAGE_DIR, live_path

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

TRAP = "/run/interpreted"
# libvirt keeps the spaces at both ends, and QEMU doubles the comma.
HOSTILE = "-Büro 会议室, \"Ann's\" <&> $(cd ..;cd run;>interpreted) %s \\n "


class Named(ledger.LedgerVM):
    """`name` is the VM's ID, and `domain` its name in libvirt."""

    def __init__(self, domain, stem=None):
        digest = hashlib.sha256(domain.encode()).hexdigest()
        super().__init__(f"{stem}.{digest[:8]}" if stem else domain)
        self.domain = domain
        # virt-install names the images after the domain.
        self.directory = f"{IMAGE_DIR}/Büro, {self.name}"
        self.define()
        for node in ledger.NODES:
            xml = live_path(node, self.xml)
            xml.write_text(xml.read_text().replace(
                f">{self.name}<", f">{escape(domain)}<"))
        self.uuid = re.search("<uuid>(.*)</uuid>", xml.read_text())[1]
        self.install("node1")

    def monitor(self, node, command):
        return pair.output(node, "virsh qemu-monitor-command --hmp "
                           f"{self.uuid} {shlex.quote(command)}")

    def qemu_nodes(self):
        return [node for node in pair.powered_nodes()
                if pair.output(node, f"pgrep -f [-]uuid.{self.uuid}")]

    def run(self, node, command, *words):
        """Runs kemarictl with the real name."""
        return pair.on(node, "kemarictl", *command.split(), "--", self.domain,
                       *words)

    def adopt(self):
        pair.shell("node1", f"virsh define {self.xml}; virsh start {self.uuid}")
        self.write(protected=False, node="node1")
        return self.run("node1", "adopt")

    def write(self, protected=True, node=None):
        if not node:
            return super().write(protected)
        self.wait("to run", lambda: self.written(node) == len(self.ledger))
        self.ledger += "x"
        self.monitor(node, "sendkey x 1")
        self.wait("to write", lambda: self.written(node) == len(self.ledger))

    def release(self):
        node = self.wait_protected()[0]
        self.run(node, "release")
        self.write(node=node)
        assert self.domain in pair.on(node, "virsh", "list", "--name",
                                      "--persistent").split("\n")
        config = pair.on(node, "cibadmin", "-Q", "-o", "resources")
        assert f'"kemari-definition-{self.name}"' not in config
        assert f'"vm-{self.name}"' not in config
        pair.on(node, "virsh", "destroy", self.uuid)


@pytest.fixture(autouse=True)
def boot_sector(lab):
    lab.once(ledger.assemble)


@pytest.mark.ci
def test_name_is_never_interpreted(lab):
    vm = Named(HOSTILE, "B_ro_Ann_s_cd_cd_run_interpreted")
    pair.on("node1", "virsh", "define", vm.xml)
    assert {"name": HOSTILE, "vm": vm.name, "running": False} \
        in pair.kemarictl("node1", "domains")["domains"]
    assert f"call it {vm.name}" in vm.adopt()
    vm.write()
    primary, standby = vm.wait_protected()
    third, = set(ledger.NODES) - {primary, standby}
    assert vm.run(third, "status").startswith(f"{HOSTILE}: protected")
    assert vm.status()["domain"] == HOSTILE

    # The libvirt hook knows the VM, and the D-Bus policy its domain.
    vm.wait("to be guarded", lambda: vm.uuid.replace("-", "_") in pair.output(
        third, "kemarictl guard-dbus; cat /var/lib/kemari-dbus/vms.conf"))
    refusal = pair.output(third, f"virsh create {vm.xml}")
    assert f"kemarictl release {vm.name}" in refusal, refusal

    pair.on(primary, "mkdir", "-p", "/var/backups/vms")
    vm.run(primary, "backup --local", "/var/backups/vms")
    # A new kemarid has to find the QEMU by the VM's ID.
    faults.systemctl(primary, "restart", "kemarid")
    vm.write()
    pair.shell(primary, f"kill -9 $(pgrep -f [-]uuid.{vm.uuid})")
    vm.wait("to fail over",
            lambda: (pair.roles(vm.name) or [None])[0] == standby)
    vm.write()

    # The command in a message can be pasted.
    pair.on(standby, "virsh", "suspend", vm.uuid)
    resume, = vm.wait("to be paused", lambda: [
        each["command"] for each in json.loads(vm.output(
            third, "status", "--full --output-as=json"))["pairs"][0].get(
                "diagnosis", [])
        if each["command"].startswith("virsh")])
    pair.shell(standby, resume)
    vm.release()
    assert not any(live_path(node, TRAP).exists() for node in ledger.NODES)


def test_names_that_pacemaker_or_virsh_would_mistake(lab):
    """virsh takes a number for the runtime ID of another domain."""
    web, clone = Named("web"), Named("web-clone")
    assert "resource web-clone," in web.adopt()
    assert "resource vm-web-clone-clone," in clone.adopt()
    number = Named(pair.on("node1", "virsh", "domid", "web").strip())
    assert f"resource vm-{number.name}-clone," in number.adopt()
    for vm in web, clone, number:
        vm.write()
    pacemaker.settle()
    assert not pair.failed_actions()
    assert "cannot boot" not in pair.assert_kemarictl("node1", "doctor", None,
                                                      " warning")
    number.release()
    clone.run("node2", "stop")
    web.write()
    clone.run("node2", "start")
    clone.write()
    clone.release()
    web.release()


def test_long_name_is_defined(lab):
    vm = Named("会" * 30 + "n" * 150, "n" * 32)
    pair.on("node1", "kemarictl", "define", vm.xml)
    vm.run("node1", "provision")
    vm.run("node1", "start")
    vm.write()
    pair.on("node1", "mkdir", "-p", "/var/backups/long")
    vm.run("node1", "backup --local", "/var/backups/long")
    vm.run("node1", "handover")
    vm.write()
    vm.release()


@pytest.mark.parametrize("name", ["a/b", "a\nb", "", "n" * 248],
                         ids=["slash", "newline", "empty", "long"])
def test_libvirt_refuses_the_same_names(lab, name):
    xml = "/run/refused.xml"
    live_path("node1", xml).write_text(ledger.DOMAIN.format(
        name=name, uuid="0" * 31 + "1", disks=""))
    assert cluster.in_node("node1", "virsh", "define", xml).returncode
    pair.assert_kemarictl("node1", f"define {xml}", 1, "at most 247 bytes")
