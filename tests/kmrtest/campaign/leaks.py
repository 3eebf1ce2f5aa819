# SPDX-License-Identifier: GPL-2.0-or-later
"""Finds processes whose memory or file descriptors keep growing."""

import collections
import os
import re
import subprocess
import sys
from pathlib import Path

Usage = collections.namedtuple("Usage", "kib fds heap_kib", defaults=[0])
MIN_SAMPLES = 6
MAPPING = re.compile(r"^(\w+)-(\w+) .*?^Anonymous: +(\d+).*?^VmFlags:(.*?)$",
                     re.M | re.S)
MIN_BUFFER_BYTES = 32 << 20


def usage(proc, guest_bytes=0):
    """Returns the Usage of the process whose directory in /proc is given.

    Memory is the resident anonymous memory, without the guest's RAM and TCG's
    code buffer. Those two have a fixed size, and become resident over time.
    So do the engine's staging buffer and shadows (MAP_NORESERVE). Each
    standby gets new ones, which could leak, so they count with their size.
    """
    kib = 0
    for start, end, resident, flags in MAPPING.findall(
            Path(proc, "smaps").read_text()):
        size = int(end, 16) - int(start, 16)
        if "ex" in flags or size == guest_bytes:
            continue
        is_buffer = "wr" in flags and "nr" in flags and size >= MIN_BUFFER_BYTES
        kib += size >> 10 if is_buffer else int(resident)
    return Usage(kib, len(os.listdir(Path(proc, "fd"))))


def build_heap_probe(library):
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library,
                    Path(__file__).with_name("heap-usage.c")], check=True)


def heap_kib(path):
    """Returns what a process has allocated, from its file of heap-usage.c."""
    return int.from_bytes(path.read_bytes(), sys.byteorder) >> 10


def growth(samples):
    """Returns the Usage that the last third has gained over the second one.

    The first third is the warm-up. The minimum of each third counts, because
    a leak raises it, whereas a request in progress does not. Descriptors must
    also exceed the first third: after a restart of libvirtd, kemarid has one
    less until a worker connects again.
    """
    assert len(samples) >= MIN_SAMPLES, f"{len(samples)} samples prove nothing"
    third = len(samples) // 3
    first, second, last = (Usage(*map(min, zip(*part))) for part in (
        samples[:third], samples[-2 * third:-third], samples[-third:]))
    return Usage(last.kib - second.kib, last.fds - max(first.fds, second.fds),
                 last.heap_kib - second.heap_kib)
