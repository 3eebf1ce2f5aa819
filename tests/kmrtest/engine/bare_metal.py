# SPDX-License-Identifier: GPL-2.0-or-later
"""Guests that consist of a few lines of assembly."""

import os
import struct
import subprocess

from kmrtest.engine.qtest import TIMEOUT_S
from kmrtest.wait import wait_for

COUNTERS = 8 << 20  # A guest counts its iterations here, and then its errors.
MULTIBOOT = "-N,-Ttext=0x100000,--no-warn-rwx-segments"
ROM = "--oformat=binary,-Ttext=0,-e0"


def assemble(source, output, link=MULTIBOOT, **defines):
    """Builds a guest for -kernel (MULTIBOOT) or -bios (ROM)."""
    subprocess.run([os.environ.get("CC", "gcc"), "-m32", "-nostdlib", "-static",
                    "-no-pie", f"-Wl,--build-id=none,{link}",
                    # A note would become a part of the ROM.
                    "-Wa,-mx86-used-note=no",
                    *(f"-D{name}={value}" for name, value in defines.items()),
                    "-o", output, source], check=True)
    return output


def counters(machine, address=COUNTERS):
    """Returns the guest's counts of iterations and of errors."""
    return struct.unpack("<2I", machine.memory(8, address))


def wait_progress(machine, timeout=TIMEOUT_S):
    before = counters(machine)[0]
    wait_for("the guest to make progress",
             lambda: counters(machine)[0] != before, timeout, 0.05)


def assert_iterates(machine, count, address, timeout=TIMEOUT_S):
    """Waits for `count` more iterations without an error. Returns the total."""
    goal = counters(machine, address)[0] + count

    def total():
        iterations, errors = counters(machine, address)
        assert not errors, f"the guest reports the error {errors}"
        return iterations >= goal and iterations

    return wait_for("the guest to make progress", total, timeout, timeout / 400)
