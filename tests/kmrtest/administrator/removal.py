# SPDX-License-Identifier: GPL-2.0-or-later
"""A removal leaves nothing of its VM, and no command takes from another."""

import json
import re
from pathlib import Path
from xml.etree import ElementTree

from kmrtest.administrator import images
from kmrtest.administrator.world import disks_in, text_in, vm_id
from kmrtest.lab import disks
from kmrtest.lab.ledger import NODES


def _images(places):
    """Maps (node, path) to the ledger of each file among the images."""
    return {(node, f"{places.images}/{path.relative_to(top)}"):
            images.ledger_of(path)
            for node in NODES for top in [places.stored(node)]
            for path in top.rglob("*") if path.is_file()}


def _is_of(vm, others, text):
    """Tells whether a text has the VM's ID, other than within a longer one."""
    for other in others:
        if vm in other and vm != other:
            text = text.replace(other, "")
    return re.search(rf"(?<![A-Za-z0-9]){re.escape(vm)}(?![A-Za-z0-9])", text)


def _records(vm, others, nodes, top):
    """Returns (node, name) for Kemari's files of a VM below `top`."""
    return {(node, path.name) for node in nodes
            for path in disks.live_path(node, top).rglob("*")
            if _is_of(vm, others, path.name)}


def _kept_histories(vm, nodes, files):
    """A history stays with the images of an earlier VM of that name."""
    kept = set()
    for node in nodes:
        path = disks.live_path(node, f"/var/lib/kemari/{vm}.replica")
        listed = json.loads(path.read_text())["images"] if path.exists() else {}
        if any(image["kind"] == "disk" and (node, image["path"]) in files
               for image in listed.values()):
            kept |= {(node, path.name), (node, f"{vm}.mismatches")}
    return kept


def _macs(xml):
    return {each.get("address") for each in
            ElementTree.fromstring(xml).iterfind("devices/interface/mac")}


def check_unique(world):
    """During a rename, two definitions have one UUID, and are the same VM."""
    owners = {}
    for vm, xml in world.definitions.items():
        paths = {disk.path for disk in disks_in(xml).values() if disk.writable}
        for claim in paths | _macs(xml):
            other, uuid = owners.setdefault(claim, (vm, text_in(xml, "uuid")))
            assert uuid == text_in(xml, "uuid"), \
                f"not unique: {vm} and {other} have {claim}"


class Neighbors:
    """Has the other VMs: clones, and one that has run. All are stopped."""

    def __init__(self, places):
        self.places = places
        self.names = {}  # This maps each ID to the domain's name.
        self.known = {}  # This maps each ID to what must stay as it is.
        self.paths = {}  # This maps each ID to its writable images.

    def _state(self, vm, world):
        xml, clone = world.definitions.get(vm, ""), world.clone_of(vm)
        state = {"definition": xml, "resource": clone is not None}
        for node in NODES:
            state |= {(node, disk.path): images.ledger_of(
                Path(disks.host_path(node, disk.path)))
                for disk in disks_in(xml).values()}
            state |= {(node, suffix): Path(disks.host_path(
                node, f"/var/lib/kemari/{vm}.{suffix}")).exists()
                for suffix in ("state", "replica")}
        return {key: value for key, value in state.items() if value}

    def add(self, vm, world):
        xml = world.definitions[vm]
        self.names[vm] = text_in(xml, "name")
        self.known[vm] = self._state(vm, world)
        self.paths[vm] = {disk.path for disk in disks_in(xml).values()
                          if disk.writable}

    def files(self):
        return set().union(*self.paths.values())

    def check(self, world):
        check_unique(world)
        for vm, known in self.known.items():
            # The session itself deletes CD images.
            changed = [key for key, _ in
                       known.items() - self._state(vm, world).items()
                       if not key[1].endswith(".iso")]
            assert not changed, f"another VM: {changed} of {vm} has changed"
        for vm in self.names.keys() - world.definitions.keys():
            del self.names[vm]


class Removal:
    """Is one run of `undefine`. It is made before the command starts."""

    def __init__(self, session, step, preview):
        self.session, self.step = session, step
        self.vm = vm_id(step.operands[0])
        self.before = _images(session.places)
        self.disks = [disk for disk in disks_in(
            session.world.definitions.get(self.vm)).values() if disk.writable]
        self.named = set(re.findall(r"(node\d): (.+) is deleted",
                                    preview.output if step.consents else ""))

    def follow(self, result):
        session, world = self.session, self.session.world
        now, is_own = _images(session.places), self.vm == world.vm
        gone = self.before.keys() - now.keys()
        assert gone <= self.named, \
            f"lost data: no preview has named {gone - self.named}"
        used = {disk.path for vm, xml in world.definitions.items()
                for disk in disks_in(xml).values() if vm != self.vm}
        taken = [path for _, path in gone if path in used or ".iso" in path]
        assert not taken, f"another VM: {taken} is gone"
        if is_own:
            assert not (gone and world.qemus), \
                f"lost data: {gone} is gone, and a QEMU runs on {world.qemus}"
            session.model.delete([self.before[file] for file in gone])
            own = {disk.path for disk in self.disks}
            if gone and not any(path in own for _, path in now):
                session.model.forget(world.writable)
        elif result.status == 0 or result.interrupted:
            session.neighbors.known.pop(self.vm, None)
        if result.status == 0 and self.step.interruption != "POWER":
            left = self._remains(world, now)
            assert not left, f"no effect: {left} of {self.vm} is left"

    def _remains(self, world, files):
        vm, others = self.vm, [*world.definitions, world.vm]
        left = [each.get("id")
                for each in world.cib.iterfind("configuration//*[@id]")
                if _is_of(vm, others, each.get("id"))
                and not any(each in list(clone.iter()) for other in others
                            if other != vm
                            and (clone := world.clone_of(other)) is not None)]
        if self.step.has("--remove-all-storage"):
            left += [(node, path) for node, path in files for disk in self.disks
                     if re.fullmatch(rf"{re.escape(disk.path)}(\.[a-z].*)?",
                                     path)]
            kept = _kept_histories(vm, world.nodes, files)
            for top in "/var/lib/kemari", "/run/kemari":
                left += _records(vm, others, world.nodes, top) - kept
            left += [each["name"] for each in world.status["pairs"]
                     if each["name"] == vm]
        return left
