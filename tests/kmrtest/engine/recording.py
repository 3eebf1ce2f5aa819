# SPDX-License-Identifier: GPL-2.0-or-later
"""Records the bytes that a primary sends, and replays them to a standby.

A stream consists of a pre-copy migration, the hello, the machine description,
and checkpoints. The standby's replies are not recorded.
"""

import contextlib
import io
import re
import select
import socket
import struct
import threading
import uuid
import zlib

from kmrtest.engine.machine import PAGE
from kmrtest.engine.qtest import TIMEOUT_S

HELLO_MAGIC, MACHINE_MAGIC = b"KMRH", b"KMRM"
CHECKPOINT_MAGIC, COMMIT_MAGIC = b"KMRT", b"KMRC"
# These are from wire.h of the engine.
CHECKPOINT, COMMIT = struct.Struct(">4sIQIII"), struct.Struct(">4s4xQ")
CHECK_BYTES = 12
# These are from read-orders.h.
VERDICT, DIGEST_MAGIC = re.compile(b"KMRO[\1\2].\0{30}", re.DOTALL), b"KMRD"
WHOLE_PAGE = b"\xff" * (8 + 128)  # the masks of a diff; see word-diff.h


class Hello:
    """The primary's hello in a stream. `end` is the offset after it."""

    VERSION, OLDEST_VERSION = 4, 68  # offsets of two fields

    def __init__(self, stream):
        self.offset = stream.index(HELLO_MAGIC)
        self.end = stream.index(MACHINE_MAGIC, self.offset)
        self.version, *instances = struct.unpack_from(
            ">I4x16s16s", stream, self.offset + self.VERSION)
        self.primary, self.standby = (str(uuid.UUID(bytes=each))
                                      for each in instances)


def _connect_to(standby):
    standby.command("migrate-incoming", uri="tcp:127.0.0.1:0")
    port = standby.command("query-migrate")["socket-address"][0]["port"]
    return socket.create_connection(("127.0.0.1", port), TIMEOUT_S)


class Recorder:
    """A TCP proxy that keeps a copy of the stream, and of the replies."""

    def __init__(self):
        self.stream, self.replies = bytearray(), bytearray()
        self._primary = self._thread = None

    def connect(self, primary, standby):
        """Starts the migration between two prepared Machines."""
        sink = _connect_to(standby)
        with socket.create_server(("127.0.0.1", 0)) as listener:
            primary.command("migrate",
                            uri=f"tcp:127.0.0.1:{listener.getsockname()[1]}")
            source = listener.accept()[0]
        self._primary = primary
        self._thread = threading.Thread(target=self._forward,
                                        args=(source, sink), daemon=True)
        self._thread.start()

    def _forward(self, source, sink):
        with source, sink, contextlib.suppress(ConnectionError):
            while True:
                readable = select.select([source, sink], [], [])[0][0]
                if not (data := readable.recv(1 << 20)):
                    return
                if readable is source:
                    self.stream += data
                    sink.sendall(data)
                else:
                    self.replies += data
                    source.sendall(data)

    def finish(self):
        """Kills the primary, and returns its stream."""
        self._primary.kill()
        self._thread.join()
        return bytes(self.stream)


def _split_at_machine(stream):
    """Returns (bytes before its length, machine description, bytes after)."""
    at = Hello(stream).end + len(MACHINE_MAGIC)
    end = at + 4 + struct.unpack_from(">I", stream, at)[0]
    strings = stream[at + 4:end].split(b"\0")
    return stream[:at], dict(zip(strings[::2], strings[1::2])), stream[end:]


def describe(stream, changes):
    """Returns `stream` with `changes` to its machine description.

    The value None removes a key.
    """
    before, machine, after = _split_at_machine(stream)
    for name, value in changes.items():
        if value is None:
            del machine[name.encode()]
        else:
            machine[name.encode()] = value.encode()
    text = b"".join(b"%s\0%s\0" % item for item in machine.items())
    return before + struct.pack(">I", len(text)) + text + after


def _read(file, size):
    return int.from_bytes(file.read(size), "big")


def _batch(file):
    size, _ = _read(file, 4), file.read(4)
    return io.BytesIO(file.read(size))


def _decode(batch):
    """Returns the next page of a batch, whose base is zeroes."""
    lines = int.from_bytes(batch.read(8), "little")
    masks = struct.iter_unpack("<H", batch.read(2 * lines.bit_count()))
    page = bytearray(PAGE)
    for line in range(64):
        mask = next(masks)[0] if lines >> line & 1 else 0
        for at in (64 * line + 4 * word for word in range(16)
                   if mask >> word & 1):
            page[at:at + 4] = batch.read(4)
    return page


def first_device_state(stream):
    """Returns the device state of the first checkpoint."""
    rest = _split_at_machine(stream)[2]
    file = io.BytesIO(rest[rest.index(CHECKPOINT_MAGIC):])
    *_, count, size, _ = CHECKPOINT.unpack(file.read(CHECKPOINT.size))
    for _ in range(count):
        _batch(file)
    file.seek(CHECK_BYTES * _read(file, 4), io.SEEK_CUR)
    state = bytearray()
    while len(state) < size:
        batch = _batch(file)
        while batch.tell() < len(batch.getbuffer()):
            state += _decode(batch)
    return bytes(state[:size])


def append_checkpoint(stream, state):
    """Returns `stream` with one more checkpoint, which has no RAM."""
    at = stream.rindex(COMMIT_MAGIC)
    number = COMMIT.unpack_from(stream, at)[1] + 1
    diffs = (WHOLE_PAGE + state[start:start + PAGE].ljust(PAGE, b"\0")
             for start in range(0, len(state), PAGE))
    return b"".join([
        stream[:at + COMMIT.size],
        CHECKPOINT.pack(CHECKPOINT_MAGIC, 0, number, 0, len(state), 0),
        bytes(4),
        *(struct.pack(">II", len(diff), zlib.crc32(diff)) + diff
          for diff in diffs),
        COMMIT.pack(COMMIT_MAGIC, number)])


def _send_checkpoints(link, stream):
    """As a primary does, waits for a read's digest before its verdict."""
    done, replies = 0, b""
    for count, verdict in enumerate(VERDICT.finditer(stream), 1):
        link.sendall(stream[done:verdict.start()])
        done = verdict.start()
        while replies.count(DIGEST_MAGIC) < count and (
                data := link.recv(1 << 16)):
            replies += data
    link.sendall(stream[done:])


def replay(stream, standby, **settings):
    """Sends `stream` to a new standby, and returns its final KEMARI_STATE.

    `settings` are for x-kemari-prepare.
    """
    hello = Hello(stream)
    standby.instance = hello.standby
    standby.command("x-kemari-prepare", instance=hello.standby, generation=1,
                    peer=hello.primary, timeout_ms=TIMEOUT_S * 1000, **settings)
    standby.enable_kemari()
    # A standby that refuses the stream closes the connection.
    with _connect_to(standby) as link, contextlib.suppress(OSError):
        link.sendall(stream[:hello.end])
        link.recv(1)  # Until it replies, the standby reads ahead and discards.
        _send_checkpoints(link, stream[hello.end:])
        link.shutdown(socket.SHUT_WR)
        while link.recv(1 << 16):
            pass
    return standby.wait_state("primary-lost", "failed", timeout=TIMEOUT_S)
