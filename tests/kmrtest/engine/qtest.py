# SPDX-License-Identifier: GPL-2.0-or-later
"""QEMUs without a guest. The test itself drives their devices."""

import os
import select
import socket
import struct
import subprocess
import tempfile
import time

from kmrtest.engine.machine import Machine, MachineError

QTEST = ["-accel", "qtest"]
LIMIT_S = 120
NEXT, WRITE = 1, 2  # flags of a virtio descriptor
PORT, RING = 0xc000, 0x100000  # where submit() puts the device, and its queue
PORT_QUEUE = 5  # of virtio-serial: what the guest writes to port 1


class Bench:
    """Makes QEMUs, and ends them."""

    def __init__(self, emulator, folder):
        self.emulator = os.environ["KEMARI_QEMU"] = emulator  # for image.py
        self.folder = folder
        self.machines = []

    def start(self, *arguments):
        name = f"qemu{len(self.machines)}"
        machine = Machine(name, self.folder, [
            self.emulator, "-display", "none", "-nodefaults",
            "-no-user-config", *arguments])
        self.machines.append(machine)
        return machine

    def end(self):
        for machine in self.machines:
            machine.kill()
        self.machines = []

    def complaints(self):
        """What the QEMUs have printed, as comments of TAP."""
        lines = []
        for machine in self.machines:
            with open(self.path(machine.name + ".stderr")) as file:
                lines += [f"# {machine.name}: {line}" for line in file
                          if not line.startswith("[")]
        return "".join(lines[-20:]).rstrip()

    def path(self, name):
        return os.path.join(self.folder, name)

    def image(self, name, size, form="raw"):
        path = self.path(name)
        subprocess.run([os.path.join(os.path.dirname(self.emulator),
                                     "qemu-img"), "create", "-q", "-f", form,
                        path, str(size)], check=True)
        return path


def run_points(emulator, points):
    """Each gets a Bench, and says what is wrong. Prints TAP; returns the exit
    code."""
    bad = 0
    for number, point in enumerate(points, 1):
        with tempfile.TemporaryDirectory(prefix="kemari-qtest-") as folder:
            bench = Bench(emulator, folder)
            try:
                wrong = point(bench)
            except (MachineError, OSError) as error:
                wrong = f"{error}\n{bench.complaints()}"
            finally:
                bench.end()
        print(f"{'not ok' if wrong else 'ok'} {number} - {point.__doc__}",
              flush=True)
        if wrong:
            print(f"# {wrong}")
            bad += 1
    print(f"1..{len(points)}")
    return 1 if bad else 0


def bring_in_step(bench, primary, standby, **settings):
    """The primary holds all output then, until it is confirmed."""
    for one, other in (standby, primary), (primary, standby):
        one.command("x-kemari-prepare", instance=one.instance,
                    peer=other.instance, generation=1, confirm=True,
                    **{"timeout_ms": LIMIT_S * 1000, **settings})
        one.capability()
    uri = "unix:" + bench.path("stream")
    standby.command("migrate-incoming", uri=uri)
    primary.command("migrate", uri=uri)
    primary.await_state("in-step", timeout=LIMIT_S)


def await_checkpoints(primary, count):
    last = primary.kemari()["checkpoint"] + count
    end = time.monotonic() + LIMIT_S
    while primary.kemari()["checkpoint"] < last:
        if time.monotonic() > end:
            raise MachineError("no more checkpoints")
        time.sleep(0.01)


class Bus:
    """What a processor would do to the devices, by the qtest protocol."""

    def __init__(self, path):
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.bind(path)
        self._socket.listen(1)
        self.arguments = [*QTEST, "-qtest", f"unix:{path}"]
        self._file = None

    def __call__(self, *words):
        if not self._file:
            self._file = self._socket.accept()[0].makefile("rw")
        self._file.write(" ".join(str(word) for word in words) + "\n")
        self._file.flush()
        while True:
            answer = self._file.readline().split()
            if not answer or answer[0] == "FAIL":
                raise MachineError(f"qtest: {words}: {answer}")
            if answer[0] == "OK":
                return int(answer[1], 0) if len(answer) > 1 else None

    def write(self, address, data):
        self("write", address, len(data), "0x" + data.hex())


