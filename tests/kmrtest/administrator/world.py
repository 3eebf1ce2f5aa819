# SPDX-License-Identifier: GPL-2.0-or-later
"""Observes the lab. What runs and what is stored is not taken from Kemari."""

import collections
import contextlib
import functools
import json
import os
import re
import time
import urllib.parse
from pathlib import Path
from xml.etree import ElementTree

from kmrtest.administrator import images
from kmrtest.lab import base, cluster, disks, pair
from kmrtest.lab.ledger import NODES, TIMEOUT_S
from kmrtest.wait import wait_for

ROOT = "root.qcow2"
POLL_S = 0.3
# A VM that lacks a guest or a standby for so long will not get one by itself.
STALL_S = 3
OPEN = "(open)"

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


def read(path):
    """Returns a file's text, or "" if it is missing."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return Path(path).read_text()
    return ""


class Places:
    """Has the paths of one VM. Strings are a node's, and Paths the test's."""

    def __init__(self, vm):
        self.vm = vm
        self.images = f"{disks.IMAGE_DIR}/{vm}"
        self.shared = f"{base.SHARED}/{vm}"
        self.outside = Path(base.DATA, "shared", vm)
        # These map an image to its present path, and to the one before.
        self.paths, self.former = {}, {}

    def follow(self, definition):
        for disk in disks_in(definition).values():
            if disk.path != self.path(disk.image):
                self.former[disk.image] = self.path(disk.image)
                self.paths[disk.image] = disk.path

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
                      if path.name.endswith(("-full", "-inc")))


class World:
    """Is the state of the lab at one moment. Costly parts are read lazily."""

    def __init__(self, places):
        self.places = places
        self.vm = vm = places.vm
        self.nodes = pair.powered_nodes()
        self.cib = ElementTree.fromstring(
            pair.on(self.nodes[0], "cibadmin", "--query"))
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
        clone = self.cib.find(f".//clone[@id='{vm}-clone']")
        self.has_resource = clone is not None
        self.enabled = self.has_resource and clone.find(
            ".//nvpair[@name='target-role'][@value='Stopped']") is None
        self.definition = "".join(
            urllib.parse.unquote(item.get("value"))
            for item in self.cib.iterfind(
                f".//template[@id='kemari-definition-{vm}']//nvpair")
            if item.get("value").lstrip().startswith("<"))
        places.follow(self.definition)
        self.drained = [
            node.get("uname") for node in self.cib.iterfind(".//nodes/node")
            if node.find(".//nvpair[@name='standby'][@value='on']") is not None]
        # Plain libvirt has a definition on these nodes.
        self.plain = [node for node in NODES if read(
            disks.host_path(node, f"/etc/libvirt/qemu/{vm}.xml"))]
        self.qemus = {node: pid for node in self.nodes
                      if (pid := self.qemu_pid(node))}

    @functools.cached_property
    def operations(self):
        """Lists the unfinished operations. Release 0.1 shows none."""
        done = cluster.in_node(self.nodes[0], "kemarictl", "status", "--full",
                               "--output-as=json")
        return json.loads(done.stdout or "{}").get("operations", [])

    def _runtime_file(self, node, suffix):
        return read(disks.live_path(node,
                                    f"/run/libvirt/qemu/{self.vm}.{suffix}"))

    def qemu_pid(self, node):
        pid = self._runtime_file(node, "pid").strip()
        alive = pid and read(disks.live_path(node, f"/proc/{pid}/cmdline"))
        return pid if alive else None

    def monitor(self, node, *commands):
        return cluster.in_node(node, "virsh", "; ".join(
            f"qemu-monitor-command --hmp {self.vm} '{command}'"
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

    @functools.cached_property
    def disks(self):
        """Has the disks of the running guest, or else of the definition."""
        return disks_in(
            self._runtime_file(self.guest, "xml") if self.guest else
            self.definition or read(self.places.outside / "domain.xml"))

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
                self.pair.get("generation"),
                [re.sub(";.*", "", each["text"]) for each in self.replicas])

    def awaits_monitor(self):
        """Tells whether Pacemaker has yet to notice that the guest is gone."""
        return self.enabled and not self.qemus and " Promoted" in pair.output(
            self.nodes[0], f"crm_resource --locate -r {self.vm}-clone")

    def is_busy(self):
        """Tells whether Pacemaker or kemarid is in the middle of something."""
        leader = f"node{self.cib.get('dc-uuid')}"
        return (self.state in ("syncing", "holding")
                or self.spare.get("state", "following") != "following"
                or sorted(self.status["nodes"]) != self.nodes
                or leader not in self.nodes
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


def settled(places, previous=None):
    """Waits until nothing happens by itself any more, and returns the World."""
    outline, since = previous and previous.outline(), 0

    def look():
        nonlocal outline, since
        world = World(places)
        if world.outline() != outline:
            outline, since = world.outline(), time.monotonic()
            return None
        if world.is_busy():
            # A standby that fails at once is tried again and again.
            since = since if world.state == "syncing" else time.monotonic()
            return None
        stalled = time.monotonic() - since > STALL_S
        return (stalled or world.is_as_configured()) and world

    return wait_for("the cluster to settle", look, TIMEOUT_S, POLL_S)
