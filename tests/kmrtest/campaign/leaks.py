# SPDX-License-Identifier: GPL-2.0-or-later
"""Finds processes whose memory or file descriptors keep growing."""

import collections
import os
import re
from pathlib import Path

Usage = collections.namedtuple("Usage", "kib fds")
MIN_SAMPLES = 6
MAPPING = re.compile(r"^(\w+)-(\w+) (\S+) .*?^Anonymous: +(\d+)", re.M | re.S)


def usage(proc, guest_bytes=0):
    """Returns the Usage of the process whose directory in /proc is given.

    Memory is the resident anonymous memory, without the guest's RAM and TCG's
    code buffer. Those two have a fixed size, and become resident over time.
    """
    kib = sum(int(resident) for start, end, access, resident
              in MAPPING.findall(Path(proc, "smaps").read_text())
              if "x" not in access
              and int(end, 16) - int(start, 16) != guest_bytes)
    return Usage(kib, len(os.listdir(Path(proc, "fd"))))


def growth(samples):
    """Returns the Usage that the last third has gained over the second one.

    The first third is the warm-up. The minimum of each third counts, because
    a leak raises it, whereas a request in progress does not.
    """
    assert len(samples) >= MIN_SAMPLES, f"{len(samples)} samples prove nothing"
    third = len(samples) // 3
    return Usage(*(min(values[-third:]) - min(values[-2 * third:-third])
                   for values in zip(*samples)))
