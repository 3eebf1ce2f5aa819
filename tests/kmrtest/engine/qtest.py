# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs QEMU without a guest. The test drives the devices through qtest."""

import contextlib
import os
import select
import socket
import struct
import uuid

from kmrtest.engine import image
from kmrtest.engine.machine import Machine
from kmrtest.qmp import QemuError
from kmrtest.wait import wait_for

QTEST = ("-accel", "qtest")
INCOMING = ("-incoming", "defer")
FIRMWARE = ("-L", "/usr/share/seabios", "-L", "/usr/share/qemu")
# Like a flooded NIC, this monitor has input in each iteration of the main loop.
FLOOD = ("-chardev", "file,id=flood,path=/dev/null,input-path=/dev/zero",
         "-mon", "flood")
TIMEOUT_S = 120
BIOS_TICKS = 0x46c  # The BIOS counts its timer interrupts here.
NEXT, WRITE = 1, 2  # the flags of a virtio descriptor
PORT, RING = 0xc000, 0x100000  # where submit() maps the device and its queue
PORT_QUEUE = 5  # the transmit queue of port 1 of virtio-serial


class Launcher:
    """Starts QEMU processes whose files are in `directory`."""

    def __init__(self, emulator, directory):
        self.emulator = emulator
        self.directory = directory
        self.machines = []
        self._buses = []

    def start(self, *arguments):
        machine = Machine(f"qemu{len(self.machines)}", self.directory, [
            self.emulator, "-display", "none", "-nodefaults",
            "-no-user-config", *arguments])
        self.machines.append(machine)
        return machine

    def bus(self):
        """Returns a new Bus. Pass its `arguments` to start()."""
        self._buses.append(Bus(self.path(f"{len(self._buses)}.qtest")))
        return self._buses[-1]

    def close(self):
        """Kills all processes."""
        for each in self.machines + self._buses:
            each.close()

    def summary(self):
        """Describes the latest processes for the report of a failed test."""
        machines = self.machines[-4:]
        for machine in machines:
            # This reads the pending events.
            with contextlib.suppress(QemuError):
                machine.command("query-kemari", timeout=2)
        return "\n".join(machine.summary() for machine in machines)

    def path(self, name):
        return os.path.join(self.directory, name)

    def image(self, name, size, fmt="raw"):
        """Creates an empty disk image, and returns its path."""
        path = self.path(name)
        image.run("qemu-img", "create", "-q", "-f", fmt, path, str(size))
        return path


def poll(what, condition, timeout=TIMEOUT_S):
    """Like wait_for(), for conditions that change within milliseconds."""
    __tracebackhide__ = True
    return wait_for(what, condition, timeout, 0.001)


def synchronize(qemu, primary, standby, connect=None, replicated=False,
                **settings):
    """Brings a pair in sync. Output is held until x-kemari-confirm.

    `connect(primary, standby)` replaces the migration over a Unix socket.
    """
    primary.clear_events()
    for one, other in (standby, primary), (primary, standby):
        if replicated:
            settings["data_id"] = str(uuid.uuid4())
        one.command("x-kemari-prepare", instance=one.instance,
                    peer=other.instance, confirm=True,
                    **{"generation": 1, "timeout_ms": TIMEOUT_S * 1000,
                       **settings})
        one.enable_kemari()
    if connect:
        connect(primary, standby)
    else:
        uri = "unix:" + qemu.path("stream")
        standby.command("migrate-incoming", uri=uri)
        primary.command("migrate", uri=uri)
    event = primary.wait_state("in-sync", "none", timeout=TIMEOUT_S)
    if event["state"] == "none":
        raise QemuError(f"{primary.name} has no standby: {event['reason']}")


class Bus:
    """Accesses guest memory and I/O ports through the qtest protocol."""

    def __init__(self, path):
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.bind(path)
        self._socket.listen(1)
        self.arguments = [*QTEST, "-qtest", f"unix:{path}",
                          "-qtest-log", "none"]
        self._file = None

    def __call__(self, *words):
        if not self._file:
            with self._socket.accept()[0] as connection:
                self._file = connection.makefile("rw")
        self._file.write(" ".join(str(word) for word in words) + "\n")
        self._file.flush()
        while True:
            reply = self._file.readline().split()
            if not reply or reply[0] == "FAIL":
                raise QemuError(f"qtest: {words}: {reply}")
            if reply[0] == "OK":
                return int(reply[1], 0) if len(reply) > 1 else None

    def write(self, address, data):
        self("write", address, len(data), "0x" + data.hex())

    def write_config(self, slot, function, registers):
        """Writes {offset: value} to the configuration space of a PCI device."""
        for offset, value in registers.items():
            self("outl", 0xcf8, 1 << 31 | slot << 11 | function << 8 | offset)
            self("outl", 0xcfc, value)

    def close(self):
        self._socket.close()
        if self._file:
            with contextlib.suppress(BrokenPipeError):
                self._file.close()


