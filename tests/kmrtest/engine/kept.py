# SPDX-License-Identifier: GPL-2.0-or-later
"""Nodes that keep a guest's memory for their next QEMU, as kemarid does."""

import contextlib
import os
import re
import subprocess
from pathlib import Path

from kmrtest import build
from kmrtest.engine.replicated import MIB, Node, Vm, differing

FREE = 16 * MIB  # The disk driver uses no memory from here on.


def keep_for(ms=600000):
    """Returns QEMU's arguments for kept memory."""
    return "-global", f"kemari-memory.keep-ms={ms}"


def huge_bytes(smaps):
    """Returns the shared memory in huge pages, from /proc/PID/smaps_rollup."""
    return int(re.search(r"ShmemPmdMapped: +(\d+) kB", smaps)[1]) << 10


@contextlib.contextmanager
def ram_directory(path):
    """Mounts run-kemari-ram.mount at `path`, and yields QEMU's arguments."""
    unit = (build.TOP / "cluster-configs/run-kemari-ram.mount").read_text()
    subprocess.run(["mount", "--mkdir", "-t", "tmpfs", "-o",
                    re.search("(?m)^Options=(.*)", unit)[1], "kemari", path],
                   check=True)
    try:
        yield "-global", f"kemari-memory.ram-dir={path}"
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)


def open_ram(machine):
    """Opens the file of the guest's RAM again, without QEMU's lock."""
    machine.run_state()  # The machine exists when this returns.
    for link in Path(f"/proc/{machine.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if "kemari-ram" in os.readlink(link):
                return open(link, "r+b", buffering=0)
    raise AssertionError(f"{machine.name} has no file for its RAM")


def reuse(machine, ram, timeout_ms=0):
    with open(f"/proc/self/fd/{ram.fileno()}", "r+b") as file:
        machine.pass_fd("ram", file)
    machine.command("x-kemari-reuse-memory", fdname="ram",
                    timeout_ms=timeout_ms)


class KeepingNode(Node):
    """`ram` is the memory of the node's current or last QEMU."""

    def __init__(self, qemu, name, memory_mib, *arguments):
        super().__init__(qemu, name, 8 * MIB)
        self.memory_mib = memory_mib
        self.arguments = [*keep_for(), *arguments]
        self.ram = None

    def start(self, *more):
        machine = super().start(*more)
        if self.ram:
            reuse(machine, self.ram)
        else:
            self.ram = open_ram(machine)
        return machine

    def resident_bytes(self):
        return os.fstat(self.ram.fileno()).st_blocks * 512

    def poke(self, address, data):
        """Changes the memory without QEMU's knowledge."""
        os.pwrite(self.ram.fileno(), data, address)

    def fill_memory(self):
        data = os.urandom(MIB)
        for at in range(FREE, self.memory_mib * MIB, MIB):
            self.poke(at, data)

    def peek(self, address, size):
        return os.pread(self.ram.fileno(), size, address)


class KeepingVm(Vm):
    compares = True
    keys = None  # for TLS

    def migrate(self):
        primary, standby = self.primary.machine, self.standby.machine
        if self.compares:
            primary.command("x-kemari-compare-ram", peer=standby.instance)
        self.use_tls()
        super().migrate()

    def use_tls(self):
        if self.keys:
            self.keys.use(self.standby.machine, "server")
            self.keys.use(self.primary.machine, "client")

    def assert_equal(self):
        """Compares the disks and all RAM, outside QEMU."""
        primary, standby = self.primary, self.standby
        self.flush()
        primary.machine.command("stop")
        # One may be in flight, and pages are applied after their ACK.
        primary.machine.wait_checkpoints(3)
        assert not differing(primary.content(), standby.content())
        for at in range(0, primary.memory_mib * MIB, MIB):
            pages = differing(primary.peek(at, MIB), standby.peek(at, MIB))
            assert not pages, f"the page at {at + pages[0]:#x} differs"
        primary.machine.command("cont")
        self.wait_committed()
