# SPDX-License-Identifier: GPL-2.0-or-later
"""The guest dirties memory faster than the replication link carries it."""

import pytest

from kmrtest.lab import configure, faults, pair, timeline
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import now_us, wait_for

STAGING_MIB = 64
SETTINGS = f"""
[overload]
policy = unprotected
staging_mib = {STAGING_MIB}
[replication]
sync_rate_mib_s = 100
max_in_flight = 4
checkpoint_interval_ms = 5000
[timeouts]
stream_ms = 5000
"""
SETTLE_US = 3_000_000  # An earlier overload may come from the synchronization.
PAUSE_US = 60_000_000  # This is KMR_OVERLOAD_MS.

pytestmark = [pytest.mark.reuse_lab, pytest.mark.lab(
    why="the overload policy, and no timeout, has to end the pair",
    settings=SETTINGS)]


class LoadedVM(ProtectedVM):
    def create(self, command):
        configure.memory_load(20)
        super().create(command)


@pytest.fixture
def vm_class():
    return LoadedVM


def wait_without_overload(node):
    def settled():
        # Reports on memory and disks can follow the last change of the phase.
        *_, last = (each for each in pair.events() if each["to"].isupper())
        if last["to"] != "PROTECTED" or now_us() < last["mono_us"] + SETTLE_US:
            return None
        engine = pair.qmp(node, "query-kemari")
        return (pair.roles() and engine["state"] == "protected"
                and not engine["overload"]["active"] and engine["overload"])

    overload = wait_for("protection without overload", settled, 100, 0.5)
    assert overload["policy"] == "unprotected"
    assert overload["staging"] == STAGING_MIB << 20


def test_smaller_staging_memory_of_standby_counts(vm):
    def staging_during_sync():
        engine = pair.qmp(vm.primary, "query-kemari")
        return engine["state"] == "syncing" and engine["overload"]["staging"]

    configure.kemarid(vm.primary, "[overload]",
                      f"staging_mib = {32 * STAGING_MIB}", action="restart")
    pair.wait_protected()
    faults.signal_qemu(vm.standby)
    staging = wait_for("the synchronization", staging_during_sync, 100)
    assert staging == STAGING_MIB << 20
    wait_without_overload(vm.primary)


def test_overloaded_guest_runs_unprotected_for_a_minute(vm, record_property):
    def degraded():
        status = pair.status()
        return (status and status["state"] == "degraded"
                and not status["standby"]
                and status["generation"] > generation
                and "overload" in status["reason"])

    wait_without_overload(vm.primary)
    generation = pair.status()["generation"]
    since_us = now_us()
    pair.shell(vm.primary, "tc qdisc add dev repl root tbf rate 100mbit "
               "burst 256kb latency 20ms")
    wait_for("the end of the pair",
             lambda: pair.transitions(since_us, "DEGRADED"),
             60, 0.3)
    pair.shell(vm.primary, "tc qdisc del dev repl root")
    held = pair.transitions(since_us, "HOLDING")[0]
    assert "overload" in held["reason"]
    wait_for("a record without a standby, because of overload", degraded, 20)
    assert pair.primary() == vm.primary
    for node in vm.primary, vm.standby:
        pair.wait_for_output(node, "kemarictl status vm0", "overload", 20)
    pair.wait_for_output("node1", "crm_mon -1A | grep kemari-vm0-reason",
                         "overload", 20)
    vm.client.wait_for_answers(timeout=30)

    pair.wait_protected_again(since_us)
    invited = pair.transitions(held["mono_us"], "INVITING")[0]
    assert invited["mono_us"] - held["mono_us"] >= PAUSE_US
    record_property("blackout_ms",
                    timeline.blackout(vm.client.log, since_us)[0])
