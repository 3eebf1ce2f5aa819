# SPDX-License-Identifier: GPL-2.0-or-later
"""A link of the primary's node loses, delays, reorders or repeats frames."""

import time

import pytest

from kmrtest.lab import faults, net

pytestmark = pytest.mark.reuse_lab


@pytest.mark.parametrize("link, impairments", [
    ("repl", "loss=30"),
    ("repl", "delay=200"),
    ("repl", "reorder=20,dup=10"),
    ("repl", "loss_in=100"),
    ("repl", "loss_out=100"),
    ("cluster", "loss=10"),
])
def test_link_degraded(vm, link, impairments):
    net.degrade(vm.primary, link, impairments.split(","))
    time.sleep(6)
    net.heal(vm.primary, link)
    vm.assert_recovers()


@pytest.mark.parametrize("direction", ["in", "out"])
def test_cluster_link_fails_in_one_direction(vm, direction):
    net.degrade(vm.primary, "cluster", [f"loss_{direction}=100"])
    faults.wait_fenced(vm.primary, vm.since_us)
    net.heal(vm.primary, "cluster")
    vm.assert_recovers(on=vm.standby)
