# SPDX-License-Identifier: GPL-2.0-or-later
"""The guest dirties memory several times as fast as the link carries it.

A starved guest does not overload its link, so this file runs alone.
"""

import pytest

from kmrtest.engine import kills, overload
from kmrtest.engine.vmconfig import VmConfig


@pytest.fixture
def pair(boot_guest):
    return boot_guest(VmConfig(load="overload"))


@pytest.mark.parametrize("policy", ["throttle", "wait"])
def test_guest_is_slowed_down(pair, run_scenario, policy):
    overload.configure(pair, policy)
    assert run_scenario(pair, kills.kill)["overload"]["policy"] == policy


def test_policy_unprotected(pair, run_scenario):
    """An overload fails the initial sync. Later, it is left to management."""
    def give_up_protection(run, pair):
        primary = pair.primary
        pair.start_sync()
        event = primary.wait_state("in-sync", "none", timeout=60)
        assert "overload" in event["reason"]
        pair.drop_standby()

        primary.command("stop")
        pair.protect()
        primary.command("cont")
        run.measured["overload"] = overload.check(pair)
        pair.command(primary, "release")
        primary.wait_state("none")
        primary.wait_overload(False)
        pair.standby.wait_state("primary-lost")
        pair.drop_standby()

    overload.configure(pair, "unprotected")
    run_scenario(pair, give_up_protection)


@pytest.mark.seeds(full=2)
def test_random(pair, run_scenario, seed):
    overload.configure(pair, "throttle" if seed % 2 else "wait")
    run_scenario(pair)
