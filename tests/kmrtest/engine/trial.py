# SPDX-License-Identifier: GPL-2.0-or-later
"""Checks that trial loads leave the memory of a standby unchanged."""

import contextlib
import re

from kmrtest.engine.machine import PAGE
from kmrtest.wait import Timeout, wait_for

TRIAL_MS = 100  # This is the shortest trial-ms that QEMU accepts.


def ram_blocks(machine):
    """Returns the contents of each RAM block, including those of devices."""
    table = machine.command("x-query-ramblock")["human-readable-text"]
    blocks = {}
    with open(f"/proc/{machine.process.pid}/mem", "rb") as memory:
        for name, used, address in re.findall(
                r"^ *(\S+) .* 0x\w+ (0x\w+) 0x\w+ (0x\w+) +r[ow]$", table,
                re.MULTILINE):
            memory.seek(int(address, 16))
            blocks[name] = memory.read(int(used, 16))
    assert blocks, table
    return blocks


def differing_pages(primary, standby):
    ours, theirs = ram_blocks(primary), ram_blocks(standby)
    return [f"{name}+{at:#x}" for name in ours if ours[name] != theirs[name]
            for at in range(0, len(ours[name]), PAGE)
            if ours[name][at:at + PAGE] != theirs[name][at:at + PAGE]]


def wait_trials(standby, count, timeout=120):
    def trials():
        return standby.kemari()["trial-us"]["count"]

    last = trials() + count
    wait_for(f"{count} trial loads", lambda: trials() >= last, timeout, 0.02)


def peak_bytes(standby):
    """Returns the largest resident size so far, after further trials."""
    wait_trials(standby, 3)
    return standby.memory_kib("VmHWM") << 10


def assert_trials_keep_memory(primary, standby):
    """Pauses the guest, and compares each RAM block after further trials.

    The pair must have been prepared with a short trial-ms.
    """
    def is_equal():
        pages[:] = differing_pages(primary, standby)
        return not pages

    pages = []
    primary.command("stop")
    wait_trials(standby, 3)
    # A comparison may overlap with a trial. A real difference stays.
    with contextlib.suppress(Timeout):
        wait_for("equal memory", is_equal, 20)
    assert not pages, f"{len(pages)} pages differ on the standby: {pages[:10]}"
    primary.command("cont")
    primary.wait_committed()
