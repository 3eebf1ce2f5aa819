# SPDX-License-Identifier: GPL-2.0-or-later
"""One VM has a fixed checkpoint period (micro-checkpointing)."""

import time

import pytest

from kmrtest.lab import admin, base, configure, faults, pair
from kmrtest.wait import wait_for

PERIOD_MS = 100  # The longest period is the hardest for the default timeouts.
CHECKPOINTS = 40


def mean_period_ms():
    """Load can only raise the result. Urgent checkpoints do not count."""
    def count():
        return sum(each["count"]
                   for each in pair.qmp(node, "query-kemari")["reasons"]
                   if each["reason"] in ("packet", "write", "interval"))

    node = pair.primary()
    began = time.monotonic()
    first = count()
    wait_for("checkpoints", lambda: count() > first + CHECKPOINTS, 60, 0.5)
    # The first of them may have begun before the measurement.
    periods = count() - first - 2
    return (time.monotonic() - began) * 1000 / periods


def set_period(name):
    for node in base.nodes():
        configure.kemarid(node, f"[replication {name}]",
                          f"checkpoint_period_ms = {PERIOD_MS}")


@pytest.mark.parametrize("kind", [
    pytest.param(kind, marks=pytest.mark.disks(kind))
    for kind in ("shared", "replicated")])
def test_period_follows_the_guest(vm, kind):
    set_period("vm0")
    admin.run("kemarictl handover vm0", vm.third)
    vm.assert_recovers(on=vm.standby)
    assert mean_period_ms() >= PERIOD_MS
    for command in "events", "status vm0":
        pair.wait_for_output(vm.third, f"kemarictl {command}",
                             f"a checkpoint every {PERIOD_MS} ms", 20)

    primary, standby = pair.sides()
    faults.signal_qemu(primary)
    vm.assert_recovers(on=standby)
    assert mean_period_ms() >= PERIOD_MS

    set_period("another")
    primary, standby = pair.sides()
    admin.run("kemarictl handover vm0", primary)
    vm.assert_recovers(on=standby)
    assert mean_period_ms() < PERIOD_MS
