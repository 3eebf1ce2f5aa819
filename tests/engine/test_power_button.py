# SPDX-License-Identifier: GPL-2.0-or-later
"""The test guest obeys its power button, on which a graceful stop relies."""

import pytest

from kmrtest.engine.vmconfig import BOARDS, VmConfig

POWER_OFF_S = 5


@pytest.mark.parametrize("board", BOARDS)
def test_guest_powers_off_under_load(boot_guest, board):
    pair = boot_guest(VmConfig(board=board))
    pair.start_clients()
    machine = pair.primary
    machine.command("system_powerdown")
    assert machine.process.wait(POWER_OFF_S) == 0
    assert "power button: off" in machine.console_text()
    assert not machine.console_errors()
