# SPDX-License-Identifier: GPL-2.0-or-later
"""Observes the lab. What runs and what is stored is not taken from Kemari."""

import collections
import contextlib
import functools
import hashlib
import json
import os
import re
import shlex
import time
import urllib.parse
import uuid
from pathlib import Path
from xml.etree import ElementTree

from kmrtest.administrator import images
from kmrtest.lab import base, cluster, disks, pair
from kmrtest.lab.ledger import BOOTED_ADDRESS, NODES, TIMEOUT_S
from kmrtest.wait import wait_for

ROOT = "root.qcow2"
POLL_S = 0.25
PAUSE_MAX_S = 1  # Looks that are slow leave the CPU to the lab for longer.
# Pacemaker is idle for a moment between two transitions, and before the first.
QUIET_S = 0.5
# A VM that lacks a guest or a standby for so long will not get one by itself.
STALL_S = 3
# On a busy machine, a command may work for so long without a word.
SLOW_S = 30
OPEN = "(open)"
DEFINITION = "kemari-definition-"
SERVICE, SERVICE_FILE = "mailer", "/run/mailer.state"

Disk = collections.namedtuple("Disk", "image writable alias path")
# An image keeps its first file name as its name. This maps each path to which
# `recover` has written a disk to that name.
RECOVERED = {}


def image_at(path):
    return RECOVERED.get(path, Path(path).name)


def disks_in(xml):
    """Maps each target of a domain XML to a Disk. Empty drives are left out."""
    return {
        disk.find("target").get("dev"): Disk(
            image_at(path := disk.find("source").get("file")),
            disk.find("readonly") is None and disk.get("device") != "cdrom",
            "".join(alias.get("name") for alias in disk.findall("alias")),
            path)
        for disk in ElementTree.fromstring(xml or "<none/>").iterfind(
            ".//devices/disk") if disk.find("source[@file]") is not None}


def text_in(xml, path):
    return ElementTree.fromstring(xml).findtext(path)


def vm_id(name):
    """Derives a VM's ID from its name, as kemarid/common/vm_id.h says."""
    if re.fullmatch(r"\w[\w.-]{0,63}", name, re.ASCII):
        return name
    stem = "_".join(re.findall("[A-Za-z0-9-]+", name))
    return f"{stem}.{hashlib.sha256(name.encode()).hexdigest()[:8]}"


def read(path):
    """Returns a file's text, or "" if it is missing."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return Path(path).read_text(errors="replace")
    return ""


def _inode(path):
    with contextlib.suppress(FileNotFoundError):
        return path.stat().st_ino
    return None


def _backup_runs():
    """A backup on another node goes on after its command was interrupted."""
    return any(read(f"/proc/{pid}/cmdline").startswith("kemarictl\0backup\0")
               for pid in os.listdir("/proc") if pid.isdigit())


class Places:
    """Has the paths of one VM. Strings are a node's, and Paths the test's.

    The directories keep the VM's first name. Only its UUID identifies it.
    """

    def __init__(self, vm):
        self.name = vm
        self.uuid = str(uuid.uuid4())
        self.images = f"{disks.IMAGE_DIR}/{vm}"
        self.shared = f"{base.SHARED}/{vm}"
        self.outside = Path(base.DATA, "shared", vm)
        # These map an image to its present path, and to the one before.
        self.paths, self.former = {}, {}

    @property
    def vm(self):
        return vm_id(self.name)

    @property
    def word(self):
        """Is the VM's name for a shell."""
        return shlex.quote(self.name)

    def follow(self, definitions):
        """Notes the VM's name and paths, and returns its definition or ""."""
        own = {vm: xml for vm, xml in definitions.items()
               if text_in(xml, "uuid") == self.uuid}
        if own and self.vm not in own:
            self.name = text_in(min(own.values()), "name")
        definition = own.get(self.vm, "")
        for disk in disks_in(definition).values():
            if disk.path != self.path(disk.image):
                self.former[disk.image] = self.path(disk.image)
                self.paths[disk.image] = disk.path
        return definition

    def path(self, image):
        return self.paths.get(image, str(Path(self.images, image)))

    def _resolve(self, node, image):
        """Follows the links of `move-disk`, which are a node's paths."""
        path = self.path(image)
        while (link := Path(disks.host_path(node, path))).is_symlink():
            path = link.readlink()
        return path

    def files(self, node):
        """Maps names to paths. A file that is not in use has a longer name."""
        top = self.stored(node)
        names = {self.stored(node, image): image
                 for image in [*os.listdir(top), *self.paths]}
        return {names.get(path, f"./{path.relative_to(top)}"): path
                for path in top.rglob("*") if path.is_file()}

    def stored(self, node, image=""):
        """Returns a path for reading, which works while the node is off."""
        return Path(disks.host_path(node, self._resolve(node, image)))

    def live(self, node, image=""):
        return disks.live_path(node, self._resolve(node, image))

    def backups(self, pattern="backup/*"):
        """Returns the complete backups in the matching stores, oldest first."""
        return sorted(path for path in self.outside.glob(f"{pattern}/*")
                      if path.name.endswith(("-full", "-inc", "-undo")))


