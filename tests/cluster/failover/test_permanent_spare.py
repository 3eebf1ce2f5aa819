# SPDX-License-Identifier: GPL-2.0-or-later
"""A permanent spare restores the protection at once, and never endangers it."""

import signal

import pytest

from kmrtest.lab import (admin, base, cluster, configure, disks, faults, net,
                         pacemaker, pair, spares)
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.wait import wait_for

pytestmark = [
    pytest.mark.parallel, pytest.mark.reuse_lab,
    pytest.mark.lab(
        why="load must cause no failover, and Corosync must block for long",
        token_ms=10000,
        mced=False,  # A link that was cut would leave its node yellow.
        settings=cluster.RELAXED_TIMEOUTS["settings"]
        + "standby_ready_ms = 15000\n" + spares.PERMANENT)]


@pytest.fixture
def before(vm):
    """The status at the test's start, with a spare that has caught up."""
    pacemaker.wait_promoted(vm.primary)
    return spares.wait()


def test_tools_show_the_spare(vm, before):
    assert_kemarictl(vm.standby, "status", 0, f"spare on {vm.third}")
    details = assert_kemarictl(vm.standby, "status vm0", 0, " ms behind")
    assert f"replica on {vm.third} is in use by a spare" in details
    assert_kemarictl(vm.standby, "events", 0, f"{vm.third} has its first full")
    metrics = assert_kemarictl(vm.third, "metrics", 0,
                               'spare_missing{vm="vm0"} 0')
    assert f'spare_lag_seconds{{vm="vm0",node="{vm.third}"}}' in metrics
    pair.wait_for_output(vm.third, "crm_mon -1A", f"{vm.third}: following, lag")
    assert vm.third not in before["replicated_disks"]["current"]


def test_restarts_keep_the_spare(vm, before):
    for node in base.nodes():
        faults.systemctl(node, "restart", "kemarid")
        assert_kemarictl(node, "protect vm0", 0)
        assert spares.instance(spares.wait()) == spares.instance(before)
    faults.signal_qemu(vm.primary)
    pair.wait_protected_again(vm.since_us)
    after = spares.wait(unlike=before)
    assert spares.instance(after, "standby") == spares.instance(before)
    assert not disks.difference(vm.client, pair.sides())


@pytest.mark.parametrize("fault", [
    pytest.param(faults.signal_qemu, id="killed"),
    pytest.param(lambda node: faults.signal_qemu(node, signal.SIGSTOP),
                 id="stopped"),
    pytest.param(lambda node: net.cut(node, "repl"), id="isolated"),
    pytest.param(lambda node: pair.shell(
        node, f"prlimit --fsize=0: --pid {pair.qemu_pid(node)}"), id="full"),
    pytest.param(lambda node: configure.kemarid(
        node, "[node]", "vm_memory_mib = 100"), id="displaced")])
def test_fault_of_the_spare_costs_no_standby(vm, before, fault):
    fault(vm.third)
    admin.wait_for_phase(vm.since_us, "failed")
    faults.heal_links()
    configure.kemarid(vm.third)
    assert_kemarictl(vm.primary, "resync vm0", 0)

    assert spares.wait(unlike=before)["standby"] == before["standby"]
    admin.assert_never_entered(vm.since_us, "HOLDING")


def test_change_of_a_disk_replaces_the_spare(vm, before):
    assert_kemarictl(vm.primary, "grow vm0 vda 2G", 0)
    spares.wait(unlike=before)
    assert_kemarictl(vm.primary, "backup vm0 /var/backups --local", 0)
    assert_kemarictl(vm.primary, "drill vm0", 0)
    assert_kemarictl(vm.primary, "verify vm0", 0, "the replicas are equal")


@pytest.mark.parametrize("role", ["standby", "primary"])
def test_host_is_lost(vm, before, role, record_property):
    """The spare joins before Corosync has dropped the host."""
    def status():
        return pair.kemarictl(survivor, "status", "vm0")

    def joined():
        now = status()
        found, = now["pairs"]
        return (found["state"] == "protected" and found["standby"]
                and found["standby"]["node"] == vm.third and now)

    lost = getattr(vm, role)
    survivor, = {vm.primary, vm.standby} - {lost}
    unprotected_ms = status()["pairs"][0]["unprotected_ms"]
    faults.vanish(lost)

    now = wait_for("the spare to join", joined, 60, 0.2)

    assert lost in now["nodes"]
    after, = now["pairs"]
    assert spares.instance(after, "standby") == spares.instance(before)
    record_property("gap_ms", after["unprotected_ms"] - unprotected_ms)
    assert not disks.difference(vm.client, (survivor, vm.third))
    wait_for(f"{lost} to leave", lambda: lost not in status()["nodes"], 60)
    pacemaker.confirm_fenced(lost)
    faults.repair()
    assert spares.wait(unlike=before)["spare"]["node"] == lost
