# SPDX-License-Identifier: GPL-2.0-or-later
"""Nodes with replicated disks, and a guest that is simulated by qtest."""

import contextlib
import os
import struct
import uuid
from pathlib import Path

from kmrtest.engine import image
from kmrtest.engine.qtest import (INCOMING, NEXT, PORT, RING, TIMEOUT_S, WRITE,
                                  poll, submit)
from kmrtest.qmp import QemuError

KIB, MIB, GIB, TIB = 1 << 10, 1 << 20, 1 << 30, 1 << 40
SECTOR, BLOCK = 512, 4 * KIB
REGION = 4 * MIB  # what one bit of the write-intent bitmap covers
SIZE = 16 * MIB  # the default size of a disk
IN, OUT, FLUSH, DISCARD, ZEROES = 0, 1, 4, 11, 13  # requests of virtio-blk
WRITE_CACHE = 1 << 9  # without this feature QEMU flushes each write
QUEUE = 1024
AVAIL = RING + 16 * QUEUE
USED = AVAIL + 4 * KIB
HEADERS, BUFFERS = 2 * MIB, 4 * MIB
BUFFER = MIB
LOG_SECTOR, LOG_FLUSH, LOG_DISCARD = 512, 1, 4  # of blklogwrites


class Node:
    """A host with one disk image and at most one QEMU.

    With `volatile_cache`, kill() is a power failure: it loses a random part of
    the writes since the last flush.
    """

    def __init__(self, qemu, name, size, fmt="raw", volatile_cache=False):
        self.qemu = qemu
        self.name = name
        self.fmt = fmt
        self.volatile_cache = volatile_cache
        self.path = qemu.image(f"{name}.{fmt}", size, fmt)
        self.data_id = str(uuid.uuid4())
        self.protocol = f"file,filename={self.path}"
        self.board = "pc"
        self.disk_device = ("virtio-blk-pci,id=vda,addr=5,disable-modern=on,"
                            f"queue-size={QUEUE}")
        self.device = ""
        self.memory_mib = 16
        self.arguments = []
        self.features = WRITE_CACHE
        self.lost = 0  # the blocks that the last power failure lost
        self.machine = self.bus = self._at_start = None

    def use_blkdebug(self, options):
        """Puts blkdebug between the format and the protocol."""
        self.protocol = (f"blkdebug,{options},image.driver=" +
                         self.protocol.replace(",", ",image."))

    def start(self, *more):
        nodes = [f"{self.protocol},node-name=f"]
        if self.volatile_cache:
            # The log is below the format, so qcow2 metadata is lost too.
            self._at_start = read(self.path)
            with open(self.path + ".log", "wb"):
                pass
            nodes.append("blklogwrites,node-name=l,file=f,log.driver=file,"
                         f"log.filename={self.path}.log,log.cache.no-flush=on")
        nodes.append(f"{self.fmt},node-name=d,file="
                     f"{'l' if self.volatile_cache else 'f'}")
        self.bus = self.qemu.bus()
        self.machine = self.qemu.start(
            *self.bus.arguments, "-M", self.board,
            "-m", str(self.memory_mib), *self.arguments,
            *(word for node in nodes
              for word in ("-blockdev", node + ",discard=unmap")),
            "-object", "iothread,id=io", "-device",
            f"{self.disk_device},werror=stop,drive=d{self.device}", *more)
        return self.machine

    def kill(self, rng=None):
        self.machine.kill()
        if self.volatile_cache:
            self._lose_cache(rng)

    def retire(self):
        with contextlib.suppress(QemuError):  # There is no reply.
            self.machine.command("x-kemari-retire")
        assert self.machine.process.wait(TIMEOUT_S) == 0
        self.kill()

    def _log(self):
        """Yields (offset, data) for each write, and None for each flush."""
        with open(self.path + ".log", "rb") as file:
            file.seek(LOG_SECTOR)
            while len(head := file.read(LOG_SECTOR)) == LOG_SECTOR:
                sector, count, flags = struct.unpack_from("<3Q", head)
                size = count * LOG_SECTOR
                if flags & LOG_FLUSH:
                    yield None
                else:
                    data = (bytes(size) if flags & LOG_DISCARD
                            else file.read(size))
                    if len(data) < size:  # The kill has truncated the entry.
                        data = data[:len(data) // BLOCK * BLOCK]
                    yield sector * LOG_SECTOR, data

    def _lose_cache(self, rng):
        """Keeps the flushed writes, and a random half of the other blocks."""
        disk, cached = self._at_start, []
        for entry in self._log():
            if entry:
                cached.append(entry)
            else:
                apply(disk, cached)
                cached = []
        kept = [block for block in blocks(cached) if rng.randrange(2)]
        self.lost = len(blocks(cached)) - len(kept)
        apply(disk, kept)
        with open(self.path, "wb") as file:
            file.write(disk)
        if self.fmt == "qcow2":
            image.run("qemu-img", "check", self.path, good=(0, image.LEAKS))

    def content(self):
        path = self.path
        if self.fmt != "raw":
            path += ".raw"
            image.run("qemu-img", "convert", "-U", "-f", self.fmt, self.path,
                      path)
        return read(path)

    def read(self, offset, size):
        return bytes(self.content()[offset:offset + size])

    def disk(self):
        return self.machine.kemari()["disks"][0]

    def bytes_read(self):
        """Returns what its QEMU has read from files, but not from sockets."""
        with open(f"/proc/{self.machine.process.pid}/io") as file:
            return int(file.readline().removeprefix("rchar:"))

    def assert_state(self, state):
        """Checks the engine's state, and returns all of query-kemari."""
        info = self.machine.kemari()
        assert info["state"] == state, f"node {self.name}: {info['reason']}"
        return info


class BitmapNode(Node):
    """Passes a bitmap file to each QEMU, as kemarid does."""

    def __init__(self, qemu, name, size=SIZE, **more):
        super().__init__(qemu, name, size, **more)
        self.bitmap = Path(qemu.path(f"{name}.bitmap"))
        self.bitmap.touch()
        self.previous = None
        self.passes_file = True

    def start(self, *more):
        machine = super().start("-S", *more)
        if self.passes_file:
            with open(self.bitmap, "r+b") as file:
                machine.pass_fd("bitmap", file)
            machine.command(
                "x-kemari-open-bitmap", fdname="bitmap", data_id=self.data_id,
                writer=machine.instance,
                **({"previous": self.previous} if self.previous else {}))
        self.previous = machine.instance
        machine.command("cont")
        return machine


def two_nodes(qemu, size=SIZE, standby_format="raw"):
    return Node(qemu, "a", size), Node(qemu, "b", size, standby_format)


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
    """Returns the offsets of the blocks that differ."""
    if one == other:
        return []
    return [at for at in range(0, max(len(one), len(other)), BLOCK)
            if one[at:at + BLOCK] != other[at:at + BLOCK]]


class Vm:
    """Acts as a guest's virtio-blk driver, and as kemarid for its QEMUs.

    The available ring in guest memory counts the requests. After a takeover it
    therefore shows which requests the surviving guest has made.
    """

    timeout_s = TIMEOUT_S  # of a synchronization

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

    def command(self, node, name, **more):
        """Runs x-kemari-`name` on `node`, with the next generation."""
        self.generation += 1
        node.machine.command(f"x-kemari-{name}", generation=self.generation,
                             instance=node.machine.instance, **more)

    def submit(self, *requests, filler=None, first_slot=0, source=None):
        """Submits requests, each of them (type, offset, bytes).

        A write's data is a serial number followed by the byte `filler`, which
        by default changes with each request. With `source`, the data is read
        from that guest address. Earlier requests must be complete, unless
        `first_slot` leaves room for them.
        """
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
        used = self.primary.bus("readw", USED + 2)
        return used == len(self.requests) & 0xffff

    def is_held(self):
        """Waits until the requests are held (True) or complete (False)."""
        def outcome():
            if self.primary.machine.kemari()["held-requests"]:
                return "held"
            return self.is_done()

        return poll("the requests to be held or to complete", outcome) == "held"

    def wait_done(self):
        poll("the disk requests to complete", self.is_done)

    def complete(self, *requests, **more):
        """Submits requests, and waits until the guest sees them complete."""
        self.submit(*requests, **more)
        self.wait_done()

    def flush(self):
        self.complete((FLUSH, 0, 0))

    def wait_committed(self):
        """Waits until a packet that the guest sends now would have left."""
        self.primary.machine.wait_committed()

    def wait_unpaired(self):
        poll("the last migration to end", lambda: self.primary.machine.command(
            "query-migrate").get("status") in (None, "failed", "completed",
                                               "cancelled"))

    def start_standby(self, node):
        node.start(*INCOMING)

    def prepare(self, node, **settings):
        settings = {"timeout_ms": TIMEOUT_S * 1000, "interval_ms": 5,
                    "confirm": True, **settings}
        primary = self.primary.machine
        self.wait_unpaired()
        self.standby = node
        self.start_standby(node)
        primary.clear_events()
        for one, other in (node, self.primary), (self.primary, node):
            self.command(one, "prepare", peer=other.machine.instance,
                         **settings,
                         **({"data_id": one.data_id} if one.data_id else {}))
            one.machine.enable_kemari()

    def migrate(self):
        standby = self.standby.machine
        uri = "unix:" + self.standby.qemu.path(f"{standby.name}.stream")
        standby.command("migrate-incoming", uri=uri)
        self.primary.machine.command("migrate", uri=uri)

    def start_sync(self, node, **settings):
        self.prepare(node, **settings)
        self.migrate()

    def confirm(self):
        state = self.primary.machine.wait_state("in-sync", "none",
                                                timeout=self.timeout_s)
        if state["state"] == "none":
            raise QemuError(state["reason"])
        self.command(self.primary, "confirm")

    def protect(self, node, **settings):
        self.start_sync(node, **settings)
        self.confirm()

    def release(self):
        machine = self.primary.machine
        if machine.wait_state("holding", "none")["state"] == "holding":
            self.command(self.primary, "release")
        self.standby = None

    def lose_standby(self, rng=None):
        self.standby.kill(rng)
        self.release()

    def take_over(self):
        self.command(self.standby, "takeover")
        state = self.standby.machine.wait_state("none", "failed")
        if state["state"] == "failed":
            raise QemuError(state["reason"])

    def swap_roles(self):
        """Continues with the guest on the node that has taken over."""
        self.primary, self.standby = self.standby, None
        made = self.primary.bus("readw", AVAIL + 2)
        del self.requests[len(self.requests) -
                          (len(self.requests) - made & 0xffff):]
        self.wait_done()

    def hand_over(self):
        self.command(self.primary, "handover")
        self.primary.machine.wait_state("handed-over")
        self.supersede()

    def supersede(self):
        """The standby takes over while the primary lives, as after a pause."""
        self.take_over()
        self.primary.retire()
        self.swap_roles()

    def fail_over(self):
        self.primary.kill()
        self.take_over()
        self.swap_roles()

    def sent_bytes(self):
        """Returns what the last pre-copy and its checkpoints have sent."""
        machine = self.primary.machine
        return (machine.command("query-migrate")["ram"]["transferred"] +
                machine.kemari()["bytes"])

    def assert_in_sync(self):
        self.flush()
        self.wait_committed()
        image.run("qemu-img", "compare", "-U", "-f", self.primary.fmt, "-F",
                  self.standby.fmt, self.primary.path, self.standby.path)


def fill(node, offset, size):
    """Writes random data to a raw image that no QEMU has open."""
    with open(node.path, "r+b") as file:
        file.seek(offset)
        for _ in range(size // MIB):
            file.write(os.urandom(MIB))