class World:
    """Is the state of the lab at one moment. Costly parts are read lazily."""

    def __init__(self, places):
        self.places = places
        self.nodes = pair.powered_nodes()
        self.cib = ElementTree.fromstring(
            pair.on(self.nodes[0], "cibadmin", "--query"))
        self.definitions = {
            template.get("id").removeprefix(DEFINITION):
            urllib.parse.unquote(item.get("value"))
            for template in self.cib.iterfind(".//template")
            if template.get("id").startswith(DEFINITION)
            for item in template.iterfind(".//nvpair[@name='domain']")}
        self.definition = places.follow(self.definitions)
        self.vm = vm = places.vm
        self.status = json.loads(
            pair.on(self.nodes[0], "kemarictl", "status", "--output-as=json"))
        self.pair = next((each for each in self.status["pairs"]
                          if each["name"] == vm), {})
        self.state = self.pair.get("state", "stopped")
        self.protected = self.state == "protected" and not self.pair["stale"]
        self.standby = (self.pair.get("standby") or {}).get("node")
        self.spare = self.pair.get("spare") or {}
        self.spare_plan = self.pair.get("spare_plan", {})
        replicated = self.pair.get("replicated_disks") or {}
        self.replicas = replicated.get("replicas", [])
        clone = self.clone_of(vm)
        self.has_resource = clone is not None
        self.resource = self.has_resource and clone.get("id")
        self.enabled = self.has_resource and clone.find(
            ".//nvpair[@name='target-role'][@value='Stopped']") is None
        self.drained = [
            node.get("uname") for node in self.cib.iterfind(".//nodes/node")
            if node.find(".//nvpair[@name='standby'][@value='on']") is not None]
        # Plain libvirt has a definition on these nodes.
        self.plain = [node for node in NODES if self._domain_file(
            Path(disks.host_path(node, "/etc/libvirt/qemu")))]
        self.qemus = {node: pid for node in self.nodes
                      if (pid := self.qemu_pid(node))}
        # Each start of the service makes its file again.
        self.service = {
            node: inode for node in self.nodes
            if (inode := _inode(disks.live_path(node, SERVICE_FILE)))}
        # These are the IDs of the constraints that the administrator has made.
        self.rules = [each.get("id")
                      for each in self.cib.iterfind(".//constraints/*")
                      if each.get("id").startswith(("rule-", "cli-ban-"))]

    def clone_of(self, vm):
        for clone in self.cib.iterfind(".//clone"):
            primitive = clone.find("primitive")
            named = primitive.find("instance_attributes/nvpair[@name='vm']")
            if vm == (primitive.get("id") if named is None
                      else vm_id(named.get("value"))):
                return clone
        return None

    @functools.cached_property
    def _full_status(self):
        # Only the status of one VM asks the scheduler about all its advice.
        done = cluster.in_node(self.nodes[0], "kemarictl", "status", "--full",
                               "--output-as=json", *[self.vm] * bool(self.pair))
        return json.loads(done.stdout or "{}")

    @property
    def operations(self):
        """Lists the unfinished operations of all VMs."""
        return self._full_status.get("operations", [])

    @property
    def conditions(self):
        return [each for each in self._full_status.get("diagnosis", [])
                if each["vm"] == self.vm]

    @property
    def choices(self):
        """Lists the advice for each replica, as the guard has left it."""
        return [choice for each in self._full_status.get("pairs", [])
                if each["name"] == self.vm
                for replica in (each.get("replicated_disks")
                                or {}).get("replicas", [])
                for choice in replica["choices"]]

    def _domain_file(self, directory):
        """Returns libvirt's file of the VM in a directory, or None."""
        return next((path for path in directory.glob("*.xml")
                     if f"<uuid>{self.places.uuid}<" in read(path)), None)

    def _live_xml(self, node):
        path = self._domain_file(disks.live_path(node, "/run/libvirt/qemu"))
        return read(path) if path else ""

    def qemu_pid(self, node):
        pid = "".join(re.findall(r"<domstatus .*pid='(\d+)'",
                                 self._live_xml(node)))
        alive = pid and read(disks.live_path(node, f"/proc/{pid}/cmdline"))
        return pid if alive else None

    def monitor(self, node, *commands):
        return cluster.in_node(node, "virsh", "; ".join(
            f"qemu-monitor-command --hmp {self.places.uuid} '{command}'"
            for command in commands)).stdout

    def runs_on(self, node):
        return "status: running" in self.monitor(node, "info status")

    @functools.cached_property
    def guests(self):
        """Lists the nodes whose QEMU executes the guest."""
        return [node for node in self.qemus if self.runs_on(node)]

    @property
    def guest(self):
        return self.guests[0] if self.guests else None

    def boot(self):
        """Returns a text that changes when the guest boots, or "" if off."""
        return self.guest and self.monitor(
            self.guest, f"xp /1gx {BOOTED_ADDRESS}").strip() or ""

    @functools.cached_property
    def xml(self):
        """Is that of the running guest, or else of the definition."""
        return (self._live_xml(self.guest) if self.guest else
                self.definition or read(self.places.outside / "domain.xml"))

    @functools.cached_property
    def disks(self):
        return disks_in(self.xml)

    @property
    def writable(self):
        return [disk.image for disk in self.disks.values() if disk.writable]

    @functools.cached_property
    def files(self):
        """Maps each node to the ledgers of its files, by their names."""
        return {node: {name: images.ledger_of(path)
                       for name, path in self.places.files(node).items()}
                for node in NODES}

    @property
    def primitive(self):
        return self.clone_of(self.vm).find("primitive").get("id")

    @property
    def wants_spare(self):
        return self.spare_plan.get("permanent")

    def data_on(self, node):
        """Returns the ledgers that the guest would have on a node."""
        return {disk.image: self.files[node].get(disk.image, "")
                for disk in self.disks.values()}

    def fingerprint(self):
        """Returns all that a preview or a refusal must leave as it is.

        kemarid may start a missing standby, or work on a spare, at any time.
        So what that would change has the value OPEN.
        """
        found = {f"{name} on {node}": ledger for node in NODES
                 for name, ledger in self.files[node].items()}
        found |= {f"QEMU on {node}": pid for node, pid in self.qemus.items()}
        if self.enabled and self.guest and (
                not self.protected or self.spare or self.wants_spare):
            sides = self.guest, self.protected and self.standby
            found |= {f"{name} on {node}": OPEN for node in NODES
                      for name in ("QEMU", *self.writable) if node not in sides}
        for part in "nodes", "resources", "constraints":
            found |= {f"{item.get('id')} in the CIB": item.attrib for item in
                      self.cib.iterfind(f"configuration/{part}//*[@id]")}
        for path in self.places.outside.glob("*/*/**/*"):
            found[str(path)] = path.is_dir() or path.stat().st_mtime_ns
        return found | {"libvirt's domains": self.plain, "disks": self.disks}

    def changes_since(self, before):
        """Maps what differs from an earlier fingerprint to both its values."""
        now = self.fingerprint()
        return {key: (before.get(key), now.get(key)) for key in before | now
                if before.get(key) not in (OPEN, now.get(key))}

    def outline(self):
        """Returns what changes while the cluster makes progress."""
        return (self.protected, self.qemus, self.cib.get("epoch"), self.nodes,
                self.pair.get("generation"), self.service,
                [re.sub(";.*", "", each["text"]) for each in self.replicas])

    def awaits_monitor(self):
        """Tells whether Pacemaker has yet to notice that the guest is gone."""
        return self.enabled and not self.qemus and " Promoted" in pair.output(
            self.nodes[0], f"crm_resource --locate -r {self.resource}")

    def is_busy(self):
        """Tells whether Pacemaker or kemarid is in the middle of something."""
        leader = f"node{self.cib.get('dc-uuid')}"
        return (self.state in ("syncing", "holding")
                or self.spare.get("state", "following") != "following"
                or sorted(self.status["nodes"]) != self.nodes
                or leader not in self.nodes
                or _backup_runs()
                or self.awaits_monitor()
                or "S_IDLE" not in pair.output(leader, f"crmadmin -S {leader}"))

    def is_as_configured(self):
        if self.enabled:
            # The spare of an interrupted move may yet become the standby.
            return (self.protected
                    and len(self.qemus) == 2 + bool(self.wants_spare)
                    or self.pair.get("suspended_s") and len(self.qemus) == 1)
        return self.state in ("stopped", "failed") and not any(
            each["open"] for each in self.replicas)


def stalls(places, silence_s):
    """Tells whether a silent command waits for something that will not come."""
    world = World(places)
    lacks_standby = world.enabled and world.qemus and not world.protected
    return (lacks_standby or silence_s > SLOW_S) and not world.is_busy()


def settled(places, previous=None):
    """Waits until nothing happens by itself any more, and returns the World."""
    outline, progressed, active = previous and previous.outline(), 0, 0

    def look():
        nonlocal outline, progressed, active
        began = time.monotonic()
        world = World(places)
        if world.outline() != outline:
            outline = world.outline()
            progressed = active = time.monotonic()
            return None
        if world.is_busy():
            active = time.monotonic()
            # A standby that fails at once is tried again and again.
            progressed = progressed if world.state == "syncing" else active
            return None
        if began - active < QUIET_S:
            return None
        stalled = began - progressed > STALL_S
        return (stalled or world.is_as_configured()) and world

    def look_sparingly():
        began = time.monotonic()
        world = look()
        if not world:
            time.sleep(min(2 * (time.monotonic() - began), PAUSE_MAX_S))
        return world

    return wait_for("the cluster to settle", look_sparingly, TIMEOUT_S, POLL_S)
