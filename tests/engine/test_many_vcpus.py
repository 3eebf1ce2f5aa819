# SPDX-License-Identifier: GPL-2.0-or-later
"""Kills guests with many vCPUs. The load checks the clocks on each of them."""

import pytest

from kmrtest.engine import kills
from kmrtest.engine.chain import Chain
from kmrtest.engine.qtest import FIRMWARE, QTEST
from kmrtest.engine.vmconfig import VmConfig


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("vcpus, times", [(32, 20), (64, 1)])
def test_kills_with_many_vcpus(boot_guest, run_scenario, vcpus, times):
    pair = boot_guest(VmConfig(board="q35", vcpus=vcpus, load="clocks",
                               kernel_args="loglevel=7"))
    assert f"Total of {vcpus} processors" in pair.primary.console_text()
    run_scenario(pair, kills.kill_repeatedly(times))


@pytest.mark.ci
def test_unchanged_vcpus_are_not_sent(qemu, record_property):
    guest = Chain(qemu, *QTEST, *FIRMWARE, "-smp", "64", "-m", "16")
    guest.protect()
    guest.primary.wait_checkpoints(2)
    before = guest.primary.kemari()
    guest.primary.wait_checkpoints(5)
    after = guest.primary.kemari()
    each = ((after["bytes"] - before["bytes"])
            // (after["checkpoints"] - before["checkpoints"]))
    record_property("bytes_per_checkpoint", each)
    assert each < 16 << 10