def submit(bus, queue, *descriptors, features=0):
    """Resets the legacy virtio device in slot 5, and gives it one request. A
    descriptor is (address, length, flags, next). With none, only the reset."""
    for register, value in ((0x10, PORT), (0x04, 5)):
        bus("outl", 0xcf8, 0x80000000 | 5 << 11 | register)
        bus("outl", 0xcfc, value)
    bus("outb", PORT + 18, 0)
    bus("outb", PORT + 18, 3)
    if features:
        bus("outl", PORT + 4, features)
    bus("outw", PORT + 14, queue)
    number = bus("inw", PORT + 12)
    for at, one in enumerate(descriptors):
        bus.write(RING + 16 * at, struct.pack("<QIHH", *one))
    bus.write(RING + 16 * number, struct.pack("<3H", 0, bool(descriptors), 0))
    bus("outl", PORT + 8, RING >> 12)
    bus("outb", PORT + 18, 7)
    bus("outw", PORT + 16, queue)


class SerialPort:
    """A QEMU with one port of virtio-serial, which leads to a socket."""

    def __init__(self, bench, name, *more):
        self.bus = Bus(bench.path(f"{name}.qtest"))
        self._path = bench.path(f"{name}.port")
        self._link = None
        self.machine = bench.start(
            *self.bus.arguments, "-M", "pc", "-m", "64", "-chardev",
            f"socket,id=port,path={self._path},server=on,wait=off", "-device",
            "virtio-serial-pci,id=serial,addr=5,disable-modern=on",
            "-device", "virtserialport,chardev=port", *more)

    def _await_connected(self, wanted):
        end = time.monotonic() + LIMIT_S
        while wanted == any(one["filename"].startswith("disconnected")
                            for one in self.machine.command("query-chardev")):
            if time.monotonic() > end:
                raise MachineError("QEMU does not notice the port's other end")

    def connect(self):
        self._link = socket.socket(socket.AF_UNIX)
        self._link.connect(self._path)
        self._await_connected(True)

    def disconnect(self):
        self._link.close()
        self._await_connected(False)

    def has_output(self, seconds):
        return bool(select.select([self._link], [], [], seconds)[0])

    def take_output(self, seconds):
        return self.has_output(seconds) and self._link.recv(4096)

    def run(self):
        self.machine.command("cont")
        self.bus("clock_step", 1000)


class Drive:
    """A QEMU with a CD on port 0 of AHCI."""

    BYTES = 2 * 2048
    _PORT = 0xe0000100
    _HEADERS, _FIS, _TABLE, _DATA = 0x100000, 0x101000, 0x102000, 0x110000

    def __init__(self, bench, name, *more, latency_ms=0):
        self.bus = Bus(bench.path(f"{name}.qtest"))
        self.machine = bench.start(
            *self.bus.arguments, "-M", "q35", "-m", "64", "-blockdev",
            "null-co,node-name=cd,read-only=on,read-zeroes=on,"
            f"latency-ns={latency_ms * 1000000}",
            "-device", "ide-cd,drive=cd,bus=ide.0", *more)

    def _map(self):
        for register, value in ((0x24, self._PORT & ~0xfff), (0x04, 6)):
            self.bus("outl", 0xcf8, 0x80000000 | 31 << 11 | 2 << 8 | register)
            self.bus("outl", 0xcfc, value)

    def status(self):
        """PxTFD, with FIS reception on; also after a reset."""
        self._map()
        for register, value in (8, self._FIS), (0x18, 0x10):
            self.bus("writel", self._PORT + register, value)
        return self.bus("readl", self._PORT + 0x20)

    def prepare_read(self, sector):
        """Command 0 is to read BYTES by PIO."""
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

    def answers(self):
        """The two pages in which the controller tells how a command ended."""
        return self.machine.memory(2 * 4096, self._HEADERS)

    def clear_fis(self):
        self.bus("memset", self._FIS, 256, 0)
