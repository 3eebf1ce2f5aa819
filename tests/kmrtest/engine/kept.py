# SPDX-License-Identifier: GPL-2.0-or-later
"""Nodes that keep a guest's memory for their next QEMU, as kemarid does."""

import contextlib
import os
from pathlib import Path

from kmrtest.engine.replicated import MIB, Node, Vm, differing

FREE = 16 * MIB  # The disk driver uses no memory from here on.


def open_ram(machine):
    """Opens the memfd of the guest's RAM again, without QEMU's lock."""
    for link in Path(f"/proc/{machine.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if "memory-backend-memfd" in os.readlink(link):
                return open(link, "r+b", buffering=0)
    raise AssertionError(f"{machine.name} has no memfd")


def reuse(machine, ram):
    with open(f"/proc/self/fd/{ram.fileno()}", "r+b") as file:
        machine.pass_fd("ram", file)
    machine.command("x-kemari-reuse-memory", fdname="ram")


class KeepingNode(Node):
    """`ram` is the memory of the node's current or last QEMU."""

    def __init__(self, qemu, name, memory_mib, *arguments):
        super().__init__(qemu, name, 8 * MIB)
        self.memory_mib = memory_mib
        self.arguments = [
            "-M", "memory-backend=ram", "-object",
            f"memory-backend-memfd,id=ram,size={memory_mib}M", *arguments]
        self.ram = None
        self.has_reused = False

    def start(self, *more):
        machine = super().start(*more)
        self.has_reused = bool(self.ram)
        if self.ram:
            reuse(machine, self.ram)
        else:
            self.ram = open_ram(machine)
        return machine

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
        if self.compares and self.standby.has_reused:
            primary.command("x-kemari-compare-memory", peer=standby.instance)
        self.use_tls()
        super().migrate()

    def use_tls(self):
        if self.keys:
            self.keys.use(self.standby.machine, "server")
            self.keys.use(self.primary.machine, "client")

    def hand_over(self):
        self.command(self.primary, "handover")
        self.primary.machine.wait_state("handed-over")
        self.fail_over()

    def fail_over(self):
        self.primary.kill()
        self.take_over()
        self.swap_roles()

    def sent_bytes(self):
        """Returns what the last pre-copy and its checkpoints have sent."""
        machine = self.primary.machine
        return (machine.command("query-migrate")["ram"]["transferred"] +
                machine.kemari()["bytes"])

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
