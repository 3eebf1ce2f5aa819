# SPDX-License-Identifier: GPL-2.0-or-later
"""Finds double runs in the lab's records while they grow.

Unlike lab/detector.py, this detector reads each byte once and then frees it,
so a campaign can last for hours.
"""

import collections
import datetime
import re
import struct
import time
from pathlib import Path

from kmrtest.campaign.plan import NODES
from kmrtest.lab import base
from kmrtest.lab.client import mac

NEW_OWNER = re.compile(r"(\w{3} +\d+ [\d:.]{12}) \w+ +pair (\w+): "
                       r"\w+ -> (?:TAKING_OVER|BOOTING) ")
PCAP_MAGIC = b"\x4d\x3c\xb2\xa1"
PCAP_HEADER_SIZE = 24
FRAME_HEADER = struct.Struct("<IIII")
SLACK_US = 5000  # kemarid's log has milliseconds of the real-time clock.


class Tail:
    """Reads what was appended to a file since the last call."""

    def __init__(self, path):
        self.path = path
        self.offset = 0

    def _peek(self):
        try:
            with open(self.path, "rb") as file:
                file.seek(self.offset)
                return file.read()
        except FileNotFoundError:
            return b""

    def lines(self):
        data = self._peek()
        data = data[:data.rfind(b"\n") + 1]
        self.offset += len(data)
        return data.decode(errors="replace").splitlines()

    def frames(self):
        """Yields the time and the source MAC of each frame of a pcap file."""
        data = self._peek()
        assert self.offset or data[:4] in (b"", PCAP_MAGIC), \
            f"{self.path} is not a pcap file"
        at = 0
        while (start := at + FRAME_HEADER.size) <= len(data):
            if data.startswith(PCAP_MAGIC, at):  # The recorder has started.
                at += PCAP_HEADER_SIZE
                continue
            sec, nsec, size, _ = FRAME_HEADER.unpack_from(data, at)
            if start + size > len(data):
                break
            yield (sec * 1_000_000 + nsec // 1000,
                   data[start + 6:start + 12].hex(":"))
            at = start + size
        self.offset += at

    def free(self):
        """Deallocates the blocks that have been read."""
        if length := self.offset & ~0xfff:
            base.run(["fallocate", "--punch-hole", "--offset=0",
                      f"--length={length}", self.path])


class Detector:
    """A node that begins to send or to write for a guest must be its owner.

    The owners come from the logs of kemarid, which survive a power loss.
    """

    def __init__(self, vms):
        self.outputs_checked = 0
        self._vm_by_mac = {mac(vm): vm for vm in vms}
        self._pcaps = {node: Tail(f"{base.RECORDS}/guest-{node}.pcap")
                       for node in NODES}
        self._storage = Tail(f"{base.RECORDS}/storage.log")
        self._logs = {
            node: Tail(f"{base.DATA}/nodes/{node}/var/log/kemarid.out")
            for node in NODES}
        self._epoch = time.time() - time.monotonic()
        self._owners = collections.defaultdict(list)  # vm: [(time, node)]
        self._last_source = {}  # (vm, kind of output): node

    def _read_owners(self):
        year = datetime.date.today().year
        for node, log in self._logs.items():
            for match in filter(None, map(NEW_OWNER.match, log.lines())):
                when = datetime.datetime.strptime(f"{year} {match[1]}",
                                                  "%Y %b %d %H:%M:%S.%f")
                self._owners[match[2]].append(
                    ((when.timestamp() - self._epoch) * 1e6, node))

    def _owner(self, vm, at_us):
        return max((each for each in self._owners[vm]
                    if each[0] <= at_us + SLACK_US), default=(0, None))[1]

    def _read_outputs(self):
        for node, pcap in self._pcaps.items():
            log = Path(base.LOGS, f"record-{node}.log")
            assert not log.exists() or "frames lost" not in log.read_text()
            for at_us, source in pcap.frames():
                if vm := self._vm_by_mac.get(source):
                    yield at_us, node, "frames", vm
        nodes = {base.address("storage", 10 + base.number_of(node)): node
                 for node in NODES}
        for line in self._storage.lines():
            at_us, peer, vm, action, _, _ = line.split()
            if action.startswith("write"):
                yield int(at_us), nodes.get(peer, peer), "writes", vm

    def verify(self):
        """Asserts that no guest has run twice since the last call."""
        outputs = sorted(self._read_outputs())
        assert outputs, "the records show no output"
        self._read_owners()
        for at_us, node, what, vm in outputs:
            if self._last_source.get((vm, what)) != node:
                assert node == self._owner(vm, at_us), \
                    f"{vm} ran twice: {what} came from {node} at {at_us} us"
                self._last_source[vm, what] = node
        self.outputs_checked += len(outputs)
        for tail in *self._pcaps.values(), self._storage:
            tail.free()
