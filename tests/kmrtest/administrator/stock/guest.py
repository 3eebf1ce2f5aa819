# SPDX-License-Identifier: GPL-2.0-or-later
"""Is one VM of the session, with what its guest has acknowledged."""

import json
import re
import uuid

from kmrtest.administrator.stock import storage
from kmrtest.lab import cluster, disks, ledger, pair
from kmrtest.lab.ledger import NODES, WRITTEN_ADDRESS


class Guest:
    def __init__(self, name, origin, stack):
        self.name = name
        self.disks = {
            node: storage.Disk(f"{name}-{node}", stack, node == origin)
            for node in NODES}
        self.acknowledged = ""
        self.boot = None  # The boot sector's timestamp identifies a boot.
        self.may_boot = True  # A fault has hit it while the status warned.
        self.keys_sent_to, self.expected = None, 0
        for node, disk in self.disks.items():
            disks.live_path(node, f"/var/{name}").symlink_to(disk.device)
        disks.live_path(origin, "/run/vm.xml").write_text(ledger.DOMAIN.format(
            name=name, uuid=uuid.uuid4(), disks=ledger.DEVICE.format(
                form="raw", path=f"/var/{name}", target="vda")))
        pair.shell(origin, "kemarictl define /run/vm.xml --disks=replicated\n"
                   f"kemarictl start {name}")

    def status(self, node):
        """Returns whether the status is OK, and the VM's part of it."""
        text = cluster.in_node(node, "kemarictl", "status", self.name,
                               "--output-as=json").stdout
        verdict = cluster.in_node(node, "kemarictl", "status", self.name)
        pairs = json.loads(text or "{}").get("pairs") or [{}]
        return verdict.returncode == 0, pairs[0]

    def _monitor(self, node, *commands):
        return cluster.in_node(node, "timeout", "3", "virsh", "; ".join(
            f"qemu-monitor-command --hmp {self.name} '{command}'"
            for command in commands)).stdout

    def _memory(self, node):
        """Returns a running guest's number of writes and its boot, or None."""
        text = self._monitor(node, "info status", f"xp /3uw {WRITTEN_ADDRESS}")
        found = re.search(r"status: running.*: +(\d+) +(\d+ +\d+)", text, re.S)
        if found and int(found[1]):
            return int(found[1]) - 1, found[2]
        return None

    def advance(self, primary, standby=None):
        """Asks for a write. Returns True once the guest has acknowledged it.

        Output would leave only when the `standby`, if any, has the write, too.
        """
        if not (memory := self._memory(primary)):
            return False
        written, boot = memory
        data = self.disks[primary].ledger()
        assert data.startswith(self.acknowledged), (
            f"lost data: {self.name} runs on {primary} with {data!r}, but has "
            f"acknowledged {self.acknowledged!r}")
        assert self.may_boot or self.boot == boot, (
            f"ended: {self.name} has booted again")
        self.boot = boot
        data = data[:written]
        if self.keys_sent_to != (primary, boot):
            self.keys_sent_to, self.expected = (primary, boot), len(data) + 1
            self._monitor(primary, f"sendkey {chr(97 + written % 26)} 1")
            return False
        if len(data) < self.expected or standby and not self.disks[
                standby].ledger().startswith(data):
            return False
        self.acknowledged, self.keys_sent_to = data, None
        return True
