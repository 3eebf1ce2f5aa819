# SPDX-License-Identifier: GPL-2.0-or-later
"""Those who have the last word on a domain: libvirt starts it, paused, with the
patched emulator, and the engine is told to protect it."""

import json
import os
import re
import subprocess
import sys
import tempfile
import xml.dom.minidom

# Where a package puts an emulator; the patched one is mounted over it.
EMULATOR = "/usr/bin/qemu-system-x86_64"
# As people have them, and as this emulator's libvirt defines them.
ORDINARY = f"""<domain type='qemu'>
<name>web1</name><memory unit='MiB'>256</memory><vcpu>2</vcpu>
<os><type arch='x86_64' machine='q35'>hvm</type></os>
<features><acpi/><apic/><vmport state='off'/></features>
<devices><emulator>{EMULATOR}</emulator>
<disk type='network' device='disk'><driver name='qemu' type='raw'/>
<source protocol='nbd' name='web1'><host name='192.0.2.7' port='10809'/></source>
<target dev='vda' bus='virtio'/></disk>
<interface type='bridge'><source bridge='br0'/><model type='virtio'/></interface>
<graphics type='vnc'/><video><model type='virtio'/></video>
<memballoon model='virtio' freePageReporting='on'/>
</devices></domain>
"""
BRIDGE = "br0"
IMAGE_MIB = 1
PREPARE = {"execute": "x-kemari-prepare", "arguments": {
    "instance": "11111111-2222-4333-8444-555555555555",
    "peer": "66666666-2222-4333-8444-555555555555", "generation": 1}}


def enter_sandbox(here):
    """Goes on in namespaces with a libvirtd of their own."""
    if "LIBVIRT_SANDBOX" in os.environ:
        return
    if not os.access(os.environ.get("KEMARI_QEMU", ""), os.X_OK) or \
            not os.path.exists(EMULATOR):
        print(f"no patched emulator (KEMARI_QEMU), or no {EMULATOR}")
        sys.exit(77)
    # O_DIRECT needs a disk below: the sandbox's own folder is in memory
    with tempfile.TemporaryDirectory(dir="/var/tmp") as images:
        environment = dict(os.environ, KEMARI_IMAGES=images)
        for name in ("KEMARI_BUILD", "top_builddir"):
            if name in environment:
                environment[name] = os.path.realpath(environment[name])
        sys.exit(subprocess.run(
            [os.path.join(here, "..", "unit", "libvirt-sandbox"),
             os.path.realpath(sys.argv[0]), *sys.argv[1:]], env=environment, check=False).returncode)


def prepare(text, with_emulator):
    """The domain for a machine without KVM; its emulator is ours, or none."""
    text = re.sub(r"<domain type=(['\"])kvm\1", "<domain type='qemu'", text)
    text = re.sub(r"<emulator>.*</emulator>", "", text)
    return text.replace("<devices>", f"<devices><emulator>{EMULATOR}"
                        "</emulator>", 1) if with_emulator else text


def drop(node):
    node.parentNode.removeChild(node)


def children(node, name):
    return [child for child in node.childNodes if child.nodeName == name]


def make(tree, text):
    return tree.importNode(xml.dom.minidom.parseString(text).documentElement,
                           True)


