# SPDX-License-Identifier: GPL-2.0-or-later
"""Kills that need a quiet machine. They use kemarid's stream timeout."""

import pytest

from kmrtest.engine import kills
from kmrtest.engine.pair import KEMARID_TIMEOUT_MS
from kmrtest.engine.vmconfig import VmConfig
from kmrtest.wait import now_us

PROTECTED_S = 20
WINDOW_US = 2_000_000  # The replies of so long a time give one clock offset.
MAX_DRIFT = 0.01


def test_clock_does_not_drift(boot_guest, run_scenario, record_property):
    """The guest's clock keeps pace although checkpoints are back to back."""
    times_us = []

    def kill_late(run, pair):
        run.protect()
        times_us.append(now_us())
        run.work(PROTECTED_S, PROTECTED_S + 1)
        run.fail_over()
        times_us.append(run.fault_us)

    pair = boot_guest(VmConfig(board="q35", load="clocks"))
    pair.configure(timeout_ms=KEMARID_TIMEOUT_MS, interval_ms=1)
    run_scenario(pair, kill_late)
    protected_us, fault_us = times_us
    first, last, after = (
        pair.clients[0].clock_offset_us(begin, end)
        for begin, end in ((protected_us, protected_us + WINDOW_US),
                           (fault_us - WINDOW_US, fault_us),
                           (fault_us, now_us())))
    record_property("drift_us", last - first)
    record_property("lost_in_takeover_us", last - after)
    assert abs(last - first) <= (fault_us - protected_us) * MAX_DRIFT


@pytest.mark.seeds(full=4)
def test_default_tcp(boot_guest, run_scenario, seed):
    """Records the blackout of a client whose TCP timers are not tuned."""
    rng = kills.guest_rng("default TCP", seed)
    pair = boot_guest(VmConfig.random(rng, default_tcp=True))
    pair.configure(timeout_ms=KEMARID_TIMEOUT_MS)
    run_scenario(pair)
