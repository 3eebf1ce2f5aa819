# SPDX-License-Identifier: GPL-2.0-or-later
"""Kills memtest86+, which is not Linux and checks all of its memory."""

import os
import random
import re
import time

import pytest

from kmrtest.component import unpacked_program
from kmrtest.engine.chain import Chain
from kmrtest.engine.kept import keep_for, open_ram
from kmrtest.engine.qtest import FIRMWARE, TIMEOUT_S
from kmrtest.wait import wait_for

TEXT_SCREEN, SCREEN_BYTES = 0xb8000, 2 * 80 * 25
MEMORY_MIB = 16
KILLS = 20


def screen(machine):
    return machine.memory(SCREEN_BYTES, TEXT_SCREEN)[::2].decode("cp437")


def field(machine, pattern):
    return wait_for(f"{pattern!r} on the screen",
                    lambda: re.search(pattern, screen(machine)), TIMEOUT_S,
                    0.2)[1]


def errors(machine):
    return int(field(machine, r"Errors: *(\d+)"))


def wait_change(machine, pattern, timeout=TIMEOUT_S):
    before = field(machine, pattern)
    wait_for("memtest86+ to continue",
             lambda: field(machine, pattern) != before, timeout, 0.2)


@pytest.mark.timeout(1800)
def test_memtest(qemu, seed, record_property):
    rng = random.Random(seed)
    guest = Chain(
        qemu, "-M", "q35", "-accel", "tcg", "-smp", "2", "-m", str(MEMORY_MIB),
        *FIRMWARE, *keep_for(), "-device", "VGA", "-no-reboot",
        "-kernel", unpacked_program("boot/memtest86+x64.bin", "memtest86+"),
        "-append", "nopause nobench nosm nobigstatus")
    # The first tests write little.
    field(guest.primary, r"Test +#([3-9])")
    tests = set()
    for _ in range(KILLS):
        guest.protect()
        guest.primary.wait_checkpoints(3)
        time.sleep(rng.uniform(0, 0.3))
        guest.fail_over()
        wait_change(guest.primary, r"Test +(\d+)%")
        tests.add(int(field(guest.primary, r"Test +#(\d+)")))
        assert errors(guest.primary) == 0, screen(guest.primary)
    wait_change(guest.primary, r"Test +#(\d+)", 600)
    assert errors(guest.primary) == 0, screen(guest.primary)
    record_property("tests", sorted(tests))

    def notices_a_damaged_standby():
        """Between two patterns, memtest86+ overwrites the damage."""
        guest.protect()
        guest.kill()
        with open_ram(guest.standby) as ram:
            for mib in range(6, MEMORY_MIB):
                os.pwrite(ram.fileno(), b"damage", mib << 20)
        guest.take_over()
        wait_change(guest.primary, r"Test +(\d+)%")
        return errors(guest.primary)

    wait_for("an error of memtest86+", notices_a_damaged_standby, 600)
