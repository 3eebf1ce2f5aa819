# SPDX-License-Identifier: GPL-2.0-or-later
"""A takeover waits for shared storage that is away, and the monitor answers."""

import time

import pytest

from kmrtest.engine.pair import SHORT_TIMEOUT_MS
from kmrtest.engine.vmconfig import VmConfig

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(900)]

OUTAGE_S = SHORT_TIMEOUT_MS // 1000 + 2
LONG_OUTAGE_S = 240  # This exceeds the usual timeouts of storage.


@pytest.fixture
def lose_primary(serving_guest):
    """A function that returns a Pair with a dead primary."""
    def lose(fmt):
        pair = serving_guest(VmConfig(load="writer", formats=(fmt,),
                                      storage_paths=True))
        pair.protect(timeout_ms=SHORT_TIMEOUT_MS)
        pair.primary.kill()
        pair.standby.wait_state("primary-lost")
        return pair
    return lose


def test_guest_resumes_on_stalled_raw_image(lose_primary):
    """QEMU has no metadata to read, so it is the guest that waits."""
    pair = lose_primary("raw")
    pair.path(pair.standby).stall()
    pair.start_takeover()
    pair.standby.wait_state("running")
    time.sleep(OUTAGE_S)
    pair.path(pair.standby).restore()
    pair.finish_takeover()


def assert_takeover_waits(pair, seconds, reason):
    pair.start_takeover()
    info = pair.standby.assert_state_stays("taking-over", seconds)
    assert reason in info["reason"]
    pair.path(pair.standby).restore()
    pair.finish_takeover()


def test_takeover_waits_for_unreadable_qcow2(lose_primary):
    pair = lose_primary("qcow2")
    pair.path(pair.standby).fail()
    assert_takeover_waits(pair, OUTAGE_S, "waiting for an image")


@pytest.mark.parametrize("seconds", [OUTAGE_S, LONG_OUTAGE_S],
                         ids=["short", "long"])
def test_takeover_waits_for_stalled_qcow2(lose_primary, seconds):
    pair = lose_primary("qcow2")
    pair.path(pair.standby).stall()
    assert_takeover_waits(pair, seconds, "'disk0' is not responding")
