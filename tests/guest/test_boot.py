# SPDX-License-Identifier: GPL-2.0-or-later
"""The lab's guest boots on a machine that starves its QEMU."""

import re
import time

import pytest

from kmrtest import build
from kmrtest.wait import wait_for

pytestmark = pytest.mark.parallel

# Unless it sees KVM, Linux panics without five timer interrupts in about 0.1 s.
PAUSE_S, RUN_S = 0.1, 0.004
AFTER_THE_CHECK = "Calibrating delay loop"


@pytest.mark.parametrize("attempt", range(5))
def test_pauses_do_not_fail_the_timer_check(qemu, attempt):
    """Without no_timer_check, about every other attempt fails."""
    domain = (build.TESTS / "lab/vm0.xml.in").read_text()
    arguments = re.search("<cmdline>(.*)</cmdline>", domain)[1]
    machine = qemu.start(
        "-M", "q35", "-accel", "tcg", "-kernel", build.guest() / "vmlinuz",
        "-append", arguments.replace("quiet", "loglevel=7"))

    def run_briefly():
        time.sleep(RUN_S)
        machine.freeze()
        time.sleep(PAUSE_S)
        machine.thaw()
        return re.search(f"Kernel panic.*|{AFTER_THE_CHECK}",
                         machine.console_text())

    # The console begins shortly before the check.
    wait_for("the console", machine.console_text, 120, 0.005)
    line = wait_for("the timer check", run_briefly, 300, 0)[0]
    assert line == AFTER_THE_CHECK