def submit(bus, queue, *descriptors, features=0, slot=5, vector=None,
           port=PORT, ring=RING):
    """Resets the legacy virtio device in `slot`, and submits one request.

    A descriptor is (address, length, flags, next). Without descriptors, the
    device is only reset. A `vector` for the queue requires MSI-X. Returns the
    address of the used ring.
    """
    bus.write_config(slot, 0, {0x10: port, 0x04: 5})
    bus("outb", port + 18, 0)
    bus("outb", port + 18, 3)
    if features:
        bus("outl", port + 4, features)
    bus("outw", port + 14, queue)
    if vector is not None:
        bus("outw", port + 22, vector)
    number = bus("inw", port + 12)
    for at, one in enumerate(descriptors):
        bus.write(ring + 16 * at, struct.pack("<QIHH", *one))
    bus.write(ring + 16 * number, struct.pack("<3H", 0, bool(descriptors), 0))
    # A checkpoint with the used index of an earlier request would not load.
    used = (ring + 18 * number + 6 + 0xfff) & ~0xfff
    bus("writel", used, 0)
    bus("outl", port + 8, ring >> 12)
    bus("outb", port + 18, 7)
    bus("outw", port + 16, queue)
    return used


def enable_vbe(bus, bits=32):
    """Switches a VGA to 640x400, which clears the screen."""
    for index, value in (1, 640), (2, 400), (3, bits), (4, 1):
        bus("outw", 0x1ce, index)
        bus("outw", 0x1cf, value)


class SerialPort:
    """A QEMU with one port of virtio-serial, which leads to a socket."""

    def __init__(self, qemu, *more):
        self.bus = qemu.bus()
        self._path = qemu.path(f"{len(qemu.machines)}.port")
        self._link = None
        self.machine = qemu.start(
            *self.bus.arguments, "-M", "pc", "-m", "64", "-chardev",
            f"socket,id=port,path={self._path},server=on,wait=off", "-device",
            "virtio-serial-pci,id=serial,addr=5,disable-modern=on",
            "-device", "virtserialport,chardev=port", *more)

    def _wait_connected(self, wanted):
        poll("QEMU to notice the change of the port's connection",
             lambda: wanted != any(
                 chardev["filename"].startswith("disconnected")
                 for chardev in self.machine.command("query-chardev")))

    def connect(self):
        self._link = socket.socket(socket.AF_UNIX)
        self._link.connect(self._path)
        self._wait_connected(True)

    def disconnect(self):
        self._link.close()
        self._wait_connected(False)

    def has_output(self, seconds):
        return bool(select.select([self._link], [], [], seconds)[0])

    def take_output(self, seconds):
        return self.has_output(seconds) and self._link.recv(4096)

    def run(self):
        self.machine.command("cont")
        self.bus("clock_step", 1000)


class AhciCdrom:
    """A QEMU with a CD on port 0 of AHCI."""

    BYTES = 2 * 2048
    _PORT = 0xe0000100
    _HEADERS, _FIS, _TABLE, _DATA = 0x100000, 0x101000, 0x102000, 0x110000

    def __init__(self, qemu, *more, latency_ms=0):
        self.bus = qemu.bus()
        self.machine = qemu.start(
            *self.bus.arguments, "-M", "q35", "-m", "64", "-blockdev",
            "null-co,node-name=cd,read-only=on,read-zeroes=on,"
            f"latency-ns={latency_ms * 1000000}",
            "-device", "ide-cd,drive=cd,bus=ide.0", *more)

    def _map(self):
        self.bus.write_config(31, 2, {0x24: self._PORT & ~0xfff, 0x04: 6})

    def status(self):
        """Enables FIS reception, and returns the register PxTFD."""
        self._map()
        for register, value in (8, self._FIS), (0x18, 0x10):
            self.bus("writel", self._PORT + register, value)
        return self.bus("readl", self._PORT + 0x20)

    def prepare_read(self, sector):
        """Sets up command slot 0 to read BYTES by PIO."""
        bus = self.bus
        self._map()
        # one ATAPI command with one buffer: PACKET without DMA, READ(10)
        bus.write(self._HEADERS, struct.pack("<HHIQ", 0x25, 1, 0, self._TABLE))
        bus.write(self._TABLE,
                  struct.pack("<5BH", 0x27, 0x80, 0xa0, 0, 0, self.BYTES))
        bus.write(self._TABLE + 0x40,
                  struct.pack(">BxIxH", 0x28, sector, self.BYTES // 2048))
        bus.write(self._TABLE + 0x80,
                  struct.pack("<QII", self._DATA, 0, self.BYTES - 1))
        # PxCLB, PxFB, and PxCMD with "start" and "receive FIS"
        for register, value in (0, self._HEADERS), (8, self._FIS), (0x18, 0x11):
            bus("writel", self._PORT + register, value)

    def issue(self):
        self.bus("writel", self._PORT + 0x38, 1)

    def bytes_read(self):
        return self.bus("readl", self._HEADERS + 4)

    def result_pages(self):
        """Returns the two pages in which the controller reports results."""
        return self.machine.memory(2 * 4096, self._HEADERS)

    def clear_fis(self):
        self.bus("memset", self._FIS, 256, 0)
