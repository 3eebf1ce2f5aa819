# SPDX-License-Identifier: GPL-2.0-or-later
"""Provides the traces. Their format is in the player's trace.h."""

import dataclasses
import json
import shutil
import struct
from pathlib import Path

from bench.native import recording
from bench.native.emulator import CACHE
from kmrtest import build

RECORDED = CACHE / "traces-1"  # Raise this if the format or a load changes.
TICK = struct.Struct("=6I")
REQUEST = struct.Struct("=IIQQ")
STORE = struct.Struct("=IHH")
ONE_WORD = struct.Struct("=QH6x")
WRITE, FLUSH = 0, 2
PAGE = 4096
PAGES_PER_MIB = 256
REPLY_BYTES = 64


@dataclasses.dataclass
class Trace:
    directory: Path  # has the files "ticks" and, if recorded, "memory"
    ticks: int
    unit: str  # the name of an operation
    clients: int = 1
    replies: float = 0  # of each operation
    operations: int = 0  # in all, if they have no replies
    warm_up: float = 0.2  # the share of the ticks that is not measured

    def count_operations(self, results):
        if self.replies:
            return results["replies"] / self.replies
        return (self.operations * results["instructions"] /
                self._count_instructions())

    def _count_instructions(self):
        total = 0
        with open(self.directory / "ticks", "rb") as file:
            for _ in range(self.ticks):
                size, instructions, *_ = TICK.unpack(file.read(TICK.size))
                file.seek(size - TICK.size, 1)
                total += instructions
        return total


def random_pages(first, count):
    return [STORE.pack(page, 0, True) for page in range(first, first + count)]


def one_word_each(first, count):
    return [STORE.pack(page, 1, False) + ONE_WORD.pack(1, page % 512)
            for page in range(first, first + count)]


def tick(stores, requests=()):
    """Returns a tick with one reply, which takes only its stores' time."""
    body = b"".join([*requests, *stores])
    return TICK.pack(TICK.size + len(body), 0, 1, REPLY_BYTES, len(requests),
                     len(stores)) + body


def synthetic(directory, ticks, unit, **more):
    directory.mkdir()
    (directory / "ticks").write_bytes(b"".join(ticks))
    return Trace(directory, len(ticks), unit, **{"replies": 1, **more})


def sweep(directory, first_mib, mib):
    """Fills memory with random data, and replies after each MiB."""
    ticks = [tick(random_pages(at * PAGES_PER_MIB, PAGES_PER_MIB))
             for at in range(first_mib, first_mib + mib)]
    return synthetic(directory, ticks, "whole page", clients=8,
                     replies=1 / PAGES_PER_MIB)


def filler(directory, mib):
    """Rewrites memory that the recorded guest lacks."""
    return sweep(directory, recording.GUEST_MIB, mib)


def whole(directory):
    """Writes each page once, so that none can be sent as a difference."""
    return sweep(directory, 16, 1024)


def large(directory):
    """Changes a word in each page of 32 MiB, and then waits for its reply."""
    area = 16 * PAGES_PER_MIB, 32 * PAGES_PER_MIB
    ticks = [tick(random_pages(*area)), *[tick(one_word_each(*area))] * 99]
    return synthetic(directory, ticks, "capture")


SYNTHETIC = {"whole": whole, "large": large}
NAMES = [*recording.PROGRAMS, *SYNTHETIC]


def record(names, emulator, again=False):
    """Records those of `names` that need it."""
    names = [name for name in names if name in recording.PROGRAMS and
             (again or not (RECORDED / name).exists())]
    if not names:
        return
    with recording.recorder(emulator) as record_one:
        for name in names:
            shutil.rmtree(RECORDED / name, ignore_errors=True)
            with build.making(RECORDED / name) as new:
                new.mkdir()
                (new / "about.json").write_text(
                    json.dumps(record_one(name, new)))


def get(name, work):
    """Returns a recorded trace, or makes a synthetic one in `work`."""
    if name in SYNTHETIC:
        return SYNTHETIC[name](work / name)
    about = json.loads((RECORDED / name / "about.json").read_text())
    return Trace(RECORDED / name, **about)