class Engine:
    def __init__(self, build):
        self.build = build
        self.images = os.environ["KEMARI_IMAGES"]
        for command in (["mount", "--bind", os.environ["KEMARI_QEMU"],
                         EMULATOR],
                        ["ip", "link", "add", BRIDGE, "type", "bridge"]):
            subprocess.run(command, check=True)

    def _image(self, name, form):
        path = os.path.join(self.images, name)
        subprocess.run(["qemu-img", "create", "-q", "-f", form, path,
                        f"{IMAGE_MIB}M"], check=True)
        return path

    def _here(self, tree):
        """With disks, a network and a processor that this machine has: what the
        devices are stays."""
        for cpu in tree.getElementsByTagName("cpu"):
            if cpu.getAttribute("mode") != "custom":
                for name in ("mode", "migratable", "match"):
                    if cpu.hasAttribute(name):
                        cpu.removeAttribute(name)
            cpu.setAttribute("check", "none")
        for disk in tree.getElementsByTagName("disk"):
            for name in ("source", "backingStore", "auth"):
                for old in children(disk, name):
                    drop(old)
            disk.setAttribute("type", "file")
            if disk.getAttribute("device") == "cdrom":
                continue
            form = [driver.getAttribute("type")
                    for driver in children(disk, "driver")] + ["raw"]
            name = children(disk, "target")[0].getAttribute("dev")
            source = tree.createElement("source")
            source.setAttribute("file", self._image(
                name, form[0] or "raw"))
            disk.appendChild(source)
        for card in tree.getElementsByTagName("interface"):
            card.setAttribute("type", "bridge")
            for name in ("source", "target", "virtualport", "filterref",
                         "bandwidth"):
                for old in children(card, name):
                    drop(old)
            card.appendChild(make(
                tree, f"<source bridge='{BRIDGE}'/>"))
        for name in ("serial", "console", "channel"):
            for line in tree.getElementsByTagName(name):
                line.setAttribute("type",
                                  "unix" if name == "channel" else "pty")
                for old in (children(line, "source") +
                            children(line, "log") +
                            children(line, "protocol")):
                    drop(old)
        for screen in tree.getElementsByTagName("graphics"):
            screen.parentNode.replaceChild(make(
                tree, "<graphics type='vnc' autoport='yes'/>"), screen)

    def _virsh(self, *words):
        done = subprocess.run(["virsh", "-q", *words], capture_output=True,
                              text=True, check=False)
        return done.returncode == 0, (done.stdout + done.stderr).strip()

    def about(self, text, findings):
        """What libvirt and the engine have against a domain without faults."""
        wrong = [f"libvirt: {finding['text']}" for finding in findings
                 if finding["element"] == "libvirt" and
                 "host-" not in finding["text"]]
        tree = xml.dom.minidom.parseString(text)
        self._here(tree)
        path = os.path.join(self.images, "domain.xml")
        with open(path, "w", encoding="utf-8") as file:
            file.write(tree.toxml())
        derived = subprocess.run(
            [os.path.join(self.build, "tests/check/derive"), path],
            capture_output=True, text=True, check=True).stdout
        with open(path, "w", encoding="utf-8") as file:
            file.write(derived)
        name = tree.getElementsByTagName("name")[0].firstChild.data.strip()
        started, said = self._virsh("create", path, "--paused")
        if not started:
            return wrong + [f"libvirt does not start it: {said}"]
        _, said = self._virsh("qemu-monitor-command", name,
                              json.dumps(PREPARE))
        if '"error"' in said or '"return"' not in said:
            wrong.append(f"the engine does not take it: {said}")
        self._virsh("destroy", name)
        return wrong

    def imports(self):
        """What is wrong with `kemarictl import` of such a VM."""
        path = os.path.join(self.images, "web1")
        with open(path, "w", encoding="utf-8") as file:
            file.write(ORDINARY)
        wrong = []

        def expect(code, part, *words):
            done = subprocess.run(
                [os.path.join(self.build, "kemarictl"), *words],
                capture_output=True, text=True, check=False)
            said = done.stdout + done.stderr
            if done.returncode != code or part not in said:
                wrong.append(f"{' '.join(words)}: {done.returncode}, not "
                             f"{code}, or without '{part}': {said}")

        output = f"--output={path}.xml"
        expect(1, "failed to get domain", "import", "web1", output)
        defined, said = self._virsh("define", path)
        if not defined:
            return [said]
        expect(1, "can't be protected: ", "check", path)
        expect(0, "--keep-nvram --keep-tpm web1\n  pcs resource create web1",
               "import", "web1", output)
        expect(0, "can be protected", "check", path + ".xml")
        expect(1, "is there already", "import", "web1", output)
        self._virsh("undefine", "web1")

        def command(name, output, *edits):
            with open(os.path.join(os.path.dirname(__file__), "files", name),
                      encoding="utf-8") as file:
                text = prepare(file.read(), True)
            for edit in edits:
                text = text.replace(*edit)
            with open(path, "w", encoding="utf-8") as file:
                file.write(text)
            return "import", path, "--disks=own", f"--output={path}-{output}"

        for name in ("19-efi-with-template.xml", "20-tpm-and-sata.xml"):
            words = command(name, name)
            expect(1, "then add --allow-guest-changes", *words)
            expect(0, "WARNING  guest: ", *words, "--allow-guest-changes")
        # Without Secure Boot the firmware stays, so the guest is not at risk.
        expect(0, "is written", *command(
            "19-efi-with-template.xml", "plain", (".ms.", "."),
            ("enabled='yes'", "enabled='no'"), (" secure='yes'", "")))
        return wrong
