# SPDX-License-Identifier: GPL-2.0-or-later
"""Nodes with a disk each, and a guest that the test plays by qtest."""

import os
import struct
import time
import uuid

from kmrtest.engine import image
from kmrtest.engine.machine import MachineError
from kmrtest.engine.qtest import LIMIT_S, NEXT, PORT, RING, WRITE, Bus, submit

KIB, MIB = 1 << 10, 1 << 20
BLOCK = 4 * KIB
IN, OUT, FLUSH, DISCARD, ZEROES = 0, 1, 4, 11, 13  # requests of virtio-blk
WRITE_CACHE = 1 << 9  # without this feature QEMU flushes each write
QUEUE = 1024
AVAIL = RING + 16 * QUEUE
USED = AVAIL + 4 * KIB
HEADERS, BUFFERS = 2 * MIB, 4 * MIB
BUFFER = MIB
LOG_SECTOR, LOG_FLUSH, LOG_DISCARD = 512, 1, 4  # of blklogwrites


def until(what, is_so):
    end = time.monotonic() + LIMIT_S
    while not is_so():
        if time.monotonic() > end:
            raise MachineError(f"never: {what}")
        time.sleep(0.001)


class Node:
    """An image. If LOGGED, each end of its QEMU is a power cut."""

    def __init__(self, bench, name, size, form="raw", logged=False):
        self.bench = bench
        self.name = name
        self.form = form
        self.logged = logged
        self.path = bench.image(f"{name}.{form}", size, form)
        self.copy = str(uuid.uuid4())
        self.below = f"file,filename={self.path}"
        self.device = ""
        self.memory_mib = 16
        self.arguments = []
        self.features = WRITE_CACHE
        self.lost = 0  # blocks that its last power cut took from the cache
        self.machine = self.bus = self._at_start = None

    def start(self, *more):
        nodes = [f"{self.below},node-name=f"]
        if self.logged:  # below the format: qcow2's tables are lost, too
            self._at_start = read(self.path)
            with open(self.path + ".log", "wb"):
                pass
            nodes.append("blklogwrites,node-name=l,file=f,log.driver=file,"
                         f"log.filename={self.path}.log,log.cache.no-flush=on")
        nodes.append(f"{self.form},node-name=d,file="
                     f"{'l' if self.logged else 'f'}")
        self.bus = Bus(self.bench.path(f"{len(self.bench.machines)}.qtest"))
        self.machine = self.bench.start(
            *self.bus.arguments, "-qtest-log", "none", "-M", "pc",
            "-m", str(self.memory_mib), *self.arguments,
            *(word for node in nodes
              for word in ("-blockdev", node + ",discard=unmap")),
            "-object", "iothread,id=io", "-device",
            "virtio-blk-pci,id=vda,addr=5,disable-modern=on,werror=stop,"
            f"queue-size={QUEUE},drive=d{self.device}", *more)
        return self.machine

    def kill(self, chance=None):
        self.machine.kill()
        if self.logged:
            self._lose_cache(chance)

    def _log(self):
        """(offset, data) for each write, None for each flush"""
        with open(self.path + ".log", "rb") as file:
            file.seek(LOG_SECTOR)
            while len(head := file.read(LOG_SECTOR)) == LOG_SECTOR:
                sector, count, flags = struct.unpack_from("<3Q", head)
                size = count * LOG_SECTOR
                if flags & LOG_FLUSH:
                    yield None
                else:
                    data = bytes(size) if flags & LOG_DISCARD else file.read(size)
                    if len(data) < size:  # the kill came in the middle of it
                        data = data[:len(data) // BLOCK * BLOCK]
                    yield sector * LOG_SECTOR, data

    def _lose_cache(self, chance):
        """All up to the last flush stays. Of the rest, any block may."""
        disk, cached = self._at_start, []
        for entry in self._log():
            if entry:
                cached.append(entry)
            else:
                apply(disk, cached)
                cached = []
        kept = [block for block in blocks(cached) if chance.randrange(2)]
        self.lost = len(blocks(cached)) - len(kept)
        apply(disk, kept)
        with open(self.path, "wb") as file:
            file.write(disk)
        if self.form == "qcow2":
            image.run("qemu-img", "check", self.path, good=(0, image.LEAKS))

    def content(self):
        path = self.path
        if self.form != "raw":
            path += ".raw"
            image.run("qemu-img", "convert", "-U", "-f", self.form, self.path,
                      path)
        return read(path)

    def said(self):
        with open(self.bench.path(self.machine.name + ".stderr")) as file:
            return file.read()

    def disk(self):
        return self.machine.kemari()["disks"][0]


def read(path):
    with open(path, "rb") as file:
        return bytearray(file.read())


def apply(disk, writes):
    for offset, data in writes:
        disk.extend(bytes(max(offset - len(disk), 0)))  # a qcow2 file grows
        disk[offset:offset + len(data)] = data


def blocks(writes):
    return [(offset + at, data[at:at + BLOCK]) for offset, data in writes
            for at in range(0, len(data), BLOCK)]


def differing(one, other):
    """The offsets of the blocks"""
    if one == other:
        return []
    return [at for at in range(0, max(len(one), len(other)), BLOCK)
            if one[at:at + BLOCK] != other[at:at + BLOCK]]


class Vm:
    """The guest's driver, and who gives the orders to its QEMUs.

    The guest's memory says how many requests it has made. So after a takeover
    the test knows which of them are part of the history that goes on."""

    def __init__(self, node):
        self.generation = 0
        self.stamp = 0
        self.boot(node)

    def boot(self, node, *more):
        self.primary, self.standby = node, None
        self.requests = []  # since the boot: (offset, data); None: a flush
        node.start(*more)
        self.reset()

    def reset(self):
        self.primary.bus("writew", USED + 2, 0)
        submit(self.primary.bus, 0, features=self.primary.features)
        self.requests = []

    def order(self, node, name, **more):
        self.generation += 1
        node.machine.command(f"x-kemari-{name}", generation=self.generation,
                             instance=node.machine.instance, **more)

    def ask(self, *requests, filler=None, first_slot=0, source=None):
        """Each is (type, offset, bytes). The ones before must be done. Data is
        a stamp and then FILLER, or a byte that changes with each request; or
        what is at the address SOURCE. FIRST_SLOT leaves room for requests that
        are still in flight."""
        bus = self.primary.bus
        for slot, (kind, offset, size) in enumerate(requests, first_slot):
            head, buffer = HEADERS + 64 * slot, BUFFERS + slot * BUFFER
            bus.write(head, struct.pack("<IIQQIIB", kind, 0, offset // 512,
                                        offset // 512, size // 512, 0, 0xff))
            data, parts = bytes(size), [(head, 16, NEXT)]
            if kind == IN:
                parts.append((buffer, size, NEXT | WRITE))
            elif source:
                parts.append((source, size, NEXT))
            elif kind == OUT:
                self.stamp += 1
                byte = filler or self.stamp % 255 + 1
                data = struct.pack("<Q", self.stamp).ljust(size, bytes([byte]))
                bus("memset", buffer, size, byte)
                bus.write(buffer, data[:8])
                parts.append((buffer, size, NEXT))
            elif kind != FLUSH:
                parts.append((head + 16, 16, NEXT))
            first = 4 * slot
            bus.write(RING + 16 * first, b"".join(
                struct.pack("<QIHH", *part, first + number)
                for number, part in enumerate(parts, 1)) +
                struct.pack("<QIHH", head + 32, 1, WRITE, 0))
            bus("writew", AVAIL + 4 + 2 * (len(self.requests) % QUEUE), first)
            self.requests.append(None if kind == FLUSH else (offset, data))
        bus("writew", AVAIL + 2, len(self.requests) & 0xffff)
        bus("outw", PORT + 16, 0)

    def is_done(self):
        return self.primary.bus("readw", USED + 2) == len(self.requests) & 0xffff

    def do(self, *requests, **more):
        self.ask(*requests, **more)
        until("the requests complete", self.is_done)

    def flush(self):
        self.do((FLUSH, 0, 0))

    def show(self):
        """Waits until a packet that the guest sends now would have left."""
        machine = self.primary.machine
        wanted = machine.kemari()["checkpoint"] + 2
        until("two checkpoints",
              lambda: machine.kemari()["checkpoint"] >= wanted)

    def prepare(self, node, **settings):
        settings = {"timeout_ms": LIMIT_S * 1000, "interval_ms": 5,
                    "confirm": True, **settings}
        primary = self.primary.machine
        until("the last migration ends", lambda: primary.command(
            "query-migrate").get("status") in (None, "failed", "completed"))
        self.standby = node
        node.start("-incoming", "defer")
        primary.forget_events()
        for one, other in (node, self.primary), (self.primary, node):
            self.order(one, "prepare", peer=other.machine.instance, **settings,
                       **({"copy": one.copy} if one.copy else {}))
            one.machine.capability()

    def migrate(self):
        standby = self.standby.machine
        uri = "unix:" + self.standby.bench.path(f"{standby.name}.stream")
        standby.command("migrate-incoming", uri=uri)
        self.primary.machine.command("migrate", uri=uri)

    def invite(self, node, **settings):
        self.prepare(node, **settings)
        self.migrate()

    def confirm(self):
        state = self.primary.machine.await_state("in-step", "none",
                                                 timeout=LIMIT_S)
        if state["state"] == "none":
            raise MachineError(state["reason"])
        self.order(self.primary, "confirm")

    def protect(self, node, **settings):
        self.invite(node, **settings)
        self.confirm()

    def release(self):
        machine = self.primary.machine
        if machine.await_state("holding", "none")["state"] == "holding":
            self.order(self.primary, "release")
        self.standby = None

    def take_over(self):
        self.order(self.standby, "takeover")
        state = self.standby.machine.await_state("none", "failed")
        if state["state"] == "failed":
            raise MachineError(state["reason"])

    def go_on(self):
        """With the guest that has taken over."""
        self.primary, self.standby = self.standby, None
        made = self.primary.bus("readw", AVAIL + 2)
        del self.requests[len(self.requests) -
                          (len(self.requests) - made & 0xffff):]
        until("the requests in flight complete", self.is_done)

    def check_equal(self):
        self.flush()
        self.show()
        image.run("qemu-img", "compare", "-U", "-f", self.primary.form, "-F",
                  self.standby.form, self.primary.path, self.standby.path)


def fill(node, offset, size):
    """Of a raw image that no QEMU has."""
    with open(node.path, "r+b") as file:
        file.seek(offset)
        for _ in range(size // MIB):
            file.write(os.urandom(MIB))
